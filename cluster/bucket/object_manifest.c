#include "cluster/bucket/object_manifest.h"

#include <inttypes.h>

#include "base/clock.h"
#include "base/crc32c.h"
#include "base/err.h"
#include "base/map.h"

#define MANIFEST_MAGIC 0x474d4d31u

enum { MANIFEST_BYTES_MAX = 1 << 30, CORRUPT_TRIES = 3 };

void object_rows_encode(const struct tier_object *items, size_t count, struct buf *out)
{
    for (size_t i = 0; i < count; i++) {
        const struct tier_object *o = &items[i];
        const uint64_t numbers[] = {o->sequence,       o->id,
                                    o->previous,       (uint64_t)o->base,
                                    (uint64_t)o->next, (uint64_t)o->max_timestamp};

        for (size_t k = 0; k < ARRAY_LEN(numbers); k++)
            buf_put_be64(out, numbers[k]);
        buf_put_be32(out, o->bytes);
        buf_put_be32(out, o->crc);
        buf_put_u8(out, o->blocks);
        buf_put_u8(out, o->owner);
    }
}

bool object_rows_decode(struct slice rows, struct tier_objects *out)
{
    for (struct reader r = reader_of(rows); reader_left(&r) != 0;) {
        struct tier_object o = {.sequence = reader_be64(&r)};

        o.id = reader_be64(&r);
        o.previous = reader_be64(&r);
        o.base = (int64_t)reader_be64(&r);
        o.end = o.next = (int64_t)reader_be64(&r);
        o.max_timestamp = (int64_t)reader_be64(&r);
        o.bytes = reader_be32(&r);
        o.crc = reader_be32(&r);
        o.blocks = reader_u8(&r);
        o.owner = reader_u8(&r);
        if (r.bad || !object_is_plausible(&o))
            return false;
        tier_objects_add(out, &o);
    }
    return true;
}

const char *object_manifest_key(uint64_t generation, uint64_t id, struct buf *out)
{
    buf_clear(out);
    buf_printf(out, "tiering/manifests/%016" PRIx64 "/", generation);
    if (id != 0)
        buf_printf(out, "%016" PRIx64, id);
    return s3_text(out);
}

/* ---- reading ---- */

static bool decode(struct slice in, uint64_t id, struct tier_objects *rows, struct buf *producers)
{
    struct reader r = reader_of(in);
    bool valid = reader_be32(&r) == MANIFEST_MAGIC;
    struct slice encoded = reader_lslice(&r), state = reader_lslice(&r);

    if (!valid || r.bad || reader_left(&r) != 4 || reader_be32(&r) != crc32c(0, in.data, in.len - 4) ||
        !object_rows_decode(encoded, rows) || rows->count == 0 || rows->items[rows->count - 1].id != id) {
        tier_objects_fini(rows);
        return false;
    }
    if (producers != NULL)
        buf_put_slice(producers, state);
    return true;
}

/* A missing or corrupt manifest gives no rows, because the names of the objects still link them. */
static int read_manifest(struct s3 *s3, const struct tier_state *state, uint64_t id,
                         struct tier_objects *rows, struct buf *producers, struct buf *why)
{
    struct buf key = {0}, bytes = {0};
    size_t why_len = why->len;
    int err = 0;

    *rows = (struct tier_objects){0};
    for (unsigned i = 0; i < CORRUPT_TRIES && id != 0 && err == 0; i++) {
        err =
            s3_get_all(s3, object_manifest_key(state->generation, id, &key), MANIFEST_BYTES_MAX, &bytes, why);
        if (err == 0 && decode(buf_slice(&bytes), id, rows, producers))
            break;
    }
    buf_fini(&key);
    buf_fini(&bytes);
    if (err != ERR_NOT_FOUND)
        return err;
    why->len = why_len;
    return 0;
}

int object_manifest_producers(struct s3 *s3, const struct tier_state *state, struct buf *ret, struct buf *why)
{
    struct tier_objects rows;
    int err = read_manifest(s3, state, state->last_object, &rows, ret, why);

    if (rows.count != 0 && rows.items[rows.count - 1].next != state->end) /* it was truncated */
        buf_clear(ret);
    tier_objects_fini(&rows);
    return err;
}

/* ---- writing ---- */

/* Puts those of `older` that end after `start` before the rows, and frees it. */
static void prepend(struct tier_objects *rows, struct tier_objects *older, int64_t start)
{
    struct tier_objects all = {0};

    for (size_t i = 0; i < older->count; i++)
        if (all.count != 0 || older->items[i].next > start)
            tier_objects_add(&all, &older->items[i]);
    for (size_t i = 0; i < rows->count; i++)
        tier_objects_add(&all, &rows->items[i]);
    tier_objects_fini(older);
    tier_objects_fini(rows);
    *rows = all;
}

