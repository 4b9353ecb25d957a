#include "slow_cluster.h"

#include <criterion/criterion.h>
#include <stdio.h>

#include "base/mem.h"
#include "base/memory_budget.h"
#include "base/service_thread.h"
#include "partition/outbox.h"
#include "partition/slot_split.h"
#include "protocols/resp/mode_change.h"
#include "protocols/resp/moved_slots.h"
#include "protocols/resp/resp.h"
#include "protocols/resp/swapdb.h"
#include "server/cdc/capture.h"
#include "server/redis_mode/private.h"
#include "server/split/split.h"
#include "server/status/node_query.h"
#include "server/topic_to_keys/sink.h"
#include "tests/unit/replicate/fakes.h"

/* A leader accepts the next 2 MiB once the previous 2 MiB are committed. */
enum { UNCOMMITTED_BYTES_MAX = 5 << 20, HOUR_MS = 3600000 };

struct slow_cluster cluster;
static struct config config;

/* ---- what requests see ---- */

static __thread uint32_t serving_node;        /* 0: this thread runs no request */
static struct progress looked_at[PARTITIONS]; /* by the current request: the real offsets; else 0 */

int64_t __real_log_hw(const struct log *l);
int64_t __real_log_durable(const struct log *l);
int64_t __real_partition_applied(const struct partition *p);
uint32_t __real_partition_cuts(const struct partition *p);
bool __real_partition_pause_keys(struct partition *p);
__typeof__(log_hw) __wrap_log_hw;
__typeof__(log_durable) __wrap_log_durable;
__typeof__(partition_applied) __wrap_partition_applied;
__typeof__(partition_cuts) __wrap_partition_cuts;
__typeof__(partition_pause_keys) __wrap_partition_pause_keys;
__typeof__(outbox_oldest_ms) __wrap_outbox_oldest_ms;
__typeof__(service_thread_wake) __wrap_service_thread_wake;

static struct log *main_log(uint32_t node, uint32_t partition)
{
    return partition_main_log(sim_partition(&cluster.sim, node, partition));
}

static uint32_t partition_of(const struct log *l)
{
    return l == main_log(serving_node, 0) ? 0 : 1;
}

int64_t __wrap_log_hw(const struct log *l)
{
    if (serving_node == 0)
        return __real_log_hw(l);
    looked_at[partition_of(l)].committed = __real_log_hw(l);
    return cluster.progress[serving_node][partition_of(l)].committed;
}

int64_t __wrap_log_durable(const struct log *l)
{
    if (serving_node == 0)
        return __real_log_durable(l);
    looked_at[partition_of(l)].fsynced = __real_log_durable(l);
    return cluster.progress[serving_node][partition_of(l)].fsynced;
}

int64_t __wrap_partition_applied(const struct partition *p)
{
    if (serving_node == 0)
        return __real_partition_applied(p);
    looked_at[partition_index(p)].applied = __real_partition_applied(p);
    return cluster.progress[serving_node][partition_index(p)].applied;
}

uint32_t __wrap_partition_cuts(const struct partition *p)
{
    return __real_partition_cuts(p) + (serving_node != 0 ? cluster.truncations : 0);
}

bool __wrap_partition_pause_keys(struct partition *p)
{
    if (cluster.before_pause != NULL)
        cluster.before_pause();
    return __real_partition_pause_keys(p);
}

int64_t __wrap_outbox_oldest_ms(const struct partition_guard *g)
{
    (void)g;
    if (cluster.outbox_checks_left != 0)
        cluster.outbox_checks_left--;
    return cluster.outbox_checks_left != 0 ? 1 : INT64_MAX;
}

/* The test's thread does the work of the service threads. */
bool __wrap_service_thread_wake(struct service_thread *t)
{
    (void)t;
    return true;
}

/* ---- the topology ---- */

static void adopt_latest_view(uint32_t node)
{
    struct server *s = &cluster.servers[node];

    pthread_mutex_lock(&cluster.sim.mutex);
    fake_topology_publish(s->topology, cluster.sim.views[cluster.sim.view_count - 1]);
    pthread_mutex_unlock(&cluster.sim.mutex);
    splits_follow(s, topology_view(s->topology));
    layout_refresh(s);
    cr_assert(layout_adopt(s->layout));
}

