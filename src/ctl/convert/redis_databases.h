/* Turns each further Redis server into a database (kv.databases) and its ports into listeners that are bound
 * to it. Single-threaded. */
#ifndef GM_CTL_CONVERT_REDIS_DATABASES_H
#define GM_CTL_CONVERT_REDIS_DATABASES_H

#include "ctl/convert/cluster_plan.h"

/* Converts each such server on its own. Call once, before redis_databases_add. */
void redis_databases_prepare(struct former_nodes *f);
/* Call after the node's main server was converted. */
void redis_databases_add(const struct cluster_plan *p, struct planned_node *n);

/* ---- redis_database_users.c ---- */

/* Whether the user has the same password and rules in both conversions. */
bool redis_user_is_shared(const struct conversion *a, const struct conversion *b, const char *name);
bool redis_users_overlap(const struct conversion *a, const struct conversion *b);
/* Adds the users that only `server` has to `added`, and returns their " user=NAME" settings. */
const char *redis_users_bind(struct conversion *c, const struct former_node *server, json_t *added);
/* Denies the main server's users the databases of the servers that did not have them. `main_count` is the
 * main server's number of databases, and `is_public` tells the servers whose keys anybody could reach. */
void redis_users_confine(struct conversion *c, const struct former_nodes *f, int main_count,
                         const bool *is_public);

#endif
