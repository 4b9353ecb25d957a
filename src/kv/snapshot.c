/* Writing a snapshot: see snapshot.h.
 *
 * The walk goes over each database's buckets in families (table_visit_family) so that what is there from S to E is seen at least once however the table splits, and copies entries as the effects that
 * make them. What is larger than 64 KiB is only noted in its bucket and copied afterwards in slices, found again by name after each time the lock was given up: if it was replaced meanwhile, everything about
 * it stands in the log behind S, and whatever was copied is corrected by the replay. A single field or member above 64 KiB is pinned instead (pin.c) and copied without the lock.
 * Keys that are renamed and list elements that shift meanwhile are written where they were at S (snapshot_moved_keys.h).
 *
 * The lock is given up when somebody waits, after 200 us, or when a block is full; encoding is the copying itself, CRC and write happen outside. */
#include "kv/snapshot.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/crc32c.h"
#include "base/err.h"
#include "base/features.h"
#include "base/fileio.h"
#include "base/mem.h"
#include "base/scratch_file.h"
#include "kv/bloom.h"
#include "kv/json.h"
#include "kv/snapshot_moved_keys.h"
#include "kv/stream_private.h"

#define HOLD_US 200
#define SLICE (32u << 10)        /* of a value larger than this, copied in one hold */
#define RESTARTS_MAX 3
#define WRITEBACK (8u << 20)
#define WRITE_STEP (256u << 10)  /* aligned writes of this size get large folios, which cost less to fill, write and free */
#define ROOM_STEP (1u << 20)

struct walk {
    struct kv *kv;
    const struct kv_snapshot_lock *lock;
    int fd;
    bool to_disk;
    int err;                /* of the first write that failed */
    uint64_t pos, written_back;
    struct buf unwritten;   /* the bytes before pos that are not in the file yet */
    struct buf out;         /* blocks, each behind room for its head; the last is being filled */
    size_t block;           /* where that begins */
    struct buf value;       /* of the collection effect being filled */
    struct buf times;       /* of a hash's fields among it */
    uint32_t crc;           /* over the block CRCs */
    unsigned level;         /* the highest of the kinds in it */
    uint64_t blocks, keys;
    uint32_t db;
    uint64_t held_since, held_since_cpu;
    struct origins origins;
    struct kv_snapshot_result *result;
};

/* ---- lock ----------------------------------------------------------------------------------------------------------- */

static void take(struct walk *w)
{
    w->lock->lock(w->lock->arg);
    w->held_since = clock_mono_us();
    w->held_since_cpu = clock_thread_cpu_us();
}

static void give(struct walk *w)
{
    uint64_t held = clock_mono_us() - w->held_since, cpu = clock_thread_cpu_us() - w->held_since_cpu;

    w->lock->unlock(w->lock->arg);
    if (cpu > w->result->hold_cpu_max_us)
        w->result->hold_cpu_max_us = cpu;
    if (held > w->result->hold_max_us)
        w->result->hold_max_us = held;
}

/* ---- file ------------------------------------------------------------------------------------------------------------- */

static void flush_bytes(struct walk *w)
{
    if (w->err == 0)
        w->err = scratch_file_write(w->fd, w->unwritten.data, w->unwritten.len, w->pos - w->unwritten.len);
    buf_clear(&w->unwritten);
    if (w->err == 0 && w->pos - w->written_back >= WRITEBACK) {
        sync_file_range(w->fd, (off_t)w->written_back, (off_t)(w->pos - w->written_back), SYNC_FILE_RANGE_WRITE);
        w->written_back = w->pos;
    }
}

static void write_bytes(struct walk *w, const uint8_t *data, size_t n)
{
    if (w->err == 0 && w->lock->has_room != NULL && (w->pos + n) / ROOM_STEP != w->pos / ROOM_STEP && !w->lock->has_room(w->lock->arg))
        w->err = ERR_NOSPACE;
    for (size_t at = 0, part; at < n; at += part) {
        part = MIN_OF(n - at, WRITE_STEP - (size_t)(w->pos % WRITE_STEP));
        buf_put(&w->unwritten, data + at, part);
        w->pos += part;
        if (w->pos % WRITE_STEP == 0)
            flush_bytes(w);
    }
}

