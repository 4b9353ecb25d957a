#include "protocols/resp/pubsub.h"

#include "base/err.h"
#include "base/hash.h"
#include "base/mem.h"
#include "protocols/resp/acl/acl.h"
#include "protocols/resp/pubsub_private.h"
#include "protocols/resp/push_budget.h"

/* A transaction or script cannot wait for the number of receivers. It stops counting after some milliseconds. */
enum { UNINTERRUPTED_STEPS = 4000000 };

/* A channel or pattern in the directory. */
struct channel {
    struct strnode node;
    struct pattern_entry pattern;
    uint64_t total;
    uint32_t per_worker[]; /* subscribers on each worker; the name follows */
};

struct pubsub *pubsub_new(unsigned workers)
{
    struct pubsub *ps = mem_zalloc(sizeof(*ps));

    ps->workers = workers;
    for (int i = 0; i < PUBSUB_STRIPES; i++) {
        mutex_init(&ps->stripes[i].mu);
        mutex_init(&ps->shards[i].mu);
    }
    mutex_init(&ps->patterns.mu);
    return ps;
}

void pubsub_free(struct pubsub *ps)
{
    if (ps == NULL)
        return;
    for (int i = 0; i < PUBSUB_STRIPES; i++) {
        CHECK(ps->stripes[i].channels.count == 0 && ps->shards[i].channels.count == 0);
        mutex_fini(&ps->stripes[i].mu);
        mutex_fini(&ps->shards[i].mu);
    }
    mutex_fini(&ps->patterns.mu);
    mem_free(ps);
}

struct pubsub_worker *pubsub_worker_new(struct resp_worker *w)
{
    struct pubsub_worker *pw = mem_zalloc(sizeof(*pw));

    pw->w = w;
    pubsub_delivery_init(pw);
    pubsub_backlog_worker_init(pw);
    return pw;
}

void pubsub_worker_free(struct pubsub_worker *pw)
{
    if (pw == NULL)
        return;
    CHECK(pw->subscriptions.count == 0);
    pubsub_delivery_fini(pw);
    mem_free(pw->throttled);
    mem_free(pw);
}

/* ---- the directory ---- */

static struct channel_stripe *stripe_of(struct pubsub *ps, struct slice name, enum pubsub_kind kind)
{
    if (kind == PUBSUB_PATTERN)
        return &ps->patterns;
    return &(kind == PUBSUB_SHARD ? ps->shards : ps->stripes)[hash_bytes(name.data, name.len) >> 58];
}

static void directory_add(struct pubsub *ps, struct slice name, enum pubsub_kind kind, unsigned worker)
{
    struct channel_stripe *st = stripe_of(ps, name, kind);
    struct strnode *n;
    struct channel *ch;

    mutex_lock(&st->mu);
    n = strmap_find(&st->channels, name);
    if (n != NULL) {
        ch = CONTAINER_OF(n, struct channel, node);
    } else {
        size_t head = sizeof(*ch) + sizeof(ch->per_worker[0]) * ps->workers;

        ch = mem_zalloc(head + name.len);
        if (name.len != 0)
            memcpy((uint8_t *)ch + head, name.data, name.len);
        ch->node.key = slice_of((uint8_t *)ch + head, name.len);
        strmap_add(&st->channels, &ch->node);
        if (kind == PUBSUB_PATTERN) {
            pattern_index_add(&ps->pattern_index, &ch->pattern, ch->node.key);
            __atomic_add_fetch(&ps->pattern_count, 1, __ATOMIC_RELEASE);
        } else {
            __atomic_add_fetch(kind == PUBSUB_CHANNEL ? &ps->channel_count : &ps->shard_count, 1, __ATOMIC_RELAXED);
        }
    }
    ch->per_worker[worker]++;
    ch->total++;
    mutex_unlock(&st->mu);
}

