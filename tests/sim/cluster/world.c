#include "world.h"

#include <errno.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "base/fileio.h"
#include "base/mem.h"
#include "features/runner.h"

struct world world;

/* ---- processes ---- */

static void list_seeds(const struct machine *m, char *text, size_t size)
{
    bool standby = m->host >= STANDBY_HOST;
    unsigned count = standby ? world.standby_nodes : m->lists_all_seeds ? world.machines : world.seeds;

    for (unsigned i = 0; i < count; i++)
        snprintf(text + strlen(text), size - strlen(text), "%s10.0.0.%u:9000", i == 0 ? "" : ",",
                 (standby ? STANDBY_HOST : 1) + i);
}

void machine_start(struct machine *m)
{
    struct world_shared *shared = sched_shared_of(SCHED_WORLD, sizeof(*shared));
    char *argv[48], seeds[256] = "";
    int n = 0;

    CHECK(m->process == 0);
    if (!m->powered) {
        m->powered = true;
        net_power(m->host, true);
    }
    list_seeds(m, seeds, sizeof(seeds));
    argv[n++] = mem_strdup(world.program);
    argv[n++] = mem_printf("--node.data_dir=%s", disk_root(m->disk));
    argv[n++] = mem_printf("--node.name=%s", m->name);
    argv[n++] = mem_printf("--node.machine=%s", world.seed % 5 == 4 ? "shared" : m->name);
    argv[n++] = mem_printf("--cluster.seeds=%s", m->seeds != NULL ? m->seeds : seeds);
    argv[n++] = mem_printf("--cluster.listen=10.0.0.%u:9000", m->host);
    argv[n++] = mem_printf("--resp.listen=10.0.0.%u:6379", m->host);
    argv[n++] = mem_strdup("--resp.replica_port_offset=0");
    argv[n++] = mem_printf("--kafka.listen=10.0.0.%u:9092", m->host);
    argv[n++] = mem_printf("--amqp.listen=10.0.0.%u:5672", m->host);
    argv[n++] = mem_printf("--cluster.total_partitions=%u", world.partitions);
    /* Differs between nodes, and between the starts of one node. */
    argv[n++] =
        mem_printf("--cluster.data_threads=%u", 1 + (unsigned)((world.seed + m->host + m->starts++) % 4));
    argv[n++] = mem_printf("--log.fsync=%s", world.fsync_always ? "always" : "interval");
    if (m->host % 2 == 1) /* the declaring node decides, so both kinds occur */
        argv[n++] = mem_strdup("--amqp.non_durable_queues=memory");
    if (world_has_workload("standby") || world_has_workload("operator") ||
        world_has_workload("shared-bucket")) {
        argv[n++] = mem_printf("--cluster.link_listen=10.0.0.%u:9001", m->host);
        argv[n++] = mem_printf("--cluster.link_secret=%032d", 0);
    }
    if (world_has_workload("cache"))
        argv[n++] = mem_strdup("--kv.persistence=none");
    if (world_has_workload("primary-quorum") || world_has_workload("primary-leader") ||
        world_has_workload("replica-swaps") || feature_is_selected("swapdb")) {
        argv[n++] = mem_strdup("--resp.mode=primary");
        argv[n++] = mem_strdup("--resp.databases=256");
    }
    if (!world.default_acks) {
        argv[n++] = mem_printf("--kv.ack=%s", ack_level_name(world.kv_ack));
        argv[n++] = mem_strdup("--log.ack_level=quorum");
    }
    if (world.replicas != 3)
        argv[n++] = mem_printf("--cluster.replication_factor=%u", world.replicas);
    if (feature_is_selected("eviction")) {
        argv[n++] = mem_strdup("--kv.maxmemory=2MiB");
        argv[n++] = mem_strdup("--kv.maxmemory_policy=volatile-lru");
    }
    /* Without this, one of two replicas may commit alone, and the loss of its disk needs the operator. */
    if (world.replicas == 2 ||
        (feature_is_selected("reassignment") && world.seed % 2 == 0 && m->host < STANDBY_HOST))
        argv[n++] = mem_strdup("--cluster.min_insync=2");
    if (world.seed % 2 == 0)
        argv[n++] = mem_printf("--security.encryption_key=%032d", 0);
    if (world.topic_is_corrupt)
        argv[n++] = mem_strdup("--log.scrub_interval=2s");
    if (world.seed % 4 == 3 || (world.seed % 4 != 0 && world_has_workload("fan-out")))
        argv[n++] = mem_strdup("--log.erase_interval=1s");
    if (world_has_bucket()) {
        argv[n++] = mem_strdup("--s3.bucket=" WORLD_BUCKET);
        argv[n++] = mem_printf("--s3.deletion_grace=%us", world.deletion_grace_s);
    }
    if (feature_is_selected("compaction") || world_has_bucket() || world.seed % 4 == 3)
        argv[n++] = mem_strdup("--log.cleaner_interval=500ms");
    for (const char *const *fixed =
             (const char *const[]){"--http.listen=", "--cluster.secret=sim",
                                   "--security.allow_unauthenticated=true", "--node.threads=2",
                                   "--node.memory_limit=1GiB", "--log.segment_bytes=1MiB",
                                   "--kv.snapshot_log_bytes=1MiB", "--kv.snapshot_keep_bytes=1MiB",
                                   "--cluster.replace_after=5s", NULL};
         *fixed != NULL; fixed++)
        argv[n++] = mem_strdup(*fixed);
    argv[n] = NULL;
    m->process = sched_spawn(m->name, argv);
    snprintf(shared->place[m->process].disk, sizeof(shared->place[0].disk), "%s", m->name);
    snprintf(shared->place[m->process].diag, sizeof(shared->place[0].diag), "%s.diag", m->name);
    shared->place[m->process].syncs_stand_still = false;
    net_place(m->process, m->host);
    sched_skew(m->process, m->skew_ns);
    sched_note("%s starts", m->name);
    while (n > 0)
        mem_free(argv[--n]);
}

