/* Applies the items. Kafka ACLs and Redis rules precede passwords, because other nodes may already serve clients.
 * Every step is idempotent, so a failed phase is simply repeated. */
#include <signal.h>

#include "base/clock.h"
#include "base/diag.h"
#include "base/thread.h"
#include "partition/standby.h"
#include "server/definitions/private.h"

enum { RETRY_MS = 200, GIVE_UP_US = 120000000 };

static const struct step {
    const char *kind; /* NULL: the users that delete_when_removed no longer lists */
    item_plan_fn *plan;
} steps[] = {
    {NULL, removed_user_plan},
    {NULL, listed_user_plan_mark},
    {"listed", listed_user_plan_mark},
    {"users", declared_user_plan_unmark_if_new},
    {"acls", declared_acl_plan},
    {"redis", declared_redis_plan_mark_off},
    {"redis", declared_redis_plan_early},
    {"users", declared_user_plan},
    {"redis", declared_redis_plan}, /* a new password has removed those in the rules */
    {"redis", declared_redis_plan_mark_on},
    {"users", declared_user_plan_verifiers},
    {"redis", declared_redis_plan_verifiers},
    {"topics", declared_topic_plan},
};

static bool stop_is_requested(void)
{
    sigset_t pending;

    return sigpending(&pending) == 0 && (sigismember(&pending, SIGTERM) || sigismember(&pending, SIGINT));
}

/* Returns ERR_AGAIN if a retry may succeed. */
static int apply_item(const struct definitions *d, struct server *s, item_plan_fn *plan, const json_t *item,
                      struct buf *why)
{
    struct topology_proposal p = {0};
    int err;

    plan(d, s, item, &p.command);
    err = p.command.len == 0 ? 0 : topology_propose_wait(s->topology, &p);
    buf_fini(&p.command);
    if (err == 0 || err == ERR_EXISTS)
        return 0;
    item_error(item, why, "%s", topology_answer_text(err));
    return err == ERR_INVALID || err == ERR_LIMIT || err == ERR_TOO_LARGE || err == ERR_UNSUPPORTED
               ? err
               : ERR_AGAIN;
}

static int apply_step(const struct definitions *d, struct server *s, struct step step, struct buf *why)
{
    json_t *items = step.kind == NULL ? removed_users_list(d, s) : definitions_list(d, step.kind);
    int err = 0;

    for (size_t i = 0; err == 0 && i < json_array_size(items); i++)
        err = stop_is_requested() ? ERR_CLOSED : apply_item(d, s, step.plan, json_array_get(items, i), why);
    json_decref(items);
    return err;
}

static int apply_files(const struct definitions *d, struct server *s, enum definitions_phase phase,
                       struct buf *why)
{
    json_t *document = definitions_of_rabbitmq(d);
    int err = 0;

    for (size_t i = 0; phase == DEFINITIONS_METADATA && err == 0 && i < ARRAY_LEN(steps); i++)
        err = apply_step(d, s, steps[i], why);
    if (err == 0)
        err = api_declared_apply(s, document, phase == DEFINITIONS_ROUTING, why);
    if (err == 0 && phase == DEFINITIONS_METADATA)
        err = apply_step(d, s, (struct step){"users", declared_user_plan_default_vhost}, why);
    if (err == 0 && phase == DEFINITIONS_METADATA)
        err = apply_step(d, s, (struct step){"users", declared_user_plan_mark_vhost}, why);
    json_decref(document);
    return err;
}

static int apply_phase(const struct definitions *d, struct server *s, enum definitions_phase phase,
                       struct buf *why)
{
    bool first = d->at_first_start != NULL && first_start_is_pending(s);
    int err = apply_files(first ? d->at_first_start : d, s, phase, why);
    json_t *place;

    if (err < 0 || d->at_first_start == NULL || phase != DEFINITIONS_ROUTING)
        return err;
    if (!first)
        diag_info("definitions marked first_start_only were skipped", "why=\"%s\"", "the data is not new");
    place = json_pack("{s:s}", API_PLACE, "first_start_only");
    err = apply_item(d, s, first_start_plan_done, place, why);
    json_decref(place);
    return err;
}

static void log_failure(bool retries, struct buf *why)
{
    for (size_t i = 0; i < why->len; i++)
        why->data[i] = why->data[i] == '"' ? '\'' : why->data[i] < ' ' ? ' ' : why->data[i];
    if (retries)
        DIAG_EVERY(DIAG_INFO, "waiting to apply the definitions", "why=\"%.*s\"", (int)why->len,
                   (const char *)why->data);
    else
        diag_error("cannot apply the definitions", "why=\"%.*s\"", (int)why->len, (const char *)why->data);
}

int definitions_apply(const struct definitions *d, struct server *s, enum definitions_phase phase)
{
    uint64_t until_us;

    if (d == NULL || partitions_are_standby(s->partitions)) /* a standby has its source's definitions */
        return 0;
    until_us = clock_mono_us() + GIVE_UP_US;
    while (!stop_is_requested()) {
        struct buf why = {0};
        int err = apply_phase(d, s, phase, &why);
        bool retries = err == ERR_AGAIN && clock_mono_us() < until_us;

        if (err < 0 && err != ERR_CLOSED)
            log_failure(retries, &why);
        buf_fini(&why);
        if (err == 0 && phase == DEFINITIONS_ROUTING)
            return first_start_end(s);
        if (!retries)
            return err;
        thread_sleep_ms(RETRY_MS);
    }
    return ERR_CLOSED;
}
