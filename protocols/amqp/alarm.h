/* A node that is short of disk or memory refuses publishes, also those that came through other nodes.
 * So publishers of the whole cluster are told connection.blocked, as in RabbitMQ.
 *
 * While an alarm lasts, its node tells all others twice a second (AMQP_ALARM: a byte, bit n for alarm
 * n). They believe it for two seconds, so that the alarm of a node that dies ends by itself. */
#ifndef GM_AMQP_ALARM_H
#define GM_AMQP_ALARM_H

#include "protocols/amqp/session.h"

enum amqp_alarm { AMQP_ALARM_DISK, AMQP_ALARM_MEMORY, AMQP_ALARMS };

struct amqp_alarms *amqp_alarms_new(struct amqp_front *f); /* before bus_start; mem_free frees it */
void amqp_alarms_stop(struct amqp_alarms *a);              /* on the data worker */
/* On this node or another one. Any worker. */
bool amqp_alarm_is_on(struct amqp_worker *aw, enum amqp_alarm alarm, uint64_t now_us);

#endif
