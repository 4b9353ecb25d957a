/* RabbitMQ policies: selects those that apply to a queue or exchange and merges their definitions.
 *
 * Among a vhost's policies whose pattern matches the name, the one with the highest priority applies; ties go
 * to the first by name. One operator policy is chosen the same way. Nothing is stored per queue, so the
 * topology's cost for a policy change is independent of the number of queues. protocols/amqp/policy.h
 * converts the result to arguments. Any thread; results live as long as the view. */
#ifndef GM_CLUSTER_TOPOLOGY_POLICY_POLICY_H
#define GM_CLUSTER_TOPOLOGY_POLICY_POLICY_H

#include "cluster/topology/policy/parameter.h"

enum policy_target { POLICY_CLASSIC = 1, POLICY_QUORUM = 2, POLICY_STREAM = 4, POLICY_EXCHANGE = 8 };

struct policies {
    const struct topo_parameter *policy, *operator_policy; /* NULL: none */
    enum policy_target target;
};

/* `id` is the queue or exchange id. Match results for exchanges are cached by it. */
struct policies topo_policies_of(const struct topology *v, enum policy_target target, struct slice vhost,
                                 struct slice name, uint64_t id);
/* RabbitMQ's effective_policy_definition, owned by the caller; {} without policies. */
json_t *policies_definition(const struct policies *p);

struct policy_value {
    bool is_number;
    int64_t number;
    struct slice text;
};
/* Callbacks for each argument that the policies define. `declared` returns whether the declaration has it.
 * `set` is called if the policy value takes precedence. */
struct policy_merger {
    bool (*declared)(void *arg, const char *argument, struct policy_value *ret);
    void (*set)(void *arg, const char *argument, const struct policy_value *value);
    void *arg;
};
void policies_merge(const struct policies *p, const struct policy_merger *m);
/* The alternate-exchange set by a policy, or SLICE_NONE. Used on the publish path. */
struct slice topo_policy_alternate(const struct topology *v, const struct topo_exchange *x);
/* For the state machine. A node's cache affects which policies are skipped as too expensive. */
struct slice topo_policy_alternate_uncached(const struct topology *v, const struct topo_exchange *x);

/* For the files of this folder. */
bool policy_is_component(struct slice component);
unsigned policy_targets(const char *apply_to); /* 0 for an unknown word */
bool policy_check_definition(const json_t *definition, bool of_operator, struct buf *why);
struct policy *policy_new(const json_t *value); /* borrows the value; NULL if it is not a policy */
void policy_free(struct policy *p);             /* NULL is fine */

#endif
