/* Options with values of the verbs that read their own: "--name VALUE" or "--name=VALUE". */
#ifndef GM_CTL_FLAGS_H
#define GM_CTL_FLAGS_H

#include "ctl/command_line.h"
#include "ctl/verbs.h"

enum flag_kind { FLAG_COUNT, FLAG_TIME, FLAG_TEXT, FLAG_SIZE, FLAG_SWITCH };

struct flag {
    const char *name; /* NULL ends a table */
    enum flag_kind kind;
    int least, most; /* a time in milliseconds */
    void *value;     /* an int; a const char * for text, an int64_t for a size, a bool for a switch */
};

/* Reads what stands behind the verb's `words`. A word that is no option goes to *argument, unless
 * that is NULL. False: wrong usage, which was said. */
bool flags_read(const struct ctl_line *l, const struct verb *v, int words, const struct flag *flags,
                const char **argument);

#endif
