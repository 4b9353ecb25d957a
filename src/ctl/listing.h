/* `NOUN list`, `NOUN show`, and the other tables that cover all nodes. Single-threaded. */
#ifndef GM_CTL_LISTING_H
#define GM_CTL_LISTING_H

#include "ctl/command_line.h"
#include "ctl/verbs.h"

struct listing {
    const struct verb *verb;
    int count;
    char *const *arguments;
    bool local;        /* --local */
    bool old_spelling; /* typed as verb_request spells it */
};

bool listing_has_verb(const struct verb *v);
/* Whether the two words are `queues VHOST` or `consumers VHOST` for an existing virtual host, which may be
 * named like an action. Asks the server. */
bool listing_names_vhost(const struct ctl_options *o, const char *noun, const char *word);
int listing_main(const struct ctl_options *o, struct listing l); /* returns the exit code */
/* Prints "no queues" or the like on stderr, so that a program reads nothing. */
void listing_report_empty(const struct verb *v);

#endif
