#include "protocols/resp/keyspace_events.h"

#include <stdio.h>
#include <string.h>

#include "protocols/resp/swapdb.h"
#include "protocols/resp/pubsub.h"

/* In the order of CONFIG GET. */
static const struct {
    char letter;
    uint32_t kind;
} kinds[] = {{'g', NOTIFY_GENERIC},  {'$', NOTIFY_STRING}, {'l', NOTIFY_LIST},    {'s', NOTIFY_SET},
             {'h', NOTIFY_HASH},     {'z', NOTIFY_ZSET},   {'x', NOTIFY_EXPIRED}, {'e', NOTIFY_EVICTED},
             {'t', NOTIFY_STREAM},   {'d', NOTIFY_MODULE}, {'n', NOTIFY_NEW},     {'K', NOTIFY_KEYSPACE},
             {'E', NOTIFY_KEYEVENT}, {'m', NOTIFY_MISS}};

#define ALL (((1u << 12) - 1) & ~(uint32_t)(NOTIFY_KEYSPACE | NOTIFY_KEYEVENT))

const char *notify_parse(struct slice letters, uint32_t *ret)
{
    *ret = 0;
    for (size_t i = 0; i < letters.len; i++) {
        uint32_t kind = letters.data[i] == 'A' ? ALL : 0;

        for (unsigned k = 0; k < ARRAY_LEN(kinds); k++)
            if (kinds[k].letter == letters.data[i])
                kind = kinds[k].kind;
        if (kind == 0)
            return "Invalid event class character. Use 'Ag$lshzxeKEtmdn'.";
        *ret |= kind;
    }
    return NULL;
}

void notify_text(uint32_t set, char text[24])
{
    size_t n = 0;

    if ((set & ALL) == ALL)
        text[n++] = 'A';
    for (unsigned k = 0; k < ARRAY_LEN(kinds); k++)
        if ((set & kinds[k].kind) && !((set & ALL) == ALL && (kinds[k].kind & ALL)))
            text[n++] = kinds[k].letter;
    text[n] = '\0';
}

static void publish(struct resp_front *f, const char *what, uint32_t db, struct slice name,
                    struct slice message)
{
    struct buf channel = {0};

    buf_printf(&channel, "__%s@%u__:", what, database_index(f, db));
    buf_put_slice(&channel, name);
    pubsub_publish(f, PUBSUB_CHANNEL, buf_slice(&channel), message);
    buf_fini(&channel);
}

void notify_publish(struct resp_front *f, uint32_t db, const char *event, struct slice key)
{
    if (notify_wanted(f, NOTIFY_KEYSPACE))
        publish(f, "keyspace", db, key, slice_str(event));
    if (notify_wanted(f, NOTIFY_KEYEVENT))
        publish(f, "keyevent", db, slice_str(event), key);
}

void notify_if_deleted(struct resp_front *f, struct kv_ctx *kv, struct slice key)
{
    if (notify_wanted(f, NOTIFY_GENERIC) && kv_key_type(kv, key) == KV_NONE)
        notify_publish(f, kv->db, "del", key);
}

void notify_expire(struct resp_front *f, struct kv_ctx *kv, struct slice key)
{
    if (notify_wanted(f, NOTIFY_GENERIC))
        notify_publish(f, kv->db, kv_key_type(kv, key) == KV_NONE ? "del" : "expire", key);
}

void resp_front_lapsed(struct resp_front *f, uint32_t db, struct slice key, enum kv_lapse how)
{
    static const struct {
        unsigned class;
        const char *event;
    } events[] = {
        [KV_LAPSE_EXPIRED] = {NOTIFY_EXPIRED, "expired"},
        [KV_LAPSE_EVICTED] = {NOTIFY_EVICTED, "evicted"},
        [KV_LAPSE_FIELDS] = {NOTIFY_HASH, "hexpired"},
        [KV_LAPSE_EMPTY] = {NOTIFY_GENERIC, "del"},
    };

    if (notify_wanted(f, events[how].class) && db < KV_DATABASES)
        notify_publish(f, db, events[how].event, key);
}

void resp_front_created(struct resp_front *f, uint32_t db, struct slice key)
{
    if (notify_wanted(f, NOTIFY_NEW) && db < KV_DATABASES)
        notify_publish(f, db, "new", key);
}
