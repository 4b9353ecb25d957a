#include "protocols/resp/replication/propagate.h"

#include <stdio.h>

#include "base/budget.h"
#include "base/decimal.h"
#include "base/mem.h"
#include "protocols/resp/cluster.h"
#include "protocols/resp/replication/dump.h"
#include "protocols/resp/replication/replica_feed.h"
#include "rdb/rdb.h"

/* What a visit has to say; its first guard has it. */
struct propagation {
    struct buf commands; /* as feed_send takes them */
    size_t unit_at;      /* where the open unit begins */
    uint32_t unit_count; /* its commands */
    bool unit_asked;     /* some of it was done by a command, not by the time */
    size_t command_at;
    uint32_t db, argc;
    const char *lost; /* why it cannot be told; NULL: it can */
};

/* That of the call from outside which is under way. Each sets it: other visits are made on the thread while
 * a script runs long. */
static __thread struct propagation *visit;

static void turn_to(struct partition_guard *g)
{
    g -= g->set_at;
    if (g->propagation == NULL)
        g->propagation = mem_zalloc(sizeof(*g->propagation));
    visit = g->propagation;
}

/* ---- saying ---- */

static struct reply saying(void)
{
    return (struct reply){.out = &visit->commands, .proto = 2};
}

static void begin_as(uint32_t db, struct slice name)
{
    struct feed_head head = {0};

    visit->command_at = visit->commands.len;
    visit->db = db;
    visit->argc = 0;
    buf_put(&visit->commands, &head, sizeof(head));
    say(name);
}

void say_begin(uint32_t db, const char *name)
{
    begin_as(db, slice_str(name));
}

void say(struct slice argument)
{
    enum { COPIES = 3 }; /* here, with the follower, in its output */
    struct reply r = saying();

    if (visit->commands.len + argument.len > FEED_BYTES_MAX ||
        (argument.len >= BUDGET_LARGE && !budget_claim(COPIES * argument.len)))
        visit->lost = "a write is too large to be propagated";
    if (visit->lost != NULL)
        return;
    reply_bulk(&r, argument);
    visit->argc++;
}

void say_int(int64_t argument)
{
    char text[24];

    say(slice_of(text, (size_t)snprintf(text, sizeof(text), "%lld", (long long)argument)));
}

static void end_command(bool timed)
{
    size_t body = visit->command_at + sizeof(struct feed_head);
    struct reply r = saying();
    struct feed_head head;

    reply_deferred_array(&r, body, visit->argc);
    head = (struct feed_head){visit->db, (uint32_t)(visit->commands.len - body), timed};
    memcpy(visit->commands.data + visit->command_at, &head, sizeof(head));
}

void say_end(void)
{
    end_command(false);
    visit->unit_count++;
}

void say_end_timed(void)
{
    end_command(true);
}

static void say_all(uint32_t db, const struct slice *argv, size_t argc)
{
    begin_as(db, argv[0]);
    for (size_t i = 1; i < argc; i++)
        say(argv[i]);
    say_end();
    visit->unit_asked = true;
}

static void insert_plain(size_t at, struct slice command)
{
    struct feed_head head = {FEED_ANY_DB, (uint32_t)command.len, false};
    struct buf *b = &visit->commands;
    size_t size = sizeof(head) + command.len;

    buf_reserve(b, size);
    memmove(b->data + at + size, b->data + at, b->len - at);
    memcpy(b->data + at, &head, sizeof(head));
    memcpy(b->data + at + sizeof(head), command.data, command.len);
    buf_advance(b, size);
}

static void end_unit(void)
{
    if (visit->unit_count > 1 && visit->unit_asked) {
        insert_plain(visit->unit_at, SLICE_LIT("*1\r\n$5\r\nMULTI\r\n"));
        insert_plain(visit->commands.len, SLICE_LIT("*1\r\n$4\r\nEXEC\r\n"));
    }
    visit->unit_at = visit->commands.len;
    visit->unit_count = 0;
    visit->unit_asked = false;
}

static void end_visit(struct resp_front *f, bool happened)
{
    end_unit();
    if (happened && visit->lost != NULL)
        feed_lose(f, false, visit->lost);
    else if (happened && visit->commands.len != 0)
        feed_send(f, buf_slice(&visit->commands));
    buf_fini(&visit->commands);
    mem_free(visit);
    visit = NULL;
}

/* ---- the effects that were not told yet ---- */

enum telling { EACH, EACH_OF_NEW_LISTS, ONLY_LAPSES };

/* Keys that go by their time, or by eviction, and only those, go by KV_DEL_MANY. */
static bool is_lapse(const struct effect *e)
{
    return e->kind == EFFECT_KV_DEL_MANY;
}

/* True: there were others than lapses. */
static bool tell_effects(struct partition_guard *g, enum telling how)
{
    struct effect_walk all = effect_walk_from(g, g->propagated), w = all;
    struct effect e;
    bool changed = false;

    while (effect_walk_next(&w, &e)) {
        changed = changed || !is_lapse(&e);
        if ((how != ONLY_LAPSES || is_lapse(&e)) && !say_effect(g, &e, all, how == EACH_OF_NEW_LISTS))
            visit->lost = "a write cannot be propagated as commands";
    }
    g->propagated = g->fx.batch->bytes.len;
    visit->unit_asked = visit->unit_asked || changed;
    return changed;
}

