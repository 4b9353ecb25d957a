#include "protocols/resp/streams/stream_args_replies.h"

#include <errno.h>
#include <stdlib.h>

#include "base/decimal.h"
#include "base/err.h"
#include "base/mem.h"
#include "kv/isolation.h"
#include "protocols/resp/keyspace_events.h"
#include "protocols/resp/slow_command.h"

/* Like strtoull, but rejects a leading minus sign (string2ull in Redis' util.c). */
static bool parse_number(const char *text, uint64_t *ret)
{
    char *end;

    if (*text == '\0' || *text == '-')
        return false;
    errno = 0;
    *ret = strtoull(text, &end, 10);
    return errno == 0 && *end == '\0';
}

bool stream_id_parse(struct slice text, uint64_t seq, struct kv_stream_id *ret)
{
    char room[128], *dash;

    if (text.len >= sizeof(room))
        return false;
    if (text.len != 0)
        memcpy(room, text.data, text.len);
    room[text.len] = '\0';
    dash = strchr(room, '-');
    if (dash != NULL)
        *dash = '\0';
    ret->seq = seq;
    return parse_number(room, &ret->ms) && (dash == NULL || parse_number(dash + 1, &ret->seq));
}

static bool arg_id(struct exec *x, struct slice text, uint64_t seq, struct kv_stream_id *ret)
{
    if (stream_id_parse(text, seq, ret))
        return true;
    reply_error(&x->r, "ERR Invalid stream ID specified as stream command argument");
    return false;
}

bool stream_arg_id(struct exec *x, uint32_t i, struct kv_stream_id *ret)
{
    return arg_id(x, x->argv[i], 0, ret);
}

struct kv_stream_id *stream_arg_ids(struct exec *x, uint32_t from, uint32_t to)
{
    struct kv_stream_id *ids = mem_alloc(sizeof(ids[0]) * (to - from + 1));

    for (uint32_t i = from; i < to; i++) {
        if (!stream_arg_id(x, i, &ids[i - from])) {
            mem_free(ids);
            return NULL;
        }
    }
    return ids;
}

bool stream_arg_bound(struct exec *x, uint32_t i, bool end, struct kv_stream_id *ret)
{
    struct slice text = x->argv[i];
    bool open = text.len > 1 && text.data[0] == '(';

    if (slice_eq(text, SLICE_LIT("-")) || slice_eq(text, SLICE_LIT("+"))) {
        *ret = text.data[0] == '-' ? KV_STREAM_ID_MIN : KV_STREAM_ID_MAX;
        return true;
    }
    if (open)
        text = slice_of(text.data + 1, text.len - 1);
    if (!arg_id(x, text, end ? UINT64_MAX : 0, ret))
        return false;
    if (!open || (end ? kv_stream_id_prev(ret) : kv_stream_id_next(ret)))
        return true;
    reply_errorf(&x->r, "ERR invalid %s ID for the interval", end ? "end" : "start");
    return false;
}

bool stream_refs_option(const struct exec *x, uint32_t i, enum kv_refs *ret)
{
    static const char *const words[] = {
        [KV_REFS_KEEP] = "keepref", [KV_REFS_DROP] = "delref", [KV_REFS_ACKED] = "acked"};

    for (unsigned k = 0; k < ARRAY_LEN(words); k++) {
        if (exec_arg_is(x, i, words[k])) {
            *ret = (enum kv_refs)k;
            return true;
        }
    }
    return false;
}

void reply_stream_id(struct reply *r, struct kv_stream_id id)
{
    uint8_t text[41];
    size_t n = decimal_put(text, id.ms);

    text[n++] = '-';
    n += decimal_put(text + n, id.seq);
    reply_bulk(r, slice_of(text, n));
}

static void put_entry(struct reply *r, struct kv_stream_entry *e)
{
    reply_stream_id(r, e->id);
    if (e->pairs == 0) {
        reply_null_array(r);
        return;
    }
    reply_array(r, e->pairs * 2);
    while (e->pairs > 0) {
        struct slice name, value;

        kv_stream_pair(e, &name, &value);
        reply_bulk(r, name);
        reply_bulk(r, value);
    }
}

void reply_stream_entry(struct kv_stream_entry *e, void *reply)
{
    reply_array(reply, 2);
    put_entry(reply, e);
}

void reply_stream_claimed(struct kv_stream_entry *e, void *reply)
{
    reply_array(reply, 4);
    put_entry(reply, e);
    reply_int(reply, e->idle_ms);
    reply_int(reply, (int64_t)e->deliveries);
}

void reply_stream_entry_id(struct kv_stream_entry *e, void *reply)
{
    reply_stream_id(reply, e->id);
}

void reply_no_group(struct reply *r, struct slice key, struct slice group, const char *more)
{
    reply_errorf(r, "NOGROUP No such key '%.*s' or consumer group '%.*s'%s",
                 (int)MIN_OF(key.len, (size_t)128), (const char *)key.data,
                 (int)MIN_OF(group.len, (size_t)128), (const char *)group.data, more);
}

void stream_notify_consumer(struct resp_front *f, struct kv_ctx *kv, struct slice key, bool made)
{
    if (made)
        notify(f, kv, NOTIFY_STREAM, "xgroup-createconsumer", key);
}

static void skip_entry(struct kv_stream_entry *e, void *arg)
{
    (void)e;
    (void)arg;
}

/* Entries have no rank, so the beginning of the range is counted. */
bool stream_defers_range(struct exec *x, struct slice key, struct kv_stream_id from, struct kv_stream_id to,
                         uint64_t count)
{
    enum { PROBE_MAX = SLOW_WORK / (2 * WORK_PER_VISIT) };
    struct kv_ctx *kv = exec_kv(x, key);
    uint64_t n = 0;

    if (count < STREAM_DEFER_COUNT_MIN || kv_value_size(kv, key).elements < STREAM_DEFER_COUNT_MIN ||
        !slow_command_may_defer(x))
        return false;
    return kv_stream_range(kv, key, from, to, MIN_OF(count, (uint64_t)PROBE_MAX), false, skip_entry, NULL,
                           &n) == 0 &&
           slow_command_defers_elements(x, key, n);
}
