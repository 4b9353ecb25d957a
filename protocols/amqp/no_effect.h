/* Finds the arguments, policy keys and parameters that are accepted and have no effect. */
#ifndef GM_AMQP_NO_EFFECT_H
#define GM_AMQP_NO_EFFECT_H

#include "base/no_effect.h"
#include "cluster/topology/topology.h"

void amqp_find_no_effect(const struct topology *v, struct no_effect_report *r);
/* Consumer arguments are not stored, so they are logged at once. */
void amqp_log_no_effect_of_consumer(const struct topo_queue *q, struct slice arguments);

#endif
