#include "cluster/topology/orphaned_bindings.h"

#include "base/mem.h"
#include "cluster/topology/state_private.h"

enum { KEY_BYTES = 9 };

void topo_count_binding(struct topo_state *s, const struct topo_binding *b, int change)
{
    uint8_t space[8];
    struct slice key = topo_key_id(space, b->source_id);
    int64_t *count = pmap_get(&s->binding_counts, key);

    if (count == NULL) {
        count = mem_zalloc(sizeof(*count));
        pmap_put(&s->binding_counts, key, count, &s->retired.nodes);
    }
    *count += change;
    CHECK(*count >= 0);
    if (*count == 0)
        mem_free(pmap_remove(&s->binding_counts, key, &s->retired.nodes));
}

bool topo_exchange_has_bindings(const struct topo_state *s, uint64_t id)
{
    uint8_t key[8];

    return pmap_get(&s->binding_counts, topo_key_id(key, id)) != NULL;
}

static struct slice endpoint_key(uint8_t key[KEY_BYTES], enum topo_binding_kind kind, uint64_t id)
{
    key[0] = (uint8_t)kind;
    be64_put(key + 1, id);
    return slice_of(key, KEY_BYTES);
}

void topo_orphan_bindings_of(struct topo_state *s, enum topo_binding_kind kind, uint64_t id)
{
    static char present;
    uint8_t key[KEY_BYTES];

    pmap_put(&s->v.deleted_endpoints, endpoint_key(key, kind, id), &present, &s->retired.nodes);
}

static bool is_deleted(const struct topology *v, enum topo_binding_kind kind, uint64_t id)
{
    uint8_t key[KEY_BYTES];

    return pmap_get(&v->deleted_endpoints, endpoint_key(key, kind, id)) != NULL;
}

bool topo_binding_is_orphaned(const struct topology *v, const struct topo_binding *b)
{
    return is_deleted(v, b->kind, b->destination_id) || is_deleted(v, TOPO_TO_EXCHANGE, b->source_id);
}

bool orphan_filter_visit(const struct topo_binding *b, void *filter)
{
    const struct orphan_filter *f = filter;

    return topo_binding_is_orphaned(f->view, b) || f->fn(b, f->arg);
}

static bool take_first(const struct topo_binding *b, void *arg)
{
    *(const struct topo_binding **)arg = b;
    return false;
}

static const struct topo_binding *first_orphan_of(const struct topology *v, enum topo_binding_kind kind,
                                                  uint64_t id)
{
    const struct topo_binding *first = NULL;
    struct topology unfiltered = *v;

    CHECK(kind == TOPO_TO_QUEUE ? topo_queue_by_id(v, id) == NULL : topo_exchange_by_id(v, id) == NULL);
    unfiltered.deleted_endpoints = (struct pmap){0};
    topo_bindings_to(&unfiltered, kind, id, take_first, (void *)&first);
    if (first == NULL && kind == TOPO_TO_EXCHANGE)
        topo_match_all(&unfiltered, id, take_first, (void *)&first);
    return first;
}

bool topo_free_orphans(struct topo_state *s, uint64_t max)
{
    struct slice found;
    void *value;

    if (s->v.deleted_endpoints.root == NULL)
        return false;
    pmap_batch_begin(&s->retired.nodes);
    for (; max > 0 && pmap_seek(&s->v.deleted_endpoints, SLICE_LIT(""), &found, &value); max--) {
        enum topo_binding_kind kind = (enum topo_binding_kind)found.data[0];
        uint64_t id = be64_get(found.data + 1);
        const struct topo_binding *b = first_orphan_of(&s->v, kind, id);
        uint8_t key[KEY_BYTES];

        if (b != NULL)
            topo_unlink_binding(s, b);
        else
            topo_map_remove(s, &s->v.deleted_endpoints, endpoint_key(key, kind, id));
    }
    pmap_batch_end(&s->retired.nodes);
    return true;
}
