#include "server/shovel/task.h"

#include "base/clock.h"
#include "base/diag.h"
#include "base/mem.h"
#include "base/thread.h"
#include "server/shovel/stored.h"

enum { STOP_GRACE_US = 3000 * 1000, PREFETCH = 1000, RECONNECT_S = 5, RECONNECT_S_MAX = 86400 };

void shovel_task_stop(struct shovel_task *t, enum shovel_stop how)
{
    __atomic_store_n(&t->stop, how, __ATOMIC_RELAXED);
}

bool shovel_task_is_stopping(const struct shovel_task *t)
{
    return __atomic_load_n(&t->stop, __ATOMIC_RELAXED) != SHOVEL_CONTINUE;
}

bool shovel_is_move(const struct shovel_task *t)
{
    const json_t *settings = t->spec.settings;

    return t->spec.kind == SHOVEL_DYNAMIC && shovel_text(settings, "src-queue").len != 0 &&
           shovel_setting(settings, "src-delete-after") != NULL &&
           !shovel_says(settings, "src-delete-after", "never");
}

/* Keeps each connection alive while the task waits for the other. */
static bool keep_waiting(void *arg)
{
    struct shovel_task *t = arg;

    shovel_send_heartbeat(&t->source);
    shovel_send_heartbeat(&t->destination);
    if (!shovel_task_is_stopping(t))
        return true;
    if (t->give_up_us == 0)
        t->give_up_us = clock_mono_us() + STOP_GRACE_US;
    return !t->connecting && clock_mono_us() < t->give_up_us;
}

/* ---- status ---- */

static void log_change(const struct shovel_spec *spec, const char *error)
{
    const char *kind = spec->kind == SHOVEL_DYNAMIC ? "shovel" : "federation";

    if (error[0] == '\0')
        DIAG_BURST(DIAG_INFO, "a shovel or federation link is running",
                   "kind=%s vhost=\"%s\" name=\"%s\" upstream=\"%s\"", kind, spec->vhost, spec->name,
                   spec->upstream);
    else
        DIAG_BURST(DIAG_WARN, "a shovel or federation link has failed",
                   "kind=%s vhost=\"%s\" name=\"%s\" upstream=\"%s\" error=\"%s\"", kind, spec->vhost,
                   spec->name, spec->upstream, error);
}

static void update_status(struct shovel_task *t)
{
    struct shovel_status next = {.running = t->failed == NULL,
                                 .blocked = t->destination.link.blocked || t->window.retry.failures != 0,
                                 .forwarded = t->forwarded,
                                 .pending = (int64_t)t->window.count,
                                 .remaining = t->remaining,
                                 .source_uri = t->source.attempts,
                                 .destination_uri = t->destination.attempts};
    bool changed;

    if (t->failed != NULL)
        snprintf(next.error, sizeof(next.error), "%s: %s", t->failed == &t->source ? "source" : "destination",
                 t->failed->link.wire.why);
    mutex_lock(&t->lock);
    changed = next.running != t->status.running || strcmp(next.error, t->status.error) != 0;
    next.changed_ms = changed ? clock_wall_ms() : t->status.changed_ms;
    t->status = next;
    mutex_unlock(&t->lock);
    if (changed)
        log_change(&t->spec, next.error);
}

json_t *shovel_task_report(struct shovel_task *t)
{
    struct shovel_status s;

    mutex_lock(&t->lock);
    s = t->status;
    mutex_unlock(&t->lock);
    return json_pack("{s:b, s:b, s:o, s:I, s:I, s:I, s:I, s:I, s:I}", "running", s.running, "blocked",
                     s.blocked, "error", admin_json_slice(slice_str(s.error)), "changed_ms",
                     (json_int_t)s.changed_ms, "forwarded", (json_int_t)s.forwarded, "pending",
                     (json_int_t)s.pending, "remaining", (json_int_t)s.remaining, "src-uri",
                     (json_int_t)s.source_uri, "dest-uri", (json_int_t)s.destination_uri);
}

/* ---- connections ---- */

static bool open_destination(struct shovel_task *t)
{
    struct amqp_link *l = &t->destination.link;

    if (!shovel_connect(t, &t->destination, json_object_get(t->spec.settings, "dest-uri")) ||
        (t->behavior->prepare_destination != NULL && !t->behavior->prepare_destination(t)))
        return false;
    amqp_put_confirm_select(&l->wire.out, AMQP_LINK_CHANNEL, &(struct amqp_confirm_select){0});
    return amqp_link_expect(l, AMQP_ID_confirm_select_ok, NULL);
}

static bool open_source(struct shovel_task *t)
{
    int64_t prefetch = shovel_number(t->spec.settings, "src-prefetch-count", PREFETCH);
    struct amqp_link *l = &t->source.link;

    buf_clear(&t->queue);
    buf_clear(&t->consumer_arguments);
    if (!shovel_connect(t, &t->source, shovel_setting(t->spec.settings, "src-uri")) ||
        !t->behavior->prepare_source(t))
        return false;
    if (prefetch == 0 || prefetch > UINT16_MAX)
        prefetch = UINT16_MAX;
    if (t->remaining > 0 && t->remaining < prefetch)
        prefetch = t->remaining;
    t->prefetch = (uint16_t)prefetch;
    amqp_put_basic_qos(&l->wire.out, AMQP_LINK_CHANNEL,
                       &(struct amqp_basic_qos){.prefetch_count = t->prefetch});
    return amqp_link_expect(l, AMQP_ID_basic_qos_ok, NULL);
}

