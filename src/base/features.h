/* Feature levels (rule 10): a node uses a feature only when the whole cluster has reached its level. */
#ifndef GM_BASE_FEATURES_H
#define GM_BASE_FEATURES_H

enum {
#define X(name, level) name = (level),
#include "base/features.def"
#undef X
};

#endif
