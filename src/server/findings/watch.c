/* Evaluates the findings periodically, and keeps the latest result and its changes. */
#include <time.h>

#include "base/cgroup.h"
#include "base/clock.h"
#include "base/diag.h"
#include "metrics/prometheus_format.h"
#include "server/findings/private.h"

enum {
    PERIOD_MAX_MS = 15000,
    REST_FACTOR = 200,  /* times the CPU time of an evaluation, until the next */
    QUEUES_MAX = 10000, /* counting opens the queues, so more are examined only on request */
    EVENTS_MAX = 200,
    STATUS_AGE_US = 1000000,
    STATUS_WAIT_US = 300000,
    FORGET_US = 300000000, /* a subject that is not examined periodically */
    CPU_WINDOW_US = 60000000,
};

/* ---- changes ---- */

static void add_event(struct findings *all, const char *change, const char *summary, const json_t *entry)
    REQUIRES(all->lock)
{
    char time[CLOCK_TEXT];

    diag_info("finding", "change=%s code=%s", change, finding_types[node_stats_number(entry, "kind")].code);
    json_array_append_new(all->events, json_pack("{s:s, s:o}", "time", clock_text(clock_wall_ms(), time),
                                                 "event", json_sprintf("%s: %s", change, summary)));
    if (json_array_size(all->events) > EVENTS_MAX)
        json_array_remove(all->events, 0);
}

static void add_events(struct findings *all, const char *change, json_t *those_in, const json_t *not_in)
    REQUIRES(all->lock)
{
    const char *summary;
    json_t *entry;

    json_object_foreach (those_in, summary, entry)
        if (json_object_get(not_in, summary) == NULL)
            add_event(all, change, summary, entry);
}

static json_t *summaries_of(const struct diagnosis *q, enum subject subject)
{
    json_t *summaries = json_object();

    for (uint32_t i = 0; i < q->count; i++) {
        const struct finding *f = &q->findings[i];
        json_t *text = finding_summary(f);

        if (f->level >= LEVEL_WARN && finding_types[f->kind].subject == subject &&
            node_stats_number(json_object_get(summaries, json_string_value(text)), "level") < f->level)
            json_object_set_new(summaries, json_string_value(text),
                                json_pack("{s:i, s:i}", "kind", f->kind, "level", f->level));
        json_decref(text);
    }
    return summaries;
}

static bool is_complete(const struct diagnosis *q)
{
    return q->count == 0 ||
           (q->findings[0].kind != FINDING_NO_MAJORITY && q->findings[0].kind != FINDING_NODE_UNREACHABLE);
}

/* A finding that an incomplete evaluation does not see is unknown, until it returns or a complete one ends it. */
static void record_absent(struct findings *all, enum subject i, json_t *now, bool is_certain)
    REQUIRES(all->lock)
{
    const char *summary;
    json_t *entry;

    if (all->unknown[i] == NULL)
        all->unknown[i] = json_object();
    if (!is_certain)
        add_events(all, "unknown", all->current[i], now);
    json_object_update(all->unknown[i], all->current[i]);
    json_object_foreach (now, summary, entry)
        json_object_del(all->unknown[i], summary);
    if (is_certain) {
        add_events(all, "ended", all->unknown[i], now);
        json_object_clear(all->unknown[i]);
    }
}

void findings_record(const struct diagnosis *q, uint64_t began_us)
{
    struct findings *all = q->server->findings;

    mutex_lock(&all->lock);
    for (enum subject i = 0; i < SUBJECTS; i++) {
        bool is_certain = is_complete(q) || i == SUBJECT_NODES;
        json_t *now;

        if (!(q->subjects >> i & 1) || began_us < all->evaluated_us[i])
            continue;
        now = summaries_of(q, i);
        record_absent(all, i, now, is_certain);
        add_events(all, "began", now, all->current[i]);
        json_decref(all->current[i]);
        all->current[i] = now;
        all->evaluated_us[i] = began_us;
        all->is_known[i] = is_certain && q->has_majority;
    }
    mutex_unlock(&all->lock);
}

/* ---- the thread ---- */

