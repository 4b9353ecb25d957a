/* Translates effects into Redis 7.2 commands; kinds.def describes their fields. This thread has just encoded
 * them, so they need no validation. */
#include <stdio.h>

#include "kv/stream.h"
#include "protocols/resp/replication/propagate.h"

struct effect_walk effect_walk_from(const struct partition_guard *g, size_t at)
{
    const struct buf *b = &g->fx.batch->bytes;
    struct effect_walk w = {.header = {.last_offset_delta = INT32_MAX}, .r = reader_of(SLICE_LIT(""))};

    at = MAX_OF(at, (size_t)BATCH_HEADER_SIZE);
    if (b->len > at)
        w.r = reader_of(slice_of(b->data + at, b->len - at));
    return w;
}

bool effect_walk_next(struct effect_walk *w, struct effect *ret)
{
    while (reader_left(&w->r) > 0) {
        struct record_iter it = {.r = w->r, .h = &w->header, .left = 1};
        struct record record;

        CHECK(record_iter_next(&it, &record) == 1 && effect_read(&record, ret) == 0);
        w->r = it.r;
        if (ret->kind >= EFFECT_KV_DEL && ret->db < KV_DATABASES)
            return true;
    }
    return false;
}

static void begin(const struct effect *e, const char *name)
{
    prop_begin(e->db, name);
    prop_arg(e->name);
}

static void emit_word(const char *word)
{
    prop_arg(slice_str(word));
}

static void emit_rest(struct reader *r)
{
    prop_arg(reader_slice(r, reader_left(r)));
}

static void emit_listed(const struct effect *e, const char *name, struct reader *r)
{
    begin(e, name);
    while (reader_left(r) > 0)
        prop_arg(reader_lslice(r));
    prop_end();
}

static void emit_zadd(const struct effect *e, struct reader *r)
{
    char text[40];

    begin(e, "ZADD");
    while (reader_left(r) > 0) {
        struct slice member = reader_lslice(r);

        prop_arg(slice_of(text, (size_t)reply_double_text(text, sizeof(text), zset_score(reader_lslice(r)))));
        prop_arg(member);
    }
    prop_end();
}

/* ---- streams ---- */

static struct kv_stream_id get_listed_id(struct reader *r, struct kv_stream_id before)
{
    uint64_t ms = before.ms + (uint64_t)reader_varint(r);

    return (struct kv_stream_id){ms, reader_uvarint(r)};
}

static void emit_id(struct kv_stream_id id)
{
    char text[48];

    snprintf(text, sizeof(text), "%llu-%llu", (unsigned long long)id.ms, (unsigned long long)id.seq);
    emit_word(text);
}

static void emit_ids(struct reader *r)
{
    for (struct kv_stream_id id = KV_STREAM_ID_MIN; reader_left(r) > 0;) {
        id = get_listed_id(r, id);
        emit_id(id);
    }
    prop_end();
}

static void emit_xadd(const struct effect *e, struct reader *r)
{
    reader_uvarint(r); /* entries ever added: the follower counts them */
    while (reader_left(r) > 0) {
        begin(e, "XADD");
        emit_id(kv_stream_id_read(r));
        for (uint64_t n = 2 * reader_uvarint(r); n > 0; n--)
            prop_arg(reader_lslice(r));
        prop_end();
    }
}

static void emit_xsetid(const struct effect *e, struct reader *r)
{
    begin(e, "XSETID");
    emit_id(kv_stream_id_read(r));
    emit_word("ENTRIESADDED");
    prop_int((int64_t)reader_uvarint(r));
    emit_word("MAXDELETEDID");
    emit_id(kv_stream_id_read(r));
    prop_end();
}

static void emit_xtrim(const struct effect *e, struct reader *r)
{
    struct kv_stream_id id = kv_stream_id_read(r);

    begin(e, "XTRIM");
    if (kv_stream_id_next(&id)) {
        emit_word("MINID");
        emit_id(id);
    } else {
        emit_word("MAXLEN");
        prop_int(0);
    }
    prop_end();
}

static void begin_group(const struct effect *e, const char *verb, struct reader *r)
{
    prop_begin(e->db, "XGROUP");
    emit_word(verb);
    prop_arg(e->name);
    prop_arg(reader_lslice(r));
}

static void emit_xclaim(struct partition_guard *g, const struct effect *e, struct reader *r)
{
    struct slice group = reader_lslice(r), consumer = reader_lslice(r);
    struct kv_stream_id id = KV_STREAM_ID_MIN;
    struct kv_group_info info = {.last_id = KV_STREAM_ID_MIN};
    struct kv_ctx kv = g->kv;
    uint64_t at_ms = (uint64_t)reader_varint(r);

    kv.db = e->db;
    kv.uses = KV_USES_UNTOLD;
    (void)kv_group_info(&kv, e->name, group, &info);
    while (reader_left(r) > 0) {
        id = get_listed_id(r, id);
        at_ms += (uint64_t)reader_varint(r);
        begin(e, "XCLAIM");
        prop_arg(group);
        prop_arg(consumer);
        prop_int(0);
        emit_id(id);
        emit_word("TIME");
        prop_int((int64_t)at_ms);
        emit_word("RETRYCOUNT");
        prop_int((int64_t)reader_uvarint(r));
        emit_word("FORCE");
        emit_word("JUSTID");
        emit_word("LASTID");
        emit_id(info.last_id);
        prop_end();
    }
}

