/* The DEBUG subcommands that the test suites of Redis and its clients use. */
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "config/config.h"
#include "kv/number.h"
#include "partition/pause.h"
#include "protocols/resp/scripting/nested_loop.h"
#include "protocols/resp/scripting/busy_script.h"
#include "protocols/resp/cluster.h"
#include "protocols/resp/scripting/functions.h"
#include "protocols/resp/handlers.h"
#include "protocols/resp/primary/primary.h"
#include "protocols/resp/admin/bgsave.h"
#include "protocols/resp/scripting/script.h"

static bool debug_allowed(const struct exec *x)
{
    const struct config *cfg = x->w->front->o.config;

    if (cfg == NULL || CONFIG_GET(cfg, resp_enable_debug_command) == CONFIG_DEBUG_YES)
        return true;
    return CONFIG_GET(cfg, resp_enable_debug_command) == CONFIG_DEBUG_LOCAL && session_is_trusted(x->s);
}

/* The reply types, as DEBUG PROTOCOL of Redis names them; for tests of clients. */
static bool debug_protocol(struct exec *x, uint32_t i)
{
    if (exec_arg_is(x, i, "string")) {
        reply_bulk(&x->r, SLICE_LIT("Hello World"));
    } else if (exec_arg_is(x, i, "integer")) {
        reply_int(&x->r, 12345);
    } else if (exec_arg_is(x, i, "double")) {
        reply_double(&x->r, 3.141);
    } else if (exec_arg_is(x, i, "bignum")) {
        struct slice digits = SLICE_LIT("1234567999999999999999999999999999999");

        if (x->r.proto == 3) {
            REPLY_LIT(&x->r, "(");
            buf_put_slice(x->r.out, digits);
            REPLY_LIT(&x->r, "\r\n");
        } else {
            reply_bulk(&x->r, digits);
        }
    } else if (exec_arg_is(x, i, "null")) {
        reply_null(&x->r);
    } else if (exec_arg_is(x, i, "array")) {
        reply_array(&x->r, 3);
        for (int k = 0; k < 3; k++)
            reply_int(&x->r, k);
    } else if (exec_arg_is(x, i, "set")) {
        reply_set(&x->r, 3);
        for (int k = 0; k < 3; k++)
            reply_int(&x->r, k);
    } else if (exec_arg_is(x, i, "map")) {
        reply_map(&x->r, 3);
        for (int k = 0; k < 3; k++) {
            reply_int(&x->r, k);
            reply_bool(&x->r, k == 1);
        }
    } else if (exec_arg_is(x, i, "attrib")) {
        if (x->r.proto == 3) {
            reply_header(&x->r, '|', 1);
            reply_bulk_str(&x->r, "key-popularity");
            reply_array(&x->r, 2);
            reply_bulk_str(&x->r, "key:123");
            reply_int(&x->r, 90);
        }
        /* An attribute must precede a reply. Clients that skip a push also wait for one. */
        reply_bulk_str(&x->r, "Some real reply following the attribute");
    } else if (exec_arg_is(x, i, "push")) {
        if (x->r.proto != 3) {
            reply_error(&x->r, "ERR RESP2 is not supported by this command");
            return true;
        }
        reply_push(&x->r, 2);
        reply_bulk_str(&x->r, "server-cpu-usage");
        reply_int(&x->r, 42);
        reply_bulk_str(&x->r, "Some real reply following the push reply");
    } else if (exec_arg_is(x, i, "verbatim")) {
        reply_verbatim(&x->r, "txt", SLICE_LIT("This is a verbatim\nstring"));
    } else if (exec_arg_is(x, i, "true") || exec_arg_is(x, i, "false")) {
        reply_bool(&x->r, exec_arg_is(x, i, "true"));
    } else {
        return false;
    }
    return true;
}

/* ---- digests: equal for equal data, whatever its history ---- */

static void digest_text(uint64_t sum, char text[41])
{
    snprintf(text, 41, "%024d%016llx", 0, (unsigned long long)sum);
}

static bool add_digest(struct exec *x, struct kv_ctx *kv, uint32_t index, void *arg)
{
    (void)x;
    (void)index;
    *(uint64_t *)arg += kv_state_hash(kv->kv);
    return true;
}

