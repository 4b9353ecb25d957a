/* Commands that add, trim, delete and list stream entries (https://redis.io/commands/?group=stream). XREAD is
 * in cmd_xread.c, consumer groups are in cmd_xgroup.c and cmd_xpending_xclaim.c, and XINFO is in
 * cmd_xinfo.c. */
#include "base/err.h"
#include "base/mem.h"
#include "protocols/resp/handlers.h"
#include "protocols/resp/keyspace_events.h"
#include "protocols/resp/slow_command.h"
#include "protocols/resp/streams/stream_args_replies.h"
#include "protocols/resp/streams/topic_key.h"

/* ---- XADD, XTRIM ---- */

struct options {
    struct kv_stream_add add;
    bool limited;
    uint32_t next; /* the first argument after the options */
};

/* Parses "MAXLEN [= | ~] threshold" or MINID at argv[i]. Returns its last index, or 0 after writing an
 * error. */
static uint32_t parse_threshold(struct exec *x, uint32_t i, struct kv_stream_trim *t)
{
    bool by_length = exec_arg_is(x, i, "maxlen");
    int64_t length;

    if (t->by != KV_TRIM_NONE) {
        reply_error(&x->r, "ERR syntax error, MAXLEN and MINID options at the same time are not compatible");
        return 0;
    }
    t->by = by_length ? KV_TRIM_LENGTH : KV_TRIM_ID;
    i++;
    if (i + 1 < x->argc && (exec_arg_is(x, i, "~") || exec_arg_is(x, i, "="))) {
        t->approx = x->argv[i].data[0] == '~';
        i++;
    }
    if (!by_length)
        return stream_arg_id(x, i, &t->id) ? i : 0;
    if (!exec_arg_int(x, i, &length))
        return 0;
    if (length < 0) {
        reply_error(&x->r, "ERR The MAXLEN argument must be >= 0.");
        return 0;
    }
    t->length = (uint64_t)length;
    return i;
}

static bool parse_limit(struct exec *x, uint32_t i, struct options *o)
{
    int64_t limit;

    if (!exec_arg_int(x, i, &limit))
        return false;
    if (limit < 0) {
        reply_error(&x->r, "ERR The LIMIT argument must be >= 0.");
        return false;
    }
    o->add.trim.limit = (uint64_t)limit;
    o->limited = true;
    return true;
}

/* "*", "5-*", "5-1", "5" */
static bool parse_new_id(struct exec *x, uint32_t i, struct kv_stream_add *a)
{
    struct slice text = x->argv[i];

    if (slice_eq(text, SLICE_LIT("*")))
        return true;
    a->how = KV_ID_GIVEN;
    if (text.len > 2 && memcmp(text.data + text.len - 2, "-*", 2) == 0 &&
        stream_id_parse(slice_of(text.data, text.len - 2), 0, &a->id) &&
        memchr(text.data, '-', text.len - 2) == NULL) {
        a->how = KV_ID_OF_MS;
        return true;
    }
    return stream_arg_id(x, i, &a->id);
}

/* Without LIMIT an approximate trim ends after a hundred blocks' worth (streamParseAddOrTrimArgsOrReply). */
static uint64_t default_limit(const struct exec *x)
{
    uint64_t block = __atomic_load_n(&x->w->front->o.forms->stream_node_max_entries, __ATOMIC_RELAXED);

    return block == 0 ? 10000 : MIN_OF(block * 100, (uint64_t)1000000);
}

/* From argv[2] on; false: an error was written. */
static bool parse_options(struct exec *x, bool adds, struct options *o)
{
    struct kv_stream_trim *t = &o->add.trim;
    bool has_refs = false;
    uint32_t i = 2;

    for (; i < x->argc; i++) {
        bool more = i + 1 < x->argc;

        if (adds && slice_eq(x->argv[i], SLICE_LIT("*")))
            break;
        if (more && (exec_arg_is(x, i, "maxlen") || exec_arg_is(x, i, "minid"))) {
            i = parse_threshold(x, i, t);
            if (i == 0)
                return false;
        } else if (more && exec_arg_is(x, i, "limit")) {
            if (!parse_limit(x, ++i, o))
                return false;
        } else if (adds && exec_arg_is(x, i, "nomkstream")) {
            o->add.only_if_exists = true;
        } else if (!has_refs && stream_refs_option(x, i, &t->refs)) {
            has_refs = true;
        } else if (adds) {
            break;
        } else {
            exec_syntax_error(x);
            return false;
        }
    }
    o->next = i + 1;
    if (adds && i < x->argc && !parse_new_id(x, i, &o->add))
        return false;
    if (t->limit != 0 && t->by == KV_TRIM_NONE)
        reply_error(&x->r, "ERR syntax error, LIMIT cannot be used without specifying a trimming strategy");
    else if (!adds && t->by == KV_TRIM_NONE)
        reply_error(&x->r, "ERR syntax error, XTRIM must be called with a trimming strategy");
    else if (o->limited && !t->approx)
        reply_error(&x->r, "ERR syntax error, LIMIT cannot be used without the special ~ option");
    else
        return true;
    return false;
}

