/* Parses sizes in the configuration's syntax, for use outside it. Any thread. */
#ifndef GM_CONFIG_SIZE_H
#define GM_CONFIG_SIZE_H

#include "base/buf.h"

/* Parses bytes per second: "64KiB/s", "64KiB", or "off" for 0. On ERR_INVALID, appends the reason to `why` as the rest of a sentence. If it drops
 * a fraction, it appends a warning and returns 0. */
int config_parse_rate(const char *text, int64_t *ret, struct buf *why);
/* Whether the option accepts the text but drops a fraction. The warning is put in `note`, which must be
 * empty. */
bool config_is_rounded(const char *name, const char *text, struct buf *note);

#endif