static void debug_digest(struct exec *x)
{
    uint64_t sum = 0;
    char text[41];

    if (!exec_each_partition(x, 0, add_digest, &sum))
        return;
    digest_text(sum, text);
    reply_simple(&x->r, text);
}

/* ---- one key ---- */

/* Locks the partitions of argv[at] and all later keys. False: an error was written, or the command is
 * parked. */
static bool enter_keys_from(struct exec *x, uint32_t at)
{
    struct command_keys keys = {.first = at, .last = x->argc - 1, .step = 1};

    if (!x->in_exec)
        return exec_enter_keys(x, &keys);
    reply_error(&x->r, "ERR this subcommand of DEBUG is not allowed inside a transaction");
    return false;
}

static void debug_digest_value(struct exec *x)
{
    char text[41];

    if (!enter_keys_from(x, 2))
        return;
    reply_array(&x->r, x->argc - 2);
    for (uint32_t i = 2; i < x->argc; i++) {
        digest_text(kv_value_hash(exec_kv(x, x->argv[i]), x->argv[i]), text);
        reply_simple(&x->r, text);
    }
}

/* Last access time in seconds. Uses the access clock's 1,024 ms ticks, so that it is stable for an idle
 * key. */
static int64_t used_at(const struct exec *x, int64_t idle_s)
{
    return (exec_now_ms(x) / 1024 - (idle_s * 1000 + 1023) / 1024) * 1024 / 1000;
}

static void debug_object(struct exec *x)
{
    int64_t idle = 0;
    uint64_t bytes;
    struct kv_ctx *kv, whole; /* `whole` also sees expired data that is not deleted yet */
    char text[200];

    if (!enter_keys_from(x, 2))
        return;
    kv = exec_kv(x, x->argv[2]);
    kv->spares = true;
    whole = *kv;
    whole.now_ms = 0;
    (void)kv_key_idle(kv, x->argv[2], &idle);
    if (kv_key_bytes(&whole, x->argv[2], &bytes) != 0) {
        reply_error(&x->r, "ERR no such key");
        return;
    }
    snprintf(text, sizeof(text),
             "Value at:0x0 refcount:1 encoding:%s serializedlength:%llu lru:%llu lru_seconds_idle:%lld",
             kv_key_encoding(&whole, x->argv[2]), (unsigned long long)bytes,
             (unsigned long long)used_at(x, MAX_OF(idle, (int64_t)0)) & 0xffffff,
             (long long)MAX_OF(idle, (int64_t)0));
    reply_simple(&x->r, text);
}

/* ---- many keys ---- */

/* Adds one key at a time and keeps existing keys, so a parked command can start over. */
static void debug_populate(struct exec *x)
{
    struct slice prefix = x->argc > 3 ? x->argv[3] : SLICE_LIT("key");
    int64_t count, size = 0;
    struct buf key = {0}, value = {0};

    if (!exec_arg_int(x, 2, &count) || (x->argc > 4 && !exec_arg_int(x, 4, &size)))
        return;
    if (count < 0 || count > 100000000 || size < 0 || size > 1 << 20 || x->in_exec ||
        cluster_has_slots(x->w->front)) {
        reply_error(&x->r, "ERR value is out of range, or this is a transaction or a cluster");
        return;
    }
    for (int64_t i = 0; i < count; i++) {
        struct kv_ctx *kv;
        size_t len;

        buf_clear(&key);
        buf_put_slice(&key, prefix);
        buf_printf(&key, ":%lld", (long long)i);
        exec_index_add(x, 0, exec_index_of_key(x, buf_slice(&key)));
        if (!exec_enter_indexes(x, 1))
            goto out;
        if (x->guards->stale) {
            (void)exec_leave(x);
            reply_error(&x->r, PRIMARY_READONLY_ERROR);
            goto out;
        }
        kv = exec_kv(x, buf_slice(&key));
        if (kv_key_type(kv, buf_slice(&key)) == KV_NONE) {
            buf_clear(&value);
            buf_printf(&value, "value:%lld", (long long)i);
            len = size == 0 ? value.len : (size_t)size;
            if (len > value.len)
                memset(buf_reserve(&value, len - value.len), 0, len - value.len);
            (void)kv_string_set(kv, buf_slice(&key), slice_of(value.data, len), KV_EXPIRE_NONE);
        }
        if (exec_leave(x) != 0) {
            reply_error(&x->r, "ERR the keys cannot be written to the log");
            goto out;
        }
    }
    reply_ok(&x->r);
out:
    buf_fini(&key);
    buf_fini(&value);
}

