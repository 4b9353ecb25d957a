/* Computes the defaults that topics inherit; see topic_defaults.h. */
#include "cluster/topology/topic_defaults.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/check.h"
#include "cluster/topology/acl/audit.h"
#include "cluster/topology/cdc_config.h"
#include "cluster/topology/events/events.h"
#include "cluster/topology/offsets_topic_name.h"
#include "cluster/topology/reassignment_settings.h"
#include "cluster/topology/redis_stream_topic.h"
#include "cluster/topology/state_private.h"
#include "cluster/topology/stream_queue_topic_names.h"

#define SETTING "kafka_broker."

struct slice topo_defaults_name(uint32_t node, char text[TOPO_DEFAULTS_NAME])
{
    snprintf(text, TOPO_DEFAULTS_NAME, SETTING "%u", node);
    return slice_str(text);
}

struct slice topo_defaults(const struct topology *v, uint32_t node)
{
    char name[TOPO_DEFAULTS_NAME];

    if (v->level < TOPO_DEFAULTS_LEVEL)
        return SLICE_NONE;
    (void)topo_defaults_name(node, name);
    return topo_config(v, name);
}

/* Each replica compacts its own copy. An outbox accepts a record before the topic's leader has seen it. */
bool topo_default_is_common(struct slice key)
{
    static const char *const keys[] = {"cleanup.policy", "delete.retention.ms", "min.compaction.lag.ms",
                                       "max.message.bytes"};

    for (size_t i = 0; i < ARRAY_LEN(keys); i++)
        if (slice_eq(key, slice_str(keys[i])))
            return true;
    return false;
}

/* A node's pairs also hold Kerberos settings and replication throttles. */
static bool is_for_topics(struct slice key)
{
    return !slice_begins_with(key, SLICE_LIT("sasl.")) && !slice_eq(key, SLICE_LIT(TOPO_LEADER_RATE)) &&
           !slice_eq(key, SLICE_LIT(TOPO_FOLLOWER_RATE));
}

/* ---- one topic ---- */

static const char *sink_setting(const struct topo_topic *t, char text[TOPO_DEFAULTS_NAME])
{
    snprintf(text, TOPO_DEFAULTS_NAME, TOPO_SINK_SETTING "%016" PRIx64, t->id);
    return text;
}

bool topo_topic_has_sink(const struct topology *v, const struct topo_topic *t)
{
    char sink[TOPO_DEFAULTS_NAME];

    return topo_config(v, sink_setting(t, sink)).data != NULL;
}

static bool is_spared(const struct topology *v, const struct topo_topic *t)
{
    return topo_is_capture_target(v, t->name) || topo_topic_has_sink(v, t) || topo_is_redis_stream(t);
}

static bool inherits(const struct topology *v, const struct topo_topic *t)
{
    const struct topo_queue *q = topo_stream_queue(v, t->name);

    return (q == NULL || !q->owns_topic) && !slice_eq(t->name, AUDIT_TOPIC) &&
           !slice_eq(t->name, EVENTS_TOPIC) && !slice_eq(t->name, OFFSETS_TOPIC);
}

/* A topic that was only compacted must not begin to expire when it becomes a sink. */
static struct slice spared_policy(const struct topo_topic *t, struct slice policy)
{
    if (topo_is_redis_stream(t) || policy.data == NULL)
        return SLICE_NONE;
    return slice_str(memmem(policy.data, policy.len, "delete", strlen("delete")) != NULL ? "delete" : "");
}

void topo_topic_inherit(const struct topology *v, uint32_t node, struct topo_topic *t, struct buf *space)
{
    struct slice of_cluster = topo_defaults(v, TOPO_ALL_NODES);
    struct buf all = {0};

    if (inherits(v, t))
        topo_pairs_edit(&all, of_cluster, topo_defaults(v, node), SLICE_NONE);
    t->spared = all.len != 0 && is_spared(v, t);
    for (struct reader r = reader_of(buf_slice(&all)); reader_left(&r) > 0 && !r.bad;) {
        struct slice key = reader_lslice(&r), value = reader_lslice(&r);

        if (v->nodes.count > 1 && topo_default_is_common(key))
            value = topo_pairs_get(of_cluster, key);
        if (t->spared && slice_eq(key, SLICE_LIT("cleanup.policy")))
            value = spared_policy(t, value);
        if (value.data != NULL && is_for_topics(key)) {
            buf_put_lslice(space, key);
            buf_put_lslice(space, value);
        }
    }
    t->inherited = buf_slice(space);
    buf_fini(&all);
}

/* ---- keeping the topics of a state up to date ---- */

static void refresh(struct topo_state *s, const struct topo_topic *t)
{
    struct topo_topic next = *t;
    struct buf space = {0};

    topo_topic_inherit(&s->v, s->self, &next, &space);
    if (next.spared != t->spared || !slice_eq(next.inherited, t->inherited))
        topo_insert_topic(s, &next);
    buf_fini(&space);
}

void topo_defaults_refresh(struct topo_state *s)
{
    for (const struct topo_topic *t = topo_topic_after(&s->v, SLICE_NONE); t != NULL;
         t = topo_topic_after(&s->v, t->name))
        refresh(s, t);
}

void topo_defaults_set_self(struct topo_state *s, uint32_t node)
{
    if (s->self == node)
        return;
    s->self = node;
    topo_defaults_refresh(s);
}

static void refresh_named(struct topo_state *s, struct slice name)
{
    const struct topo_topic *t = topo_topic_find(&s->v, name);

    if (t != NULL)
        refresh(s, t);
}

