/* All kernels are one loop, instantiated for each register type. The compiler fuses its multiplication
 * and addition where the target has FMA. Four rows share each load of the query, and their additions and
 * cache misses overlap. Rows are padded, so the loop has no remainder. */
#include "search/vector/kernel.h"

#if defined(__x86_64__)
#include <immintrin.h>
#elif defined(__aarch64__)
#include <arm_neon.h>
#endif

struct kernels {
    vector_kernel_fn *l2, *dot;
};

#define ADD_L2(sum, a, b) ((sum) += ((a) - (b)) * ((a) - (b)))
#define ADD_DOT(sum, a, b) ((sum) += (a) * (b))

/* clang-format off */
#define KERNEL(name, target, type, add, reduce)                                                              \
    static target void name(const void *query, const void *const *rows, size_t size, double *sums)           \
    {                                                                                                        \
        enum { PER_LINE = ROW_ALIGN / sizeof(type) };                                                        \
        const type *q = query, *r0 = rows[0], *r1 = rows[1], *r2 = rows[2], *r3 = rows[3];                   \
        const type *n0 = rows[4], *n1 = rows[5], *n2 = rows[6], *n3 = rows[7];                               \
        type s0 = {0}, s1 = {0}, s2 = {0}, s3 = {0};                                                         \
                                                                                                             \
        for (size_t at = 0; at < size / sizeof(type); at += PER_LINE) {                                      \
            __builtin_prefetch(n0 + at);                                                                     \
            __builtin_prefetch(n1 + at);                                                                     \
            __builtin_prefetch(n2 + at);                                                                     \
            __builtin_prefetch(n3 + at);                                                                     \
            _Pragma("GCC unroll 4")                                                                          \
            for (size_t i = 0; i < PER_LINE; i++) {                                                          \
                add(s0, q[at + i], r0[at + i]);                                                              \
                add(s1, q[at + i], r1[at + i]);                                                              \
                add(s2, q[at + i], r2[at + i]);                                                              \
                add(s3, q[at + i], r3[at + i]);                                                              \
            }                                                                                                \
        }                                                                                                    \
        sums[0] = reduce(s0);                                                                                \
        sums[1] = reduce(s1);                                                                                \
        sums[2] = reduce(s2);                                                                                \
        sums[3] = reduce(s3);                                                                                \
    }
/* clang-format on */

#define KERNELS(name, target, type, reduce)                                                                  \
    KERNEL(name##_l2, target, type, ADD_L2, reduce)                                                          \
    KERNEL(name##_dot, target, type, ADD_DOT, reduce)                                                        \
    static const struct kernels name = {name##_l2, name##_dot}

#define BASELINE
#define IDENTITY(sum) (sum)

KERNELS(portable_float, BASELINE, float, IDENTITY);
KERNELS(portable_double, BASELINE, double, IDENTITY);

#if defined(__x86_64__)
#define AVX2 __attribute__((target("avx2,fma")))
#define AVX512 __attribute__((target("avx512f")))

static inline AVX2 float reduce_avx2_float(__m256 sum)
{
    __m128 half = _mm256_castps256_ps128(sum) + _mm256_extractf128_ps(sum, 1);

    half += _mm_movehl_ps(half, half);
    return half[0] + half[1];
}

static inline AVX2 double reduce_avx2_double(__m256d sum)
{
    return (sum[0] + sum[2]) + (sum[1] + sum[3]);
}

KERNELS(avx2_float, AVX2, __m256, reduce_avx2_float);
KERNELS(avx2_double, AVX2, __m256d, reduce_avx2_double);
KERNELS(avx512_float, AVX512, __m512, _mm512_reduce_add_ps);
KERNELS(avx512_double, AVX512, __m512d, _mm512_reduce_add_pd);
#elif defined(__aarch64__)
KERNELS(neon_float, BASELINE, float32x4_t, vaddvq_f32);
KERNELS(neon_double, BASELINE, float64x2_t, vaddvq_f64);
#endif

static const struct kernels *find_kernels(enum vector_isa isa, bool doubles)
{
    if (isa == VECTOR_ISA_PORTABLE)
        return doubles ? &portable_double : &portable_float;
#if defined(__x86_64__)
    if (isa == VECTOR_ISA_AVX2 && __builtin_cpu_supports("avx2") && __builtin_cpu_supports("fma"))
        return doubles ? &avx2_double : &avx2_float;
    if (isa == VECTOR_ISA_AVX512 && __builtin_cpu_supports("avx512f"))
        return doubles ? &avx512_double : &avx512_float;
#elif defined(__aarch64__)
    if (isa == VECTOR_ISA_NEON)
        return doubles ? &neon_double : &neon_float;
#endif
    return NULL;
}

vector_kernel_fn *vector_kernel_for(const struct vector_params *p, enum vector_isa isa)
{
    const struct kernels *kernels = find_kernels(isa, p->type == VECTOR_FLOAT64);

    if (kernels == NULL)
        return NULL;
    return p->metric == VECTOR_L2 ? kernels->l2 : kernels->dot;
}

vector_kernel_fn *vector_kernel_best(const struct vector_params *p)
{
    vector_kernel_fn *kernel = NULL;

    for (int isa = VECTOR_ISA_COUNT - 1; kernel == NULL; isa--)
        kernel = vector_kernel_for(p, isa);
    return kernel;
}
