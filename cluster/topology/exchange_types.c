/* The table of exchange types, looked up by number and by name. */
#include "base/check.h"
#include "cluster/topology/topology.h"

static const struct {
    const char *name;
    uint32_t since;
} types[] = {
#define X(NAME, number, since_level, text) [number] = {text, since_level},
#include "cluster/topology/exchange_types.def"
#undef X
};

uint32_t topo_exchange_type_since(unsigned number)
{
    return number < ARRAY_LEN(types) ? types[number].since : 0;
}

const char *topo_exchange_type_name(enum topo_exchange_type type)
{
    return types[type].name;
}

bool topo_exchange_type_of(struct slice name, enum topo_exchange_type *ret)
{
    for (size_t i = 0; i < ARRAY_LEN(types); i++) {
        if (types[i].name != NULL && slice_eq(name, slice_str(types[i].name))) {
            *ret = (enum topo_exchange_type)i;
            return true;
        }
    }
    return false;
}
