/* Publish and subscribe, classic and sharded: https://redis.io/commands/?group=pubsub
 *
 * In a cluster a classic message goes to every node, whichever was asked (cluster bus of Redis: the same). A
 * shard channel belongs to a slot: who subscribes or publishes is sent to its leader; replicas serve
 * subscribers too. The number PUBLISH answers counts this node's subscribers, as Redis has it. */
#include "base/memory_budget.h"
#include "base/err.h"
#include "cluster/topology/events/events.h"
#include "protocols/resp/cluster.h"
#include "protocols/resp/admin/topology_events.h"
#include "protocols/resp/acl/acl.h"
#include "protocols/resp/handlers.h"
#include "protocols/resp/pattern_index.h"
#include "protocols/resp/pubsub.h"
#include "protocols/resp/primary/sentinel.h"

enum { SUBSCRIPTION_BYTES = 400 }; /* about, without the name */

static const struct {
    const char *subscribe, *unsubscribe;
} words[PUBSUB_KINDS] = {
    [PUBSUB_CHANNEL] = {"subscribe", "unsubscribe"},
    [PUBSUB_PATTERN] = {"psubscribe", "punsubscribe"},
    [PUBSUB_SHARD] = {"ssubscribe", "sunsubscribe"},
};

/* Shard channels are counted apart. */
static uint32_t count_shown(const struct session *s, enum pubsub_kind kind)
{
    return kind == PUBSUB_SHARD ? s->shard_channels : s->channels + s->patterns;
}

static void confirm(struct exec *x, const char *word, enum pubsub_kind kind, struct slice name)
{
    x->pushed = true;
    pubsub_confirm(x->s, word, name, count_shown(x->s, kind));
}

/* All or none. gomsgctl listens also when memory is spent. */
static void subscribe_all(struct exec *x, enum pubsub_kind kind)
{
    uint64_t bytes = 0;

    if (budget_is_spent() && !x->s->ctl) {
        reply_err(&x->r, ERR_NOMEM);
        return;
    }
    for (uint32_t i = 1; i < x->argc; i++)
        bytes += SUBSCRIPTION_BYTES + 4 * x->argv[i].len + /* channel, subscription, reply, lookup */
                 (kind == PUBSUB_PATTERN ? 2 * MIN_OF(x->argv[i].len, (size_t)PATTERN_PREFIX_MAX) : 0);
    if (!exec_claim(x, bytes))
        return;
    for (uint32_t i = 1; i < x->argc; i++) {
        pubsub_subscribe(x->s, kind, x->argv[i]);
        confirm(x, words[kind].subscribe, kind, x->argv[i]);
    }
}

static void unsubscribe_all(struct exec *x, enum pubsub_kind kind)
{
    const char *word = words[kind].unsubscribe;
    struct buf name = {0};
    bool any = false;

    for (uint32_t i = 1; i < x->argc; i++) {
        pubsub_unsubscribe(x->s, kind, x->argv[i]);
        confirm(x, word, kind, x->argv[i]);
    }
    while (x->argc == 1 && pubsub_unsubscribe_any(x->s, kind, &name)) {
        any = true;
        confirm(x, word, kind, slice_of(name.data != NULL ? name.data : (const uint8_t *)"", name.len));
    }
    if (x->argc == 1 && !any)
        confirm(x, word, kind, SLICE_NONE);
    buf_fini(&name);
}

void cmd_subscribe(struct exec *x)
{
    for (uint32_t i = 1; i < x->argc; i++) {
        if (slice_eq(x->argv[i], SLICE_LIT(EVENTS_CHANNEL)) && !resp_events_permitted(x->s)) {
            reply_error(&x->r, "NOPERM topology events need permission for verb:cluster.events");
            return;
        }
    }
    subscribe_all(x, PUBSUB_CHANNEL);
}

void cmd_psubscribe(struct exec *x)
{
    subscribe_all(x, PUBSUB_PATTERN);
}

/* True: this node serves the slot of the channels; else the redirect was written. */
static bool shard_is_here(struct exec *x, bool replica_too)
{
    struct command_keys channels = {
        .first = 1, .last = x->cmd->last < 0 ? x->argc - 1 : (uint32_t)x->cmd->last, .step = 1};
    uint32_t slot;

    return !cluster_has_slots(x->w->front) ||
           (cluster_common_slot(x, &channels, &slot) && cluster_check_here(x, slot, replica_too));
}

