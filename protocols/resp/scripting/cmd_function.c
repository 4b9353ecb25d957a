/* FUNCTION and FCALL: https://redis.io/commands/?group=scripting
 *
 * Changes are proposed to the topology (library_change.h). The reply is sent once every node has applied
 * them. */
#include "base/clock.h"
#include "base/err.h"
#include "protocols/resp/scripting/busy_script.h"
#include "protocols/resp/topology_propose.h"
#include "protocols/resp/cluster.h"
#include "protocols/resp/scripting/functions.h"
#include "protocols/resp/handlers.h"
#include "protocols/resp/scripting/library_change.h"
#include "protocols/resp/admin/monitor.h"
#include "protocols/resp/scripting/script.h"
#include "rdb/crc64.h"
#include "rdb/rdb.h"

enum { RDB_FUNCTION2 = 245 }; /* opcode before each library in a payload */

/* ---- LOAD, DELETE, FLUSH ---- */

/* The reply is `name`, or OK if that is SLICE_NONE. */
static void propose(struct exec *x, struct change_source *source, struct slice name)
{
    struct change *c = change_new(x);
    struct reply r = change_reply(x, c);

    c->source = source;
    if (name.data == NULL)
        reply_ok(&r);
    else
        reply_bulk(&r, name);
    change_start(x, c);
}

/* Cluster clients send LOAD and DELETE to every node, but here the first one applies to all nodes. */
static bool may_be_repeated(const struct exec *x)
{
    return cluster_has_slots(x->w->front) && topology_view(x->w->front->o.topology)->nodes.count > 1;
}

static void arity_error(struct exec *x)
{
    reply_errorf(&x->r, "ERR unknown subcommand or wrong number of arguments for '%.*s'. Try FUNCTION HELP.",
                 (int)x->argv[1].len, (const char *)x->argv[1].data);
}

static void reply_why(struct exec *x, const struct buf *why)
{
    reply_errorf(&x->r, "ERR %.*s", (int)MIN_OF(why->len, (size_t)1000), (const char *)why->data);
}

void cmd_function_load(struct exec *x)
{
    struct slice code = x->argv[x->argc - 1], name;
    struct buf why = {0};
    struct change_source *source;
    struct topo_library existing;
    bool replace = false, exists, same;

    for (uint32_t i = 2; i < x->argc - 1; i++) {
        if (!exec_arg_is(x, i, "replace")) {
            reply_errorf(&x->r, "ERR Unknown option given: %.*s", (int)MIN_OF(x->argv[i].len, (size_t)128),
                         (const char *)x->argv[i].data);
            return;
        }
        replace = true;
    }
    if (code.len > LIBRARY_MAX) {
        reply_error(&x->r, "ERR a library may have 1019 KiB at most");
        return;
    }
    if (!library_name(code, &name, &why))
        goto refused;
    exists = topo_library_find(functions_view(x->w), name, &existing);
    same = exists && slice_eq(existing.source, code);
    if (exists && !replace && !(same && may_be_repeated(x))) {
        buf_printf(&why, "Library '%.*s' already exists", (int)name.len, (const char *)name.data);
        goto refused;
    }
    /* Applications reload their libraries at each start. With a lease, the view has every acknowledged
     * change. */
    if (same && partitions_view_is_current(x->w->front->o.partitions)) {
        reply_bulk(&x->r, name);
        return;
    }
    source = library_change_load(x->w, code, replace, &why);
    if (source == NULL)
        goto refused;
    propose(x, source, name);
    buf_fini(&why);
    return;
refused:
    reply_why(x, &why);
    buf_fini(&why);
}

void cmd_function_delete(struct exec *x)
{
    struct topo_library l;

    if (!topo_library_find(functions_view(x->w), x->argv[2], &l) && !may_be_repeated(x)) {
        if (exec_view_is_current(x))
            reply_error(&x->r, "ERR Library not found");
        return;
    }
    propose(x, library_change_delete(x->w, x->argv[2]), SLICE_NONE);
}