static void directory_remove(struct pubsub *ps, struct slice name, enum pubsub_kind kind, unsigned worker)
{
    struct channel_stripe *st = stripe_of(ps, name, kind);
    struct channel *ch;
    struct strnode *n;

    mutex_lock(&st->mu);
    n = strmap_find(&st->channels, name);
    CHECK(n != NULL);
    ch = CONTAINER_OF(n, struct channel, node);
    CHECK(ch->per_worker[worker] > 0);
    ch->per_worker[worker]--;
    if (--ch->total == 0) {
        strmap_remove(&st->channels, n);
        if (kind == PUBSUB_PATTERN) {
            pattern_index_remove(&ps->pattern_index, &ch->pattern, NULL);
            __atomic_sub_fetch(&ps->pattern_count, 1, __ATOMIC_RELEASE);
        } else {
            __atomic_sub_fetch(kind == PUBSUB_CHANNEL ? &ps->channel_count : &ps->shard_count, 1, __ATOMIC_RELAXED);
        }
        mem_free(ch);
    }
    mutex_unlock(&st->mu);
}

uint64_t pubsub_pattern_count(struct resp_front *f)
{
    return __atomic_load_n(&f->pubsub->pattern_count, __ATOMIC_ACQUIRE);
}

uint64_t pubsub_channel_count(struct resp_front *f)
{
    return __atomic_load_n(&f->pubsub->channel_count, __ATOMIC_RELAXED);
}

uint64_t pubsub_shard_count(struct resp_front *f)
{
    return __atomic_load_n(&f->pubsub->shard_count, __ATOMIC_RELAXED);
}

uint64_t pubsub_client_count(struct resp_front *f)
{
    return __atomic_load_n(&f->pubsub->client_count, __ATOMIC_RELAXED);
}

/* ---- publishing ---- */

void pubsub_send(struct session *s, struct slice channel, struct slice payload, bool to_patterns)
{
    if (s->acl != NULL && !acl_shows_message(s, channel, payload))
        return;
    LIST_FOREACH (node, &s->subscriptions) {
        const struct topic *t = LIST_ENTRY(node, struct subscription, mine)->topic;
        bool matches = (t->kind == PUBSUB_CHANNEL && slice_eq(t->node.key, channel)) ||
                       (t->kind == PUBSUB_PATTERN && to_patterns && slice_glob(t->node.key, channel, false));

        if (matches && session_may_push(s)) {
            struct reply r = session_reply(s);

            pubsub_delivery_write_head(&r, t);
            reply_bulk(&r, channel);
            reply_bulk(&r, payload);
        }
    }
}

static bool patterns_apply(struct resp_front *f, enum pubsub_kind kind)
{
    return kind == PUBSUB_CHANNEL && pubsub_pattern_count(f) != 0;
}

/* NULL if the message can have no receiver. */
static struct message *message_if_heard(struct resp_front *f, enum pubsub_kind kind, struct slice channel,
                                        struct slice payload)
{
    if (!patterns_apply(f, kind) && pubsub_subscribers(f, kind, channel) == 0)
        return NULL;
    return pubsub_message_new(f, kind, channel, payload);
}

/* Leaves the matching to the workers. */
static void address_all_patterns(struct message *m)
{
    struct resp_front *f = m->front;

    for (unsigned w = 0; w < f->pubsub->workers; w++)
        m->deliveries[w].to_patterns = __atomic_load_n(&f->workers[w].pubsub->has_patterns, __ATOMIC_ACQUIRE);
}

/* Adds the subscriptions of matching patterns to *receivers. Returns false if the steps did not suffice for all. */
static bool address_matching_patterns(struct message *m, int64_t *steps, uint64_t *receivers)
{
    struct pubsub *ps = m->front->pubsub;
    struct pattern_search search = {.text = m->channel};
    struct pattern_entry *e;

    mutex_lock(&ps->patterns.mu);
    while ((e = pattern_search_next(&ps->pattern_index, &search, steps)) != NULL) {
        const struct channel *ch = CONTAINER_OF(e, struct channel, pattern);

        *receivers += ch->total;
        *steps -= ps->workers;
        for (unsigned w = 0; w < ps->workers; w++)
            m->deliveries[w].to_patterns |= ch->per_worker[w] != 0;
    }
    mutex_unlock(&ps->patterns.mu);
    if (!search.is_done)
        address_all_patterns(m);
    return search.is_done;
}

