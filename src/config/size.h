/* Sizes outside the configuration, written as there. Any thread. */
#ifndef GM_CONFIG_SIZE_H
#define GM_CONFIG_SIZE_H

#include "base/buf.h"

/* "512", "64KiB". ERR_INVALID: the reason was appended to `why`, as the rest of a sentence. */
int config_parse_size(const char *text, int64_t *ret, struct buf *why);

#endif
