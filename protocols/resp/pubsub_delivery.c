/* Delivers published messages to the subscribers of one worker, within a budget for each loop iteration
 * (push_budget.h).
 *
 * Publishers append to the worker's inbox. The worker empties it in rounds, and a round may take many iterations:
 *
 *   1. Matching. For each message in order, the worker finds the channel and the patterns, and notes a match for each
 *      of their subscriptions. The matches of one subscriber form a list.
 *   2. Writing. The worker writes all matches of one subscriber together, so a burst of messages costs a subscriber
 *      one system call for each round.
 *
 * Subscriptions may begin and end between two iterations. One that began after a message was queued does not get it,
 * and one that has ended gets nothing more. */
#include <string.h>

#include "base/decimal.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/hash.h"
#include "base/vec.h"
#include "protocols/resp/acl/acl.h"
#include "protocols/resp/pubsub_private.h"
#include "protocols/resp/push_budget.h"

enum {
    MESSAGE_STEPS = 40,
    MATCHES_MAX = 1 << 17,
    MATCHES_KEEP = 1 << 12,
    MATCHING_TURNS_MAX = 16, /* so that slow patterns do not delay what has matched */
};

struct match {
    struct message *message;
    struct subscription *subscription;
    uint32_t next; /* of the same subscriber */
};

/* ---- messages ---- */

static uint8_t *put_bulk(uint8_t *p, struct slice s, struct slice *ret)
{
    *p++ = '$';
    p += decimal_put(p, s.len);
    *p++ = '\r';
    *p++ = '\n';
    if (s.len != 0)
        memcpy(p, s.data, s.len);
    *ret = slice_of(p, s.len);
    p += s.len;
    *p++ = '\r';
    *p++ = '\n';
    return p;
}

struct message *pubsub_message_new(struct resp_front *f, enum pubsub_kind kind, struct slice channel,
                                   struct slice payload)
{
    size_t head = sizeof(struct message) + sizeof(struct delivery) * f->pubsub->workers;
    struct message *m = mem_alloc(head + channel.len + payload.len + 2 * (DECIMAL_MAX + sizeof("$\r\n\r\n")));
    uint8_t *begin = (uint8_t *)m + head, *end;

    memset(m, 0, head);
    m->refs = m->undelivered = 1;
    m->front = f;
    m->kind = kind;
    end = put_bulk(put_bulk(begin, channel, &m->channel), payload, &m->payload);
    m->encoded = slice_of(begin, (size_t)(end - begin));
    return m;
}

static void message_unref(void *arg)
{
    struct message *m = arg;

    if (__atomic_sub_fetch(&m->refs, 1, __ATOMIC_ACQ_REL) == 0)
        mem_free(m);
}

void pubsub_message_release(struct message *m)
{
    if (__atomic_sub_fetch(&m->undelivered, 1, __ATOMIC_ACQ_REL) != 0)
        return;
    pubsub_backlog_remove(m);
    if (m->reply != NULL)
        worker_post(m->reply->w->worker, &m->reply->mail);
    message_unref(m);
}

static void push(struct deliveries *q, struct delivery *d)
{
    d->next = NULL;
    *(q->first == NULL ? &q->first : q->end) = d;
    q->end = &d->next;
}

static struct delivery *pop(struct deliveries *q)
{
    struct delivery *d = q->first;

    q->first = d->next;
    return d;
}

/* ---- the inbox ---- */

static void note_loss(struct losses *l, const struct delivery *d)
{
    const struct slice channel = d->message->channel;
    uint64_t bit = hash_bytes(channel.data, channel.len) % LOST_CHANNEL_BITS;

    l->any = true;
    l->patterns |= d->to_patterns;
    l->channels[bit / 64] |= (uint64_t)d->to_channel << bit % 64;
}

void pubsub_message_post(struct message *m, uint64_t receivers)
{
    struct resp_front *f = m->front;
    bool has_room = pubsub_backlog_add(m, receivers);

    for (unsigned w = 0; w < f->pubsub->workers; w++) {
        struct inbox *in = &f->workers[w].pubsub->inbox;
        struct delivery *d = &m->deliveries[w];
        bool post;

        if (!d->to_channel && !d->to_patterns)
            continue;
        d->message = m;
        mutex_lock(&in->mu);
        if (has_room) {
            __atomic_add_fetch(&m->undelivered, 1, __ATOMIC_RELAXED);
            push(&in->queue, d);
            in->count++;
        } else {
            note_loss(&in->losses, d);
        }
        post = !in->posted;
        in->posted = true;
        mutex_unlock(&in->mu);
        if (post)
            worker_post(f->workers[w].worker, &in->mail);
    }
}

uint64_t pubsub_delivery_next_number(struct pubsub_worker *pw)
{
    uint64_t number;

    mutex_lock(&pw->inbox.mu);
    number = pw->inbox.count;
    mutex_unlock(&pw->inbox.mu);
    return number;
}

