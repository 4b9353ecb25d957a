/* A user's scope: the protocols that it was created for or is restricted in (docs/security/authorization.md).
 *
 * access.c grants default rights only within this scope. The scope is derived from the user's record,
 * permissions and rules, so it also covers users of earlier releases. Pure; any thread. */
#ifndef GM_CLUSTER_TOPOLOGY_ACL_USER_SCOPE_H
#define GM_CLUSTER_TOPOLOGY_ACL_USER_SCOPE_H

#include "cluster/topology/topology.h"

/* The Redis ACL of a user that Kafka created: it may log in and do nothing. */
#define USER_ACL_OF_KAFKA "on sanitize-payload resetchannels -@all"
/* A word in a stored Redis ACL: a restricted user granted it, so it implies no rights beyond Redis. */
#define USER_ACL_REDIS_ONLY "redis-only"
/* Pseudo-user that sends dead letters, delayed messages and firehose copies. */
#define USER_RELAY SLICE_LIT("amq.letters")

enum { RESTRICTED_IN_REDIS = 1, RESTRICTED_IN_KAFKA = 2, RESTRICTED_IN_AMQP = 4 };

/* A zeroed struct is an unrestricted user. */
struct user_scope {
    unsigned restricted; /* RESTRICTED_IN_* */
    bool kafka_closed;   /* Kafka's resources need a rule */
    bool keys_closed;    /* topics and exchanges that carry keys need a rule */
    bool is_public;      /* any local client can log in under this name */
};

/* The user need not exist. */
struct user_scope user_scope_of(const struct topology *v, struct slice name);

/* Whether the user `default` has a password, is disabled or is restricted. */
bool user_redis_is_protected(const struct topology *v);
/* Whether this is guest with its built-in password, and Redis is protected. */
bool user_is_barred_from_redis(const struct topology *v, struct slice name);
/* Whether Kafka created the user or set its credential. NULL is fine. */
bool user_is_from_kafka(const struct topo_user *u);
bool user_is_redis_only(const struct topo_user *u); /* NULL is fine */
/* Whether this is `default`, created by an import or definitions, whose password implies no Kafka rights. */
bool user_is_confined_default(const struct topology *v, struct slice name);
/* Changes when the credentials do. 0: the user needs no secret, or does not exist. */
uint64_t user_credentials_digest(const struct topology *v, struct slice name);
bool user_has_kafka_rules(const struct topology *v, struct slice name);
/* Whether a login under this name has a tag, or any right in Redis or AMQP. */
bool user_has_rights_beyond_kafka(const struct topology *v, struct slice name);
/* Whether the user's Redis ACL has "+gomsg|SUBCOMMAND". */
bool user_acl_names_subcommand(const struct topology *v, struct slice name, struct slice subcommand);

/* For RabbitMQ permissions. */
bool permission_pattern_matches_all(struct slice pattern);
bool permission_is_restricted(const struct topo_permission *p);

#endif
