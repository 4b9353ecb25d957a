#include "base/mem.h"
#include "cluster/topology/acl/audit.h"
#include "partition/standby.h"
#include "protocols/resp/acl/acl.h"
#include "protocols/resp/cluster.h"
#include "protocols/resp/swapdb.h"
#include "protocols/resp/streams/topic_key_private.h"
#include "protocols/resp/streams/topic_key_hooks.h"
#include "protocols/resp/transaction.h"
#include "stream/remote.h"

enum { USES_KEPT = 16 };

/* The permission and log access that each command needs. Unlisted commands are rejected. */
static const struct need {
    uint32_t operation; /* checked against the topic's ACLs */
    enum { NO_LOG, APPENDS, READS, READS_EDGES } log;
} needs[COMMANDS] = {
    [COMMAND_TYPE] = {MAY_DESCRIBE, NO_LOG},
    [COMMAND_EXISTS] = {MAY_DESCRIBE, NO_LOG},
    [COMMAND_TTL] = {MAY_DESCRIBE, NO_LOG},
    [COMMAND_PTTL] = {MAY_DESCRIBE, NO_LOG},
    [COMMAND_XADD] = {MAY_WRITE, APPENDS},
    [COMMAND_XTRIM] = {MAY_DELETE, READS},
    [COMMAND_XLEN] = {MAY_DESCRIBE, READS},
    [COMMAND_XRANGE] = {MAY_READ, READS},
    [COMMAND_XREVRANGE] = {MAY_READ, READS},
    [COMMAND_XREAD] = {MAY_READ, READS},
    [COMMAND_XREADGROUP] = {MAY_READ, READS},
    [COMMAND_XCLAIM] = {MAY_READ, READS},
    [COMMAND_XAUTOCLAIM] = {MAY_READ, READS},
    [COMMAND_XACK] = {MAY_READ, NO_LOG},
    [COMMAND_XPENDING] = {MAY_READ, NO_LOG},
    [COMMAND_XGROUP_CREATE] = {MAY_READ, READS_EDGES},
    [COMMAND_XGROUP_SETID] = {MAY_READ, READS_EDGES},
    [COMMAND_XGROUP_DESTROY] = {MAY_READ, NO_LOG},
    [COMMAND_XGROUP_CREATECONSUMER] = {MAY_READ, NO_LOG},
    [COMMAND_XGROUP_DELCONSUMER] = {MAY_READ, NO_LOG},
    [COMMAND_XINFO_STREAM] = {MAY_READ, READS_EDGES},
    [COMMAND_XINFO_GROUPS] = {MAY_READ, READS_EDGES},
    [COMMAND_XINFO_CONSUMERS] = {MAY_READ, NO_LOG},
};

void resp_front_set_streams(struct resp_front *f, struct stream_table *streams)
{
    f->streams = streams;
}

/* ---- session state ---- */

struct topic_keys *topic_keys_of(struct session *s)
{
    if (s->topic_keys == NULL) {
        s->topic_keys = mem_zalloc(sizeof(*s->topic_keys));
        s->topic_keys->s = s;
        s->topic_keys->worker = s->w->worker;
        list_init(&s->topic_keys->uses);
    }
    return s->topic_keys;
}

static struct topic_use *use_for(struct topic_keys *all, uint64_t topic_id)
{
    struct topic_use *u;

    LIST_FOREACH (n, &all->uses) {
        u = LIST_ENTRY(n, struct topic_use, node);
        if (u->topic_id == topic_id) {
            list_remove(n);
            list_push_front(&all->uses, n);
            return u;
        }
    }
    u = mem_zalloc(sizeof(*u));
    u->all = all;
    u->topic_id = topic_id;
    u->entries.hint = LOG_NOWHERE;
    list_push_front(&all->uses, &u->node);
    return u;
}

static void use_free(struct topic_use *u)
{
    list_remove(&u->node);
    stream_unref(u->stream);
    kv_window_fini(&u->entries.window);
    mem_free(u);
}

struct topic_use *topic_use_of(const struct exec *x, struct slice key)
{
    LIST_FOREACH (n, &x->s->topic_keys->uses) {
        struct topic_use *u = LIST_ENTRY(n, struct topic_use, node);

        if (u->topic != NULL && slice_eq(u->lent.key, key))
            return u;
    }
    return NULL;
}

bool topic_key_is_lent(const struct exec *x)
{
    return x->s->topic_keys->topics != 0;
}

void topic_key_done(struct session *s)
{
    struct topic_keys *all = s->topic_keys;
    unsigned kept = 0;

    if (!all->running)
        return;
    all->running = false;
    all->until_ms = 0;
    all->wait = TOPIC_WAIT_ON;
    buf_clear(&all->ids);
    LIST_FOREACH_SAFE (n, &all->uses) {
        struct topic_use *u = LIST_ENTRY(n, struct topic_use, node);

        stream_unref(u->stream);
        u->stream = NULL;
        u->failed = 0;
        u->bounded = u->entries.has_edges = u->entries.has_sought = false;
        topic_use_keep_window(s->w, u);
        if (++kept > USES_KEPT)
            use_free(u);
    }
}

