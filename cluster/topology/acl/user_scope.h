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
/* Words in a stored Redis ACL. With the first, its keys, channels and commands are still the initial ones and
 * follow the user's tags. With the second, they were edited. Either way, "-@admin" is no restriction. */
#define USER_ACL_INITIAL "initial"
#define USER_ACL_EDITED "edited-initial"

/* The initial Redis rights of a user that gomsgctl or a YAML file creates. The state machine stores these
 * texts, so a change needs a feature level. */
#define USER_RIGHTS_OF_ADMINISTRATOR "~* &* +@all"
#define USER_RIGHTS_OF_APPLICATION                                                                           \
    "~* &* +@all -@admin +gomsg +config|get +config|set|notify-keyspace-events +client|list "                \
    "+cluster|replicas +cluster|slaves +module|list +role +lastsave +ft._list"
#define USER_RIGHTS_OF_MONITOR "resetchannels -@all +gomsg +ping +info +acl|whoami"

/* Pseudo-user that sends dead letters, delayed messages and firehose copies. */
#define USER_RELAY SLICE_LIT("amq.letters")
/* Exists once the last sender that may not write all keys was removed. */
#define USER_RELAY_SETTING "security.restricted_sender_removed"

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
struct user_scope user_scope_of_relay(const struct topology *v); /* the state machine uses it too */

/* Whether the tags include monitoring, but not administrator. */
bool user_tags_only_monitor(struct slice tags);
/* Whether nobody has set the keys, channels and commands of a user that gomsgctl or a YAML file created. */
bool user_has_initial_rights(const struct topo_user *u);
const char *user_initial_rights(struct slice tags); /* one of USER_RIGHTS_OF_* */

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
bool permission_is_initial(const struct topo_permission *p); /* full permission on "/"; NULL is fine */

#endif
