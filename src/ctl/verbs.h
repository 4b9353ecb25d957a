/* What gomsgctl can do: verbs.def as data, finding verbs, and help about them. One thread. */
#ifndef GM_CTL_VERBS_H
#define GM_CTL_VERBS_H

#include <stdbool.h>
#include <stdio.h>

enum shape { OBJECT, TABLE, DONE, LOCAL };

struct verb {
    const char *words, *arguments;
    int min, max;
    enum shape shape;
    const char *columns, *help;
};

/* The verb that the first of argv's words name, and how many do; NULL: none. */
const struct verb *verb_find(int argc, char *const *argv, int *ret_words);
const struct verb *verb_at(size_t index); /* NULL behind the last */
/* Whether the first of several words is `group`, as "check" of "check alive". */
bool verb_is_of(const struct verb *v, const char *group);
/* The text that names the verb's own options: its arguments, or with "[OPTION ...]" its help. */
const char *verb_options(const struct verb *v);
/* Whether `option` is one of the verb's own, such as "--wait". */
bool verb_has_option(const struct verb *v, const char *option);

void help_all(FILE *out);
/* What there is under the first words: one verb, a group, or what a shortened word may mean. The exit code: 2
 * when there is none, which is said with the nearest. */
int help_about(int argc, char *const *argv);
/* "usage: …" of one verb, on stderr; returns EXIT_USAGE. */
int help_usage(const struct verb *v);
/* The words name no verb: says so with the nearest; returns EXIT_USAGE. */
int help_unknown(int argc, char *const *argv);

#endif
