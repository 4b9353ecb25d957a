/* The expressions of APPLY and FILTER. An operation on a missing property gives null, which is false. */
#ifndef GM_SEARCH_EXPRESSION_H
#define GM_SEARCH_EXPRESSION_H

#include "search/meter.h"
#include "search/value.h"

struct search_expression;

/* Returns the position of a property in a row, or sets the error. */
typedef uint32_t search_property_fn(void *arg, struct slice name, struct search_error *e);
/* The result borrows from `text`, and is valid only if the error is not set. */
const struct search_expression *search_expression_parse(struct search_arena *arena, struct slice text,
                                                        search_property_fn *resolve, void *arg,
                                                        struct search_error *e);
/* New strings are allocated in the arena. Errors go to the meter. */
struct search_value search_evaluate(const struct search_expression *x, const struct search_value *row,
                                    struct search_arena *arena, struct search_meter *m);

#endif
