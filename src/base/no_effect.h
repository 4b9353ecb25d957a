/* Settings that are accepted for compatibility and do nothing. Each protocol adds its stored settings to a
 * report, which the server log and `gomsgctl doctor` show (server/no_effect_settings.h). Values are not
 * reported, because they may be secret. A report belongs to one thread. */
#ifndef GM_BASE_NO_EFFECT_H
#define GM_BASE_NO_EFFECT_H

#include "base/slice.h"

enum { NO_EFFECT_FINDINGS_MAX = 256 };

/* All members are borrowed for the call. */
struct no_effect {
    struct slice name;
    const char *kind;           /* of the object: "topic", "queue" */
    struct slice object, vhost; /* may be empty */
    const char *reason;
    bool tuning; /* it only tunes internals, so it is not a warning */
};

/* The settings that have the same name, kind and reason. */
struct no_effect_finding {
    uint64_t hash;                /* of those three */
    char *name, *object, *reason; /* owned; the first object, with its kind: "topic orders" */
    uint64_t objects;
    bool tuning;
};

/* A zero-initialized report is empty. */
struct no_effect_report {
    struct no_effect_finding *findings; /* owned */
    size_t count, cap;
    uint64_t omitted; /* settings beyond NO_EFFECT_FINDINGS_MAX */
};

void no_effect_add(struct no_effect_report *r, const struct no_effect *setting);
void no_effect_report_fini(struct no_effect_report *r);
/* Logs the findings that `previous` lacks. */
void no_effect_log_new(const struct no_effect_report *r, const struct no_effect_report *previous);
/* Logs a setting that is not stored, such as an argument of a request. Rate-limited. Any thread. */
void no_effect_log(const struct no_effect *setting);

#endif
