/* The functions of expressions. */
#ifndef GM_SEARCH_FUNCTIONS_H
#define GM_SEARCH_FUNCTIONS_H

#include "search/meter.h"
#include "search/value.h"

struct search_call {
    const struct search_function *function;
    const struct search_value *args; /* borrowed */
    uint32_t count;
    struct search_arena *arena;
    struct search_meter *meter;
};

struct search_function {
    const char *name;
    uint32_t args_min, args_max;
    struct search_value (*call)(const struct search_call *c);
    double (*of_number)(double x); /* for functions of one number */
    bool takes_null;               /* otherwise a null argument gives null */
};

const struct search_function *search_function_find(struct slice name); /* or NULL */

#endif