void cmd_ssubscribe(struct exec *x)
{
    if (x->in_exec)
        reply_error(&x->r, "ERR SSUBSCRIBE isn't allowed for a DENY BLOCKING client");
    else if (shard_is_here(x, true))
        subscribe_all(x, PUBSUB_SHARD);
}

void cmd_unsubscribe(struct exec *x)
{
    unsubscribe_all(x, PUBSUB_CHANNEL);
}

void cmd_punsubscribe(struct exec *x)
{
    unsubscribe_all(x, PUBSUB_PATTERN);
}

void cmd_sunsubscribe(struct exec *x)
{
    unsubscribe_all(x, PUBSUB_SHARD);
}

/* ---- publishing ---- */

static bool must_wait(struct resp_front *f)
{
    return pubsub_is_behind(f) || (f->o.crowded != NULL && f->o.crowded(f->o.cast_arg));
}

/* All nodes get it, or none. */
static void publish(struct exec *x, enum pubsub_kind kind)
{
    int err;

    if (slice_eq(x->argv[1], SLICE_LIT(EVENTS_CHANNEL))) {
        reply_error(&x->r, "NOPERM only the server publishes topology events");
        return;
    }
    if (kind == PUBSUB_CHANNEL && sentinel_owns_channel(x->w->front, x->argv[1])) {
        reply_error(&x->r, "NOPERM only the server publishes Sentinel events");
        return;
    }
    if (!x->in_exec && must_wait(x->w->front) && cluster_retry_later(x))
        return;
    err = pubsub_cast(x->w->front, kind, x->argv[1], x->argv[2]);
    if (err != 0)
        reply_err(&x->r, err);
    else
        pubsub_publish(x, kind, x->argv[1], x->argv[2]);
}

void cmd_publish(struct exec *x)
{
    publish(x, PUBSUB_CHANNEL);
}

void cmd_spublish(struct exec *x)
{
    if (shard_is_here(x, false))
        publish(x, PUBSUB_SHARD);
}

/* ---- PUBSUB ---- */

struct channels_walk {
    const struct session *s; /* borrowed */
    struct reply *r;
    struct slice pattern;
    size_t n;
};

static void list_channel(struct slice name, void *arg)
{
    struct channels_walk *walk = arg;

    if (walk->pattern.data != NULL && !slice_glob(walk->pattern, name, false))
        return;
    if (slice_begins_with(name, SLICE_LIT("__keyspace@")) && !acl_shows_message(walk->s, name, SLICE_NONE))
        return;
    reply_bulk(walk->r, name);
    walk->n++;
}

static void list_channels(struct exec *x, enum pubsub_kind kind)
{
    struct channels_walk walk = {x->s, &x->r, x->argc > 2 ? x->argv[2] : SLICE_NONE, 0};
    size_t at;

    if (x->argc > 3) {
        reply_errorf(&x->r,
                     "ERR unknown subcommand or wrong number of arguments for '%.*s'. Try PUBSUB HELP.",
                     (int)MIN_OF(x->argv[1].len, (size_t)128), (const char *)x->argv[1].data);
        return;
    }
    at = reply_deferred_begin(&x->r);
    pubsub_each(x->w->front, kind, list_channel, &walk);
    reply_deferred_array(&x->r, at, walk.n);
}

void cmd_pubsub_channels(struct exec *x)
{
    list_channels(x, PUBSUB_CHANNEL);
}

void cmd_pubsub_shardchannels(struct exec *x)
{
    list_channels(x, PUBSUB_SHARD);
}

void cmd_pubsub_numpat(struct exec *x)
{
    reply_int(&x->r, (int64_t)pubsub_pattern_count(x->w->front));
}

static void count_subscribers(struct exec *x, enum pubsub_kind kind)
{
    reply_array(&x->r, (x->argc - 2) * 2);
    for (uint32_t i = 2; i < x->argc; i++) {
        reply_bulk(&x->r, x->argv[i]);
        reply_int(&x->r, (int64_t)pubsub_subscribers(x->w->front, kind, x->argv[i]));
    }
}

void cmd_pubsub_numsub(struct exec *x)
{
    count_subscribers(x, PUBSUB_CHANNEL);
}

void cmd_pubsub_shardnumsub(struct exec *x)
{
    count_subscribers(x, PUBSUB_SHARD);
}
