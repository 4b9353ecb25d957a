#include "operator.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>

#include "features/runner.h"
#include "node_queries.h"

enum {
    POLL_MS = 500,
    OFFLINE_MS = 2000,    /* for how long a partition's record stays unchanged before the operator acts */
    STALE_VIEW_MS = 5000, /* by then, a node has noticed that it lost its majority */
    RECOVER_MS = 30000,
    NODE_IDS_MAX = 256,
    PARTITIONS_MAX = 64,
};

/* The files whose corruption stops a cluster node, and the message that reports it. */
static const struct fatal_file {
    const char *path, *message;
} fatal_files[] = {
    {"node.id", "the data directory is refused"},
    {"raft/vote", "the Raft vote cannot be read"},
    {"raft/log", "the Raft log is missing"},
};

static struct disk_state {
    bool is_corrupt, is_old_copy;
    const struct fatal_file *fatal; /* borrowed; NULL: the node must start */
    unsigned fatal_reports;         /* log lines with its message before the corruption */
    unsigned stale_node_id;         /* the cluster may reject this identity as an old copy; 0: none */
    unsigned stale_reports;
} disks[MACHINES_MAX + 1];

static bool is_lost[NODE_IDS_MAX];
static bool had_lost_disk, had_corruption, had_total_power_failure;

/* ---- disks ---- */

static unsigned count_stale_reports(const struct machine *m, unsigned node_id)
{
    char text[80];

    snprintf(text, sizeof(text), "is its disk an old copy?\" node=%u ", node_id);
    return cluster_count_log_lines(text) + node_count_log_lines(m, "this data directory is an old copy") +
           node_count_log_lines(m, "this node's disk is older");
}

static void watch_for_rejection(const struct machine *m)
{
    disks[m->host].stale_node_id = m->node_id;
    disks[m->host].stale_reports = count_stale_reports(m, m->node_id);
}

void operator_note_corruption(const struct machine *m, const char *path)
{
    struct disk_state *d = &disks[m->host];

    had_corruption = d->is_corrupt = true;
    for (const struct fatal_file *f = fatal_files; f < fatal_files + ARRAY_LEN(fatal_files); f++) {
        if (strncmp(path, f->path, strlen(f->path)) != 0)
            continue;
        d->fatal = f;
        d->fatal_reports = node_count_log_lines(m, f->message);
    }
    /* A damaged end of the Raft log looks like a torn write, which makes the disk an old copy. */
    if (strncmp(path, "raft/log", strlen("raft/log")) == 0)
        watch_for_rejection(m);
}

void operator_note_lost_disk(const struct machine *m)
{
    CHECK(m->node_id < NODE_IDS_MAX);
    had_lost_disk = is_lost[m->node_id] = true;
    disks[m->host] = (struct disk_state){0};
}

void operator_note_old_disk(const struct machine *m)
{
    operator_note_lost_disk(m);
    disks[m->host].is_old_copy = true;
    watch_for_rejection(m);
}

void operator_note_total_power_failure(void)
{
    had_total_power_failure = true;
}

void operator_note_restore(void)
{
    memset(disks, 0, sizeof(disks));
    memset(is_lost, 0, sizeof(is_lost));
    had_lost_disk = had_corruption = had_total_power_failure = false;
}

struct machine *operator_corrupt_machine(void)
{
    for (unsigned i = 1; i <= world.machines; i++) {
        if (disks[i].is_corrupt)
            return &world.machine[i];
    }
    return NULL;
}

static void empty_data_directory(struct machine *m, const char *reason)
{
    sched_note("the operator empties the data directory of %s: %s", m->name, reason);
    operator_note_lost_disk(m);
    machine_new_disk(m);
}

static bool is_rejected(const struct machine *m)
{
    const struct disk_state *d = &disks[m->host];

    return d->stale_node_id != 0 && count_stale_reports(m, d->stale_node_id) > d->stale_reports;
}

bool operator_handle_exit(struct machine *m)
{
    const struct disk_state *d = &disks[m->host];
    int code = WIFEXITED(m->exit_status) ? WEXITSTATUS(m->exit_status) : -1;

    if (code == EXIT_REMOVED && d->is_old_copy)
        empty_data_directory(m, "it is the copy of a removed node");
    else if (code == 1 && is_rejected(m))
        empty_data_directory(m, "it is an old copy");
    else if (code == 1 && d->fatal != NULL && node_count_log_lines(m, d->fatal->message) > d->fatal_reports)
        empty_data_directory(m, d->fatal->message);
    else
        return false;
    return true;
}

