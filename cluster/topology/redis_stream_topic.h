/* Topics that are also Redis streams, created with redis.stream=true (docs/bridges/streams.md).
 *
 * Such a topic has one partition, colocated with the key of the same name, so the node that serves the key
 * also has the log. The setting is therefore immutable. Any thread. */
#ifndef GM_CLUSTER_TOPOLOGY_REDIS_STREAM_TOPIC_H
#define GM_CLUSTER_TOPOLOGY_REDIS_STREAM_TOPIC_H

#include "base/features.h"
#include "cluster/topology/topology.h"

#define TOPO_REDIS_STREAM "redis.stream"

bool topo_is_redis_stream(const struct topo_topic *t); /* NULL is fine */
/* Returns why the topic is invalid, or NULL. `was` is its previous version, or NULL on creation. */
const char *topo_redis_stream_refusal(const struct topo_topic *t, const struct topo_topic *was);

/* Such a topic takes over a key name for all Redis users and receives their writes. Its creator must be
 * allowed to alter the cluster, or to use all keys like a user with an unmodified Redis ACL (access.c). */
struct access_rights;
bool access_allows_redis_stream(const struct access_rights *r, const struct topology *v, struct slice name,
                                const uint8_t *host, bool local);
#define TOPO_REDIS_STREAM_DENIED                                                                             \
    "a Redis stream can be created only by an administrator or a user who may use all keys"

/* The partition that owns a topic partition. It never changes. */
uint32_t topo_topic_home(const struct topo_topic *t, uint32_t index);

/* Every Redis command checks whether its keys are topics, so the process keeps a filter of all such names
 * that it has seen. A name is added before the view with its topic is published, and is never removed. */
extern bool topo_redis_streams_seen; /* atomic */
static inline bool topo_has_redis_streams(void)
{
    return __atomic_load_n(&topo_redis_streams_seen, __ATOMIC_RELAXED);
}
bool topo_may_be_redis_stream(struct slice name);
void topo_note_redis_stream(const struct topo_topic *t);

/* topo_topic_home by the latest view, for callers that have only the name. 0 for an unknown topic. */
static inline uint32_t topo_topic_home_by_name(struct topology_store *store, struct slice name,
                                               uint32_t index)
{
    const struct topo_topic *t = topo_topic_find(topology_pin(store), name);
    uint32_t home = t == NULL ? 0 : topo_topic_home(t, index);

    topology_unpin(store);
    return home;
}

#endif
