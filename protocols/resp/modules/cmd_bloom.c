/* Bloom filter commands: https://redis.io/commands/?group=bf */
#include <inttypes.h>
#include <stdio.h>

#include "protocols/resp/exec.h"
#include "protocols/resp/handlers.h"
#include "protocols/resp/keyspace_events.h"
#include "protocols/resp/modules/modules.h"
#include "protocols/resp/replication/propagate.h"

enum { CAPACITY_MAX = 1 << 30, EXPANSION_MAX = 32768, CHUNK_BYTES = 16 << 20 };
#define ERROR_RATE_MAX 0.25 /* higher rates are lowered to this */
#define SIZE_LIMIT "a Bloom filter is limited to 500 MiB and 1024 sub-filters"

struct options {
    double error_rate;
    int64_t capacity, expansion;
    bool nonscaling, must_exist;
};
static const struct options defaults = {.error_rate = 0.01, .capacity = 100, .expansion = 2};

/* In this file, false means that an error was written. */
static bool refuse(struct exec *x, const char *text)
{
    reply_error(&x->r, text);
    return false;
}

static bool refuse_arity(struct exec *x)
{
    reply_errorf(&x->r, "ERR wrong number of arguments for '%s' command", x->cmd->fullname);
    return false;
}

static int look_up(struct exec *x, const struct kv_bloom **ret)
{
    return kv_bloom_get(exec_kv(x, x->argv[1]), x->argv[1], ret);
}

static bool is_found(struct exec *x, int err)
{
    return err == 0 || refuse(x, err == ERR_NOT_FOUND ? "ERR not found" : reply_err_text(err));
}

static void notify_change(struct exec *x)
{
    notify(x->w->front, exec_kv(x, x->argv[1]), NOTIFY_MODULE, x->cmd->name, x->argv[1]);
}

/* ---- creating ---- */

static bool store(struct exec *x, const struct kv_bloom *b)
{
    if (!exec_claim_length(x, 0, b->bytes))
        return false;
    if (kv_bloom_log_bytes(b, x->argv[1]) > exec_room(x, x->argv[1])) {
        exec_reply_large(x, ERR_TOO_LARGE);
        return false;
    }
    kv_bloom_create(exec_kv(x, x->argv[1]), x->argv[1], b);
    return true;
}

static bool create(struct exec *x, const struct options *o)
{
    struct kv_bloom b = {.options = BLOOM_EXACT_SIZE | BLOOM_HASH_64, .expansion = (uint64_t)o->expansion};
    bool ok;

    if (o->nonscaling || o->expansion == 0)
        b.options |= BLOOM_NONSCALING;
    if (bloom_plan_first_layer(&b, (uint64_t)o->capacity, MIN_OF(o->error_rate, ERROR_RATE_MAX)) != 0)
        return refuse(x, "ERR could not create filter: " SIZE_LIMIT);
    ok = store(x, &b);
    bloom_fini(&b);
    return ok;
}

static bool is_rate(double v)
{
    return v > 0 && v < 1;
}

static bool parse_scaling(struct exec *x, struct options *o)
{
    bool expands = false;

    for (uint32_t i = 4; i < x->argc; i++) {
        if (exec_arg_is(x, i, "nonscaling"))
            o->nonscaling = true;
        else if (!exec_arg_is(x, i, "expansion"))
            return refuse(x, "ERR syntax error");
        else if (++i == x->argc)
            return refuse(x, "ERR no expansion");
        else if (!slice_to_i64(x->argv[i], &o->expansion))
            return refuse(x, "ERR bad expansion");
        else
            expands = o->expansion != 0;
    }
    if (expands && o->nonscaling)
        return refuse(x, "Nonscaling filters cannot expand");
    return (o->expansion >= 0 && o->expansion <= EXPANSION_MAX) ||
           refuse(x, "ERR expansion must be in the range [0, 32768]");
}

static bool parse_reserve(struct exec *x, struct options *o)
{
    if (x->argc > 7)
        return refuse_arity(x);
    if (!slice_to_double(x->argv[2], &o->error_rate))
        return refuse(x, "ERR bad error rate");
    if (!is_rate(o->error_rate))
        return refuse(x, "ERR error rate must be in the range (0.000000, 1.000000)");
    if (!slice_to_i64(x->argv[3], &o->capacity))
        return refuse(x, "ERR bad capacity");
    if (o->capacity < 1 || o->capacity > CAPACITY_MAX)
        return refuse(x, "ERR capacity must be in the range [1, 1073741824]");
    return parse_scaling(x, o);
}

void cmd_bf_reserve(struct exec *x)
{
    struct options o = defaults;
    const struct kv_bloom *b;
    int err;

    if (!parse_reserve(x, &o))
        return;
    err = look_up(x, &b);
    if (err != ERR_NOT_FOUND) {
        reply_error(&x->r, err == 0 ? "ERR item exists" : reply_err_text(err));
    } else if (create(x, &o)) {
        notify_change(x);
        reply_ok(&x->r);
    }
}

/* ---- adding ---- */

