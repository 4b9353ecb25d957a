/* Remembers the results of recent proposals from all nodes.
 *
 * A proposer recognizes its proposal by id when it applies the entry. A lagging node may receive a snapshot
 * instead of the entries; it would then miss the id, consider the proposal lost and repeat it. Every node
 * therefore keeps the results of the last KEPT_US, which is longer than any proposer waits, and a snapshot
 * includes them after the topology:
 *
 *     u8 'O', u8 1: none of the last KEPT_US is missing, uvarint n, then n times:
 *     be64 process, be64 seq, lslice name of the error or "", uvarint id, uvarint producer id
 *
 * From level 3 on (rule 10, levels of format). Without them, the outcome of a proposal sent in an earlier
 * term is unknown (ERR_TIMEOUT). */
#include "base/clock.h"
#include "base/err.h"
#include "base/mem.h"
#include "cluster/topology/private.h"

enum {
    OUTCOMES_MAX = 65536,
    KEPT_US = 2 * TOPOLOGY_PROPOSE_MS * 1000,
};

struct outcome {
    uint64_t process, seq, at_us;
    struct topo_result result;
};

static void drop_old(struct topology_store *t, uint64_t now_us)
{
    while (t->outcome_count > 0 && now_us - t->outcomes[t->outcome_first].at_us > KEPT_US) {
        t->outcome_first = (t->outcome_first + 1) % t->outcome_cap;
        t->outcome_count--;
    }
}

static void grow(struct topology_store *t)
{
    size_t cap = t->outcome_cap == 0 ? 64 : 2 * t->outcome_cap;
    struct outcome *bigger = mem_alloc(cap * sizeof(*bigger));

    for (size_t i = 0; i < t->outcome_count; i++)
        bigger[i] = t->outcomes[(t->outcome_first + i) % t->outcome_cap];
    mem_free(t->outcomes);
    t->outcomes = bigger;
    t->outcome_cap = cap;
    t->outcome_first = 0;
}

void outcomes_note(struct topology_store *t, uint64_t process, uint64_t seq, const struct topo_result *result)
{
    uint64_t now = clock_mono_us();

    if (process == 0 || t->o.bus == NULL)
        return; /* a standalone node never sends snapshots */
    drop_old(t, now);
    if (t->outcome_count == OUTCOMES_MAX) {
        t->outcome_lost_us = t->outcomes[t->outcome_first].at_us;
        t->outcome_first = (t->outcome_first + 1) % t->outcome_cap;
        t->outcome_count--;
    }
    if (t->outcome_count == t->outcome_cap)
        grow(t);
    t->outcomes[(t->outcome_first + t->outcome_count++) % t->outcome_cap] =
        (struct outcome){process, seq, now, *result};
}

bool outcomes_find(const struct topology_store *t, uint64_t seq, struct topo_result *ret)
{
    for (size_t i = t->outcome_count; i > 0; i--) {
        const struct outcome *o = &t->outcomes[(t->outcome_first + i - 1) % t->outcome_cap];

        if (o->process != t->process || o->seq != seq)
            continue;
        *ret = o->result;
        return true;
    }
    return false;
}

void outcomes_encode(struct topology_store *t, struct buf *out)
{
    uint64_t now = clock_mono_us();

    drop_old(t, now);
    buf_put_u8(out, 'O');
    buf_put_u8(out, t->outcome_lost_us == 0 || now - t->outcome_lost_us > KEPT_US);
    buf_put_uvarint(out, t->outcome_count);
    for (size_t i = 0; i < t->outcome_count; i++) {
        const struct outcome *o = &t->outcomes[(t->outcome_first + i) % t->outcome_cap];

        buf_put_be64(out, o->process);
        buf_put_be64(out, o->seq);
        buf_put_lslice(out, o->result.err == 0 ? SLICE_LIT("") : slice_str(err_name(o->result.err)));
        buf_put_uvarint(out, o->result.id);
        buf_put_uvarint(out, (uint64_t)o->result.producer_id);
    }
}

int outcomes_decode(struct topology_store *t, struct reader *r, bool *ret_whole)
{
    uint64_t n;

    *ret_whole = false;
    if (reader_left(r) == 0)
        return 0; /* written at a lower feature level */
    if (reader_u8(r) != 'O')
        return ERR_CORRUPT;
    *ret_whole = reader_u8(r) == 1;
    n = reader_uvarint(r);
    for (uint64_t i = 0; i < n && !r->bad; i++) {
        uint64_t process = reader_be64(r), seq = reader_be64(r);
        struct slice name = reader_lslice(r);
        struct topo_result result = {.err =
                                         name.len == 0 ? 0 : err_of_name((const char *)name.data, name.len)};

        result.id = reader_uvarint(r);
        result.producer_id = (int64_t)reader_uvarint(r);
        if (!r->bad)
            outcomes_note(t, process, seq, &result);
    }
    if (!*ret_whole)
        t->outcome_lost_us = clock_mono_us();
    return r->bad || reader_left(r) != 0 ? ERR_CORRUPT : 0;
}

void outcomes_forget(struct topology_store *t)
{
    mem_free(t->outcomes);
    t->outcomes = NULL;
    t->outcome_count = t->outcome_cap = 0;
}
