/* A row is a vector in the form that the kernels compare: doubles for FLOAT64 and floats for the other
 * types, of length 1 for the cosine metric, and aligned and padded with zeros to ROW_ALIGN bytes. */
#ifndef GM_SEARCH_VECTOR_ROW_H
#define GM_SEARCH_VECTOR_ROW_H

#include "search/vector/vector_index.h"

enum { ROW_ALIGN = 64 };

struct vector_query {
    void *row; /* points into the same allocation */
};

size_t vector_row_size(const struct vector_params *p);
void vector_row_from_blob(const struct vector_params *p, struct slice blob, void *row);

/* The first aligned address in an allocation that has ROW_ALIGN spare bytes. */
static inline void *vector_row_align(void *memory)
{
    return (uint8_t *)memory + -(uintptr_t)memory % ROW_ALIGN;
}

#endif