/* Adds the channel's subscribers to `receivers`, and returns the sum. Takes the message. */
static uint64_t post(struct message *m, uint64_t receivers)
{
    struct pubsub *ps = m->front->pubsub;
    struct channel_stripe *st = stripe_of(ps, m->channel, m->kind);
    struct strnode *n;

    mutex_lock(&st->mu);
    n = strmap_find(&st->channels, m->channel);
    if (n != NULL) {
        const struct channel *ch = CONTAINER_OF(n, struct channel, node);

        receivers += ch->total;
        if (m->reply != NULL)
            m->reply->receivers = ch->total;
        for (unsigned w = 0; w < ps->workers; w++)
            m->deliveries[w].to_channel = ch->per_worker[w] != 0;
    }
    pubsub_message_post(m, receivers);
    mutex_unlock(&st->mu);
    pubsub_message_release(m);
    return receivers;
}

static void send_pending_reply(struct worker *worker, struct mail *mail)
{
    struct pending_reply *p = CONTAINER_OF(mail, struct pending_reply, mail);
    struct session *s = session_find(p->w, p->conn_id);

    (void)worker;
    if (s != NULL) {
        struct reply r = session_answer(s);

        reply_int(&r, (int64_t)p->receivers);
        session_unblock(s);
    }
    mem_free(p);
}

/* All PUBLISH commands of one loop iteration share a budget. */
static int64_t *counting_steps(struct resp_worker *w)
{
    struct pubsub_worker *pw = w->pubsub;

    if (pw->turn_us != worker_now_us(w->worker)) {
        pw->turn_us = worker_now_us(w->worker);
        pw->counting_steps = PUSH_TURN_STEPS;
    }
    return &pw->counting_steps;
}

void pubsub_publish(struct exec *x, enum pubsub_kind kind, struct slice channel, struct slice payload)
{
    struct message *m = message_if_heard(x->w->front, kind, channel, payload);
    int64_t uninterrupted = UNINTERRUPTED_STEPS;
    uint64_t receivers = 0;

    if (m == NULL) {
        reply_int(&x->r, 0);
    } else if (!patterns_apply(m->front, kind) ||
               address_matching_patterns(m, x->in_exec ? &uninterrupted : counting_steps(x->w), &receivers) ||
               x->in_exec) {
        reply_int(&x->r, (int64_t)post(m, receivers));
    } else {
        m->reply = mem_alloc(sizeof(*m->reply));
        *m->reply = (struct pending_reply){.mail.deliver = send_pending_reply, .w = x->w, .conn_id = x->s->c->id};
        session_block(x->s);
        x->outcome = EXEC_BLOCKED;
        (void)post(m, receivers);
    }
}

static bool publish_unmatched(struct resp_front *f, enum pubsub_kind kind, struct pubsub_event event,
                              struct slice channel, struct slice payload)
{
    struct message *m = message_if_heard(f, kind, channel, payload);

    if (m == NULL)
        return false;
    m->event = event;
    if (patterns_apply(f, kind))
        address_all_patterns(m);
    (void)post(m, 0);
    return true;
}

bool pubsub_publish_event(struct resp_front *f, struct pubsub_event event, struct slice channel, struct slice payload)
{
    return publish_unmatched(f, PUBSUB_CHANNEL, event, channel, payload);
}

