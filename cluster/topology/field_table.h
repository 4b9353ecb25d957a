/* Reads AMQP field tables with RabbitMQ's types, for this layer, which cannot include protocols/amqp/table.h.
 * Pure; any thread. */
#ifndef GM_CLUSTER_TOPOLOGY_FIELD_TABLE_H
#define GM_CLUSTER_TOPOLOGY_FIELD_TABLE_H

#include "base/buf.h"

/* Its slices are borrowed. */
struct topo_field {
    struct slice name;
    uint8_t type;
    struct slice bytes; /* of a string, an array or a table; otherwise SLICE_NONE */
    uint64_t number; /* of a boolean or an integer, the integer part of a float, or the digits of a decimal */
};

/* Returns false at the end of the table, and at a malformed field. */
bool topo_field_next(struct reader *r, struct topo_field *ret);
/* Returns the first field with this name, or a zeroed one. */
struct topo_field topo_field_find(struct slice table, const char *name);

#endif