/* Replaces bytes that write_bytes has taken. */
static void overwrite_bytes(struct walk *w, const uint8_t *data, size_t n, uint64_t pos)
{
    CHECK(pos + n <= w->pos);
    flush_bytes(w);
    if (w->err == 0)
        w->err = scratch_file_write(w->fd, data, n, pos);
}

/* Ends the block being filled and begins another behind it. */
static void close_block(struct walk *w)
{
    size_t n = w->out.len - w->block - SNAPSHOT_BLOCK_HEAD;

    if (n == 0)
        return;
    be32_put(w->out.data + w->block, (uint32_t)n);
    w->block = w->out.len;
    buf_reserve(&w->out, SNAPSHOT_BLOCK_HEAD);
    w->out.len += SNAPSHOT_BLOCK_HEAD;
}

/* Sums and writes all blocks. Never under the lock: a write may wait for the disk. */
static void flush_blocks(struct walk *w)
{
    size_t at = 0;

    close_block(w);
    while (at < w->block) {
        uint8_t *p = w->out.data + at;
        uint32_t n = be32_get(p);

        be32_put(p + 4, crc32c(crc32c(0, p, 4), p + SNAPSHOT_BLOCK_HEAD, n));
        w->crc = crc32c(w->crc, p + 4, 4);
        w->blocks++;
        at += SNAPSHOT_BLOCK_HEAD + n;
    }
    if (at != 0)
        write_bytes(w, w->out.data, at);
    w->block = 0;
    w->out.len = SNAPSHOT_BLOCK_HEAD;
}

static void make_room(struct walk *w, size_t n)
{
    if (w->out.len - w->block - SNAPSHOT_BLOCK_HEAD + n > SNAPSHOT_BLOCK)
        close_block(w);
    buf_reserve(&w->out, n);
}

static void put_effect_head(struct walk *w, enum effect_kind kind, struct slice name, size_t len)
{
    w->level = MAX_OF(w->level, effect_kind_since(kind));
    if (w->db >= KV_DATABASES_BASE && w->db != KV_DB_INTERNAL)
        w->level = MAX_OF(w->level, (unsigned)DATABASES_LEVEL);
    buf_put_u8(&w->out, (uint8_t)kind);
    buf_put_uvarint(&w->out, effect_convert_db(w->db));
    buf_put_lslice(&w->out, name);
    buf_put_uvarint(&w->out, len);
}

static void put_effect(struct walk *w, enum effect_kind kind, struct slice name, const struct slice *parts, size_t n)
{
    size_t len = 0;

    for (size_t i = 0; i < n; i++)
        len += parts[i].len;
    make_room(w, 1 + 3 * VARINT_MAX + name.len + len);
    put_effect_head(w, kind, name, len);
    for (size_t i = 0; i < n; i++)
        buf_put_slice(&w->out, parts[i]);
}

static void put_value(struct walk *w, enum effect_kind kind, struct slice name)
{
    struct slice v = buf_slice(&w->value);

    put_effect(w, kind, name, &v, 1);
    buf_clear(&w->value);
}

/* True when the lock was given up. Called with it, returns with it. */
static bool pause_walk(struct walk *w, bool always)
{
    bool full = w->out.len > SNAPSHOT_BLOCK / 2;

    if (!always && !full && !w->lock->wanted(w->lock->arg) && clock_mono_us() - w->held_since < HOLD_US)
        return false;
    give(w);
    if (full)
        flush_blocks(w);
    take(w);
    return true;
}

/* ---- entries ------------------------------------------------------------------------------------------------------------ */

static void put_expire(struct walk *w, const struct kv_entry *e, struct slice key)
{
    uint8_t b[VARINT_MAX];
    struct slice v;

    if (!(e->flags & ENTRY_TTL))
        return;
    v = slice_of(b, varint_put(b, entry_expire_at(e)));
    put_effect(w, EFFECT_KV_EXPIRE, key, &v, 1);
}

