/* HyperLogLog commands: https://redis.io/commands/?group=hyperloglog */
#include <math.h>
#include <stdlib.h>

#include "base/err.h"
#include "kv/hll.h"
#include "protocols/resp/exec.h"
#include "protocols/resp/handlers.h"
#include "protocols/resp/keyspace_events.h"

/* Gets the key's HyperLogLog, empty if missing. For any other value, writes an error and returns false. */
static bool find(struct exec *x, struct slice key, struct slice *ret)
{
    int err = kv_string_get(exec_kv(x, key), key, ret);

    if (err == ERR_NOT_FOUND)
        *ret = SLICE_NONE;
    else if (err != 0)
        reply_err(&x->r, err);
    else if (!hll_header_ok(*ret))
        reply_error(&x->r, "WRONGTYPE Key is not a valid HyperLogLog string value.");
    else
        return true;
    return err == ERR_NOT_FOUND;
}

static void reply_corrupted(struct exec *x)
{
    reply_error(&x->r, "INVALIDOBJ Corrupted HLL object detected");
}

static size_t sparse_max(const struct exec *x)
{
    return __atomic_load_n(&x->w->front->hll_sparse_max, __ATOMIC_RELAXED);
}

/* Replaces the key's string `old` with h. An element changes a few bytes of 12 KiB, so only the changed
 * ranges are logged, unless the whole value is shorter. */
static void save(struct exec *x, struct slice key, struct slice old, const struct hll *h)
{
    enum { PART = 32, EFFECT = 16 }; /* bytes; EFFECT is an effect's approximate overhead */
    struct kv_ctx *kv = exec_kv(x, key);
    size_t from[32], to[32], n = 0, cost = old.len == 0 || old.len > h->len ? h->len : 0;
    uint64_t len;

    for (size_t at = 0, end; at < h->len && cost < h->len; at = end) {
        end = MIN_OF(at + PART, h->len);
        if (end <= old.len && memcmp(old.data + at, h->bytes + at, end - at) == 0)
            continue;
        cost += end - at;
        if (n > 0 && to[n - 1] == at) {
            to[n - 1] = end;
        } else if (n == ARRAY_LEN(from)) {
            cost = h->len;
        } else {
            cost += key.len + EFFECT;
            from[n] = at;
            to[n++] = end;
        }
    }
    if (n == 0) { /* a no-op merge still counts as a write for WATCH and client tracking */
        from[n] = 0;
        to[n++] = 1;
    }
    if (cost >= h->len)
        kv_string_set(kv, key, hll_slice(h), KV_EXPIRE_KEEP);
    for (size_t i = 0; i < n && cost < h->len; i++)
        kv_string_set_range(kv, key, from[i], slice_of(h->bytes + from[i], to[i] - from[i]), &len);
}

static void save_changed(struct exec *x, struct slice key, struct slice old, struct hll *h)
{
    hll_drop_count(h);
    save(x, key, old, h);
    notify(x->w->front, exec_kv(x, key), NOTIFY_STRING, "pfadd", key);
}

void cmd_pfadd(struct exec *x)
{
    struct slice key = x->argv[1], old;
    bool changed;
    struct hll h;

    if (!find(x, key, &old))
        return;
    changed = old.len == 0;
    if (changed)
        hll_init(&h);
    for (uint32_t i = 2; i < x->argc; i++) {
        struct hll_update mark = hll_update_of(x->argv[i]);

        /* Most elements change nothing, so the string is copied only at the first change. */
        if (!changed && hll_register(old, mark.index) >= mark.value)
            continue;
        if ((!changed && !hll_load(&h, old)) || hll_raise(&h, mark, sparse_max(x)) < 0) {
            reply_corrupted(x);
            return;
        }
        changed = true;
    }
    if (changed)
        save_changed(x, key, old, &h);
    reply_int(&x->r, changed);
}

/* ---- counting ---- */

static void count_one(struct exec *x, struct slice key)
{
    struct slice s;
    uint64_t count = 0, len;

    if (!find(x, key, &s))
        return;
    if (s.len != 0 && !hll_cached_count(s, &count)) {
        if (!hll_count(s, &count)) {
            reply_corrupted(x);
            return;
        }
        if (exec_may_note(x, key))
            kv_string_set_range(exec_kv(x, key), key, HLL_AT_COUNT, slice_of(&count, sizeof(count)), &len);
    }
    reply_int(&x->r, (int64_t)count);
}

/* Merges the registers of all keys. Returns false after writing an error. */
static bool merge(struct exec *x, uint8_t registers[HLL_REGISTERS], bool *ret_dense)
{
    struct slice s;

    *ret_dense = false;
    for (uint32_t i = 1; i < x->argc; i++) {
        if (!find(x, x->argv[i], &s))
            return false;
        if (s.len == 0)
            continue;
        if (!hll_merge(s, registers)) {
            reply_corrupted(x);
            return false;
        }
        *ret_dense = *ret_dense || hll_is_dense(s);
    }
    return true;
}

void cmd_pfcount(struct exec *x)
{
    uint8_t registers[HLL_REGISTERS] = {0};
    bool dense;

    if (x->argc == 2)
        count_one(x, x->argv[1]);
    else if (merge(x, registers, &dense))
        reply_int(&x->r, (int64_t)hll_count_registers(registers));
}

