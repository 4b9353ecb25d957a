#include "cluster/topology/image.h"

#include "cluster/topology/cluster_link.h"
#include "cluster/topology/orphaned_bindings.h"
#include "cluster/topology/settings.h"
#include "cluster/topology/slot_map.h"
#include "cluster/topology/state_private.h"

enum { END_KEY_BYTES = 17, END_PREFIX_BYTES = sizeof(LINK_END_SETTING) - 1 };

static void put_pair(struct buf *out, enum image_kind kind, struct slice key, struct slice value)
{
    buf_put_uvarint(out, key.len + 1);
    buf_put_u8(out, (uint8_t)kind);
    buf_put_slice(out, key);
    buf_put_lslice(out, value);
}

/* ---- definitions ---- */

struct encoder {
    const struct topology *view;
    enum image_kind kind;
    struct buf value, *out;
};

static void emit(struct encoder *e, enum image_kind kind, struct slice key)
{
    put_pair(e->out, kind, key, buf_slice(&e->value));
    buf_clear(&e->value);
}

static bool is_local(const struct encoder *e, struct slice key, const void *object)
{
    const struct topo_binding *binding = e->kind == IMAGE_BINDING ? object : NULL;
    const struct topo_queue *queue = e->kind == IMAGE_QUEUE ? object : NULL;

    if (binding != NULL && topo_binding_is_orphaned(e->view, binding))
        return true;
    if (binding != NULL && binding->kind == TOPO_TO_QUEUE)
        queue = topo_queue_by_id(e->view, binding->destination_id);
    return (queue != NULL && queue->exclusive) ||
           (e->kind == IMAGE_SETTING && !topo_setting_is_copied(e->view->level, key));
}

static bool encode_object(struct slice key, void *object, void *encoder)
{
    struct encoder *e = encoder;

    if (!is_local(e, key, object)) {
        topo_object_encode(e->kind, object, &e->value);
        emit(e, e->kind, key);
    }
    return true;
}

static void encode_partition(struct encoder *e, const struct topo_partition *p)
{
    uint8_t key[4];

    be32_put(key, p->index);
    buf_put_be32(&e->value, (uint32_t)p->epoch);
    buf_put_u8(&e->value, p->use);
    buf_put_u8(&e->value, p->factor);
    emit(e, IMAGE_PARTITION, slice_of(key, sizeof(key)));
}

void topo_image_definitions(const struct topology *v, struct buf *out)
{
    struct encoder e = {.view = v, .out = out};
    struct topology maps = *v;

    buf_put_be64(&e.value, v->next_id);
    buf_put_be64(&e.value, (uint64_t)v->next_producer_id);
    buf_put_be32(&e.value, v->defaults_level);
    emit(&e, IMAGE_COUNTERS, SLICE_NONE);
    for (uint32_t i = 0; topo_partition_at(v, i) != NULL; i++)
        encode_partition(&e, topo_partition_at(v, i));
    if (v->slots != NULL) {
        topo_slots_encode(v->slots, &e.value);
        emit(&e, IMAGE_SLOTS, SLICE_NONE);
    }
    for (e.kind = IMAGE_VHOST; e.kind <= IMAGE_SETTING; e.kind++)
        pmap_each_prefix(topo_object_map(&maps, e.kind), SLICE_NONE, encode_object, &e);
    buf_fini(&e.value);
}

/* ---- log positions ---- */

static struct slice end_key(const struct link_end *e, uint8_t key[END_KEY_BYTES])
{
    be32_put(key, e->partition);
    key[4] = e->kind;
    be64_put(key + 5, e->id);
    be32_put(key + 13, e->index);
    return slice_of(key, END_KEY_BYTES);
}

void link_end_put(struct buf *out, const struct link_end *e)
{
    uint8_t key[END_KEY_BYTES], value[4 * VARINT_MAX];
    size_t len = varint_put(value, e->start);

    len += varint_put(value + len, e->end);
    len += varint_put(value + len, e->epoch);
    len += varint_put(value + len, e->record_bytes);
    put_pair(out, IMAGE_END, end_key(e, key), slice_of(value, len));
}

void link_end_put_deletion(struct buf *out, const struct link_end *e)
{
    uint8_t key[END_KEY_BYTES];

    put_pair(out, IMAGE_END, end_key(e, key), SLICE_NONE);
}

static bool read_position(struct slice value, struct link_end *e)
{
    struct reader r = reader_of(value);

    e->start = reader_varint(&r);
    e->end = reader_varint(&r);
    e->epoch = (int32_t)reader_varint(&r);
    e->record_bytes = (uint32_t)reader_varint(&r);
    return !r.bad && e->start >= 0 && e->start <= e->end;
}

static bool read_end_key(struct slice bytes, struct link_end *ret)
{
    struct reader key = reader_of(bytes);

    if (reader_u8(&key) != IMAGE_END)
        return false;
    ret->partition = reader_be32(&key);
    ret->kind = reader_u8(&key);
    ret->id = reader_be64(&key);
    ret->index = reader_be32(&key);
    return !key.bad;
}

bool link_end_next(struct reader *pairs, struct link_end *ret)
{
    for (struct key_value p; sorted_pairs_next(pairs, &p);)
        if (read_end_key(p.key, ret) && read_position(p.value, ret))
            return true;
    return false;
}

bool link_end_next_deletion(struct reader *pairs, struct link_end *ret)
{
    for (struct key_value p; sorted_pairs_next(pairs, &p);)
        if (p.value.len == 0 && read_end_key(p.key, ret))
            return true;
    return false;
}

bool topo_link_end(const struct topology *v, struct link_end *e)
{
    uint8_t name[END_PREFIX_BYTES + END_KEY_BYTES] = LINK_END_SETTING;
    const struct topo_config_item *item;

    (void)end_key(e, name + END_PREFIX_BYTES);
    item = pmap_get(&v->configs, slice_of(name, sizeof(name)));
    return item != NULL && read_position(item->value, e);
}

static bool put_stored_end(struct slice name, void *item, void *out)
{
    put_pair(out, IMAGE_END, slice_of(name.data + END_PREFIX_BYTES, name.len - END_PREFIX_BYTES),
             ((const struct topo_config_item *)item)->value);
    return true;
}

void topo_image_ends(const struct topology *v, struct buf *out)
{
    pmap_each_prefix(&v->configs, SLICE_LIT(LINK_END_SETTING), put_stored_end, out);
}

void topo_link_ends_of(const struct topology *v, uint32_t partition, struct buf *out)
{
    uint8_t prefix[END_PREFIX_BYTES + 4] = LINK_END_SETTING;

    be32_put(prefix + END_PREFIX_BYTES, partition);
    pmap_each_prefix(&v->configs, slice_of(prefix, sizeof(prefix)), put_stored_end, out);
}
