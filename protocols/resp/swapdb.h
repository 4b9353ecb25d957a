/* Maps SELECT indexes to keyspace databases. The topology stores the mapping, and a session stores the mapped
 * database (session.db). It is the identity unless SWAPDB ran below the feature level of KV_SWAP.
 *
 * Such a SWAPDB pauses commands on all workers, like CLIENT PAUSE, proposes the new mapping, remaps every
 * session, and resumes. The topology's mapping is authoritative, even if the proposal's response was lost or
 * the mapping predates this node's cluster membership; see databases_sync. */
#ifndef GM_RESP_SWAPDB_H
#define GM_RESP_SWAPDB_H

#include "protocols/resp/session.h"

struct exec;

/* Whether SWAPDB is an effect in the log. Otherwise it calls databases_propose_swap. */
bool swapdb_is_logged(const struct resp_front *f);
void databases_propose_swap(struct exec *x, uint32_t a, uint32_t b);
/* Gets the database of each index from a view, which may be NULL. */
void databases_order(const struct topology *v, uint8_t ret[KV_DATABASES]);
/* After the topology was loaded, before the first session. */
void databases_load(struct resp_front *f);
/* Adopts the topology's mapping if it differs from the one in use. Any thread. */
void databases_sync(struct resp_front *f);
static inline uint32_t database_of(const struct resp_front *f, uint32_t index)
{
    return __atomic_load_n(&f->databases[index], __ATOMIC_RELAXED);
}
/* The number of selectable databases. In cluster mode it is resp.cluster_databases (like Valkey's
 * cluster-databases), by default one; otherwise databases_configured. */
uint32_t databases_count(const struct resp_front *f);
/* resp.databases, limited by the feature level. */
uint32_t databases_configured(const struct resp_front *f);
/* Cluster mode with one database, where Redis has special error messages. */
bool databases_disabled(const struct resp_front *f);
/* The index of a database. */
uint32_t database_index(const struct resp_front *f, uint32_t db);
/* The index that the session has selected. */
static inline uint32_t session_database(const struct session *s)
{
    return database_index(s->w->front, s->db);
}

#endif
