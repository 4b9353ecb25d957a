#include "cluster/topology/settings.h"

#include "base/features.h"
#include "base/mem.h"
#include "cluster/topology/state_private.h"

enum { ALWAYS = 0, NEVER = INT32_MAX }; /* as feature levels */

static const struct family {
    const char *prefix;
    size_t prefix_len;
    uint32_t copied_since, owned_since;
    bool is_kept;
} families[] = {
#define X(prefix, copied, kept, owned) {prefix, sizeof(prefix) - 1, copied, owned, kept},
#include "cluster/topology/settings.def"
#undef X
};

static const struct family without_row = {"", 0, ALWAYS, NEVER, true};

static const struct family *family_of(struct slice name)
{
    const struct family *best = &without_row;

    for (const struct family *f = families; f < families + ARRAY_LEN(families); f++)
        if (f->prefix_len > best->prefix_len && slice_begins_with(name, slice_of(f->prefix, f->prefix_len)))
            best = f;
    return best;
}

bool topo_setting_has_row(struct slice name)
{
    return family_of(name) != &without_row;
}

bool topo_setting_is_copied(uint32_t level, struct slice name)
{
    return level >= family_of(name)->copied_since;
}

static bool remove_unless_kept(struct slice name, void *item, void *state)
{
    struct topo_state *s = state;

    if (family_of(name)->is_kept)
        return true;
    topo_add_change(s, TOPO_CONFIG_CHANGED, name);
    topo_map_remove(s, &s->v.configs, name);
    topo_retire_object(s, item);
    return true;
}

#define X(prefix, copied, kept, owned)                                                                       \
    static_assert((int)(owned) == NEVER || ((int)(copied) == NEVER && !(kept)),                              \
                  prefix ": node ids mean nothing in another cluster");
#include "cluster/topology/settings.def"
#undef X

static void remove_owned(struct topo_state *s, const struct family *f, uint32_t node)
{
    const struct pmap settings = s->v.configs; /* retired nodes stay readable */
    char *below = mem_printf("%s%u.", f->prefix, node);
    struct slice name = slice_of(below, strlen(below) - 1);
    void *item = pmap_get(&settings, name);

    pmap_each_prefix(&settings, slice_str(below), remove_unless_kept, s);
    if (item != NULL)
        (void)remove_unless_kept(name, item, s);
    mem_free(below);
}

void topo_remove_settings_of_node(struct topo_state *s, uint32_t node)
{
    for (const struct family *f = families; f < families + ARRAY_LEN(families); f++)
        if (s->v.level >= f->owned_since)
            remove_owned(s, f, node);
}

void topo_remove_settings_at_restore(struct topo_state *s)
{
    const struct pmap settings = s->v.configs; /* retired nodes stay readable */

    pmap_each_prefix(&settings, SLICE_NONE, remove_unless_kept, s);
}
