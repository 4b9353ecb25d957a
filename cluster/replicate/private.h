/* What the files of cluster/replicate share. Nobody else includes this but the tests.
 *
 * Everything here belongs to the data worker of one shard, except what says otherwise. It never waits: what reads a disk, truncates, applies or takes a partition's lock for longer than an append runs as *work* of its partition on a
 * background thread, one piece at a time a partition (work.c), and comes back by mail.
 *
 *   news      a log's watch was called (any thread): the log stands in a lock-free stack, one mail empties it
 *   rpart     a partition as it is replicated here: the record wanted, the role played, its logs, its followers
 *   rlog      a log of it; of a leader, with a position a follower
 *   peer      another node: for each of its shards, the fetcher that follows it and the session that serves it */
#ifndef GM_CLUSTER_REPLICATE_PRIVATE_H
#define GM_CLUSTER_REPLICATE_PRIVATE_H

#include "base/backoff.h"
#include "base/mutex.h"
#include "cluster/bus/interim_reply.h"
#include "cluster/bus/shards.h"
#include "cluster/replicate/codec.h"
#include "cluster/replicate/replicate.h"
#include "cluster/topology/cluster_link.h"
#include "cluster/topology/commands.h"
#include "cluster/wan/client.h"
#include "partition/apply_received.h"
#include "queue/queue.h"

#define FETCH_WAIT_MS 500
#define FETCH_BYTES (1u << 20)
#define FETCH_LOG_BYTES (256u << 10) /* of one log in an answer, while others wait */
#define FETCH_TIMEOUT_MS 5000
#define PIECE_BYTES (1u << 20)       /* of a long batch */
#define LONG_BYTES (4u << 20)        /* a batch above this goes in pieces; as much fits one answer, with all that stands in front of it */
#define SYNC_PATIENCE_US UINT64_C(2000000) /* a disk that hangs for longer, or is full, holds up no change of the ISR (rule 25) */
#define HANDLE_SHARD_SHIFT 56 /* the first byte of a snapshot handle is its shard */
#define SOON_MS 10
#define TICK_MS 250
#define ANSWER_APPENDS 256 /* in one response: the follower makes them all in one loop iteration */
#define POSITIONS_MAX 8192 /* in one request */

struct rpart;
struct rlog;
struct rpeer;

/* ---- partitions ---------------------------------------------------------------------------------------------------------- */

/* What a partition's record says, as far as it concerns replication; from the topology (record.c). */
struct part_record {
    bool placed;
    uint32_t leader; /* 0: none */
    int32_t epoch;
    uint32_t version;
    uint32_t count;
    uint32_t nodes[TOPO_REPLICAS_MAX]; /* all members */
    uint32_t insync, eligible, adding, last_known; /* bit i: nodes[i] */
    uint32_t min_insync;
    unsigned lag_allowance; /* these two: cluster/topology/lag_allowance.h */
    bool needs_tail;
    uint8_t factor;   /* its own replication factor; 0: the cluster's */
    bool mine;        /* this node is a member */
    bool lease_may_run; /* the former leader's, by what the topology says of it */
    uint32_t silent_ms; /* with lease_may_run: that lease began at least this long before deposed_us */
    uint64_t deposed_us; /* when this node last saw a leader change that may not have been a handover */
    enum link_role link_role; /* of the cluster */
};
/* Member i's bit, or -1. */
int record_member(const struct part_record *rec, uint32_t node);

static inline uint32_t record_election_sets(const struct part_record *rec)
{
    return rec->insync | rec->eligible | rec->last_known;
}

/* At most `allowance` of the leader and these members may lack a committed record. */
struct lag_bound {
    uint32_t members;
    unsigned allowance;
};

/* A follower of a partition led here. */
struct follower {
    uint32_t node_id;
    bool needs_resync; /* it lacks the keys of cache mode, and does not join the in-sync set */
    unsigned member; /* its place in the record */
    struct rpeer *peer;
    bool subscribed; /* its session told of all its logs in this epoch */
    bool fresh;      /* ... tells of them in the request that is being read */
    bool verified;   /* it has subscribed at least once in this epoch */
    uint64_t caught_us; /* R21, over all logs; 0: never */
    uint32_t behind;    /* logs in which it has not all */
    uint64_t lag_records; /* atomic */
    uint64_t sync_look_us; /* fsync_before_isr_join.c: when it was last found not to have synced; 0: no sync_goal is set */
    uint64_t fsync_awaited_us; /* since when an fsync is awaited and none was reported; 0: none is */
    /* any thread */
    uint64_t seed_bytes, seed_left; /* atomic: struct seed_progress, while it is being added; else no bytes */
    int64_t main_end, main_applied, main_durable; /* atomic; -1: unknown */
};

enum work_kind { WORK_NONE, WORK_STEP, WORK_COPY, WORK_PARK, WORK_UNPARK, WORK_REPAIR, WORK_CUT, WORK_INSTALL, WORK_APPLY, WORK_FOLLOW };