void cmd_pfmerge(struct exec *x)
{
    uint8_t registers[HLL_REGISTERS] = {0};
    struct slice key = x->argv[1], old;
    struct hll h;
    bool dense;

    if (!merge(x, registers, &dense) || !find(x, key, &old))
        return;
    if (old.len == 0) {
        hll_init(&h);
    } else if (!hll_load(&h, old)) {
        reply_corrupted(x);
        return;
    }
    if (dense)
        hll_set_dense(&h, registers); /* includes the destination's registers */
    for (uint32_t i = 0; i < HLL_REGISTERS && !dense; i++)
        if (registers[i] != 0)
            hll_raise(&h, (struct hll_update){i, registers[i]}, sparse_max(x));
    save_changed(x, key, old, &h);
    reply_ok(&x->r);
}

/* ---- testing ---- */

/* Converts the key to the dense encoding and updates *s. Returns false after writing an error. */
static bool make_dense(struct exec *x, struct slice key, struct slice *s)
{
    struct hll h;

    if (hll_is_dense(*s))
        return true;
    if (!hll_load(&h, *s) || !hll_make_dense(&h)) {
        reply_corrupted(x);
        return false;
    }
    save(x, key, *s, &h);
    return find(x, key, s);
}

static void reply_registers(struct exec *x, struct slice s)
{
    uint8_t registers[HLL_REGISTERS] = {0};

    hll_merge(s, registers);
    reply_array(&x->r, HLL_REGISTERS);
    for (uint32_t i = 0; i < HLL_REGISTERS; i++)
        reply_int(&x->r, registers[i]);
}

void cmd_pfdebug(struct exec *x)
{
    struct slice key = x->argv[2], s;
    struct buf text = {0};
    bool was_dense;

    if (!find(x, key, &s))
        return;
    if (s.len == 0) {
        reply_error(&x->r, "ERR The specified key does not exist");
        return;
    }
    was_dense = hll_is_dense(s);
    if (exec_arg_is(x, 1, "getreg")) {
        if (make_dense(x, key, &s))
            reply_registers(x, s);
    } else if (exec_arg_is(x, 1, "decode")) {
        if (hll_runs(s, &text))
            reply_bulk(&x->r, buf_slice(&text));
        else
            reply_error(&x->r, "ERR HLL encoding is not sparse");
        buf_fini(&text);
    } else if (exec_arg_is(x, 1, "encoding")) {
        reply_simple(&x->r, was_dense ? "dense" : "sparse");
    } else if (exec_arg_is(x, 1, "todense")) {
        if (make_dense(x, key, &s))
            reply_int(&x->r, !was_dense);
    } else {
        reply_errorf(&x->r, "ERR Unknown PFDEBUG subcommand '%.*s'", (int)MIN_OF(x->argv[1].len, (size_t)128),
                     (const char *)x->argv[1].data);
    }
}

/* Checks that each register keeps its value, whatever its neighbours hold. */
static bool test_registers(struct exec *x)
{
    uint8_t registers[HLL_REGISTERS];
    struct hll h;

    hll_init(&h);
    for (int cycle = 0; cycle < 100; cycle++) {
        for (uint32_t i = 0; i < HLL_REGISTERS; i++)
            registers[i] = (uint8_t)rand_below(&x->w->rand, 64);
        hll_set_dense(&h, registers);
        for (uint32_t i = 0; i < HLL_REGISTERS; i++) {
            int v = hll_register(hll_slice(&h), i);

            if (v != registers[i]) {
                reply_errorf(&x->r, "ERR TESTFAILED Register %u should be %u but is %d", i, registers[i], v);
                return false;
            }
        }
    }
    return true;
}

/* Checks that both encodings give the same estimate and that it is close to the true count. */
static bool test_counts(struct exec *x)
{
    const uint32_t most = 1000000;
    uint64_t seed = rand_u64(&x->w->rand), counts[2] = {0};
    uint32_t next_check = 1;
    struct hll h[2];

    hll_init(&h[0]);
    hll_init(&h[1]);
    hll_make_dense(&h[1]);
    for (uint32_t i = 1; i <= most; i++) {
        uint64_t element = i ^ seed;
        struct hll_update mark = hll_update_of(slice_of(&element, sizeof(element)));

        for (int k = 0; k < 2; k++)
            hll_raise(&h[k], mark, sparse_max(x));
        if (i != next_check)
            continue;
        next_check *= 10;
        for (int k = 0; k < 2; k++)
            hll_count(hll_slice(&h[k]), &counts[k]);
        if (counts[0] != counts[1]) {
            reply_error(&x->r, "ERR TESTFAILED dense/sparse disagree");
            return false;
        }
        /* Six times the standard error, 1.04 / sqrt(registers). */
        if (llabs((long long)(counts[0] - i)) > (long long)ceil(6 * 1.04 / 128 * i)) {
            reply_errorf(&x->r, "ERR TESTFAILED Too big error. card:%u abserr:%lld", i,
                         llabs((long long)(counts[0] - i)));
            return false;
        }
    }
    return true;
}

void cmd_pfselftest(struct exec *x)
{
    if (test_registers(x) && test_counts(x))
        reply_ok(&x->r);
}
