/* `gomsgctl import rabbitmq` and `export rabbitmq`: migrates definitions and messages between this cluster
 * and a running RabbitMQ. Single-threaded. */
#ifndef GM_CTL_MIGRATE_RABBITMQ_RABBITMQ_MIGRATE_H
#define GM_CTL_MIGRATE_RABBITMQ_RABBITMQ_MIGRATE_H

#include "ctl/command_line.h"
#include "ctl/verbs.h"

int rabbit_main(const struct ctl_line *l, const struct verb *v); /* returns the exit code */

#endif
