/* Lists the stored topic and broker configs that have no effect (base/no_effect.h). Any thread. */
#ifndef GM_KAFKA_CONFIGS_WITHOUT_EFFECT_H
#define GM_KAFKA_CONFIGS_WITHOUT_EFFECT_H

#include "base/no_effect.h"
#include "cluster/topology/topology.h"

void kafka_find_no_effect(const struct topology *v, struct no_effect_report *r);

#endif
