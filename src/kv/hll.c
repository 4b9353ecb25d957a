#include "kv/hll.h"

#include <math.h>
#include <stdio.h>
#include <string.h>

#include "base/buf.h"
#include "kv/murmur_hash.h"
#include "kv/vector_loops.h"

enum { DENSE, SPARSE };
enum { AT_ENCODING = 4 };
enum {
    INDEX_BITS = 14,
    VALUE_MAX = 64 - INDEX_BITS + 1, /* the most an element sets; a register holds up to 63 */
    RUN_VALUE_MAX = 32,
    RUN_LEN_MAX = 4, /* for nonzero runs */
    SHORT_ZEROS = 64,
};

/* ---- eight dense registers: 6 bytes as a number, or a byte each ---- */

static uint64_t spread(const uint8_t *p)
{
    uint32_t low;
    uint16_t high;
    uint64_t v;

    memcpy(&low, p, 4);
    memcpy(&high, p + 4, 2);
    v = low | (uint64_t)high << 32;
    v = (v & 0xffffff) | (v & 0xffffff000000) << 8;
    v = (v & 0x00000fff00000fff) | (v & 0x00fff00000fff000) << 4;
    return (v & 0x003f003f003f003f) | (v & 0x0fc00fc00fc00fc0) << 2;
}

static void pack(uint8_t *p, uint64_t v)
{
    v = (v & 0x003f003f003f003f) | (v & 0x3f003f003f003f00) >> 2;
    v = (v & 0x00000fff00000fff) | (v & 0x0fff00000fff0000) >> 4;
    v = (v & 0xffffff) | (v & 0x00ffffff00000000) >> 8;
    memcpy(p, &v, 6);
}

/* Bytewise maximum. No byte may have its highest bit set. */
static uint64_t greater(uint64_t a, uint64_t b)
{
    uint64_t high = 0x8080808080808080, mask = (((a | high) - b) & high) >> 7;

    mask *= 0xff;
    return (a & mask) | (b & ~mask);
}

/* ---- sparse runs ---- */

struct run {
    uint32_t len; /* above HLL_REGISTERS if the run is truncated */
    uint8_t value, size;
};

static struct run run_at(struct slice s, size_t at)
{
    uint8_t c = at < s.len ? s.data[at] : 0x40;

    if (c & 0x80)
        return (struct run){(c & 3u) + 1, (c >> 2 & 31) + 1, 1};
    if (!(c & 0x40))
        return (struct run){c + 1u, 0, 1};
    if (at + 1 >= s.len)
        return (struct run){HLL_REGISTERS + 1, 0, 2};
    return (struct run){((c & 63u) << 8 | s.data[at + 1]) + 1, 0, 2};
}

/* Returns the encoded size, 0 for an empty run. */
static size_t run_put(uint8_t *p, uint8_t value, uint32_t len)
{
    if (len == 0)
        return 0;
    len--;
    if (value != 0) {
        p[0] = (uint8_t)(0x80 | (value - 1) << 2 | len);
        return 1;
    }
    if (len < SHORT_ZEROS) {
        p[0] = (uint8_t)len;
        return 1;
    }
    p[0] = (uint8_t)(0x40 | len >> 8);
    p[1] = (uint8_t)len;
    return 2;
}

bool hll_runs(struct slice s, struct buf *out)
{
    struct run r;

    if (hll_is_dense(s))
        return false;
    for (size_t at = HLL_HEAD; at < s.len; at += r.size) {
        char text[32];

        r = run_at(s, at);
        if (r.value != 0)
            snprintf(text, sizeof(text), "v:%u,%u", r.value, r.len);
        else
            snprintf(text, sizeof(text), "%c:%u", r.size == 2 ? 'Z' : 'z', r.len);
        if (at > HLL_HEAD)
            buf_put_u8(out, ' ');
        buf_put_str(out, text);
    }
    return true;
}

/* ---- header and hashing ---- */

bool hll_header_ok(struct slice s)
{
    return s.len >= HLL_HEAD && memcmp(s.data, "HYLL", 4) == 0 && s.data[AT_ENCODING] <= SPARSE &&
           (s.data[AT_ENCODING] == SPARSE || s.len == HLL_DENSE_SIZE);
}

bool hll_is_dense(struct slice s)
{
    return s.data[AT_ENCODING] == DENSE;
}

static void reset_cursor(struct hll *h)
{
    h->near = HLL_HEAD;
    h->near_first = 0;
}

void hll_init(struct hll *h)
{
    memset(h->bytes, 0, HLL_HEAD);
    memcpy(h->bytes, "HYLL", 4);
    h->bytes[AT_ENCODING] = SPARSE;
    h->len = HLL_HEAD + run_put(h->bytes + HLL_HEAD, 0, HLL_REGISTERS);
    reset_cursor(h);
}

