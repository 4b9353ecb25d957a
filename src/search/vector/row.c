/* Conversions between numbers, blobs and rows. */
#include "search/vector/row.h"

#include <endian.h>
#include <float.h>
#include <math.h>

#include "base/check.h"
#include "base/mem.h"

/* The two 16-bit formats differ only in how they divide 15 bits between exponent and fraction. */
enum { FLOAT16_FRACTION_BITS = 10, BFLOAT16_FRACTION_BITS = 7, HALF_SIGN = 0x8000 };

static const uint8_t component_size[] = {
    [VECTOR_FLOAT32] = 4,  [VECTOR_FLOAT64] = 8, [VECTOR_FLOAT16] = 2,
    [VECTOR_BFLOAT16] = 2, [VECTOR_INT8] = 1,    [VECTOR_UINT8] = 1,
};

union float_bits {
    float value;
    uint32_t bits;
};

union double_bits {
    double value;
    uint64_t bits;
};

static inline uint64_t get_bits(const uint8_t *blob, size_t i, size_t size)
{
    uint64_t bits = 0;

    memcpy(&bits, blob + i * size, size);
    return le64toh(bits);
}

static float decode_float16(uint32_t bits)
{
    uint32_t exponent = bits >> FLOAT16_FRACTION_BITS & 31, fraction = bits & 1023;
    float magnitude = exponent == 0 ? fraction * 0x1p-24f : (1024 + fraction) * 0x1p-25f * (1u << exponent);

    if (exponent == 31)
        return NAN;
    return bits & HALF_SIGN ? -magnitude : magnitude;
}

static inline __attribute__((always_inline)) double get_component(enum vector_type type, const uint8_t *blob,
                                                                  uint32_t i)
{
    if (GM_LIKELY(type == VECTOR_FLOAT32))
        return (union float_bits){.bits = get_bits(blob, i, 4)}.value;
    if (type == VECTOR_FLOAT64)
        return (union double_bits){.bits = get_bits(blob, i, 8)}.value;
    if (type == VECTOR_FLOAT16)
        return decode_float16(get_bits(blob, i, 2));
    if (type == VECTOR_BFLOAT16)
        return (union float_bits){.bits = get_bits(blob, i, 2) << 16}.value;
    return type == VECTOR_INT8 ? (int8_t)blob[i] : blob[i];
}

/* Rounds to the nearest value, ties to even. False: overflow. */
static bool encode_half(double value, int fraction_bits, uint64_t *bits)
{
    int exponent_min = 2 - (1 << (14 - fraction_bits));
    int exponent = value == 0 ? exponent_min : MAX_OF(ilogb(value), exponent_min);
    int significand = (int)rint(ldexp(fabs(value), fraction_bits - exponent));
    /* The leading bit of a normal significand carries into the exponent field. */
    int magnitude = ((exponent - exponent_min) << fraction_bits) + significand;

    *bits = magnitude | (signbit(value) ? HALF_SIGN : 0);
    return magnitude < HALF_SIGN - (1 << fraction_bits);
}

static bool encode_integer(double value, int min, int max, uint64_t *bits)
{
    value = rint(value);
    if (value < min || value > max)
        return false;
    *bits = (uint8_t)(int)value;
    return true;
}

static bool encode(enum vector_type type, double value, uint64_t *bits)
{
    switch (type) {
    case VECTOR_FLOAT32:
        *bits = (union float_bits){.value = (float)value}.bits;
        return isfinite((float)value);
    case VECTOR_FLOAT64:
        *bits = (union double_bits){.value = value}.bits;
        return true;
    case VECTOR_FLOAT16:
        return encode_half(value, FLOAT16_FRACTION_BITS, bits);
    case VECTOR_BFLOAT16:
        return encode_half(value, BFLOAT16_FRACTION_BITS, bits);
    case VECTOR_INT8:
        return encode_integer(value, INT8_MIN, INT8_MAX, bits);
    case VECTOR_UINT8:
        return encode_integer(value, 0, UINT8_MAX, bits);
    }
    UNREACHABLE();
}

size_t vector_blob_size(const struct vector_params *p)
{
    return (size_t)p->dim * component_size[p->type];
}

bool vector_blob_is_valid(const struct vector_params *p, struct slice blob)
{
    if (blob.len != vector_blob_size(p))
        return false;
    for (uint32_t i = 0; i < p->dim; i++)
        if (!isfinite(get_component(p->type, blob.data, i)))
            return false;
    return true;
}

bool vector_blob_set(const struct vector_params *p, uint8_t *blob, uint32_t i, double value)
{
    size_t size = component_size[p->type];
    uint64_t bits;

    if (!isfinite(value) || !encode(p->type, value, &bits))
        return false;
    bits = htole64(bits);
    memcpy(blob + i * size, &bits, size);
    return true;
}

size_t vector_row_size(const struct vector_params *p)
{
    size_t size = p->dim * (p->type == VECTOR_FLOAT64 ? sizeof(double) : sizeof(float));

    return (size + ROW_ALIGN - 1) / ROW_ALIGN * ROW_ALIGN;
}

static void normalize_floats(float *row, uint32_t dim)
{
    double sum = 0;

    for (uint32_t i = 0; i < dim; i++)
        sum += (double)row[i] * row[i];
    double scale = sum > 0 ? 1 / sqrt(sum) : 0;
    for (uint32_t i = 0; i < dim; i++)
        row[i] = (float)(row[i] * scale);
}

/* Divides by the largest component first, so that the sum neither overflows nor underflows. */
static void normalize_doubles(double *row, uint32_t dim)
{
    double largest = DBL_MIN, sum = 0;

    for (uint32_t i = 0; i < dim; i++)
        largest = MAX_OF(largest, fabs(row[i]));
    for (uint32_t i = 0; i < dim; i++) {
        row[i] /= largest;
        sum += row[i] * row[i];
    }
    double scale = sum > 0 ? 1 / sqrt(sum) : 0;
    for (uint32_t i = 0; i < dim; i++)
        row[i] *= scale;
}

void vector_row_from_blob(const struct vector_params *p, struct slice blob, void *row)
{
    CHECK(blob.len == vector_blob_size(p));
    memset((uint8_t *)row + vector_row_size(p) - ROW_ALIGN, 0, ROW_ALIGN);
    if (p->type == VECTOR_FLOAT32 && BYTE_ORDER == LITTLE_ENDIAN) {
        memcpy(row, blob.data, blob.len);
    } else if (p->type == VECTOR_FLOAT64) {
        for (uint32_t i = 0; i < p->dim; i++)
            ((double *)row)[i] = get_component(VECTOR_FLOAT64, blob.data, i);
    } else {
        for (uint32_t i = 0; i < p->dim; i++)
            ((float *)row)[i] = (float)get_component(p->type, blob.data, i);
    }
    if (p->metric != VECTOR_COSINE)
        return;
    if (p->type == VECTOR_FLOAT64)
        normalize_doubles(row, p->dim);
    else
        normalize_floats(row, p->dim);
}

struct vector_query *vector_query_new(const struct vector_params *p, struct slice blob)
{
    struct vector_query *q = mem_alloc(sizeof(*q) + ROW_ALIGN + vector_row_size(p));

    q->row = vector_row_align(q + 1);
    vector_row_from_blob(p, blob, q->row);
    return q;
}
