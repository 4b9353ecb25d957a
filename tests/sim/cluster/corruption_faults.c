/* Faults that change synced files of a stopped node. The other replicas are intact, so they allow no loss at
 * ack level quorum beyond that of the power failure. */
#include <string.h>

#include "faults_private.h"
#include "node_queries.h"
#include "operator.h"

enum {
    RESTART_MS = 2000,   /* until then, a restarted node may still count as in sync */
    CHECKSUM_FROM = 21,  /* the first byte of a batch that its checksum covers */
    FIRST_BATCH_TO = 70, /* no batch with a record is shorter */
};

/* Parts of paths. Main logs are listed twice, because all workloads write them. */
static const char *const file_kinds[] = {"/main/0",      "/main/0",       "/topic/", "/queue/",
                                         "/kv/snapshot", "ledger",        "journal", "raft/log",
                                         "raft/vote",    "raft/snapshot", "node.id"};

typedef bool corrupt_fn(struct machine *m, const char *kind, char *ret_path, size_t size);

static bool flip(struct machine *m, const char *kind, uint64_t from, uint64_t to, char *ret_path, size_t size)
{
    uint64_t at;

    if (!disk_flip(m->disk, kind, from, to, ret_path, size, &at))
        return false;
    sched_note("a bit flips on %s: %s at %llu", m->name, ret_path, (unsigned long long)at);
    return true;
}

/* No checksum covers the offset in a topic's batch, and a wrong one may reach a consumer. */
static bool flip_any(struct machine *m, const char *kind, char *ret_path, size_t size)
{
    if (strcmp(kind, "/topic/") != 0)
        return flip(m, kind, 0, DISK_DATA_END, ret_path, size);
    if (!flip(m, kind, CHECKSUM_FROM, FIRST_BATCH_TO, ret_path, size))
        return false;
    world.topic_is_corrupt = true;
    return true;
}

static bool truncate_any(struct machine *m, const char *kind, char *ret_path, size_t size)
{
    uint64_t length;

    if (!disk_truncate(m->disk, kind, ret_path, size, &length))
        return false;
    sched_note("a file is truncated on %s: %s to %llu", m->name, ret_path, (unsigned long long)length);
    return true;
}

/* Every node has a Raft log, so this ends. */
static void corrupt_a_file(struct machine *m, corrupt_fn *corrupt)
{
    char path[256];

    while (!corrupt(m, file_kinds[sched_below(ARRAY_LEN(file_kinds))], path, sizeof(path)))
        ;
    operator_note_corruption(m, path);
}

/* Corruption can stay undetected for the rest of a run. It is confined to one disk, so that an intact
 * majority remains. NULL: the cluster cannot tolerate the fault now. */
static struct machine *choose_machine(struct machine *m)
{
    if (world.machines < 3 || !faults_are_absent() || !cluster_can_lose_voter())
        return NULL;
    faults_note_data_loss();
    return operator_corrupt_machine() != NULL ? operator_corrupt_machine() : m;
}

/* Each way leaves other files behind: a clean shutdown, for example, deletes the journal. */
static void take_down(struct machine *m)
{
    switch (sched_below(3)) {
    case 0:
        fault_stop(m);
        disk_shut_down(m->disk);
        break;
    case 1:
        machine_kill(m);
        disk_shut_down(m->disk);
        break;
    default:
        machine_cut_power(m);
    }
}

/* In the first batch of a main log. The node finds it when it loads its keys, unless a snapshot covers it. */
void fault_flip_bit(struct machine *m)
{
    char path[256];

    m = choose_machine(m);
    if (m == NULL)
        return;
    fault_stop(m);
    disk_shut_down(m->disk);
    if (flip(m, "/main/0", CHECKSUM_FROM, FIRST_BATCH_TO, path, sizeof(path)))
        operator_note_corruption(m, path);
    machine_start(m);
    faults_wait_ms(RESTART_MS);
}

void fault_truncate_file(struct machine *m)
{
    m = choose_machine(m);
    if (m == NULL)
        return;
    take_down(m);
    corrupt_a_file(m, truncate_any);
    machine_start(m);
    faults_wait_ms(RESTART_MS);
}

/* The node meets the flipped bit either before the power fails, so that its repair is interrupted, or only
 * afterwards, when the election depends on its replicas. */
void fault_flip_bit_and_cut_all_power(struct machine *m)
{
    m = faults_may_cut_all_power() ? choose_machine(m) : NULL;
    if (m == NULL)
        return;
    if (sched_below(2) == 0) {
        faults_cut_all_power(0);
        corrupt_a_file(m, flip_any);
    } else {
        take_down(m);
        corrupt_a_file(m, flip_any);
        machine_start(m);
        faults_wait_ms(sched_below(RESTART_MS));
        faults_cut_all_power(0);
    }
    faults_wait_ms(RESTART_MS);
}