bool hll_load(struct hll *h, struct slice s)
{
    if (s.len > sizeof(h->bytes))
        return false;
    memcpy(h->bytes, s.data, s.len);
    h->len = s.len;
    reset_cursor(h);
    return true;
}

struct hll_update hll_update_of(struct slice element)
{
    const uint64_t redis_seed = 0xadc83b19;
    uint64_t h = murmur_hash_64a(element, redis_seed), rest = h >> INDEX_BITS | UINT64_C(1)
                                                                                    << (64 - INDEX_BITS);

    return (struct hll_update){h & (HLL_REGISTERS - 1), (uint8_t)(__builtin_ctzll(rest) + 1)};
}

/* ---- one register ---- */

int hll_register(struct slice s, uint32_t index)
{
    uint32_t first = 0;
    struct run r;

    if (hll_is_dense(s))
        return (int)(spread(s.data + HLL_HEAD + index / 8 * 6) >> index % 8 * 8 & 63);
    for (size_t at = HLL_HEAD; at < s.len; at += r.size) {
        r = run_at(s, at);
        first += r.len;
        if (index < first)
            return r.len <= HLL_REGISTERS ? r.value : -1;
    }
    return -1;
}

/* Merges adjacent runs of the same value if they fit in one. Checks five runs, as Redis does, so that the
 * bytes match. */
static void join_runs(struct hll *h, size_t at)
{
    for (int left = 5; left > 0 && at < h->len; left--) {
        struct run r = run_at(hll_slice(h), at), next = run_at(hll_slice(h), at + 1);

        if (r.value != 0 && at + 1 < h->len && next.value == r.value && r.len + next.len <= RUN_LEN_MAX) {
            run_put(h->bytes + at, r.value, r.len + next.len);
            h->len--;
            memmove(h->bytes + at + 1, h->bytes + at + 2, h->len - at - 1);
        } else {
            at += r.size;
        }
    }
}

static int raise_dense(struct hll *h, struct hll_update mark)
{
    uint8_t *p = h->bytes + HLL_HEAD + mark.index / 8 * 6;
    unsigned shift = mark.index % 8 * 8;
    uint64_t v = spread(p);

    if ((v >> shift & 63) >= mark.value)
        return 0;
    pack(p, (v & ~(UINT64_C(63) << shift)) | (uint64_t)mark.value << shift);
    return 1;
}

static int promote(struct hll *h, struct hll_update mark)
{
    return hll_make_dense(h) ? raise_dense(h, mark) : -1;
}

static int raise_sparse(struct hll *h, struct hll_update mark, size_t sparse_max)
{
    size_t at, before, n;
    uint32_t first, before_first;
    uint8_t parts[5];
    struct run r;

    if (mark.value > RUN_VALUE_MAX)
        return promote(h, mark);
    /* The search also needs the run before the one that holds the register. */
    if (mark.index < h->near_first + run_at(hll_slice(h), h->near).len)
        reset_cursor(h);
    at = before = h->near;
    first = before_first = h->near_first;
    for (;; at += r.size, first += r.len) {
        if (at >= h->len)
            return -1;
        r = run_at(hll_slice(h), at);
        if (r.len > HLL_REGISTERS)
            return -1;
        if (mark.index < first + r.len)
            break;
        before = at;
        before_first = first;
    }
    if (r.value >= mark.value)
        return 0;
    n = run_put(parts, r.value, mark.index - first);
    n += run_put(parts + n, mark.value, 1);
    n += run_put(parts + n, r.value, first + r.len - 1 - mark.index);
    if (n > r.size && h->len + n - r.size > sparse_max)
        return promote(h, mark);
    if (h->len + n - r.size > sizeof(h->bytes))
        return -1;
    memmove(h->bytes + at + n, h->bytes + at + r.size, h->len - at - r.size);
    memcpy(h->bytes + at, parts, n);
    h->len += n - r.size;
    join_runs(h, before);
    h->near = before;
    h->near_first = before_first;
    return 1;
}

int hll_raise(struct hll *h, struct hll_update mark, size_t sparse_max)
{
    return hll_is_dense(hll_slice(h)) ? raise_dense(h, mark) : raise_sparse(h, mark, sparse_max);
}

/* ---- all registers ---- */

