#ifndef GM_SERVER_COMMON_TIME_ARGUMENT_H
#define GM_SERVER_COMMON_TIME_ARGUMENT_H

#include "base/slice.h"

/* Converts an age such as 90m, an RFC 3339 timestamp or a date in UTC to milliseconds since 1970. */
bool time_argument_parse(struct slice word, int64_t *ret_ms);

#endif
