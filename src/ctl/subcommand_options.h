/* Parses the options of individual subcommands: "--name VALUE" or "--name=VALUE". */
#ifndef GM_CTL_SUBCOMMAND_OPTIONS_H
#define GM_CTL_SUBCOMMAND_OPTIONS_H

#include "ctl/command_line.h"
#include "ctl/verbs.h"

enum flag_kind { FLAG_COUNT, FLAG_COUNT_RATE, FLAG_TIME, FLAG_TEXT, FLAG_BYTE_RATE, FLAG_SWITCH };

struct flag {
    const char *name; /* NULL ends a table */
    enum flag_kind kind;
    int least, most; /* valid range; milliseconds for a time */
    void *value;     /* an int; a const char * for text, an int64_t for a byte rate, a bool for a switch */
};

/* Parses the arguments after the subcommand's `words` name words. Stores a positional argument in *argument,
 * unless that is NULL. Returns false after printing a usage error. */
bool flags_read(const struct ctl_line *l, const struct verb *v, int words, const struct flag *flags,
                const char **argument);
/* The same for up to `most` positional arguments. */
bool flags_read_arguments(const struct ctl_line *l, const struct verb *v, int words, const struct flag *flags,
                          const char **arguments, int most);

#endif