static int add_older_rows(struct s3 *s3, const struct tier_state *state, struct tier_objects *rows,
                          void (*earlier)(struct tier_objects *out, void *arg), void *arg, struct buf *why)
{
    for (size_t count = 0; count != rows->count && rows->items[0].base > state->start;) {
        struct tier_objects older;
        int err = read_manifest(s3, state, rows->items[0].previous, &older, NULL, why);

        if (err != 0 || older.count > rows->count) {
            tier_objects_fini(&older);
            return err;
        }
        count = rows->count;
        if (older.count == 0) {
            earlier(&older, arg);
            while (older.count != 0 && older.items[older.count - 1].sequence >= rows->items[0].sequence)
                older.count--;
        }
        prepend(rows, &older, state->start);
    }
    return 0;
}

int object_manifest_write(struct s3 *s3, const struct tier_state *state, const struct tier_object *o,
                          void (*earlier)(struct tier_objects *out, void *arg), void *arg,
                          struct slice producers, struct buf *why)
{
    struct buf encoded = {0}, body = {0}, key = {0};
    struct tier_objects rows = {0};
    int err;

    tier_objects_add(&rows, o);
    err = add_older_rows(s3, state, &rows, earlier, arg, why);
    object_rows_encode(rows.items, rows.count, &encoded);
    buf_put_be32(&body, MANIFEST_MAGIC);
    buf_put_lslice(&body, buf_slice(&encoded));
    buf_put_lslice(&body, producers);
    buf_put_be32(&body, crc32c(0, body.data, body.len));
    if (err == 0)
        err = s3_put(s3, object_manifest_key(state->generation, o->id, &key), buf_slice(&body), why);
    tier_objects_fini(&rows);
    buf_fini(&encoded);
    buf_fini(&body);
    buf_fini(&key);
    return err;
}

/* ---- the catalog ---- */

struct listing {
    struct tier_objects *objects;
    uint8_t owner;
};

static void add_listed(const struct s3_entry *e, void *listing)
{
    struct listing *l = listing;
    struct tier_object o;

    if (object_parse_name(e->name, e->bytes, &o)) {
        o.owner = l->owner;
        o.uploaded_ms = e->modified_s > 0 ? e->modified_s * 1000 : clock_wall_ms();
        tier_objects_add(l->objects, &o);
    }
}

int objects_list(struct s3 *s3, const struct tier_place *p, struct tier_objects *ret, struct buf *why)
{
    struct listing l = {.objects = ret};
    struct buf key = {0};
    int err = 0;

    for (; l.owner < p->state->owner_count && err == 0; l.owner++)
        err = s3_list(s3, object_key(p, l.owner, NULL, &key), add_listed, &l, why);
    buf_fini(&key);
    return err;
}

struct position {
    struct map_slot slot;
    size_t index;
};

static void merge_rows(struct tier_objects *known, const struct map *listed, const struct tier_objects *rows)
{
    for (size_t i = 0; i < rows->count; i++) {
        const struct position *at = map_lookup(listed, rows->items[i].id);
        struct tier_object row = rows->items[i];

        if (at == NULL) {
            row.missing = true;
            tier_objects_add(known, &row);
        } else {
            known->items[at->index].crc = row.crc;
            known->items[at->index].missing = known->items[at->index].bytes != row.bytes;
        }
    }
}

static int add_manifests(struct s3 *s3, const struct tier_state *state, struct tier_objects *known,
                         struct buf *why)
{
    uint64_t id = state->start < state->end ? state->last_object : 0, sequence = UINT64_MAX;
    struct map listed = {0};
    int err = 0;

    for (size_t i = 0; i < known->count; i++)
        ((struct position *)map_insert(&listed, known->items[i].id, sizeof(struct position)))->index = i;
    while (id != 0) {
        struct tier_objects rows;

        err = read_manifest(s3, state, id, &rows, NULL, why);
        merge_rows(known, &listed, &rows);
        id = 0;
        if (rows.count != 0 && rows.items[0].base > state->start && rows.items[0].sequence < sequence) {
            id = rows.items[0].previous;
            sequence = rows.items[0].sequence;
        }
        tier_objects_fini(&rows);
    }
    map_fini(&listed);
    return err;
}

int catalog_load(struct s3 *s3, const struct tier_place *p, struct catalog *ret, struct buf *why)
{
    struct tier_objects known = {0};
    int err = objects_list(s3, p, &known, why);

    if (err == 0)
        err = add_manifests(s3, p->state, &known, why);
    if (err == 0)
        catalog_init(ret, p->state, &known);
    tier_objects_fini(&known);
    return err;
}

int catalog_check(const struct catalog *c, const struct tier_place *p, int64_t from, int64_t to,
                  struct buf *why)
{
    int64_t gap_end = catalog_gap_end(c, MAX_OF(from, c->start), to);

    if (gap_end < 0)
        return 0;
    buf_printf(
        why,
        "the bucket lacks records of partition %u of topic %.*s; check s3.bucket and s3.prefix, restore the "
        "objects, or give them up with DeleteRecords before offset %" PRId64,
        p->index, (int)p->topic.len, (const char *)p->topic.data, gap_end);
    return ERR_NOT_FOUND;
}