bool hll_merge(struct slice s, uint8_t registers[HLL_REGISTERS])
{
    uint32_t i = 0;
    struct run r;

    if (hll_is_dense(s)) {
        i = vector_merge_registers(s.data + HLL_HEAD, registers, HLL_REGISTERS);
        for (const uint8_t *p = s.data + HLL_HEAD + i / 8 * 6; i < HLL_REGISTERS; i += 8, p += 6) {
            uint64_t v;

            memcpy(&v, registers + i, 8);
            v = greater(v, spread(p));
            memcpy(registers + i, &v, 8);
        }
        return true;
    }
    for (size_t at = HLL_HEAD; at < s.len; at += r.size) {
        r = run_at(s, at);
        if (r.len > HLL_REGISTERS - i)
            return false;
        for (uint32_t end = i + r.len; i < end; i++)
            if (r.value > registers[i])
                registers[i] = r.value;
    }
    return i == HLL_REGISTERS;
}

void hll_set_dense(struct hll *h, const uint8_t registers[HLL_REGISTERS])
{
    uint64_t v;

    for (uint32_t i = vector_pack_registers(h->bytes + HLL_HEAD, registers, HLL_REGISTERS); i < HLL_REGISTERS;
         i += 8) {
        memcpy(&v, registers + i, 8);
        pack(h->bytes + HLL_HEAD + i / 8 * 6, v);
    }
    h->bytes[AT_ENCODING] = DENSE;
    h->len = HLL_DENSE_SIZE;
}

bool hll_make_dense(struct hll *h)
{
    uint8_t registers[HLL_REGISTERS] = {0};

    if (hll_is_dense(hll_slice(h)))
        return true;
    if (!hll_merge(hll_slice(h), registers))
        return false;
    hll_set_dense(h, registers);
    return true;
}

/* ---- counting: Otmar Ertl, "New cardinality estimation algorithms for HyperLogLog sketches",
 * https://arxiv.org/abs/1702.01284, the improved raw estimator ---- */

/* Registers by their value. */
struct histogram {
    uint32_t of[64];
};

/* sigma(x) = x + the sum over k >= 1 of x^(2^k) * 2^(k-1). Corrects for registers that are zero. */
static double sigma(double x)
{
    double sum = x, power = x * x;

    for (int k = 1; power > 0 && power < 1; k++) {
        sum += ldexp(power, k - 1);
        power *= power;
    }
    return x < 1 ? sum : INFINITY;
}

/* tau(x) = (1 - x - the sum over k >= 1 of (1 - x^(2^-k))^2 * 2^-k) / 3. Corrects for saturated registers.
 * Terms after the 64th are below the precision of a double. */
static double tau(double x)
{
    double rest = 1 - x, root = sqrt(x);

    for (int k = 1; k <= 64 && root < 1; k++) {
        rest -= ldexp((1 - root) * (1 - root), -k);
        root = sqrt(root);
    }
    return x > 0 ? rest / 3 : 0;
}

static uint64_t estimate(const struct histogram *t)
{
    const double m = HLL_REGISTERS, alpha = M_LOG2E / 2;
    double z = m * tau((m - t->of[VALUE_MAX]) / m);

    for (unsigned i = VALUE_MAX - 1; i > 0; i--)
        z = (z + t->of[i]) * 0.5;
    z += m * sigma(t->of[0] / m);
    return (uint64_t)llround(alpha * m * m / z);
}

uint64_t hll_count_registers(const uint8_t registers[HLL_REGISTERS])
{
    enum { PARTS = 8 }; /* so that an increment need not wait for the previous one */
    struct histogram parts[PARTS] = {{{0}}}, t = {{0}};

    for (const uint8_t *p = registers; p < registers + HLL_REGISTERS; p += PARTS) {
#pragma GCC unroll 8
        for (unsigned k = 0; k < PARTS; k++)
            parts[k].of[p[k]]++;
    }
    for (unsigned k = 0; k < PARTS; k++) {
        for (unsigned value = 0; value < sizeof(t.of) / sizeof(t.of[0]); value++)
            t.of[value] += parts[k].of[value];
    }
    return estimate(&t);
}

bool hll_count(struct slice s, uint64_t *ret)
{
    struct histogram t = {{0}};
    uint64_t total = 0;
    struct run r;

    if (hll_is_dense(s)) {
        uint8_t registers[HLL_REGISTERS] = {0};

        hll_merge(s, registers);
        *ret = hll_count_registers(registers);
        return true;
    }
    for (size_t at = HLL_HEAD; at < s.len && total <= HLL_REGISTERS; at += r.size) {
        r = run_at(s, at);
        total += r.len;
        t.of[r.value] += r.len;
    }
    if (total != HLL_REGISTERS)
        return false;
    *ret = estimate(&t);
    return true;
}

bool hll_cached_count(struct slice s, uint64_t *ret)
{
    memcpy(ret, s.data + HLL_AT_COUNT, 8);
    return *ret >> 63 == 0;
}

void hll_drop_count(struct hll *h)
{
    h->bytes[HLL_AT_COUNT + 7] |= 0x80;
}
