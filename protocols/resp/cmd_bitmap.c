/* Bitmap commands (https://redis.io/commands/?group=bitmap). Bit 0 is the most significant bit of the first
 * byte. Only the changed bytes are written. */
#include <stdlib.h>

#include "base/err.h"
#include "base/mem.h"
#include "kv/overwrite_as_diff.h"
#include "kv/vector_loops.h"
#include "protocols/resp/exec.h"
#include "protocols/resp/handlers.h"
#include "protocols/resp/keyspace_events.h"
#include "protocols/resp/slow_command.h"

/* Gets the key's string, empty if missing. For another type, writes an error and returns false. */
static bool string_of(struct exec *x, struct slice key, struct slice *ret)
{
    int err = kv_string_get(exec_kv(x, key), key, ret);

    if (err == ERR_NOT_FOUND)
        *ret = SLICE_LIT("");
    if (err == 0 || err == ERR_NOT_FOUND)
        return true;
    reply_err(&x->r, err);
    return false;
}

#define OFFSET_TEXT "ERR bit offset is not an integer or out of range"

/* Parses "17" or, if `bits` is not 0, "#2" (2 times `bits`). Returns false after writing an error. */
static bool parse_offset(struct exec *x, uint32_t i, unsigned bits, uint64_t *ret)
{
    struct slice s = x->argv[i];
    bool times = bits != 0 && s.len != 0 && s.data[0] == '#';
    int64_t v;

    if (slice_to_i64(times ? slice_of(s.data + 1, s.len - 1) : s, &v) && v >= 0 &&
        !__builtin_mul_overflow(v, times ? (int64_t)bits : 1, &v) && (uint64_t)v / 8 < exec_string_max(x)) {
        *ret = (uint64_t)v;
        return true;
    }
    reply_error(&x->r, OFFSET_TEXT);
    return false;
}

static unsigned bit_at(struct slice s, uint64_t offset)
{
    return offset / 8 < s.len ? s.data[offset / 8] >> (7 - offset % 8) & 1 : 0;
}

void cmd_getbit(struct exec *x)
{
    struct slice s;
    uint64_t offset;

    if (parse_offset(x, 2, 0, &offset) && string_of(x, x->argv[1], &s))
        reply_int(&x->r, bit_at(s, offset));
}

void cmd_setbit(struct exec *x)
{
    struct slice s;
    uint64_t offset, len;
    uint8_t byte;
    int64_t bit;
    unsigned old;

    if (!parse_offset(x, 2, 0, &offset))
        return;
    if (!slice_to_i64(x->argv[3], &bit) || bit < 0 || bit > 1) {
        reply_error(&x->r, "ERR bit is not an integer or out of range");
        return;
    }
    if (!string_of(x, x->argv[1], &s))
        return;
    if (slow_command_defers_edit(x, s.len, offset / 8 + 1) || !exec_claim_length(x, s.len, offset / 8 + 1))
        return;
    old = bit_at(s, offset);
    if (offset / 8 >= s.len || old != bit) {
        byte = offset / 8 < s.len ? s.data[offset / 8] : 0;
        byte = (uint8_t)((byte & ~(0x80 >> offset % 8)) | (bit << (7 - offset % 8)));
        kv_string_set_range(exec_kv(x, x->argv[1]), x->argv[1], offset / 8, slice_of(&byte, 1), &len);
        notify(x->w->front, exec_kv(x, x->argv[1]), NOTIFY_STRING, "setbit", x->argv[1]);
    }
    reply_int(&x->r, old);
}

/* ---- ranges: BITCOUNT, BITPOS ---- */

/* Converts an inclusive byte or bit range (negative counts from the end) to bits [first, end). */
static void clamp(int64_t start, int64_t last, bool in_bits, size_t len, uint64_t *ret_first,
                  uint64_t *ret_end)
{
    int64_t total = (int64_t)len * (in_bits ? 8 : 1), unit = in_bits ? 1 : 8;

    start = start < 0 ? MAX_OF(start + total, 0) : start;
    last = last < 0 ? MAX_OF(last + total, 0) : last;
    last = MIN_OF(last, total - 1);
    *ret_first = *ret_end = 0;
    if (start <= last) {
        *ret_first = (uint64_t)(start * unit);
        *ret_end = (uint64_t)((last + 1) * unit);
    }
}

