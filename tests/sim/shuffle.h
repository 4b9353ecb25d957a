/* A workload for effects that must be replayed exactly once. Step n moves one element of a list by LREM and
 * LINSERT, renames the list, and stores n, all atomically. So n determines the list's name and order. */
#ifndef GM_TESTS_SIM_SHUFFLE_H
#define GM_TESTS_SIM_SHUFFLE_H

#include <string.h>

/* Elements are numbers padded with spaces; a snapshot takes several holds of the lock for the list. */
enum { SHUFFLE_LENGTH = 61, SHUFFLE_ELEMENT_BYTES = 1500, SHUFFLE_NAMES = 5 };

static inline unsigned shuffle_moved(unsigned step)
{
    return step * 7 % SHUFFLE_LENGTH;
}

/* The element before which it is inserted. */
static inline unsigned shuffle_pivot(unsigned step)
{
    return (shuffle_moved(step) + 1 + step * 13 % (SHUFFLE_LENGTH - 1)) % SHUFFLE_LENGTH;
}

/* The list after the steps 1 to `steps`. */
static inline void shuffle_order(unsigned steps, unsigned ret[SHUFFLE_LENGTH])
{
    for (unsigned i = 0; i < SHUFFLE_LENGTH; i++)
        ret[i] = i;
    for (unsigned step = 1; step <= steps; step++) {
        unsigned before[SHUFFLE_LENGTH], n = 0;

        memcpy(before, ret, sizeof(before));
        for (unsigned i = 0; i < SHUFFLE_LENGTH; i++) {
            if (before[i] == shuffle_pivot(step))
                ret[n++] = shuffle_moved(step);
            if (before[i] != shuffle_moved(step))
                ret[n++] = before[i];
        }
    }
}

#endif