struct progress {
    struct exec *x;
    uint32_t done;
    bool changed;
};

static bool claim_layer(uint64_t bytes, void *arg)
{
    return exec_claim_length(((struct progress *)arg)->x, 0, bytes);
}

static void reply_added(bool added, void *arg)
{
    struct progress *p = arg;

    reply_bool(&p->x->r, added);
    p->done++;
    p->changed |= added;
}

static void reply_add_error(struct exec *x, int err)
{
    if (err == ERR_RANGE)
        reply_error(&x->r, "ERR non scaling filter is full");
    else if (err == ERR_LIMIT)
        reply_error(&x->r, "ERR problem inserting into filter: " SIZE_LIMIT);
    else if (err != ERR_NOMEM) /* claim_layer has replied */
        exec_reply_large(x, err);
}

/* As in Redis, the array ends with the error of the first item that fails. */
static void add_items(struct exec *x, const struct options *o, uint32_t first)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[1]);
    struct progress p = {.x = x};
    struct bloom_insertion in = {x->argv + first, x->argc - first, 0, claim_layer, reply_added, &p};
    size_t at = reply_deferred_begin(&x->r);
    const struct kv_bloom *b;
    int err = look_up(x, &b);

    if (!(err == ERR_NOT_FOUND && !o->must_exist ? create(x, o) : is_found(x, err)))
        return;
    in.room = exec_room(x, x->argv[1]);
    err = kv_bloom_add(kv, x->argv[1], &in);
    if (err != 0)
        reply_add_error(x, err);
    if (x->cmd->id != COMMAND_BF_ADD)
        reply_deferred_array(&x->r, at, p.done + (err != 0));
    if (p.changed)
        notify_change(x);
    if (p.changed && err != 0 && propagate_wanted(kv))
        propagate_as(kv, NULL, x->argv, first + p.done);
}

void cmd_bf_add(struct exec *x)
{
    add_items(x, &defaults, 2);
}

static bool parse_bounded(struct slice text, int64_t min, int64_t max, int64_t *ret)
{
    return slice_to_i64(text, ret) && *ret >= min && *ret <= max;
}

/* The option at argv[i] with its value. */
static bool parse_insert_option(struct exec *x, uint32_t i, struct options *o)
{
    struct slice value = x->argv[i + 1];

    if (exec_arg_is(x, i, "error"))
        return (slice_to_double(value, &o->error_rate) && is_rate(o->error_rate)) ||
               refuse(x, "Bad error rate");
    if (exec_arg_is(x, i, "capacity"))
        return parse_bounded(value, 1, CAPACITY_MAX, &o->capacity) || refuse(x, "Bad capacity");
    if (exec_arg_is(x, i, "expansion"))
        return parse_bounded(value, 0, EXPANSION_MAX, &o->expansion) || refuse(x, "Bad expansion");
    return refuse(x, "Unknown argument received");
}

void cmd_bf_insert(struct exec *x)
{
    struct options o = defaults;
    uint32_t i = 2;

    for (; i + 1 < x->argc && !exec_arg_is(x, i, "items"); i++) {
        if (exec_arg_is(x, i, "nocreate"))
            o.must_exist = true;
        else if (exec_arg_is(x, i, "nonscaling"))
            o.nonscaling = true;
        else if (!parse_insert_option(x, i++, &o))
            return;
    }
    if (i + 1 < x->argc)
        add_items(x, &o, i + 1);
    else
        refuse_arity(x);
}

/* ---- reading ---- */

/* As in Redis, a key of another type contains nothing. */
void cmd_bf_exists(struct exec *x)
{
    const struct kv_bloom *b;
    bool found = look_up(x, &b) == 0;

    if (x->cmd->id == COMMAND_BF_MEXISTS)
        reply_array(&x->r, x->argc - 2);
    for (uint32_t i = 2; i < x->argc; i++)
        reply_bool(&x->r, found && bloom_contains(b, x->argv[i]));
}

void cmd_bf_card(struct exec *x)
{
    const struct kv_bloom *b;

    if (look_up(x, &b) == ERR_WRONG_TYPE)
        reply_err(&x->r, ERR_WRONG_TYPE);
    else
        reply_int(&x->r, b == NULL ? 0 : (int64_t)bloom_items(b));
}

static uint64_t total_capacity(const struct kv_bloom *b)
{
    uint64_t capacity = 0;

    for (uint32_t i = 0; i < b->count; i++)
        capacity += b->layers[i].capacity;
    return capacity;
}

