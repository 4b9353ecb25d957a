/* From an effect to the state it stands for: recovery, followers and the snapshot reader. Everything is checked, since a record that passed its CRC may still have been
 * written by a faulty program: ERR_CORRUPT stops the partition.
 *
 * Effects are absolute and idempotent an element (P17), except those that move data (snapshot_moved_keys.h). During replay over a fuzzy snapshot an effect may meet a key of another type: a later state of
 * the key was copied, and the log goes on to say how it came about, so the effect is ignored (P18). Removing elements never removes the key here; commands
 * say so with KV_DEL. */
#include "base/err.h"
#include "kv/bloom.h"
#include "kv/json.h"
#include "kv/replica_events.h"
#include "kv/stream_private.h"

static bool is_other(const struct kv_ref *r, enum kv_type type)
{
    return r->e != NULL && entry_type(r->e) != type;
}

static bool is_table(const struct kv_entry *e)
{
    return e != NULL && entry_encoding(e) == ENC_TABLE;
}

static int apply_del_many(struct kv *kv, const struct effect *e)
{
    struct reader rd = reader_of(e->value);

    while (reader_left(&rd) > 0) {
        struct slice key = reader_lslice(&rd);
        struct kv_ref r;

        if (rd.bad)
            return ERR_CORRUPT;
        kv_ref_find(kv, e->db, key, &r);
        if (r.e != NULL) {
            kv_ref_touch(&r);
            kv_ref_remove(&r);
            kv_report_event(kv, e->db, key, 'g', SLICE_LIT("del"));
        }
    }
    return 0;
}

static int apply_put(struct kv_ref *r, enum kv_type type, struct reader *rd)
{
    while (reader_left(rd) > 0) {
        struct slice name, value;

        if (is_table(r->e) && !elements_timed(r->e) && r->db_index != KV_DB_INTERNAL)
            return members_put_all(r->kv, entry_object(r->e), rd);
        name = reader_lslice(rd);
        value = type == KV_SET ? SLICE_NONE : reader_lslice(rd);
        if (rd->bad || (type == KV_ZSET && !zset_score_ok(value)))
            return ERR_CORRUPT;
        elements_put(r, type, name, value);
    }
    return 0;
}

static int apply_drop(struct kv_ref *r, struct reader *rd)
{
    while (reader_left(rd) > 0) {
        struct slice name = reader_lslice(rd);

        if (rd->bad)
            return ERR_CORRUPT;
        elements_drop(r, name);
    }
    return 0;
}

static int apply_times(struct kv_ref *r, struct reader *rd)
{
    while (reader_left(rd) > 0) {
        int64_t at = reader_varint(rd);
        struct slice field = reader_lslice(rd), value;

        if (rd->bad || at < 0)
            return ERR_CORRUPT;
        if (elements_find(r->e, field, &value))
            kv_ttls_set(r, field, at);
    }
    return 0;
}

static int apply_list_put(struct kv_ref *r, struct reader *rd)
{
    int64_t index = reader_varint(rd);

    if (rd->bad)
        return ERR_CORRUPT;
    while (reader_left(rd) > 0) {
        struct slice value = reader_lslice(rd);

        if (rd->bad || index <= -KV_LIST_INDEX_MAX || index >= KV_LIST_INDEX_MAX)
            return ERR_CORRUPT;
        list_put(r->kv, entry_object(kv_list_entry(r)), index++, value);
    }
    return 0;
}

