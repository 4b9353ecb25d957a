/* Maps SELECT indexes to keyspace databases. The topology stores the mapping, and a session stores the mapped
 * database (session.db). It is the identity unless a release below the feature level of KV_SWAP stored one.
 *
 * A running node can receive a stored mapping when it catches up or follows a source cluster. It then pauses
 * commands on all workers, like CLIENT PAUSE, remaps every session, and resumes; see databases_sync. */
#ifndef GM_RESP_SWAPDB_H
#define GM_RESP_SWAPDB_H

#include "protocols/resp/session.h"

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
/* In cluster mode resp.cluster_databases (like Valkey's cluster-databases), by default one; otherwise
 * databases_configured. The latter also applies if it is higher and the former is at its maximum. */
uint32_t databases_limit(const struct resp_front *f);
/* The number of selectable databases: that limit, or more if this node has keys beyond it. */
uint32_t databases_count(const struct resp_front *f);
/* The highest index that kv.databases or a listener names, plus 1. Every limit is at least that. */
uint32_t databases_with_settings(const struct resp_front *f);
/* resp.databases, or its default. */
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