/* Between nodes: u8 kind, lslice channel, the rest is the payload. Or only u8 PUBSUB_CAST_PAUSE. */
int pubsub_cast(struct resp_front *f, enum pubsub_kind kind, struct slice channel, struct slice payload)
{
    struct buf b = {0};
    int err;

    if (f->o.cast == NULL)
        return 0;
    buf_put_u8(&b, (uint8_t)kind);
    buf_put_lslice(&b, channel);
    buf_put_slice(&b, payload);
    err = f->o.cast(f->o.cast_arg, buf_slice(&b));
    buf_fini(&b);
    return err;
}

int resp_front_receive(struct resp_front *f, struct slice message)
{
    struct reader r = reader_of(message);
    uint8_t kind = reader_u8(&r);
    struct slice channel;

    if (kind == PUBSUB_CAST_PAUSE) {
        pubsub_backlog_heed_warning(f);
        return 0;
    }
    channel = reader_lslice(&r);
    if (r.bad || (kind != PUBSUB_CHANNEL && kind != PUBSUB_SHARD))
        return ERR_MALFORMED;
    pubsub_backlog_warn_nodes(f);
    (void)publish_unmatched(f, kind, (struct pubsub_event){0}, channel, reader_slice(&r, reader_left(&r)));
    return 0;
}

/* ---- subscribing ---- */

/* The key of a subscription in the worker's map: connection id, kind, name. */
static struct slice subscription_key(struct session *s, struct slice name, enum pubsub_kind kind, struct buf *b)
{
    buf_clear(b);
    buf_put(b, &s->c->id, 8);
    buf_put_u8(b, (uint8_t)kind);
    buf_put_slice(b, name);
    return buf_slice(b);
}

static uint32_t *count_of(struct session *s, enum pubsub_kind kind)
{
    return kind == PUBSUB_CHANNEL ? &s->channels : kind == PUBSUB_PATTERN ? &s->patterns : &s->shard_channels;
}

static struct strmap *topics_of(const struct session *s, enum pubsub_kind kind)
{
    return s->sentinel_port ? &s->w->pubsub->sentinel_topics[kind] : &s->w->pubsub->topics[kind];
}

static struct topic *find_or_add_topic(struct session *s, enum pubsub_kind kind, struct slice name)
{
    struct pubsub_worker *pw = s->w->pubsub;
    struct strnode *n = strmap_find(topics_of(s, kind), name);
    size_t head = sizeof(struct topic) + (kind == PUBSUB_PATTERN ? sizeof(struct pattern_entry) : 0);
    struct topic *t;

    if (n != NULL)
        return CONTAINER_OF(n, struct topic, node);
    t = mem_zalloc(head + name.len);
    if (name.len != 0)
        memcpy((uint8_t *)t + head, name.data, name.len);
    t->node.key = slice_of((uint8_t *)t + head, name.len);
    t->kind = kind;
    list_init(&t->subscriptions);
    strmap_add(topics_of(s, kind), &t->node);
    if (kind == PUBSUB_PATTERN && !s->sentinel_port) {
        pattern_index_add(&pw->pattern_index, t->pattern, t->node.key);
        __atomic_store_n(&pw->has_patterns, true, __ATOMIC_RELEASE);
    }
    return t;
}

static void remove_topic(struct session *s, struct topic *t)
{
    struct pubsub_worker *pw = s->w->pubsub;

    strmap_remove(topics_of(s, t->kind), &t->node);
    if (t->kind == PUBSUB_PATTERN && !s->sentinel_port) {
        pattern_index_remove(&pw->pattern_index, t->pattern, &pw->round.search);
        __atomic_store_n(&pw->has_patterns, pw->topics[PUBSUB_PATTERN].count != 0, __ATOMIC_RELEASE);
    }
    mem_free(t);
}

static struct subscriber *find_or_add_subscriber(struct session *s)
{
    struct subscriber *subscriber;

    if (!list_empty(&s->subscriptions))
        return LIST_ENTRY(s->subscriptions.next, struct subscription, mine)->subscriber;
    subscriber = mem_zalloc(sizeof(*subscriber));
    subscriber->s = s;
    return subscriber;
}

