/* Effects as commands of Redis 7.2; kinds.def has their fields. They were made a moment ago by this thread,
 * so they are whole. */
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
    say_begin(e->db, name);
    say(e->name);
}

static void say_word(const char *word)
{
    say(slice_str(word));
}

static void say_rest(struct reader *r)
{
    say(reader_slice(r, reader_left(r)));
}

static void say_listed(const struct effect *e, const char *name, struct reader *r)
{
    begin(e, name);
    while (reader_left(r) > 0)
        say(reader_lslice(r));
    say_end();
}

static void say_scored(const struct effect *e, struct reader *r)
{
    char text[40];

    begin(e, "ZADD");
    while (reader_left(r) > 0) {
        struct slice member = reader_lslice(r);

        say(slice_of(text, (size_t)reply_double_text(text, sizeof(text), zset_score(reader_lslice(r)))));
        say(member);
    }
    say_end();
}

/* ---- streams ---- */

static struct kv_stream_id get_listed_id(struct reader *r, struct kv_stream_id before)
{
    uint64_t ms = before.ms + (uint64_t)reader_varint(r);

    return (struct kv_stream_id){ms, reader_uvarint(r)};
}

static void say_id(struct kv_stream_id id)
{
    char text[48];

    snprintf(text, sizeof(text), "%llu-%llu", (unsigned long long)id.ms, (unsigned long long)id.seq);
    say_word(text);
}

static void say_ids(struct reader *r)
{
    for (struct kv_stream_id id = KV_STREAM_ID_MIN; reader_left(r) > 0;) {
        id = get_listed_id(r, id);
        say_id(id);
    }
    say_end();
}

static void say_added(const struct effect *e, struct reader *r)
{
    reader_uvarint(r); /* entries ever added: the follower counts them */
    while (reader_left(r) > 0) {
        begin(e, "XADD");
        say_id(kv_stream_id_read(r));
        for (uint64_t n = 2 * reader_uvarint(r); n > 0; n--)
            say(reader_lslice(r));
        say_end();
    }
}

static void say_state(const struct effect *e, struct reader *r)
{
    begin(e, "XSETID");
    say_id(kv_stream_id_read(r));
    say_word("ENTRIESADDED");
    say_int((int64_t)reader_uvarint(r));
    say_word("MAXDELETEDID");
    say_id(kv_stream_id_read(r));
    say_end();
}

static void say_trimmed(const struct effect *e, struct reader *r)
{
    struct kv_stream_id id = kv_stream_id_read(r);

    begin(e, "XTRIM");
    if (kv_stream_id_next(&id)) {
        say_word("MINID");
        say_id(id);
    } else {
        say_word("MAXLEN");
        say_int(0);
    }
    say_end();
}

static void begin_group(const struct effect *e, const char *verb, struct reader *r)
{
    say_begin(e->db, "XGROUP");
    say_word(verb);
    say(e->name);
    say(reader_lslice(r));
}

static void say_pending(struct partition_guard *g, const struct effect *e, struct reader *r)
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
        say(group);
        say(consumer);
        say_int(0);
        say_id(id);
        say_word("TIME");
        say_int((int64_t)at_ms);
        say_word("RETRYCOUNT");
        say_int((int64_t)reader_uvarint(r));
        say_word("FORCE");
        say_word("JUSTID");
        say_word("LASTID");
        say_id(info.last_id);
        say_end();
    }
}

/* XCLAIM makes the consumer and moves the group on, and Redis 7.2 says no more of a delivery. One command has
 * one group and one consumer. */
static bool is_claimed(const struct effect *e, struct effect_walk all)
{
    struct effect other;

    while (effect_walk_next(&all, &other))
        if (other.kind == EFFECT_KV_STREAM_PENDING && slice_eq(other.name, e->name))
            return true;
    return false;
}

