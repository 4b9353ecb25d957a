/* ACL LOG: recent denied commands and failed logins. */
#include "base/clock.h"
#include "base/mem.h"
#include "protocols/resp/acl/acl.h"

enum { DEFAULT_ENTRIES = 128, COMPARED = 10, SAME_MS = 60000, OBJECT_MAX = 1024 };

struct entry {
    struct list node; /* latest first */
    enum acl_denied why;
    enum acl_context context;
    uint64_t id, count;
    int64_t made_ms, last_ms;
    struct buf user, object, client; /* owned */
};

struct acl_log {
    struct mutex mutex;
    struct list entries;
    uint32_t count;
    uint32_t max;                        /* atomic */
    uint64_t denied[ACL_NO_CHANNEL + 1]; /* atomic: since the start, by enum acl_denied */
    uint64_t next_id;
};

struct acl_log *acl_log_new(void)
{
    struct acl_log *l = mem_zalloc(sizeof(*l));

    mutex_init(&l->mutex);
    list_init(&l->entries);
    l->max = DEFAULT_ENTRIES;
    return l;
}

static void trim(struct acl_log *l, uint32_t max)
{
    while (l->count > max) {
        struct entry *e = LIST_ENTRY(l->entries.prev, struct entry, node);

        list_remove(&e->node);
        buf_fini(&e->user);
        buf_fini(&e->object);
        buf_fini(&e->client);
        mem_free(e);
        l->count--;
    }
}

void acl_log_reset(struct acl_log *l)
{
    mutex_lock(&l->mutex);
    trim(l, 0);
    mutex_unlock(&l->mutex);
}

uint32_t acl_log_max(const struct acl_log *l)
{
    return __atomic_load_n(&l->max, __ATOMIC_RELAXED);
}

void acl_log_set_max(struct acl_log *l, uint32_t max)
{
    __atomic_store_n(&l->max, max, __ATOMIC_RELAXED);
}

uint64_t acl_log_denied(const struct acl_log *l, enum acl_denied why)
{
    return __atomic_load_n(&l->denied[why], __ATOMIC_RELAXED);
}

void acl_log_free(struct acl_log *l)
{
    if (l == NULL)
        return;
    trim(l, 0);
    mutex_fini(&l->mutex);
    mem_free(l);
}

/* As in Redis, a denial that repeats within a minute updates the existing entry. */
static struct entry *find_same(struct acl_log *l, enum acl_denied why, enum acl_context context,
                               struct slice user, struct slice object, int64_t now)
{
    unsigned checked = 0;

    LIST_FOREACH (n, &l->entries) {
        struct entry *e = LIST_ENTRY(n, struct entry, node);

        if (checked++ == COMPARED)
            break;
        if (e->why == why && e->context == context && now - e->last_ms <= SAME_MS &&
            slice_eq(buf_slice(&e->user), user) && slice_eq(buf_slice(&e->object), object))
            return e;
    }
    return NULL;
}

void acl_log_add(struct session *s, enum acl_denied why, enum acl_context context, const char *user,
                 struct slice object)
{
    struct acl_log *l = s->w->front->acl_log;
    int64_t now = clock_wall_ms();
    struct buf client = {0};
    struct entry *e;

    object.len = MIN_OF(object.len, (size_t)OBJECT_MAX);
    session_describe(s, &client);
    __atomic_add_fetch(&l->denied[why], 1, __ATOMIC_RELAXED);
    client.len--; /* drop the newline */
    mutex_lock(&l->mutex);
    e = find_same(l, why, context, slice_str(user), object, now);
    if (e != NULL) {
        list_remove(&e->node);
        buf_fini(&e->client);
    } else {
        e = mem_zalloc(sizeof(*e));
        e->why = why;
        e->context = context;
        e->id = l->next_id++;
        e->made_ms = now;
        buf_put_str(&e->user, user);
        buf_put_slice(&e->object, object);
        l->count++;
    }
    e->count++;
    e->last_ms = now;
    e->client = client;
    list_push_front(&l->entries, &e->node);
    trim(l, acl_log_max(l));
    mutex_unlock(&l->mutex);
}

static void reply_entry(struct reply *r, const struct entry *e, int64_t now)
{
    static const char *const reasons[] = {"", "database", "command", "key", "auth", "channel"};
    static const char *const contexts[] = {"toplevel", "multi", "lua"};

    reply_map(r, 10);
    reply_bulk_str(r, "count");
    reply_int(r, (int64_t)e->count);
    reply_bulk_str(r, "reason");
    reply_bulk_str(r, reasons[e->why]);
    reply_bulk_str(r, "context");
    reply_bulk_str(r, contexts[e->context]);
    reply_bulk_str(r, "object");
    reply_bulk(r, buf_slice(&e->object));
    reply_bulk_str(r, "username");
    reply_bulk(r, buf_slice(&e->user));
    reply_bulk_str(r, "age-seconds");
    reply_double(r, (double)(now - e->last_ms) / 1000);
    reply_bulk_str(r, "client-info");
    reply_bulk(r, buf_slice(&e->client));
    reply_bulk_str(r, "entry-id");
    reply_int(r, (int64_t)e->id);
    reply_bulk_str(r, "timestamp-created");
    reply_int(r, e->made_ms);
    reply_bulk_str(r, "timestamp-last-updated");
    reply_int(r, e->last_ms);
}

void acl_log_reply(struct acl_log *l, struct reply *r, uint64_t max)
{
    int64_t now = clock_wall_ms();

    mutex_lock(&l->mutex);
    max = MIN_OF(max, (uint64_t)l->count);
    reply_array(r, max);
    LIST_FOREACH (n, &l->entries) {
        if (max-- == 0)
            break;
        reply_entry(r, LIST_ENTRY(n, struct entry, node), now);
    }
    mutex_unlock(&l->mutex);
}
