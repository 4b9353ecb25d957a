#include "cluster/topology/power_loss.h"

#include <stdio.h>

#include "base/features.h"
#include "cluster/topology/state_private.h"

enum { NAME_BYTES = sizeof(POWER_LOSS_SETTING) + 10 };

static const char *setting_of(uint32_t node, char name[NAME_BYTES])
{
    snprintf(name, NAME_BYTES, POWER_LOSS_SETTING "%u", node);
    return name;
}

static struct slice marks_of(const struct topology *v, uint32_t node)
{
    char name[NAME_BYTES];

    return topo_config(v, setting_of(node, name));
}

static bool is_marked(struct slice marks, uint32_t partition)
{
    return partition / 8 < marks.len && (marks.data[partition / 8] >> partition % 8 & 1) != 0;
}

static void store_marks(struct topo_state *s, uint32_t node, struct slice marks)
{
    char name[NAME_BYTES];
    struct slice key = slice_str(setting_of(node, name));

    while (marks.len > 0 && marks.data[marks.len - 1] == 0)
        marks.len--;
    if (marks.len > 0)
        topo_insert_config(s, &(struct topo_config_item){.name = key, .value = marks});
    else if (pmap_get(&s->v.configs, key) != NULL)
        topo_retire_object(s, pmap_remove(&s->v.configs, key, &s->retired.nodes));
}

bool topo_replica_lost_power(const struct topology *v, const struct topo_node *n, uint32_t partition)
{
    return v->level < PENDING_POWER_LOSS_LEVEL ? n->unclean : is_marked(marks_of(v, n->id), partition);
}

void topo_power_loss_record(struct topo_state *s, uint32_t node)
{
    const struct topo_partition *p;
    struct buf marks = {0};

    if (s->v.level < PENDING_POWER_LOSS_LEVEL)
        return;
    for (uint32_t i = 0; (p = topo_partition_at(&s->v, i)) != NULL; i++) {
        if (i % 8 == 0)
            buf_put_u8(&marks, 0);
        if (p->replica_count > 1 && topo_is_replica(p, node))
            marks.data[i / 8] |= (uint8_t)(1u << i % 8);
    }
    store_marks(s, node, buf_slice(&marks));
    buf_fini(&marks);
}

static void unmark(struct topo_state *s, uint32_t node, uint32_t partition)
{
    struct slice old = marks_of(&s->v, node);
    struct buf marks = {0};

    if (!is_marked(old, partition))
        return;
    buf_put_slice(&marks, old);
    marks.data[partition / 8] ^= (uint8_t)(1u << partition % 8);
    store_marks(s, node, buf_slice(&marks));
    buf_fini(&marks);
}

void topo_power_loss_update(struct topo_state *s, const struct topo_partition *old,
                            const struct topo_partition *next)
{
    struct topo_replica_set isr = topo_insync(next);
    /* Until then, the new leader may turn out to be corrupt, and the same majority must elect another. */
    bool commits = isr.count >= topo_partition_min_insync(&s->v, next);

    for (unsigned i = 0; i < (unsigned)old->replica_count + old->adding_count; i++) {
        uint32_t node = old->members[i];

        if (!topo_is_replica(next, node) || (commits && topo_set_has(&isr, node)))
            unmark(s, node, old->index);
    }
}

void topo_power_loss_forget(struct topo_state *s, uint32_t node)
{
    store_marks(s, node, SLICE_NONE);
}
