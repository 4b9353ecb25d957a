#include "protocols/resp/admin/latency.h"

#include <stdio.h>

#include "base/clock.h"
#include "base/mem.h"
#include "protocols/resp/handlers.h"

enum { SAMPLES = 160, GRAPH_ROWS = 4, GRAPH_COLUMNS = 80 };
enum event { COMMAND_FAST, COMMAND_ANY, EXPIRE_CYCLE, EVENTS };
static const char *const names[EVENTS] = {"fast-command", "command", "expire-cycle"};

struct sample {
    int64_t at_s;
    uint32_t ms;
};

struct series {
    struct sample samples[SAMPLES]; /* a ring; at_s 0: none */
    uint32_t next, count, max_ms;
};

struct latency {
    struct mutex mu;
    struct series events[EVENTS];
};

struct latency *latency_new(void)
{
    struct latency *l = mem_zalloc(sizeof(*l));

    mutex_init(&l->mu);
    return l;
}

void latency_free(struct latency *l)
{
    if (l == NULL)
        return;
    mutex_fini(&l->mu);
    mem_free(l);
}

/* The i-th oldest sample; the newest is i == count - 1. */
static struct sample *sample_at(struct series *s, uint32_t i)
{
    return &s->samples[(s->next + SAMPLES - s->count + i) % SAMPLES];
}

static void add_sample(struct latency *l, enum event event, uint64_t us)
{
    struct series *s = &l->events[event];
    int64_t now = clock_wall_ms() / 1000;
    uint32_t ms = (uint32_t)MIN_OF(us / 1000, (uint64_t)UINT32_MAX);

    mutex_lock(&l->mu);
    s->max_ms = MAX_OF(s->max_ms, ms);
    if (s->count != 0 && sample_at(s, s->count - 1)->at_s == now) {
        struct sample *last = sample_at(s, s->count - 1);

        last->ms = MAX_OF(last->ms, ms);
    } else {
        s->samples[s->next] = (struct sample){now, ms};
        s->next = (s->next + 1) % SAMPLES;
        s->count = MIN_OF(s->count + 1, (uint32_t)SAMPLES);
    }
    mutex_unlock(&l->mu);
}

void latency_record(struct exec *x, uint64_t us)
{
    add_sample(x->w->front->latency, x->cmd->flags & CMD_FAST ? COMMAND_FAST : COMMAND_ANY, us);
}

void resp_front_swept(struct resp_front *f, uint64_t us)
{
    uint64_t threshold_ms = __atomic_load_n(&f->latency_ms, __ATOMIC_RELAXED);

    if (threshold_ms != 0 && us / 1000 >= threshold_ms)
        add_sample(f->latency, EXPIRE_CYCLE, us);
}

/* Returns NULL if the event has no samples. Call under the mutex. */
static struct series *find(struct latency *l, struct slice name)
{
    for (int i = 0; i < EVENTS; i++)
        if (slice_ieq(name, names[i]) && l->events[i].count != 0)
            return &l->events[i];
    return NULL;
}

/* ---- the commands ---- */

void cmd_latency_latest(struct exec *x)
{
    struct latency *l = x->w->front->latency;
    size_t at = reply_deferred_begin(&x->r), n = 0;

    mutex_lock(&l->mu);
    for (int i = 0; i < EVENTS; i++) {
        struct series *s = &l->events[i];
        const struct sample *last;

        if (s->count == 0)
            continue;
        last = sample_at(s, s->count - 1);
        reply_array(&x->r, 4);
        reply_bulk_str(&x->r, names[i]);
        reply_int(&x->r, last->at_s);
        reply_int(&x->r, last->ms);
        reply_int(&x->r, s->max_ms);
        n++;
    }
    mutex_unlock(&l->mu);
    reply_deferred_array(&x->r, at, n);
}

void cmd_latency_history(struct exec *x)
{
    struct latency *l = x->w->front->latency;
    struct series *s;

    mutex_lock(&l->mu);
    s = find(l, x->argv[2]);
    reply_array(&x->r, s == NULL ? 0 : s->count);
    for (uint32_t i = 0; s != NULL && i < s->count; i++) {
        reply_array(&x->r, 2);
        reply_int(&x->r, sample_at(s, i)->at_s);
        reply_int(&x->r, sample_at(s, i)->ms);
    }
    mutex_unlock(&l->mu);
}

