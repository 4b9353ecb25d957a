/* Blocking XREAD and XREADGROUP on a topic-backed stream. A topic's log grows without the partition lock, so
 * the writer cannot serve blocked clients as in blocked.h. The command stays in the input instead. It runs
 * again when the topic changes, and periodically to detect a deleted group or revoked permissions. CLIENT
 * LIST and CLIENT UNBLOCK treat the session as blocked. */
#include "base/mem.h"
#include "protocols/resp/cluster.h"
#include "protocols/resp/streams/topic_key_private.h"
#include "protocols/resp/streams/topic_key_hooks.h"

enum {
    POLL_MS = 1000,
    POLL_OTHERS_MS = 10, /* ordinary streams among its keys do not wake it */
};

void topic_key_keep_id(struct exec *x, uint32_t nth, struct kv_stream_id *id)
{
    struct buf *ids = &x->s->topic_keys->ids;

    if (nth < ids->len / sizeof(*id))
        memcpy(id, ids->data + nth * sizeof(*id), sizeof(*id));
    else
        buf_put(ids, id, sizeof(*id));
}

static void run_again(struct topic_keys *all)
{
    if (all->condition.session == NULL)
        return;
    all->wait = TOPIC_WAIT_WOKEN;
    blocked_end(all->s, false);
}

static void on_timer(struct worker *w, struct io_timer *t)
{
    (void)w;
    run_again(CONTAINER_OF(t, struct topic_keys, timer));
}

static void on_mail(struct worker *w, struct mail *m)
{
    struct topic_keys *all = CONTAINER_OF(m, struct topic_keys, mail);

    (void)w;
    __atomic_store_n(&all->mailed, false, __ATOMIC_RELEASE);
    if (all->s == NULL)
        topic_keys_release(all);
    else
        run_again(all);
}

/* Any thread. */
static void notified(struct stream_waiter *w)
{
    struct topic_keys *all = CONTAINER_OF(w, struct topic_use, waiter)->all;

    if (__atomic_exchange_n(&all->mailed, true, __ATOMIC_ACQ_REL))
        return;
    all->mail.deliver = on_mail;
    worker_post(all->worker, &all->mail);
}

/* The command's next run writes the reply. */
static void ended(struct blocked_condition *c, struct reply *r)
{
    struct topic_keys *all = CONTAINER_OF(c, struct topic_keys, condition);

    (void)r;
    all->wait = all->wait == TOPIC_WAIT_WOKEN ? TOPIC_WAIT_ON : TOPIC_WAIT_OVER;
}

static void interrupted(struct blocked_condition *c)
{
    CONTAINER_OF(c, struct topic_keys, condition)->wait = TOPIC_WAIT_INTERRUPTED;
}

static void release(struct blocked_condition *c)
{
    struct topic_keys *all = CONTAINER_OF(c, struct topic_keys, condition);

    io_timer_stop(all->worker, &all->timer);
    LIST_FOREACH (n, &all->uses)
        stream_unwait(&LIST_ENTRY(n, struct topic_use, node)->waiter);
}

static void listen_to(struct topic_use *u)
{
    u->bounded = false;
    u->lent.window = NULL;
    topic_use_drop_window(u);
    u->waiter.notify = notified;
    stream_wait(u->stream, &u->waiter);
    if ((uint64_t)stream_last_stable(u->stream) != u->lent.end || stream_is_closed(u->stream) ||
        stream_is_deleted(u->stream))
        notified(&u->waiter); /* it changed before the waiter was registered */
}

void topic_key_wait(struct exec *x, uint64_t timeout_ms)
{
    struct topic_keys *all = x->s->topic_keys;
    uint64_t now_ms = worker_now_us(all->worker) / 1000;
    uint64_t poll_ms = all->others != 0 ? POLL_OTHERS_MS : POLL_MS;

    if (all->until_ms == 0)
        all->until_ms = timeout_ms == 0 ? UINT64_MAX : now_ms + timeout_ms + 1;
    if (all->wait == TOPIC_WAIT_INTERRUPTED) {
        reply_error(&x->r, BLOCKED_INTERRUPTED);
        return;
    }
    if (all->wait == TOPIC_WAIT_OVER || now_ms >= all->until_ms) {
        reply_null_array(&x->r);
        return;
    }
    LIST_FOREACH (n, &all->uses)
        if (LIST_ENTRY(n, struct topic_use, node)->topic != NULL)
            listen_to(LIST_ENTRY(n, struct topic_use, node));
    io_timer_init(&all->timer, on_timer);
    io_timer_start(all->worker, &all->timer, MIN_OF(all->until_ms - now_ms, poll_ms), 0);
    all->condition = (struct blocked_condition){.reply = ended, .release = release, .interrupt = interrupted};
    blocked_on_condition(x, 0, &all->condition);
    cluster_retry_end(x->s);
    x->outcome = EXEC_PARKED;
}

/* ---- clients that blocked before the topic was created ---- */

struct creation {
    struct mail mail;
    struct resp_worker *w;
    struct buf name;
};

static void wake_session(struct conn *c, void *arg)
{
    const struct creation *event = arg;
    struct session *s = session_find(event->w, c->id);

    if (s != NULL)
        blocked_run_again(s, buf_slice(&event->name));
}

static void on_creation(struct worker *w, struct mail *m)
{
    struct creation *event = CONTAINER_OF(m, struct creation, mail);

    if (__atomic_load_n(&event->w->blocked_now, __ATOMIC_RELAXED) != 0)
        worker_each_conn(w, wake_session, event);
    buf_fini(&event->name);
    mem_free(event);
}

void resp_front_stream_created(struct resp_front *f, struct slice name)
{
    for (unsigned i = 0; i < f->workers_count; i++) {
        struct creation *event = mem_alloc(sizeof(*event));

        *event = (struct creation){.mail.deliver = on_creation, .w = &f->workers[i]};
        buf_put_slice(&event->name, name);
        worker_post(event->w->worker, &event->mail);
    }
}
