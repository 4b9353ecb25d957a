/* RENAME and MOVE. Within a keyspace the value stays where it is in memory and the log gets the two names
 * (KV_RENAME). Otherwise the log gets the whole value (copy_key.c). */
#include "kv/snapshot_moved_keys.h"

/* A new entry that takes over the value, TTL and access statistics of `old`. */
static struct kv_entry *entry_renamed(const struct kv_entry *old, struct slice key)
{
    struct kv_entry *e =
        entry_new(entry_type(old), entry_encoding(old), key, entry_expire_at(old), old->value_len);

    e->flags |= old->flags & ENTRY_PATCHED;
    memcpy(e->lru, old->lru, sizeof(e->lru));
    if (entry_encoding(old) == ENC_RAW)
        memcpy((uint8_t *)entry_inline_value(e).data, entry_inline_value(old).data, old->value_len);
    else
        entry_payload_set(e, entry_payload(old));
    return e;
}

/* `to` is the most recent look-up. The source may be missing during replay over a fuzzy snapshot. */
static void move_value(uint32_t db, struct slice key, struct kv_ref *to)
{
    struct kv *kv = to->kv;
    struct kv_entry *e;
    struct kv_ref from;
    uint64_t bytes, *target_bytes = kv->bytes;

    kv_ref_touch(to);
    if (to->e != NULL)
        kv_ref_remove(to);
    kv_ref_find(kv, db, key, &from);
    origins_note_rename(&from, to);
    if (from.e == NULL)
        return;
    e = entry_renamed(from.e, to->key);
    if (elements_timed(e))
        kv_ttls_rename(&from, to);
    if (entry_type(e) == KV_STREAM)
        kv_blocked_gone(kv, db, key);
    bytes = kv_ref_detach(&from);
    kv->bytes = target_bytes;
    *kv->bytes += bytes;
    kv_ref_insert(to, e);
    kv_blocked_ready(kv, to->db_index, to->key);
}

int kv_apply_rename(const struct kv_ref *from, struct reader *rd)
{
    uint64_t db = effect_convert_db(reader_uvarint(rd));
    struct slice key = reader_slice(rd, reader_left(rd));
    struct kv_ref to;

    if (rd->bad || db >= KV_DB_COUNT || !kv_key_fits(from->kv, key) ||
        (db == from->db_index && slice_eq(key, from->key)))
        return ERR_CORRUPT;
    kv_ref_find(from->kv, (uint32_t)db, key, &to);
    move_value(from->db_index, from->key, &to);
    return 0;
}

int kv_key_rename(struct kv_ctx *from, struct slice key, struct kv_ctx *to, struct slice to_key, size_t room)
{
    uint8_t db[VARINT_MAX];
    struct slice parts[] = {slice_of(db, uvarint_put(db, effect_convert_db(to->db))), to_key};
    struct kv_ref source, target;
    uint32_t used;

    if (!kv_ref_read(from, key, &source))
        return ERR_NOT_FOUND;
    if (from->kv != to->kv || !kv_may_log_move(from, key) || !kv_may_log_move(to, to_key)) {
        int err = kv_key_take(from, key, to, to_key, room);

        if (err == 0)
            kv_key_del(from, key);
        return err;
    }
    if (!kv_key_fits(to->kv, to_key) || key.len + to_key.len > room)
        return ERR_TOO_LARGE;
    used = entry_used(source.e);
    kv_ref_write(to, to_key, &target);
    effect_add_parts(from->fx, EFFECT_KV_RENAME, from->db, key, parts, ARRAY_LEN(parts));
    move_value(from->db, key, &target);
    entry_use(target.e, used); /* inserting counted it as a new key */
    kv_ref_touch(&source);
    return 0;
}
