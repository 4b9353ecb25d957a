/* Distance kernels for each instruction set. Any thread. */
#ifndef GM_SEARCH_VECTOR_KERNEL_H
#define GM_SEARCH_VECTOR_KERNEL_H

#include "search/vector/row.h"

enum { KERNEL_ROWS = 4 };

/* In ascending order of preference. */
enum vector_isa {
    VECTOR_ISA_PORTABLE,
    VECTOR_ISA_NEON,
    VECTOR_ISA_AVX2,
    VECTOR_ISA_AVX512,
    VECTOR_ISA_COUNT
};

/* Compares `query` with KERNEL_ROWS rows of `size` bytes, and prefetches the KERNEL_ROWS rows that follow
 * them in `rows`. Each sum is a squared distance (L2) or an inner product. It does not depend on the
 * position of the row, but its rounding depends on the instruction set. */
typedef void vector_kernel_fn(const void *query, const void *const *rows, size_t size, double *sums);

/* NULL: the processor lacks the instruction set. */
vector_kernel_fn *vector_kernel_for(const struct vector_params *p, enum vector_isa isa);
vector_kernel_fn *vector_kernel_best(const struct vector_params *p);

#endif
