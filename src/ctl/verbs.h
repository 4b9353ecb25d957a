/* The table of gomsgctl's subcommands ("verbs", from verbs.def): lookup and help output. Single-threaded. */
#ifndef GM_CTL_VERBS_H
#define GM_CTL_VERBS_H

#include <stdbool.h>
#include <stdio.h>

#include "base/slice.h"

enum shape { OBJECT, TABLE, DONE, LOCAL };

struct verb {
    const char *words, *arguments;
    int min, max;
    enum shape shape;
    const char *columns, *help;
};

/* Returns the subcommand that argv starts with, or NULL. *ret_words is the number of words in its name. */
const struct verb *verb_find(int argc, char *const *argv, int *ret_words);
/* Whether the first `words` of argv spell the subcommand as the server knows it, and not as help does. */
bool verb_is_old_spelling(const struct verb *v, int words, char *const *argv);
/* The placeholder of the subcommand's nth argument, such as "on|off" or "VHOST"; empty if it has none. */
struct slice verb_argument_at(const struct verb *v, int nth);
const struct verb *verb_at(size_t index); /* NULL past the last */
/* Whether the subcommand belongs to `group`, as "check alive" belongs to "check". */
bool verb_in_group(const struct verb *v, const char *group);
/* Returns the text that lists the subcommand's options: its arguments, or its help if they contain "[OPTION
 * ...]". */
const char *verb_options(const struct verb *v);
/* Whether `option` is specific to this subcommand, such as "--wait". */
bool verb_has_option(const struct verb *v, const char *option);

void help_all(FILE *out);
/* Prints help for the subcommand, group or prefix in argv. Returns the exit code: 2 if nothing matches, after
 * suggesting the closest name. */
int help_about(int argc, char *const *argv);
/* Prints a subcommand's usage line to stderr. Returns EXIT_USAGE. */
int help_usage(const struct verb *v);
/* Reports an unknown subcommand and suggests the closest name. Returns EXIT_USAGE. */
int help_unknown(int argc, char *const *argv);

#endif
