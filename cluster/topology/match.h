/* Binding lookups for callers that limit their work. Any thread. */
#ifndef GM_TOPOLOGY_MATCH_H
#define GM_TOPOLOGY_MATCH_H

#include "cluster/topology/topology.h"

#define TOPO_LOOKUP_STEPS 16 /* cost of one map lookup; a step compares two words */

/* Like topo_match_topic. Subtracts its work from *steps_left and stops when that is negative. */
void topo_match_topic_within(const struct topology *v, uint64_t exchange_id, struct slice routing_key,
                             int64_t *steps_left, bool (*fn)(const struct topo_binding *, void *arg),
                             void *arg);
/* The same for topo_match_headers. */
void topo_match_headers_within(const struct topology *v, const struct topo_exchange *x, struct slice headers,
                               int64_t *steps_left, bool (*fn)(const struct topo_binding *, void *arg),
                               void *arg);
/* Visits the bindings with the source, destination and routing key of `like`, regardless of arguments. */
void topo_match_like(const struct topology *v, const struct topo_binding *like,
                     bool (*fn)(const struct topo_binding *, void *arg), void *arg);

#endif
