/* Each node of a standby checks that its bucket has the remote records, because it reads none until it is promoted. */
#include <stdio.h>

#include "base/clock.h"
#include "base/err.h"
#include "cluster/topology/cluster_link.h"
#include "server/tiering/private.h"

enum { RETRY_US = 5000000, WAIT_MS = 20000 };
#define INTERVAL_US UINT64_C(600000000)

struct listing {
    const struct topology *view;
    struct buf entries;
};

static void add_state(uint64_t topic_id, uint32_t index, const struct tier_state *state, void *listing)
{
    struct listing *l = listing;
    struct claim_entry e;

    if (claim_entry_of(l->view, topic_id, index, state, &e) && state->start < state->end)
        claim_put_entry(&l->entries, &e);
}

static int check_partition(struct tiering *t, const struct claim_entry *e, struct buf *why)
{
    struct stream *s = stream_find(t->server->streams, e->topic.id, e->index);
    struct tier_place place = claim_entry_place(e);
    int64_t end = e->state.end;
    struct catalog c;
    int err;

    if (s != NULL && log_end(stream_log(s)) >= end) /* a replicated bucket may lack the latest objects */
        end = MIN_OF(end, log_start(stream_log(s)));
    stream_unref(s);
    if (t->s3 == NULL) {
        buf_printf(why, "topic %.*s is tiered, but this node has no s3.bucket", (int)e->topic.name.len,
                   (const char *)e->topic.name.data);
        return ERR_ACCESS;
    }
    err = catalog_load(t->s3, &place, &c, why);
    if (err != 0)
        return err;
    err = catalog_check(&c, &place, e->state.start, end, why);
    catalog_fini(&c);
    return err;
}

static bool is_due(struct tiering *t, uint64_t digest)
{
    bool due;

    mutex_lock(&t->lock);
    due = t->history.digest != digest || clock_mono_us() >= t->history.due_us;
    mutex_unlock(&t->lock);
    return due;
}

static bool is_standby(struct tiering *t)
{
    bool is = topo_is_standby(topology_pin(t->server->topology));

    topology_unpin(t->server->topology);
    return is;
}

void tier_check_history(struct tiering *t)
{
    struct listing l = {0};
    struct claim_entry e;
    struct buf why = {0};
    uint64_t digest;
    int err = 0;

    if (!is_standby(t) || !is_due(t, digest = tier_digest_of(t).topics))
        return;
    l.view = topology_pin(t->server->topology);
    topo_each_tier_state(l.view, add_state, &l);
    topology_unpin(t->server->topology);
    for (struct reader r = reader_of(buf_slice(&l.entries)); err == 0 && claim_next_entry(&r, &e);)
        err = check_partition(t, &e, &why);
    mutex_lock(&t->lock);
    t->history.digest = digest;
    t->history.due_us = clock_mono_us() + (err == 0 && l.entries.len != 0 ? INTERVAL_US : RETRY_US);
    snprintf(t->history.problem, sizeof(t->history.problem), "%s", s3_text(&why));
    mutex_unlock(&t->lock);
    tiering_report(t, TIER_READ, &why);
    buf_fini(&l.entries);
}

bool tier_history_problem(struct tiering *t, struct buf *out)
{
    size_t len = out->len;

    if (!is_standby(t))
        return false;
    mutex_lock(&t->lock);
    buf_put_str(out, t->history.problem);
    mutex_unlock(&t->lock);
    return out->len != len;
}

int tiering_await_history(struct server *s, struct buf *why)
{
    struct tiering *t = s->tiering;
    struct buf problem = {0};
    bool checked;

    if (tier_digest_of(t).topics == 0)
        return 0;
    mutex_lock(&t->lock);
    t->history.due_us = 0;
    mutex_unlock(&t->lock);
    (void)service_thread_wake(&t->collector);
    /* With many topic partitions, the result of the previous check has to do. */
    checked = service_thread_flush(&t->collector, clock_mono_us() + WAIT_MS * UINT64_C(1000));
    mutex_lock(&t->lock);
    checked |= t->history.digest != 0;
    mutex_unlock(&t->lock);
    if (!checked)
        buf_put_str(why, "the history of tiered topics in the bucket is still being checked; try again");
    else if (tier_history_problem(t, &problem))
        buf_printf(why, "this cluster could not read the history of tiered topics: %s", s3_text(&problem));
    checked &= problem.len == 0;
    buf_fini(&problem);
    return checked ? 0 : ERR_NOT_FOUND;
}