static void put_string(struct walk *w, const struct kv_entry *e, struct slice key, struct slice bytes)
{
    uint8_t b[VARINT_MAX];
    struct slice parts[2] = {slice_of(b, varint_put(b, entry_expire_at(e))), bytes};

    put_effect(w, EFFECT_KV_STRING_SET, key, parts, 2);
}

static void gather_pair(struct slice name, struct slice value, void *arg)
{
    struct walk *w = arg;

    buf_put_lslice(&w->value, name);
    buf_put_lslice(&w->value, value);
}

static void gather_member(struct slice member, struct slice none, void *arg)
{
    (void)none;
    buf_put_lslice(&((struct walk *)arg)->value, member);
}

static void gather_time(struct slice field, int64_t at_ms, void *arg)
{
    struct walk *w = arg;

    if (at_ms == 0)
        return;
    buf_put_varint(&w->times, at_ms);
    buf_put_lslice(&w->times, field);
}

/* Behind the fields. */
static void put_times(struct walk *w, struct slice key)
{
    struct slice v = buf_slice(&w->times);

    if (v.len == 0)
        return;
    put_effect(w, EFFECT_KV_HASH_TIMES, key, &v, 1);
    buf_clear(&w->times);
}

/* Writes an entry of database `db` under the name `key`. False: it is too large for one hold of the lock. */
static bool copy_small(struct walk *w, uint32_t db, const struct kv_entry *e, struct slice key)
{
    switch (entry_encoding(e)) {
    case ENC_BLOB:
        if (((struct blob *)entry_object(e))->len > SLICE)
            return false;
        /* fall through */
    case ENC_RAW:
    case ENC_INT:
        put_string(w, e, key, kv_string_bytes(w->kv, e));
        break;
    case ENC_COMPACT:
        elements_walk(e, entry_type(e) == KV_SET ? gather_member : gather_pair, w);
        put_value(w, elements_put_kind(entry_type(e)), key);
        if (elements_timed(e)) {
            struct kv_ref r;

            kv_ref_find(w->kv, db, entry_key(e), &r);
            kv_ttls_each(&r, gather_time, w);
            put_times(w, key);
        }
        put_expire(w, e, key);
        break;
    case ENC_JSON:
        if (((const struct kv_json *)entry_object(e))->bytes > w->kv->o.element_copy_max)
            return false;
        kv_json_encode(&w->value, entry_object(e));
        put_value(w, EFFECT_KV_JSON_SET, key);
        put_expire(w, e, key);
        break;
    case ENC_BLOOM:
    case ENC_TABLE:
    case ENC_LIST:
    case ENC_STREAM:
        return false;
    }
    return true;
}

static void copy_entry(void *entry, void *arg)
{
    struct walk *w = arg;

    w->db = w->origins.db;
    if (copy_small(w, permutation_current(&w->origins.swaps, w->db), entry, entry_key(entry)))
        w->keys++;
    else
        origins_defer(&w->origins, entry_key(entry));
}

/* For a collection of which no element was copied: the log has all its elements, but perhaps not its TTL.
 * Adding an element and removing it again creates the empty key that takes the TTL. */
static void put_empty(struct walk *w, const struct kv_entry *e, struct slice key)
{
    static const struct {
        enum effect_kind add, remove;
        uint8_t element[10], len; /* at index 0 or with an empty name; a sorted set's has the score 0 */
    } forms[] = {
        [KV_LIST] = {EFFECT_KV_LIST_PUT, EFFECT_KV_LIST_TAIL, {0, 0}, 2},
        [KV_SET] = {EFFECT_KV_SET_ADD, EFFECT_KV_SET_REM, {0}, 1},
        [KV_ZSET] = {EFFECT_KV_ZSET_ADD, EFFECT_KV_ZSET_REM, {0, 8}, 10},
        [KV_HASH] = {EFFECT_KV_HASH_SET, EFFECT_KV_HASH_DEL, {0, 0}, 2},
    };
    enum kv_type type = entry_type(e);
    struct slice element = slice_of(forms[type].element, forms[type].len), name = slice_of(element.data, 1);

    if (!(e->flags & ENTRY_TTL))
        return;
    put_effect(w, forms[type].add, key, &element, 1);
    put_effect(w, forms[type].remove, key, &name, 1);
    put_expire(w, e, key);
}

