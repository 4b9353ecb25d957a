/* When pop records are settled: the life cycle, and the two threads. */
#include "base/clock.h"
#include "base/mem.h"
#include "base/thread.h"
#include "server/pops/private.h"

enum {
    GATHER_US = 5000, /* one batch removes the records of all replies that left in this time */
    RETRY_US = 50000,
    UNDECIDED_RETRY_US = 1000000,
    RECENT_US = 1000000,
    QUESTIONS_US = 200000,
};

/* ---- the threads ---- */

static uint64_t settle_own(void *arg)
{
    struct pops *pops = arg;
    struct buf undecided = {0};

    if (!service_thread_sleep(&pops->own, clock_mono_us() + GATHER_US))
        return SERVICE_IDLE;
    pops->is_own_woken = false;
    for (uint32_t i = 0; i < partitions_count(pops->server->partitions); i++) {
        if (!pops->own_due[i] || !atomic_exchange(&pops->own_due[i], false))
            continue;
        if (pops_settle(pops, i, NULL, &undecided) != SETTLE_DONE &&
            !atomic_exchange(&pops->all_due[i], true))
            (void)service_thread_wake(&pops->all);
    }
    buf_fini(&undecided);
    return SERVICE_IDLE;
}

/* A partition with undecided records stays due, so each step finds all of them. */
static uint64_t settle_all(void *arg)
{
    struct pops *pops = arg;
    struct buf silent = {0}, undecided = {0};
    enum settle_result worst = SETTLE_DONE;

    for (uint32_t i = 0; i < partitions_count(pops->server->partitions); i++) {
        enum settle_result result;

        if (!atomic_exchange(&pops->all_due[i], false))
            continue;
        result = pops_settle(pops, i, &silent, &undecided);
        if (result != SETTLE_DONE)
            pops->all_due[i] = true;
        worst = MAX_OF(worst, result);
    }
    buf_fini(&silent);
    mutex_lock(&pops->lock);
    buf_fini(&pops->undecided);
    pops->undecided = undecided;
    mutex_unlock(&pops->lock);
    if (worst == SETTLE_DONE)
        return SERVICE_IDLE;
    return clock_mono_us() + (worst == SETTLE_AGAIN ? RETRY_US : UNDECIDED_RETRY_US);
}

void pops_examine(struct server *s, uint32_t partition)
{
    struct pops *pops = s->pops;

    pops->own_due[partition] = true;
    if (pops->is_started && !atomic_exchange(&pops->is_own_woken, true) && !service_thread_wake(&pops->own))
        pops->is_own_woken = false;
}

static void pop_ended(void *arg, uint32_t partition)
{
    struct pops *pops = arg;

    if (pops->own_due[partition] && pops->is_own_woken)
        return;
    pops->last_ended_us = clock_mono_us();
    pops_examine(pops->server, partition);
}

uint64_t pops_undecided_count(struct server *s)
{
    uint64_t count;

    mutex_lock(&s->pops->lock);
    count = items_count(&s->pops->undecided);
    mutex_unlock(&s->pops->lock);
    return count;
}

/* ---- the life cycle ---- */

void pops_open(struct server *s)
{
    struct pops *pops = s->pops = mem_zalloc(sizeof(*pops));
    bool is_intact = !log_store_power_lost(s->logs) && !log_store_incomplete(s->logs);

    pops->server = s;
    pops->outcomes = pop_outcomes_open(s->config->node_data_dir, is_intact);
    mutex_init(&pops->lock);
    service_thread_init(&pops->own, "pops-own", settle_own, pops);
    service_thread_init(&pops->all, "pops-all", settle_all, pops);
}

void pops_configure_front(struct server *s, struct resp_options *options)
{
    options->pop_outcomes = s->pops->outcomes;
    options->pop_ended = pop_ended;
    options->pop_ended_arg = s->pops;
    node_queries_register(s->queries, API_QUERY_POP_OUTCOMES, pops_report_outcomes);
    node_queries_register(s->queries, API_QUERY_POPS, pops_serve_request);
}

void pops_start(struct server *s)
{
    s->pops->is_started = true;
    for (uint32_t i = 0; i < partitions_count(s->partitions); i++)
        pops_examine(s, i);
}

void pops_stop(struct server *s)
{
    if (s->pops == NULL)
        return;
    service_thread_stop(&s->pops->own);
    service_thread_stop(&s->pops->all);
    s->pops->is_started = s->pops->is_own_woken = false;
    s->pops->stopped_us = clock_mono_us();
}

void pops_await_questions(struct server *s)
{
    const struct pops *pops = s->pops;

    if (pops != NULL && server_is_clustered(s) && pops->last_ended_us != 0 &&
        pops->last_ended_us + RECENT_US > pops->stopped_us)
        thread_sleep_us(QUESTIONS_US);
}

void pops_free(struct server *s) NO_THREAD_SAFETY_ANALYSIS
{
    struct pops *pops = s->pops;

    if (pops == NULL)
        return;
    service_thread_fini(&pops->own);
    service_thread_fini(&pops->all);
    pop_outcomes_close(pops->outcomes);
    buf_fini(&pops->absences);
    buf_fini(&pops->undecided);
    mutex_fini(&pops->lock);
    mem_free(pops);
    s->pops = NULL;
}