bool pubsub_subscribe(struct session *s, enum pubsub_kind kind, struct slice name)
{
    struct pubsub_worker *pw = s->w->pubsub;
    struct buf b = {0};
    struct slice key = subscription_key(s, name, kind, &b);
    struct subscription *sub;

    if (strmap_find(&pw->subscriptions, key) != NULL) {
        buf_fini(&b);
        return false;
    }
    sub = mem_zalloc(sizeof(*sub) + key.len);
    memcpy(sub + 1, key.data, key.len);
    sub->node.key = slice_of(sub + 1, key.len);
    sub->topic = find_or_add_topic(s, kind, name);
    sub->subscriber = find_or_add_subscriber(s);
    sub->first_message = pubsub_delivery_next_number(pw);
    strmap_add(&pw->subscriptions, &sub->node);
    list_push_back(&sub->topic->subscriptions, &sub->peers);
    list_push_back(&s->subscriptions, &sub->mine);
    buf_fini(&b);
    if (!s->sentinel_port)
        directory_add(s->w->front->pubsub, name, kind, worker_index(s->w->worker));
    if (!session_is_subscribed(s))
        __atomic_add_fetch(&s->w->front->pubsub->client_count, 1, __ATOMIC_RELAXED);
    ++*count_of(s, kind);
    return true;
}

static void unsubscribe(struct subscription *sub)
{
    struct subscriber *subscriber = sub->subscriber;
    struct session *s = subscriber->s;
    struct pubsub_worker *pw = s->w->pubsub;
    struct topic *t = sub->topic;

    if (!s->sentinel_port)
        directory_remove(s->w->front->pubsub, t->node.key, t->kind, worker_index(s->w->worker));
    --*count_of(s, t->kind);
    if (!session_is_subscribed(s))
        __atomic_sub_fetch(&s->w->front->pubsub->client_count, 1, __ATOMIC_RELAXED);
    strmap_remove(&pw->subscriptions, &sub->node);
    list_remove(&sub->mine);
    pubsub_delivery_retire(pw, sub);
    if (list_empty(&t->subscriptions))
        remove_topic(s, t);
    if (list_empty(&s->subscriptions)) {
        list_remove(&subscriber->waiting);
        mem_free(subscriber);
    }
}

bool pubsub_all(struct session *s, bool (*fn)(enum pubsub_kind kind, struct slice name, void *arg), void *arg)
{
    LIST_FOREACH (node, &s->subscriptions) {
        const struct topic *t = LIST_ENTRY(node, struct subscription, mine)->topic;

        if (!fn(t->kind, t->node.key, arg))
            return false;
    }
    return true;
}

void pubsub_drop(struct session *s)
{
    while (!list_empty(&s->subscriptions))
        unsubscribe(LIST_ENTRY(s->subscriptions.next, struct subscription, mine));
}

bool pubsub_unsubscribe(struct session *s, enum pubsub_kind kind, struct slice name)
{
    struct buf b = {0};
    struct strnode *n = strmap_find(&s->w->pubsub->subscriptions, subscription_key(s, name, kind, &b));

    buf_fini(&b);
    if (n == NULL)
        return false;
    unsubscribe(CONTAINER_OF(n, struct subscription, node));
    return true;
}

bool pubsub_unsubscribe_any(struct session *s, enum pubsub_kind kind, struct buf *ret_name)
{
    LIST_FOREACH_SAFE (node, &s->subscriptions) {
        struct subscription *sub = LIST_ENTRY(node, struct subscription, mine);

        if (sub->topic->kind != kind)
            continue;
        buf_clear(ret_name);
        buf_put_slice(ret_name, sub->topic->node.key);
        unsubscribe(sub);
        return true;
    }
    return false;
}

/* ---- looking ---- */