struct rpart {
    struct repl_shard *r;
    struct partition *p;
    uint32_t index;
    struct part_record rec;   /* as the topology has it */
    uint32_t seen;       /* the version of rec that was acted on */
    /* as played: changed when a step is done */
    uint32_t role;       /* enum partition_role */
    int32_t epoch;       /* of that role */
    uint32_t leader;     /* node followed, 0: none */
    bool replicated;     /* atomic: logs opened by engines are replicated */
    enum link_role link_role;
    uint64_t link_point; /* the recovery point whose ends were marked in this role */
    bool link_verified, link_reached; /* link_standby_point.c */
    struct list logs;    /* of struct rlog */
    struct rlog *main;
    /* work.c */
    enum work_kind working;
    bool apply_wanted, step_wanted, copy_wanted, park_wanted, unpark_wanted, repair_wanted;
    struct list cuts;    /* of struct rlog: to be cut */
    struct list follows; /* of struct rlog: queues to be followed (queue_follow) */
    struct queue_followed followed; /* what the work under way came to */
    bool follow_durable; /* ... and what was asked of it */
    uint64_t followed_us; /* when one was; 0: nothing is kept */
    struct bg_job job;
    struct part_record target; /* of the step under way */
    int64_t apply_to;
    struct received_batches received; /* of the main log */
    int work_err;
    bool was_none;       /* the step's: its logs were not replicated here before */
    struct rlog *work_log;
    uint64_t retry_step_us; /* a step failed: not before */
    struct pull *pull;   /* owned; NULL: none */
    bool took_part;      /* since this node started it has led, or been in sync with a leader */
    int32_t pulled_epoch; /* the epoch before which the others were asked (rule 19) */
    /* leading */
    struct follower *followers; /* owned; NULL when not leading */
    unsigned follower_count;
    struct list fresh_node;
    uint64_t hold_until_us; /* rule 20: HW stands still until the former leader's lease has ended */
    struct insync *proposal; /* owned; NULL: none in flight */
    uint32_t pending;        /* members being added by it: they count already (D3) */
    struct lag_bound pending_bound; /* of the record that it would make; no members: none */
    uint64_t bound_look_us;  /* when a smaller bound last did not hold */
    uint32_t unsure;         /* 0, or the record's version that proposals without an answer go by: they may be applied yet, so pending stays */
    uint64_t proposal_not_before_us;
    uint32_t vouch_version;  /* of the record whose last_known members may be forgotten after ... */
    uint64_t vouch_round;    /* ... this sync round, */
    uint64_t vouch_us;       /* which was asked for then */
    struct handover *handover; /* owned */
    uint32_t inherited_from; /* the former leader, if this node became the leader while it was stopping; or 0 */
    uint32_t ready_successor; /* had all records when the last handover stalled; or 0 */
    uint32_t stalled_successor; /* lacked records when a handover timed out during shutdown; or 0 */
    bool passed_on;          /* shutdown_handover.c has begun a handover of it */
    int32_t carried_epoch;   /* following: the leader of that epoch carried its queues in memory here; -1: nobody did */
    int64_t carried_at;      /* ... and how far its main log was here then */
    uint32_t insync_known;
    int64_t told_applied, awaited_applied; /* applied_offset.c, on a follower */
    uint64_t readers_until_us;
    bool held;              /* a watermark waits for hold_until_us, or for insync_vouch */
    bool recent;            /* a watermark took who is not in the set into account (R16) */
    /* following */
    struct fetcher *following; /* NULL: none */
    struct list followed_node, fetch_node; /* in its fetcher's lists */
    bool retry_appends;     /* a log of it waits after a failed append */
    bool subscribed;
    uint64_t subscribed_in; /* the fetcher's request that told of all logs */
    bool told_resync; /* its subscription had FETCH_NEEDS_RESYNC */
    uint64_t subscribe_not_before_us;
    struct repair *repair;  /* owned; NULL: this copy is whole */
    uint64_t suspect_not_before_us; /* a suspect log's leader tries again to hand over */
    bool damaged;           /* atomic: the same for other threads */
    /* moved_logs.c */
    uint64_t settled_move;  /* the topic_move_index at which it last had all its logs */
    bool has_departed;      /* some log is to be released */
    /* delete_old_replica.c */
    uint64_t spare_us;      /* since when the partition is whole without this node; 0: it is not */
    bool discards;          /* the step under way deletes this copy */
    bool discarded;         /* nothing is left here since it was last a member */
    int discard_err;
    struct mutex wait_mutex; /* also held to replace `followers`, and by other threads that read them */
    struct list waiters;    /* of struct replication_waiter, under wait_mutex */
    uint32_t waiter_count;  /* atomic */
    /* Atomic. What was only in the memory of one machine when its last leadership ended (shared_machine.c): */
    int64_t left_quorum;    /* the main log from here; INT64_MAX: nothing */
    bool left_topic_tail;   /* the tail of some topic */
    int64_t left_on_isr;    /* atomic: how much of the main log the whole ISR had at this node's last handover */
    uint32_t insync_seen;   /* atomic copy of rec.insync for replication_acked */
};

/* ---- logs -------------------------------------------------------------------------------------------------------------------- */

/* What the leader knows of a follower's log. */
struct rpos {
    struct list ready;  /* in a lane of the session: it has news for the follower; or in `creating` */
    struct rlog *log;
    unsigned slot;      /* of the partition's followers */
    bool known;         /* its position was told in this session, and does not diverge */
    bool wrong;         /* what it told last diverges: ask_end, ask_epoch; it is to be told where (R10) */
    bool may_diverge;   /* its log has not been found to be a prefix of ours in this epoch */
    bool inflight;      /* something was sent and not answered by a position */
    bool behind;
    bool has_readers;
    bool deferred;      /* follower_batching.c: it is on the ready list, and waits for the short timer */
    bool cold;          /* its range is being read */
    bool read_cold;     /* ... was read */
    bool held;          /* by the throttle: `ready` stands in seed.held */
    bool owes;          /* catchup_throttle.c: `owed` was set, */
    int64_t owed;       /* ... the records of its backlog that are still to be paid for */
    bool sent_data;     /* what is in flight is data from `end` on */
    bool is_steady;     /* ready_lanes.c: records were sent at a short interval, */
    uint64_t records_us; /* ... and last at this time */
    uint64_t unsynced_us; /* since when it has unsynced records and its durable offset stands still; 0: it has none */
    int64_t end, durable; /* R15: of the last fetch that did not diverge */
    int64_t pipelined_end; /* of what interim responses have carried; may be below `end` */
    uint64_t pipeline_not_before_us;
    int64_t offered_end; /* the log's end when it was last sent records */
    int64_t sync_goal;  /* fsync_before_isr_join.c: the high watermark when it first caught up */
    int64_t fsync_to, fsync_to_sent; /* the offset that it is asked to fsync */
    int64_t unapplied, awaited_sent; /* applied_offset.c */
    int64_t ask_end;
    int32_t ask_epoch;
    int64_t prev_end;   /* the follower's target: the leader's end at prev_us (R21) */
    uint64_t prev_us, caught_us;
    uint64_t served_us;  /* when it last had its turn in an answer */
    uint32_t sent_bytes; /* of the data in flight */
    uint64_t refused_us; /* since when the follower has taken nothing that it was sent; 0: it did */
    int64_t hw_sent, start_sent;
    uint32_t producers_sent; /* log_producers_generation */
    uint64_t piece_us;  /* when it was last given a piece of a long batch, */
    uint64_t piece_end; /* and how much of it it was given so far */
    struct fresh_copy {
        bool is;             /* it said that it was empty: */
        int32_t epoch;       /* to this leadership, */
        uint64_t node_epoch; /* in this start of its node (a copy that has failed says so, too), */
        uint32_t purges;     /* when log_purges said this */
    } fresh;
};

