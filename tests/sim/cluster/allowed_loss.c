#include "allowed_loss.h"

#include "world.h"

enum {
    UNSYNCED_MS = 1200,     /* log.fsync_interval, plus the fsync and the reply's time in transit */
    UNREPLICATED_MS = 2000, /* cluster.replica_lag_max */
    PERIODS_MAX = 4096,
};

static struct period {
    enum ack_level highest; /* the highest level affected */
    uint64_t from_ns, to_ns;
} periods[PERIODS_MAX], *node_failure;
static unsigned count;

const char *ack_level_name(enum ack_level level)
{
    return (const char *const[]){"leader", "quorum", "synced"}[level];
}

static struct period *add_period(enum ack_level highest, uint64_t from_ns, uint64_t to_ns)
{
    CHECK(count < PERIODS_MAX);
    periods[count] = (struct period){highest, from_ns, to_ns};
    return &periods[count++];
}

void loss_begin_node_failure(void)
{
    if (node_failure == NULL)
        node_failure = add_period(ACK_LEADER, sched_now_ns() - UNREPLICATED_MS * 1000000ull, SCHED_FOREVER);
}

void loss_end_node_failure(void)
{
    if (node_failure != NULL)
        node_failure->to_ns = sched_now_ns();
    node_failure = NULL;
}

bool loss_in_node_failure(void)
{
    return node_failure != NULL;
}

void loss_note_total_power_failure(uint64_t stalled_ms)
{
    add_period(ACK_QUORUM, sched_now_ns() - (UNSYNCED_MS + stalled_ms) * 1000000ull, sched_now_ns());
}

void loss_note_restore(uint64_t backup_start_ns)
{
    add_period(ACK_SYNCED, backup_start_ns, sched_now_ns());
}

bool loss_is_allowed(enum ack_level level, uint64_t sent_ns, uint64_t acknowledged_ns)
{
    if (world.fsync_always || (world.default_acks && level == ACK_QUORUM))
        level = ACK_SYNCED;
    for (const struct period *p = periods; p < periods + count; p++) {
        if (level <= p->highest && sent_ns <= p->to_ns && acknowledged_ns >= p->from_ns)
            return true;
    }
    return false;
}
