/* Reads the arguments of a command. After an error there are no more arguments, and reads return empty or
 * minimal values, so a parser checks for errors once. */
#ifndef GM_SEARCH_ARGUMENTS_H
#define GM_SEARCH_ARGUMENTS_H

#include "search/arena.h"
#include "search/error.h"

struct search_args {
    const struct slice *next; /* borrowed */
    uint32_t left;
    struct slice option;        /* the last keyword, for messages */
    struct search_error *error; /* borrowed */
};

/* Copies a sequence of lslices into the arena. */
struct search_args search_args_decode(struct search_arena *arena, struct slice encoded,
                                      struct search_error *e);

static inline bool search_args_left(const struct search_args *a)
{
    return a->left != 0 && !search_failed(a->error);
}

bool search_arg_is(struct search_args *a, const char *keyword); /* consumes it if so */
struct slice search_arg_text(struct search_args *a);
int64_t search_arg_integer(struct search_args *a, int64_t min, int64_t max);
double search_arg_number(struct search_args *a, double min, double max);
unsigned search_arg_choice(struct search_args *a, const char *const *names); /* NULL ends the names */
struct search_args search_arg_list(struct search_args *a); /* a count and so many arguments */
/* Fails if the next argument is one of these words, which blanks separate. */
bool search_arg_is_unsupported(struct search_args *a, const char *words);
void search_arg_unknown(struct search_args *a);

#endif