static void copy_name(struct strnode *n, void *names)
{
    buf_put_lslice(names, n->key);
}

/* `fn` may be slow, and data threads need the stripes. */
void pubsub_each(struct resp_front *f, enum pubsub_kind kind, void (*fn)(struct slice name, void *arg), void *arg)
{
    struct channel_stripe *all = kind == PUBSUB_SHARD ? f->pubsub->shards : f->pubsub->stripes;
    struct buf names = {0};

    CHECK(kind != PUBSUB_PATTERN);
    for (int i = 0; i < PUBSUB_STRIPES; i++) {
        buf_clear(&names);
        mutex_lock(&all[i].mu);
        strmap_each(&all[i].channels, copy_name, &names);
        mutex_unlock(&all[i].mu);
        for (struct reader r = reader_of(buf_slice(&names)); reader_left(&r) > 0;)
            fn(reader_lslice(&r), arg);
    }
    buf_fini(&names);
}

void pubsub_each_subscriber(struct resp_worker *w, struct slice channel, void (*fn)(struct session *s, void *arg),
                            void *arg)
{
    struct strnode *n = strmap_find(&w->pubsub->topics[PUBSUB_CHANNEL], channel);

    if (n == NULL)
        return;
    LIST_FOREACH (node, &CONTAINER_OF(n, struct topic, node)->subscriptions)
        fn(LIST_ENTRY(node, struct subscription, peers)->subscriber->s, arg);
}

uint64_t pubsub_subscribers(struct resp_front *f, enum pubsub_kind kind, struct slice name)
{
    struct channel_stripe *st = stripe_of(f->pubsub, name, kind);
    struct strnode *n;
    uint64_t total;

    mutex_lock(&st->mu);
    n = strmap_find(&st->channels, name);
    total = n != NULL ? CONTAINER_OF(n, struct channel, node)->total : 0;
    mutex_unlock(&st->mu);
    return total;
}

/* ---- a node's shard channels end ---- */

struct shard_walk {
    bool (*gone)(struct slice name, void *arg);
    void *arg;
    struct topic **topics;
    size_t count, cap;
};

static void collect_gone(struct strnode *n, void *arg)
{
    struct shard_walk *walk = arg;

    if (!walk->gone(n->key, walk->arg))
        return;
    if (walk->count == walk->cap) {
        walk->cap = MAX_OF(walk->cap * 2, (size_t)16);
        walk->topics = mem_realloc(walk->topics, walk->cap * sizeof(walk->topics[0]));
    }
    walk->topics[walk->count++] = CONTAINER_OF(n, struct topic, node);
}

void pubsub_end_shards(struct resp_worker *w, bool (*gone)(struct slice name, void *arg), void *arg)
{
    struct shard_walk walk = {.gone = gone, .arg = arg};
    struct buf name = {0};

    strmap_each(&w->pubsub->topics[PUBSUB_SHARD], collect_gone, &walk);
    for (size_t i = 0; i < walk.count; i++) {
        struct topic *t = walk.topics[i];
        bool last;

        buf_clear(&name);
        buf_put_slice(&name, t->node.key);
        do {
            struct subscription *sub = LIST_ENTRY(t->subscriptions.next, struct subscription, peers);
            struct session *s = sub->subscriber->s;

            last = t->subscriptions.next == t->subscriptions.prev; /* the topic goes with it */
            unsubscribe(sub);
            pubsub_confirm(s, "sunsubscribe", buf_slice(&name), s->shard_channels);
        } while (!last);
    }
    mem_free(walk.topics);
    buf_fini(&name);
}

void pubsub_confirm(struct session *s, const char *kind, struct slice name, uint32_t count)
{
    struct reply r = session_reply(s);

    reply_push(&r, 3);
    reply_bulk_str(&r, kind);
    if (name.data == NULL)
        reply_null(&r);
    else
        reply_bulk(&r, name);
    reply_int(&r, (int64_t)count);
}
