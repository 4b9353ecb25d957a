/* Consumer group commands: https://redis.io/commands/xgroup, https://redis.io/commands/xack */
#include "base/err.h"
#include "base/mem.h"
#include "protocols/resp/handlers.h"
#include "protocols/resp/keyspace_events.h"
#include "protocols/resp/slow_command.h"
#include "protocols/resp/streams/stream_args_replies.h"

/* In XGROUP, argv[2] is the key and argv[3] the group. */
static void reply_missing(struct exec *x, struct kv_ctx *kv, int err)
{
    if (err == ERR_NOT_FOUND && kv_key_type(kv, x->argv[2]) == KV_NONE)
        reply_error(
            &x->r,
            "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use "
            "the MKSTREAM option to create an empty stream automatically.");
    else if (err == ERR_NOT_FOUND)
        reply_errorf(&x->r, "NOGROUP No such consumer group '%.*s' for key name '%.*s'",
                     (int)MIN_OF(x->argv[3].len, (size_t)128), (const char *)x->argv[3].data,
                     (int)MIN_OF(x->argv[2].len, (size_t)128), (const char *)x->argv[2].data);
    else
        reply_err(&x->r, err);
}

struct options {
    bool make_stream;
    int64_t entries_read;
};

/* From argv[5] on; false: an error was written. */
static bool parse_options(struct exec *x, bool create, struct options *o)
{
    for (uint32_t i = 5; i < x->argc; i++) {
        if (create && exec_arg_is(x, i, "mkstream")) {
            o->make_stream = true;
        } else if (i + 1 < x->argc && exec_arg_is(x, i, "entriesread")) {
            if (!exec_arg_int(x, ++i, &o->entries_read))
                return false;
            if (o->entries_read < 0 && o->entries_read != KV_ENTRIES_UNKNOWN) {
                reply_error(&x->r, "ERR value for ENTRIESREAD must be positive or -1");
                return false;
            }
        } else {
            reply_errorf(&x->r,
                         "ERR unknown subcommand or wrong number of arguments for '%.*s'. Try XGROUP HELP.",
                         (int)MIN_OF(x->argv[1].len, (size_t)128), (const char *)x->argv[1].data);
            return false;
        }
    }
    return true;
}

static int64_t capped_entries_read(const struct options *o, const struct kv_stream_info *info)
{
    return MIN_OF(o->entries_read, (int64_t)MIN_OF(info->entries_added, (uint64_t)INT64_MAX));
}

void cmd_xgroup_create(struct exec *x)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[2]);
    struct options o = {.entries_read = KV_ENTRIES_UNKNOWN};
    struct kv_stream_info info = {0};
    struct kv_stream_id id;
    int err;

    if (!parse_options(x, true, &o))
        return;
    err = kv_stream_info(kv, x->argv[2], &info);
    if (err != 0 && (err != ERR_NOT_FOUND || !o.make_stream)) {
        reply_missing(x, kv, err);
        return;
    }
    if (slice_eq(x->argv[4], SLICE_LIT("$")))
        id = info.last_id;
    else if (!stream_arg_id(x, 4, &id))
        return;
    err = kv_group_create(kv, x->argv[2], x->argv[3], id, capped_entries_read(&o, &info));
    if (err == ERR_EXISTS) {
        reply_error(&x->r, "BUSYGROUP Consumer Group name already exists");
    } else if (err != 0) {
        reply_err(&x->r, err);
    } else {
        notify(x->w->front, kv, NOTIFY_STREAM, "xgroup-create", x->argv[2]);
        reply_ok(&x->r);
    }
}

void cmd_xgroup_setid(struct exec *x)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[2]);
    struct options o = {.entries_read = KV_ENTRIES_UNKNOWN};
    struct kv_stream_info info;
    struct kv_stream_id id;
    int err;

    if (!parse_options(x, false, &o))
        return;
    err = kv_group_find(kv, x->argv[2], x->argv[3]);
    if (err != 0) {
        reply_missing(x, kv, err);
        return;
    }
    kv_stream_info(kv, x->argv[2], &info);
    if (slice_eq(x->argv[4], SLICE_LIT("$")))
        id = info.last_id;
    else if (!(x->argv[4].len == 1 ? stream_arg_bound(x, 4, false, &id) : stream_arg_id(x, 4, &id)))
        return; /* "-" and "+" are ids, too */
    kv_group_set(kv, x->argv[2], x->argv[3], id, capped_entries_read(&o, &info));
    notify(x->w->front, kv, NOTIFY_STREAM, "xgroup-setid", x->argv[2]);
    reply_ok(&x->r);
}

/* Pending entries are freed one by one. */
static bool defers_removal(struct exec *x, struct kv_ctx *kv)
{
    struct kv_group_info group;

    return kv_group_info(kv, x->argv[2], x->argv[3], &group) == 0 &&
           slow_command_defers(x, group.pending * WORK_PER_VISIT * 2);
}

void cmd_xgroup_destroy(struct exec *x)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[2]);
    int err;

    if (defers_removal(x, kv))
        return;
    err = kv_group_del(kv, x->argv[2], x->argv[3]);
    if (err == 0)
        notify(x->w->front, kv, NOTIFY_STREAM, "xgroup-destroy", x->argv[2]);
    if (err == 0 || (err == ERR_NOT_FOUND && kv_key_type(kv, x->argv[2]) != KV_NONE))
        reply_int(&x->r, err == 0);
    else
        reply_missing(x, kv, err);
}

void cmd_xgroup_createconsumer(struct exec *x)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[2]);
    bool made;
    int err = kv_consumer_create(kv, x->argv[2], x->argv[3], x->argv[4], &made);

    if (err != 0) {
        reply_missing(x, kv, err);
        return;
    }
    stream_notify_consumer(x->w->front, kv, x->argv[2], made);
    reply_int(&x->r, made);
}

void cmd_xgroup_delconsumer(struct exec *x)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[2]);
    uint64_t pending;
    bool was;
    int err;

    if (defers_removal(x, kv))
        return;
    err = kv_consumer_del(kv, x->argv[2], x->argv[3], x->argv[4], &was, &pending);
    if (err != 0) {
        reply_missing(x, kv, err);
        return;
    }
    if (was)
        notify(x->w->front, kv, NOTIFY_STREAM, "xgroup-delconsumer", x->argv[2]);
    reply_int(&x->r, (int64_t)pending);
}

void cmd_xack(struct exec *x)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[1]);
    struct kv_stream_id *ids;
    uint64_t n = 0;
    int err = kv_group_find(kv, x->argv[1], x->argv[2]);

    if (err == 0) {
        ids = stream_arg_ids(x, 3, x->argc);
        if (ids == NULL)
            return;
        err = kv_stream_ack(kv, x->argv[1], x->argv[2], ids, x->argc - 3, &n);
        mem_free(ids);
    }
    if (err != 0 && err != ERR_NOT_FOUND)
        reply_err(&x->r, err);
    else
        reply_int(&x->r, (int64_t)n);
}
