/* Warns on stderr about arguments that the server accepts but that are probably mistakes. They are not
 * rejected, because scripts may rely on them. */
#ifndef GM_CTL_ARGUMENT_WARNINGS_H
#define GM_CTL_ARGUMENT_WARNINGS_H

#include "ctl/verbs.h"

/* Checks the arguments of a subcommand that has run. */
void warn_about_arguments(const struct verb *v, int count, char *const *arguments);
/* For the value of an option that is a size or a rate. */
void warn_about_rate(const char *option, const char *text);

#endif
