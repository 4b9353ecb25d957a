/* Feature levels (rule 10): a node uses a feature only when the whole cluster has reached its level. */
#ifndef GM_BASE_FEATURES_H
#define GM_BASE_FEATURES_H

/* The level of the previous release. No node serves below it (cluster/topology/upgrade.h). */
#define FEATURE_LEVEL_MIN 14

enum {
#define X(name, level) name = (level),
#include "base/features.def"
#undef X
};

#endif
