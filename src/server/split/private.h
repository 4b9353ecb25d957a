/* Private to src/server/split. Unless noted otherwise, everything runs on the split thread. */
#ifndef GM_SERVER_SPLIT_PRIVATE_H
#define GM_SERVER_SPLIT_PRIVATE_H

#include "base/clock.h"
#include "base/diag.h"
#include "base/mem.h"
#include "base/service_thread.h"
#include "cluster/topology/slot_map.h"
#include "partition/slot_split.h"
#include "server/key_transfer/key_transfer.h"
#include "server/split/split.h"

enum { SPLIT_REASON_MAX = 200 };
enum split_side { SOURCE, TARGET, SIDES };

/* What the topology says about the current split. */
struct split_state {
    bool pending; /* false: only the next three members are set */
    uint64_t view_index;
    uint32_t wanted, serving; /* numbers of partitions */
    bool sharded;             /* keys are sharded, and resp.mode is not changing */
    enum split_phase phase;
    uint64_t attempt;
    struct topo_partition of[SIDES];
};
struct split_state split_state(struct server *s); /* any thread */

struct split_session {
    uint64_t run_id;
    struct transfer_session transfer;
};

struct splits {
    struct server *server;
    struct service_thread thread;
    struct {
        uint32_t switched;
        const struct topo_slots *map; /* only compared */
        uint64_t attempt;
    } adopted;                   /* only for splits_follow */
    _Atomic uint64_t view_index; /* of the view that last woke the thread */
    _Atomic uint32_t copied_percent;
    unsigned failures; /* consecutive failed runs */
    struct transfer_export export;
    struct mutex lock; /* taken before partition locks */
    struct split_session sessions[SIDES] GUARDED_BY(lock);
    char reason[SPLIT_REASON_MAX] GUARDED_BY(lock); /* why the last run failed */
};

/* ---- requests ----
 *
 * API_QUERY_SPLIT:   u8 op | u8 side | be64 attempt | be64 run id | be32 leader epoch | be64 number |
 *                    lslice data
 * response:          key_transfer.h */
enum split_op {
    /* to any node */
    SPLIT_OP_PROGRESS, /* returns the percentage copied, and why the last run failed */
    SPLIT_OP_HAS_ROOM, /* number: bytes of keys */
    /* to a replica; number: an offset of the main log */
    SPLIT_OP_APPLY,
    SPLIT_OP_FSYNC,
    /* to the leader; SPLIT_OP_OPEN comes first */
    SPLIT_OP_OPEN,
    SPLIT_OP_COMMIT, /* number: an offset that must be committed; returns the main log's end */
    SPLIT_OP_PURGE,
    SPLIT_OP_APPEND, /* number: bytes sent before; data: effects, of which the last is partial */
    SPLIT_OP_WRITE,  /* the same, but the last effect is complete */
};

extern const struct transfer_codes split_codes;

struct split_request {
    enum split_op op;
    enum split_side side;
    uint64_t number;
    struct slice data;
    uint64_t attempt, run_id; /* a run sets these and the epoch */
    int32_t epoch;
};

/* Sends it once. Any thread that may block. */
enum transfer_status split_send(struct server *s, uint32_t node, const struct split_request *request,
                                struct transfer_response *ret);

/* One try at the current phase. A function that takes it and returns false has set `reason`. */
struct split_run {
    struct splits *splits;
    struct server *server;
    struct split_state state;
    struct partition *source;
    uint64_t id;
    uint64_t deadline_us; /* of the pause; 0: keys are not paused */
    uint64_t ends[SIDES]; /* of the main logs, as last made durable */
    struct transfer_stream stream;
    uint64_t recorded_before_image;    /* bytes that are not to be sent */
    struct transfer_response response; /* the latest */
    char reason[SPLIT_REASON_MAX];
};

/* send_request.c */
bool split_fail(struct split_run *r, const char *format, ...) __attribute__((format(printf, 2, 3)));
bool split_is_current(const struct split_run *r); /* the attempt and both leader epochs are unchanged */
/* Sleeps briefly. False: the wait that began at `since_us` has taken too long, or the run has to end. */
bool split_wait(struct split_run *r, uint64_t since_us, const char *reason);
/* These repeat the request until it is done. */
bool split_call_leader(struct split_run *r, struct split_request request);
bool split_call_replicas(struct split_run *r, struct split_request request); /* those in sync */

/* copy_keys.c */
bool split_copy_image(struct split_run *r);
bool split_copy_changes(struct split_run *r); /* until few are left; all of them while keys are paused */
bool split_copy_bridge_state(struct split_run *r);

/* phases.c */
bool split_run_phase(struct split_run *r);

#endif
