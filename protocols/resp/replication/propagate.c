#include "protocols/resp/replication/propagate.h"

#include <stdio.h>

#include "base/memory_budget.h"
#include "base/decimal.h"
#include "base/mem.h"
#include "protocols/resp/cluster.h"
#include "protocols/resp/replication/rdb_serialize.h"
#include "protocols/resp/replication/replica_feed.h"
#include "rdb/rdb.h"

/* The commands buffered while a set of partitions is locked. The first guard owns them. */
struct propagation {
    struct buf commands; /* in feed_send's format */
    size_t unit_at;      /* where the open unit begins */
    uint32_t unit_count; /* number of commands in it */
    bool by_command;     /* a command caused some of it, not only expiry */
    size_t command_at;
    uint32_t db, argc;
    const char *lost; /* why propagation failed, or NULL */
};

/* The buffer of the current call. Every entry point sets it, because other commands run on this thread during
 * a long script. */
static __thread struct propagation *cur;

static void select_buffer(struct partition_guard *g)
{
    g -= g->set_at;
    if (g->propagation == NULL)
        g->propagation = mem_zalloc(sizeof(*g->propagation));
    cur = g->propagation;
}

/* ---- emitting commands ---- */

static struct reply writer(void)
{
    return (struct reply){.out = &cur->commands, .proto = 2};
}

static void begin_as(uint32_t db, struct slice name)
{
    struct feed_head head = {0};

    cur->command_at = cur->commands.len;
    cur->db = db;
    cur->argc = 0;
    buf_put(&cur->commands, &head, sizeof(head));
    prop_arg(name);
}

void prop_begin(uint32_t db, const char *name)
{
    begin_as(db, slice_str(name));
}

void prop_arg(struct slice argument)
{
    enum { COPIES = 3 }; /* here, in the replica's backlog, in its output buffer */
    struct reply r = writer();

    if (cur->commands.len + argument.len > FEED_BYTES_MAX ||
        (argument.len >= BUDGET_LARGE && !budget_claim(COPIES * argument.len)))
        cur->lost = "a write is too large to be propagated";
    if (cur->lost != NULL)
        return;
    reply_bulk(&r, argument);
    cur->argc++;
}

void prop_int(int64_t argument)
{
    char text[24];

    prop_arg(slice_of(text, (size_t)snprintf(text, sizeof(text), "%lld", (long long)argument)));
}

static void end_command(bool timed)
{
    size_t body = cur->command_at + sizeof(struct feed_head);
    struct reply r = writer();
    struct feed_head head;

    reply_deferred_array(&r, body, cur->argc);
    head = (struct feed_head){cur->db, (uint32_t)(cur->commands.len - body), timed};
    memcpy(cur->commands.data + cur->command_at, &head, sizeof(head));
}

void prop_end(void)
{
    end_command(false);
    cur->unit_count++;
}

void prop_end_timed(void)
{
    end_command(true);
}

static void emit_argv(uint32_t db, const struct slice *argv, size_t argc)
{
    begin_as(db, argv[0]);
    for (size_t i = 1; i < argc; i++)
        prop_arg(argv[i]);
    prop_end();
    cur->by_command = true;
}

static void insert_plain(size_t at, struct slice command)
{
    struct feed_head head = {FEED_ANY_DB, (uint32_t)command.len, false};
    struct buf *b = &cur->commands;
    size_t size = sizeof(head) + command.len;

    buf_reserve(b, size);
    memmove(b->data + at + size, b->data + at, b->len - at);
    memcpy(b->data + at, &head, sizeof(head));
    memcpy(b->data + at + sizeof(head), command.data, command.len);
    buf_advance(b, size);
}

static void end_unit(void)
{
    if (cur->unit_count > 1 && cur->by_command) {
        insert_plain(cur->unit_at, SLICE_LIT("*1\r\n$5\r\nMULTI\r\n"));
        insert_plain(cur->commands.len, SLICE_LIT("*1\r\n$4\r\nEXEC\r\n"));
    }
    cur->unit_at = cur->commands.len;
    cur->unit_count = 0;
    cur->by_command = false;
}

static void flush_buffer(struct resp_front *f, bool happened)
{
    end_unit();
    if (happened && cur->lost != NULL)
        feed_disconnect(f, false, cur->lost);
    else if (happened && cur->commands.len != 0)
        feed_send(f, buf_slice(&cur->commands));
    buf_fini(&cur->commands);
    mem_free(cur);
    cur = NULL;
}

/* ---- effects not yet propagated ---- */

enum emit_mode { EACH, EACH_OF_NEW_LISTS, ONLY_EXPIRY };

/* KV_DEL_MANY is used for expired and evicted keys, and for nothing else. */
static bool is_expiry(const struct effect *e)
{
    return e->kind == EFFECT_KV_DEL_MANY;
}

