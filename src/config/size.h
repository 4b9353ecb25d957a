/* Sizes outside the configuration, written as there. Any thread. */
#ifndef GM_CONFIG_SIZE_H
#define GM_CONFIG_SIZE_H

#include "base/buf.h"

/* "512", "64KiB". ERR_INVALID: the reason was appended to `why`, as the rest of a sentence.
 * So is a warning, with 0, when a fraction was dropped. */
int config_parse_size(const char *text, int64_t *ret, struct buf *why);
/* Whether the option takes the text but drops its fraction; `note`, empty before, then says so. */
bool config_is_rounded(const char *name, const char *text, struct buf *note);

#endif
