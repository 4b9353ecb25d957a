/* Policies: which of them apply to a queue or an exchange, and what they say together.
 *
 * Of the policies of a vhost whose pattern matches the name, the one with the highest priority applies,
 * the first by name among equals; so does one operator policy. Nothing is stored with the queues, so a
 * change of a policy costs the topology the same whatever their number. protocols/amqp/policy.h turns
 * the result into arguments. Any thread; what is returned lives as long as the view. */
#ifndef GM_CLUSTER_TOPOLOGY_POLICY_POLICY_H
#define GM_CLUSTER_TOPOLOGY_POLICY_POLICY_H

#include "cluster/topology/policy/parameter.h"

enum policy_target { POLICY_CLASSIC = 1, POLICY_QUORUM = 2, POLICY_STREAM = 4, POLICY_EXCHANGE = 8 };

struct policies {
    const struct topo_parameter *policy, *operator_policy; /* NULL: none */
    enum policy_target target;
};

/* `id` is the queue's or exchange's: by it, patterns remember which exchanges they match. */
struct policies topo_policies_of(const struct topology *v, enum policy_target target, struct slice vhost,
                                 struct slice name, uint64_t id);
/* RabbitMQ's effective_policy_definition, for the caller; {} without policies. */
json_t *policies_definition(const struct policies *p);

struct policy_value {
    bool is_number;
    int64_t number;
    struct slice text;
};
/* For each argument that the policies have a key for: `declared` says whether the declaration has it, and
 * `set` is called when the policies' value holds instead of that one. */
struct policy_merger {
    bool (*declared)(void *arg, const char *argument, struct policy_value *ret);
    void (*set)(void *arg, const char *argument, const struct policy_value *value);
    void *arg;
};
void policies_merge(const struct policies *p, const struct policy_merger *m);
/* The name that a policy gives as alternate-exchange; SLICE_NONE: none does. For the path of a message. */
struct slice topo_policy_alternate(const struct topology *v, const struct topo_exchange *x);

/* For the files of this folder. */
bool policy_is_component(struct slice component);
unsigned policy_targets(const char *apply_to); /* 0: it is no such word */
bool policy_check_definition(const json_t *definition, bool of_operator, struct buf *why);
struct policy *policy_new(const json_t *value); /* borrows the value; NULL: it is no policy */
void policy_free(struct policy *p);             /* NULL is fine */

#endif