/* Returns true if there were effects other than expiry and eviction. */
static bool emit_effects(struct partition_guard *g, enum emit_mode how)
{
    struct effect_walk all = effect_walk_from(g, g->propagated), w = all;
    struct effect e;
    bool changed = false;

    while (effect_walk_next(&w, &e)) {
        changed = changed || !is_expiry(&e);
        if ((how != ONLY_EXPIRY || is_expiry(&e)) && !prop_effect(g, &e, all, how == EACH_OF_NEW_LISTS))
            cur->lost = "a write cannot be propagated as commands";
    }
    g->propagated = g->fx.batch->bytes.len;
    cur->by_command = cur->by_command || changed;
    return changed;
}

static bool emit_command_effects(struct exec *x, enum emit_mode how)
{
    bool changed = false;

    for (uint32_t i = 0; i < x->guards_count; i++)
        changed = emit_effects(&x->guards[i], how) || changed;
    return changed;
}

static bool has_effect(const struct exec *x, enum effect_kind kind)
{
    struct effect e;

    for (uint32_t i = 0; i < x->guards_count; i++) {
        struct effect_walk w = effect_walk_from(&x->guards[i], x->guards[i].propagated);

        while (effect_walk_next(&w, &e))
            if (e.kind == kind)
                return true;
    }
    return false;
}

void propagate_as(struct kv_ctx *kv, struct kv_ctx *to, const struct slice *argv, size_t argc)
{
    select_buffer(propagate_guard(kv));
    emit_effects(propagate_guard(kv), ONLY_EXPIRY);
    if (to != NULL)
        emit_effects(propagate_guard(to), ONLY_EXPIRY);
    emit_argv(kv->db, argv, argc);
}

void propagate_popped(struct kv_ctx *kv, const char *name, struct slice key, uint64_t count)
{
    uint8_t text[DECIMAL_MAX];
    struct slice argv[] = {slice_str(name), key, slice_of(text, decimal_put(text, count))};

    propagate_as(kv, NULL, argv, count == 0 ? 2 : 3);
}

void propagate_deleted(const struct resp_front *f, struct kv_ctx *kv, struct slice key)
{
    propagate_popped(kv, __atomic_load_n(&f->followers_unlink, __ATOMIC_RELAXED) ? "UNLINK" : "DEL", key, 0);
}

void propagate_end(struct kv_ctx *kv)
{
    select_buffer(propagate_guard(kv));
    emit_effects(propagate_guard(kv), EACH);
    end_unit();
}

/* ---- commands ---- */

/* A context for reading a key without counting an access. */
static struct kv_ctx peek_ctx(struct exec *x, struct slice key)
{
    struct kv_ctx kv = *exec_kv(x, key);

    kv.uses = KV_USES_UNTOLD;
    kv.spares = true;
    return kv;
}

/* Whether the command has the same result in Redis 7.2, whenever it is replayed. */
static bool replays_verbatim(const struct exec *x)
{
    switch (x->cmd->id) {
    case COMMAND_SET: /* with a time in the past, the key expires after the command */
        return x->argc == 3 || (x->argc == 4 && exec_arg_is(x, 3, "keepttl")) ||
               (x->argc == 5 && exec_arg_is(x, 3, "pxat") && !has_effect(x, EFFECT_KV_DEL_MANY));
    case COMMAND_MOVE:
    case COMMAND_RENAME:
    case COMMAND_RENAMENX:
    case COMMAND_DEL:
    case COMMAND_UNLINK:
    case COMMAND_MSET:
    case COMMAND_APPEND:
    case COMMAND_INCR:
    case COMMAND_INCRBY:
    case COMMAND_DECR:
    case COMMAND_DECRBY:
    case COMMAND_LPUSH:
    case COMMAND_LPUSHX:
    case COMMAND_RPUSH:
    case COMMAND_RPUSHX:
    case COMMAND_LPOP:
    case COMMAND_RPOP:
    case COMMAND_LINSERT:
    case COMMAND_LREM:
    case COMMAND_LSET:
    case COMMAND_LTRIM:
    case COMMAND_XGROUP_CREATE:
    case COMMAND_XSETID:
        return true;
    default: /* the handlers of these use propagate_as where the result could differ */
        return (x->cmd->acl & (ACL_JSON | ACL_BLOOM)) != 0;
    }
}

/* Sends the result, because another machine might round differently. The key keeps its TTL. */
static void emit_sum(struct exec *x)
{
    struct kv_ctx kv = peek_ctx(x, x->argv[1]);
    struct slice argv[] = {SLICE_LIT("SET"), x->argv[1], SLICE_NONE, SLICE_LIT("KEEPTTL")};

    CHECK(kv_string_get(&kv, x->argv[1], &argv[2]) == 0);
    emit_argv(kv.db, argv, ARRAY_LEN(argv));
}