/* A long string, in slices. */
static void copy_blob(struct walk *w, const struct origin *k)
{
    struct slice key = k->key;
    uint64_t at = 0;
    struct kv_ref r;

    for (;; pause_walk(w, false)) {
        struct slice bytes;
        size_t n;

        if (!origin_find(w->kv, k, &r) || entry_type(r.e) != KV_STRING)
            return;
        bytes = kv_string_bytes(w->kv, r.e);
        if (at >= bytes.len && at != 0)
            return;
        n = MIN_OF((size_t)SLICE, bytes.len - (size_t)at);
        if (at == 0) {
            put_string(w, r.e, key, slice_of(bytes.data, n));
        } else {
            uint8_t b[VARINT_MAX];
            struct slice parts[2] = {slice_of(b, uvarint_put(b, at)), slice_of(bytes.data + at, n)};

            put_effect(w, EFFECT_KV_STRING_RANGE, key, parts, 2);
        }
        at += n;
        if (at >= bytes.len)
            return;
    }
}

struct element_walk {
    struct walk *w;
    const struct kv_ref *r;
    const struct members *m;
};

static void gather_element(void *element, void *arg)
{
    struct element_walk *g = arg;
    struct slice name, value;

    members_parts(g->m, element, &name, &value);
    if (g->m->timed)
        gather_time(name, kv_ttls_get(g->r, name), g->w);
    if (name.len + value.len > g->w->kv->o.element_copy_max) {
        kv_pin(g->w->kv, element);
        return;
    }
    buf_put_lslice(&g->w->value, name);
    if (g->m->pairs)
        buf_put_lslice(&g->w->value, value);
}

/* After pinned data was written and flushed. Takes the lock again. */
static void finish_pinned(struct walk *w)
{
    buf_fini(&w->value); /* both were as large as they are */
    buf_fini(&w->out);
    buf_reserve(&w->out, SNAPSHOT_BLOCK_HEAD);
    w->out.len = SNAPSHOT_BLOCK_HEAD;
    take(w);
    kv_unpin_all(w->kv);
}

/* Copies the elements that were pinned, one effect each, without the lock. Called with it, returns with it; the key may be gone then. */
static void copy_pinned(struct walk *w, struct slice key, enum effect_kind kind)
{
    bool pairs = kind != EFFECT_KV_SET_ADD;

    give(w);
    for (uint32_t i = 0; i < w->kv->pins_count; i++) {
        struct slice name, value;

        members_element_parts(w->kv->pins[i], pairs, &name, &value);
        (pairs ? gather_pair : gather_member)(name, value, w);
        put_value(w, kind, key);
        flush_blocks(w);
    }
    finish_pinned(w);
}

/* A large hash or set, by bucket families. */
static void copy_members(struct walk *w, const struct origin *k, enum kv_type type)
{
    struct slice key = k->key;
    enum effect_kind kind = elements_put_kind(type);
    unsigned level = 0;
    uint32_t v = 0;
    bool begun = false, written;
    struct kv_ref r;

    for (bool again = true; again;) {
        struct element_walk g = {w, &r, NULL};
        uint32_t families;

        if (!origin_find(w->kv, k, &r) || entry_type(r.e) != type || entry_encoding(r.e) != ENC_TABLE)
            return; /* replaced: the log says by what */
        g.m = entry_object(r.e);
        if (v == 0)
            level = g.m->table.level;
        families = UINT32_C(1) << level;
        do {
            table_prefetch_family(&g.m->table, v);
            table_visit_family(&g.m->table, level, v++, gather_element, &g);
        } while (v < families && w->value.len < SLICE && w->kv->pins_count == 0 && !w->lock->wanted(w->lock->arg) &&
                 clock_mono_us() - w->held_since < HOLD_US);
        again = v < families;
        written = w->value.len != 0;
        if (written)
            put_value(w, kind, key);
        if (w->kv->pins_count != 0) {
            copy_pinned(w, key, kind);
            written = true;
            if (!origin_find(w->kv, k, &r) || entry_type(r.e) != type) {
                buf_clear(&w->times);
                return;
            }
        }
        put_times(w, key);
        if (written && !begun)
            put_expire(w, r.e, key); /* now that there is a key to take it */
        begun = begun || written;
        if (again)
            pause_walk(w, false);
        else if (!begun)
            put_empty(w, r.e, key);
    }
}

