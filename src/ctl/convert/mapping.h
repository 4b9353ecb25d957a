/* The rows of the *_settings.def tables. The first row whose patterns match a setting's name applies.
 *
 *   MAP(patterns, option, unit)              sets an option
 *   IGNORED(patterns, reason)                no application notices that the setting is missing
 *   UNSUPPORTED(patterns, harmless, reason)  an error, unless the value is empty or matches `harmless`
 *   DIFFERS(patterns, harmless, reason)      the same, but it affects neither access nor durability, so the image
 *                                            only warns if the node already has data */
#ifndef GM_CTL_CONVERT_MAPPING_H
#define GM_CTL_CONVERT_MAPPING_H

#include "ctl/convert/conversion.h"

enum unit {
    UNIT_TEXT,
    UNIT_WORD,
    UNIT_LOG_LEVEL,
    UNIT_MS,
    UNIT_MS_LIMIT, /* a century or more means no limit */
    UNIT_SECONDS,
    UNIT_MINUTES,
    UNIT_HOURS,
    UNIT_REDIS_BYTES,
    UNIT_SI_BYTES
};

struct mapping { /* a row without patterns ends a table */
    const char *patterns, *option, *harmless, *reason;
    enum unit unit;
    bool differs;
};

#define MAP(names, target, kind) {.patterns = (names), .option = (target), .unit = UNIT_##kind},
#define IGNORED(names, why) {.patterns = (names), .reason = (why)},
#define UNSUPPORTED(names, values, why) {.patterns = (names), .harmless = (values), .reason = (why)},
#define DIFFERS(names, values, why)                                                                          \
    {.patterns = (names), .harmless = (values), .reason = (why), .differs = true},

const struct mapping *mapping_find(const struct mapping *table, const char *name);
bool mapping_ignores(const struct mapping *table, const char *name);
/* Maps or reports each setting that has not been taken. */
void mapping_apply(struct conversion *c, enum origin o, const struct mapping *table);

#endif
