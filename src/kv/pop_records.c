#include "kv/pop_records.h"

#include "base/mem.h"
#include "kv/state.h"

enum { SCAN_RECORDS = 256, FIXED_BYTES_MAX = 4 * VARINT_MAX + 2 };

/* A copy for lookups that do not count as a use of the key. */
static struct kv_ctx context_in(const struct kv_ctx *c, uint32_t db)
{
    struct kv_ctx copy = *c;

    copy.db = db;
    copy.uses = KV_USES_UNTOLD;
    return copy;
}

/* ---- ids ---- */

struct slice pop_id_encode(struct pop_id id, uint8_t bytes[POP_ID_BYTES])
{
    be64_put(bytes, id.origin);
    be64_put(bytes + 8, id.number);
    be32_put(bytes + 16, id.node);
    return slice_of(bytes, POP_ID_BYTES);
}

void pop_id_put(struct buf *out, struct pop_id id)
{
    uint8_t bytes[POP_ID_BYTES];

    buf_put_slice(out, pop_id_encode(id, bytes));
}

struct pop_id pop_id_read(struct reader *r)
{
    struct pop_id id;

    id.origin = reader_be64(r);
    id.number = reader_be64(r);
    id.node = reader_be32(r);
    return id;
}

/* ---- adding ---- */

struct encoder {
    struct buf *out; /* NULL: only the size is wanted */
    size_t size;
    uint64_t left;
};

static void encode_part(struct encoder *e, struct slice part)
{
    e->size += kv_lslice_size(part);
    if (e->out != NULL)
        buf_put_lslice(e->out, part);
}

static bool encode_list_element(uint64_t place, struct slice value, void *arg)
{
    struct encoder *e = arg;

    (void)place;
    encode_part(e, value);
    return --e->left != 0;
}

static void encode_scored_member(struct slice member, double score, void *arg)
{
    uint8_t bits[8];

    encode_part(arg, member);
    encode_part(arg, zset_score_bytes(score, bits));
}

/* Returns their size. */
static size_t encode_elements(const struct kv_ctx *c, const struct kv_pop *pop, struct buf *out)
{
    struct kv_ctx keys = context_in(c, c->db);
    struct encoder e = {.out = out, .left = pop->count};
    uint64_t len;

    CHECK(pop->count != 0);
    if (pop->type == KV_LIST) {
        CHECK(kv_list_walk(&keys, pop->key, pop->end, encode_list_element, &e) == 0 && e.left == 0);
    } else if (pop->type == KV_ZSET) {
        CHECK(kv_elements_len(&keys, pop->key, KV_ZSET, &len) == 0 && len >= pop->count);
        kv_zset_walk(&keys, pop->key, pop->end == KV_HEAD ? 0 : len - 1, pop->count, pop->end == KV_TAIL,
                     encode_scored_member, &e);
    } else {
        for (struct reader r = reader_of(pop->members); reader_left(&r) != 0;)
            encode_part(&e, reader_lslice(&r));
    }
    return e.size;
}

size_t kv_pop_record_size(const struct kv_ctx *c, const struct kv_pop *pop)
{
    return FIXED_BYTES_MAX + pop->key.len + encode_elements(c, pop, NULL);
}

int kv_pop_record_put(const struct kv_ctx *c, struct pop_id id, struct slice value)
{
    struct kv_ctx internal = context_in(c, KV_DB_INTERNAL);
    uint8_t bytes[POP_ID_BYTES];
    uint64_t added;

    return kv_hash_set(&internal, KV_POP_RECORDS_KEY, (struct slice[]){pop_id_encode(id, bytes), value}, 1,
                       &added);
}

int kv_pop_record_add(const struct kv_ctx *c, struct pop_id id, const struct kv_pop *pop)
{
    struct kv_ctx keys = context_in(c, c->db);
    int64_t expire_at = kv_key_expire_time(&keys, pop->key);
    struct buf value = {0};
    int err;

    buf_put_uvarint(&value, c->db);
    buf_put_u8(&value, (uint8_t)pop->type);
    buf_put_u8(&value, (uint8_t)pop->end);
    buf_put_varint(&value, expire_at < 0 ? 0 : expire_at);
    buf_put_varint(&value, c->now_ms);
    buf_put_lslice(&value, pop->key);
    (void)encode_elements(c, pop, &value);
    err = kv_pop_record_put(c, id, buf_slice(&value));
    buf_fini(&value);
    return err;
}

/* ---- reading ---- */