struct rlog {
    struct log_watch watch;
    bool has_readers;     /* atomic; leading: clients read it on some follower */
    bool flagged;         /* atomic: stands in the news */
    struct rlog *news_next;
    struct rpart *part;
    struct list node;     /* part->logs */
    struct rlog *hash_next;
    struct log_key key;
    struct log *log;      /* counted; NULL: the topology does not name it yet */
    int64_t epoch_start;  /* leading: where this epoch began */
    uint32_t min_insync;  /* of its topic (rule 23); 0: none of its own */
    struct list late_node; /* majority_commit.c: in r->late, while a majority has [.., late_end) but some ISR member lacks it */
    int64_t late_end;
    uint64_t late_since_us;
    int64_t cache_end;    /* leading a main log: no batch from here on was written in cache mode */
    bool was_cache;
    bool is_wide;         /* its topic has many partitions */
    bool departed;        /* moved_logs.c is to release it */
    struct list unnamed;  /* in r->unnamed */
    uint64_t named_index; /* of the last view that was found to have its queue or topic; 0: none */
    struct rpos *pos;     /* owned: one a follower; NULL when not leading */
    struct link_log *link; /* owned; may be NULL */
    /* following */
    struct list report;   /* in the fetcher's list: its position is to be told */
    bool busy;            /* cut or installed by work: answers are dropped */
    bool unproven;        /* empty, and what it has below its start may not be the leader's (R13) */
    int32_t judged_epoch; /* in which that was decided; 0: none */
    int64_t told_durable;
    int64_t fsync_to;     /* as the leader requested */
    bool reports_progress_only; /* the pending report answers no final fetch response */
    bool pipelined;       /* its last records came in an interim response */
    struct list cut_node;
    int64_t cut_to;       /* what work does to it */
    bool restart;         /* ... begin anew there instead of cutting */
    struct buf first;     /* ... with this batch, within which the leader's log starts; empty: none */
    struct log_arrival *first_long; /* owned: the same, where it came in pieces; NULL: none */
    bool needs_checkpoint; /* ... a checkpoint of this queue went with it: the leader's is fetched */
    struct install *install; /* owned; NULL: none */
    struct held_response *held; /* follower_creation.c, which owns it; NULL: its files are not being created */
    struct awaited_bodies *bodies; /* owned; NULL: none were missing since the last append */
    struct pieces *pieces; /* owned; NULL: no long batch is on its way */
    int64_t covers;       /* a queue's: S of its checkpoint here, as last read; -1: none */
    bool covers_read;     /* since it was last followed */
    int64_t leader_start; /* as last told */
    int64_t missed_hw;    /* told while it was busy; -1: none */
    struct list follow_node; /* a queue's: in part->follows */
    uint64_t grown;       /* a queue's: bytes appended since it was last followed */
    uint64_t follow_us;   /* ... asked for no more often */
    bool follow_waits;    /* its checkpoint waits for a sync: followed again at retry_us */
    bool follow_durable;  /* its checkpoint is to be synced, so that its start can follow the leader's */
    bool looked;          /* what it held when this node began to follow it was seen to */
    uint64_t retry_us;    /* an append failed, or a checkpoint waits for a sync: not before */
    uint64_t gone_us; /* since when the topology is known to have its queue no more; 0 */
};

/* ---- peers -------------------------------------------------------------------------------------------------------------------- */

struct fetch_call {
    struct bus_call call;
    struct fetcher *f;
    bool busy;
    uint64_t session; /* it was sent in */
    uint64_t number;
};
struct fetcher {
    struct repl_shard *r;
    struct rpeer *peer;
    struct list node;     /* r->fetchers */
    unsigned shard;       /* of the leader */
    uint64_t session;     /* 0: begin anew */
    struct fetch_call calls[3]; /* one long-polled, one that it has overtaken, and one that overtakes it with news */
    struct list report;   /* of struct rlog */
    struct list followed;  /* of struct rpart: all that are followed from this node */
    struct list subscribe; /* of them, by fetch_node: to be told of in the next request */
    struct list refused;   /* the same: the leader is not there yet, or not any more */
    bool urgent;          /* news that must not wait for the long poll */
    bool taking;          /* a response is being read; one request then reports all its logs */
    bool taking_interim;
    bool pipelined;       /* records from interim responses are not reported yet */
    bool awaits_fsync;    /* the next request waits for its report, unless something is urgent */
    unsigned synced_appends; /* in a row, up to SINGLE_REPORT_AFTER */
    uint64_t prompt_until_us; /* until then no report waits for an fsync */
    bool report_due; /* a position in `report` must not wait for the next request */
    uint64_t requests, answered; /* how many were sent; the latest that the leader has dealt with, and with it all before */
    uint64_t not_before_us;
    struct backoff retry;
};

/* The steady lanes come first, then the bulk ones, and those of new logs last. */
enum lane {
    LANE_MAIN,
    LANE_STEADY_TOPIC,
    LANE_STEADY_QUEUE,
    LANE_TOPIC,
    LANE_WIDE_TOPIC,
    LANE_QUEUE,
    LANE_NEW_TOPIC,
    LANE_NEW_QUEUE,
    LANES
};

struct ready_lanes {
    struct list lanes[LANES]; /* of struct rpos */
    struct list creating;     /* of struct rpos: the first records are in flight */
    unsigned turn;
    int bulk_left;            /* for the response being built */
    uint64_t steady_us;       /* when a steady lane was last served */
    uint64_t created_us;      /* when the follower last reported a new log */
};

