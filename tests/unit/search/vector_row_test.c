/* Blob conversions, the distance kernels, and distances at the limits of the number types. */
#include <criterion/criterion.h>
#include <float.h>
#include <math.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/rand.h"
#include "search/vector/kernel.h"

enum { DIM_MAX = 769 };

static void compare_kernels(const struct vector_params *p, struct rand *r)
{
    struct vector_query *queries[2 * KERNEL_ROWS];
    const void *rows[2 * KERNEL_ROWS];
    uint8_t blob[DIM_MAX * sizeof(double)];
    double want[KERNEL_ROWS], got[KERNEL_ROWS], tolerance = p->type == VECTOR_FLOAT64 ? 1e-13 : 1e-5;

    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        for (uint32_t j = 0; j < p->dim; j++)
            cr_assert(vector_blob_set(p, blob, j, rand_below(r, 2000) / 1000.0 - 1));
        queries[i] = vector_query_new(p, slice_of(blob, vector_blob_size(p)));
        rows[i] = queries[i]->row;
    }
    vector_kernel_for(p, VECTOR_ISA_PORTABLE)(rows[KERNEL_ROWS], rows, vector_row_size(p), want);
    for (int isa = 0; isa < VECTOR_ISA_COUNT; isa++) {
        vector_kernel_fn *kernel = vector_kernel_for(p, isa);

        if (kernel == NULL)
            continue;
        kernel(rows[KERNEL_ROWS], rows, vector_row_size(p), got);
        for (int i = 0; i < KERNEL_ROWS; i++)
            cr_assert(fabs(got[i] - want[i]) <= tolerance * p->dim, "isa %d, dim %u", isa, p->dim);
    }
    for (size_t i = 0; i < ARRAY_LEN(rows); i++)
        mem_free(queries[i]);
}

Test(vector_row, every_kernel_agrees_with_the_portable_one)
{
    static const uint32_t dims[] = {1, 3, 7, 8, 9, 15, 16, 17, 33, 127, DIM_MAX};
    struct rand r;

    rand_seed(&r, 1);
    for (size_t i = 0; i < ARRAY_LEN(dims); i++)
        for (int type = VECTOR_FLOAT32; type <= VECTOR_FLOAT64; type++)
            for (int metric = VECTOR_L2; metric <= VECTOR_IP; metric++)
                compare_kernels(&(struct vector_params){.type = type, .metric = metric, .dim = dims[i]}, &r);
}

/* The bits of a value in a type of at most 32 bits, or -1 if it is rejected. */
static int64_t encoded(enum vector_type type, double value)
{
    uint8_t blob[4] = {0};

    if (!vector_blob_set(&(struct vector_params){.type = type, .dim = 1}, blob, 0, value))
        return -1;
    return blob[0] | blob[1] << 8 | blob[2] << 16 | (int64_t)blob[3] << 24;
}

Test(vector_row, values_are_rounded_or_rejected)
{
    static const struct {
        enum vector_type type;
        double value;
        int64_t bits;
    } cases[] = {
        {VECTOR_FLOAT32, 1, 0x3f800000}, {VECTOR_FLOAT32, 1e39, -1},      {VECTOR_FLOAT32, NAN, -1},
        {VECTOR_FLOAT16, -2, 0xc000},    {VECTOR_FLOAT16, 65519, 0x7bff}, {VECTOR_FLOAT16, 65520, -1},
        {VECTOR_FLOAT16, 2049, 0x6800},  {VECTOR_FLOAT16, 2051, 0x6802},  {VECTOR_FLOAT16, 0x1p-24, 1},
        {VECTOR_FLOAT16, 1e-300, 0},     {VECTOR_BFLOAT16, 1, 0x3f80},    {VECTOR_BFLOAT16, FLT_MAX, -1},
        {VECTOR_INT8, -128, 0x80},       {VECTOR_INT8, 128, -1},          {VECTOR_UINT8, 254.7, 255},
        {VECTOR_UINT8, -1, -1},
    };

    for (size_t i = 0; i < ARRAY_LEN(cases); i++)
        cr_assert(encoded(cases[i].type, cases[i].value) == cases[i].bits, "case %zu", i);
}

