#include "runner.h"

#include <pthread.h>
#include <stdarg.h>
#include <stdio.h>

#include "backup_restore.h"
#include "base/mem.h"
#include "cluster/clients.h"
#include "feature.h"
#include "standby.h"

enum {
    USES_TIMERS = 1,
    USES_VOLATILE_KEYS = 2, /* at most one of these runs, because eviction would take the other's keys */
    SKIP_AFTER_RESTORE = 4,
    ONLY_BY_NAME = 8, /* "features" does not draw it; these rows come last */
};
enum {
    DRAWS = 4,
    PAUSE_MS_MAX = 60,
    SLOWDOWN = 10,
    WARM_UP_STEPS = 10,
    WARM_UP_MS = 2000, /* so that no fault may lose the first items */
    SETTLE_MS = 2500,  /* so that delayed duplicates arrive */
    PATIENCE_MS = 30000,
};

static struct feature {
    const char *name;
    unsigned flags;
    void (*setup)(struct workload *w);
    bool (*step)(struct workload *w), (*verify)(struct workload *w);
    struct workload *workload; /* owned; NULL: not selected */
    unsigned steps_due;
    pthread_t thread;
} features[] = {
#define X(text, prefix, bits)                                                                                \
    {.name = (text),                                                                                         \
     .flags = (bits),                                                                                        \
     .setup = prefix##_setup,                                                                                \
     .step = prefix##_step,                                                                                  \
     .verify = prefix##_verify},
#include "features.def"
#undef X
};

static struct feature *selected[ARRAY_LEN(features)];
static unsigned count, selected_flags;
static bool with_backup, with_standby, warmed_up, stopping;
static char pending[400];

bool feature_pending(const char *format, ...)
{
    va_list ap;

    va_start(ap, format);
    vsnprintf(pending, sizeof(pending), format, ap);
    va_end(ap);
    return false;
}

const char *feature_pending_reason(void)
{
    return pending;
}

void feature_admin(const char *command)
{
    char *reply = resp_verb(world.machine[1].name, command);

    if (reply == NULL)
        world_fail("%s fails", command);
    mem_free(reply);
}

enum ack_level feature_draw_level(void)
{
    return sched_below(3) == 0 ? ACK_SYNCED : ACK_QUORUM;
}

static bool select_feature(struct feature *f)
{
    if (f->workload != NULL || (f->flags & selected_flags & USES_VOLATILE_KEYS) != 0)
        return false;
    sched_note("this run uses %s", f->name);
    f->workload = mem_zalloc(sizeof(*f->workload));
    selected_flags |= f->flags;
    selected[count++] = f;
    return true;
}

bool features_select(void)
{
    unsigned drawable = 0;

    for (unsigned i = 0; i < ARRAY_LEN(features); i++) {
        drawable += (features[i].flags & ONLY_BY_NAME) == 0;
        if (world_has_workload(features[i].name) && !select_feature(&features[i]))
            world_fail("%s cannot run with the other workloads", features[i].name);
    }
    for (unsigned i = 0; i < DRAWS && world_has_workload("features"); i++)
        select_feature(&features[sched_below(drawable)]);
    with_standby = world_has_workload("standby");
    with_backup = world_has_workload("backup") ||
                  (world_has_workload("features") && !with_standby && sched_below(5) == 0);
    if ((with_backup || with_standby) && count == 0)
        world_fail("backup and standby need another feature workload");
    return count > 0;
}

void features_print_workloads(void)
{
    for (unsigned i = 0; i < ARRAY_LEN(features); i++)
        puts(features[i].name);
    puts("topic-moves,transactions,share-group,sink");
    puts("topic-moves,reassignment");
    puts("topic-moves,features");
    puts("topic-moves,share-group,standby");
    puts("tiered,transactions,shared-stream,sink,share-group,delete-records");
    puts("tiered,topic-moves,transactions");
    puts("tiered,transactions,standby");
    puts("fan-out,backup");
    puts("fan-out,standby");
    puts("features,backup");
    puts("features,standby");
}

bool feature_is_selected(const char *name)
{
    for (unsigned i = 0; i < count; i++) {
        if (strcmp(selected[i]->name, name) == 0)
            return true;
    }
    return false;
}

bool features_use_timers(void)
{
    return (selected_flags & USES_TIMERS) != 0;
}

/* Most of a run's CPU time goes into requests, so they are frequent only while faults are injected. */
static void pause_after_step(const struct feature *f)
{
    world_sleep_ms(1 + sched_below(PAUSE_MS_MAX));
    for (unsigned i = 0; i < SLOWDOWN && (!warmed_up || world.healed) && f->steps_due == 0 && !stopping; i++)
        world_sleep_ms(PAUSE_MS_MAX / 2);
}

static void *run_steps(void *arg)
{
    struct feature *f = arg;

    pthread_setname_np(pthread_self(), f->name);
    while (!stopping) {
        if (f->step(f->workload)) {
            f->steps_due -= f->steps_due > 0;
            clients_note_done();
        }
        pause_after_step(f);
    }
    amqp_close(f->workload->publisher);
    amqp_close(f->workload->consumer);
    return NULL;
}

static void await_steps(unsigned steps, const char *when)
{
    for (unsigned i = 0; i < count; i++)
        selected[i]->steps_due = steps;
    for (unsigned i = 0; i < count; i++) {
        for (unsigned ms = 0; selected[i]->steps_due > 0; ms += 50) {
            if (ms > PATIENCE_MS)
                world_fail("%s: no progress %s", selected[i]->name, when);
            world_sleep_ms(50);
        }
    }
}

void features_start(void)
{
    queues_add_user();
    for (unsigned i = 0; i < count; i++) {
        struct workload *w = selected[i]->workload;

        w->items.name = selected[i]->name;
        w->resp = resp_new(FEATURE_TIMEOUT_MS, 2);
        w->kafka = kafka_new(FEATURE_TIMEOUT_MS);
        selected[i]->setup(w);
    }
    for (unsigned i = 0; i < count; i++)
        CHECK(pthread_create(&selected[i]->thread, NULL, run_steps, selected[i]) == 0);
    await_steps(WARM_UP_STEPS, "before the first fault");
    world_sleep_ms(WARM_UP_MS);
    warmed_up = true;
    if (with_backup)
        backups_start();
    if (with_standby)
        standby_start();
}

static void verify_all(const char *when, unsigned skipped_flags)
{
    world_sleep_ms(SETTLE_MS);
    for (unsigned i = 0; i < count; i++) {
        uint64_t until = sched_now_ns() + PATIENCE_MS * 1000000ull;

        while ((selected[i]->flags & skipped_flags) == 0 && !selected[i]->verify(selected[i]->workload)) {
            if (sched_now_ns() > until)
                world_fail("%s, %s: %s", selected[i]->name, when, pending);
            world_sleep_ms(500);
        }
    }
}

void features_judge(void)
{
    loss_end_node_failure();
    await_steps(3, "after the last fault");
    stopping = true;
    for (unsigned i = 0; i < count; i++)
        CHECK(pthread_join(selected[i]->thread, NULL) == 0);
    if (with_backup)
        backups_join();
    if (with_standby)
        standby_await_faults();
    verify_all("after the faults", 0);
}

void features_judge_backup(void)
{
    if (with_standby) {
        standby_promote();
        verify_all("after the promotion", SKIP_AFTER_RESTORE);
    }
    if ((with_backup || with_standby) && world.seed % 3 == 0)
        backups_take_with_node_down();
    else if (!with_backup)
        return;
    backups_restore();
    verify_all("after the restore", SKIP_AFTER_RESTORE);
}