void machine_kill(struct machine *m)
{
    sched_note("%s is killed", m->name);
    sched_kill(m->process);
    m->process = 0;
    m->paused = false;
}

void machine_cut_power(struct machine *m)
{
    sched_note("%s loses power", m->name);
    net_power(m->host, false);
    if (m->process != 0)
        sched_kill(m->process);
    disk_power_cut(m->disk);
    m->process = 0;
    m->powered = m->paused = false;
}

bool machine_stop(struct machine *m, uint64_t within_ns)
{
    uint64_t deadline = sched_now_ns() + within_ns;
    bool ended = false;
    int status;

    sched_note("%s is told to stop", m->name);
    m->exit_status = 0;
    /* A process that has just started does not listen for signals yet. */
    while (!ended && sched_now_ns() < deadline && !net_signal(m->process, SIGTERM))
        ended = sched_reap(m->process, sched_now_ns() + 1000000, &status);
    if (!ended && !sched_reap(m->process, deadline, &status))
        return false;
    m->process = 0;
    m->exit_status = status;
    return WIFEXITED(status) && WEXITSTATUS(status) == 0;
}

void machine_pause(struct machine *m, bool paused)
{
    sched_note("%s %s", m->name, paused ? "is paused" : "goes on");
    m->paused = paused;
    sched_pause(m->process, paused);
}

void machine_stall_syncs(struct machine *m, bool stalled)
{
    struct world_shared *shared = sched_shared_of(SCHED_WORLD, sizeof(*shared));

    sched_note("the syncs of %s %s", m->name, stalled ? "stand still" : "go on");
    shared->place[m->process].syncs_stand_still = stalled;
}

void machine_new_disk(struct machine *m)
{
    sched_note("%s has a new disk", m->name);
    disk_format(m->disk, sched_below(1000000));
}

void machine_keep_disk(struct machine *m)
{
    char name[16];

    snprintf(name, sizeof(name), "%s-old", m->name);
    if (m->old == NULL)
        m->old = disk_open(name);
    sched_note("the disk of %s is copied", m->name);
    disk_copy(m->disk, m->old);
}

void machine_old_disk(struct machine *m)
{
    sched_note("%s has its old disk again", m->name);
    disk_copy(m->old, m->disk);
}

/* ---- the world ---- */

struct machine *world_add_machine(void)
{
    struct machine *m = &world.machine[++world.machines];

    CHECK(world.machines <= MACHINES_MAX);
    m->host = world.machines;
    m->powered = true;
    m->skew_ns = sched_below(4) == 0 ? (int64_t)sched_below(6000000000u) - 3000000000 : 0;
    snprintf(m->name, sizeof(m->name), "n%u", m->host);
    m->disk = disk_open(m->name);
    disk_format(m->disk, sched_below(1000000));
    return m;
}

