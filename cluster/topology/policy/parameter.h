/* RabbitMQ's runtime parameters: JSON values by component, scope and name.
 *
 *   component         scope    name      value
 *   policy            vhost    any       {"pattern", "definition", "priority", "apply-to"}: policy.h
 *   operator_policy   vhost    any       the same
 *   vhost-limits      vhost    limits    {"max-connections", "max-queues"}
 *   user-limits       user     limits    {"max-connections", "max-channels"}
 *   vhost-metadata    vhost    metadata  {"description", "tags", "default_queue_type", ...}
 *   global            empty    any       anything
 *   any other         vhost    any       anything; src/server/shovel reads those of shovels and federation
 *
 * A parameter is deleted with its vhost or user. All functions are pure and run on any thread. Non-worker
 * threads read between topology_pin and topology_unpin, and propose with topology_propose_wait. */
#ifndef GM_CLUSTER_TOPOLOGY_POLICY_PARAMETER_H
#define GM_CLUSTER_TOPOLOGY_POLICY_PARAMETER_H

#include <jansson.h>

#include "cluster/topology/topology.h"

#define PARAMETER_POLICY SLICE_LIT("policy")
#define PARAMETER_OPERATOR_POLICY SLICE_LIT("operator_policy")
#define PARAMETER_VHOST_LIMITS SLICE_LIT("vhost-limits")
#define PARAMETER_USER_LIMITS SLICE_LIT("user-limits")
#define PARAMETER_VHOST_METADATA SLICE_LIT("vhost-metadata")
#define PARAMETER_GLOBAL SLICE_LIT("global")
#define PARAMETER_NAME_OF_LIMITS SLICE_LIT("limits")
#define PARAMETER_NAME_OF_METADATA SLICE_LIT("metadata")

enum { PARAMETER_VALUE_MAX = 256 << 10, PARAMETERS_MAX = 100000 };

struct topo_parameter {
    struct slice component, scope, name;
    struct slice value; /* JSON */
    /* Parsed from `value` when the parameter enters the topology; immutable. */
    json_t *json;          /* owned; NULL if the value is not JSON */
    struct policy *policy; /* owned; NULL if not a policy */
};

const struct topo_parameter *topo_parameter_find(const struct topology *v, struct slice component,
                                                 struct slice scope, struct slice name);
/* Iterates by name within a scope until fn returns false. A component or scope with NULL data matches all. */
void topo_each_parameter(const struct topology *v, struct slice component, struct slice scope,
                         bool (*fn)(const struct topo_parameter *p, void *arg), void *arg);
json_t *parameter_value(const struct topo_parameter *p); /* a copy for the caller; JSON's null if none */
/* Whether RabbitMQ lists the component under /api/parameters and as "parameters" in definitions. */
bool parameter_is_listed(struct slice component);

/* Validates a value and appends the command that stores it. On false, RabbitMQ's error text is appended to
 * `why`. A policy's "priority" and "apply-to" get defaults if missing. The command's errors: ERR_NOT_FOUND
 * (no such vhost or user), ERR_LIMIT, ERR_UNSUPPORTED (below level 3). */
bool parameter_put(struct buf *out, struct slice component, struct slice scope, struct slice name,
                   const json_t *value, struct buf *why);
/* The same for one member of a scope's limits or metadata; the others stay as in `v`. A NULL value removes
 * the member. The command has a guard (compare_and_set.h). On false, discard `out`. */
bool parameter_put_member(struct buf *out, const struct topology *v, struct slice component,
                          struct slice scope, const char *member, const json_t *value, struct buf *why);
/* The commands without validation. A deletion may fail with ERR_NOT_FOUND. */
void topo_cmd_parameter_put(struct buf *out, const struct topo_parameter *p);
void topo_cmd_parameter_delete(struct buf *out, struct slice component, struct slice scope,
                               struct slice name);

/* One of the limits of a vhost or user, such as "max-queues"; -1: there is none. */
int64_t topo_limit(const struct topology *v, struct slice component, struct slice scope, const char *limit);
/* "quorum" or "stream"; NULL: classic, or none was set. */
const char *topo_default_queue_type(const struct topology *v, struct slice vhost);

/* For the files of this folder. */
void parameter_key(struct buf *out, struct slice component, struct slice scope, struct slice name);
void parameter_fields_put(struct buf *out, const struct topo_parameter *p);
void parameter_fields_read(struct reader *r, struct topo_parameter *ret); /* strings are borrowed */
void parameter_write_term(struct buf *out, const json_t *value);          /* as Erlang prints it */

#endif