static bool parse_unit(struct exec *x, uint32_t i, bool *ret_in_bits)
{
    *ret_in_bits = exec_arg_is(x, i, "bit");
    if (*ret_in_bits || exec_arg_is(x, i, "byte"))
        return true;
    exec_syntax_error(x);
    return false;
}

static uint64_t count_bits(struct slice s, uint64_t first, uint64_t end)
{
    uint64_t n = 0;

    for (; first < end && first % 8 != 0; first++)
        n += bit_at(s, first);
    for (; first < end && end % 8 != 0; end--)
        n += bit_at(s, end - 1);
    return first < end ? n + vector_count_bits(s.data + first / 8, (end - first) / 8) : n;
}

void cmd_bitcount(struct exec *x)
{
    struct slice s;
    int64_t start = 0, last = -1;
    uint64_t first = 0, end = 0;
    bool in_bits = false;

    if (x->argc == 3 || x->argc > 5) {
        exec_syntax_error(x);
        return;
    }
    if (x->argc > 2 && (!exec_arg_int(x, 2, &start) || !exec_arg_int(x, 3, &last)))
        return;
    if ((x->argc == 5 && !parse_unit(x, 4, &in_bits)) || !string_of(x, x->argv[1], &s))
        return;
    if (s.len == 0 || (start < 0 && last < 0 && start > last)) {
        reply_int(&x->r, 0);
        return;
    }
    clamp(start, last, in_bits, s.len, &first, &end);
    reply_int(&x->r, (int64_t)count_bits(s, first, end));
}

/* The first such bit in [first, end), or `end`. */
static uint64_t find_bit(struct slice s, unsigned bit, uint64_t first, uint64_t end)
{
    enum { BLOCK = 1024 };
    uint8_t others[BLOCK];

    memset(others, bit ? 0 : 0xff, sizeof(others));
    for (; first < end && first % 8 != 0; first++)
        if (bit_at(s, first) == bit)
            return first;
    for (size_t bytes = BLOCK; bytes > 0; bytes /= 8) {
        while (first + bytes * 8 <= end && memcmp(s.data + first / 8, others, bytes) == 0)
            first += bytes * 8;
    }
    for (; first < end; first++)
        if (bit_at(s, first) == bit)
            return first;
    return end;
}

void cmd_bitpos(struct exec *x)
{
    struct slice s;
    int64_t bit, start = 0, last = -1;
    uint64_t first, end, found;
    bool in_bits = false;

    if (!exec_arg_int(x, 2, &bit))
        return;
    if (bit != 0 && bit != 1) {
        reply_error(&x->r, "ERR The bit argument must be 1 or 0.");
        return;
    }
    if (x->argc > 6) {
        exec_syntax_error(x);
        return;
    }
    if ((x->argc > 3 && !exec_arg_int(x, 3, &start)) || (x->argc > 5 && !parse_unit(x, 5, &in_bits)) ||
        (x->argc > 4 && !exec_arg_int(x, 4, &last)))
        return;
    if (!string_of(x, x->argv[1], &s))
        return;
    if (kv_key_type(exec_kv(x, x->argv[1]), x->argv[1]) == KV_NONE) {
        reply_int(&x->r, bit ? -1 : 0);
        return;
    }
    clamp(start, last, in_bits, s.len, &first, &end);
    found = find_bit(s, (unsigned)bit, first, end);
    if (found < end)
        reply_int(&x->r, (int64_t)found);
    else if (bit == 0 && x->argc < 5 && first < end) /* all bits past the end are clear */
        reply_int(&x->r, (int64_t)end);
    else
        reply_int(&x->r, -1);
}

/* ---- BITOP ---- */

/* How a source is combined with the result so far. */
enum step { COPY, INVERT, AND, OR, XOR, AND_NOT, ONCE };

static const struct operation {
    const char *word;
    enum step step; /* for the second and later sources */
    enum step last; /* COPY: start with the first source; else apply it last with this step */
} operations[] = {
    {"and", AND, COPY},      {"or", OR, COPY},       {"xor", XOR, COPY}, {"not", INVERT, COPY},
    {"diff", AND_NOT, COPY}, {"diff1", OR, AND_NOT}, {"andor", OR, AND}, {"one", ONCE, COPY},
};