static void reply_add_error(struct exec *x, int err)
{
    if (err == ERR_NOT_FOUND)
        reply_null(&x->r);
    else if (err == ERR_OVERFLOW)
        reply_error(&x->r, "ERR The stream has exhausted the last possible ID, unable to add more items");
    else if (err == ERR_RANGE)
        reply_error(&x->r,
                    "ERR The ID specified in XADD is equal or smaller than the target stream top item");
    else if (err == ERR_TOO_LARGE)
        reply_error(&x->r, "ERR Elements are too large to be stored");
    else
        reply_err(&x->r, err);
}

void cmd_xadd(struct exec *x)
{
    struct options o = {.limited = false};
    struct kv_stream_id id;
    struct kv_ctx *kv;
    uint64_t trimmed;
    int err;

    if (!parse_options(x, true, &o))
        return;
    if (o.next + 2 > x->argc || (x->argc - o.next) % 2 != 0) {
        reply_errorf(&x->r, "ERR wrong number of arguments for '%s' command", x->cmd->fullname);
        return;
    }
    if (o.add.how == KV_ID_GIVEN && kv_stream_id_cmp(o.add.id, KV_STREAM_ID_MIN) == 0) {
        reply_error(&x->r, "ERR The ID specified in XADD must be greater than 0-0");
        return;
    }
    if (o.add.trim.approx && !o.limited)
        o.add.trim.limit = default_limit(x);
    if (topic_key_used(x)) {
        topic_key_add(x, &o.add, o.next);
        return;
    }
    kv = exec_kv(x, x->argv[1]);
    err = kv_stream_add(kv, x->argv[1], &o.add, x->argv + o.next, (x->argc - o.next) / 2, &id, &trimmed);
    if (err != 0) {
        reply_add_error(x, err);
        return;
    }
    reply_stream_id(&x->r, id);
    notify(x->w->front, kv, NOTIFY_STREAM, "xadd", x->argv[1]);
    if (trimmed != 0)
        notify(x->w->front, kv, NOTIFY_STREAM, "xtrim", x->argv[1]);
}

/* Replies with the number of removed entries, 0 for a missing key. */
static void reply_removed(struct exec *x, struct kv_ctx *kv, int err, uint64_t n, const char *event)
{
    if (n != 0)
        notify(x->w->front, kv, NOTIFY_STREAM, event, x->argv[1]);
    if (err != 0 && err != ERR_NOT_FOUND)
        reply_err(&x->r, err);
    else
        reply_int(&x->r, (int64_t)n);
}

void cmd_xtrim(struct exec *x)
{
    struct options o = {.limited = false};
    struct kv_ctx *kv = exec_kv(x, x->argv[1]);
    uint64_t n;
    int err;

    if (!parse_options(x, false, &o))
        return;
    if (o.add.trim.approx && !o.limited)
        o.add.trim.limit = default_limit(x);
    if (topic_key_used(x)) {
        topic_key_trim(x, &o.add.trim);
        return;
    }
    /* Only with KEEPREF are entries removed block by block. */
    if (o.add.trim.refs != KV_REFS_KEEP &&
        stream_defers_range(x, x->argv[1], KV_STREAM_ID_MIN, KV_STREAM_ID_MAX,
                            o.add.trim.limit != 0 ? o.add.trim.limit : UINT64_MAX))
        return;
    err = kv_stream_trim(kv, x->argv[1], &o.add.trim, &n);
    reply_removed(x, kv, err, n, "xtrim");
}

/* ---- XDEL, XLEN, XRANGE ---- */

void cmd_xdel(struct exec *x)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[1]);
    struct kv_stream_info info;
    struct kv_stream_id *ids;
    uint64_t n = 0;
    int err = kv_stream_info(kv, x->argv[1], &info);

    if (err == 0) {
        ids = stream_arg_ids(x, 2, x->argc);
        if (ids == NULL)
            return;
        err = kv_stream_del(kv, x->argv[1], ids, x->argc - 2, &n);
        mem_free(ids);
    }
    reply_removed(x, kv, err, n, "xdel");
}

