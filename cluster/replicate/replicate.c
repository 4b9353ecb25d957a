/* One shard: making, starting and stopping; timers, mails, news of logs. See replicate.h and private.h. */
#include "cluster/replicate/replicate.h"

#include "base/clock.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/memory_barrier.h"
#include "base/mem.h"
#include "base/thread.h"
#include "cluster/replicate/link_private.h"
#include "cluster/replicate/private.h"
#include "cluster/rpc/body_fetch.h"
#include "io/periodic.h"
#include "log/replication_window.h"

#define STALLED_DISK_MS 1000

uint64_t replication_now_us(void)
{
    return clock_mono_us();
}

struct rpeer *peer_get(struct repl_shard *r, uint32_t node_id)
{
    struct rpeer *p;

    LIST_FOREACH(node, &r->peers)
    {
        p = LIST_ENTRY(node, struct rpeer, node);
        if (p->node_id == node_id)
            return p;
    }
    p = mem_zalloc(sizeof(*p));
    p->node_id = node_id;
    p->leader_shards = p->follower_shards = 1;
    list_push_back(&r->peers, &p->node);
    return p;
}

void replication_arm_soon(struct repl_shard *r)
{
    if (r->soon_armed || r->stopping)
        return;
    r->soon_armed = true;
    io_timer_start(r->w, &r->soon, SOON_MS, 0);
}

/* ---- news of logs ------------------------------------------------------------------------------------------------------------ */

static void take_news(struct rlog *l)
{
    struct rpart *part = l->part;

    if (l->log == NULL || part->working == WORK_STEP)
        return; /* begin_leading and subscriptions look at all logs */
    if (rpart_leads(part)) {
        session_news(l);
        watermark_update(l);
        if (l->key.kind == LOG_MAIN)
            waiters_notify(part); /* WAITAOF looks at this node's disk too */
        else if (l->key.kind == LOG_TOPIC)
            waiters_count_topics(part->r);
        handover_progress(part);
    } else if (part->role == PARTITION_FOLLOWER && log_durable(l->log) > l->told_durable) {
        fetcher_report_fsync(l, rpart_is_single_copy(part) || l->told_durable < l->fsync_to); /* commits wait for it then */
    }
}

static void deliver_news(struct worker *w, struct mail *m)
{
    struct repl_shard *r = CONTAINER_OF(m, struct repl_shard, news_mail);
    struct rlog *l, *next;

    (void)w;
    __atomic_store_n(&r->news_posted, false, __ATOMIC_SEQ_CST);
    l = __atomic_exchange_n(&r->news, NULL, __ATOMIC_SEQ_CST);
    for (; l != NULL && !r->stopping; l = next) {
        next = l->news_next;
        __atomic_store_n(&l->flagged, false, __ATOMIC_SEQ_CST); /* before its state is read: later news comes again */
        fence_publish();
        take_news(l);
    }
}

/* ---- the topology ---------------------------------------------------------------------------------------------------------------- */

static void plan_all(struct repl_shard *r)
{
    seed_follow_throttle(r);
    synced_follow_topology(r);
    link_follow_topology(r);
    r->awaits_partition = false;
    RPART_FOREACH (part, r) {
        if (part->main == NULL && partition_state(part->p) < PARTITION_OPEN) {
            r->awaits_partition = true;
            replication_arm_soon(r);
            continue;
        }
        if (part->main == NULL)
            rlog_adopt_main(part);
        step_plan(part);
        rpart_check(part);
    }
    moved_logs_mark(r, topology_view(r->o.topology)); /* also in a shard without partitions */
    moved_logs_transfer(r);
}

static void deliver_topology(struct worker *w, struct mail *m)
{
    struct repl_shard *r = CONTAINER_OF(m, struct repl_shard, topology_mail);

    (void)w;
    __atomic_store_n(&r->topology_posted, false, __ATOMIC_SEQ_CST);
    if (r->stopping)
        return;
    if (r->node_id == 0)
        r->node_id = topology_node_id(r->o.topology);
    if (!r->started || r->node_id == 0)
        return;
    plan_all(r);
    rlogs_open_named(r);
}

