/* Caches the policies that apply to each queue across list requests, because matching runs every pattern in
 * the vhost. A queue id never changes its name or type, so an entry is valid until a policy changes. One
 * thread at a time. */
#ifndef GM_SERVER_API_POLICY_CACHE_H
#define GM_SERVER_API_POLICY_CACHE_H

#include "cluster/topology/policy/policy.h"

struct policy_cache *policy_cache_new(void);
void policy_cache_free(struct policy_cache *m); /* accepts NULL */
/* Call before looking up queues of a view, and keep the view pinned during the lookups. */
void policy_cache_use(struct policy_cache *m, const struct topology *v);
struct policies policy_cache_get(struct policy_cache *m,
                                 const struct topo_queue *q); /* as amqp_queue_policies */

#endif