void cmd_xlen(struct exec *x)
{
    struct kv_stream_info info = {0};
    int err = kv_stream_info(exec_kv(x, x->argv[1]), x->argv[1], &info);

    if (err != 0 && err != ERR_NOT_FOUND)
        reply_err(&x->r, err);
    else
        reply_int(&x->r, (int64_t)info.length);
}

static void range(struct exec *x, bool back)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[1]);
    struct kv_stream_id from, to;
    int64_t count = -1;
    uint64_t n;
    size_t at;
    int err;

    if (!stream_arg_bound(x, back ? 3 : 2, false, &from) || !stream_arg_bound(x, back ? 2 : 3, true, &to))
        return;
    for (uint32_t i = 4; i < x->argc; i += 2) {
        if (i + 1 == x->argc || !exec_arg_is(x, i, "count")) {
            exec_syntax_error(x);
            return;
        }
        if (!exec_arg_int(x, i + 1, &count))
            return;
        count = MAX_OF(count, 0);
    }
    if (topic_key_used(x) && !topic_key_for_range(x, x->argv[1], from, to, (uint64_t)count, back))
        return;
    if (stream_defers_range(x, x->argv[1], from, to, (uint64_t)count))
        return;
    at = reply_deferred_begin(&x->r);
    err = kv_stream_range(kv, x->argv[1], from, to, (uint64_t)count, back, reply_stream_entry, &x->r, &n);
    if (err != 0 && err != ERR_NOT_FOUND)
        reply_err(&x->r, err);
    else if (err == 0 && count == 0)
        reply_null_array(&x->r);
    else
        reply_deferred_array(&x->r, at, n);
}

void cmd_xrange(struct exec *x)
{
    range(x, false);
}

void cmd_xrevrange(struct exec *x)
{
    range(x, true);
}

/* ---- XSETID ---- */

struct setid {
    struct kv_stream_id last, max_deleted;
    int64_t added; /* -1: unchanged */
};

static bool parse_setid(struct exec *x, struct setid *o)
{
    if (!stream_arg_id(x, 2, &o->last))
        return false;
    for (uint32_t i = 3; i < x->argc; i += 2) {
        if (i + 1 < x->argc && exec_arg_is(x, i, "entriesadded")) {
            if (!exec_arg_int(x, i + 1, &o->added))
                return false;
            if (o->added < 0) {
                reply_error(&x->r, "ERR entries_added must be positive");
                return false;
            }
        } else if (i + 1 < x->argc && exec_arg_is(x, i, "maxdeletedid")) {
            if (!stream_arg_id(x, i + 1, &o->max_deleted))
                return false;
            if (kv_stream_id_cmp(o->last, o->max_deleted) < 0) {
                reply_error(
                    &x->r,
                    "ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id");
                return false;
            }
        } else {
            exec_syntax_error(x);
            return false;
        }
    }
    return true;
}

/* Returns an error message if the arguments conflict with the existing entries, else NULL. */
static const char *setid_wrong(const struct setid *o, const struct kv_stream_info *info)
{
    if (kv_stream_id_cmp(o->last, info->max_deleted) < 0)
        return "ERR The ID specified in XSETID is smaller than current max_deleted_entry_id";
    if (info->length != 0 && kv_stream_id_cmp(o->last, info->last) < 0)
        return "ERR The ID specified in XSETID is smaller than the target stream top item";
    if (info->length != 0 && o->added >= 0 && (uint64_t)o->added < info->length)
        return "ERR The entries_added specified in XSETID is smaller than the target stream length";
    return NULL;
}

void cmd_xsetid(struct exec *x)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[1]);
    struct setid o = {.added = -1};
    struct kv_stream_info info;
    const char *wrong;
    int err;

    if (!parse_setid(x, &o))
        return;
    err = kv_stream_info(kv, x->argv[1], &info);
    if (err != 0) {
        reply_err(&x->r, err);
        return;
    }
    wrong = setid_wrong(&o, &info);
    if (wrong != NULL) {
        reply_error(&x->r, wrong);
        return;
    }
    info.last_id = o.last;
    if (o.added >= 0)
        info.entries_added = (uint64_t)o.added;
    if (kv_stream_id_cmp(o.max_deleted, KV_STREAM_ID_MIN) != 0)
        info.max_deleted = o.max_deleted;
    kv_stream_set(kv, x->argv[1], &info);
    notify(x->w->front, kv, NOTIFY_STREAM, "xsetid", x->argv[1]);
    reply_ok(&x->r);
}