/* XCLAIM creates the consumer. A command involves only one group and one consumer. */
static bool is_claimed(const struct effect *e, struct effect_walk all)
{
    struct effect other;

    while (effect_walk_next(&all, &other))
        if (other.kind == EFFECT_KV_STREAM_PENDING && slice_eq(other.name, e->name))
            return true;
    return false;
}

static bool emit_stream(struct partition_guard *g, const struct effect *e, struct effect_walk all)
{
    struct reader r = reader_of(e->value);

    switch (e->kind) {
    case EFFECT_KV_STREAM_ADD:
        emit_xadd(e, &r);
        return true;
    case EFFECT_KV_STREAM_STATE:
        emit_xsetid(e, &r);
        return true;
    case EFFECT_KV_STREAM_TRIM:
        emit_xtrim(e, &r);
        return true;
    case EFFECT_KV_STREAM_DEL:
        begin(e, "XDEL");
        emit_ids(&r);
        return true;
    case EFFECT_KV_STREAM_ACK:
        begin(e, "XACK");
        prop_arg(reader_lslice(&r));
        emit_ids(&r);
        return true;
    case EFFECT_KV_STREAM_PENDING:
        emit_xclaim(g, e, &r);
        return true;
    case EFFECT_KV_STREAM_GROUP:
        begin_group(e, "SETID", &r);
        emit_id(kv_stream_id_read(&r));
        emit_word("ENTRIESREAD");
        prop_int(reader_varint(&r));
        break;
    case EFFECT_KV_STREAM_GROUP_DEL:
        begin_group(e, "DESTROY", &r);
        break;
    case EFFECT_KV_STREAM_CONSUMER:
        if (is_claimed(e, all))
            return true;
        begin_group(e, "CREATECONSUMER", &r);
        prop_arg(reader_lslice(&r));
        break;
    case EFFECT_KV_STREAM_CONSUMER_DEL:
        begin_group(e, "DELCONSUMER", &r);
        prop_arg(reader_lslice(&r));
        break;
    default:
        return false;
    }
    prop_end();
    return true;
}

/* ---- all kinds ---- */

static void emit_set(const struct effect *e, struct reader *r)
{
    int64_t at_ms = reader_varint(r);

    begin(e, "SET");
    emit_rest(r);
    if (at_ms != 0) {
        emit_word("PXAT");
        prop_int(at_ms);
    }
    prop_end();
}

static void emit_expiry(const struct effect *e, struct reader *r)
{
    int64_t at_ms = reader_varint(r);

    begin(e, at_ms == 0 ? "PERSIST" : "PEXPIREAT");
    if (at_ms != 0)
        prop_int(at_ms);
    prop_end();
}

/* Emits one command per run of fields with the same expiry time. */
static void emit_field_ttls(const struct effect *e, struct reader *r)
{
    while (reader_left(r) > 0) {
        struct reader ahead = *r;
        int64_t at_ms = reader_varint(&ahead), n = 0;

        for (ahead = *r; reader_left(&ahead) > 0 && reader_varint(&ahead) == at_ms; n++)
            reader_lslice(&ahead);
        begin(e, at_ms == 0 ? "HPERSIST" : "HPEXPIREAT");
        if (at_ms != 0)
            prop_int(at_ms);
        emit_word("FIELDS");
        for (prop_int(n); n > 0; n--) {
            reader_varint(r);
            prop_arg(reader_lslice(r));
        }
        prop_end_timed();
    }
}

static void emit_deletes(const struct effect *e, struct reader *r)
{
    while (reader_left(r) > 0) {
        prop_begin(e->db, "DEL");
        prop_arg(reader_lslice(r));
        prop_end();
    }
}

bool prop_effect(struct partition_guard *g, const struct effect *e, struct effect_walk all, bool new_lists)
{
    struct reader r = reader_of(e->value);

    switch (e->kind) {
    case EFFECT_KV_DEL:
        begin(e, "DEL");
        prop_end();
        break;
    case EFFECT_KV_DEL_MANY:
        emit_deletes(e, &r);
        break;
    case EFFECT_KV_EXPIRE:
        emit_expiry(e, &r);
        break;
    case EFFECT_KV_STRING_SET:
        emit_set(e, &r);
        break;
    case EFFECT_KV_STRING_RANGE:
        begin(e, "SETRANGE");
        prop_int((int64_t)reader_uvarint(&r));
        emit_rest(&r);
        prop_end();
        break;
    case EFFECT_KV_HASH_SET:
        emit_listed(e, "HSET", &r);
        break;
    case EFFECT_KV_HASH_DEL:
        emit_listed(e, "HDEL", &r);
        break;
    case EFFECT_KV_HASH_TIMES: /* Redis 7.2 has no field TTLs; it gets the deletion on expiry */
        emit_field_ttls(e, &r);
        break;
    case EFFECT_KV_SET_ADD:
        emit_listed(e, "SADD", &r);
        break;
    case EFFECT_KV_SET_REM:
        emit_listed(e, "SREM", &r);
        break;
    case EFFECT_KV_ZSET_ADD:
        emit_zadd(e, &r);
        break;
    case EFFECT_KV_ZSET_REM:
        emit_listed(e, "ZREM", &r);
        break;
    case EFFECT_KV_LIST_PUT:
        if (!new_lists)
            return false;
        reader_varint(&r); /* the position, always the tail */
        emit_listed(e, "RPUSH", &r);
        break;
    default:
        return emit_stream(g, e, all);
    }
    return true;
}
