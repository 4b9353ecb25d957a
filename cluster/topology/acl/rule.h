/* ACL rules. A rule allows or denies a user operations on resources, from given hosts
 * (docs/security/authorization.md).
 *
 * The topology has a table of rules. Redis ACLs and RabbitMQ permissions are stored in their own formats and
 * converted to rules; access.h evaluates all three. Pure; any thread. */
#ifndef GM_CLUSTER_TOPOLOGY_ACL_RULE_H
#define GM_CLUSTER_TOPOLOGY_ACL_RULE_H

#include "base/regex.h"
#include "cluster/topology/topology.h"

enum { /* operation bits */
#define OPERATION(name, number, word) MAY_##name = 1 << (number),
#define KIND(name, number, word, face, operations)
#include "cluster/topology/acl/resources.def"
#undef OPERATION
#undef KIND
};

enum rule_kind {
#define OPERATION(name, number, word)
#define KIND(name, number, word, face, operations) RULE_##name = (number),
#include "cluster/topology/acl/resources.def"
#undef OPERATION
#undef KIND
    RULE_KINDS
};

enum rule_face { FACE_NONE, FACE_KAFKA, FACE_REDIS, FACE_RABBITMQ, FACE_OWN };

struct rule_kind_row {
    const char *word; /* NULL: no kind has this number */
    enum rule_face face;
    uint32_t operations;
};
extern const struct rule_kind_row rule_kinds[RULE_KINDS];

/* How a rule's name is matched against a resource name. The first two have Kafka's numbers. As in Kafka, the
 * literal name "*" matches everything. */
enum rule_form { RULE_LITERAL = 3, RULE_PREFIX = 4, RULE_GLOB = 16, RULE_REGEX = 17 };

#define RULE_ANY SLICE_LIT("*")                      /* user, host, vhost, exchange, or literal name */
#define RULE_CLUSTER_NAME SLICE_LIT("kafka-cluster") /* the only cluster resource */
enum { RULES_IN_TABLE_MAX = 100000, RULE_TEXT_MAX = 1024 };

struct topo_rule {
    struct slice user, name;
    struct slice vhost;    /* of queues, exchanges and routing keys; else empty */
    struct slice exchange; /* of routing keys; else empty */
    struct slice host;     /* an address, or a range as 10.0.0.0/8 */
    enum rule_kind kind;
    enum rule_form form;
    uint32_t operations; /* in the table exactly one */
    bool deny;
};

/* Some defaults apply only while no rule exists. When such a rule is removed, the state machine stores a deny
 * rule for the operation "default" in its place, so that the removal gives nobody more access. */
static inline bool rule_ends_default(const struct topo_rule *r)
{
    return r->deny && r->operations == MAY_DEFAULT;
}

/* Returns why the rule is invalid, or NULL. The state machine uses this, so it must never become stricter. */
const char *rule_check(const struct topo_rule *r);
void rule_put(struct buf *out, const struct topo_rule *r);
void rule_read(struct reader *in, struct topo_rule *ret); /* strings are borrowed */
/* Its key in the table: kind, form, name and a zero, then the rest, with the operation last. */
void rule_key(struct buf *out, const struct topo_rule *r);
void rule_key_by_user(struct buf *out, const struct topo_rule *r); /* the same, prefixed with the user */

/* RULES_CHANGE is a list of additions and removals that are applied atomically, in order. Each call appends
 * one to the command in `out`, which starts empty. No-ops are not errors. Errors: ERR_INVALID (rule_check),
 * ERR_LIMIT (too many rules). */
void topo_cmd_rules_change(struct buf *out, bool add, const struct topo_rule *r);
/* Iterates over a RULES_CHANGE command that this process built. */
void topo_rules_change_each(struct slice command, void (*fn)(bool add, const struct topo_rule *r, void *arg),
                            void *arg);
void topo_each_rule(const struct topology *v, bool (*fn)(const struct topo_rule *r, void *arg), void *arg);
/* Visits the rules of `user`, or all rules if user.data is NULL. */
void topo_each_rule_of(const struct topology *v, struct slice user,
                       bool (*fn)(const struct topo_rule *r, void *arg), void *arg);
/* The id of a TOPO_USER_CHANGED whose user was deleted. Another user may have that name by now. */
enum { TOPO_USER_IS_GONE = 1 };
/* Whether a user of this name was deleted while Kafka ACLs named it. Only an upgrade records "unknown". */
enum user_deletion { USER_NOT_DELETED, USER_DELETED, USER_DELETION_UNKNOWN };
enum user_deletion topo_user_deletion(const struct topology *v, struct slice user);
bool topo_rule_exists(const struct topology *v, const struct topo_rule *r);
/* Whether a literal or prefixed rule, of whatever user, matches the resource. */
bool topo_rules_cover(const struct topology *v, enum rule_kind kind, struct slice name);
/* The same, but only for the rules that Kafka lists: none for which rule_ends_default is true. */
bool topo_acls_cover(const struct topology *v, enum rule_kind kind, struct slice name);
/* Converts a RabbitMQ permission to rules. */
void topo_permission_rules(const struct topo_permission *p, bool (*fn)(const struct topo_rule *r, void *arg),
                           void *arg);

/* ---- hosts: IPv6 addresses, with IPv4 as ::ffff:a.b.c.d ---- */
struct rule_hosts {
    uint8_t address[16];
    unsigned bits; /* prefix length */
};
bool rule_hosts_read(struct slice text, struct rule_hosts *ret); /* false: no address or range */
bool rule_hosts_have(const struct rule_hosts *h, const uint8_t address[16]);

/* ---- text form (rule_text.c): OPERATION,... KIND:NAME [on X] [in VHOST] [from HOST] ---- */
/* words[0] is the user. With `question` (an access check) the name is literal, otherwise a pattern. Strings
 * are borrowed from `words` and `space`. On false, `why` has the error. */
bool rule_parse(const struct slice *words, unsigned count, bool question, struct buf *space,
                struct topo_rule *ret, struct buf *why);
void rule_write_operations(struct buf *out, uint32_t operations);
void rule_write_resource(struct buf *out, const struct topo_rule *r); /* with "on" and "in" */
void rule_write(struct buf *out, const struct topo_rule *r);          /* "allow ada read topic:a" */
void rule_write_regex(struct buf *out, const struct topo_rule *r);    /* its name, for RabbitMQ */
/* Appends the pattern with RabbitMQ's {username} and {vhost} filled in. */
void rule_regex_fill(struct buf *out, struct slice pattern, struct slice user, struct slice vhost);

/* ---- regular expressions (rule_regex.c) ---- */
bool rule_regex_check(struct slice pattern, struct buf *why);
/* Returns NULL if the pattern is invalid. `why` may be NULL. */
struct rule_regex *rule_regex_new(struct slice pattern, struct slice user, struct slice vhost,
                                  struct buf *why);
void rule_regex_free(struct rule_regex *r); /* NULL is fine */
enum pattern_result rule_regex_match(const struct rule_regex *r, struct slice name);

#endif
