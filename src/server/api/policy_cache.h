/* Which policies apply to which queue, kept from one list to the next: to find them runs every pattern
 * of the vhost. An id stands for one name and type for ever, so a match holds until a policy changes.
 * One thread at a time. */
#ifndef GM_SERVER_API_POLICY_CACHE_H
#define GM_SERVER_API_POLICY_CACHE_H

#include "cluster/topology/policy/policy.h"

struct api_matches *api_matches_new(void);
void api_matches_free(struct api_matches *m); /* NULL is fine */
/* Before queues of a view are asked about; that view stays pinned meanwhile. */
void api_matches_use(struct api_matches *m, const struct topology *v);
struct policies api_matches_of(struct api_matches *m,
                               const struct topo_queue *q); /* as amqp_queue_policies */

#endif