/* Sends an absolute expiry and a re-encoded payload, because the original may be from a newer Redis. */
static void emit_restored(struct exec *x)
{
    struct slice key = x->argv[1];
    struct kv_ctx kv = peek_ctx(x, key);
    enum kv_type type = kv_key_type(&kv, key);
    struct buf payload = {0};
    bool absolute = false;

    if (type == KV_NONE) {
        propagate_deleted(x->w->front, &kv, key);
        return;
    }
    dump_value_untimed(&kv, key, type, &payload);
    rdb_payload_end(&payload, 0);
    prop_begin(kv.db, "RESTORE");
    prop_arg(key);
    prop_int(MAX_OF(kv_key_expire_time(&kv, key), (int64_t)0));
    prop_arg(buf_slice(&payload));
    for (uint32_t i = 4; i < x->argc; i++) {
        absolute = absolute || exec_arg_is(x, i, "absttl");
        prop_arg(x->argv[i]);
    }
    if (!absolute)
        prop_arg(SLICE_LIT("ABSTTL"));
    prop_end();
    buf_fini(&payload);
}

/* A bound session has another index for its database, and cannot name any other. A COPY that changed
 * something may have replaced its target. */
static void emit_copy(struct exec *x)
{
    struct slice within[] = {x->argv[0], x->argv[1], x->argv[2], SLICE_LIT("REPLACE")};

    if (x->s->binding == 0)
        emit_argv(x->s->db, x->argv, x->argc);
    else
        emit_argv(x->s->db, within, ARRAY_LEN(within));
}

static void emit_command(struct exec *x)
{
    switch (x->cmd->id) {
    case COMMAND_COPY:
        if (emit_command_effects(x, ONLY_EXPIRY))
            emit_copy(x);
        break;
    case COMMAND_INCRBYFLOAT:
        if (emit_command_effects(x, ONLY_EXPIRY))
            emit_sum(x);
        break;
    case COMMAND_RESTORE:
    case COMMAND_RESTORE_ASKING:
        if (emit_command_effects(x, ONLY_EXPIRY))
            emit_restored(x);
        break;
    case COMMAND_SORT:
        emit_command_effects(x, EACH_OF_NEW_LISTS);
        break;
    default:
        if (!replays_verbatim(x))
            emit_command_effects(x, EACH);
        else if (emit_command_effects(x, ONLY_EXPIRY))
            emit_argv(x->s->db, x->argv, x->argc);
    }
}

void propagate_command(struct exec *x)
{
    bool locked = x->guards_count != 0 && x->guards[0].followed;

    if (locked)
        select_buffer(x->guards);
    /* As in Redis, a cluster does not put PUBLISH in a node's replication stream. */
    if (x->cmd->id == COMMAND_PUBLISH && !cluster_has_slots(x->w->front) &&
        (locked || x->guards_count == 0)) {
        if (!locked)
            cur = mem_zalloc(sizeof(*cur));
        emit_argv(x->s->db, x->argv, x->argc);
        if (!locked)
            flush_buffer(x->w->front, true);
    } else if (locked) {
        emit_command(x);
    }
    if (locked && !x->in_exec)
        end_unit();
}

void propagate_flushed(struct exec *x)
{
    select_buffer(x->guards);
    emit_command_effects(x, ONLY_EXPIRY);
    if (x->cmd->id == COMMAND_FLUSHALL && x->s->binding != 0)
        emit_argv(x->s->db, &SLICE_LIT("FLUSHDB"), 1);
    else
        emit_argv(x->s->db, x->argv, x->argc);
}

/* ---- when the partitions are unlocked ---- */

static void note_changes(struct resp_front *f, const struct partition_guard *g)
{
    struct effect_walk w = effect_walk_from(g, 0);
    struct effect e;

    while (effect_walk_next(&w, &e)) {
        if (e.kind == EFFECT_KV_FLUSH || e.kind == EFFECT_KV_SWAP) {
            feed_changed(f, e.db, SLICE_NONE);
        } else if (e.kind == EFFECT_KV_DEL_MANY) {
            for (struct reader r = reader_of(e.value); reader_left(&r) > 0;)
                feed_changed(f, e.db, reader_lslice(&r));
        } else if (e.kind == EFFECT_KV_RENAME) {
            struct reader r = reader_of(e.value);
            uint32_t db = (uint32_t)effect_convert_db(reader_uvarint(&r));

            feed_changed(f, e.db, e.name);
            feed_changed(f, db, reader_slice(&r, reader_left(&r)));
        } else {
            feed_changed(f, e.db, e.name);
        }
    }
}

void resp_front_left(struct resp_front *f, struct partition_guard *guards, uint32_t n, bool appended)
{
    select_buffer(guards);
    end_unit();
    for (uint32_t i = 0; i < n && appended; i++) {
        emit_effects(&guards[i], EACH);
        if (feed_any_copying(f))
            note_changes(f, &guards[i]);
    }
    flush_buffer(f, appended);
}