static void sample_cpu(struct findings *all, uint64_t now_us)
{
    struct timespec cpu;
    uint64_t cpu_us;

    if (all->sampled_us != 0 && now_us - all->sampled_us < CPU_WINDOW_US)
        return;
    clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &cpu);
    cpu_us = (uint64_t)cpu.tv_sec * 1000000 + (uint64_t)cpu.tv_nsec / 1000;
    if (all->sampled_us != 0)
        all->cpu_percent = (uint32_t)((cpu_us - all->sampled_cpu_us) * 100 / (now_us - all->sampled_us) /
                                      cgroup_available_cpus());
    all->sampled_us = now_us;
    all->sampled_cpu_us = cpu_us;
}

static void evaluate(struct server *s, uint64_t now_us)
{
    bool has_many_queues = topology_pin(s->topology)->queues.count > QUEUES_MAX;
    uint64_t previous_us = s->findings->previous_us;
    struct diagnosis q = {.server = s,
                          .subjects = ALL_SUBJECTS & ~((uint32_t)has_many_queues << SUBJECT_QUEUES),
                          .is_periodic = true};

    topology_unpin(s->topology);
    diagnosis_run(&q);
    diagnosis_fini(&q);
    /* The positions of unexamined queues must last from one request to the next. */
    progress_forget_older(s, previous_us,
                          has_many_queues ? now_us - MIN_OF(now_us, (uint64_t)FORGET_US) : previous_us);
    s->findings->previous_us = now_us;
}

static uint64_t step(void *server)
{
    struct server *s = server;
    struct findings *all = s->findings;
    uint64_t now_us = clock_mono_us(), cpu_us = clock_thread_cpu_us();
    int64_t period_ms = stall_limit_ms(s) / 2;

    if (now_us < all->allowed_us)
        return all->due_us;
    sample_cpu(all, now_us);
    if (all->due_us != 0 ||
        all->is_wanted) { /* a node that has just started would report its peers' startup */
        evaluate(s, now_us);
        all->allowed_us = now_us + (clock_thread_cpu_us() - cpu_us) * REST_FACTOR;
    }
    all->due_us = clock_mono_us() + (uint64_t)MIN_OF(period_ms, (int64_t)PERIOD_MAX_MS) * 1000;
    return all->due_us = MAX_OF(all->due_us, all->allowed_us);
}

/* A further byte in the query asks for the facts. */
static int answer_statistics(struct server *s, struct reader *query, struct buf *out)
{
    json_t *row = server_own_node_stats(s);

    if (reader_left(query) != 0)
        json_object_set_new(row, "facts", node_facts(s));
    node_query_put_json(out, row);
    return 0;
}

void findings_open(struct server *s)
{
    s->findings = mem_alloc(sizeof(*s->findings));
    *s->findings = (struct findings){.events = json_array()};
    mutex_init(&s->findings->lock);
    service_thread_init(&s->findings->thread, "findings", step, s);
    node_queries_register(s->queries, API_QUERY_NODE_STATS, answer_statistics);
}

void findings_start(struct server *s)
{
    if (!service_thread_wake(&s->findings->thread))
        diag_warn("cannot start a thread", "name=findings");
}

void findings_stop(struct server *s)
{
    if (s->findings != NULL)
        service_thread_stop(&s->findings->thread);
}

void findings_free(struct server *s) NO_THREAD_SAFETY_ANALYSIS
{
    struct findings *all = s->findings;

    if (all == NULL)
        return;
    service_thread_fini(&all->thread);
    for (enum subject i = 0; i < SUBJECTS; i++) {
        json_decref(all->current[i]);
        json_decref(all->unknown[i]);
    }
    json_decref(all->events);
    map_fini(&all->positions);
    mutex_fini(&all->lock);
    mem_free(all);
}

/* ---- readers ---- */

static bool has_result(const struct findings *all, enum subject i) REQUIRES(all->lock)
{
    return all->current[i] != NULL &&
           (i != SUBJECT_QUEUES || clock_mono_us() - all->evaluated_us[i] < FORGET_US);
}

