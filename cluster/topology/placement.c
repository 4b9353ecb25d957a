#include "cluster/topology/placement.h"

#include "base/check.h"
#include "cluster/topology/redis_stream_topic.h"

void topo_cmd_add_placement(struct buf *out, const struct topo_placement *p)
{
    buf_put_u8(out, p->factor);
    buf_put_be32(out, p->dedicated_max);
    buf_put_lslice(out, p->lists);
}

void topo_cmd_add_locator(struct buf *out, enum topo_locator locator, uint32_t node)
{
    if (locator == TOPO_LOCATOR_HASH)
        return;
    buf_put_u8(out, (uint8_t)locator);
    buf_put_be32(out, node);
}

const char *topo_partition_use_name(const struct topo_partition *p)
{
    static const char *const names[] = {"general", "dedicated", "pooled", "free"};

    return names[p->use];
}

unsigned topo_topic_own_factor(const struct topology *v, const struct topo_topic *t)
{
    const struct topo_partition *p = t->homes.len == 0 ? NULL : topo_partition_at(v, topo_topic_home(t, 0));

    return p == NULL ? 0 : p->factor;
}

unsigned topo_highest_own_factor(const struct topology *v)
{
    const struct topo_partition *p;
    unsigned factor = 0;

    for (uint32_t i = 0; (p = topo_partition_at(v, i)) != NULL; i++)
        if (p->use != TOPO_USE_FREE)
            factor = MAX_OF(factor, (unsigned)p->factor);
    return factor;
}