static void refresh_target(const struct topo_capture *c, void *arg)
{
    refresh_named(arg, c->topic);
}

/* A deleted setting no longer names its topic, so the next two functions search for it. */
static void follow_captures(struct topo_state *s)
{
    for (const struct topo_topic *t = topo_topic_after(&s->v, SLICE_NONE); t != NULL;
         t = topo_topic_after(&s->v, t->name))
        if (t->spared && !topo_is_redis_stream(t))
            refresh(s, t);
    topo_each_capture(&s->v, refresh_target, s);
}

static void follow_sink(struct topo_state *s, struct slice setting)
{
    const struct topo_topic *t = topo_topic_after(&s->v, SLICE_NONE);
    char text[TOPO_DEFAULTS_NAME];

    while (t != NULL && !slice_eq(setting, slice_str(sink_setting(t, text))))
        t = topo_topic_after(&s->v, t->name);
    if (t != NULL)
        refresh(s, t);
}

static bool has_defaults(const struct topo_state *s)
{
    return topo_defaults(&s->v, TOPO_ALL_NODES).len + topo_defaults(&s->v, s->self).len != 0;
}

void topo_defaults_follow(struct topo_state *s, size_t first_change)
{
    for (size_t i = first_change; i < s->change_count; i++) {
        const struct topology_change *c = &s->changes[i];

        if (c->kind == TOPO_TOPIC_CREATED)
            refresh_named(s, c->name);
        if (c->kind != TOPO_CONFIG_CHANGED)
            continue;
        if (slice_begins_with(c->name, SLICE_LIT(SETTING))) {
            topo_defaults_refresh(s);
            return;
        }
        if (slice_begins_with(c->name, SLICE_LIT(TOPO_SINK_SETTING)) && has_defaults(s))
            follow_sink(s, c->name);
        else if (slice_begins_with(c->name, SLICE_LIT(TOPO_CAPTURE_SETTING)) && has_defaults(s))
            follow_captures(s);
    }
}

/* ---- adding and removing nodes ---- */

struct agreement {
    struct topo_state *state;
    struct buf pairs; /* owned: those that all nodes so far have */
    bool begun;
};

/* Merges two values, or returns SLICE_NONE if they conflict. The longer retention wins; negative means
 * unlimited. */
static struct slice merge_values(struct slice key, struct slice a, struct slice b)
{
    int64_t m, n;

    if (a.data == NULL || slice_eq(a, b))
        return a;
    if (!slice_begins_with(key, SLICE_LIT("retention.")) || !slice_to_i64(a, &m) || !slice_to_i64(b, &n))
        return SLICE_NONE;
    return (uint64_t)m > (uint64_t)n ? a : b;
}

static bool keep_agreed(const struct topo_node *n, void *arg)
{
    struct agreement *a = arg;
    struct buf kept = {0};

    for (struct reader r = reader_of(topo_defaults(&a->state->v, n->id)); reader_left(&r) > 0 && !r.bad;) {
        struct slice key = reader_lslice(&r), value = reader_lslice(&r);

        if (a->begun)
            value = merge_values(key, topo_pairs_get(buf_slice(&a->pairs), key), value);
        if (is_for_topics(key) && value.data != NULL) {
            buf_put_lslice(&kept, key);
            buf_put_lslice(&kept, value);
        }
    }
    buf_fini(&a->pairs);
    a->pairs = kept;
    a->begun = true;
    return kept.len != 0;
}

/* Keeps a longer cluster-wide retention, which must apply again when the per-node values are deleted. */
static void yield_to_cluster(struct agreement *a)
{
    struct slice of_cluster = topo_defaults(&a->state->v, TOPO_ALL_NODES);
    struct buf kept = {0};

    for (struct reader r = reader_of(buf_slice(&a->pairs)); reader_left(&r) > 0;) {
        struct slice key = reader_lslice(&r), value = reader_lslice(&r);
        struct slice both = merge_values(key, topo_pairs_get(of_cluster, key), value);

        if (both.data == NULL || slice_eq(both, value)) {
            buf_put_lslice(&kept, key);
            buf_put_lslice(&kept, value);
        }
    }
    buf_fini(&a->pairs);
    a->pairs = kept;
}

static bool unset_agreed(const struct topo_node *n, void *arg)
{
    struct agreement *a = arg;
    char name[TOPO_DEFAULTS_NAME];
    struct slice own = topo_defaults(&a->state->v, n->id);
    struct buf same = {0};

    for (struct reader r = reader_of(buf_slice(&a->pairs)); reader_left(&r) > 0;) {
        struct slice key = reader_lslice(&r), value = reader_lslice(&r);

        if (slice_eq(value, topo_pairs_get(own, key))) {
            buf_put_lslice(&same, key);
            buf_put_lslice(&same, value);
        }
    }
    topo_edit_config(a->state, topo_defaults_name(n->id, name), SLICE_NONE, buf_slice(&same));
    buf_fini(&same);
    return true;
}

void topo_defaults_share(struct topo_state *s)
{
    struct agreement a = {.state = s};
    char name[TOPO_DEFAULTS_NAME];

    topo_each_node(&s->v, keep_agreed, &a);
    yield_to_cluster(&a);
    if (a.pairs.len != 0) {
        topo_edit_config(s, topo_defaults_name(TOPO_ALL_NODES, name), buf_slice(&a.pairs), SLICE_NONE);
        topo_each_node(&s->v, unset_agreed, &a);
    }
    buf_fini(&a.pairs);
}
