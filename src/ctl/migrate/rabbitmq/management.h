/* Definitions of RabbitMQ: read from and added to a peer by its management API, or this cluster by GOMSG.
 * One thread. */
#ifndef GM_CTL_MIGRATE_RABBITMQ_MANAGEMENT_H
#define GM_CTL_MIGRATE_RABBITMQ_MANAGEMENT_H

#include <jansson.h>

#include "ctl/client/amqp.h"

/* The door is that of the API; without an address, its options lead to a node of this cluster.
 * Failures of both were said, and *ret_code is the exit code. */
json_t *management_get(const struct amqp_door *door, int *ret_code); /* an object, the caller's */
bool management_add(const struct amqp_door *door, const json_t *definitions, int *ret_code);

/* What `from` defines and `to` lacks, as definitions; the caller's. `user` moves the messages to `to`: it
 * gets all rights in the vhosts where it has none. */
json_t *management_missing(const json_t *from, const json_t *to, const char *user);
/* A member that is text without a NUL and fits a short string; else "". */
const char *management_name(const json_t *item, const char *member);

/* Of a queue; -1: none. */
struct management_limits {
    int64_t length;
    int64_t bytes; /* none, too, where the queue refuses what is beyond them */
};

/* The policies of those definitions, which they borrow. */
struct management_policies *management_policies_new(const json_t *definitions);
void management_policies_free(struct management_policies *p);
/* What its arguments and the policies make of a queue of the definitions. */
struct management_limits management_limits_of(const struct management_policies *p, const json_t *queue);

#endif