struct run {
    struct walk *w;
    int64_t next; /* index expected; a gap ends the run */
    uint32_t n;
    struct origin_range range;
};

static bool gather_item(int64_t index, struct slice value, void *arg)
{
    struct run *g = arg;

    if (index >= g->range.index + g->range.count || (g->n != 0 && index != g->next))
        return false;
    if (g->n != 0 && (g->w->value.len + value.len > SLICE ||
                      (g->n % 16 == 0 && (g->w->lock->wanted(g->w->lock->arg) || clock_mono_us() - g->w->held_since >= HOLD_US))))
        return false;
    if (g->n == 0) {
        buf_put_varint(&g->w->value, g->range.origin + (index - g->range.index));
    }
    buf_put_lslice(&g->w->value, value);
    g->next = index + 1;
    g->n++;
    return true;
}

static void copy_list(struct walk *w, const struct origin *k)
{
    int64_t from = -KV_LIST_INDEX_MAX; /* an index at S */
    bool begun = false, more = true;
    struct kv_ref r;

    while (more && origin_find(w->kv, k, &r) && entry_type(r.e) == KV_LIST) {
        const struct kv_list *l = entry_object(r.e);
        struct run g = {.w = w};

        if (origin_next_range(k, l, from, &g.range)) {
            list_walk(l, g.range.index, gather_item, &g);
            from = g.range.origin + (g.n == 0 ? g.range.count : g.next - g.range.index);
        }
        if (g.n != 0) {
            put_value(w, EFFECT_KV_LIST_PUT, k->key);
            if (!begun)
                put_expire(w, r.e, k->key);
            begun = true;
        }
        more = origin_next_range(k, l, from, &g.range);
        if (more)
            pause_walk(w, false);
        else if (!begun)
            put_empty(w, r.e, k->key);
    }
}

static void copy_stream(struct walk *w, const struct origin *k)
{
    struct slice key = k->key;
    struct stream_parts parts = {0};
    enum effect_kind kind;
    bool begun = false;
    struct kv_ref r;

    for (;; pause_walk(w, false)) {
        if (!origin_find(w->kv, k, &r) || entry_type(r.e) != KV_STREAM ||
            !stream_part(entry_object(r.e), &parts, MIN_OF(SLICE, w->kv->o.element_copy_max), &w->value, &kind))
            break;
        put_value(w, kind, key);
        if (!begun)
            put_expire(w, r.e, key);
        begun = true;
    }
    buf_clear(&w->value);
    stream_parts_fini(&parts);
}

struct long_block {
    struct walk *w;
    uint32_t crc;
};

static void count_piece(struct slice piece, void *len)
{
    *(size_t *)len += piece.len;
}

static void write_piece(struct slice piece, void *arg)
{
    struct long_block *b = arg;

    b->crc = crc32c(b->crc, piece.data, piece.len);
    write_bytes(b->w, piece.data, piece.len);
}

