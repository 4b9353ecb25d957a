/* Renews this cluster's claim in the bucket.
 *
 * Each renewal has a new token, which the topology stores first, and ends only the claim before it. Old metadata or
 * a copy of a data directory therefore cannot end the claim of the cluster that has continued. */
#include "base/err.h"
#include "cluster/topology/cluster_link.h"
#include "cluster/topology/commands.h"
#include "cluster/topology/compare_and_set.h"
#include "server/tiering/private.h"

struct claim_name tier_new_claim_name(struct tiering *t, enum claim_kind kind)
{
    struct claim_name n = {.kind = kind, .token = tier_random_id()};

    topology_cluster_id(t->server->topology, n.cluster_id);
    return n;
}

/* Its token is 0 if this cluster has stored none. */
static struct claim_name stored_name(const struct topology *v)
{
    struct reader r = reader_of(topo_config(v, TIER_CLAIM_SETTING));
    struct claim_name n = {.kind = CLAIM_CLUSTER};

    memcpy(n.cluster_id, v->cluster_id, sizeof(n.cluster_id));
    if (slice_eq(reader_slice(&r, sizeof(n.cluster_id)), slice_of(n.cluster_id, sizeof(n.cluster_id)))) {
        n.token = reader_be64(&r);
        n.previous = reader_be64(&r);
    }
    return n;
}

uint64_t tier_claim_token(struct tiering *t)
{
    uint64_t token = stored_name(topology_pin(t->server->topology)).token;

    topology_unpin(t->server->topology);
    return token;
}

static bool was_written(const struct claims *all, uint64_t token)
{
    for (size_t i = 0; i < all->count; i++)
        if (all->items[i].name.token == token || all->items[i].name.previous == token)
            return true;
    return false;
}

static int propose(struct tiering *t, struct topology_proposal *p)
{
    int err = t->stopping ? ERR_CANCELLED : topology_propose_wait(t->server->topology, p);

    buf_fini(&p->command);
    return err;
}

/* Keeps a name whose claim is not in the bucket yet. Afterwards the view has every earlier change. */
static int store_next_name(struct tiering *t, const struct claims *listed, struct claim_name *ret)
{
    const struct topology *v = topology_pin(t->server->topology);
    struct topology_proposal p = {0};
    struct buf value = {0};

    *ret = stored_name(v);
    if (ret->token == 0 || was_written(listed, ret->token)) {
        ret->previous = ret->token;
        ret->token = tier_random_id();
    }
    buf_put(&value, ret->cluster_id, sizeof(ret->cluster_id));
    buf_put_be64(&value, ret->token);
    buf_put_be64(&value, ret->previous);
    topo_cmd_guard(&p.command, v, TOPO_OF_SETTING, SLICE_LIT(TIER_CLAIM_SETTING));
    topo_cmd_config_put(&p.command, SLICE_LIT(TIER_CLAIM_SETTING), buf_slice(&value));
    topology_unpin(t->server->topology);
    buf_fini(&value);
    return propose(t, &p);
}

/* ---- the entries ---- */

struct former_start {
    struct map_slot slot;
    int64_t offset;
};

struct renewal {
    const struct topology *view;
    struct map starts; /* in the previous claim */
    struct buf claim, tombstone;
};

/* The previous claim only tells where a grace period starts, so it may be missing. */
static int read_starts(struct tiering *t, const struct claim *previous, struct map *ret, struct buf *why)
{
    struct slice entries = SLICE_LIT("");
    struct buf body = {0};
    struct claim_entry e;
    int err = previous != NULL ? claim_read(t->s3, &previous->name, &body, &entries, why) : 0;

    for (struct reader r = reader_of(entries); err == 0 && claim_next_entry(&r, &e);) {
        struct former_start *start =
            map_insert(ret, tier_partition_key(e.topic.id, &e.state), sizeof(*start));

        start->offset = e.from;
    }
    buf_fini(&body);
    if (err != ERR_NOT_FOUND && err != ERR_CORRUPT)
        return err;
    buf_clear(why);
    return 0;
}