typedef uint8_t byte_vector __attribute__((vector_size(16), aligned(1)));

/* For ONCE, `twice` collects the bits that are set in more than one source. */
static void combine_vectors(enum step step, byte_vector *to, byte_vector *twice, const byte_vector *from,
                            size_t count)
{
#define EACH_VECTOR _Pragma("GCC unroll 4") for (size_t i = 0; i < count; i++)
    switch (step) {
    case COPY:
        EACH_VECTOR to[i] = from[i];
        break;
    case INVERT:
        EACH_VECTOR to[i] = ~from[i];
        break;
    case AND:
        EACH_VECTOR to[i] &= from[i];
        break;
    case ONCE:
        EACH_VECTOR twice[i] |= to[i] & from[i];
        __attribute__((fallthrough));
    case OR:
        EACH_VECTOR to[i] |= from[i];
        break;
    case XOR:
        EACH_VECTOR to[i] ^= from[i];
        break;
    case AND_NOT:
        EACH_VECTOR to[i] &= ~from[i];
        break;
    }
#undef EACH_VECTOR
}

/* `to` and `twice` have room for one more vector. A short source continues with zeros. */
static void combine(enum step step, uint8_t *to, uint8_t *twice, size_t len, struct slice s)
{
    size_t rest = s.len % sizeof(byte_vector), whole = s.len - rest;
    byte_vector last = {0};

    combine_vectors(step, (void *)to, (void *)twice, (const void *)s.data, whole / sizeof(last));
    if (rest != 0) {
        memcpy(&last, s.data + whole, rest);
        combine_vectors(step, (void *)(to + whole), step == ONCE ? (void *)(twice + whole) : NULL, &last, 1);
    }
    if (step == COPY || step == AND)
        memset(to + s.len, 0, len - s.len);
}

/* The caller has checked that all sources are strings. */
static void combine_all(struct exec *x, const struct operation *op, uint8_t *result, size_t len)
{
    uint8_t *twice = op->step == ONCE ? mem_zalloc(len + sizeof(byte_vector)) : NULL;
    uint32_t first = op->last == COPY ? 3 : 4;
    struct slice s;

    for (uint32_t i = first; i < x->argc && string_of(x, x->argv[i], &s); i++)
        combine(i == first && op->step != INVERT ? COPY : op->step, result, twice, len, s);
    if (op->last != COPY && string_of(x, x->argv[3], &s))
        combine(op->last, result, twice, len, s);
    if (twice != NULL)
        combine(AND_NOT, result, NULL, len, slice_of(twice, len));
    mem_free(twice);
}

static const struct operation *find_operation(struct exec *x)
{
    for (size_t i = 0; i < ARRAY_LEN(operations); i++)
        if (exec_arg_is(x, 1, operations[i].word))
            return &operations[i];
    return NULL;
}

/* False: an error was written. */
static bool sources_suffice(struct exec *x, const struct operation *op)
{
    if (op->step == INVERT && x->argc != 4)
        reply_error(&x->r, "ERR BITOP NOT must be called with a single source key.");
    else if ((op->step == AND_NOT || op->last != COPY) && x->argc == 4)
        reply_errorf(&x->r, "ERR BITOP %s must be called with at least two source keys.",
                     op->step == AND_NOT ? "DIFF"
                     : op->last == AND   ? "ANDOR"
                                         : "DIFF1");
    else
        return true;
    return false;
}