static void free_memory(struct topic_keys *all)
{
    LIST_FOREACH_SAFE (n, &all->uses)
        use_free(LIST_ENTRY(n, struct topic_use, node));
    batch_builder_fini(&all->batch);
    all->batch = (struct batch_builder){0};
    buf_fini(&all->ids);
}

bool topic_key_tick(struct session *s)
{
    struct topic_keys *all = s->topic_keys;

    if (!all->running && !all->recent)
        free_memory(all);
    all->recent = false;
    return all->running;
}

void topic_keys_release(struct topic_keys *all)
{
    if (all->job != NULL || __atomic_load_n(&all->mailed, __ATOMIC_ACQUIRE))
        return;
    free_memory(all);
    buf_fini(&all->multi.key);
    mem_free(all);
}

void topic_key_close(struct session *s)
{
    s->topic_keys->s = NULL;
    topic_keys_release(s->topic_keys);
    s->topic_keys = NULL;
}

/* ---- refusals ---- */

bool topic_key_refuse(struct exec *x, struct slice key, const char *what)
{
    reply_errorf(&x->r, "ERR %s is not supported: the key '%.*s' is a topic", what, (int)key.len,
                 (const char *)key.data);
    return false;
}

static bool refuse_command(struct exec *x, struct slice key, const char *where)
{
    bool wrong_type = where[0] == '\0' && !(x->cmd->acl & (ACL_STREAM | ACL_KEYSPACE | ACL_TRANSACTION));

    reply_errorf(&x->r, "%s '%s'%s is not supported: the key '%.*s' is a topic",
                 wrong_type ? "WRONGTYPE" : "ERR", x->cmd->fullname, where, (int)key.len,
                 (const char *)key.data);
    return false;
}

/* An append to a topic's log cannot be rolled back with the keys, and a read may block. `queued` means inside
 * a transaction or script. Returns false after writing an error. */
static bool is_supported(struct exec *x, struct slice key, bool queued)
{
    const struct need *need = &needs[x->cmd->id];

    if (need->operation == 0)
        return refuse_command(x, key, "");
    if (x->s->c == NULL) /* large_command_offload.h */
        return refuse_command(x, key, " in a transaction this large");
    if (need->log != NO_LOG && queued)
        return refuse_command(x, key, " in a transaction or a script");
    if (need->log != NO_LOG && x->s->track != NULL && (x->cmd->flags & CMD_READONLY))
        return refuse_command(x, key, " with CLIENT TRACKING");
    return true;
}

bool topic_key_permits(struct exec *x, const struct topo_topic *t, uint32_t operation)
{
    const char *user = acl_name(x->s);
    struct access_request q = {.kind = RULE_TOPIC,
                               .operations = operation,
                               .name = t->name,
                               .host = x->s->host,
                               .local = session_is_trusted(x->s),
                               .by_redis = true};

    if (x->s->ctl)
        return true;
    if (acl_decide(x->s, &q).allowed)
        return true;
    if (audit_is_on())
        audit_refusal(x->s->c, slice_str(user), &q);
    reply_errorf(&x->r, "NOPERM User %s has no permissions to run '%s' on the topic '%.*s'", user,
                 x->cmd->fullname, (int)t->name.len, (const char *)t->name.data);
    return false;
}

bool topic_key_fail(struct exec *x, int err)
{
    if (err == ERR_NOT_LEADER && cluster_on(x->w->front))
        cluster_refuse(x, x->in_exec ? placement_slot(x->argv[1]) : x->slot, err, !x->in_exec);
    else if (err == ERR_LIMIT)
        reply_errorf(&x->r, "ERR these entries of a topic take more than %d MiB: ask for fewer with COUNT",
                     ENTRIES_BYTES_MAX >> 20);
    else if (err != ERR_BUSY && err != ERR_NOT_FOUND)
        reply_err(&x->r, err);
    else if (x->in_exec || !cluster_retry_later(x)) /* the topic is being deleted or recreated, or is changing
                                                     * leader */
        reply_error(&x->r, "TRYAGAIN the topic is not ready");
    return false;
}

/* ---- finding topic keys ---- */

static bool keys_to_check(const struct exec *x, struct command_keys *ret)
{
    const struct resp_front *f = x->w->front;

    /* A script's commands are checked individually. */
    return f->streams != NULL && x->cmd->first != 0 && !(x->cmd->flags & CMD_NOT_KEY) &&
           !(x->cmd->acl & ACL_SCRIPTING) && command_keys(x->cmd, x->argv, x->argc, ret);
}

