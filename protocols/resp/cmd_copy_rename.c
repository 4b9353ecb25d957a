/* RENAME, MOVE and COPY. COPY, and RENAME across partitions, write the whole value to the log again. If it is
 * too large for one write, the command fails and changes nothing. */
#include "base/err.h"
#include "protocols/resp/exec.h"
#include "protocols/resp/database_binding.h"
#include "protocols/resp/handlers.h"
#include "protocols/resp/keyspace_events.h"
#include "protocols/resp/admin/write_blockers.h"
#include "protocols/resp/streams/topic_key.h"

static void rename_key(struct exec *x, bool only_new)
{
    struct kv_ctx *from = exec_kv(x, x->argv[1]), *to = exec_kv(x, x->argv[2]);
    int err = kv_key_type(from, x->argv[1]) == KV_NONE ? ERR_NOT_FOUND : 0;
    bool same = slice_eq(x->argv[1], x->argv[2]);

    if (err == 0 && only_new && kv_key_type(to, x->argv[2]) != KV_NONE) {
        reply_int(&x->r, 0);
        return;
    }
    if (err == 0 && !same) {
        err = kv_key_rename(from, x->argv[1], to, x->argv[2], exec_room(x, x->argv[2]));
        if (err == 0) {
            notify(x->w->front, from, NOTIFY_GENERIC, "rename_from", x->argv[1]);
            notify(x->w->front, to, NOTIFY_GENERIC, "rename_to", x->argv[2]);
        }
    }
    if (err != 0)
        exec_reply_large(x, err);
    else if (only_new)
        reply_int(&x->r, 1);
    else
        reply_ok(&x->r);
}

void cmd_rename(struct exec *x)
{
    rename_key(x, false);
}

void cmd_renamenx(struct exec *x)
{
    rename_key(x, true);
}

static bool parse_database(struct exec *x, uint32_t i, uint32_t *ret)
{
    int64_t db;

    if (!exec_arg_i32(x, i, &db) || !binding_resolve_argument(x, &db))
        return false;
    if (db < 0 ||
        db >= (databases_disabled(x->w->front) ? KV_DATABASES_BASE : databases_count(x->w->front))) {
        reply_error(&x->r, "ERR DB index is out of range");
        return false;
    }
    *ret = database_of(x->w->front, (uint32_t)db);
    if (!exec_is_offloaded(x))
        hold_include_all_databases(x->w);
    return true;
}

/* The check before the command covers only the selected database. */
static bool refuse_full_target(struct exec *x, uint32_t db)
{
    const struct partitions *ps = x->w->front->o.partitions;

    if (partitions_pool_of(ps, db) == partitions_pool_of(ps, x->s->db) ||
        !resp_is_out_of_memory(x->w->front, db))
        return false;
    reply_err(&x->r, ERR_NOMEM);
    return true;
}

void cmd_copy(struct exec *x)
{
    struct kv_ctx *from = exec_kv(x, x->argv[1]), to;
    uint32_t db = x->s->db;
    bool replace = false;
    int err;

    for (uint32_t i = 3; i < x->argc; i++) {
        if (exec_arg_is(x, i, "replace")) {
            replace = true;
        } else if (exec_arg_is(x, i, "db") && i + 1 < x->argc) {
            if (!parse_database(x, ++i, &db))
                return;
        } else {
            exec_syntax_error(x);
            return;
        }
    }
    if (databases_disabled(x->w->front) && db != x->s->db) {
        reply_error(&x->r, "ERR Copying to another database is not allowed in cluster mode");
        return;
    }
    if (db == x->s->db && slice_eq(x->argv[1], x->argv[2])) {
        reply_error(&x->r, "ERR source and destination objects are the same");
        return;
    }
    to = *exec_kv(x, x->argv[2]);
    to.db = db;
    if (refuse_full_target(x, db) || topic_key_refuse_target(x, &to, x->argv[2]))
        return;
    err = kv_key_type(from, x->argv[1]) == KV_NONE || (!replace && kv_key_type(&to, x->argv[2]) != KV_NONE)
              ? ERR_NOT_FOUND
              : kv_key_copy(from, x->argv[1], &to, x->argv[2], exec_room(x, x->argv[2]));
    if (err == 0)
        notify(x->w->front, &to, NOTIFY_GENERIC, "copy_to", x->argv[2]);
    if (err != 0 && err != ERR_NOT_FOUND)
        exec_reply_large(x, err);
    else
        reply_int(&x->r, err == 0);
}

void cmd_move(struct exec *x)
{
    struct kv_ctx *from = exec_kv(x, x->argv[1]), to = *from;
    int err;

    if (databases_disabled(x->w->front)) {
        reply_error(&x->r, "ERR MOVE is not allowed in cluster mode");
        return;
    }
    if (!parse_database(x, 2, &to.db))
        return;
    if (to.db == x->s->db) {
        reply_error(&x->r, "ERR source and destination objects are the same");
        return;
    }
    if (refuse_full_target(x, to.db) || topic_key_refuse_target(x, &to, x->argv[1]))
        return;
    err = kv_key_type(&to, x->argv[1]) != KV_NONE
              ? ERR_NOT_FOUND
              : kv_key_rename(from, x->argv[1], &to, x->argv[1], exec_room(x, x->argv[1]));
    if (err == 0) {
        notify(x->w->front, from, NOTIFY_GENERIC, "move_from", x->argv[1]);
        notify(x->w->front, &to, NOTIFY_GENERIC, "move_to", x->argv[1]);
    }
    if (err != 0 && err != ERR_NOT_FOUND)
        exec_reply_large(x, err);
    else
        reply_int(&x->r, err == 0);
}