/* Only what the topology states is given up, never what it lacks. A standby leaves deleted topics to its source. */
static void add_state(uint64_t topic_id, uint32_t index, const struct tier_state *state, void *renewal)
{
    struct renewal *r = renewal;
    const struct former_start *former = map_lookup(&r->starts, tier_partition_key(topic_id, state));
    struct claim_entry e;
    bool is_used = claim_entry_of(r->view, topic_id, index, state, &e) || topo_is_standby(r->view);

    if (is_used) {
        claim_put_entry(&r->claim, &e);
        e.to = state->start;
    }
    e.from = former != NULL ? MIN_OF(former->offset, state->start) : 0;
    if (e.from < e.to)
        claim_put_entry(&r->tombstone, &e);
}

/* ---- after the tombstone ---- */

static int delete_state(struct tiering *t, const struct claim_entry *e)
{
    const struct topology *v = topology_pin(t->server->topology);
    struct topology_proposal p = {0};
    struct claim_entry now;
    struct tier_state state;
    bool is_unused = topo_tier_state(v, e->topic.id, e->index, &state) &&
                     state.generation == e->state.generation &&
                     !claim_entry_of(v, e->topic.id, e->index, &state, &now);

    if (is_unused)
        topo_cmd_tier_state(&p.command, v, e->topic.id, e->index, &(struct tier_state){0});
    topology_unpin(t->server->topology);
    return is_unused ? propose(t, &p) : 0;
}

struct descriptions {
    const struct topology *view;
    struct map needed;
    struct buf unneeded; /* be64 topic ids */
};

static void note_state(uint64_t topic_id, uint32_t index, const struct tier_state *state, void *descriptions)
{
    (void)index;
    (void)state;
    (void)map_insert(&((struct descriptions *)descriptions)->needed, topic_id, sizeof(struct map_slot));
}

static void note_description(uint64_t topic_id, void *descriptions)
{
    struct descriptions *d = descriptions;

    if (map_lookup(&d->needed, topic_id) == NULL && !topo_is_standby(d->view))
        buf_put_be64(&d->unneeded, topic_id);
}

static int forget_deleted_topics(struct tiering *t, struct slice tombstone)
{
    struct descriptions d = {0};
    struct claim_entry e;
    int err = 0;

    for (struct reader r = reader_of(tombstone); err == 0 && claim_next_entry(&r, &e);)
        err = e.to == INT64_MAX ? delete_state(t, &e) : 0;
    d.view = topology_pin(t->server->topology);
    topo_each_tier_state(d.view, note_state, &d);
    topo_each_deleted_tiered_topic(d.view, note_description, &d);
    topology_unpin(t->server->topology);
    for (struct reader r = reader_of(buf_slice(&d.unneeded)); err == 0 && reader_left(&r) != 0;) {
        struct topology_proposal p = {0};

        topo_cmd_forget_tiered_topic(&p.command, reader_be64(&r));
        err = propose(t, &p);
    }
    map_fini(&d.needed);
    buf_fini(&d.unneeded);
    return err;
}

/* The tombstone is first, so that what the claim gives up is never without a grace period. */
static int write_both(struct tiering *t, const struct claim_name *name, struct renewal *r, struct buf *why)
{
    struct claim_name tombstone = tier_new_claim_name(t, CLAIM_TOMBSTONE);
    int err = 0;

    tombstone.grace_s = tiering_grace_s(t);
    r->view = topology_pin(t->server->topology);
    topo_each_tier_state(r->view, add_state, r);
    topology_unpin(t->server->topology);
    if (r->tombstone.len != 0)
        err = claim_write(t->s3, &tombstone, buf_slice(&r->tombstone), why);
    if (err == 0)
        err = claim_write(t->s3, name, buf_slice(&r->claim), why);
    return err != 0 ? err : forget_deleted_topics(t, buf_slice(&r->tombstone));
}

int tier_renew_claim(struct tiering *t, struct claims *ret, struct buf *why)
{
    struct renewal r = {0};
    struct claim_name name;
    int err;

    mutex_lock(&t->claim_lock);
    err = claims_list(t->s3, ret, why);
    if (err == 0)
        err = store_next_name(t, ret, &name);
    if (err == 0)
        err = read_starts(t, claims_find(ret, name.previous), &r.starts, why);
    if (err == 0)
        err = write_both(t, &name, &r, why);
    if (err == 0)
        err = claims_list(t->s3, ret, why);
    mutex_unlock(&t->claim_lock);
    map_fini(&r.starts);
    buf_fini(&r.claim);
    buf_fini(&r.tombstone);
    return err;
}