static bool may_use_topic(const struct exec *x)
{
    struct command_keys keys;

    if (!topo_has_redis_streams() || !keys_to_check(x, &keys))
        return false;
    EACH_KEY(i, &keys)
    if (topo_may_be_redis_stream(x->argv[i]))
        return true;
    return false;
}

/* An ordinary key that predates the topic hides it. */
static const struct topo_topic *topic_of(struct exec *x, const struct topology *v, struct slice key)
{
    const struct topo_topic *t = topo_may_be_redis_stream(key) ? topo_topic_find(v, key) : NULL;

    if (!topo_is_redis_stream(t) || x->s->db != database_of(x->w->front, 0))
        return NULL;
    return x->guards_count == 0 || kv_lent_allowed(exec_kv(x, key), key) ? t : NULL;
}

/* The first key that is a topic, or NULL data. Requires may_use_topic. */
static struct slice first_topic(struct exec *x, const struct topology *v)
{
    struct command_keys keys;

    CHECK(keys_to_check(x, &keys));
    EACH_KEY(i, &keys)
    if (topic_of(x, v, x->argv[i]) != NULL)
        return x->argv[i];
    return SLICE_NONE;
}

bool topic_key_is_named(const struct exec *x)
{
    struct exec probe = *x;

    return may_use_topic(x) && first_topic(&probe, topology_view(x->w->front->o.topology)).data != NULL;
}

/* True: an error was written. */
static bool refuse_unsupported(struct exec *x, const struct topology *v, bool queued)
{
    struct slice key = first_topic(x, v);

    return key.data != NULL && !is_supported(x, key, queued);
}

bool topic_key_refuse_target(struct exec *x, struct kv_ctx *to, struct slice key)
{
    struct resp_front *f = x->w->front;
    bool is_topic;

    if (f->streams == NULL || !topo_may_be_redis_stream(key) || to->db != database_of(f, 0))
        return false;
    is_topic = topo_is_redis_stream(topo_topic_find(topology_pin(f->o.topology), key));
    topology_unpin(f->o.topology);
    return is_topic && kv_lent_allowed(to, key) && !refuse_command(x, key, "");
}

/* Only its partition knows whether an ordinary key hides the topic. */
static bool refuse_queued_topic(struct exec *x, bool is_first)
{
    const struct topology *v = topology_view(x->w->front->o.topology);
    struct command_keys keys;
    bool refused = false;

    CHECK(keys_to_check(x, &keys));
    if (!exec_enter_keys(x, &keys))
        return true;
    if (is_first && x->cmd->id == COMMAND_XADD)
        topic_multi_begin(x->s, first_topic(x, v));
    else
        refused = refuse_unsupported(x, v, true);
    (void)exec_leave(x); /* EXEC will get the same error */
    return refused;
}

bool topic_key_refuse_queued(struct exec *x)
{
    bool is_first = transaction_count(x->s) == 0;

    if (topic_multi_is_queued(x->s))
        return topic_multi_refuse_other(x);
    if (is_first)
        topic_multi_begin(x->s, SLICE_NONE);
    return topic_key_is_named(x) && refuse_queued_topic(x, is_first);
}

bool topic_key_is_exec(const struct session *s)
{
    return s->topic_keys != NULL && s->topic_keys->multi.left != 0;
}

/* ---- running ---- */

static bool needs_last_id(const struct exec *x)
{
    for (uint32_t i = 1; x->cmd->id == COMMAND_XREAD && i < x->argc; i++)
        if (slice_eq(x->argv[i], SLICE_LIT("$")) || slice_eq(x->argv[i], SLICE_LIT("+")))
            return x->s->topic_keys->ids.len == 0;
    return false;
}

/* Waits until a new leader knows its end and high watermark, and until the client can read its own writes. */
static bool is_readable(struct exec *x, const struct topic_use *u)
{
    struct log *l = stream_log(u->stream);
    int64_t hw = log_hw(l);

    if (stream_is_behind_remote(u->stream))
        return topic_key_fail(x, ERR_BUSY);
    if (!log_replicated(l) || hw >= log_end(l))
        return true;
    if (log_epoch_at(l, hw) < log_epoch(l))
        return topic_key_fail(x, ERR_BUSY);
    return hw >= u->wrote || !cluster_retry_later(x);
}

