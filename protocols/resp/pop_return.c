#include "protocols/resp/pop_return.h"

#include "base/mem.h"
#include "kv/change_hook.h"
#include "partition/pause.h"
#include "protocols/resp/keyspace_events.h"
#include "protocols/resp/replication/propagate.h"
#include "protocols/resp/swapdb.h"

enum { ELEMENT_OVERHEAD = 16, BATCH_OVERHEAD = 4096 }; /* upper limits, in the log */

static void return_to_list(struct resp_front *f, struct kv_ctx *kv, const struct pop_record *r)
{
    struct slice *argv = mem_alloc((2 + r->count) * sizeof(argv[0]));
    struct reader elements = reader_of(r->elements);
    uint64_t len;

    argv[0] = r->end == KV_HEAD ? SLICE_LIT("LPUSH") : SLICE_LIT("RPUSH");
    argv[1] = r->key;
    for (uint64_t i = r->count; i-- > 0;)
        argv[2 + i] = reader_lslice(&elements);
    CHECK(kv_list_push(kv, r->key, r->end, argv + 2, r->count, false, &len) == 0);
    if (propagate_wanted(kv))
        propagate_as(kv, NULL, argv, 2 + r->count);
    notify(f, kv, NOTIFY_LIST, r->end == KV_HEAD ? "lpush" : "rpush", r->key);
    mem_free(argv);
}

static void return_to_set(struct resp_front *f, struct kv_ctx *kv, const struct pop_record *r)
{
    struct slice *members = mem_alloc(r->count * sizeof(members[0]));
    struct reader elements = reader_of(r->elements);
    uint64_t added;

    for (uint64_t i = 0; i < r->count; i++)
        members[i] = reader_lslice(&elements);
    CHECK(kv_set_add(kv, r->key, members, r->count, &added) == 0);
    if (added != 0)
        notify(f, kv, NOTIFY_SET, "sadd", r->key);
    mem_free(members);
}

static void return_to_sorted_set(struct resp_front *f, struct kv_ctx *kv, const struct pop_record *r)
{
    struct kv_scored *members = mem_alloc(r->count * sizeof(members[0]));
    struct reader elements = reader_of(r->elements);
    struct kv_zadd result;

    for (uint64_t i = 0; i < r->count; i++) {
        members[i].member = reader_lslice(&elements);
        members[i].score = zset_score(reader_lslice(&elements));
    }
    CHECK(kv_zset_add(kv, r->key, members, r->count, KV_ZADD_NX, &result) == 0);
    if (result.added != 0)
        notify(f, kv, NOTIFY_ZSET, "zadd", r->key);
    mem_free(members);
}

static void return_elements(struct resp_front *f, struct kv_ctx *kv, const struct pop_record *r)
{
    int64_t expire_at = kv_key_type(kv, r->key) == KV_NONE ? r->expire_at : 0;

    if (expire_at != 0 && expire_at <= kv->now_ms)
        return;
    kv_tap_command_begin();
    if (r->type == KV_LIST)
        return_to_list(f, kv, r);
    else if (r->type == KV_SET)
        return_to_set(f, kv, r);
    else
        return_to_sorted_set(f, kv, r);
    if (expire_at != 0)
        (void)kv_key_expire_at(kv, r->key, expire_at);
    kv_tap_command_end();
    if (propagate_wanted(kv))
        propagate_end(kv);
}

static int check_key(struct resp_front *f, struct partition_guard *g, const struct pop_record *r)
{
    size_t bytes = 4 * r->key.len + r->elements.len + r->count * ELEMENT_OVERHEAD + BATCH_OVERHEAD;
    enum kv_type type;

    if (!partition_allows(g->p, KEYS_WRITE))
        return ERR_AGAIN;
    if (partitions_index_of_key(f->o.partitions, r->key) != partition_index(g->p))
        return ERR_MISMATCH;
    type = kv_key_type(&g->kv, r->key);
    if (type != KV_NONE && type != r->type)
        return ERR_WRONG_TYPE;
    if (kv_tap_blocks(g->kv.kv, r->db, r->key) || bytes > partition_guard_room(g) ||
        log_append_prepare(g->main, g->fx.batch->bytes.len + bytes) != 0)
        return ERR_AGAIN;
    return 0;
}

int pop_return(struct resp_front *f, struct partition_guard *g, struct pop_id id)
{
    uint8_t field[POP_ID_BYTES];
    struct buf copy = {0};
    struct pop_record r;
    struct slice value;
    int err;

    if (!kv_pop_record_get(&g->kv, id, &value))
        return ERR_NOT_FOUND;
    if (!pop_record_decode(value, &r))
        return ERR_CORRUPT;
    g->kv.db = r.db;
    err = check_key(f, g, &r);
    if (err != 0)
        return err;
    buf_put_slice(&copy, value); /* a change of the keyspace invalidates `value` */
    CHECK(pop_record_decode(buf_slice(&copy), &r));
    kv_pop_records_remove(&g->kv, pop_id_encode(id, field));
    return_elements(f, &g->kv, &r);
    buf_fini(&copy);
    return 0;
}

uint32_t pop_database_index(const struct resp_front *f, uint32_t db)
{
    return database_index(f, db);
}
