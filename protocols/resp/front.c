/* The front end as a whole: made before the workers run, freed after they ended. */
#include <stdio.h>
#include <stdlib.h>

#include "base/clock.h"
#include "base/err.h"
#include "base/mem.h"
#include "config/listener_policies.h"
#include "io/periodic.h"
#include "partition/pause.h"
#include "partition/pending_writes.h"
#include "protocols/resp/acl/acl.h"
#include "protocols/resp/blocked.h"
#include "protocols/resp/primary/replica_event_classes.h"
#include "protocols/resp/primary/shared_parameters.h"
#include "protocols/resp/scripting/busy_script.h"
#include "protocols/resp/cluster.h"
#include "protocols/resp/forward/forward.h"
#include "protocols/resp/scan_tracker.h"
#include "protocols/resp/search/search.h"
#include "protocols/resp/swapdb.h"
#include "protocols/resp/replication/replica_feed.h"
#include "protocols/resp/scripting/functions.h"
#include "protocols/resp/info.h"
#include "protocols/resp/admin/latency.h"
#include "protocols/resp/scripting/lua_sandbox.h"
#include "protocols/resp/admin/config_parameters.h"
#include "protocols/resp/admin/pause.h"
#include "protocols/resp/pubsub.h"
#include "protocols/resp/admin/bgsave.h"
#include "protocols/resp/scripting/script.h"
#include "protocols/resp/session.h"
#include "protocols/resp/slowlog.h"
#include "protocols/resp/streams/topic_key.h"
#include "protocols/resp/client_tracking.h"
#include "protocols/resp/primary/primary.h"
#include "protocols/resp/primary/sentinel.h"

enum { MEMORY_CHECK_MS = 100 };

static const char *command_names[COMMANDS];
static const char *const code_names[] = {
#define X(name) #name,
    RESP_CODES(X)
#undef X
};

void front_set_look(struct resp_front *f)
{
    uint64_t us, latency_ms;

    mutex_lock(&f->rare);
    us = __atomic_load_n(&f->slow_us, __ATOMIC_SEQ_CST);
    latency_ms = __atomic_load_n(&f->latency_ms, __ATOMIC_SEQ_CST);
    if (latency_ms != 0)
        us = MIN_OF(us, latency_ms * 1000);
    if (__atomic_load_n(&f->monitors, __ATOMIC_SEQ_CST) != 0 || __atomic_load_n(f->o.heeded, __ATOMIC_SEQ_CST) != 0)
        us = 0;
    if (feed_wanted(f))
        us = 0;
    __atomic_store_n(&f->look_ns, us > UINT64_MAX / 1000 ? UINT64_MAX : us * 1000, __ATOMIC_RELAXED);
    mutex_unlock(&f->rare);
}

static void memory_tick(struct worker *w, struct io_timer *t)
{
    struct resp_front *f = CONTAINER_OF(t, struct resp_front, memory_timer);

    maxmemory_enforce(f);
    partitions_track_appends(f->o.partitions, hold_covers_reads(f));
    search_cursors_expire(f->search_cursors, worker_now_us(w));
    primary_check_deposed(f);
    forward_note_primary(f);
    scan_tracker_tick(&f->workers[worker_index(w)]);
    sentinel_announce_changes(f);
    if (++f->memory_ticks % 10 == 0) {
        info_sample(f);
        replica_event_classes_maintain(f);
    }
}

static void worker_init(struct resp_front *f, unsigned i)
{
    struct resp_worker *w = &f->workers[i];

    w->front = f;
    w->worker = workers_get(f->o.workers, i);
    w->first_db = database_of(f, 0);
    w->parser = request_parser_new();
    w->pubsub = pubsub_worker_new(w);
    w->acl = acl_new(!f->o.cluster_mode && (f->o.config == NULL || f->o.config->node_definitions.count == 0));
    list_init(&w->monitors);
    list_init(&w->tracks);
    pause_worker_init(w);
    hold_worker_init(w);
    rand_seed(&w->rand, clock_mono_ns() + i);
}

