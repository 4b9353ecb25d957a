/* A principal is the identity that authorization checks use: a user name, or a token's subject together with
 * the token's scopes (docs/security/identity-providers.md). The second form is
 *
 *   subject NUL tags NUL Redis ACL NUL other scopes
 *
 * No login name contains NUL, so code that looks it up as a user finds none. It is self-contained, so it can
 * be a cache key or be sent to another node. Pure; any thread. */
#ifndef GM_CLUSTER_TOPOLOGY_ACL_PRINCIPAL_H
#define GM_CLUSTER_TOPOLOGY_ACL_PRINCIPAL_H

#include "cluster/topology/acl/rule.h"

/* `scopes` are separated by spaces and have no prefix. Neither argument contains NUL. */
void principal_put(struct buf *out, struct slice subject, struct slice scopes);
struct slice principal_name(struct slice principal);
bool principal_is_scoped(struct slice principal);
/* Returns the stored user or NULL. For a scoped principal, returns an equivalent record in `space`. */
const struct topo_user *principal_user(const struct topology *v, struct slice principal,
                                       struct topo_user *space);
/* Returns why the principal may not stay logged in, or NULL. */
const char *principal_barred(const struct topology *v, struct slice principal);

/* Converts the AMQP and Kafka scopes to rules, and skips malformed ones. The name, vhost and exchange of an
 * AMQP rule are patterns for scope_pattern_matches. */
typedef void principal_rule_fn(const struct topo_rule *rule, void *arg);
void principal_each_rule(struct slice principal, principal_rule_fn *fn, void *arg);
bool scope_pattern_matches(struct slice pattern, struct slice name, struct slice vhost);

#endif