static bool find_log(struct exec *x, struct topic_use *u, const struct need *need)
{
    if (x->guards[0].stale) { /* a follower tracks transactions only on demand */
        if (partitions_are_standby(x->w->front->o.partitions))
            reply_error(&x->r, "READONLY A standby cluster serves this stream only as a Kafka topic.");
        else
            cluster_refuse(x, x->slot, ERR_NOT_LEADER, false);
        return false;
    }
    if (x->in_exec) /* topic_key_multi.c has opened it */
        return u->stream != NULL || topic_key_fail(x, ERR_BUSY);
    if (!topic_use_open(x, u) || (need->log != APPENDS && !is_readable(x, u)))
        return false;
    if (!u->bounded) {
        u->lent.end = (uint64_t)stream_last_stable(u->stream);
        u->lent.start = MIN_OF((uint64_t)stream_start(u->stream), u->lent.end);
        u->bounded = true;
    }
    /* At ack level quorum, never return an entry that a power failure could lose. */
    if (need->log != APPENDS && x->w->hold != NULL)
        hold_note(x->w, stream_log(u->stream), (int64_t)u->lent.end, false);
    return (need->log != READS_EDGES && !needs_last_id(x)) ||
           topic_use_fetch(x, u,
                           &(struct entries_query){.kind = ENTRIES_EDGES,
                                                   .partial_ok = x->cmd->id != COMMAND_XINFO_STREAM});
}

/* False: an error was written, or the command is parked. */
static bool attach(struct exec *x, const struct topo_topic *t, struct slice key)
{
    const struct need *need = &needs[x->cmd->id];
    struct topic_keys *all = topic_keys_of(x->s);
    struct topic_use *u = use_for(all, t->id);

    all->running = all->recent = true;
    all->topics++;
    u->topic = t;
    u->requested = false;
    u->lent.key = key;
    u->lent.topic_id = t->id;
    u->lent.window = NULL;
    if (!topic_key_permits(x, t, need->operation) || (need->log != NO_LOG && !find_log(x, u, need)))
        return false;
    u->attached = need->log != APPENDS;
    if (!u->attached)
        return true;
    kv_lent_begin(exec_kv(x, key), &u->lent,
                  x->cmd->id == COMMAND_XGROUP_CREATE ? KV_LEND_NEW_GROUP
                  : x->cmd->flags & CMD_WRITE         ? KV_LEND_WRITE
                                                      : KV_LEND_READ);
    if (u->entries.has_edges)
        kv_lent_bounds(&u->lent, u->entries.first, u->entries.last);
    return true;
}

static bool attach_all(struct exec *x, const struct topology *v)
{
    struct command_keys keys;
    uint32_t others = 0;

    CHECK(keys_to_check(x, &keys));
    EACH_KEY(i, &keys)
    {
        const struct topo_topic *t;

        if (topic_key_used(x) && topic_use_of(x, x->argv[i]) != NULL)
            continue;
        t = topic_of(x, v, x->argv[i]);
        others += t == NULL;
        if (t != NULL && !attach(x, t, x->argv[i]))
            return false;
    }
    if (topic_key_used(x))
        x->s->topic_keys->others = others;
    return true;
}

static void detach_all(struct exec *x)
{
    LIST_FOREACH (n, &x->s->topic_keys->uses) {
        struct topic_use *u = LIST_ENTRY(n, struct topic_use, node);

        if (u->attached)
            kv_lent_end(exec_kv(x, u->lent.key), &u->lent);
        u->attached = false;
        u->topic = NULL;
    }
    x->s->topic_keys->topics = 0;
}

bool topic_key_try(struct exec *x, bool *ret_has_topics)
{
    bool ok = attach_all(x, topology_view(x->w->front->o.topology));

    *ret_has_topics = topic_key_used(x);
    if (*ret_has_topics)
        detach_all(x);
    return ok;
}

static void call_offload(struct exec *x)
{
    struct topology_store *store = x->w->front->o.topology;
    bool refused = refuse_unsupported(x, topology_pin(store), true);

    topology_unpin(store);
    if (!refused)
        x->cmd->handler(x);
}

static void call_with_topics(struct exec *x)
{
    const struct topology *v = topology_view(x->w->front->o.topology);
    bool is_ttl = x->cmd->id == COMMAND_TTL || x->cmd->id == COMMAND_PTTL;
    bool queued = (x->in_exec || x->in_script) && !topic_key_is_exec(x->s);
    bool may_be_refused = queued || needs[x->cmd->id].operation == 0 || x->s->track != NULL;

    if ((!may_be_refused || !refuse_unsupported(x, v, queued)) && attach_all(x, v)) {
        if (is_ttl && topic_key_used(x))
            reply_int(&x->r, -1);
        else
            x->cmd->handler(x);
    }
    if (topic_key_used(x))
        detach_all(x);
}

void topic_key_call(struct exec *x)
{
    if (x->cmd->id == COMMAND_EXEC && topic_multi_is_queued(x->s))
        topic_multi_exec(x);
    else if (GM_LIKELY(!may_use_topic(x)))
        x->cmd->handler(x);
    else if (x->s->c == NULL)
        call_offload(x);
    else
        call_with_topics(x);
}
