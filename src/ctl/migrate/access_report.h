/* What an import did with the source's users and permissions, and where access at the target still differs.
 * Each pass over the source begins with access_report_reset. Single-threaded. */
#ifndef GM_CTL_MIGRATE_ACCESS_REPORT_H
#define GM_CTL_MIGRATE_ACCESS_REPORT_H

#include <jansson.h>

#include "ctl/command_line.h"

#define ACCESS_SKIP_ADVICE "--skip-access copies only the data, under the target's own rules"

/* In order of severity. */
enum access_state {
    ACCESS_UNKNOWN,  /* it cannot be compared */
    ACCESS_MISSING,  /* it was not copied */
    ACCESS_EXTRA,    /* only the target has it */
    ACCESS_CONFLICT, /* the target would admit clients that the source refuses; the import fails */
};

struct access_report {                 /* zero-initialised */
    bool skip, replace_users, dry_run; /* the options */
    json_t *findings, *copied;         /* owned */
};

void access_report_reset(struct access_report *a); /* keeps the counts */
void access_report_fini(struct access_report *a);
void access_report_add(struct access_report *a, enum access_state state, const char *kind, struct slice name,
                       const char *format, ...) __attribute__((format(printf, 5, 6)));
/* Counts what was copied, or would be in a dry run. `kinds` is a plural. */
void access_report_count(struct access_report *a, const char *kinds, size_t count);
bool access_report_is_empty(const struct access_report *a);
bool access_report_has_conflict(const struct access_report *a);
const char *access_report_state(const struct access_report *a); /* equal, UNKNOWN or DIFFERS */
json_t *access_report_json(const struct access_report *a);      /* owned */
/* Prints the findings and a summary to standard error, unless a real run has nothing to report. */
void access_report_print(const struct access_report *a);
/* Prints the report as the whole result of a dry run. Returns the exit code. */
int access_report_dry_run(const struct access_report *a, bool json);
/* Prints the conflicts as the reason to stop. Returns whether there are any. */
bool access_report_refuses(const struct access_report *a);

#endif
