/* See offsets_topic_diff.h. */
#include "protocols/kafka/coordinator/offsets_topic_diff.h"

#include "base/hash.h"
#include "base/mem.h"
#include "protocols/kafka/coordinator/offsets_topic_records.h"

enum { GROUP_VALUE_MAX = 1 << 20 };

struct entry {
    uint64_t hash;
    uint64_t seen; /* the last comparison that found the key */
};

/* Returns whether the key had a different value. */
static bool update(struct offsets_diff *d, struct slice key, struct slice value)
{
    struct entry *e = pmap_get(&d->latest, key);
    struct pmap_retired retired = {0};
    bool changed = (e == NULL) != (value.len == 0);

    if (value.len != 0) {
        uint64_t hash = hash_bytes(value.data, value.len);

        if (e == NULL) {
            e = mem_zalloc(sizeof(*e));
            (void)pmap_put(&d->latest, key, e, &retired);
        }
        changed |= e->hash != hash;
        *e = (struct entry){hash, d->comparisons};
    } else if (e != NULL) {
        mem_free(pmap_remove(&d->latest, key, &retired));
    }
    pmap_retired_free(&retired);
    return changed;
}

void offsets_diff_load(struct offsets_diff *d, struct slice key, struct slice value)
{
    (void)update(d, key, value);
}

static void add_if_changed(struct offsets_diff *d, struct slice key, struct slice value)
{
    if (!update(d, key, value))
        return;
    buf_put_lslice(&d->records, key);
    buf_put_lslice(&d->records, value);
}

struct comparison {
    struct offsets_diff *diff;
    struct slice group;
    struct buf key, value;
    struct buf deleted; /* lslice keys */
};

static void compare_offset(struct slice topic, uint32_t index, const struct group_offset *o, void *arg)
{
    struct comparison *c = arg;

    add_if_changed(c->diff, offsets_record_commit_key(&c->key, c->group, topic, index),
                   offsets_record_commit_value(&c->value, o));
}

static bool collect_deleted(struct slice key, void *value, void *arg)
{
    const struct entry *e = value;
    struct comparison *c = arg;

    if (e->seen != c->diff->comparisons)
        buf_put_lslice(&c->deleted, key);
    return true;
}

/* As in Kafka, the previous generation remains during a rebalance. */
static void compare_metadata(struct comparison *c, const struct group *g)
{
    struct slice value = SLICE_NONE;

    if (g != NULL && (g->state == GROUP_PREPARING || g->state == GROUP_COMPLETING))
        return;
    if (g != NULL && g->consumers == NULL && g->protocol_type != NULL)
        value = offsets_record_group_value(&c->value, g);
    add_if_changed(c->diff, offsets_record_group_key(&c->key, c->group),
                   value.len > GROUP_VALUE_MAX ? SLICE_NONE : value);
}

void offsets_diff_group(struct offsets_diff *d, struct kv_ctx *kv, struct slice id, const struct group *g)
{
    struct comparison c = {.diff = d, .group = id};

    if (id.len > INT16_MAX) /* does not fit into a key */
        return;
    d->comparisons++;
    group_offset_each(kv, id, compare_offset, &c);
    (void)pmap_each_prefix(&d->latest, offsets_record_commit_prefix(&c.key, id), collect_deleted, &c);
    for (struct reader r = reader_of(buf_slice(&c.deleted)); reader_left(&r) != 0;)
        add_if_changed(d, reader_lslice(&r), SLICE_NONE);
    compare_metadata(&c, g);
    buf_fini(&c.key);
    buf_fini(&c.value);
    buf_fini(&c.deleted);
}

static bool free_entry(struct slice key, void *value, void *arg)
{
    (void)key;
    (void)arg;
    mem_free(value);
    return true;
}

void offsets_diff_fini(struct offsets_diff *d)
{
    (void)pmap_each_prefix(&d->latest, SLICE_NONE, free_entry, NULL);
    pmap_free(&d->latest);
    buf_fini(&d->records);
    *d = (struct offsets_diff){0};
}