struct session {
    struct repl_shard *r;
    struct rpeer *peer;
    struct list node;     /* r->sessions */
    uint64_t id;
    struct bus_request *parked;
    struct bus_request *overtaken; /* its empty response is sent together with the next one */
    struct pipeline {
        bool open;        /* interim responses were sent since the last final one */
        bool must_end;    /* the next response is final */
        size_t bytes;
        uint64_t sent_us; /* of the last records, in either kind of response */
    } pipeline;
    uint64_t parked_until_us, heard_us;
    uint64_t paced_us;    /* until when the follower was idle, or appended at the minimum rate */
    uint64_t node_epoch;  /* of its node when it was heard; 0: a build that does not say */
    uint32_t max_bytes;
    struct ready_lanes ready;
    struct buf verdicts;  /* partitions to tell about in the next answer, encoded */
    unsigned verdict_count;
    bool urgent;          /* data or a divergence is ready */
    bool hw_news;         /* only watermarks or deferred records are ready: they wait for SOON_MS */
    bool answer_queued;
    struct list answer_node;
};

struct rpeer {
    struct list node;
    uint32_t node_id;
    uint64_t machine; /* according to its last fetch request; 0: unknown */
    bool is_stopping; /* likewise */
    uint64_t fsync_rank; /* follower_batching.c; the highest is the fastest */
    unsigned leader_shards, follower_shards; /* its number of shards, according to its last response and request */
    struct fetcher *fetchers[BUS_SHARDS_MAX]; /* owned; by its shard; NULL: nothing is followed there */
    struct session *sessions[BUS_SHARDS_MAX]; /* owned; by its shard; NULL: it never fetched */
};

/* The state that all shards share; any thread. */
#define REPLICATION_MAGIC 0x7265706cu
struct replication {
    uint32_t magic;
    struct replication_options o;
    struct repl_shard *shards[BUS_SHARDS_MAX]; /* owned; one for each data worker */
    unsigned shard_count;
    unsigned active_shards; /* atomic: those that have partitions; changes once, at the start */
    struct rpart **parts;   /* owned; never moves */
    uint32_t count;         /* atomic; grows under `lock` */
    struct mail start_mail;
    uint64_t discard_after_us;    /* atomic */
    struct wan_throttle link_throttle;
    unsigned installs_running[2]; /* atomic; by install.seeds */
    unsigned snapshots_open;      /* atomic */
    uint32_t handing_over; /* atomic: handovers under way */
    uint64_t carried_us;   /* atomic: a successor took something of queues in memory, or a handover began anew */
    struct mutex lock;     /* for the rest; no other lock is taken under it */
    uint64_t seed_paid_us; /* atomic: the throttled bytes sent so far are paid for by then */
    struct buf moved_logs; /* moved_logs.c: released, and not yet taken by their homes */
    uint32_t *fetching_nodes; /* owned: the nodes that have begun a session with any shard */
    size_t fetching_count, fetching_cap;
};

struct repl_shard {
    struct replication *all;
    unsigned index;
    struct replication_options o;
    struct worker *w; /* its data worker */
    uint32_t node_id;
    bool awaits_partition; /* an added partition is not open yet, or one waits for moved logs */
    uint64_t marked_move, released_move; /* moved_logs.c: values of topic_move_index; the second is atomic */
    struct list peers, fetchers, sessions;
    struct rlog **hash;  /* owned; chains */
    uint32_t hash_size, hash_count;
    /* news: any thread pushes */
    struct rlog *news;   /* atomic stack */
    struct mail news_mail;
    bool news_posted;    /* atomic */
    /* logs opened by engines: any thread */
    struct mutex opened_mutex;
    struct list opened;  /* of struct opened_log, under opened_mutex; of partitions with a step under way they wait */
    bool opened_waiting;
    uint64_t lease_us;   /* atomic: how long a former leader may believe in its lease, with room for clock rates */
    uint64_t longer_until_us; /* atomic: leases that were longer may run until then */
    struct mail opened_mail;
    bool opened_posted;  /* under opened_mutex */
    /* the topology changed */
    struct mail topology_mail;
    bool topology_posted; /* atomic */
    struct mail count_mail; /* redis_wait_topics.c */
    bool count_posted;      /* atomic */
    uint32_t topic_waiters; /* atomic; those with goals */
    struct mail start_mail, stop_mail;
    bool stopped;          /* atomic */
    struct list proposals; /* of struct insync, in flight */
    struct list unnamed;   /* of struct rlog: those the topology does not name yet */
    struct io_timer tick, soon;
    bool soon_armed;
    struct list fresh;    /* of struct rpart, by fresh_node: named in the request that is being read */
    struct list answers;  /* sessions to answer at the turn's end */
    struct worker_hook turn_end;
    uint64_t next_session;
    uint64_t last_fsync_rank;
    uint64_t pass_us;     /* atomic: of the last tick */
    uint32_t jobs;        /* background jobs under way, atomic */
    size_t held_bytes;    /* follower_creation.c */
    bool started, stopping;
    uint32_t sweep_at;
    struct ships *ships;
    struct list installs; /* of struct install */
    struct body_fetcher *body_fetcher; /* owned */
    struct list pieces;   /* of struct pieces */
    struct list pulls;    /* of struct pull */
    struct mail leave_mail;
    bool left;             /* atomic: leave_mail was delivered */
    bool shipped;          /* atomic: at that time the followers had all that is led here */
    uint64_t leave_until_us; /* the node stops: until then handovers begin anew */
    struct list repairs;   /* of struct repair */
    struct list handovers; /* of struct handover_proposal, in flight */
    struct {
        uint64_t rate;    /* bytes a second; 0: no throttle */
        struct list held; /* of struct rpos */
    } seed;
    unsigned replication_factor;
    uint32_t level;        /* the cluster's feature level */
    struct list late;      /* of struct rlog */
    struct wan_client *source; /* owned; NULL until this cluster is a standby */
    struct list link_polling;  /* of struct link_log */
    char link_problem[LINK_PROBLEM_SIZE];
};

/* shards.c */
struct rpart *rpart_at(const struct replication *all, uint64_t index); /* any thread; NULL: no such partition */
struct repl_shard *rpart_owner(const struct replication *all, uint32_t index); /* any thread */
struct rpart *rpart_find(const struct repl_shard *r, uint64_t index); /* NULL: not a partition of this shard */
struct rpart *rpart_next(const struct repl_shard *r, uint32_t from);
#define RPART_FOREACH(part, r) for (struct rpart *part = rpart_next(r, 0); (part) != NULL; (part) = rpart_next(r, (part)->index + 1))
void shards_note_fetching(struct replication *all, uint32_t node);
bool shards_were_fetched_by(struct replication *all, uint32_t node);