void shard_topology_changed(struct repl_shard *r)
{
    if (!__atomic_exchange_n(&r->topology_posted, true, __ATOMIC_SEQ_CST))
        worker_post(r->w, &r->topology_mail);
}

/* ---- timers -------------------------------------------------------------------------------------------------------------------------- */

static void fire_soon(struct worker *w, struct io_timer *t)
{
    struct repl_shard *r = CONTAINER_OF(t, struct repl_shard, soon);
    uint64_t now = replication_now_us();

    (void)w;
    r->soon_armed = false;
    if (r->awaits_partition)
        plan_all(r);
    seeds_soon(r);
    majority_soon(r, now);
    sessions_soon(r, now);
    fetchers_soon(r, now);
    link_fetch_soon(r, now);
    pulls_tick(r);
    RPART_FOREACH (part, r) {
        if (part->apply_wanted)
            work_kick(part);
        handover_progress(part);
        if (part->held) {
            part->held = false;
            watermark_update_all(part);
        }
    }
}

static void fire_tick(struct worker *w, struct io_timer *t)
{
    struct repl_shard *r = CONTAINER_OF(t, struct repl_shard, tick);
    uint64_t now = replication_now_us(), since = now - ALOADX(&r->pass_us), stood = since > 2000 * TICK_MS ? since - 1000 * TICK_MS : 0;
    bool suspects = log_store_suspects(r->o.logs) != 0;

    (void)w;
    ASTORE(&r->pass_us, now);
    LIST_FOREACH (node, &r->sessions) {
        struct session *s = LIST_ENTRY(node, struct session, node);

        s->paced_us = MIN_OF(now, s->paced_us + stood);
    }
    RPART_FOREACH (part, r) {
        if (stood != 0)
            insync_excuse(part, stood, now);
        if ((rpart_leads(part) || part->rec.leader == r->node_id) && part->working != WORK_NONE && log_store_sync_age_ms(r->o.logs) > STALLED_DISK_MS)
            work_expedite(part);
        insync_scan(part, now);
        seed_scan(part);
        discard_look(part, now);
        handover_progress(part);
        if (part->repair != NULL)
            repair_go_on(part, now);
        else if (partition_state(part->p) == PARTITION_FAILED || (part->main != NULL && part->main->log != NULL && log_failed(part->main->log) != 0))
            repair_look(part);
        else if (suspects)
            repair_suspects(part, now);
        if (part->retry_step_us != 0 && now >= part->retry_step_us) {
            part->retry_step_us = 0;
            part->step_wanted = true;
            work_kick(part);
        }
        rpart_check(part);
    }
    sessions_tick(r, now);
    fetchers_tick(r, now);
    ships_tick(r, now);
    waiters_count_topics(r);
    installs_tick(r);
    pulls_tick(r);
    rlogs_open_named(r);
    rlogs_sweep(r, 512);
}

static void run_turn_end(struct worker *w, struct worker_hook *h)
{
    (void)w;
    sessions_turn_end(CONTAINER_OF(h, struct repl_shard, turn_end));
}

/* ---- life ------------------------------------------------------------------------------------------------------------------------------ */

void shard_set_timing(struct repl_shard *r, uint32_t lease_ms, uint32_t replica_lag_max_ms)
{
    uint32_t effective_ms = lease_ms == 0 ? 1000 : lease_ms;
    uint64_t lease_us = (uint64_t)effective_ms * 1200; /* clocks may differ in rate by a fifth (rule 20) */
    uint64_t was_us = ALOADX(&r->lease_us);

    if (lease_us < was_us) /* who leads may have one from before */
        ASTOREX(&r->longer_until_us, MAX_OF(ALOADX(&r->longer_until_us), replication_now_us() + was_us));
    ASTORE(&r->lease_us, lease_us);
    ASTOREX(&r->o.replica_lag_max_ms, replica_lag_max_ms);
    replication_window_set_stall(MAX_OF(effective_ms, 1000u) / 2);
}