/* Writes a block with one KV_JSON_SET (kv_json_encode) without a copy in memory. The first pass finds its length. */
static void write_json(struct walk *w, struct slice key, const struct kv_json *document)
{
    size_t len = uvarint_len(document->version);
    uint8_t head[SNAPSHOT_BLOCK_HEAD] = {0};
    struct long_block b = {.w = w};
    uint64_t head_pos;

    flush_blocks(w);
    buf_clear(&w->out);
    doc_stream_cbor(&w->out, &document->root, count_piece, &len);
    put_effect_head(w, EFFECT_KV_JSON_SET, key, len);
    len += w->out.len;
    be32_put(head, (uint32_t)len);
    b.crc = crc32c(0, head, 4);
    head_pos = w->pos;
    write_bytes(w, head, sizeof(head));
    buf_put_uvarint(&w->out, document->version);
    doc_stream_cbor(&w->out, &document->root, write_piece, &b);
    CHECK(w->pos == head_pos + sizeof(head) + len);
    be32_put(head + 4, b.crc);
    overwrite_bytes(w, head, sizeof(head), head_pos);
    w->crc = crc32c(w->crc, head + 4, 4);
    w->blocks++;
    w->out.len = SNAPSHOT_BLOCK_HEAD;
}

/* A document must be copied at one version (json.h), so a large one is pinned and encoded without the lock. */
static void copy_json(struct walk *w, const struct origin *k, const struct kv_json *document)
{
    struct kv_ref r;

    kv_pin(w->kv, document);
    give(w);
    write_json(w, k->key, document);
    finish_pinned(w);
    if (origin_find(w->kv, k, &r))
        put_expire(w, r.e, k->key);
}

static void copy_bloom(struct walk *w, const struct origin *k)
{
    struct bloom_cursor cursor = {0};
    enum effect_kind kind;
    struct kv_ref r;

    while (origin_find(w->kv, k, &r) && entry_type(r.e) == KV_BLOOM) {
        if (!bloom_next_effect(entry_object(r.e), &cursor, MIN_OF(SLICE, w->kv->o.element_copy_max), &w->value, &kind)) {
            put_expire(w, r.e, k->key);
            return;
        }
        if (w->value.len != 0)
            put_value(w, kind, k->key);
        pause_walk(w, false);
    }
}

static void copy_deferred(struct walk *w, const struct origin *k)
{
    struct kv_ref r;

    if (!origin_find(w->kv, k, &r))
        return;
    w->db = k->db;
    w->keys++;
    if (copy_small(w, r.db_index, r.e, k->key))
        return;
    switch (entry_type(r.e)) {
    case KV_STRING:
        copy_blob(w, k);
        break;
    case KV_LIST:
        copy_list(w, k);
        break;
    case KV_STREAM:
        copy_stream(w, k);
        break;
    case KV_JSON:
        copy_json(w, k, entry_object(r.e));
        break;
    case KV_BLOOM:
        copy_bloom(w, k);
        break;
    default:
        copy_members(w, k, entry_type(r.e));
    }
}

/* Under the lock. False: to be begun anew. */
static bool walk_keyspace(struct walk *w)
{
    for (bool more = true; more && w->err == 0 && !w->kv->walk_restart;) {
        more = origins_scan(&w->origins, copy_entry, w);
        for (struct origin *k; (k = origins_next(&w->origins)) != NULL;) {
            copy_deferred(w, k);
            origins_done(&w->origins, k);
            pause_walk(w, false);
        }
        if (more)
            pause_walk(w, false);
    }
    return !w->kv->walk_restart;
}

/* ---- the whole ------------------------------------------------------------------------------------------------------------ */

static void make_header(const struct walk *w, const uint8_t cluster_id[16], uint32_t partition, uint8_t h[SNAPSHOT_HEADER])
{
    memset(h, 0, SNAPSHOT_HEADER);
    memcpy(h, SNAPSHOT_MAGIC, 8);
    memcpy(h + 8, cluster_id, 16);
    be32_put(h + 24, partition);
    be32_put(h + 28, w->level);
    be64_put(h + 32, (uint64_t)w->result->start);
    be64_put(h + 40, (uint64_t)clock_wall_ms());
    be32_put(h + 52, crc32c(0, h, 52));
}

