/* Proposals that are asked for again (rule 17's "exactly once", within a term). A forwarded proposal whose answer was lost with its connection may be in the leader's log, may be on its way still, or may have come to nothing; its
 * proposer asks again, by PROPOSE_AGAIN with the same bytes, and the leader appends it unless it has. Then the first request may arrive after all: so the marks of those that were asked for again are kept for the rest of the term, and
 * nothing that bears one is appended a second time. There are few of them: one for each connection that was lost at the wrong moment. */
#include <string.h>

#include "base/clock.h"
#include "base/err.h"
#include "base/hash.h"
#include "cluster/topology/private.h"

enum { AGAIN_MAX = 65536 };

struct again_mark {
    struct map_slot slot;
    uint8_t mark[ENVELOPE_SIZE];
};

/* True if the set has the mark. Otherwise *ret_key is free for it. */
static bool find_mark(const struct map *set, const uint8_t *mark, uint64_t *ret_key)
{
    const struct again_mark *m;

    for (*ret_key = hash_bytes(mark, ENVELOPE_SIZE) >> 1; (m = map_lookup(set, *ret_key)) != NULL; ++*ret_key) {
        if (memcmp(m->mark, mark, ENVELOPE_SIZE) == 0)
            return true;
    }
    return false;
}

static void add_mark(struct map *set, const uint8_t *mark)
{
    uint64_t key;

    if (!find_mark(set, mark, &key))
        memcpy(((struct again_mark *)map_insert(set, key, sizeof(struct again_mark)))->mark, mark, ENVELOPE_SIZE);
}

static void forget_log_index(struct topology_store *t)
{
    map_fini(&t->logged);
    t->logged_upto = 0;
}

void again_forget(struct topology_store *t)
{
    map_fini(&t->again);
    forget_log_index(t);
}

void again_expire(struct topology_store *t, uint64_t now_us)
{
    if (t->logged_upto != 0 && now_us > t->logged_us + TOPOLOGY_PROPOSE_MS * 1000ull)
        forget_log_index(t);
}

/* A lost connection brings a whole admission window of requests, so the log is scanned once for all of them. */
static void index_log(struct topology_store *t)
{
    uint64_t term = raft_current_term(t->raft), i = raft_last_index(t->raft);
    struct raft_entry e;

    if (t->logged_upto == 0) {
        t->logged_whole = true;
        t->logged_us = clock_mono_us();
    }
    for (; i > t->logged_upto && raft_entry(t->raft, i, &e) && e.term == term; i--) {
        if (e.kind == RAFT_ENTRY_COMMAND && e.len >= ENVELOPE_SIZE)
            add_mark(&t->logged, e.data);
    }
    if (i > t->logged_upto && raft_term_at(t->raft, i) == term)
        t->logged_whole = false;
    t->logged_upto = raft_last_index(t->raft);
}

int again_judge(struct topology_store *t, struct slice marked, bool again)
{
    uint64_t term = raft_current_term(t->raft), key;
    bool found;

    if (t->again_term != term)
        again_forget(t);
    t->again_term = term;
    if (find_mark(&t->again, marked.data, &key))
        return 1;
    if (!again)
        return 0;
    index_log(t);
    found = find_mark(&t->logged, marked.data, &key);
    for (const struct remote_proposal *r = t->remote_head; r != NULL && !found; r = r->next)
        found = memcmp(r->bytes.data, marked.data, ENVELOPE_SIZE) == 0;
    if ((!found && !t->logged_whole) || t->again.count == AGAIN_MAX)
        return ERR_AGAIN;
    add_mark(&t->again, marked.data);
    return found;
}
