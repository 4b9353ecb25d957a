/* The part of `gomsgctl import rabbitmq` that copies users with their hashes, tags and limits, permissions and
 * topic permissions. Single-threaded.
 *
 * A user of the target with the same password as the source's is the same identity, and follows the source in
 * the source's vhosts. Any other user of the same name is a conflict. */
#ifndef GM_CTL_MIGRATE_RABBITMQ_RABBITMQ_USERS_H
#define GM_CTL_MIGRATE_RABBITMQ_RABBITMQ_USERS_H

#include "ctl/migrate/migrate_common.h"

struct rabbit_users {                 /* zero-initialise and set the first three fields */
    struct transfer *transfer;        /* borrowed */
    const struct ctl_options *target; /* borrowed */
    bool keep_administrators;
    json_t *followed; /* owned; maps the users that follow the source to whether this run created them */
};

/* Compares the definitions of both sides and fills the report. With `apply`, also changes the target, which must
 * have the source's vhosts. Prints the error on failure. */
bool rabbit_users_copy(struct rabbit_users *u, const json_t *source, const json_t *target, bool apply);
void rabbit_users_fini(struct rabbit_users *u);

#endif