static void make_run_id(struct resp_front *f)
{
    uint8_t random[20];

    if (f->o.run_id != NULL) {
        snprintf(f->run_id, sizeof(f->run_id), "%s", f->o.run_id);
        return;
    }
    rand_secure(random, sizeof(random));
    for (int i = 0; i < 20; i++)
        snprintf(f->run_id + i * 2, 3, "%02x", random[i]);
}

int resp_front_new(const struct resp_options *options, struct resp_front **ret)
{
    struct resp_front *f = mem_zalloc(sizeof(*f));

    command_table_init();
    f->o = *options;
    f->pauses = partitions_pauses(f->o.partitions);
    f->workers_count = workers_count(options->workers);
    f->workers = aligned_alloc(64, sizeof(f->workers[0]) * f->workers_count);
    CHECK(f->workers != NULL);
    memset(f->workers, 0, sizeof(f->workers[0]) * f->workers_count);
    f->pubsub = pubsub_new(f->workers_count);
    f->slowlog = slowlog_new();
    f->acl_log = acl_log_new();
    f->scripts = scripts_new();
    f->search_cursors = search_cursors_new();
    f->busy = busy_new();
    f->saves = saves_new(options->partitions);
    f->latency = latency_new();
    f->scan_tracker = scan_tracker_new();
    f->listener_databases = options->config == NULL ? 0 : config_listener_databases(options->config);
    f->memory_start = sizeof(*f) + workers_count(f->o.workers) * sizeof(struct resp_worker);
    f->tracking = tracking_new(f);
    if (f->o.heeded == NULL)
        f->o.heeded = &f->own_heeded;
    mutex_init(&f->rare);
    mutex_init(&f->maxmemory_lock);
    databases_load(f);
    f->feed = feed_new(f);
    f->ping_follower_s = 10;
    f->parameters = parameters_new();
    f->shared_parameters = shared_parameters_new();
    if (f->o.forms == NULL)
        f->o.forms = &f->own_forms;
    kv_forms_default(f->o.forms);
    f->keepalive_s = KEEPALIVE_DEFAULT_S;
    f->slow_us = 10000;
    f->look_ns = f->slow_us * 1000;
    f->hll_sparse_max = 3000;
    f->started_us = clock_mono_us();
    f->reset_base = mem_calloc(info_base_count(), sizeof(f->reset_base[0]));
    f->reset_hists = mem_calloc(COMMANDS, sizeof(f->reset_hists[0]));
    make_run_id(f);
    for (unsigned i = 0; i < f->workers_count; i++)
        worker_init(f, i);
    for (int i = 0; i < COMMANDS; i++)
        command_names[i] = command_table[i].fullname;
    metrics_protocol_register(&f->metrics, "resp", "command", command_names, COMMANDS, code_names, CODES);
    f->rejected = metrics_counters_register("gomsg_resp_rejected_total", "Commands refused before they ran",
                                            NULL, "command", command_names, COMMANDS);
    f->failed = metrics_counters_register("gomsg_resp_failed_total", "Commands that returned an error", NULL,
                                          "command", command_names, COMMANDS);
    session_ops_init(&f->ops);
    session_ops_init(&f->ctl_ops);
    f->ctl_ops.protocol = CONN_CTL;
    f->ctl_ops.name = "ctl";
    f->ctl_ops.tick = NULL;
    if (options->config != NULL)
        f->ops.output_hard_max = (size_t)options->config->resp_output_max_bytes;
    buffer_limits_init(f);
    mutex_init(&f->ignored_redirects.mutex);
    f->sentinel_ops = f->replica_ops = f->ops;
    f->sentinel_ops.foresee = NULL;
    io_timer_init(&f->memory_timer, memory_tick);
    io_periodic_start(f->workers[0].worker, &f->memory_timer, MEMORY_CHECK_MS);
    *ret = f;
    return 0;
}

void resp_front_settings_changed(struct resp_front *f)
{
    databases_sync(f);
    replica_event_classes_adopt(f);
}

void resp_front_set_port(struct resp_front *f, bool tls, uint16_t port)
{
    *(tls ? &f->o.tls_port : &f->o.tcp_port) = port;
}