static void close_if_affected(struct strnode *n, void *arg)
{
    const struct losses *l = arg;
    struct topic *t = CONTAINER_OF(n, struct topic, node);
    uint64_t bit = n->hash % LOST_CHANNEL_BITS;

    if (t->kind == PUBSUB_PATTERN ? !l->patterns : (l->channels[bit / 64] >> bit % 64 & 1) == 0)
        return;
    DIAG_EVERY(DIAG_WARN,
               "resp: subscribers closed: messages are published faster than they can be delivered",
               "option=node.memory_limit");
    LIST_FOREACH (node, &t->subscriptions)
        conn_abort(LIST_ENTRY(node, struct subscription, peers)->subscriber->s->c, ERR_LIMIT);
}

/* Subscribers that have lost a message are closed before they can get a later one. */
static void read_inbox(struct pubsub_worker *pw)
{
    struct inbox *in = &pw->inbox;
    struct losses losses;

    mutex_lock(&in->mu);
    if (pw->round.taken.first == NULL) {
        pw->round.taken = in->queue;
        in->queue.first = NULL;
    }
    if (GM_LIKELY(!in->losses.any)) {
        mutex_unlock(&in->mu);
        return;
    }
    losses = in->losses;
    in->losses = (struct losses){0};
    mutex_unlock(&in->mu);
    for (unsigned kind = 0; kind < PUBSUB_KINDS; kind++)
        strmap_each(&pw->topics[kind], close_if_affected, &losses);
}

/* ---- matching ---- */

static struct subscription *subscription_at(const struct topic *t, struct list *node)
{
    return node == &t->subscriptions ? NULL : LIST_ENTRY(node, struct subscription, peers);
}

static void add_match(struct round *r, struct message *m, struct subscription *sub)
{
    struct subscriber *to = sub->subscriber;

    VEC_RESERVE(r->matches, r->match_count, r->match_cap, 16);
    r->matches[r->match_count] = (struct match){m, sub, 0};
    if (list_linked(&to->waiting)) {
        r->matches[to->last_match].next = r->match_count;
    } else {
        list_push_back(&r->subscribers, &to->waiting);
        to->first_match = r->match_count;
    }
    to->last_match = r->match_count++;
    if (m->reply != NULL && r->phase == MATCH_PATTERNS)
        __atomic_add_fetch(&m->reply->receivers, 1, __ATOMIC_RELAXED);
}

/* Returns the next topic that matches the first message. NULL: the steps are used up, or the message is done. */
static struct topic *next_topic(struct pubsub_worker *pw, int64_t *steps)
{
    struct round *r = &pw->round;
    const struct delivery *d = r->taken.first;
    const struct message *m = d->message;
    struct pattern_entry *e;

    if (r->phase == MATCH_BEGIN) {
        struct strnode *n = d->to_channel ? strmap_find(&pw->topics[m->kind], m->channel) : NULL;

        *steps -= (int64_t)(MESSAGE_STEPS + m->channel.len / 8);
        r->phase = MATCH_CHANNEL;
        r->search = (struct pattern_search){.text = m->channel, .is_done = !d->to_patterns};
        if (n != NULL)
            return CONTAINER_OF(n, struct topic, node);
    }
    r->phase = MATCH_PATTERNS;
    e = pattern_search_next(&pw->pattern_index, &r->search, steps);
    if (e != NULL)
        return (struct topic *)((uint8_t *)e - offsetof(struct topic, pattern));
    if (r->search.is_done) {
        push(&r->matched, pop(&r->taken));
        r->number++;
        r->phase = MATCH_BEGIN;
    }
    return NULL;
}

/* Returns true if the round has all its matches. */
static bool match_messages(struct pubsub_worker *pw, int64_t *steps)
{
    struct round *r = &pw->round;

    while (r->taken.first != NULL && r->match_count < MATCHES_MAX) {
        struct subscription *sub = r->next;
        struct topic *t;

        if (*steps <= 0)
            return ++r->matching_turns == MATCHING_TURNS_MAX;
        if (sub == NULL) {
            t = next_topic(pw, steps);
            r->next = t == NULL ? NULL : subscription_at(t, t->subscriptions.next);
        } else if (sub->first_message > r->number) {
            r->next = NULL;
        } else {
            *steps -= PUSH_TARGET_STEPS;
            add_match(r, r->taken.first->message, sub);
            r->next = subscription_at(sub->topic, sub->peers.next);
        }
    }
    return true;
}

void pubsub_delivery_retire(struct pubsub_worker *pw, struct subscription *sub)
{
    struct round *r = &pw->round;

    if (r->next == sub)
        r->next = subscription_at(sub->topic, sub->peers.next);
    list_remove(&sub->peers);
    sub->topic = NULL;
    if (list_linked(&sub->subscriber->waiting))
        list_push_back(&r->ended, &sub->peers);
    else
        mem_free(sub);
}

/* ---- writing ---- */

