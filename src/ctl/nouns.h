/* Look-ups in nouns.def. */
#ifndef GM_CTL_NOUNS_H
#define GM_CTL_NOUNS_H

#include "ctl/verbs.h"

struct noun {
    const char *singular, *plural, *keys;
};

const struct noun *noun_of(const struct verb *v); /* NULL: the subcommand has none */
const char *noun_singular(const char *word);      /* any other word than a plural is returned unchanged */
const struct verb *noun_list_verb(const struct noun *n);
bool verb_has_action(const struct verb *v, const char *action); /* it is "NOUN action" */
const char *verb_request(const struct verb *v);                 /* the words that the server knows it by */

#endif
