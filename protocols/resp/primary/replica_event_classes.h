/* The primary must log the keyspace events that any replica publishes (kv/replica_events.h). Each node therefore
 * keeps its notify-keyspace-events in the topology. */
#ifndef GM_RESP_PRIMARY_REPLICA_EVENT_CLASSES_H
#define GM_RESP_PRIMARY_REPLICA_EVENT_CLASSES_H

#include "protocols/resp/exec.h"

/* Reads the classes of all nodes. Any thread. */
void replica_event_classes_adopt(struct resp_front *f);
/* Stores this node's classes if they have changed. Periodically, on the first worker. */
void replica_event_classes_maintain(struct resp_front *f);
/* After CONFIG SET. True: it replies when the primary has the classes, or cannot be reached. */
bool replica_event_classes_await(struct exec *x);

#endif