static bool tell_command_effects(struct exec *x, enum telling how)
{
    bool changed = false;

    for (uint32_t i = 0; i < x->guards_count; i++)
        changed = tell_effects(&x->guards[i], how) || changed;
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
    turn_to(propagate_guard(kv));
    tell_effects(propagate_guard(kv), ONLY_LAPSES);
    if (to != NULL)
        tell_effects(propagate_guard(to), ONLY_LAPSES);
    say_all(kv->db, argv, argc);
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
    turn_to(propagate_guard(kv));
    tell_effects(propagate_guard(kv), EACH);
    end_unit();
}

/* ---- commands ---- */

/* For looking at a key without using it. */
static struct kv_ctx onlooker(struct exec *x, struct slice key)
{
    struct kv_ctx kv = *exec_kv(x, key);

    kv.uses = KV_USES_UNTOLD;
    kv.spares = true;
    return kv;
}

/* Whether Redis 7.2 does with it what was done here, whenever it gets it. */
static bool stands_for_itself(const struct exec *x)
{
    switch (x->cmd->id) {
    case COMMAND_SET: /* with a time that is over, the key lapses behind the command */
        return x->argc == 3 || (x->argc == 4 && exec_arg_is(x, 3, "keepttl")) ||
               (x->argc == 5 && exec_arg_is(x, 3, "pxat") && !has_effect(x, EFFECT_KV_DEL_MANY));
    case COMMAND_COPY:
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
    default:
        return false;
    }
}

/* The sum, which another machine might round otherwise; the key keeps its time. */
static void tell_sum(struct exec *x)
{
    struct kv_ctx kv = onlooker(x, x->argv[1]);
    struct slice argv[] = {SLICE_LIT("SET"), x->argv[1], SLICE_NONE, SLICE_LIT("KEEPTTL")};

    CHECK(kv_string_get(&kv, x->argv[1], &argv[2]) == 0);
    say_all(kv.db, argv, ARRAY_LEN(argv));
}

/* With an absolute time, and in our own form: the one that came may be a later Redis'. */
static void tell_restored(struct exec *x)
{
    struct slice key = x->argv[1];
    struct kv_ctx kv = onlooker(x, key);
    enum kv_type type = kv_key_type(&kv, key);
    struct buf payload = {0};
    bool absolute = false;

    if (type == KV_NONE) {
        propagate_deleted(x->w->front, &kv, key);
        return;
    }
    dump_value_untimed(&kv, key, type, &payload);
    rdb_payload_end(&payload, 0);
    say_begin(kv.db, "RESTORE");
    say(key);
    say_int(MAX_OF(kv_key_expire_time(&kv, key), (int64_t)0));
    say(buf_slice(&payload));
    for (uint32_t i = 4; i < x->argc; i++) {
        absolute = absolute || exec_arg_is(x, i, "absttl");
        say(x->argv[i]);
    }
    if (!absolute)
        say(SLICE_LIT("ABSTTL"));
    say_end();
    buf_fini(&payload);
}

static void tell_command(struct exec *x)
{
    switch (x->cmd->id) {
    case COMMAND_INCRBYFLOAT:
        if (tell_command_effects(x, ONLY_LAPSES))
            tell_sum(x);
        break;
    case COMMAND_RESTORE:
    case COMMAND_RESTORE_ASKING:
        if (tell_command_effects(x, ONLY_LAPSES))
            tell_restored(x);
        break;
    case COMMAND_SORT:
        tell_command_effects(x, EACH_OF_NEW_LISTS);
        break;
    default:
        if (!stands_for_itself(x))
            tell_command_effects(x, EACH);
        else if (tell_command_effects(x, ONLY_LAPSES))
            say_all(x->s->db, x->argv, x->argc);
    }
}

void propagate_command(struct exec *x)
{
    bool visits = x->guards_count != 0 && x->guards[0].followed;

    if (visits)
        turn_to(x->guards);
    /* In a cluster messages have no place among the writes of one node, as in Redis. */
    if (x->cmd->id == COMMAND_PUBLISH && !cluster_on(x->w->front) && (visits || x->guards_count == 0)) {
        if (!visits)
            visit = mem_zalloc(sizeof(*visit));
        say_all(x->s->db, x->argv, x->argc);
        if (!visits)
            end_visit(x->w->front, true);
    } else if (visits) {
        tell_command(x);
    }
    if (visits && !x->in_exec)
        end_unit();
}

void propagate_flushed(struct exec *x)
{
    turn_to(x->guards);
    tell_command_effects(x, ONLY_LAPSES);
    say_all(x->s->db, x->argv, x->argc);
}

/* ---- the visit ends ---- */

static void note_changes(struct resp_front *f, const struct partition_guard *g)
{
    struct effect_walk w = effect_walk_from(g, 0);
    struct effect e;

    while (effect_walk_next(&w, &e)) {
        if (e.kind == EFFECT_KV_FLUSH) {
            feed_changed(f, e.db, SLICE_NONE);
        } else if (e.kind == EFFECT_KV_DEL_MANY) {
            for (struct reader r = reader_of(e.value); reader_left(&r) > 0;)
                feed_changed(f, e.db, reader_lslice(&r));
        } else if (e.kind == EFFECT_KV_RENAME) {
            struct reader r = reader_of(e.value);
            uint32_t db = (uint32_t)reader_uvarint(&r);

            feed_changed(f, e.db, e.name);
            feed_changed(f, db, reader_slice(&r, reader_left(&r)));
        } else {
            feed_changed(f, e.db, e.name);
        }
    }
}

void resp_front_left(struct resp_front *f, struct partition_guard *guards, uint32_t n, bool appended)
{
    turn_to(guards);
    end_unit();
    for (uint32_t i = 0; i < n && appended; i++) {
        tell_effects(&guards[i], EACH);
        if (feed_is_copied(f))
            note_changes(f, &guards[i]);
    }
    end_visit(f, appended);
}