static void replace_rejected_disk(struct machine *m)
{
    machine_kill(m);
    (void)node_command(&world.machine[m->host % world.machines + 1], "GOMSG cluster remove %u",
                       disks[m->host].stale_node_id);
    empty_data_directory(m, "it is an old copy");
    machine_start(m);
}

/* ---- partitions without a leader ---- */

struct replicas {
    unsigned count, lost, active;
};

static struct replicas count_replicas(const json_t *partition, const json_t *nodes)
{
    struct replicas r = {0};
    char *end;

    for (const char *at = json_text(partition, "replicas"); *at != '\0'; at = end + (*end == ',')) {
        unsigned id = (unsigned)strtoul(at, &end, 10);
        const char *state = json_text(node_row(nodes, id), "state");

        CHECK(end != at && id < NODE_IDS_MAX);
        r.count++;
        r.lost += is_lost[id];
        r.active += !is_lost[id] && (strcmp(state, "active") == 0 || strcmp(state, "draining") == 0);
    }
    return r;
}

/* docs/operate/durability.md, "Availability". */
static bool needs_forced_election(const json_t *partition, const json_t *nodes)
{
    struct replicas r = count_replicas(partition, nodes);
    bool is_corrupt = strstr(json_text(partition, "health"), "the last copies are damaged") != NULL;
    bool is_synced = world.fsync_always || world.kv_ack == ACK_SYNCED;

    if (r.active == 0 || r.active + r.lost < r.count || (r.lost == 0 && !is_corrupt))
        return false;
    /* One of two replicas is no majority. */
    if (r.count == 2 || 2 * r.active <= r.count)
        return feature_is_selected("reassignment") || world.replicas == 2;
    return had_total_power_failure && !is_synced;
}

static void recover_offline_partitions(const struct machine *m)
{
    static struct {
        json_int_t version;
        uint64_t since_ns; /* 0: it needs nothing */
    } offline[PARTITIONS_MAX];
    json_t *partitions = node_ask(m, "GOMSG cluster partitions"), *nodes = NULL, *row;
    size_t i;

    json_array_foreach (partitions, i, row) {
        CHECK(i < PARTITIONS_MAX);
        if (json_int(row, "leader") == 0 && nodes == NULL)
            nodes = node_ask(m, "GOMSG cluster nodes");
        if (json_int(row, "leader") != 0 || !needs_forced_election(row, nodes)) {
            offline[i].since_ns = 0;
        } else if (offline[i].since_ns == 0 || offline[i].version != json_int(row, "version")) {
            offline[i].since_ns = sched_now_ns();
            offline[i].version = json_int(row, "version");
        } else if (sched_now_ns() - offline[i].since_ns >= OFFLINE_MS * 1000000ull) {
            sched_note("partition %zu is %s", i, json_text(row, "health"));
            (void)node_command(m, "GOMSG partitions recover %zu --accept-loss", i);
        }
    }
    json_decref(nodes);
    json_decref(partitions);
}

static bool is_controller(const struct machine *m)
{
    json_t *status = node_ask(m, "GOMSG cluster status");
    bool is = json_int(status, "controller") == m->node_id && json_is_true(json_object_get(status, "lease"));

    json_decref(status);
    return is;
}

void operator_recover_cluster(const struct machine *survivor)
{
    /* The command is refused until the node has noticed that it has no majority. */
    for (unsigned ms = 0; !node_command(survivor, "GOMSG cluster recover --accept-loss"); ms += POLL_MS) {
        if (ms > STALE_VIEW_MS && is_controller(survivor))
            return; /* an earlier attempt took effect after its timeout */
        if (ms > RECOVER_MS)
            world_fail("%s does not recover the cluster after the loss of a majority", survivor->name);
        world_sleep_ms(POLL_MS);
    }
}

void operator_step(void)
{
    static uint64_t next_poll_ns;
    const struct machine *running = NULL;

    if (sched_now_ns() < next_poll_ns || !(had_corruption || had_lost_disk))
        return;
    next_poll_ns = sched_now_ns() + POLL_MS * 1000000ull;
    for (unsigned i = 1; i <= world.machines; i++) {
        struct machine *m = &world.machine[i];

        if (m->process != 0 && is_rejected(m))
            replace_rejected_disk(m);
        else if (m->process != 0 && (running == NULL || is_lost[running->node_id]))
            running = m;
    }
    if (running != NULL &&
        (had_total_power_failure || feature_is_selected("reassignment") || world.replicas == 2))
        recover_offline_partitions(running);
}