/* A bound session gets only its database's events, under the index that it uses for it. */
static bool hears(const struct session *s, struct pubsub_event event)
{
    if (event.binding == 0 || s->binding == 0)
        return !event.is_named_0;
    return s->binding == event.binding && event.is_named_0 == (event.binding != 1 && !s->uses_real_index);
}

void pubsub_delivery_write_head(struct reply *r, const struct topic *t)
{
    reply_push(r, t->kind == PUBSUB_PATTERN ? 4 : 3);
    if (t->kind == PUBSUB_PATTERN) {
        reply_bulk(r, SLICE_LIT("pmessage"));
        reply_bulk(r, t->node.key);
    } else {
        reply_bulk_str(r, t->kind == PUBSUB_SHARD ? "smessage" : "message");
    }
}

static void write_message(struct session *s, const struct topic *t, struct message *m)
{
    struct buf *head = &s->w->pubsub->scratch;
    struct reply r;

    if (!hears(s, m->event) || (s->acl != NULL && !acl_shows_message(s, m->channel, m->payload)) ||
        !session_may_push(s))
        return;
    if (m->encoded.len < PUSH_SHARED_MIN) {
        r = session_reply(s);
        pubsub_delivery_write_head(&r, t);
        buf_put_slice(r.out, m->encoded);
        return;
    }
    buf_clear(head);
    pubsub_delivery_write_head(&(struct reply){.out = head, .proto = s->proto}, t);
    __atomic_add_fetch(&m->refs, 1, __ATOMIC_RELAXED);
    push_shared(s, buf_slice(head), m->encoded, message_unref, m);
}

static void write_to_subscriber(struct round *r, struct subscriber *to, int64_t *steps)
{
    uint64_t count = 0;

    *steps -= PUSH_SOCKET_STEPS;
    do {
        const struct match *match = &r->matches[to->first_match];
        const struct topic *t = match->subscription->topic;

        *steps -= push_steps(t == NULL ? 0 : match->message->encoded.len + t->node.key.len);
        if (t != NULL) {
            write_message(to->s, t, match->message);
            count++;
        }
        if (to->first_match == to->last_match)
            list_remove(&to->waiting);
        to->first_match = match->next;
    } while (list_linked(&to->waiting) && *steps > 0);
    metrics_add(METRIC_PUBSUB_MESSAGES, count);
}

/* Returns true if the round has ended. */
static bool write_matches(struct pubsub_worker *pw, int64_t *steps)
{
    struct round *r = &pw->round;
    struct list *n;

    while (!list_empty(&r->subscribers) && *steps > 0)
        write_to_subscriber(r, LIST_ENTRY(r->subscribers.next, struct subscriber, waiting), steps);
    if (!list_empty(&r->subscribers))
        return false;
    while (r->matched.first != NULL)
        pubsub_message_release(pop(&r->matched)->message);
    while ((n = list_pop_front(&r->ended)) != NULL)
        mem_free(LIST_ENTRY(n, struct subscription, peers));
    r->match_count = r->matching_turns = 0;
    return true;
}

/* ---- one loop iteration ---- */

static void shrink_buffers(struct pubsub_worker *pw)
{
    if (pw->round.match_cap > MATCHES_KEEP) {
        mem_free(pw->round.matches);
        pw->round.matches = NULL;
        pw->round.match_cap = 0;
    }
    if (pw->scratch.cap > PUSH_SHARED_MIN)
        buf_fini(&pw->scratch);
}

static void deliver(struct worker *worker, struct mail *mail)
{
    struct pubsub_worker *pw = CONTAINER_OF(mail, struct pubsub_worker, inbox.mail);
    struct round *r = &pw->round;
    int64_t steps = PUSH_TURN_STEPS;
    bool has_more;

    read_inbox(pw);
    if (r->is_writing || match_messages(pw, &steps))
        r->is_writing = !write_matches(pw, &steps);
    mutex_lock(&pw->inbox.mu);
    has_more =
        r->is_writing || r->taken.first != NULL || pw->inbox.queue.first != NULL || pw->inbox.losses.any;
    pw->inbox.posted = has_more;
    mutex_unlock(&pw->inbox.mu);
    if (!has_more) {
        shrink_buffers(pw);
        return;
    }
    if (!pw->w->bus_is_closing)
        pubsub_backlog_warn_nodes(pw->w->front);
    worker_post(worker, mail);
}

void pubsub_delivery_init(struct pubsub_worker *pw)
{
    mutex_init(&pw->inbox.mu);
    pw->inbox.mail.deliver = deliver;
    list_init(&pw->round.subscribers);
    list_init(&pw->round.ended);
}

/* workers_stop has completed the rounds, but a background job may have published since. */
void pubsub_delivery_fini(struct pubsub_worker *pw)
{
    CHECK(pw->round.taken.first == NULL && !pw->round.is_writing);
    while (pw->inbox.queue.first != NULL)
        pubsub_message_release(pop(&pw->inbox.queue)->message);
    mem_free(pw->round.matches);
    buf_fini(&pw->scratch);
    mutex_fini(&pw->inbox.mu);
}
