/* Creates topics as a side effect of a request. On the connection's worker. */
#ifndef GM_KAFKA_AUTO_CREATE_H
#define GM_KAFKA_AUTO_CREATE_H

#include "protocols/kafka/session.h"

struct auto_create;

/* Proposes a copy of the command. *all is NULL at a request's first call. The handler must then return
 * KAFKA_RETRY, and runs again when all commands have succeeded or failed. */
void kafka_auto_create(struct kafka_session *s, struct auto_create **all, struct slice command);

#endif
