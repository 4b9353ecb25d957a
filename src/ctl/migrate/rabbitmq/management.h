/* Reads and imports RabbitMQ definitions: through the management API for a peer, or GOMSG commands for this
 * cluster. Single-threaded. */
#ifndef GM_CTL_MIGRATE_RABBITMQ_MANAGEMENT_H
#define GM_CTL_MIGRATE_RABBITMQ_MANAGEMENT_H

#include <jansson.h>

#include "ctl/client/amqp.h"

/* The endpoint is the management API; without an address, its options select a node of this cluster. On
 * failure, both functions print the error and store the exit code in *ret_code. */
json_t *management_get(const struct amqp_endpoint *door, int *ret_code); /* an object; owned */
bool management_add(const struct amqp_endpoint *door, const json_t *definitions, int *ret_code);

/* Returns the definitions (owned) that `from` has and `to` lacks. `user` publishes the messages to `to`, and
 * gets full permissions in each vhost where it has none. Other users and permissions need `with_users`. */
json_t *management_missing(const json_t *from, const json_t *to, const char *user, bool with_users);
/* Returns the member if it is a string without NUL that fits an AMQP short string, else "". */
const char *management_name(const json_t *item, const char *member);

/* A queue's length limits; -1 means none. */
struct management_limits {
    int64_t length;
    int64_t bytes; /* also -1 if the queue rejects publishes on overflow */
};

/* Compiles the policies in `definitions`, which the result borrows. */
struct management_policies *management_policies_new(const json_t *definitions);
void management_policies_free(struct management_policies *p);
/* Returns a queue's effective limits from its arguments and the policies. */
struct management_limits management_limits_of(const struct management_policies *p, const json_t *queue);

#endif
