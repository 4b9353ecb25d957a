#include "server/no_effect_settings.h"

#include "base/clock.h"
#include "base/mem.h"
#include "base/no_effect.h"
#include "protocols/amqp/no_effect.h"
#include "protocols/kafka/configs_without_effect.h"
#include "protocols/resp/admin/config_parameters.h"
#include "server/common/context.h"
#include "server/shovel/shovel.h"

/* A scan visits every topic and queue. The pause after it limits scans to 1% of a core. */
enum { PAUSE_MIN_US = 500 * 1000, PAUSE_PER_SCAN_TIME = 100 };

static void collect(struct server *s, struct no_effect_report *r)
{
    const struct topology *v = topology_pin(s->topology);

    kafka_find_no_effect(v, r);
    parameters_find_no_effect(s->resp, r);
    amqp_find_no_effect(v, r);
    shovels_find_no_effect(s->config, v, r);
    topology_unpin(s->topology);
}

/* ---- the server log ---- */

struct no_effect_watch {
    struct server *server; /* borrowed */
    struct bg_job job;
    struct no_effect_report logged; /* only the job uses it */
    uint64_t version;               /* of the settings at the last scan */
    uint64_t next_us;               /* atomic; UINT64_MAX during a scan */
};

static void scan(struct bg_job *job)
{
    struct no_effect_watch *watch = CONTAINER_OF(job, struct no_effect_watch, job);
    struct no_effect_report r = {0};
    uint64_t start_us = clock_mono_us(), cpu_us = clock_thread_cpu_us(), pause_us;

    collect(watch->server, &r);
    pause_us = PAUSE_MIN_US + (clock_thread_cpu_us() - cpu_us) * PAUSE_PER_SCAN_TIME;
    no_effect_log_new(&r, &watch->logged);
    no_effect_report_fini(&watch->logged);
    watch->logged = r;
    __atomic_store_n(&watch->next_us, start_us + pause_us, __ATOMIC_RELEASE);
}

void no_effect_watch_poll(struct no_effect_watch *watch)
{
    struct server *s = watch->server;
    uint64_t version = topology_view(s->topology)->index + parameters_version(s->resp);

    if (version == watch->version || clock_mono_us() < __atomic_load_n(&watch->next_us, __ATOMIC_ACQUIRE))
        return;
    watch->version = version;
    __atomic_store_n(&watch->next_us, UINT64_MAX, __ATOMIC_RELAXED);
    watch->job = (struct bg_job){.run = scan};
    bg_submit(s->workers, BG_UPKEEP, &watch->job);
}

struct no_effect_watch *no_effect_watch_new(struct server *s)
{
    struct no_effect_watch *watch = mem_zalloc(sizeof(*watch));

    watch->server = s;
    return watch;
}

void no_effect_watch_free(struct no_effect_watch *watch)
{
    no_effect_report_fini(&watch->logged);
    mem_free(watch);
}

/* ---- doctor ---- */

static void add_row(json_t *out, bool warns, const struct buf *finding)
{
    json_array_append_new(out,
                          json_pack("{s:s, s:s, s:o, s:s}", "check", "no effect", "level",
                                    warns ? "warn" : "ok", "finding", admin_json_slice(buf_slice(finding)),
                                    "advice", warns ? "check that nothing relies on it, and remove it" : ""));
}

void doctor_check_no_effect(struct server *s, json_t *out)
{
    struct no_effect_report r = {0};
    struct buf text = {0};

    collect(s, &r);
    for (size_t i = 0; i < r.count; i++) {
        const struct no_effect_finding *f = &r.findings[i];

        buf_printf(&text, "%s has no effect on %s", f->name, f->object);
        if (f->objects > 1)
            buf_printf(&text, " and %llu more", (unsigned long long)f->objects - 1);
        buf_printf(&text, ": %s", f->reason);
        add_row(out, !f->tuning, &text);
        buf_clear(&text);
    }
    if (r.omitted != 0) {
        buf_printf(&text, "%llu more settings have no effect", (unsigned long long)r.omitted);
        add_row(out, true, &text);
    }
    buf_fini(&text);
    no_effect_report_fini(&r);
}
