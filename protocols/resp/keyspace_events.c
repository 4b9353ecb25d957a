#include "protocols/resp/keyspace_events.h"

#include <stdio.h>
#include <string.h>

#include "kv/replica_events.h"
#include "partition/replica_reads.h"
#include "protocols/resp/primary/primary.h"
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

/* Returns whether it may have subscribers. */
static bool publish_to(struct resp_front *f, const char *what, uint32_t db, struct slice name,
                       struct slice message)
{
    struct pubsub_event event = {.binding = (uint16_t)(database_index(f, db) + 1)};
    int copies = event.binding != 1 && __atomic_load_n(&f->has_bound_sessions, __ATOMIC_RELAXED) ? 2 : 1;
    struct buf channel = {0};
    bool received = false;

    for (int i = 0; i < copies; i++) {
        event.is_named_0 = i == 1;
        buf_clear(&channel);
        buf_printf(&channel, "__%s@%d__:", what, event.is_named_0 ? 0 : event.binding - 1);
        buf_put_slice(&channel, name);
        received |= pubsub_publish_event(f, event, buf_slice(&channel), message);
    }
    buf_fini(&channel);
    return received;
}

static bool publish(struct resp_front *f, uint32_t db, unsigned kind, struct slice event, struct slice key)
{
    uint32_t enabled = __atomic_load_n(&f->notify, __ATOMIC_RELAXED);
    bool received = false;

    if (!(enabled & kind) || db >= KV_DATABASES)
        return false;
    if (enabled & NOTIFY_KEYSPACE)
        received |= publish_to(f, "keyspace", db, key, event);
    if (enabled & NOTIFY_KEYEVENT)
        received |= publish_to(f, "keyevent", db, event, key);
    return received;
}

/* ---- replicas ---- */

static bool logs_events(const struct resp_front *f)
{
    return cluster_on(f) && primary_mode(f) && notify_wanted(f, NOTIFY_KEYSPACE | NOTIFY_KEYEVENT);
}

void notify_update_engine(struct resp_front *f)
{
    __atomic_store_n(&f->o.forms->tell_created, notify_wanted(f, NOTIFY_NEW), __ATOMIC_RELAXED);
    __atomic_store_n(&f->o.forms->logs_events, logs_events(f), __ATOMIC_RELAXED);
}

/* Redis sends these commands to its replicas as other ones. */
static const char *event_on_replica(const char *event)
{
    static const char *const names[][2] = {
        {"incrbyfloat", "set"}, {"hincrbyfloat", "hset"}, {"spop", "srem"}};

    for (size_t i = 0; i < ARRAY_LEN(names); i++)
        if (strcmp(event, names[i][0]) == 0)
            return names[i][1];
    return event;
}

void resp_front_replicated(struct resp_front *f, uint32_t db, struct slice key, char class_letter,
                           struct slice event)
{
    for (size_t k = 0; k < ARRAY_LEN(kinds); k++)
        if (kinds[k].letter == class_letter && publish(f, db, kinds[k].kind, event, key))
            partition_note_replica_read(partitions_get(f->o.partitions, PRIMARY_PARTITION));
}

/* ---- the leader ---- */

void notify_publish(struct resp_front *f, const struct kv_ctx *kv, unsigned kind, const char *event,
                    struct slice key)
{
    (void)publish(f, kv->db, kind, slice_str(event), key);
    if (!(kind & ALL) || !logs_events(f))
        return;
    for (size_t k = 0; k < ARRAY_LEN(kinds); k++)
        if (kinds[k].kind == kind)
            kv_log_event(kv, key, kinds[k].letter, event_on_replica(event));
}

void notify_if_deleted(struct resp_front *f, struct kv_ctx *kv, struct slice key)
{
    if (notify_wanted(f, NOTIFY_GENERIC) && kv_key_type(kv, key) == KV_NONE)
        notify_publish(f, kv, NOTIFY_GENERIC, "del", key);
}

void notify_expire(struct resp_front *f, struct kv_ctx *kv, struct slice key)
{
    if (notify_wanted(f, NOTIFY_GENERIC))
        notify_publish(f, kv, NOTIFY_GENERIC, kv_key_type(kv, key) == KV_NONE ? "del" : "expire", key);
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

    (void)publish(f, db, events[how].class, slice_str(events[how].event), key);
}

void resp_front_created(struct resp_front *f, uint32_t db, struct slice key)
{
    (void)publish(f, db, NOTIFY_NEW, SLICE_LIT("new"), key);
}
