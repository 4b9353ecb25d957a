/* Derives all shovels and federation links from the topology, so every node computes the same list. A task
 * runs on the leader of a partition: that of its federated queue, or one chosen by hash. Any thread. */
#ifndef GM_SERVER_SHOVEL_PLAN_H
#define GM_SERVER_SHOVEL_PLAN_H

#include "base/map.h"
#include "server/shovel/shovel.h"

enum shovel_kind { SHOVEL_DYNAMIC, SHOVEL_EXCHANGE_LINK, SHOVEL_QUEUE_LINK };
enum { SHOVEL_ID_SIZE = 17 };

/* All pointers are owned or counted. Only the thread that made the plan may free it. */
struct shovel_spec {
    struct map_slot slot;    /* the key is a hash of the kind and the names */
    char id[SHOVEL_ID_SIZE]; /* the key in hex */
    enum shovel_kind kind;
    uint32_t partition, node;         /* node 0: none */
    uint64_t object_id;               /* of the federated exchange or queue */
    uint64_t subscription;            /* identifies the queue of src-exchange; 0: there is none */
    char *vhost, *name;               /* of the shovel, exchange or queue */
    char *upstream, *upstream_object; /* empty for a shovel */
    json_t *settings, *owner;
    json_t *former; /* earlier bindings of that queue (stored.h); may be NULL */
    char *problem;  /* why it does not run; NULL: it does */
};

/* Fills an empty map with struct shovel_spec. False: a cluster link holds them all, which can end without a
 * change of the topology. */
bool shovel_plan(struct server *s, struct map *ret);
bool shovel_plan_is_complete(const struct map *plan); /* false: there are too many links to list */
void shovel_plan_fini(struct map *plan);
void shovel_spec_fini(struct shovel_spec *spec);
/* The vhost of a URI that has none. */
struct slice shovel_default_vhost(const struct shovel_spec *spec);

#endif