static int apply(struct kv *kv, const struct effect *e, uint64_t hash)
{
    struct kv_ref r;
    struct reader rd = reader_of(e->value);
    int64_t at;

    if (e->kind == EFFECT_PARTICIPANTS || e->kind == EFFECT_NOOP || e->kind == EFFECT_HANDOVER)
        return 0;
    /* Released versions wrote all elements of a command as one effect, however large: a list, hash or set takes it. */
    if (e->db >= KV_DB_COUNT || !kv_key_fits(kv, e->name) || (e->kind == EFFECT_KV_STRING_SET && e->value.len > kv_effect_max(kv)))
        return ERR_CORRUPT;
    switch (e->kind) {
    case EFFECT_KV_FLUSH:
        kv_db_clear(kv, e->db);
        return 0;
    case EFFECT_KEY_EVENT:
        return kv_apply_event(kv, e);
    case EFFECT_KV_SWAP:
        return kv_apply_swap(kv, e);
    case EFFECT_KV_DEL_MANY:
        return apply_del_many(kv, e);
    default:
        break;
    }
    kv_ref_find_hashed(kv, e->db, e->name, hash, &r);
    if (r.e != NULL)
        entry_use(r.e, kv_apply_clock(kv, e->db));
    kv_ref_touch(&r);
    switch (e->kind) {
    case EFFECT_KV_DEL:
        if (r.e != NULL)
            kv_ref_remove(&r);
        return 0;
    case EFFECT_KV_RENAME:
        return kv_apply_rename(&r, &rd);
    case EFFECT_KV_EXPIRE:
        at = reader_varint(&rd);
        if (rd.bad || at < 0)
            return ERR_CORRUPT;
        if (r.e != NULL)
            kv_ref_expire(&r, at);
        return 0;
    case EFFECT_KV_STRING_SET:
        at = reader_varint(&rd);
        if (rd.bad || at < 0)
            return ERR_CORRUPT;
        kv_string_put(&r, slice_of(rd.p, reader_left(&rd)), at);
        return 0;
    case EFFECT_KV_STRING_RANGE: {
        uint64_t offset = reader_uvarint(&rd);

        if (rd.bad || offset > kv->o.size_max)
            return ERR_CORRUPT;
        if (is_other(&r, KV_STRING))
            return 0;
        return kv_string_put_range(&r, offset, slice_of(rd.p, reader_left(&rd))) == 0 ? 0 : ERR_CORRUPT;
    }
    case EFFECT_KV_HASH_SET:
        return is_other(&r, KV_HASH) ? 0 : apply_put(&r, KV_HASH, &rd);
    case EFFECT_KV_HASH_DEL:
        return r.e == NULL || is_other(&r, KV_HASH) ? 0 : apply_drop(&r, &rd);
    case EFFECT_KV_HASH_TIMES:
        return r.e == NULL || is_other(&r, KV_HASH) ? 0 : apply_times(&r, &rd);
    case EFFECT_KV_SET_ADD:
        return is_other(&r, KV_SET) ? 0 : apply_put(&r, KV_SET, &rd);
    case EFFECT_KV_SET_REM:
        return r.e == NULL || is_other(&r, KV_SET) ? 0 : apply_drop(&r, &rd);
    case EFFECT_KV_ZSET_ADD:
        return is_other(&r, KV_ZSET) ? 0 : apply_put(&r, KV_ZSET, &rd);
    case EFFECT_KV_ZSET_REM:
        return r.e == NULL || is_other(&r, KV_ZSET) ? 0 : apply_drop(&r, &rd);
    case EFFECT_KV_LIST_PUT:
        return is_other(&r, KV_LIST) ? 0 : apply_list_put(&r, &rd);
    case EFFECT_KV_LIST_INSERT:
        return is_other(&r, KV_LIST) ? 0 : kv_apply_list_insert(&r, &rd);
    case EFFECT_KV_LIST_REMOVE:
        return is_other(&r, KV_LIST) ? 0 : kv_apply_list_remove(&r, &rd);
    case EFFECT_KV_LIST_HEAD:
    case EFFECT_KV_LIST_TAIL:
        at = reader_varint(&rd);
        if (rd.bad)
            return ERR_CORRUPT;
        if (r.e == NULL || is_other(&r, KV_LIST))
            return 0;
        if (e->kind == EFFECT_KV_LIST_HEAD)
            list_cut_head(kv, entry_object(r.e), at);
        else
            list_cut_tail(kv, entry_object(r.e), at);
        return 0;
    case EFFECT_KV_STREAM_ADD:
    case EFFECT_KV_STREAM_STATE:
    case EFFECT_KV_STREAM_TRIM:
    case EFFECT_KV_STREAM_DEL:
    case EFFECT_KV_STREAM_GROUP:
    case EFFECT_KV_STREAM_GROUP_DEL:
    case EFFECT_KV_STREAM_CONSUMER:
    case EFFECT_KV_STREAM_CONSUMER_DEL:
    case EFFECT_KV_STREAM_PENDING:
    case EFFECT_KV_STREAM_ACK:
        kv_blocked_ready(kv, e->db, e->name);
        return is_other(&r, KV_STREAM) ? 0 : stream_apply(&r, e->kind, e->value);
    case EFFECT_KV_JSON_SET:
    case EFFECT_KV_JSON_EDIT:
        return is_other(&r, KV_JSON) ? 0 : kv_json_apply(&r, e->kind, e->value);
    case EFFECT_KV_BLOOM_LAYER:
    case EFFECT_KV_BLOOM_RANGE:
    case EFFECT_KV_BLOOM_BITS:
        return is_other(&r, KV_BLOOM) ? 0 : kv_bloom_apply(&r, e->kind, e->value);
    default:
        return ERR_LEVEL;
    }
}

int kv_apply(struct kv *kv, const struct effect *e)
{
    return apply(kv, e, hash_bytes(e->name.data, e->name.len));
}

int kv_replay_add(struct kv_replay *r, const struct effect *e)
{
    uint64_t hash = hash_bytes(e->name.data, e->name.len);

    r->effects[r->n] = *e;
    r->hashes[r->n] = hash;
    if (e->db < KV_DB_COUNT)
        table_prefetch(&kv_db_at(r->kv, e->db)->keys, hash);
    return ++r->n == KV_REPLAY_AHEAD ? kv_replay_flush(r) : 0;
}

/* The same for an element of a large hash or set: its bucket, by the first name in the effect. */
static void touch_element(struct kv_replay *r, unsigned i)
{
    const struct effect *e = &r->effects[i];
    struct reader rd = reader_of(e->value);
    struct slice name;
    struct kv_ref ref;

    switch (e->kind) {
    case EFFECT_KV_HASH_SET:
    case EFFECT_KV_HASH_DEL:
    case EFFECT_KV_SET_ADD:
    case EFFECT_KV_SET_REM:
    case EFFECT_KV_ZSET_ADD:
    case EFFECT_KV_ZSET_REM:
        break;
    default:
        return;
    }
    name = reader_lslice(&rd);
    if (rd.bad || e->db >= KV_DB_COUNT)
        return;
    kv_ref_find_hashed(r->kv, e->db, e->name, r->hashes[i], &ref);
    if (ref.e != NULL && entry_encoding(ref.e) == ENC_TABLE)
        table_prefetch(&((struct members *)entry_object(ref.e))->table, hash_bytes(name.data, name.len));
}

int kv_replay_flush(struct kv_replay *r)
{
    unsigned n = r->n;

    r->n = 0;
    for (unsigned i = 0; i < n; i++)
        if (r->effects[i].db < KV_DB_COUNT)
            table_prefetch_entry(&kv_db_at(r->kv, r->effects[i].db)->keys, r->hashes[i]);
    for (unsigned i = 0; i < n; i++)
        touch_element(r, i);
    for (unsigned i = 0; i < n; i++) {
        int err = apply(r->kv, &r->effects[i], r->hashes[i]);

        if (err != 0)
            return err;
    }
    return 0;
}