/* ---- reloading from disk ---- */

struct reload {
    struct bg_job job;
    struct partitions *ps;
    struct save_wait *wait;
};

static void reload_now(void *arg, int err)
{
    struct reload *r = arg;

    save_wait_done(r->wait, err == 0 ? partitions_reload(r->ps) : err);
    mem_free(r);
}

static void reload_job(struct bg_job *job)
{
    reload_now(CONTAINER_OF(job, struct reload, job), 0);
}

/* With `save`, takes a snapshot first, as Redis writes an RDB file. Otherwise loads the existing files. */
static void debug_reload(struct exec *x, bool save)
{
    struct reload *r;

    if (x->in_exec) {
        reply_error(&x->r, "ERR this subcommand of DEBUG is not allowed inside a transaction");
        return;
    }
    if (save_refused_in_cache_mode(x))
        return;
    r = mem_zalloc(sizeof(*r));
    r->ps = x->w->front->o.partitions;
    r->wait = save_wait_begin(x);
    r->job.run = reload_job;
    if (save)
        saves_start(x->w->front->saves, SAVE_SNAPSHOT, reload_now, r);
    else
        bg_submit(x->w->front->o.workers, BG_COMMAND, &r->job);
}

/* The keyspace is always rebuilt from scratch. With NOFLUSH, Redis loads over the existing data and fails on
 * an existing function library, unless MERGE is given. */
static void debug_reload_options(struct exec *x)
{
    bool save = true, flush = true, merge = false;

    for (uint32_t i = 2; i < x->argc; i++) {
        if (exec_arg_is(x, i, "nosave")) {
            save = false;
        } else if (exec_arg_is(x, i, "noflush")) {
            flush = false;
        } else if (exec_arg_is(x, i, "merge")) {
            merge = true;
        } else {
            reply_error(&x->r, "ERR DEBUG RELOAD only supports the MERGE, NOFLUSH and NOSAVE options.");
            return;
        }
    }
    if (!flush && !merge && functions_totals(x->w).libraries != 0)
        reply_error(&x->r,
                    "ERR Error trying to load the RDB dump: its libraries exist, and MERGE was not given");
    else
        debug_reload(x, save);
}

/* ---- the command ---- */

static void debug_sleep(struct exec *x)
{
    double seconds;

    if (!slice_to_double(x->argv[2], &seconds) || !isfinite(seconds) || seconds < 0 || seconds > 3600) {
        reply_err(&x->r, ERR_NOT_FLOAT);
        return;
    }
    if (x->in_script && !script_sleep(x->w, (uint64_t)(seconds * 1e6))) {
        reply_error(&x->r, BUSY_LOST);
        return;
    }
    if (!x->in_script && seconds != 0)
        nested_loop_sleep(x, (uint64_t)(seconds * 1e6));
    reply_ok(&x->r);
}

/* Sets the maximum size of a list chunk in bytes; 0 restores the default. */
static void debug_list_chunks(struct exec *x)
{
    struct kv_forms forms = {0};
    uint64_t bytes;

    if (!number_parse_memory(x->argv[2], &bytes) || bytes > UINT32_MAX - (1u << 20)) {
        reply_error(&x->r, "ERR argument must be a memory value bigger than 1 and smaller than 4gb");
        return;
    }
    kv_forms_default(&forms);
    __atomic_store_n(&x->w->front->o.forms->list_chunk_bytes,
                     bytes == 0 ? forms.list_chunk_bytes : (uint32_t)bytes, __ATOMIC_RELAXED);
    reply_ok(&x->r);
}