bool world_listed(const char *list, const char *name)
{
    size_t n = strlen(name);

    for (const char *at = list; (at = strstr(at, name)) != NULL; at++) {
        if ((at == list || at[-1] == ',') && (at[n] == ',' || at[n] == '\0'))
            return true;
    }
    return false;
}

bool world_has_workload(const char *name)
{
    return world.clients != NULL && world_listed(world.clients, name);
}

bool world_has_bucket(void)
{
    return feature_is_selected("tiered") || world_has_workload("shared-bucket");
}

void world_make_bucket(void)
{
    CHECK(file_remove_tree(WORLD_BUCKET) == 0 && mkdir(WORLD_BUCKET, 0700) == 0);
}

void world_set_bucket_health(enum bucket_health health)
{
    ((struct world_shared *)sched_shared_of(SCHED_WORLD, sizeof(struct world_shared)))->bucket = health;
}

bool world_syncs_commits(void)
{
    return world.fsync_always || world.default_acks;
}

static void note_settings(void)
{
    if (world.default_acks)
        sched_note("this run has %u nodes and the default ack levels", world.seeds);
    else
        sched_note("this run has %u nodes, kv.ack: %s, log.fsync: %s", world.seeds,
                   ack_level_name(world.kv_ack), world.fsync_always ? "always" : "interval");
}

/* Half of the runs have the default settings, and half have five nodes. */
static void make_feature_cluster(void)
{
    unsigned settings = (unsigned)sched_below(6);

    world.kv_ack = settings == 2 ? ACK_LEADER : (enum ack_level)MIN_OF(settings, (unsigned)ACK_SYNCED);
    world.fsync_always = settings == 2;
    /* A non-durable queue has ack level quorum by default. */
    world.default_acks = settings > 2 && !feature_is_selected("non-durable");
    /* A restored or promoted cluster must write its claim within the grace period. */
    world.deletion_grace_s = world_has_workload("standby") || world_has_workload("backup") ? 20 : 1;
    world.seeds = sched_below(2) == 0 && world.replicas <= 3 ? 3 : MACHINES_MAX;
    note_settings();
    while (world.machines < world.seeds)
        world_add_machine();
}

void world_make(void)
{
    world.partitions = 4;
    world.pace_ms = 10u << sched_below(4);
    net_begin();
    net_place(0, CLIENT_HOST);
    world.features = features_select();
    if (world.features) {
        make_feature_cluster();
        return;
    }
    world.kv_ack = world_has_workload("primary-leader") ? ACK_LEADER : ACK_QUORUM;
    world.default_acks = sched_below(2) == 0 && !world_has_workload("cache") &&
                         !world_has_workload("primary-leader") && !world_has_workload("primary-quorum");
    world.fsync_always = !world.default_acks && sched_below(2) == 0;
    if (world.default_acks)
        world.kv_ack = ACK_SYNCED;
    world.seeds = sched_below(4) == 0 && world.replicas == 3 ? 1 : MAX_OF(world.replicas, 3u);
    note_settings();
    while (world.machines < world.seeds)
        world_add_machine();
}

void world_end(void)
{
    for (unsigned i = 1; i <= world.machines; i++) {
        struct machine *m = &world.machine[i];

        if (m->process != 0)
            sched_kill(m->process);
        disk_close(m->disk, true);
        if (m->old != NULL)
            disk_close(m->old, true);
    }
}

void world_sleep_ms(uint64_t ms)
{
    struct timespec ts = {(time_t)(ms / 1000), (long)(ms % 1000) * 1000000};

    nanosleep(&ts, NULL);
}

double world_seconds(void)
{
    return (double)(sched_now_ns() - 1000000000000u) / 1e9;
}

void world_fail(const char *format, ...)
{
    char text[1000];
    va_list ap;

    va_start(ap, format);
    vsnprintf(text, sizeof(text), format, ap);
    va_end(ap);
    sched_note("VIOLATION %s", text);
    printf("VIOLATION seed=%llu at %.6f s: %s\n", (unsigned long long)world.seed, world_seconds(), text);
    fflush(stdout);
    for (unsigned i = 1; i <= world.machines; i++) {
        if (world.machine[i].process != 0)
            sched_kill(world.machine[i].process);
    }
    _exit(1);
}