static bool open_ends(struct shovel_task *t)
{
    t->failed = NULL;
    t->rights_index = UINT64_MAX;
    t->connecting = true;
    t->destination.ready = shovel_check(t, &t->destination, open_destination(t));
    if (t->destination.ready && !t->source.ready)
        t->source.ready = shovel_check(t, &t->source, open_source(t));
    t->connecting = false;
    return t->failed == NULL;
}

static void close_destination(struct shovel_task *t)
{
    t->destination.ready = false;
    amqp_link_close(&t->destination.link);
    shovel_window_rewind(&t->window);
}

static void close_source(struct shovel_task *t)
{
    t->source.ready = false;
    t->consumer = SHOVEL_NOT_CONSUMING;
    t->gets.outstanding = 0;
    amqp_link_close(&t->source.link);
    shovel_window_clear(&t->window);
}

/* ---- the thread ---- */

/* If only the destination has failed, the task keeps its messages. Requeuing them at each attempt would
 * exceed a delivery limit, and the queue of src-exchange may have x-expires. */
static void recover(struct shovel_task *t)
{
    int64_t delay_s =
        MIN_OF(shovel_number(t->spec.settings, "reconnect-delay", RECONNECT_S), (int64_t)RECONNECT_S_MAX);
    bool gives_up = delay_s == 0 && t->spec.kind == SHOVEL_DYNAMIC;
    bool has_messages = t->window.count != 0 || t->spec.subscription != 0;
    uint64_t until_us =
        gives_up ? UINT64_MAX : clock_mono_us() + (uint64_t)MAX_OF(delay_s, (int64_t)1) * 1000000;

    update_status(t);
    t->failed->attempts++;
    /* A message that closes the channel also cancels the confirms of its predecessors, which each attempt
     * would then duplicate. */
    if (!list_empty(&t->window.sent) && !amqp_link_may_recover(&t->destination.link))
        t->window.singly = t->window.count;
    if (t->failed == &t->source || gives_up || !has_messages || !shovel_is_still_allowed(t))
        close_source(t);
    close_destination(t);
    while (!shovel_task_is_stopping(t) && clock_mono_us() < until_us) {
        shovel_send_heartbeat(&t->source);
        thread_sleep_ms(WIRE_TICK_MS);
    }
}

/* A stopping task waits for outstanding confirms, so that its successor sends no duplicates. */
static void transfer(struct shovel_task *t)
{
    while (t->remaining != 0 && keep_waiting(t) &&
           !(shovel_task_is_stopping(t) && list_empty(&t->window.sent)) && shovel_is_still_allowed(t) &&
           shovel_transfer(t) && shovel_countdown_save(t, false))
        update_status(t);
    if (t->failed != &t->source)
        (void)shovel_countdown_save(t, true);
}

/* Streams, and quorum queues with a single active consumer, refuse basic.get. Neither can be auto-delete. */
static bool falls_back_to_consuming(struct shovel_task *t)
{
    uint16_t code = t->source.link.code;

    if (t->failed != &t->source || t->gets.outstanding == 0 ||
        (code != AMQP_RESOURCE_LOCKED && code != AMQP_NOT_IMPLEMENTED))
        return false;
    t->gets.refused = true;
    close_source(t);
    close_destination(t);
    return true;
}

static void *run(void *arg)
{
    struct shovel_task *t = arg;
    bool complete = false;

    while (!shovel_task_is_stopping(t) && !complete) {
        if (open_ends(t))
            transfer(t);
        complete = t->failed == NULL && t->remaining == 0;
        if (t->failed != NULL && !shovel_task_is_stopping(t) && !falls_back_to_consuming(t))
            recover(t);
    }
    if ((complete || __atomic_load_n(&t->stop, __ATOMIC_RELAXED) == SHOVEL_STOP_AND_CLEAN_UP) &&
        t->behavior->clean_up != NULL)
        t->behavior->clean_up(t);
    close_source(t);
    close_destination(t);
    if (complete)
        shovel_countdown_finish(t);
    __atomic_store_n(&t->ended, true, __ATOMIC_RELEASE);
    return NULL;
}

static void destroy(struct shovel_task *t)
{
    shovel_spec_fini(&t->spec);
    json_decref(t->exchange.bindings);
    buf_fini(&t->owner_bytes);
    buf_fini(&t->queue);
    buf_fini(&t->consumer_arguments);
    mutex_fini(&t->lock);
    mem_free(t);
}

struct shovel_task *shovel_task_start(struct server *s, struct shovel_spec *spec)
{
    static const struct shovel_behavior *const behaviors[] = {[SHOVEL_DYNAMIC] = &dynamic_shovel,
                                                              [SHOVEL_EXCHANGE_LINK] = &federated_exchange,
                                                              [SHOVEL_QUEUE_LINK] = &federated_queue};
    struct shovel_task *t = mem_zalloc(sizeof(*t));

    t->server = s;
    t->spec = *spec;
    *spec = (struct shovel_spec){.slot = t->spec.slot};
    t->behavior = behaviors[t->spec.kind];
    t->owner = shovel_owner_read(t->spec.owner, &t->owner_bytes);
    t->remaining = -1;
    t->source.link.wire = t->destination.link.wire = (struct wire){.keep_waiting = keep_waiting, .arg = t};
    shovel_window_init(&t->window);
    mutex_init(&t->lock);
    if (thread_start(&t->thread, "shovel", run, t) == 0)
        return t;
    destroy(t);
    return NULL;
}

void shovel_task_free(struct shovel_task *t)
{
    pthread_join(t->thread, NULL);
    destroy(t);
}
