/* The part of `gomsgctl import redis` that copies ACL users with their password hashes. Single-threaded.
 *
 * Users are copied before the first key, every few seconds while changes are replicated, and at the end. A
 * change of `default` waits for the end, because the import may be logged in as that user. */
#ifndef GM_CTL_MIGRATE_REDIS_REDIS_USERS_H
#define GM_CTL_MIGRATE_REDIS_REDIS_USERS_H

#include "ctl/migrate/migrate_common.h"

struct redis_users {            /* zero-initialise and set the first four fields */
    struct transfer *transfer;  /* borrowed */
    struct ctl_options *target; /* borrowed; redis_users_begin may switch it to the import's account */
    bool from_cluster;
    bool into_database; /* --database */
    bool restricts_default, copies_password;
    json_t *copied; /* owned; maps the users that follow the source to the rules that were last sent */
    uint64_t due_us;
};

/* Returns false after printing why no key may be copied. In a dry run, it only fills the report. */
bool redis_users_begin(struct redis_users *u);
void redis_users_refresh_if_due(struct redis_users *u);
bool redis_users_finish(struct redis_users *u); /* false: an error or a conflict */
void redis_users_fini(struct redis_users *u);

#endif