/* route_requests.c */
void requests_register(struct replication *all);
struct repl_shard *requests_shard(struct replication *all); /* in a handler: the shard that it runs on */

/* replicate.c; any thread */
struct repl_shard *shard_new(struct replication *all, unsigned index);
void shard_set_timing(struct repl_shard *r, uint32_t lease_ms, uint32_t replica_lag_max_ms);
void shard_start(struct repl_shard *r);
void shard_topology_changed(struct repl_shard *r);
void shard_stop(struct repl_shard *r); /* waits for its worker, but not for its jobs */
void shard_free(struct repl_shard *r);

/* NULL: the follower's shard for this partition has not fetched from this shard. */
static inline struct session *follower_session(const struct rpart *part, const struct follower *f)
{
    return f->peer->sessions[shard_of_partition(part->index, f->peer->follower_shards)];
}

static inline bool rpart_leads(const struct rpart *part)
{
    return part->role == PARTITION_LEADER || part->role == PARTITION_PARKED;
}

static inline bool rpart_leads_standby(const struct rpart *part)
{
    return rpart_leads(part) && part->link_role != LINK_SOURCE;
}

/* The engines apply what another node wrote. */
static inline bool rpart_follows(const struct rpart *part)
{
    return part->role == PARTITION_FOLLOWER || rpart_leads_standby(part);
}

static inline bool rpart_in_sync(const struct rpart *part, uint32_t node)
{
    int member = record_member(&part->rec, node);

    return member >= 0 && (part->rec.insync >> member & 1);
}

/* Leading: the follower in that slot is not known to have all of the log. */
static inline bool rlog_lacks(const struct rlog *l, unsigned slot)
{
    return (!l->pos[slot].known || l->pos[slot].end < log_end(l->log)) && log_end(l->log) > 0;
}

/* Where the next records for the follower begin. */
static inline int64_t rpos_next(const struct rpos *pos)
{
    return pos->known ? MAX_OF(pos->end, pos->pipelined_end) : 0;
}

static inline bool rpos_has_unsent(const struct rpos *pos)
{
    return !pos->known || log_end(pos->log->log) > rpos_next(pos);
}

static inline bool rpos_is_being_created(const struct rpos *pos)
{
    return pos->inflight && pos->sent_data && rpos_next(pos) == 0 && pos->log->key.kind != LOG_MAIN;
}

/* The leader has taken the subscription, and so has opened its own copy. */
static inline bool leader_has_answered(const struct rpart *part)
{
    return part->following != NULL && part->subscribed && part->following->answered >= part->subscribed_in;
}

uint64_t replication_now_us(void); /* monotonic */

/* record.c: valid for this turn's view. */
void record_read(struct repl_shard *r, const struct topology *v, uint32_t index, struct part_record *ret);
/* Replaces `rec` with the current record, and maintains deposed_us. */
void record_update(struct repl_shard *r, const struct topology *v, uint32_t index, struct part_record *rec);
const struct topo_topic *record_topic(struct repl_shard *r, uint64_t id);
bool record_node_active(struct repl_shard *r, uint32_t node, uint64_t *ret_epoch); /* it may be handed leaderships; the epoch is told of any node that is known */
bool record_node_full(struct repl_shard *r, uint32_t node);                        /* its disk is */
bool record_node_may_join(struct repl_shard *r, uint32_t node);                    /* an in-sync set */

/* logs.c */
struct rlog *rlog_find(struct repl_shard *r, const struct log_key *key);
/* Found or made; opened when the topology names it (or `log` gives it). */
struct rlog *rlog_get(struct rpart *part, const struct log_key *key);
int rlog_open(struct rlog *l); /* 0, ERR_NOT_FOUND: not named yet, ERR_* */
void rlogs_start(struct repl_shard *r); /* finds what is on disk */
void rlogs_watch_opened(struct replication *all); /* before any shard starts */
void rlog_adopt_main(struct rpart *part);
void rlogs_stop(struct repl_shard *r);
void rlogs_adopt(struct repl_shard *r); /* what engines opened while a step ran */
void rlogs_sweep(struct repl_shard *r, unsigned max);
void rlogs_open_named(struct repl_shard *r); /* after a change of the topology */
void rlog_flag(struct rlog *l); /* any thread: its shard looks at it again */
void rlog_positions_reset(struct rlog *l); /* the followers changed, or leading began or ended */
/* Frees `l` and returns its open log, or NULL, for another partition. */
struct log *rlog_release(struct rlog *l);
bool rlog_is_of_deleted_object(struct rlog *l);
void rlog_receive(struct rpart *part, const struct log_key *key);

/* moved_logs.c */
void moved_logs_mark(struct repl_shard *r, const struct topology *v); /* before a record of `v` is used */
void moved_logs_depart(struct rlog *l);
bool moved_logs_belongs_here(const struct rlog *l);
void moved_logs_transfer(struct repl_shard *r);
bool moved_logs_delay_step(const struct rpart *part);
bool moved_logs_are_settled(const struct rpart *part); /* as of the latest view */
void moved_logs_free(struct replication *all);

/* work.c */
void work_init(struct rpart *part);
void work_expedite(struct rpart *part); /* a change of role must not wait behind a stalled disk (rule 25) */
void work_kick(struct rpart *part);
void work_cut(struct rlog *l, int64_t to);       /* log_truncate, and memory with it */
void work_install(struct rlog *l);
int work_truncate(struct rlog *l, int64_t to); /* work_cut at once, within other work */
void work_follow(struct rlog *l, bool durable);  /* a queue's log grew */
void work_restart(struct rlog *l, int64_t start); /* R13: a topic's log begins anew at its leader's start */
/* ... which lies within this batch: the log begins with it. It is given as bytes, or as what arrived (taken). */
void work_restart_with(struct rlog *l, int64_t base, struct slice batch, struct log_arrival *arrived);
void work_forget_first(struct rlog *l);

