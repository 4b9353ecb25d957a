/* Search on a node: its indexes follow the topology and the keys, and it answers for the partitions that it
 * leads. docs/internals/search.md has the design. */
#ifndef GM_CLUSTER_SEARCH_SERVICE_H
#define GM_CLUSTER_SEARCH_SERVICE_H

#include "cluster/topology/topology.h"
#include "partition/partition.h"

struct config;
struct search_service;

/* All are borrowed. */
struct search_service_options {
    struct workers *workers;
    struct partitions *partitions;
    struct topology_store *topology;
    struct bus *bus; /* NULL on a standalone node */
    const struct config *config;
    /* FT.DROPINDEX has deleted a key; under its partition's lock. */
    void (*deleted)(void *arg, const struct kv_ctx *kv, struct slice key);
    void *arg;
};

/* These three run on the main thread, and the last two accept NULL. */
struct search_service *
search_service_new(const struct search_service_options *o); /* before the bus and the topology start */
void search_service_stop(struct search_service *s);         /* ends all queries; before the bus closes */
void search_service_free(struct search_service *s);         /* after the partitions, and before the workers */

/* See topology_options.publishing. The partitions of `next` exist. */
void search_service_follow(struct search_service *s, const struct topology *next);
/* Returns a reference, or NULL. Any thread. */
struct catalog_entry *search_service_find(struct search_service *s, struct slice name);
uint64_t search_service_bytes(const struct search_service *s); /* of all indexes on this node; any thread */

#endif
