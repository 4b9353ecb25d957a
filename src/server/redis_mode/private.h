/* Private to src/server/redis_mode. Unless noted otherwise, everything runs on the layout thread. */
#ifndef GM_SERVER_LAYOUT_PRIVATE_H
#define GM_SERVER_LAYOUT_PRIVATE_H

#include "base/clock.h"
#include "base/diag.h"
#include "base/mem.h"
#include "base/service_thread.h"
#include "cluster/topology/key_layout.h"
#include "partition/slot_routing.h"
#include "server/key_transfer/key_transfer.h"
#include "server/redis_mode/layout.h"

#define MODE_OPTION "resp.mode"

struct layout {
    struct server *server;
    struct service_thread thread;
    struct participant *participant;   /* owned */
    struct mutex lock;                 /* orders freezing and unfreezing */
    uint64_t adopted GUARDED_BY(lock); /* the generation that this node's partitions follow */
    bool started GUARDED_BY(lock);
    uint64_t started_us GUARDED_BY(lock);
    bool has_served;                    /* atomic: keys were unfrozen at some time since layout_start */
    uint64_t copied_bytes, total_bytes; /* atomic: progress, on the coordinator */
};

static inline const char *mode_name(bool primary)
{
    return primary ? "primary" : "cluster";
}

static inline const char *phase_name(enum layout_phase phase)
{
    return phase == LAYOUT_STABLE ? "stable" : phase == LAYOUT_COPYING ? "copying" : "cleaning";
}

/* ---- layout.c ---- */

struct layout_state {
    struct key_layout stored;
    bool wants_primary;
    bool agreed;          /* `wants_primary` is the cluster's value and not only this node's */
    uint32_t coordinator; /* 0: none */
};
struct layout_state layout_state(struct server *s); /* any thread */
/* Applies the stored layout to this node. False: a command still runs. */
bool layout_adopt(struct layout *l);

/* ---- requests ----
 *
 * API_QUERY_LAYOUT:   u8 op | be64 generation | be32 partition | be64 number | lslice data
 * response:           key_transfer.h */
enum layout_op {
    /* to any node, in any generation */
    OP_PROGRESS, /* returns the percentage copied */
    OP_HAS_ROOM, /* number: bytes of new keys; data: be64 bytes of temporary memory */
    /* to the leader, in any generation */
    OP_INSPECT, /* number: whether the target is primary mode; returns key bytes, data: be64 CDC state */
    /* to any node */
    OP_FREEZE,
    OP_SYNC, /* number: the offset up to which the main log must be applied and fsynced */
    /* to the leader; OP_PURGE comes first */
    OP_PURGE,
    OP_COMMIT, /* number: an offset that must be committed; returns the main log's end */
    OP_EXPORT, /* returns the size of an image of the keys, data: be64 its start offset */
    OP_READ,   /* number: a position in the image; returns a chunk */
    OP_APPEND, /* number: bytes sent to the partition before; data: effects, of which the last is partial */
    OP_WRITE,  /* the same, but the last effect is complete */
};

extern const struct transfer_codes layout_codes;

struct layout_request {
    enum layout_op op;
    uint32_t partition;
    uint64_t number;
    struct slice data;
};

static inline uint64_t number_in(struct slice data)
{
    return data.len == 8 ? be64_get(data.data) : 0;
}

/* ---- mode_change_participant.c: any thread that may block ---- */

struct participant *participant_new(struct server *s);
void participant_free(struct participant *p);
/* Ends the requests of the previous generation. Keys must be frozen and idle unless `generation` is 0. */
void participant_reset(struct participant *p, uint64_t generation);
bool participant_drop_stale_image(struct participant *p); /* false: an image is still being written */
int participant_respond(struct server *s, struct reader *question, struct buf *out);
int participant_take_image(struct participant *p); /* the caller owns the file of OP_EXPORT; -1: none */

/* ---- send_coordinator_request.c ---- */

struct attempt_partition {
    uint32_t leader;
    int32_t epoch;
    uint64_t key_bytes;
    uint64_t end; /* of its main log */
    struct transfer_stream stream;
};

/* One attempt at a phase. A function that takes it and returns false has set `status`. */
struct attempt {
    struct layout *layout;
    struct server *server;
    struct key_layout stored;
    uint32_t count;
    struct attempt_partition *partitions; /* owned */
    struct buf nodes;                     /* be32 ids of the unfenced nodes */
    struct transfer_response response;    /* the latest */
    enum transfer_status status;
    char reason[LAYOUT_REFUSAL_MAX];
};

void attempt_init(struct attempt *a, struct layout *l, const struct key_layout *stored);
void attempt_fini(struct attempt *a);
bool attempt_fail(struct attempt *a, enum transfer_status status, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* All replicas of a partition, or those in sync. */
struct topo_replica_set attempt_replicas(const struct attempt *a, uint32_t partition, bool in_sync);
/* Repeat the request until it is done. */
bool attempt_call(struct attempt *a, uint32_t node, struct layout_request request);
bool attempt_call_leader(struct attempt *a, struct layout_request request);
/* Sends it once. Any thread that may block. */
enum transfer_status layout_send(struct server *s, uint32_t node, uint64_t generation,
                                 const struct layout_request *request, struct transfer_response *ret);

/* Whether keys leave this partition on the way to that mode. */
static inline bool is_source(uint32_t partition, bool to_primary)
{
    return to_primary != (partition == PRIMARY_PARTITION);
}

/* ---- the others ---- */

/* Runs one phase. False: it has to be tried again. */
bool coordinator_step(struct layout *l, const struct layout_state *state);
/* Also sets the partitions' `key_bytes`. */
bool preconditions_check_data(struct attempt *a);
bool preconditions_check_room(struct attempt *a);
/* The participant's side of the first. */
enum transfer_status preconditions_inspect(struct server *s, struct partition_guard *g, bool to_primary,
                                           int64_t *outbox_since_ms, struct transfer_response *ret);
bool copy_partition(struct attempt *a, uint32_t source);

#endif