static void write_footer(struct walk *w, int64_t end)
{
    uint8_t f[SNAPSHOT_FOOTER];

    be32_put(f, SNAPSHOT_END);
    be64_put(f + 4, (uint64_t)end);
    be64_put(f + 12, w->keys);
    be64_put(f + 20, w->blocks);
    be32_put(f + 28, w->crc);
    be32_put(f + 32, crc32c(0, f, 32));
    write_bytes(w, f, sizeof(f));
}

/* One attempt. ERR_AGAIN: a change came that needs a new beginning. */
static int walk_once(struct walk *w, const uint8_t cluster_id[16], uint32_t partition)
{
    uint8_t header[SNAPSHOT_HEADER] = {0};
    bool whole;

    w->pos = w->written_back = w->blocks = w->keys = 0;
    w->crc = 0;
    w->level = SNAPSHOT_LEVEL;
    w->out.len = SNAPSHOT_BLOCK_HEAD;
    w->block = 0;
    buf_clear(&w->value);
    buf_clear(&w->unwritten);
    w->err = scratch_file_clear(w->fd);
    if (w->err != 0)
        return w->err;
    take(w);
    w->kv->walking = true;
    w->kv->walk_restart = false;
    origins_init(&w->origins, w->kv, w->to_disk && kv_in_cache_mode(w->kv) ? KV_DB_INTERNAL : 0,
                 w->result->restarts + 1 < RESTARTS_MAX);
    w->result->start = w->lock->log_end(w->lock->arg);
    give(w);
    write_bytes(w, header, sizeof(header));
    take(w);
    whole = walk_keyspace(w);
    origins_fini(&w->origins);
    w->result->end = w->lock->log_end(w->lock->arg);
    w->kv->walking = false;
    give(w);
    if (!whole)
        return ERR_AGAIN;
    flush_blocks(w);
    write_footer(w, w->result->end);
    make_header(w, cluster_id, partition, header); /* now that its level is known */
    overwrite_bytes(w, header, sizeof(header), 0);
    w->result->keys = w->keys;
    w->result->bytes = w->pos;
    if (w->err == 0 && fdatasync(w->fd) != 0)
        w->err = err_from_errno(errno);
    return w->err;
}

static int write_file(struct walk *w, const uint8_t cluster_id[16], uint32_t partition)
{
    int err;

    buf_reserve(&w->out, 2 * SNAPSHOT_BLOCK); /* growing it under the lock is rare then */
    do {
        err = walk_once(w, cluster_id, partition);
    } while (err == ERR_AGAIN && ++w->result->restarts < RESTARTS_MAX);
    buf_fini(&w->out);
    buf_fini(&w->value);
    buf_fini(&w->times);
    buf_fini(&w->unwritten);
    return err;
}

int kv_snapshot_write_fd(struct kv *kv, const struct kv_snapshot_lock *lock, int fd, const uint8_t cluster_id[16],
                         uint32_t partition, struct kv_snapshot_result *ret)
{
    *ret = (struct kv_snapshot_result){0};
    return write_file(&(struct walk){.kv = kv, .lock = lock, .fd = fd, .result = ret}, cluster_id, partition);
}

int kv_snapshot_write(struct kv *kv, const struct kv_snapshot_lock *lock, const char *dir, const uint8_t cluster_id[16],
                      uint32_t partition, struct kv_snapshot_result *ret)
{
    char *working = mem_printf("%s/snapshot.tmp", dir), *final = NULL;
    int fd, err;

    *ret = (struct kv_snapshot_result){0};
    err = file_make_dirs(dir);
    if (err != 0)
        goto done;
    fd = open(working, O_RDWR | O_CREAT | O_CLOEXEC, 0640);
    if (fd < 0) {
        err = err_from_errno(errno);
        goto done;
    }
    err = write_file(&(struct walk){.kv = kv, .lock = lock, .fd = fd, .to_disk = true, .result = ret}, cluster_id, partition);
    close(fd);
    if (err == 0) {
        final = mem_printf("%s/snapshot-%020lld.tmp", dir, (long long)ret->start);
        if (rename(working, final) != 0)
            err = err_from_errno(errno);
    }
    if (err != 0)
        unlink(working);
done:
    mem_free(final);
    mem_free(working);
    return err;
}

