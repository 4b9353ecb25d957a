/* Clients that wait for a key to get elements (BLPOP and its kin). Registered by key under the partition's lock; whoever pushes marks the key
 * ready, and before the partition is left the waiters are served in order of arrival, under the same lock (P9). */
#include "base/mem.h"
#include "kv/state.h"

static void note_due(struct kv *kv, const struct kv_blocked *b)
{
    if (b->due_ms != 0 && (kv->due_ms == 0 || b->due_ms < kv->due_ms))
        __atomic_store_n(&kv->due_ms, b->due_ms, __ATOMIC_RELAXED);
}

void kv_blocked_add(struct kv_ctx *c, struct kv_blocked *b, struct slice key)
{
    struct kv_name *n = kv_name_get(&c->kv->blocked, c->db, key);

    b->db = c->db;
    b->key = (char *)n->key;
    b->key_len = key.len;
    list_push_back(&n->who, &b->node);
    note_due(c->kv, b);
}

static struct kv_name *name_of(struct kv *kv, const struct kv_blocked *b)
{
    table_slot *s = kv_name_find(&kv->blocked, b->db, slice_of(b->key, b->key_len));

    CHECK(s != NULL);
    return table_slot_entry(*s);
}

void kv_blocked_remove(struct kv *kv, struct kv_blocked *b)
{
    struct kv_name *n;

    if (!list_linked(&b->node))
        return;
    n = name_of(kv, b);
    list_remove(&b->node);
    b->key = NULL;
    /* A key that is being served is dropped by whoever serves it. */
    if (list_empty(&n->who) && !list_linked(&n->ready))
        kv_name_drop(&kv->blocked, n);
}

void kv_blocked_ready(struct kv *kv, uint32_t db, struct slice key)
{
    table_slot *s;
    struct kv_name *n;

    if (GM_LIKELY(kv->blocked.count == 0))
        return;
    s = kv_name_find(&kv->blocked, db, key);
    if (s == NULL)
        return;
    n = table_slot_entry(*s);
    if (!list_linked(&n->ready))
        list_push_back(&kv->ready, &n->ready);
}

void kv_blocked_offer(struct kv_ctx *c, struct slice key)
{
    kv_blocked_ready(c->kv, c->db, key);
}

void kv_blocked_gone(struct kv *kv, uint32_t db, struct slice key)
{
    table_slot *s = GM_LIKELY(kv->blocked.count == 0) ? NULL : kv_name_find(&kv->blocked, db, key);

    if (s == NULL)
        return;
    ((struct kv_name *)table_slot_entry(*s))->gone = true;
    kv_blocked_ready(kv, db, key);
}

void kv_blocked_replaced(struct kv_ctx *c, struct slice key)
{
    kv_blocked_gone(c->kv, c->db, key);
}

static void count_when_gone(void *entry, void *arg)
{
    const struct kv_name *n = entry;

    LIST_FOREACH (b, &n->who) {
        if (LIST_ENTRY(b, struct kv_blocked, node)->when_gone) {
            ++*(uint64_t *)arg;
            return;
        }
    }
}

uint64_t kv_blocking_keys(const struct kv *kv, uint64_t *ret_gone)
{
    *ret_gone = 0;
    if (kv->blocked.count != 0)
        table_each(&kv->blocked, count_when_gone, ret_gone);
    return kv->blocked.count;
}

struct coming_due {
    struct kv *kv;
    int64_t now_ms;
};

static void offer_due(void *entry, void *arg)
{
    const struct coming_due *d = arg;
    struct kv_name *n = entry;

    LIST_FOREACH (p, &n->who) {
        const struct kv_blocked *b = LIST_ENTRY(p, struct kv_blocked, node);

        if (b->due_ms > d->now_ms)
            note_due(d->kv, b);
        else if (b->due_ms != 0 && !list_linked(&n->ready))
            list_push_back(&d->kv->ready, &n->ready);
    }
}

void kv_blocked_come_due(struct kv_ctx *c)
{
    struct coming_due d = {c->kv, c->now_ms};

    __atomic_store_n(&c->kv->due_ms, 0, __ATOMIC_RELAXED);
    table_each(&c->kv->blocked, offer_due, &d);
}

int64_t kv_blocked_due(const struct kv *kv)
{
    int64_t ms = __atomic_load_n(&kv->due_ms, __ATOMIC_RELAXED);

    return ms != 0 ? ms : INT64_MAX;
}

struct flushed {
    struct kv *kv;
    uint32_t db;
};

static void note_gone(void *entry, void *arg)
{
    const struct flushed *f = arg;
    struct kv_name *n = entry;

    if (n->db != f->db)
        return;
    n->gone = true;
    if (!list_linked(&n->ready))
        list_push_back(&f->kv->ready, &n->ready);
}

void kv_blocked_gone_all(struct kv *kv, uint32_t db)
{
    struct flushed f = {kv, db};

    if (kv->blocked.count != 0)
        table_each(&kv->blocked, note_gone, &f);
}

/* Serves the first waiter that can be satisfied; false when no other can be now. */
static bool serve_one(struct kv_ctx *c, struct kv_name *n)
{
    struct slice key = slice_of(n->key, n->key_len);

    for (struct list *p = n->who.next; p != &n->who;) {
        struct kv_blocked *b = LIST_ENTRY(p, struct kv_blocked, node);
        struct list *before = p->prev, *next;
        enum kv_serve how;
        struct kv_ref r;
        bool there = kv_ref_read(c, key, &r);

        if (!there && !n->gone)
            return false;
        if ((!(there && entry_type(r.e) == b->type) && !(n->gone && b->when_gone)) || (c->on_replica && !b->reads_only)) {
            p = p->next;
            continue;
        }
        /* Unlinked first: once satisfied, its owner may free it. One that declines has changed nothing and keeps its place. */
        list_remove(p);
        kv_tap_command_begin();
        how = b->serve(c, b, key);
        kv_tap_command_end();
        if (how != KV_SERVE_NO)
            return how == KV_SERVE_DONE;
        next = before->next;
        list_insert_between(p, before, next);
        note_due(c->kv, b);
        p = next;
    }
    return false;
}

static __attribute__((noinline)) void serve_ready(struct kv_ctx *c)
{
    struct kv *kv = c->kv;
    struct kv_ctx before = *c;

    c->spares = true;
    while (!list_empty(&kv->ready)) {
        struct kv_name *n = LIST_ENTRY(kv->ready.next, struct kv_name, ready);

        c->db = n->db;
        c->known = slice_of(n->key, n->key_len); /* each waiter looks it up */
        c->known_hash = kv_key_hash(c->known);
        while (serve_one(c, n))
            ;
        n->gone = false;
        list_remove(&n->ready);
        if (list_empty(&n->who))
            kv_name_drop(&kv->blocked, n);
    }
    c->db = before.db;
    c->spares = before.spares;
    c->known = before.known;
    c->known_hash = before.known_hash;
}

bool kv_has_blocked(const struct kv *kv)
{
    return kv->blocked.count != 0;
}

bool kv_blocked_pending(const struct kv *kv)
{
    return !list_empty(&kv->ready);
}

void kv_blocked_serve(struct kv_ctx *c)
{
    if (GM_UNLIKELY(!list_empty(&c->kv->ready)))
        serve_ready(c);
}
