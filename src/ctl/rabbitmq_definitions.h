/* gomsgctl definitions export and import: RabbitMQ's file of users, vhosts, queues and the like. */
#ifndef GM_CTL_RABBITMQ_DEFINITIONS_H
#define GM_CTL_RABBITMQ_DEFINITIONS_H

#include "ctl/command_line.h"

/* argv: "definitions", "export" or "import", the file ("-": standard output or input), and maybe a
 * vhost. Returns the exit code. */
int definitions_main(const struct ctl_options *o, int argc, char **argv);

#endif
