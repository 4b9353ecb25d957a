/* Which keyspace database an index of SELECT names. They are the same until SWAPDB, which only exchanges
 * names: the topology keeps the order, and a session has the database itself (session.db).
 *
 * SWAPDB first holds all commands of all workers back, as CLIENT PAUSE does; then it proposes the new order,
 * gives every session the database that its index names now, and lets them go on. The topology's order
 * counts, also when the answer was lost, or when it was made before this node was in a cluster:
 * databases_follow. */
#ifndef GM_RESP_DATABASES_H
#define GM_RESP_DATABASES_H

#include "protocols/resp/session.h"

/* The database of each index as a view has it, which may be NULL. */
void databases_order(const struct topology *v, uint8_t ret[KV_DATABASES]);
/* After the topology was loaded, before the first session. */
void databases_load(struct resp_front *f);
/* The topology may have another order than the one in force here, which then follows it. Any thread. */
void databases_follow(struct resp_front *f);
static inline uint32_t database_of(const struct resp_front *f, uint32_t index)
{
    return __atomic_load_n(&f->databases[index], __ATOMIC_RELAXED);
}
/* How many SELECT chooses from: in a cluster one, unless people want more (resp.cluster_databases, as Valkey's cluster-databases). */
uint32_t databases_count(const struct resp_front *f);
/* The index of a database. */
uint32_t database_index(const struct resp_front *f, uint32_t db);

#endif