/* steps.c: what a step does, on a background thread, and what follows it, on the data worker. */
void step_plan(struct rpart *part);
void step_run(struct rpart *part);
void step_done(struct rpart *part);
void step_resubscribe_followers(struct rpart *part);
void step_forget(struct rpart *part); /* frees what leading needed */

/* follower.c */
void fetcher_follow(struct rpart *part);   /* subscribe with the leader it has now */
void fetcher_unfollow(struct rpart *part);
void fetcher_resubscribe(struct rpart *part); /* all positions are told again */
void fetcher_report(struct rlog *l, bool urgent);
void fetcher_report_applied(struct rlog *l, bool urgent); /* otherwise with the next request */
void fetcher_report_fsync(struct rlog *l, bool urgent); /* only its durable offset changed */
/* R11: cuts a log where it parts from another's, as work. */
void follower_cut(struct rlog *l, int32_t epoch, int64_t end);
/* DeleteRecords may leave a topic's start within a batch, and a checkpoint a queue's. A replica that begins there is sent that batch whole. */
bool follower_begins_within(const struct rlog *l, const struct batch_header *h);
bool follower_lacks_checkpoint(struct rlog *l, struct slice batches); /* for a hole up to them */
void follower_take_senders(struct rlog *l, const struct fetch_log *a); /* before its start */
void follower_follow_start(struct rlog *l);
void follower_take_batches(struct rlog *l, uint32_t from, const struct fetch_log *a); /* DATA or LONG */
void follower_replay_backlog(struct rlog *l); /* of a large queue, once after each change of role */
void follower_committed(struct rlog *l, bool advanced); /* acts on the high watermark and the leader's start */
void follower_work_done(struct rlog *l); /* a log that was cut or installed is fetched on */
bool follower_has_room(const struct rlog *l, size_t bytes); /* on the disk; else it falls behind and leaves the in-sync set */
void follower_appended(struct rlog *l, int err, size_t bytes); /* what follows an append: the leader is told, or it is tried again */
void fetchers_soon(struct repl_shard *r, uint64_t now);
void fetchers_tick(struct repl_shard *r, uint64_t now);
bus_interim_handler fetcher_take_interim;
void fetcher_take_log(struct fetcher *f, const struct fetch_log *a); /* one log of a response */
void fetcher_free(struct fetcher *f);

/* follower_creation.c */
bool creation_holds(struct rlog *l, struct fetcher *f, const struct fetch_log *a); /* true: it is taken later */
void creation_drop_response(struct rlog *l); /* the leader or its session has changed */
void creation_forget(struct rlog *l);        /* before `l` is freed */

/* ship.c */
void ship_init(struct repl_shard *r);
void ship_free(struct repl_shard *r);
bus_handler ship_handle_open, ship_handle_read, ship_handle_close;
void ships_tick(struct repl_shard *r, uint64_t now);
void ships_soon(struct repl_shard *r); /* reads that the throttle holds go on, as far as it allows */
void ships_measure(const struct rpart *part, uint32_t node, uint64_t *bytes, uint64_t *left); /* adds the snapshots that the node reads */

/* The next batch of a log for a follower, in pieces that it asks for by SNAPSHOT_READ. Takes the span, which holds that batch alone; `epoch` of who leads, -1: nobody does. */
uint64_t ship_batch(struct repl_shard *r, uint32_t node, const struct log_key *key, int32_t epoch, struct log_span *span, struct buf *ret_header);
void ship_throttle(struct repl_shard *r, uint64_t handle, uint32_t node); /* its pieces are paid for (catchup_throttle.c) */

/* catchup_throttle.c */
bool seed_is(const struct rpart *part, uint32_t node); /* it is being added, and not about to join the in-sync set */
bool seed_must_wait(const struct repl_shard *r);
void seed_pay(struct repl_shard *r, uint64_t bytes);
void seed_follow_throttle(struct repl_shard *r); /* the topology changed */
bool seed_holds(struct rpos *pos); /* it has to wait, and is considered again then */
struct seed_read {
    size_t max;
    bool paid; /* seed_sent is to be told */
};
struct seed_read seed_read_of(struct rpos *pos, size_t max); /* of the next read for a follower */
void seed_sent(struct rpos *pos, int64_t records, uint64_t bytes);
void seed_scan(struct rpart *part);
void seeds_soon(struct repl_shard *r);

/* fsync_before_isr_join.c */
unsigned rpart_factor(const struct rpart *part);
bool rpart_is_single_copy(const struct rpart *part); /* rule 12d */
void synced_follow_topology(struct repl_shard *r);
void synced_request(struct rlog *l); /* following: the leader may wait for this log's sync */
void synced_appended(struct rlog *l); /* following: its topic's flush.ms holds for this copy, too */
bool synced_may_look(const struct follower *f, uint64_t now); /* whether it has caught up, again */
bool synced_enough(struct rpart *part, struct follower *f, uint64_t now); /* to join the in-sync set */
bool synced_is_promised(const struct rlog *l); /* its answers wait for a sync */
bool synced_fears_a_tail(const struct rlog *l); /* leading: it commits nothing until insync_vouch is through */

/* synced_offset.c */
void synced_offset_update(struct rlog *l);
bool synced_offset_request(struct rlog *l, int64_t end); /* true: all electable replicas have fsynced it */
int64_t synced_offset_required(const struct rlog *l); /* no commit of this or an earlier leader needs fsyncs beyond it */
void synced_offset_request_fsync(struct rpos *pos, int64_t end);
bool synced_offset_awaits_joiner(struct rpart *part, const struct rpos *pos, uint64_t now);
bool synced_offset_reached_by(struct rpart *part, struct follower *f); /* in all logs; if not, it is asked to fsync */
bool synced_offset_is_stalled_by(struct rpart *part, struct follower *f, uint64_t now);
bool synced_offset_drain(struct rpart *part); /* before a handover; false: a commit may still wait for fsyncs */
void synced_offset_follow(struct rlog *l);    /* following: starts or reports the requested fsync */