bool slow_cluster_has_old_view(uint32_t node)
{
    return topology_view(cluster.servers[node].topology)->index < cluster.proposed_index;
}

void slow_cluster_apply(struct buf *command)
{
    cr_assert_eq(sim_apply(&cluster.sim, command), 0);
    for (uint32_t node = 1; node <= NODES; node++)
        adopt_latest_view(node);
}

int topology_propose_wait(struct topology_store *t, struct topology_proposal *p)
{
    const struct topology *old[NODES + 1];
    struct buf command = {0};
    int err;

    (void)t;
    for (uint32_t node = 2; node <= NODES; node++)
        old[node] = topology_view(cluster.servers[node].topology);
    buf_put_slice(&command, buf_slice(&p->command));
    err = sim_apply(&cluster.sim, &command);
    if (err != 0)
        return err;
    cluster.proposed_index = topology_view(cluster.servers[1].topology)->index;
    for (uint32_t node = 2; node <= NODES; node++)
        fake_topology_publish(cluster.servers[node].topology, old[node]);
    adopt_latest_view(1);
    if (cluster.after_proposal != NULL)
        cluster.after_proposal();
    return 0;
}

const char *topology_answer_text(int err)
{
    return err_text(err);
}

/* ---- requests ---- */

/* Node 2, which is neither the first nor the last replica, is the slowest. */
static void catch_up(uint32_t node)
{
    static unsigned calls;

    if (node == 2 && ++calls % 4 != 0)
        return;
    for (uint32_t i = 0; i < PARTITIONS; i++) {
        struct progress *p = &cluster.progress[node][i];

        if (looked_at[i].committed > p->committed)
            cluster.uncommitted_bytes[i] = 0;
        p->committed = MAX_OF(p->committed, looked_at[i].committed);
        p->fsynced = MAX_OF(p->fsynced, looked_at[i].fsynced);
        p->applied = MAX_OF(p->applied, looked_at[i].applied);
    }
    adopt_latest_view(node);
}

void api_query_node(struct server *s, uint32_t node, struct buf *question, struct api_reports *ret)
{
    struct reader request = reader_of(buf_slice(question));
    node_query_fn *respond = reader_u8(&request) == API_QUERY_SPLIT ? splits_respond : participant_respond;
    struct api_report *report = mem_zalloc(sizeof(*report));

    (void)s;
    if (cluster.before_request != NULL)
        cluster.before_request(request);
    memset(looked_at, 0, sizeof(looked_at));
    serving_node = node;
    cr_assert_eq(respond(&cluster.servers[node], &request, &report->bytes), 0);
    serving_node = 0;
    if (report->bytes.data[0] != 0) /* not TRANSFER_DONE */
        catch_up(node);
    report->node = node;
    report->answered = true;
    *ret = (struct api_reports){.of = report, .count = 1};
    buf_fini(question);
}

void api_reports_fini(struct api_reports *reports)
{
    buf_fini(&reports->of->bytes);
    mem_free(reports->of);
}

void node_queries_register(struct node_queries *a, enum api_query kind, node_query_fn *handler)
{
    (void)a, (void)kind, (void)handler;
}

/* ---- the rest of the server: it has no clients, captures or sinks ---- */

bool server_is_clustered(const struct server *s)
{
    (void)s;
    return true;
}

bool server_has_majority(const struct server *s)
{
    (void)s;
    return true;
}

void resp_front_slots_moved(struct resp_front *f, uint32_t target)
{
    (void)f, (void)target;
}

void resp_front_role_changed(struct resp_front *f, uint32_t partition)
{
    (void)f, (void)partition;
}

void resp_front_recheck_clients(struct resp_front *f, uint32_t partition)
{
    (void)f, (void)partition;
}

void resp_front_leave_mode(struct resp_front *f)
{
    (void)f;
}

void resp_front_enter_mode(struct resp_front *f)
{
    (void)f;
}

uint32_t databases_with_settings(const struct resp_front *f)
{
    (void)f;
    return 0;
}