/* Returns a bit for each subject whose unreported findings are known to be absent. */
static uint32_t known_subjects(struct findings *all)
{
    uint32_t known = 0;

    mutex_lock(&all->lock);
    for (enum subject i = 0; i < SUBJECTS; i++)
        known |= (uint32_t)(has_result(all, i) && all->is_known[i]) << i;
    mutex_unlock(&all->lock);
    return known;
}

/* Returns summary -> entry. *ret_us is the time of the last full evaluation, or 0. */
static json_t *copy_current(struct findings *all, uint64_t *ret_us)
{
    json_t *copy = json_object();

    mutex_lock(&all->lock);
    *ret_us = UINT64_MAX;
    for (enum subject i = 0; i < SUBJECTS; i++) {
        if (i != SUBJECT_QUEUES)
            *ret_us = MIN_OF(*ret_us, all->evaluated_us[i]);
        if (has_result(all, i))
            json_object_update_new(copy, json_deep_copy(all->current[i]));
    }
    mutex_unlock(&all->lock);
    return copy;
}

void findings_add_to_status(struct server *s, json_t *status)
{
    struct findings *all = s->findings;
    json_t *texts = json_array(), *current, *entry;
    const char *summary;
    uint64_t at_us;

    json_decref(copy_current(all, &at_us));
    if (__atomic_load_n(&s->state, __ATOMIC_ACQUIRE) == SERVER_READY &&
        (at_us == 0 || clock_mono_us() - at_us > STATUS_AGE_US)) {
        all->is_wanted = true;
        if (service_thread_wake(&all->thread))
            (void)service_thread_flush(&all->thread, clock_mono_us() + STATUS_WAIT_US);
    }
    current = copy_current(all, &at_us);
    json_object_foreach (current, summary, entry)
        json_array_append_new(texts, json_string(summary));
    json_decref(current);
    if (at_us == 0)
        json_array_append_new(texts, json_string("unknown: not examined yet; see gomsgctl why"));
    json_object_set_new(status, "findings", texts);
    if (at_us != 0)
        json_object_set_new(status, "findings_age_seconds",
                            json_integer((json_int_t)(clock_mono_us() - at_us) / 1000000));
}

void findings_add_events(struct server *s, json_t *events, size_t max)
{
    size_t at = json_array_size(events);

    mutex_lock(&s->findings->lock);
    for (size_t i = json_array_size(s->findings->events); i-- > 0;) {
        json_t *event = json_deep_copy(json_array_get(s->findings->events, i));

        while (at > 0 && strcmp(node_stats_text(json_array_get(events, at - 1), "time"),
                                node_stats_text(event, "time")) > 0)
            at--;
        json_array_insert_new(events, at, event);
    }
    mutex_unlock(&s->findings->lock);
    while (json_array_size(events) > max)
        json_array_remove(events, 0);
}

void findings_put_metrics(struct server *s, struct buf *out)
{
    static const char name[] = "gomsg_finding";
    long long levels[FINDING_KINDS] = {0};
    uint32_t known = known_subjects(s->findings);
    uint64_t at_us;
    json_t *current = copy_current(s->findings, &at_us), *entry;
    struct metrics_scalar age = {"gomsg_findings_age_seconds", "Age of gomsg_finding",
                                 (double)(clock_mono_us() - MAX_OF(at_us, s->started_us)) / 1e6};
    const char *summary;
    char label[64];

    json_object_foreach (current, summary, entry) {
        long long *level = &levels[node_stats_number(entry, "kind")];

        *level = MAX_OF(*level, node_stats_number(entry, "level") - LEVEL_NOTE);
    }
    json_decref(current);
    metrics_put_scalars(out, &age, 1);
    metrics_put_head(out, name,
                     "A finding of gomsgctl why; 0: absent, 1: a warning, 2: a problem, -1: unknown");
    for (enum finding_kind k = 0; k < FINDING_KINDS; k++) {
        snprintf(label, sizeof(label), "code=\"%s\"", finding_types[k].code);
        metrics_put_series(out, name, slice_str(label),
                           levels[k] == 0 && !(known >> finding_types[k].subject & 1) ? -1
                                                                                      : (double)levels[k]);
    }
}
