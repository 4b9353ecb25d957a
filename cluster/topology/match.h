/* Searches among bindings for a caller that bounds its work. Any thread. */
#ifndef GM_TOPOLOGY_MATCH_H
#define GM_TOPOLOGY_MATCH_H

#include "cluster/topology/topology.h"

#define TOPO_LOOKUP_STEPS 16 /* of one search in a map; a step compares two words */

/* As topo_match_topic. Takes its work off *steps_left, and gives up when that is negative. */
void topo_match_topic_within(const struct topology *v, uint64_t exchange_id, struct slice routing_key,
                             int64_t *steps_left, bool (*fn)(const struct topo_binding *, void *arg),
                             void *arg);
/* Those with the ends and the routing key of `like`, whatever their arguments. */
void topo_match_like(const struct topology *v, const struct topo_binding *like,
                     bool (*fn)(const struct topo_binding *, void *arg), void *arg);

#endif