bool kv_in_cache_mode(struct kv *kv)
{
    struct kv_ref r;

    kv_ref_find(kv, KV_DB_INTERNAL, KV_CACHE_MODE_KEY, &r);
    return r.e != NULL;
}

void kv_snapshot_restart(struct kv *kv)
{
    kv->walk_restart = true;
}

bool kv_snapshot_running(const struct kv *kv)
{
    return kv->walking;
}

int kv_snapshot_name(const char *name, int64_t *ret_start)
{
    char *end;
    long long start;

    if (strncmp(name, "snapshot-", 9) != 0 || strlen(name) != 29)
        return ERR_NOT_FOUND;
    errno = 0;
    start = strtoll(name + 9, &end, 10);
    if (errno != 0 || *end != '\0' || start < 0)
        return ERR_NOT_FOUND;
    *ret_start = start;
    return 0;
}

int kv_snapshot_rename(const char *dir, int64_t start)
{
    char *from = mem_printf("%s/snapshot-%020lld.tmp", dir, (long long)start);
    char *to = mem_printf("%s/snapshot-%020lld", dir, (long long)start);
    int err = rename(from, to) == 0 ? 0 : err_from_errno(errno);

    mem_free(from);
    mem_free(to);
    return err;
}

/* Whose process was killed before it counted. */
static bool is_unfinished(const char *name, int64_t *ret_start)
{
    char start[30];

    if (strlen(name) != 33 || strcmp(name + 29, ".tmp") != 0)
        return false;
    memcpy(start, name, 29);
    start[29] = '\0';
    return kv_snapshot_name(start, ret_start) == 0;
}

int kv_snapshot_settle(const char *dir, int64_t start)
{
    int err = file_sync_dir(dir);
    /* Only now that the new name is durable may the old ones go. */
    DIR *d = err == 0 ? opendir(dir) : NULL;

    if (d != NULL) {
        struct dirent *de;
        int64_t other;

        while ((de = readdir(d)) != NULL)
            if ((kv_snapshot_name(de->d_name, &other) == 0 && other < start) || (is_unfinished(de->d_name, &other) && other <= start))
                unlinkat(dirfd(d), de->d_name, 0);
        closedir(d);
    }
    return err;
}

void kv_snapshot_clean(const char *dir)
{
    DIR *d = opendir(dir);
    struct dirent *de;
    int64_t start;

    while (d != NULL && (de = readdir(d)) != NULL)
        if (strcmp(de->d_name, "snapshot.tmp") == 0 || is_unfinished(de->d_name, &start))
            (void)unlinkat(dirfd(d), de->d_name, 0);
    if (d != NULL)
        closedir(d);
}

int kv_snapshot_remove_above(const char *dir, int64_t end, bool *ret)
{
    DIR *d = opendir(dir);
    struct dirent *de;
    int64_t start, whole;

    *ret = false;
    if (d == NULL)
        return errno == ENOENT ? 0 : err_from_errno(errno);
    while ((de = readdir(d)) != NULL) {
        if (kv_snapshot_name(de->d_name, &start) != 0 || (kv_snapshot_end(dir, start, &whole) == 0 && whole <= end))
            continue;
        if (unlinkat(dirfd(d), de->d_name, 0) == 0)
            *ret = true;
    }
    closedir(d);
    return *ret ? file_sync_dir(dir) : 0;
}

int kv_snapshot_publish(const char *dir, int64_t start)
{
    int err = kv_snapshot_rename(dir, start);

    return err == 0 ? kv_snapshot_settle(dir, start) : err;
}

void kv_snapshot_discard(const char *dir, int64_t start)
{
    char *path = mem_printf("%s/snapshot-%020lld.tmp", dir, (long long)start);

    unlink(path);
    mem_free(path);
}
