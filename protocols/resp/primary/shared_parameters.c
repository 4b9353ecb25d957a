#include "protocols/resp/primary/shared_parameters.h"

#include <stdio.h>

#include "base/clock.h"
#include "base/diag.h"
#include "base/mem.h"
#include "cluster/topology/commands.h"
#include "config/change.h"
#include "partition/standby.h"
#include "protocols/resp/admin/config_parameters.h"
#include "protocols/resp/cluster.h"
#include "protocols/resp/exec.h"
#include "protocols/resp/primary/primary.h"

/* Of the topology. It has a pair for each parameter, whose value is:
 *   be64 wall time of the command in ms | lslice value | lslice the primary's configured value */
#define SETTING "cluster.redis_parameters"

/* Sorted, as pairs must be. None may map to a cluster-wide option, as proto-max-bulk-len does: those already
 * survive a failover. */
static const char *const names[] = {
    "busy-reply-threshold",  "client-output-buffer-limit", "maxmemory",
    "min-replicas-to-write", "notify-keyspace-events",     "timeout",
};

struct parameter_state {
    char *configured; /* owned: by the configuration, as read at `configured_ms` */
    int64_t configured_ms;
    struct buf adopted; /* the pair's value */
};

struct shared_parameters {
    struct mutex mutex;
    struct parameter_state of[ARRAY_LEN(names)] GUARDED_BY(mutex);
};

struct shared_parameters *shared_parameters_new(void)
{
    struct shared_parameters *shared = mem_zalloc(sizeof(*shared));

    mutex_init(&shared->mutex);
    return shared;
}

void shared_parameters_free(struct shared_parameters *shared) NO_THREAD_SAFETY_ANALYSIS
{
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        mem_free(shared->of[i].configured);
        buf_fini(&shared->of[i].adopted);
    }
    mutex_fini(&shared->mutex);
    mem_free(shared);
}

bool shared_parameters_apply(struct resp_front *f)
{
    return cluster_on(f) && primary_mode(f);
}

/* The stored value, or SLICE_NONE if there is none or the configuration has a newer one. */
static struct slice value_in_force(struct slice stored, const struct parameter_state *state)
{
    struct reader r = reader_of(stored);
    int64_t set_ms = (int64_t)reader_be64(&r);
    struct slice value = reader_lslice(&r);
    struct slice replaced = reader_lslice(&r);

    if (r.bad || (state->configured_ms > set_ms && !slice_eq(replaced, slice_str(state->configured))))
        return SLICE_NONE;
    return value.len == 0 ? SLICE_LIT("") : value;
}

void shared_parameters_note_configured(struct resp_front *f, struct config_change *reloaded)
{
    struct shared_parameters *shared = f->shared_parameters;
    struct exec x = {.w = &f->workers[0], .config_change = reloaded};

    mutex_lock(&shared->mutex);
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        const struct parameter *p = parameter_find(slice_str(names[i]));
        struct parameter_state *state = &shared->of[i];
        char text[PARAMETER_TEXT_MAX];
        struct slice value;

        if (reloaded != NULL && !p->kept)
            continue; /* a reload does not read resp.parameters */
        parameter_text(&x, p, text, sizeof(text));
        if (state->configured == NULL || strcmp(state->configured, text) != 0)
            state->configured_ms = clock_wall_ms();
        mem_free(state->configured);
        state->configured = mem_strdup(text);
        value = value_in_force(buf_slice(&state->adopted), state);
        if (value.data != NULL && shared_parameters_apply(f))
            (void)parameter_set(&x, p, value, false);
        buf_clear(&state->adopted); /* the next adoption replaces a value that was set on this node only */
    }
    mutex_unlock(&shared->mutex);
}

bool shared_parameters_cover(struct resp_front *f, const struct parameter *p)
{
    for (size_t i = 0; i < ARRAY_LEN(names); i++)
        if (strcmp(p->name, names[i]) == 0)
            return shared_parameters_apply(f) && !primary_reports_replica(f) &&
                   !partitions_are_standby(f->o.partitions);
    return false;
}

/* The parameter's whole value after those in `values`. False: none of them sets it. */
static bool new_value(struct resp_front *f, const char *name, struct slice values,
                      char text[PARAMETER_TEXT_MAX])
{
    bool is_set = false;

    parameter_text(&(struct exec){.w = &f->workers[0]}, parameter_find(slice_str(name)), text,
                   PARAMETER_TEXT_MAX);
    for (struct reader r = reader_of(values); reader_left(&r) != 0;) {
        bool sets = slice_eq(reader_lslice(&r), slice_str(name));
        struct slice value = reader_lslice(&r);

        if (sets && strcmp(name, "client-output-buffer-limit") == 0)
            buffer_limits_edit_output(value, text,
                                      PARAMETER_TEXT_MAX); /* a value may name only some classes */
        else if (sets)
            snprintf(text, PARAMETER_TEXT_MAX, "%.*s", (int)value.len, (const char *)value.data);
        is_set |= sets;
    }
    return is_set;
}

void shared_parameters_encode(struct resp_front *f, struct slice values, struct buf *out)
{
    struct shared_parameters *shared = f->shared_parameters;
    struct buf pairs = {0}, value = {0};
    char text[PARAMETER_TEXT_MAX];

    mutex_lock(&shared->mutex);
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        if (!new_value(f, names[i], values, text))
            continue;
        buf_put_be64(&value, (uint64_t)clock_wall_ms());
        buf_put_lslice(&value, slice_str(text));
        buf_put_lslice(&value, slice_str(shared->of[i].configured));
        buf_put_lslice(&pairs, slice_str(names[i]));
        buf_put_lslice(&pairs, buf_slice(&value));
        buf_fini(&value);
    }
    mutex_unlock(&shared->mutex);
    if (pairs.len != 0)
        topo_cmd_config_edit(out, SLICE_LIT(SETTING), buf_slice(&pairs), SLICE_NONE);
    buf_fini(&pairs);
}

static void adopt(struct resp_front *f, const char *name, struct slice stored, struct parameter_state *state,
                  struct config_change *options)
{
    /* A standby loses a stored value that its source does not have. */
    struct slice value = stored.len == 0 ? slice_str(state->configured) : value_in_force(stored, state);
    const char *wrong;

    if (slice_eq(stored, buf_slice(&state->adopted)))
        return;
    buf_clear(&state->adopted);
    buf_put_slice(&state->adopted, stored);
    if (value.data == NULL)
        return;
    wrong = parameter_set_now(f, parameter_find(slice_str(name)), value, options);
    if (wrong != NULL)
        diag_warn("the primary's CONFIG SET cannot be applied", "parameter=%s why=\"%s\"", name, wrong);
    else
        diag_info("the primary's CONFIG SET is applied", "parameter=%s value=\"%.*s\"", name, (int)value.len,
                  (const char *)value.data);
}

void shared_parameters_adopt(struct resp_front *f, const struct topology *v, struct config_change *options)
{
    struct shared_parameters *shared = f->shared_parameters;
    struct slice pairs = topo_config(v, SETTING);

    if (!shared_parameters_apply(f))
        return;
    mutex_lock(&shared->mutex);
    for (size_t i = 0; i < ARRAY_LEN(names); i++)
        adopt(f, names[i], topo_pairs_get(pairs, slice_str(names[i])), &shared->of[i], options);
    mutex_unlock(&shared->mutex);
}