bool kv_pop_record_get(const struct kv_ctx *c, struct pop_id id, struct slice *ret_value)
{
    struct kv_ctx internal = context_in(c, KV_DB_INTERNAL);
    uint8_t bytes[POP_ID_BYTES];

    return kv_hash_get(&internal, KV_POP_RECORDS_KEY, pop_id_encode(id, bytes), ret_value) == 0;
}

bool pop_record_decode(struct slice value, struct pop_record *ret)
{
    struct reader r = reader_of(value);
    uint64_t db = reader_uvarint(&r);
    uint8_t type = reader_u8(&r), end = reader_u8(&r);

    if (db >= KV_DATABASES || (type != KV_LIST && type != KV_SET && type != KV_ZSET) || end > KV_TAIL)
        return false;
    *ret = (struct pop_record){.db = (uint32_t)db, .type = (enum kv_type)type, .end = (enum kv_end)end};
    ret->expire_at = reader_varint(&r);
    ret->time_ms = reader_varint(&r);
    ret->key = reader_lslice(&r);
    ret->elements = slice_of(r.p, reader_left(&r));
    for (; !r.bad && reader_left(&r) != 0; ret->count++) {
        (void)reader_lslice(&r);
        if (type == KV_ZSET && !zset_score_ok(reader_lslice(&r)))
            return false;
    }
    return !r.bad && ret->count != 0;
}

struct selection {
    uint32_t dbs[2]; /* KV_DB_ANY matches all */
    struct buf *ids;
};

static void select_record(struct slice field, struct slice value, void *arg)
{
    const struct selection *s = arg;
    struct reader r = reader_of(value);
    uint64_t db = reader_uvarint(&r);

    if (field.len == POP_ID_BYTES && (s->dbs[0] == KV_DB_ANY || db == s->dbs[0] || db == s->dbs[1]))
        buf_put_slice(s->ids, field);
}

uint64_t kv_pop_records_scan(const struct kv_ctx *c, uint64_t cursor, struct buf *ids)
{
    struct kv_ctx internal = context_in(c, KV_DB_INTERNAL);

    return kv_elements_scan(&internal, KV_POP_RECORDS_KEY, KV_HASH, cursor, SCAN_RECORDS, select_record,
                            &(struct selection){{KV_DB_ANY}, ids});
}

static void select_databases(const struct kv_ctx *c, uint32_t a, uint32_t b, struct buf *ids)
{
    struct kv_ctx internal = context_in(c, KV_DB_INTERNAL);

    (void)kv_hash_each(&internal, KV_POP_RECORDS_KEY, select_record, &(struct selection){{a, b}, ids});
}

/* ---- removing and changing ---- */

void kv_pop_records_remove(const struct kv_ctx *c, struct slice ids)
{
    struct kv_ctx internal = context_in(c, KV_DB_INTERNAL);
    size_t count = ids.len / POP_ID_BYTES;
    struct slice *fields;
    uint64_t removed;

    if (count == 0)
        return;
    fields = mem_alloc(count * sizeof(fields[0]));
    for (size_t i = 0; i < count; i++)
        fields[i] = slice_of(ids.data + i * POP_ID_BYTES, POP_ID_BYTES);
    (void)kv_hash_del(&internal, KV_POP_RECORDS_KEY, fields, count, &removed);
    mem_free(fields);
}

void kv_pop_records_flush(const struct kv_ctx *c, uint32_t db)
{
    struct buf ids = {0};

    select_databases(c, db, db, &ids);
    kv_pop_records_remove(c, buf_slice(&ids));
    buf_fini(&ids);
}

void kv_pop_records_swap(const struct kv_ctx *c, uint32_t a, uint32_t b)
{
    struct buf ids = {0}, changed = {0};

    if (a != b)
        select_databases(c, a, b, &ids);
    for (struct reader r = reader_of(buf_slice(&ids)); reader_left(&r) != 0;) {
        struct pop_id id = pop_id_read(&r);
        struct slice value;
        struct reader fields;

        CHECK(kv_pop_record_get(c, id, &value));
        fields = reader_of(value);
        buf_clear(&changed);
        buf_put_uvarint(&changed, reader_uvarint(&fields) == a ? b : a);
        buf_put(&changed, fields.p, reader_left(&fields));
        (void)kv_pop_record_put(c, id, buf_slice(&changed)); /* records are far below KV_SIZE_MAX */
    }
    buf_fini(&changed);
    buf_fini(&ids);
}