Test(vector_row, every_finite_16_bit_value_converts_both_ways)
{
    for (int type = VECTOR_FLOAT16; type <= VECTOR_BFLOAT16; type++) {
        struct vector_params p = {.type = type, .dim = 1};
        uint32_t infinity = type == VECTOR_FLOAT16 ? 0x7c00 : 0x7f80, wrong = 0;

        cr_assert(!vector_blob_is_valid(&p, slice_str("abc")));
        for (uint32_t bits = 0; bits <= UINT16_MAX; bits++) {
            uint8_t blob[] = {bits & 255, bits >> 8};
            float row[ROW_ALIGN / sizeof(float)];
            bool finite = (bits & infinity) != infinity;

            wrong += vector_blob_is_valid(&p, slice_of(blob, 2)) != finite;
            if (finite) {
                vector_row_from_blob(&p, slice_of(blob, 2), row);
                wrong += encoded(type, row[0]) != bits;
            }
        }
        cr_assert(wrong == 0);
    }
}

/* The distance between two points, passed as unaligned blobs. */
static double distance(enum vector_type type, enum vector_metric metric, double ax, double ay, double bx,
                       double by)
{
    struct vector_params p = {.type = type, .metric = metric, .dim = 2};
    struct vector_index *v = vector_index_new(&p, 1);
    _Alignas(double) uint8_t bytes[1 + 2 * sizeof(double)] = {0};
    struct slice blob = slice_of(bytes + 1, vector_blob_size(&p));

    cr_assert(vector_blob_set(&p, bytes + 1, 0, ax) && vector_blob_set(&p, bytes + 1, 1, ay));
    cr_assert(vector_blob_is_valid(&p, blob));
    uint32_t handle = vector_index_add(v, blob);
    cr_assert(vector_index_equals(v, handle, blob));
    cr_assert(vector_blob_set(&p, bytes + 1, 0, bx) && vector_blob_set(&p, bytes + 1, 1, by));
    cr_assert(!vector_index_equals(v, handle, blob));
    struct vector_query *q = vector_query_new(&p, blob);
    double result = vector_index_distance(v, q, handle);
    mem_free(q);
    vector_index_free(v);
    return result;
}

Test(vector_row, every_type_has_the_same_distances)
{
    for (int type = VECTOR_FLOAT32; type <= VECTOR_UINT8; type++) {
        cr_assert(distance(type, VECTOR_L2, 3, 4, 5, 0) == 20);
        cr_assert(distance(type, VECTOR_IP, 3, 4, 5, 0) == -14);
        cr_assert(fabs(distance(type, VECTOR_COSINE, 3, 4, 5, 0) - 0.4) < 1e-6);
        cr_assert(distance(type, VECTOR_COSINE, 0, 0, 5, 0) == 1);
    }
    cr_assert(distance(VECTOR_INT8, VECTOR_L2, -1, 0, 1, 0) == 4);
    cr_assert(distance(VECTOR_FLOAT64, VECTOR_L2, 1, 0, 1 + 0x1p-40, 0) == 0x1p-80);
}

Test(vector_row, overflow_never_gives_nan)
{
    for (int type = VECTOR_FLOAT32; type <= VECTOR_FLOAT64; type++) {
        double max = type == VECTOR_FLOAT32 ? FLT_MAX : DBL_MAX;
        double min = type == VECTOR_FLOAT32 ? FLT_TRUE_MIN : DBL_TRUE_MIN;

        cr_assert(distance(type, VECTOR_L2, max, max, max, -max) == INFINITY);
        cr_assert(!isnan(distance(type, VECTOR_IP, max, max, max, -max)));
        cr_assert(fabs(distance(type, VECTOR_COSINE, max, max, -min, -min) - 2) < 1e-6);
    }
}