void cmd_function_flush(struct exec *x)
{
    struct topo_library first;

    if (x->argc > 3) {
        arity_error(x);
        return;
    }
    if (x->argc == 3 && !exec_arg_is(x, 2, "sync") && !exec_arg_is(x, 2, "async")) {
        reply_error(&x->r, "ERR FUNCTION FLUSH only supports SYNC|ASYNC option");
        return;
    }
    if (!exec_view_is_current(x))
        return;
    if (topo_library_after(functions_view(x->w), SLICE_NONE, &first))
        propose(x, library_change_flush(x->w), SLICE_NONE);
    else
        reply_ok(&x->r);
}

/* ---- LIST, STATS ---- */

static void reply_function(struct exec *x, const struct topo_function *f)
{
    size_t at, n = 0;

    reply_map(&x->r, 3);
    reply_bulk_str(&x->r, "name");
    reply_bulk(&x->r, f->name);
    reply_bulk_str(&x->r, "description");
    if (f->description.data == NULL)
        reply_null(&x->r);
    else
        reply_bulk(&x->r, f->description);
    reply_bulk_str(&x->r, "flags");
    at = reply_deferred_begin(&x->r);
    for (unsigned i = 0; script_flag_name(i) != NULL; i++) {
        if (f->flags & (1u << i)) {
            reply_simple(&x->r, script_flag_name(i));
            n++;
        }
    }
    reply_deferred_set(&x->r, at, n);
}

struct listing {
    struct exec *x;
    struct slice pattern;
    bool with_code;
    size_t count;
};

static void reply_library(const struct topo_library *l, void *arg)
{
    struct listing *listing = arg;
    struct exec *x = listing->x;
    struct slice name = l->name, functions = functions_of_library(x->w, l);
    struct topo_function f;
    struct buf why = {0};
    size_t count = 0;

    if (listing->pattern.data != NULL && !slice_glob(listing->pattern, l->name, true))
        return;
    (void)library_name(l->source, &name, &why); /* in its original case */
    buf_fini(&why);
    for (struct reader r = reader_of(functions); topo_function_next(&r, &f);)
        count++;
    reply_map(&x->r, listing->with_code ? 4 : 3);
    reply_bulk_str(&x->r, "library_name");
    reply_bulk(&x->r, name);
    reply_bulk_str(&x->r, "engine");
    reply_bulk_str(&x->r, "LUA");
    reply_bulk_str(&x->r, "functions");
    reply_array(&x->r, count);
    for (struct reader r = reader_of(functions); topo_function_next(&r, &f);)
        reply_function(x, &f);
    if (listing->with_code) {
        reply_bulk_str(&x->r, "library_code");
        reply_bulk(&x->r, l->source);
    }
    listing->count++;
}

void cmd_function_list(struct exec *x)
{
    const struct topology *v = functions_view(x->w);
    struct listing listing = {.x = x};
    size_t at;

    if (!exec_view_is_current(x))
        return;
    for (uint32_t i = 2; i < x->argc; i++) {
        if (!listing.with_code && exec_arg_is(x, i, "withcode")) {
            listing.with_code = true;
        } else if (listing.pattern.data == NULL && exec_arg_is(x, i, "libraryname")) {
            if (++i == x->argc) {
                reply_error(&x->r, "ERR library name argument was not given");
                return;
            }
            listing.pattern = x->argv[i];
        } else {
            reply_errorf(&x->r, "ERR Unknown argument %.*s", (int)MIN_OF(x->argv[i].len, (size_t)128),
                         (const char *)x->argv[i].data);
            return;
        }
    }
    at = reply_deferred_begin(&x->r);
    (void)functions_sync(x->w, v);
    topo_each_library(v, reply_library, &listing);
    reply_deferred_array(&x->r, at, listing.count);
}

void cmd_function_stats(struct exec *x)
{
    struct functions_totals totals = functions_totals(x->w);

    reply_map(&x->r, 2);
    reply_bulk_str(&x->r, "running_script");
    busy_reply_running(x);
    reply_bulk_str(&x->r, "engines");
    reply_map(&x->r, 1);
    reply_bulk_str(&x->r, "LUA");
    reply_map(&x->r, 2);
    reply_bulk_str(&x->r, "libraries_count");
    reply_int(&x->r, (int64_t)totals.libraries);
    reply_bulk_str(&x->r, "functions_count");
    reply_int(&x->r, (int64_t)totals.functions);
}

