#include "server/common/time_argument.h"

#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/check.h"
#include "base/clock.h"

/* Parses an RFC 3339 timestamp, or a bare date in UTC. */
static bool parse_timestamp(const char *text, int64_t *ret_ms)
{
    struct tm tm = {0};
    const char *rest = strptime(text, "%Y-%m-%d", &tm);
    int64_t ms = 0, zone_s;
    int day = tm.tm_mday;

    if (rest != NULL && *rest != '\0') {
        rest = strptime(rest, "T%H:%M:%S", &tm);
        if (rest != NULL && *rest == '.')
            for (int scale = 100; *++rest >= '0' && *rest <= '9'; scale /= 10)
                ms += (int64_t)scale * (*rest - '0');
        rest = rest == NULL ? NULL : strptime(rest, "%z", &tm);
    }
    if (rest == NULL || *rest != '\0')
        return false;
    zone_s = tm.tm_gmtoff;
    *ret_ms = MAX_OF(((int64_t)timegm(&tm) - zone_s) * 1000 + ms, (int64_t)0);
    return tm.tm_mday == day; /* timegm normalizes February 30 into March */
}

static bool parse_age(int64_t count, const char *unit, int64_t *ret_ms)
{
    static const char units[] = "smhd";
    static const int64_t unit_ms[] = {1000, 60000, 3600000, 86400000};
    const char *at = strchr(units, unit[0]);
    int64_t now_ms = clock_wall_ms();

    if (at == NULL || unit[1] != '\0')
        return false;
    *ret_ms = count > now_ms / unit_ms[at - units] ? 0 : now_ms - count * unit_ms[at - units];
    return true;
}

bool time_argument_parse(struct slice word, int64_t *ret_ms)
{
    char text[48] = "", *end;
    int64_t count;

    if (word.len >= sizeof(text) || word.len == 0 || memchr(word.data, 0, word.len) != NULL)
        return false;
    memcpy(text, word.data, word.len);
    count = strtoll(text, &end, 10);
    if (text[0] < '0' || text[0] > '9' || *end == '\0')
        return false;
    return *end == '-' ? parse_timestamp(text, ret_ms) : parse_age(count, end, ret_ms);
}