void resp_front_set_replication(struct resp_front *f, struct replication *r)
{
    __atomic_store_n(&f->replication, r, __ATOMIC_RELEASE); /* clients may already run INFO */
}

void resp_front_free(struct resp_front *f)
{
    if (f == NULL)
        return;
    for (unsigned i = 0; i < f->workers_count; i++) {
        struct resp_worker *w = &f->workers[i];

        request_parser_free(w->parser);
        pubsub_worker_free(w->pubsub);
        acl_free(w->acl);
        topic_key_free_windows(w);
        lua_vm_free(w->lua);
        functions_free(w->functions);
        mem_free(w->guards);
        mem_free(w->indexes);
        mem_free(w->spare_hold);
    }
    tracking_free(f->tracking);
    feed_free(f->feed);
    free(f->workers);
    pubsub_free(f->pubsub);
    saves_free(f->saves);
    latency_free(f->latency);
    scan_tracker_free(f->scan_tracker);
    mutex_fini(&f->rare);
    mutex_fini(&f->ignored_redirects.mutex);
    mutex_fini(&f->maxmemory_lock);
    slowlog_free(f->slowlog);
    acl_log_free(f->acl_log);
    scripts_free(f->scripts);
    search_cursors_free(f->search_cursors);
    busy_free(f->busy);
    parameters_free(f->parameters);
    shared_parameters_free(f->shared_parameters);
    mem_free(f->sentinel_announced);
    info_free(f);
    mem_free(f);
}

void resp_front_changed(struct resp_front *f, uint32_t db, struct slice key, bool lapsed)
{
    tracking_changed(f, db, key, lapsed);
}

void resp_front_save(struct resp_front *f, void (*done)(void *arg, int err), void *arg)
{
    saves_start(f->saves, SAVE_SNAPSHOT, done, arg);
}

/* ---- roles ---- */

struct role_news {
    struct mail mail;
    struct resp_worker *w;
    uint32_t partition;
};

static bool shard_gone(struct slice name, void *arg)
{
    struct role_news *n = arg;
    struct partitions *ps = n->w->front->o.partitions;

    return partitions_index_of_key(ps, name) == n->partition &&
           partition_role(partitions_get(ps, n->partition)) == PARTITION_NONE;
}

static void redirect_blocked(struct conn *c, void *arg)
{
    struct role_news *n = arg;
    struct session *s = session_find(n->w, c->id);

    if (s != NULL)
        blocked_redirect(s, n->partition);
}

static void hear_role(struct worker *worker, struct mail *m)
{
    struct role_news *n = CONTAINER_OF(m, struct role_news, mail);

    /* It may lead again by now: then nobody has to go. */
    if (!cluster_leads(n->w->front, n->partition)) {
        worker_each_conn(worker, redirect_blocked, n);
        pubsub_end_shards(n->w, shard_gone, n);
    }
    mem_free(n);
}

/* Without this, a term between two ticks would end without disconnecting the primary's clients. */
void resp_front_became_leader(struct resp_front *f, uint32_t partition)
{
    scan_tracker_set_role(f, partition, true);
    if (partition == PRIMARY_PARTITION)
        primary_check_deposed(f);
}

void resp_front_role_changed(struct resp_front *f, uint32_t partition)
{
    if (partition >= partitions_key_count(f->o.partitions) ||
        !partition_has_slots(partitions_get(f->o.partitions, partition)))
        return;
    scan_tracker_set_role(f, partition, false);
    feed_disconnect(f, true, "a partition changed its leader");
    primary_check_deposed(f);
    resp_front_recheck_clients(f, partition);
}

void resp_front_recheck_clients(struct resp_front *f, uint32_t partition)
{
    for (unsigned i = 0; i < f->workers_count; i++) {
        struct role_news *n = mem_zalloc(sizeof(*n));

        n->mail.deliver = hear_role;
        n->w = &f->workers[i];
        n->partition = partition;
        worker_post(n->w->worker, &n->mail);
    }
}

const struct conn_ops *resp_front_ops(const struct resp_front *f)
{
    return &f->ops;
}

const struct conn_ops *resp_front_ctl_ops(const struct resp_front *f)
{
    return &f->ctl_ops;
}