/* majority_commit.c; leading */
bool majority_is_enabled(const struct rpart *part);
unsigned majority_wanted_allowance(const struct rpart *part, uint32_t insync);
int64_t majority_isr_floor(struct rlog *l); /* every ISR member must have the records below it */
int64_t majority_fsynced_offset(struct rlog *l, uint64_t now); /* may be committed and synced; 0: nothing new */
bool majority_bound_holds(struct rpart *part, struct lag_bound bound); /* in all logs; if not, the members are asked to fsync */
int64_t majority_isr_offset(const struct rlog *l); /* how much of it the whole ISR has */
int64_t majority_isr_fsynced(const struct rlog *l);
unsigned majority_spare_followers(struct rlog *l); /* how many a synced write can commit without */
void majority_watch_late_members(struct rlog *l, uint64_t now); /* after the high watermark was updated */
void majority_soon(struct repl_shard *r, uint64_t now);

/* choose_successor.c; leading */
bool successor_is_stopping(const struct rpart *part, uint32_t node);
void successor_note_timeout(struct rpart *part, uint32_t node);
uint32_t successor_instead_of(struct rpart *part, uint32_t node); /* if that one lags or stops, an equally fit one that has all records; or 0 */
void handover_begin(struct rpart *part, uint32_t to); /* handover.c */

/* shared_machine.c; leading */
void shared_machine_begin(struct rpart *part); /* in the step that makes this node the leader */
void shared_machine_note_tails(struct rpart *part);
void shared_machine_end(struct rpart *part);   /* in the step that ends this, after the commits have failed */
void shared_machine_update(struct rlog *l); /* before the high watermark is updated, and after the synced offset */

/* invariants.c */
void rpart_check(const struct rpart *part);

/* delete_old_replica.c */
void discard_look(struct rpart *part, uint64_t now);
void discard_run(struct rpart *part); /* within a step */
void discard_done(struct rpart *part);

/* chunked_fetch.c */
void pieces_take(struct rlog *l, uint32_t from, const struct fetch_log *a); /* a FETCH_LONG of that node */
bool pieces_come(const struct rlog *l); /* chunks or shared bodies are being fetched */
bool pieces_resume(struct rlog *l);     /* appends a complete batch that waited for its bodies; false: there is none */
void pieces_cancel(struct rlog *l);     /* both, because the log's leader or end has changed */
void pieces_free(struct repl_shard *r);

/* shared_bodies.c */
struct body_fetcher *bodies_fetcher_new(struct repl_shard *r);
/* The length of the first batches, whose bodies this node has. With 0, it fetches the bodies from that node and
 * then requests the batches again, or it retries later. */
size_t bodies_await(struct rlog *l, uint32_t from, struct slice batches);
bool bodies_are_awaited(const struct rlog *l);
void bodies_cancel(struct rlog *l);
void bodies_handle_read(void *arg, const struct bus_peer *from, struct bus_request *req, struct slice payload);

/* install.c */
void install_want(struct rlog *l, bool restart); /* it needs the leader's snapshot or checkpoint (rule 3); not `restart`: beside its log */
void install_want_keys(struct rlog *l); /* of a main log that is not busy: a resynchronisation in cache mode */
void install_pull(struct rlog *l, uint32_t from, bool restart); /* one try, then pull_installed */
void install_cancel(struct rlog *l); /* its leader is another now */
void install_drop(struct rlog *l);
int install_run(struct rlog *l);     /* as work */
void install_done(struct rlog *l, int err);
void installs_tick(struct repl_shard *r);
void installs_free(struct repl_shard *r);

/* session.c */
void session_resubscribe(struct session *s, struct rpart *part); /* NULL is fine: its follower must tell of all logs again */
void session_handle_fetch(void *arg, const struct bus_peer *from, struct bus_request *req, struct slice payload);
/* The partition's followers are to tell of its logs, and have told of none. In what holds something each is behind from here on (R21): who never tells leaves the set like who stopped fetching. */
void session_expect(struct rpart *part);
void session_consider(struct rpos *pos); /* whether there is something to tell */
void session_news(struct rlog *l);  /* its end, start or HW moved while leading */
void sessions_soon(struct repl_shard *r, uint64_t now);
void sessions_tick(struct repl_shard *r, uint64_t now);
/* R10: what ends there with a batch of that epoch is a prefix of ours. */
bool session_agrees(struct log *log, int64_t end, int32_t epoch);
/* Fails the log if the batches from `from` on are corrupt. `its_epoch`: of the batch before them. */
void session_verify(struct rlog *l, int64_t from, int32_t its_epoch);
void session_tell_where(struct log *log, int64_t end, int32_t epoch, struct fetch_log *a);
/* Until when the log lagged only because its follower was busy with other records; 0: it has another cause. */
uint64_t session_busy_until(const struct rpos *pos);
void session_progress(struct rlog *l, uint32_t node, uint64_t to); /* it takes a piece of a long batch, up to there */
void session_announce_leadership(struct rpart *part);
void session_forget(struct rpart *part); /* it is not led here any more */
void sessions_stop(struct repl_shard *r); /* answers what is parked */
void session_free(struct session *s);
void sessions_turn_end(struct repl_shard *r);

/* ready_lanes.c */
void lanes_init(struct ready_lanes *q);
void lanes_clear(struct ready_lanes *q);
void lanes_add(struct ready_lanes *q, struct rpos *pos, uint64_t now); /* unless it is on a list */
bool lanes_have_news(struct ready_lanes *q, uint64_t now); /* that a response could carry now */
void lanes_begin_response(struct ready_lanes *q, uint64_t now);
struct rpos *lanes_pop(struct ready_lanes *q, uint64_t now); /* NULL: no more for this response */
void lanes_note_records(struct ready_lanes *q, struct rpos *pos, uint64_t now); /* they were put into the response */
void lanes_note_answered(struct ready_lanes *q, struct rpos *pos, bool appended, uint64_t now); /* before `pos` changes */

/* pipelining.c */
bool pipeline_may_continue(const struct session *s, uint64_t now); /* the next response is an interim one */
void pipeline_note_sent(struct session *s, struct rpos *pos, struct slice batches);
bool pipeline_is_progress(const struct rpos *pos, const struct fetch_position *p); /* the rest is still in flight */
void pipeline_restart_at(struct rpos *pos, int64_t end);
/* These two return true if the final response is due now. */
bool pipeline_end_if_awaited(struct session *s, const struct rpos *pos);
bool pipeline_expire(struct session *s, uint64_t now); /* every SOON_MS */

