#include "cluster/topology/replica_marks.h"

#include <stdio.h>

#include "cluster/topology/state_private.h"

enum { NAME_BYTES = 48 };

static const char *setting_of(const char *prefix, uint32_t node, char name[NAME_BYTES])
{
    CHECK(snprintf(name, NAME_BYTES, "%s%u", prefix, node) < NAME_BYTES);
    return name;
}

static struct slice load(const struct topology *v, const char *prefix, uint32_t node)
{
    char name[NAME_BYTES];

    return topo_config(v, setting_of(prefix, node, name));
}

static void store(struct topo_state *s, const char *prefix, uint32_t node, struct slice marks)
{
    char name[NAME_BYTES];
    struct slice key = slice_str(setting_of(prefix, node, name));

    while (marks.len > 0 && marks.data[marks.len - 1] == 0)
        marks.len--;
    if (marks.len > 0)
        topo_insert_config(s, &(struct topo_config_item){.name = key, .value = marks});
    else if (pmap_get(&s->v.configs, key) != NULL)
        topo_retire_object(s, pmap_remove(&s->v.configs, key, &s->retired.nodes));
}

bool topo_marks_has(const struct topology *v, const char *prefix, uint32_t node, uint32_t partition)
{
    struct slice marks = load(v, prefix, node);

    return partition / 8 < marks.len && (marks.data[partition / 8] >> partition % 8 & 1) != 0;
}

void topo_marks_set(struct topo_state *s, const char *prefix, uint32_t node,
                    bool (*is_marked)(const struct topo_partition *p, uint32_t node))
{
    const struct topo_partition *p;
    struct buf marks = {0};

    for (uint32_t i = 0; (p = topo_partition_at(&s->v, i)) != NULL; i++) {
        if (i % 8 == 0)
            buf_put_u8(&marks, 0);
        if (is_marked(p, node))
            marks.data[i / 8] |= (uint8_t)(1u << i % 8);
    }
    store(s, prefix, node, buf_slice(&marks));
    buf_fini(&marks);
}

void topo_marks_remove(struct topo_state *s, const char *prefix, uint32_t node, uint32_t partition)
{
    struct buf marks = {0};

    if (!topo_marks_has(&s->v, prefix, node, partition))
        return;
    buf_put_slice(&marks, load(&s->v, prefix, node));
    marks.data[partition / 8] ^= (uint8_t)(1u << partition % 8);
    store(s, prefix, node, buf_slice(&marks));
    buf_fini(&marks);
}