static bool say_of_stream(struct partition_guard *g, const struct effect *e, struct effect_walk all)
{
    struct reader r = reader_of(e->value);

    switch (e->kind) {
    case EFFECT_KV_STREAM_ADD:
        say_added(e, &r);
        return true;
    case EFFECT_KV_STREAM_STATE:
        say_state(e, &r);
        return true;
    case EFFECT_KV_STREAM_TRIM:
        say_trimmed(e, &r);
        return true;
    case EFFECT_KV_STREAM_DEL:
        begin(e, "XDEL");
        say_ids(&r);
        return true;
    case EFFECT_KV_STREAM_ACK:
        begin(e, "XACK");
        say(reader_lslice(&r));
        say_ids(&r);
        return true;
    case EFFECT_KV_STREAM_PENDING:
        say_pending(g, e, &r);
        return true;
    case EFFECT_KV_STREAM_GROUP:
        if (is_claimed(e, all))
            return true;
        begin_group(e, "SETID", &r);
        say_id(kv_stream_id_read(&r));
        say_word("ENTRIESREAD");
        say_int(reader_varint(&r));
        break;
    case EFFECT_KV_STREAM_GROUP_DEL:
        begin_group(e, "DESTROY", &r);
        break;
    case EFFECT_KV_STREAM_CONSUMER:
        if (is_claimed(e, all))
            return true;
        begin_group(e, "CREATECONSUMER", &r);
        say(reader_lslice(&r));
        break;
    case EFFECT_KV_STREAM_CONSUMER_DEL:
        begin_group(e, "DELCONSUMER", &r);
        say(reader_lslice(&r));
        break;
    default:
        return false;
    }
    say_end();
    return true;
}

/* ---- all kinds ---- */

static void say_string(const struct effect *e, struct reader *r)
{
    int64_t at_ms = reader_varint(r);

    begin(e, "SET");
    say_rest(r);
    if (at_ms != 0) {
        say_word("PXAT");
        say_int(at_ms);
    }
    say_end();
}

static void say_expiry(const struct effect *e, struct reader *r)
{
    int64_t at_ms = reader_varint(r);

    begin(e, at_ms == 0 ? "PERSIST" : "PEXPIREAT");
    if (at_ms != 0)
        say_int(at_ms);
    say_end();
}

/* A command for each run of fields that have the same time. */
static void say_field_times(const struct effect *e, struct reader *r)
{
    while (reader_left(r) > 0) {
        struct reader ahead = *r;
        int64_t at_ms = reader_varint(&ahead), n = 0;

        for (ahead = *r; reader_left(&ahead) > 0 && reader_varint(&ahead) == at_ms; n++)
            reader_lslice(&ahead);
        begin(e, at_ms == 0 ? "HPERSIST" : "HPEXPIREAT");
        if (at_ms != 0)
            say_int(at_ms);
        say_word("FIELDS");
        for (say_int(n); n > 0; n--) {
            reader_varint(r);
            say(reader_lslice(r));
        }
        say_end_timed();
    }
}

static void say_lapsed(const struct effect *e, struct reader *r)
{
    while (reader_left(r) > 0) {
        say_begin(e->db, "DEL");
        say(reader_lslice(r));
        say_end();
    }
}

bool say_effect(struct partition_guard *g, const struct effect *e, struct effect_walk all, bool new_lists)
{
    struct reader r = reader_of(e->value);

    switch (e->kind) {
    case EFFECT_KV_DEL:
        begin(e, "DEL");
        say_end();
        break;
    case EFFECT_KV_DEL_MANY:
        say_lapsed(e, &r);
        break;
    case EFFECT_KV_EXPIRE:
        say_expiry(e, &r);
        break;
    case EFFECT_KV_STRING_SET:
        say_string(e, &r);
        break;
    case EFFECT_KV_STRING_RANGE:
        begin(e, "SETRANGE");
        say_int((int64_t)reader_uvarint(&r));
        say_rest(&r);
        say_end();
        break;
    case EFFECT_KV_HASH_SET:
        say_listed(e, "HSET", &r);
        break;
    case EFFECT_KV_HASH_DEL:
        say_listed(e, "HDEL", &r);
        break;
    case EFFECT_KV_HASH_TIMES: /* Redis 7.2 has none: it hears of a field when that goes */
        say_field_times(e, &r);
        break;
    case EFFECT_KV_SET_ADD:
        say_listed(e, "SADD", &r);
        break;
    case EFFECT_KV_SET_REM:
        say_listed(e, "SREM", &r);
        break;
    case EFFECT_KV_ZSET_ADD:
        say_scored(e, &r);
        break;
    case EFFECT_KV_ZSET_REM:
        say_listed(e, "ZREM", &r);
        break;
    case EFFECT_KV_LIST_PUT:
        if (!new_lists)
            return false;
        reader_varint(&r); /* the place, which is the end */
        say_listed(e, "RPUSH", &r);
        break;
    default:
        return say_of_stream(g, e, all);
    }
    return true;
}