void cmd_latency_reset(struct exec *x)
{
    struct latency *l = x->w->front->latency;
    int64_t n = 0;

    mutex_lock(&l->mu);
    for (int i = 0; i < EVENTS; i++) {
        bool wanted = x->argc == 2;

        for (uint32_t k = 2; k < x->argc; k++)
            wanted = wanted || exec_arg_is(x, k, names[i]);
        if (!wanted || l->events[i].count == 0)
            continue;
        l->events[i] = (struct series){0};
        n++;
    }
    mutex_unlock(&l->mu);
    reply_int(&x->r, n);
}

static void put_age(struct buf *b, int64_t s)
{
    if (s < 60)
        buf_printf(b, "%llds", (long long)s);
    else if (s < 3600)
        buf_printf(b, "%lldm", (long long)s / 60);
    else
        buf_printf(b, "%lldh", (long long)s / 3600);
}

/* The latest samples as columns, and how long ago the first and the last were. */
static void put_graph(struct buf *b, struct series *s, const char *name)
{
    uint32_t from = s->count > GRAPH_COLUMNS ? s->count - GRAPH_COLUMNS : 0, high = 0, low = UINT32_MAX;
    int64_t now = clock_wall_ms() / 1000;

    for (uint32_t i = 0; i < s->count; i++) {
        high = MAX_OF(high, sample_at(s, i)->ms);
        low = MIN_OF(low, sample_at(s, i)->ms);
    }
    buf_printf(b, "%s - high %u ms, low %u ms (all time high %u ms)\n", name, high, low, s->max_ms);
    for (uint32_t row = GRAPH_ROWS; row > 0; row--) {
        for (uint32_t i = from; i < s->count; i++)
            buf_put_u8(b,
                       (uint64_t)sample_at(s, i)->ms * GRAPH_ROWS > (uint64_t)high * (row - 1) ? '#' : ' ');
        buf_put_u8(b, '\n');
    }
    buf_put_str(b, "from ");
    put_age(b, now - sample_at(s, from)->at_s);
    buf_put_str(b, " to ");
    put_age(b, now - sample_at(s, s->count - 1)->at_s);
    buf_put_str(b, " ago\n");
}

void cmd_latency_graph(struct exec *x)
{
    struct latency *l = x->w->front->latency;
    struct buf b = {0};
    struct series *s;

    mutex_lock(&l->mu);
    s = find(l, x->argv[2]);
    if (s != NULL)
        put_graph(&b, s, names[s - l->events]);
    mutex_unlock(&l->mu);
    if (s != NULL)
        reply_verbatim(&x->r, "txt", buf_slice(&b));
    else
        reply_errorf(&x->r, "ERR No samples available for event '%.*s'",
                     (int)MIN_OF(x->argv[2].len, (size_t)128), (const char *)x->argv[2].data);
    buf_fini(&b);
}

void cmd_latency_doctor(struct exec *x)
{
    struct resp_front *f = x->w->front;
    struct latency *l = f->latency;
    uint64_t threshold_ms = __atomic_load_n(&f->latency_ms, __ATOMIC_RELAXED);
    struct buf b = {0};

    mutex_lock(&l->mu);
    for (int i = 0; i < EVENTS; i++) {
        struct series *s = &l->events[i];
        uint64_t sum = 0;

        for (uint32_t k = 0; k < s->count; k++)
            sum += sample_at(s, k)->ms;
        if (s->count != 0)
            buf_printf(&b, "%s: %u seconds with latency spikes, %llu ms on average, %u ms at worst. %s\n",
                       names[i], s->count, (unsigned long long)(sum / s->count), s->max_ms,
                       i == EXPIRE_CYCLE ? "Many keys expire at once."
                                         : "SLOWLOG GET shows which they were.");
    }
    mutex_unlock(&l->mu);
    if (threshold_ms == 0)
        buf_put_str(&b, "The latency monitor is off: CONFIG SET latency-monitor-threshold MILLISECONDS "
                        "enables it. LATENCY HISTOGRAM always counts.\n");
    else if (b.len == 0)
        buf_printf(&b, "No command took %llu ms since the monitor began.\n",
                   (unsigned long long)threshold_ms);
    reply_verbatim(&x->r, "txt", buf_slice(&b));
    buf_fini(&b);
}
