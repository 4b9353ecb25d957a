/* Growth of arrays that are kept as a pointer, a count and a capacity. */
#ifndef GM_BASE_VEC_H
#define GM_BASE_VEC_H

#include "base/mem.h"

/* Makes room for items[count]. The capacity starts at `first` and doubles. Evaluates its arguments more
 * than once. */
#define VEC_RESERVE(items, count, cap, first)                                                                \
    do {                                                                                                     \
        if ((count) == (cap)) {                                                                              \
            (cap) = (cap) == 0 ? (first) : 2 * (cap);                                                        \
            (items) = mem_realloc(items, (cap) * sizeof(__typeof__(*(items))));                              \
        }                                                                                                    \
    } while (0)

#endif
