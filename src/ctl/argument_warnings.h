/* Arguments that the server takes, though they hardly mean what they say. Scripts may rely on them,
 * so they get a warning on stderr and no refusal. */
#ifndef GM_CTL_ARGUMENT_WARNINGS_H
#define GM_CTL_ARGUMENT_WARNINGS_H

#include "ctl/verbs.h"

/* For a verb that was done with these arguments. */
void argument_warnings_tell(const struct verb *v, int count, char *const *arguments);
/* For the value of an option that is a size or a rate. */
void argument_warnings_tell_size(const char *option, const char *text);

#endif
