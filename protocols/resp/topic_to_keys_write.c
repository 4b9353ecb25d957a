#include "protocols/resp/topic_to_keys_write.h"

#include "base/memory_budget.h"
#include "base/decimal.h"
#include "cluster/topology/redis_stream_topic.h"
#include "kv/json.h"
#include "kv/stream_topic_backed.h"
#include "kv/change_hook.h"
#include "protocols/resp/swapdb.h"
#include "protocols/resp/admin/write_blockers.h"
#include "protocols/resp/keyspace_events.h"

uint32_t key_write_database(const struct resp_front *f)
{
    return database_of(f, 0);
}

static int apply_delete(struct resp_front *f, struct kv_ctx *kv, const struct key_write *w)
{
    uint64_t removed = 0;
    int err;

    if (w->field.data == NULL) {
        if (kv_key_del(kv, w->key))
            notify(f, kv, NOTIFY_GENERIC, "del", w->key);
        return 0;
    }
    err = kv_hash_del(kv, w->key, &w->field, 1, &removed);
    if (err == 0 && removed != 0)
        notify_removed(f, kv, NOTIFY_HASH, "hdel", w->key);
    return err;
}

static int add_to_field(struct kv_ctx *kv, const struct key_write *w, int64_t by)
{
    uint8_t text[DECIMAL_MAX];
    struct slice old, pair[2] = {w->field};
    int64_t value = 0;
    int err = kv_hash_get(kv, w->key, w->field, &old);

    if (err != 0 && err != ERR_NOT_FOUND)
        return err;
    if (err == 0 && !slice_to_i64(old, &value))
        return ERR_NOT_INTEGER;
    if (__builtin_add_overflow(value, by, &value))
        return ERR_OVERFLOW;
    pair[1] = slice_of(text, decimal_put_signed(text, value));
    return kv_fields_update(kv, w->key, pair, 1);
}

static int store_document(struct kv_ctx *kv, const struct key_write *w)
{
    enum kv_type type = kv_key_type(kv, w->key);
    struct doc_meter meter = {.max = DOC_BYTES_MAX};
    struct doc_syntax_error why;
    struct doc_value document;
    int err =
        type == KV_NONE || type == KV_JSON ? doc_parse(w->value, &meter, &document, &why) : ERR_WRONG_TYPE;

    if (err == 0)
        kv_json_set_take(kv, w->key, &document);
    return err;
}

static int store(struct kv_ctx *kv, const struct key_write *w)
{
    uint64_t added;
    int64_t by, sum;

    if (w->op == KEY_WRITE_JSON_SET)
        return store_document(kv, w);
    if (w->op == KEY_WRITE_SET && w->field.data == NULL)
        return kv_string_set(kv, w->key, w->value, KV_EXPIRE_NONE);
    if (w->op == KEY_WRITE_SET)
        return kv_hash_set(kv, w->key, (struct slice[]){w->field, w->value}, 1, &added);
    if (!slice_to_i64(w->value, &by))
        return ERR_NOT_INTEGER;
    return w->field.data == NULL ? kv_string_incr(kv, w->key, by, &sum) : add_to_field(kv, w, by);
}

static int apply(struct resp_front *f, struct kv_ctx *kv, const struct key_write *w)
{
    uint64_t bytes = w->key.len + w->field.len + w->value.len;
    int err;

    if (w->op == KEY_WRITE_DEL)
        return apply_delete(f, kv, w);
    if (!log_store_engine_may_grow(f->o.store, ENGINE_KEYS))
        return ERR_NOSPACE;
    /* A large value counts twice, because it is also copied to the log. */
    if (resp_is_out_of_memory(f, kv->db) || (bytes >= BUDGET_LARGE && !budget_claim_data(2 * bytes)))
        return ERR_NOMEM;
    err = store(kv, w);
    if (err != 0)
        return err;
    if (w->op == KEY_WRITE_JSON_SET)
        notify(f, kv, NOTIFY_MODULE, "json.set", w->key);
    else if (w->field.data == NULL)
        notify(f, kv, NOTIFY_STRING, w->op == KEY_WRITE_SET ? "set" : "incrby", w->key);
    else
        notify(f, kv, NOTIFY_HASH, w->op == KEY_WRITE_SET ? "hset" : "hincrby", w->key);
    if (w->ttl_ms != 0 && kv_key_expire_at(kv, w->key, kv->now_ms + w->ttl_ms))
        notify_expire(f, kv, w->key);
    return 0;
}

/* An ordinary key of that name would hide the topic from its readers. */
static bool is_topic(const struct resp_front *f, struct kv_ctx *kv, struct slice key)
{
    return topo_may_be_redis_stream(key) &&
           topo_is_redis_stream(topo_topic_find(topology_view(f->o.topology), key)) &&
           kv_lent_allowed(kv, key);
}

int key_write_apply(struct resp_front *f, struct kv_ctx *kv, const struct key_write *w)
{
    int err;

    if (is_topic(f, kv, w->key))
        return ERR_WRONG_TYPE;
    if (kv_tap_blocks(kv->kv, kv->db, w->key))
        return ERR_BUSY;
    kv_tap_command_begin();
    err = apply(f, kv, w);
    kv_tap_command_end();
    return err;
}