/* ---- payloads ---- */

static void dump_library(const struct topo_library *l, void *out)
{
    buf_put_u8(out, RDB_FUNCTION2);
    rdb_put_string(out, l->source);
}

void functions_dump(struct resp_worker *w, struct buf *out)
{
    topo_each_library(functions_view(w), dump_library, out);
}

void cmd_function_dump(struct exec *x)
{
    struct buf b = {0};

    if (!exec_view_is_current(x))
        return;
    functions_dump(x->w, &b);
    rdb_payload_end(&b, 0);
    reply_bulk(&x->r, buf_slice(&b));
    buf_fini(&b);
}

static int take_code(const struct rdb_element *e, void *arg)
{
    buf_put_lslice(arg, e->name);
    return 0;
}

/* An empty payload has only a version and a checksum. */
static bool is_empty_payload(struct slice payload)
{
    uint64_t crc = 0;

    if (payload.len != 10)
        return false;
    for (int i = 9; i >= 2; i--)
        crc = crc << 8 | payload.data[i];
    return crc == crc64(0, payload.data, 2);
}

/* Appends the sources as lslices. */
static bool read_payload(struct slice payload, struct buf *codes, struct buf *why)
{
    struct reader r;
    uint8_t type;

    if (is_empty_payload(payload))
        return true;
    if (rdb_payload_open(payload, &type, &r) != 0)
        return buf_put_str(why, "DUMP payload version or checksum are wrong"), false;
    for (;;) {
        if (type != RDB_FUNCTION2)
            return buf_put_str(why, "given type is not a function"), false;
        if (rdb_value_each(&r, RDB_PUT_STRING, take_code, codes) != 0)
            return buf_put_str(why, "failed loading the given functions payload"), false;
        if (reader_left(&r) == 0)
            break;
        type = reader_u8(&r);
    }
    for (r = reader_of(buf_slice(codes)); reader_left(&r) != 0;)
        if (reader_lslice(&r).len > LIBRARY_MAX)
            return buf_put_str(why, "a library may have 1019 KiB at most"), false;
    return true;
}

void cmd_function_restore(struct exec *x)
{
    bool flush = x->argc == 4 && exec_arg_is(x, 3, "flush"),
         replace = x->argc == 4 && exec_arg_is(x, 3, "replace");
    enum library_policy policy = flush ? LIBRARIES_FLUSH : replace ? LIBRARIES_REPLACE : LIBRARIES_APPEND;
    struct change_source *source = NULL;
    struct buf codes = {0}, why = {0};

    if (x->argc > 4) {
        arity_error(x);
        return;
    }
    if (x->argc == 4 && !flush && !replace && !exec_arg_is(x, 3, "append")) {
        reply_error(&x->r,
                    "ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.");
        return;
    }
    if (read_payload(x->argv[2], &codes, &why))
        source = library_change_restore(x->w, &codes, policy, &why);
    if (source == NULL)
        reply_why(x, &why);
    else
        propose(x, source, SLICE_NONE);
    buf_fini(&codes);
    buf_fini(&why);
}

/* ---- FCALL ---- */

void cmd_fcall(struct exec *x)
{
    const struct function *f = function_find(x->w, x->argv[1]);
    struct functions *fs = x->w->functions;
    int64_t keys;

    if (f == NULL && fs->home->spent) {
        reply_error(&x->r, "OOM there is no memory to load the function's library");
        functions_drop(x->w);
        return;
    }
    if (f == NULL) {
        if (exec_view_is_current(x))
            reply_error(&x->r, "ERR Function not found");
        return;
    }
    if (!slice_to_i64(x->argv[2], &keys)) {
        reply_error(&x->r, "ERR Bad number of keys provided");
        return;
    }
    if (!script_keys_ok(x, keys))
        return;
    script_execute(x, fs->home, &(struct script_entry){f->name, f->flags | SCRIPT_SHEBANG, f->ref, true},
                   (uint32_t)keys);
    if (GM_UNLIKELY(fs->home->spent))
        functions_drop(x->w);
}