struct repl_shard *shard_new(struct replication *all, unsigned index)
{
    struct repl_shard *r = mem_zalloc(sizeof(*r));

    r->all = all;
    r->index = index;
    r->o = all->o;
    r->w = bus_shard_worker(r->o.bus, index);
    shard_set_timing(r, r->o.lease_ms, r->o.replica_lag_max_ms);
    list_init(&r->fetchers);
    list_init(&r->sessions);
    list_init(&r->peers);
    list_init(&r->answers);
    list_init(&r->fresh);
    list_init(&r->opened);
    list_init(&r->unnamed);
    list_init(&r->proposals);
    list_init(&r->installs);
    list_init(&r->pieces);
    list_init(&r->pulls);
    list_init(&r->late);
    list_init(&r->link_polling);
    list_init(&r->repairs);
    list_init(&r->handovers);
    list_init(&r->seed.held);
    mutex_init(&r->opened_mutex);
    r->news_mail.deliver = deliver_news;
    r->topology_mail.deliver = deliver_topology;
    r->turn_end.run = run_turn_end;
    io_timer_init(&r->tick, fire_tick);
    io_timer_init(&r->soon, fire_soon);
    ship_init(r);
    r->body_fetcher = bodies_fetcher_new(r);
    return r;
}

static void deliver_start(struct worker *w, struct mail *m)
{
    struct repl_shard *r = CONTAINER_OF(m, struct repl_shard, start_mail);

    r->node_id = topology_node_id(r->o.topology);
    rlogs_start(r);
    r->started = true;
    ASTORE(&r->pass_us, replication_now_us());
    io_periodic_start(w, &r->tick, TICK_MS);
    if (r->node_id != 0)
        plan_all(r);
}

void shard_start(struct repl_shard *r)
{
    r->start_mail.deliver = deliver_start;
    if (worker_current() == r->w)
        deliver_start(r->w, &r->start_mail); /* before the mail that is already queued */
    else
        worker_post(r->w, &r->start_mail);
}

static void deliver_stop(struct worker *w, struct mail *m)
{
    struct repl_shard *r = CONTAINER_OF(m, struct repl_shard, stop_mail);

    io_timer_stop(w, &r->tick);
    io_timer_stop(w, &r->soon);
    r->stopping = true;
    sessions_stop(r);
    body_fetcher_stop(r->body_fetcher);
    wan_client_free(r->source);
    r->source = NULL;
    ships_soon(r); /* what is held is answered */
    ASTORE(&r->stopped, true);
}

void shard_stop(struct repl_shard *r)
{
    if (ALOAD(&r->stopped))
        return;
    r->stop_mail.deliver = deliver_stop;
    worker_post(r->w, &r->stop_mail);
    while (!ALOAD(&r->stopped))
        thread_sleep_ms(1);
}

void shard_free(struct repl_shard *r)
{
    struct list *n;

    RPART_FOREACH (part, r)
        step_forget(part);
    installs_free(r);
    pieces_free(r);
    pulls_free(r);
    repairs_free(r);
    rlogs_stop(r);
    insync_free_all(r);
    handovers_free(r);
    ship_free(r);
    body_fetcher_free(r->body_fetcher);
    while ((n = list_pop_front(&r->peers)) != NULL) {
        struct rpeer *p = LIST_ENTRY(n, struct rpeer, node);

        for (unsigned i = 0; i < BUS_SHARDS_MAX; i++) {
            fetcher_free(p->fetchers[i]);
            session_free(p->sessions[i]);
        }
        mem_free(p);
    }
    mutex_fini(&r->opened_mutex);
    mem_free(r);
}