static void debug_help(struct exec *x)
{
    static const char *const lines[] = {
        "DEBUG <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
        "DIGEST, DIGEST-VALUE <key> [<key> ...]: checksums that are equal for equal data.",
        "LOADAOF, RELOAD [NOSAVE] [NOFLUSH] [MERGE]: reloads the data from disk.",
        "LOG <text>: writes a line to the server log.",
        "OBJECT <key>: how its value is stored.",
        "POPULATE <count> [<prefix>] [<size>]: creates string keys.",
        "PROTOCOL <type>: a reply of that type.",
        "QUICKLIST-PACKED-THRESHOLD <size>: the size of the chunks of lists.",
        "SET-ACTIVE-EXPIRE <0|1>: the sweep of expired keys.",
        "SET-DISABLE-DENY-SCRIPTS <0|1>: scripts may call DEBUG.",
        "SLEEP <seconds>: all Redis clients of the node wait.",
    };

    reply_array(&x->r, ARRAY_LEN(lines));
    for (size_t i = 0; i < ARRAY_LEN(lines); i++)
        reply_simple(&x->r, lines[i]);
}

static bool debug_one(struct exec *x)
{
    int64_t v;

    if (exec_arg_is(x, 1, "sleep") && x->argc == 3) {
        debug_sleep(x);
    } else if (exec_arg_is(x, 1, "help") && x->argc == 2) {
        debug_help(x);
    } else if (exec_arg_is(x, 1, "protocol") && x->argc == 3) {
        return debug_protocol(x, 2);
    } else if (exec_arg_is(x, 1, "log") && x->argc == 3) {
        diag_info("DEBUG LOG", "text=\"%.*s\"", (int)MIN_OF(x->argv[2].len, (size_t)400),
                  (const char *)x->argv[2].data);
        reply_ok(&x->r);
    } else if (exec_arg_is(x, 1, "digest") && x->argc == 2) {
        debug_digest(x);
    } else if (exec_arg_is(x, 1, "digest-value") && x->argc >= 3) {
        debug_digest_value(x);
    } else if (exec_arg_is(x, 1, "quicklist-packed-threshold") && x->argc == 3) {
        debug_list_chunks(x);
    } else if (exec_arg_is(x, 1, "object") && x->argc >= 3) {
        debug_object(x);
    } else if (exec_arg_is(x, 1, "populate") && x->argc >= 3 && x->argc <= 5) {
        debug_populate(x);
    } else if (exec_arg_is(x, 1, "reload")) {
        debug_reload_options(x);
    } else if (exec_arg_is(x, 1, "loadaof") && x->argc == 2) {
        debug_reload(x, false);
    } else if (exec_arg_is(x, 1, "set-disable-deny-scripts") &&
               x->argc == 3) { /* affects only DEBUG itself */
        if (!exec_arg_int(x, 2, &v))
            return true;
        __atomic_store_n(&x->w->front->debug_in_scripts, v != 0, __ATOMIC_RELAXED);
        reply_ok(&x->r);
    } else if (exec_arg_is(x, 1, "pause-cron") &&
               x->argc == 3) { /* the expiry sweep is the only cron work here */
        if (!exec_arg_int(x, 2, &v))
            return true;
        partitions_set_paused(x->w->front->o.partitions, PAUSED_DEBUG_CRON, v != 0);
        reply_ok(&x->r);
    } else if (exec_arg_is(x, 1, "set-active-expire") && x->argc == 3) {
        if (!exec_arg_int(x, 2, &v))
            return true;
        partitions_set_paused(x->w->front->o.partitions, PAUSED_DEBUG_EXPIRY, v == 0);
        reply_ok(&x->r);
    } else {
        return false;
    }
    return true;
}

void cmd_debug(struct exec *x)
{
    if (!debug_allowed(x)) {
        reply_error(&x->r, "ERR DEBUG command not allowed. If the enable-debug-command option is set to "
                           "\"local\", you can run it from a "
                           "local connection, otherwise you need to set this option in the configuration "
                           "file, and then restart the server.");
        return;
    }
    if (!debug_one(x))
        reply_errorf(&x->r, "ERR unknown subcommand or wrong number of arguments for '%.*s'. Try DEBUG HELP.",
                     (int)MIN_OF(x->argv[1].len, (size_t)128), (const char *)x->argv[1].data);
}