void cmd_bitop(struct exec *x)
{
    const struct operation *op = find_operation(x);
    struct slice s;
    size_t len = 0;
    uint8_t *result;

    if (op == NULL) {
        exec_syntax_error(x);
        return;
    }
    if (!sources_suffice(x, op))
        return;
    for (uint32_t i = 3; i < x->argc; i++) {
        if (!string_of(x, x->argv[i], &s))
            return;
        len = MAX_OF(len, s.len);
    }
    if (len == 0) {
        if (kv_key_del(exec_kv(x, x->argv[2]), x->argv[2]))
            notify(x->w->front, exec_kv(x, x->argv[2]), NOTIFY_GENERIC, "del", x->argv[2]);
    } else if (len > exec_room(x, x->argv[2])) {
        exec_reply_large(x, ERR_TOO_LARGE);
        return;
    } else if (exec_claim(x, (op->step == ONCE ? 4 : 3) *
                                 (uint64_t)len)) { /* the result, the stored value and the log copy */
        result = mem_alloc(len + sizeof(byte_vector));
        combine_all(x, op, result, len);
        if (!kv_patch_string(exec_kv(x, x->argv[2]), x->argv[2], slice_of(result, len)))
            kv_string_set(exec_kv(x, x->argv[2]), x->argv[2], slice_of(result, len), KV_EXPIRE_NONE);
        mem_free(result);
        notify(x->w->front, exec_kv(x, x->argv[2]), NOTIFY_STRING, "set", x->argv[2]);
    } else {
        return;
    }
    reply_int(&x->r, (int64_t)len);
}

/* ---- BITFIELD: integers of any width at any bit ---- */

struct field {
    uint64_t offset;
    unsigned bits;
    bool is_signed;
};

/* "i5", "u63" */
static bool parse_field(struct exec *x, uint32_t i, struct field *ret)
{
    struct slice s = x->argv[i];
    int64_t bits;

    if (s.len > 1 && (s.data[0] == 'i' || s.data[0] == 'u') &&
        slice_to_i64(slice_of(s.data + 1, s.len - 1), &bits) && bits >= 1 &&
        bits <= (s.data[0] == 'i' ? 64 : 63)) {
        ret->bits = (unsigned)bits;
        ret->is_signed = s.data[0] == 'i';
        return parse_offset(x, i + 1, ret->bits, &ret->offset);
    }
    reply_error(
        &x->r,
        "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.");
    return false;
}

static int64_t sign_extend(uint64_t v, const struct field *f)
{
    unsigned rest = 64 - f->bits;

    return f->is_signed ? (int64_t)(v << rest) >> rest : (int64_t)(v << rest >> rest);
}

static int64_t field_get(struct slice s, const struct field *f)
{
    uint64_t v = 0;

    for (unsigned i = 0; i < f->bits; i++)
        v = v << 1 | bit_at(s, f->offset + i);
    return sign_extend(v, f);
}

static void field_set(struct exec *x, const struct field *f, int64_t value)
{
    uint64_t first = f->offset / 8, last = (f->offset + f->bits - 1) / 8, len;
    uint8_t bytes[9];
    struct slice s;

    CHECK(string_of(x, x->argv[1], &s));
    for (uint64_t i = first; i <= last; i++)
        bytes[i - first] = i < s.len ? s.data[i] : 0;
    for (unsigned i = 0; i < f->bits; i++) {
        uint64_t at = f->offset - first * 8 + i;
        uint8_t mask = (uint8_t)(0x80 >> at % 8);

        bytes[at / 8] =
            (uint8_t)((bytes[at / 8] & ~mask) | ((uint64_t)value >> (f->bits - 1 - i) & 1 ? mask : 0));
    }
    kv_string_set_range(exec_kv(x, x->argv[1]), x->argv[1], first, slice_of(bytes, last - first + 1), &len);
}

enum overflow { WRAP, SAT, FAIL };

/* Applies the OVERFLOW mode to v. Returns false, and stores nothing, if v overflows in FAIL mode. */
static bool fit(const struct field *f, __int128 v, enum overflow how, int64_t *ret)
{
    __int128 max = ((__int128)1 << (f->bits - f->is_signed)) - 1, min = f->is_signed ? -max - 1 : 0;

    if (v > max || v < min) {
        if (how == FAIL)
            return false;
        *ret = how == SAT ? (int64_t)(v > max ? max : min) : sign_extend((uint64_t)v, f);
    } else {
        *ret = (int64_t)v;
    }
    return true;
}

/* Returns the argument count of the operation at argv[i], or 0 if it is unknown. */
static uint32_t step_length(const struct exec *x, uint32_t i)
{
    uint32_t left = x->argc - i - 1;

    if (exec_arg_is(x, i, "get") && left >= 2)
        return 3;
    if ((exec_arg_is(x, i, "set") || exec_arg_is(x, i, "incrby")) && left >= 3)
        return 4;
    return exec_arg_is(x, i, "overflow") && left >= 1 ? 2 : 0;
}