uint32_t databases_configured(const struct resp_front *f)
{
    (void)f;
    return 1;
}

void captures_set_offset_base(struct server *s, uint64_t base)
{
    (void)s, (void)base;
}

uint64_t captures_snapshot_state(struct server *s, const struct partition_guard *g)
{
    (void)s, (void)g;
    return 0;
}

void captures_export_progress(struct kv_ctx *internal, struct buf *effects)
{
    (void)internal, (void)effects;
}

void sink_export_marks(const struct effect *e, uint32_t source, struct buf *out)
{
    (void)e, (void)source, (void)out;
}

void sink_export_split_marks(struct kv_ctx *internal, struct buf *effects)
{
    (void)internal, (void)effects;
    if (cluster.before_sink_marks != NULL)
        cluster.before_sink_marks();
}

/* ---- for tests ---- */

void slow_cluster_begin(uint32_t partitions)
{
    budget_set(UINT64_C(1) << 40);
    sim_init(&cluster.sim, NODES, partitions);
    cluster.sim.sync_ms = cluster.sim.lag_max_ms = HOUR_MS;
    sim_begin(&cluster.sim, NODES);
    config.resp_mode = CONFIG_RESP_AUTO;
    config.resp_cluster_databases = 1;
    for (uint32_t node = 1; node <= NODES; node++) {
        struct sim_node *n = &cluster.sim.node[node];
        struct server *s = &cluster.servers[node];

        *s = (struct server){.config = &config,
                             .workers = n->ws,
                             .bus = n->bus,
                             .topology = n->topology,
                             .logs = n->store,
                             .partitions = n->ps};
        splits_open(s);
        layout_open(s);
        layout_start(s);
    }
}

void slow_cluster_end(void)
{
    for (uint32_t node = 1; node <= NODES; node++) {
        layout_free(&cluster.servers[node]);
        splits_free(&cluster.servers[node]);
    }
    sim_end(&cluster.sim);
}

void slow_cluster_set_keys(unsigned first, unsigned count, size_t value_bytes)
{
    char key[16], *value = memset(mem_zalloc(value_bytes + 1), 'v', value_bytes);

    for (unsigned i = first; i < first + count; i++) {
        uint32_t leader;
        int err = 0;

        snprintf(key, sizeof(key), "key%u", i);
        leader = sim_leader(&cluster.sim, sim_partition_of(&cluster.sim, key));
        cr_assert(SIM_WAIT((err = sim_set(&cluster.sim, leader, key, value, NULL)) != ERR_BUSY));
        cr_assert_eq(err, 0);
    }
    mem_free(value);
}

uint64_t slow_cluster_key_count(uint32_t partition)
{
    struct partition_guard g;
    uint64_t count;

    partition_enter_background(sim_partition(&cluster.sim, sim_leader(&cluster.sim, partition), partition),
                               KV_DB_INTERNAL, &g);
    count = kv_db_size(g.kv.kv, 0);
    (void)partition_leave(&g);
    return count;
}

void slow_cluster_fill_outboxes(void)
{
    cluster.outbox_checks_left = 5;
}

void slow_cluster_note_write(uint32_t partition, size_t bytes)
{
    cluster.uncommitted_bytes[partition] += bytes;
    cr_assert_leq(cluster.uncommitted_bytes[partition], UNCOMMITTED_BYTES_MAX);
}

static int64_t leader_end(uint32_t partition)
{
    return log_end(main_log(sim_leader(&cluster.sim, partition), partition));
}

bool is_committed(uint32_t partition)
{
    return cluster.progress[sim_leader(&cluster.sim, partition)][partition].committed >=
           leader_end(partition);
}

bool is_fsynced(uint32_t partition)
{
    for (uint32_t node = 1; node <= NODES; node++)
        if (cluster.progress[node][partition].fsynced < leader_end(partition))
            return false;
    return true;
}

bool is_applied(uint32_t partition)
{
    for (uint32_t node = 1; node <= NODES; node++)
        if (cluster.progress[node][partition].applied < leader_end(partition))
            return false;
    return true;
}