static void reply_info(struct exec *x, const struct kv_bloom *b)
{
    const struct {
        const char *option, *label;
        int64_t value; /* -1: null */
    } fields[] = {
        {"capacity", "Capacity", (int64_t)total_capacity(b)},
        {"size", "Size", (int64_t)(32 + 64 * b->count + b->bytes)}, /* with the overhead in Redis */
        {"filters", "Number of filters", b->count},
        {"items", "Number of items inserted", (int64_t)bloom_items(b)},
        {"expansion", "Expansion rate", b->options & BLOOM_NONSCALING ? -1 : (int64_t)b->expansion},
    };
    bool labeled = x->argc == 2 || x->r.proto == 3;
    size_t at = reply_deferred_begin(&x->r), n = 0;

    for (size_t i = 0; i < ARRAY_LEN(fields); i++) {
        if (x->argc == 3 && !exec_arg_is(x, 2, fields[i].option))
            continue;
        if (labeled)
            reply_simple(&x->r, fields[i].label);
        if (fields[i].value < 0)
            reply_null(&x->r);
        else
            reply_int(&x->r, fields[i].value);
        n++;
    }
    if (n == 0)
        reply_error(&x->r, "Invalid information value");
    else
        (labeled ? reply_deferred_map : reply_deferred_array)(&x->r, at, n);
}

void cmd_bf_info(struct exec *x)
{
    const struct kv_bloom *b;

    if (x->argc > 3)
        refuse_arity(x);
    else if (is_found(x, look_up(x, &b)))
        reply_info(x, b);
}

void cmd_bf_debug(struct exec *x)
{
    const struct kv_bloom *b;
    char text[200];

    if (!is_found(x, look_up(x, &b)))
        return;
    reply_array(&x->r, 1 + b->count);
    (void)snprintf(text, sizeof(text), "size:%" PRIu64, bloom_items(b));
    reply_bulk_str(&x->r, text);
    for (const struct bloom_layer *l = b->layers; l < b->layers + b->count; l++) {
        (void)snprintf(text, sizeof(text),
                       "bytes:%" PRIu64 " bits:%" PRIu64 " hashes:%" PRIu64 " hashwidth:64 capacity:%" PRIu64
                       " size:%" PRIu64 " ratio:%g",
                       l->bytes, 8 * l->bytes, l->hashes, l->capacity, l->items, l->error_rate);
        reply_bulk_str(&x->r, text);
    }
}

/* ---- chunks: an iterator is one more than the bytes of all layers that were transferred ---- */

/* Makes *offset relative to the layer that contains it. Returns b->count if there is none. */
static uint32_t locate(const struct kv_bloom *b, uint64_t *offset)
{
    uint32_t i = 0;

    while (i < b->count && *offset >= b->layers[i].bytes)
        *offset -= b->layers[i++].bytes;
    return i;
}

static void reply_chunk(struct exec *x, const struct kv_bloom *b, int64_t iterator)
{
    uint64_t offset = (uint64_t)iterator - 1;
    uint32_t i = locate(b, &offset);
    struct slice chunk = SLICE_LIT("");
    struct buf header = {0};
    int64_t next = 0;

    if (iterator == 0) {
        bloom_header_write(&header, b);
        chunk = buf_slice(&header);
        next = 1;
    } else if (i < b->count) {
        chunk =
            slice_of(b->layers[i].data + offset, MIN_OF(b->layers[i].bytes - offset, (uint64_t)CHUNK_BYTES));
        next = iterator + (int64_t)chunk.len;
    }
    reply_array(&x->r, 2);
    reply_int(&x->r, next);
    reply_bulk(&x->r, chunk);
    buf_fini(&header);
}

void cmd_bf_scandump(struct exec *x)
{
    const struct kv_bloom *b;
    int64_t iterator;

    if (!is_found(x, look_up(x, &b)))
        return;
    if (slice_to_i64(x->argv[2], &iterator))
        reply_chunk(x, b, iterator);
    else
        reply_error(&x->r, "Second argument must be numeric");
}

static bool load_header(struct exec *x)
{
    struct kv_bloom b;
    int err = bloom_header_read(x->argv[3], &b);
    bool ok = err == 0 ? store(x, &b)
                       : refuse(x, err == ERR_TOO_LARGE ? "ERR " SIZE_LIMIT : "ERR received bad data");

    bloom_fini(&b);
    return ok;
}

static bool load_data(struct exec *x, const struct kv_bloom *b, int64_t iterator)
{
    struct slice data = x->argv[3];
    uint64_t offset = (uint64_t)iterator - 1 - data.len;
    uint32_t i = locate(b, &offset);

    if (iterator <= 0 || (uint64_t)iterator < data.len)
        return refuse(x, "ERR received bad data");
    if (i == b->count)
        return refuse(x, "ERR invalid offset - no link found");
    if (data.len > b->layers[i].bytes - offset)
        return refuse(x, "ERR invalid chunk - Too big for current filter");
    kv_bloom_write(exec_kv(x, x->argv[1]), x->argv[1], i, offset, data);
    return true;
}

void cmd_bf_loadchunk(struct exec *x)
{
    const struct kv_bloom *b;
    int err = look_up(x, &b);
    int64_t iterator;

    if (!slice_to_i64(x->argv[2], &iterator)) {
        reply_error(&x->r, "ERR Second argument must be numeric");
    } else if (err == ERR_NOT_FOUND && iterator == 1 ? load_header(x)
                                                     : is_found(x, err) && load_data(x, b, iterator)) {
        notify_change(x);
        reply_ok(&x->r);
    }
}