static bool parse_overflow(const struct exec *x, uint32_t i, enum overflow *ret)
{
    static const char *const words[] = {"wrap", "sat", "fail"};

    for (unsigned k = 0; k < ARRAY_LEN(words); k++) {
        if (exec_arg_is(x, i, words[k])) {
            *ret = (enum overflow)k;
            return true;
        }
    }
    return false;
}

/* Validates all operations before any runs. *ret_end is the end of the last bit written, or 0 if none. */
static bool check_steps(struct exec *x, uint64_t *ret_end, uint32_t *ret_steps)
{
    enum overflow how;
    uint32_t n;

    *ret_end = *ret_steps = 0;
    for (uint32_t i = 2; i < x->argc; i += n) {
        struct field f;
        int64_t v;

        n = step_length(x, i);
        if (n == 0) {
            exec_syntax_error(x);
            return false;
        }
        if (n == 2) {
            if (parse_overflow(x, i + 1, &how))
                continue;
            reply_error(&x->r, "ERR Invalid OVERFLOW type specified");
            return false;
        }
        if (!parse_field(x, i + 1, &f) || (n == 4 && !exec_arg_int(x, i + 3, &v)))
            return false;
        if (n == 4 && f.offset + f.bits > 8 * (uint64_t)KV_SIZE_MAX) {
            reply_error(&x->r, OFFSET_TEXT);
            return false;
        }
        if (n == 4)
            *ret_end = MAX_OF(*ret_end, f.offset + f.bits);
        ++*ret_steps;
    }
    return true;
}

/* Returns true if the field changed. */
static bool run_step(struct exec *x, uint32_t i, enum overflow how)
{
    bool adds = exec_arg_is(x, i, "incrby");
    int64_t v = 0, old, now;
    struct slice s;
    struct field f;

    CHECK(parse_field(x, i + 1, &f) && string_of(x, x->argv[1], &s));
    old = field_get(s, &f);
    if (exec_arg_is(x, i, "get")) {
        reply_int(&x->r, old);
        return false;
    }
    exec_arg_int(x, i + 3, &v);
    if (!fit(&f, adds ? (__int128)old + v : f.is_signed ? v : (__int128)(uint64_t)v, how, &now)) {
        reply_null(&x->r);
        return false;
    }
    reply_int(&x->r, adds ? now : old);
    if (old != now)
        field_set(x, &f, now);
    return old != now;
}

static void bitfield(struct exec *x, bool may_write)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[1]);
    enum overflow how = WRAP;
    struct slice s;
    uint64_t end, len;
    uint32_t steps;
    bool changed;

    if (!check_steps(x, &end, &steps))
        return;
    if (end != 0 && !may_write) {
        reply_error(&x->r, "ERR BITFIELD_RO only supports the GET subcommand");
        return;
    }
    if (!string_of(x, x->argv[1], &s) || (end != 0 && slow_command_defers_edit(x, s.len, (end + 7) / 8)) ||
        !exec_claim_length(x, s.len, (end + 7) / 8))
        return;
    changed = (end + 7) / 8 > s.len;
    reply_array(&x->r, steps);
    for (uint32_t i = 2; i < x->argc; i += step_length(x, i)) {
        if (exec_arg_is(x, i, "overflow"))
            parse_overflow(x, i + 1, &how);
        else
            changed = run_step(x, i, how) || changed;
    }
    /* The string grows even if the operations changed no field. */
    if (changed && kv_string_len(kv, x->argv[1], &len) == 0 && len < (end + 7) / 8)
        kv_string_set_range(kv, x->argv[1], (end + 7) / 8 - 1, SLICE_LIT("\0"), &len);
    if (changed)
        notify(x->w->front, kv, NOTIFY_STRING, "setbit", x->argv[1]);
}

void cmd_bitfield(struct exec *x)
{
    bitfield(x, true);
}

void cmd_bitfield_ro(struct exec *x)
{
    bitfield(x, false);
}
