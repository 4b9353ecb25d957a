/* Publishes which of this node's Redis ports are bound to which database (database_ports_setting), so that a
 * redirect or a slot map leads a client to a port with the same database. */
#ifndef GM_SERVER_DATABASE_PORTS_H
#define GM_SERVER_DATABASE_PORTS_H

#include "server/node_setting.h"

struct server;

/* Call periodically, as node_setting_publish, once the listeners are open. */
void database_ports_publish(struct server *s, struct node_setting *setting);

#endif