/* follower_batching.c */
bool batching_may_defer(struct rlog *l, const struct rpos *pos);
void batching_note_fsync(struct rlog *l, const struct rpos *pos, int64_t durable); /* before `pos` has it */

/* watermark.c */
bool watermark_counts(struct rpart *part, const struct follower *f, const struct rpos *pos, uint64_t now);
uint32_t watermark_min_insync(const struct rlog *l);
void watermark_hasten_vouch(struct rpart *part);
void watermark_update(struct rlog *l); /* and the synced offset */
void watermark_update_all(struct rpart *part);

/* insync.c */
void insync_joined(struct rpart *part, struct follower *f); /* it may have caught up */
void insync_scan(struct rpart *part, uint64_t now);
void insync_vouch(struct rpart *part); /* has the last known forgotten, if this node has synced */
bool insync_vouch_is_overdue(const struct rpart *part);
void insync_excuse(struct rpart *part, uint64_t us, uint64_t now); /* this worker stood still for so long, and heard nobody: no follower is late by that */
void insync_forget(struct rpart *part);
void insync_free_all(struct repl_shard *r);
void insync_note_record(struct rpart *part); /* its record changed */

/* handover.c */
/* To the first in-sync member that is active, in order of preference; nothing happens where there is none, or it cannot begin now. */
void handover_to_any(struct rpart *part);
/* Proposes a record without a leader, for a leader that has not opened. */
void handover_propose_resignation(struct rpart *part, const struct topo_partition_change *c);
void handover_park(struct rpart *part);   /* as work */
void handover_unpark(struct rpart *part); /* as work */
void handover_copy(struct rpart *part);   /* as work */
void handover_worked(struct rpart *part);
void handover_progress(struct rpart *part);
void handover_forget(struct rpart *part);
void handovers_free(struct repl_shard *r);

/* shutdown_handover.c */
bool leave_is_under_way(const struct repl_shard *r); /* the node stops, and still begins handovers */
void leave_note_held_up(struct rpart *part);          /* its handover is given up for now */

/* follow_topic_state.c; these ignore logs of other kinds */
void topic_state_appended(struct rlog *l, struct slice batches);
void topic_state_truncated(struct rlog *l); /* reloads the state, if it is in memory */
void topic_state_load(struct rlog *l); /* from the log, unless that is small */

/* receive_transient_queues.c: the successor's part of queues in memory */
bool carry_was_given_up(struct rpart *part); /* as work: the leader that carried them here went on itself */
void carry_handle(void *arg, const struct bus_peer *from, struct bus_request *req, struct slice payload);
enum carry_flag { CARRY_BEGIN = 1, CARRY_FORGET = 2 };
void carry_put_head(struct buf *out, const struct rpart *part, uint8_t flags);

/* ends.c */
void ends_handle(void *arg, const struct bus_peer *from, struct bus_request *req, struct slice payload);

/* pull.c */
/* A queue's checkpoint is taken beside its log, or the log begins again with it. */
enum pull_checkpoint { PULL_NO_CHECKPOINT, PULL_BESIDE, PULL_RESTART };
/* A log as another replica has it. */
struct pull_item {
    uint32_t node;
    struct log_key key;
    int64_t start, end;
    int32_t epoch;
    int64_t gave_up; /* the end of the own log when it was cut whole for this one; 0 */
    enum pull_checkpoint wanted, tried;
};
bool pull_is_due(const struct rpart *part);
void pull_begin(struct rpart *part);
void pull_continue(struct rpart *part); /* work on one of its logs is done */
void pull_installed(struct rlog *l, int err);
bool pull_waits_for_room(struct rlog *l); /* an append found none; true: it is pulled again soon */
void pull_forget(struct rpart *part);
void pulls_tick(struct repl_shard *r);
void pulls_free(struct repl_shard *r);
void pull_handle_read(void *arg, const struct bus_peer *from, struct bus_request *req, struct slice payload);

/* new_leader_log_recovery.c */
bool tail_recovery_is_due(const struct rpart *part);      /* should it be elected */
size_t tail_recovery_keep_latest(const struct rpart *part, struct pull_item *items, size_t n); /* they stand node by node; returns how many stay */
bool tail_recovery_takes(const struct pull_item *it, const struct rlog *l, const struct fetch_log *a);

/* repair.c */
bool repair_is_due(const struct rpart *part, const struct part_record *rec); /* something here is damaged, and there are others to fetch from; any thread that has the partition's work */
void repair_forget_log(struct rlog *l); /* it moves to another partition, whose sets may still count it */
void repair_look(struct rpart *part);  /* something may be damaged */
void repair_mask(struct rpart *part);  /* its record was read: a damaged copy does not lead */
void repair_go_on(struct rpart *part, uint64_t now);
int repair_run(struct rpart *part);    /* as work */
void repair_done(struct rpart *part, int err);
/* The scrubber suspects logs of this node (log_suspect): one of this partition is given up while others have it whole; a leader hands over first. */
void repair_suspects(struct rpart *part, uint64_t now);
void repairs_free(struct repl_shard *r);

/* redis_wait_topics.c */
void waiters_count_topics(struct repl_shard *r); /* soon, if anybody has goals; any thread */

/* wait.c */
void waiters_notify(struct rpart *part);

struct rpeer *peer_get(struct repl_shard *r, uint32_t node_id);
void replication_arm_soon(struct repl_shard *r);

#define ALOAD(p) __atomic_load_n(p, __ATOMIC_ACQUIRE)
#define ALOADX(p) __atomic_load_n(p, __ATOMIC_RELAXED)
#define ASTORE(p, v) __atomic_store_n(p, v, __ATOMIC_RELEASE)
#define ASTOREX(p, v) __atomic_store_n(p, v, __ATOMIC_RELAXED)

/* applied_offset.c */
void applied_offset_describe(struct rlog *l, struct fetch_position *ret);
bool applied_offset_is_urgent(struct rpart *part);
void applied_offset_report(struct rpart *part); /* if it has advanced */
bool applied_offset_is_awaited(const struct rlog *l, const struct rpos *pos); /* and the follower was not told yet */

#endif
