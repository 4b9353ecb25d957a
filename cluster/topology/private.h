/* The store's parts, as its own files see them. Private to cluster/topology.
 *
 *   store.c       life, views, what other threads may ask
 *   host.c        the Raft core's host: its disk, its messages, applying what is committed
 *   proposals.c   proposals on their way into the log, here or through the leader, and when they are answered (rule 17)
 *   proposal_cost.c   how much of the admission window a proposal takes
 *   again.c       the leader's memory of those that it was asked for again
 *   proposal_results.c    what became of the latest proposals, for who is sent a snapshot instead of the log
 *   changes.c     the thread that tells the server what changed, since the engines may have to be waited for
 *   forming.c     an empty node: finds its seeds, forms a cluster with them or joins one (rule 22); form_plan.c decides
 *   join.c        the member's side of that: answering probes, taking nodes in
 *   stale_data_dir_check.c      which start of a node the topology and the log know of: an old copy of a disk takes no part
 *   members.c     this node's registration; on the leader: voters and learners; voters_plan.c decides
 *
 * Everything belongs to the control worker (before topology_start: to the thread that opened the store) unless a comment says otherwise. */
#ifndef GM_CLUSTER_TOPOLOGY_PRIVATE_H
#define GM_CLUSTER_TOPOLOGY_PRIVATE_H

#include <pthread.h>

#include "base/backoff.h"
#include "base/map.h"
#include "base/mutex.h"
#include "cluster/bus/bus.h"
#include "base/map.h"
#include "cluster/raft/raft.h"
#include "cluster/raft/raft_store.h"
#include "cluster/topology/abandoned_queues.h"
#include "cluster/topology/discovery.h"
#include "cluster/topology/form_plan.h"
#include "cluster/topology/identity.h"
#include "cluster/topology/state.h"
#include "cluster/topology/topology.h"
#include "cluster/topology/voters_plan.h"

#define STORE_MAGIC 0x544f504fu
#define COMPACT_BYTES (4u << 20)
#define STORE_TICK_MS 50 /* deadlines, repeated news, the membership */
#define TICK_ALONE_MS 1000

/* A proposal's mark in the log, before the command: u8 ENVELOPE | be64 process | be64 seq. No command has this number. The seq is the proposer's wall clock in ms, shifted by SEQ_TIME_SHIFT, or one more than
 * the last; former builds counted from 1. */
#define SEQ_TIME_SHIFT 20
#define ENVELOPE 0xf0u
#define ENVELOPE_SIZE 17u

/* One request or disconnect can cause thousands of the last two. The classes are admitted in turn, so other changes do not wait for them. */
enum proposal_class { PROPOSAL_OTHER, PROPOSAL_QUEUE_DELETION, PROPOSAL_TOPIC, PROPOSAL_CLASSES };

struct proposal_list {
    struct topology_proposal *head, **tail;
    size_t count;
    size_t cost; /* the sum of their costs */
};

/* A command another node wants proposed. */
struct remote_proposal {
    struct remote_proposal *next;
    struct bus_request *request;
    uint64_t term; /* only in this one */
    struct buf bytes;
};

struct topology_store {
    uint32_t magic;
    struct topology_options o; /* strings are owned copies */
    char **seeds;              /* owned */
    struct workers *own_workers; /* when no control worker was given */
    struct worker *control;
    bool started; /* the control worker has taken over */
    bool left;    /* topology_leave: the bus is about to go */
    char *raft_dir;
    struct identity identity;

    /* the core and the state machine */
    struct raft *raft; /* NULL: not a member of a group yet */
    struct raft_store *disk;
    struct raft_recovered recovered; /* until the core is made */
    struct topo_state state;
    uint64_t applied, applied_term;
    size_t apply_work;     /* the cost of the commands applied since the last turn began */
    struct abandoned_sweep abandoned;
    size_t snapshot_bytes; /* of the last snapshot that this process wrote */
    struct topology snapshot_view; /* the Raft store's thread reads this and writes snapshot_bytes, while it is snapshotting */
    struct garbage *garbage;       /* owned list: replaced versions that snapshot_view may still reach */
    uint64_t config_index; /* of the configuration the bus knows */
    bool starts_changed;   /* the bus has yet to be told which epochs the nodes have, and where they are */
    uint64_t snapshot_index; /* of the newest snapshot that was asked for */
    int failed;            /* the node takes part no more */
    struct raft_decoder decoder;
    struct buf scratch;
    struct io_timer timer, tick;
    struct worker_hook hook;
    const struct topology *view; /* atomic; what readers see */
    /* Counted, not locked: who pins waits for nobody, whatever locks it holds, and may pin again. */
    struct mutex pins_lock;
    pthread_cond_t pins_gone;
    unsigned pins;
    uint64_t times_unpinned; /* how often the last pin went */

    /* the group, as others may look at it */
    uint32_t leader;   /* atomic */
    uint64_t term;     /* atomic */
    bool leading;      /* atomic */
    bool give_up;      /* atomic: hand leadership away */
    uint32_t gone;     /* atomic: a node whose process is no more, 0: none */
    bool transferring;
    uint32_t node_id;    /* atomic */
    uint64_t node_epoch; /* atomic */

    /* proposals */
    uint64_t process; /* chance: which process a mark is of */
    uint64_t last_seq;
    struct proposal_list waiting[PROPOSAL_CLASSES]; /* not admitted yet, in the order of arrival */
    unsigned next_class;
    uint64_t progress_us;         /* when an admitted proposal was last answered as applied */
    struct proposal_list queue;   /* not proposed yet, by seq */
    struct proposal_list sent;    /* in the log of a leader, perhaps; by seq */
    struct proposal_list applied_list; /* applied here, not everywhere; by index */
    struct remote_proposal *remote_head, **remote_tail;
    struct outcome *outcomes; /* owned ring: proposal_results.c */
    size_t outcome_first, outcome_count, outcome_cap;
    uint64_t outcome_lost_us; /* when the latest came that was dropped before its time; 0: none */
    struct map again, logged; /* again.c: the marks that were asked for again, and those in this term's log */
    uint64_t logged_upto, logged_us; /* the last index in `logged`, and when that was first filled */
    bool logged_whole;               /* it reaches back to the beginning of the term */
    uint64_t again_term;
    bool ask_again; /* some of `sent` have no answer and will get none */
    struct backoff retry;
    uint64_t retry_us;       /* forwarding pauses until then */
    uint64_t everywhere;     /* every node that is not fenced has applied up to here, as far as known */
    uint64_t everywhere_told;
    uint32_t lease_wait_ms;     /* topology_set_lease_wait */
    uint64_t leases_index;      /* the state that the next one reflects */
    struct map fenced_leases;   /* proposals.c: by node id */
    uint64_t remote_wanted;  /* the leader: others wait for this index */
    uint64_t remote_until_us, told_us;
    struct topology_read *reads_new, *reads;
    uint64_t read_ctx;

    /* telling changes: changes.c */
    struct mutex changes_lock;
    pthread_cond_t changes_news;
    struct change_batch *changes_head GUARDED_BY(changes_lock), **changes_tail GUARDED_BY(changes_lock);
    bool changes_stop GUARDED_BY(changes_lock);
    bool changes_thread_runs;
    pthread_t changes_thread;
    uint64_t changes_made; /* the control worker's: number of the last batch handed over */
    uint64_t changes_told, changes_told_index; /* atomic: of the last batch the server was told */
    uint64_t applied_told; /* what the core was told by RAFT_APPLIED */

    /* the other threads' side */
    struct mutex lock;
    struct proposal_list inbox GUARDED_BY(lock);
    struct mail wake_mail;
    bool wake_posted; /* atomic */
    struct topology_group group GUARDED_BY(lock);
    uint8_t cluster_id[16] GUARDED_BY(lock);
    struct topo_endpoint endpoints[TOPO_LISTENERS] GUARDED_BY(lock); /* hosts owned */
    bool endpoints_changed GUARDED_BY(lock);
    bool unclean GUARDED_BY(lock);
    enum topology_phase phase;
    char phase_text[1000];

    /* forming.c */
    struct form_seed *form_seeds; /* owned array: the seeds that are one node each, then the discovered addresses */
    unsigned form_count;
    struct discovery discovery;
    struct form_reservation reservation; /* of this node */
    bool reserving;                      /* this node wants to found the cluster */
    struct form_call *form_calls; /* owned, one a seed */
    struct io_timer form_timer;
    bool forming;
    char own_address[300]; /* "": not found yet */
    bool address_is_settled; /* the registered address stays; own_address is not needed */
    char caller[300];      /* a member that called this node while it had no cluster; "": none */
    struct form_word *form_word GUARDED_BY(lock); /* the waiting administrator's */
    bool joining;
    struct bus_call join_call;
    /* Who led or stood for election lately. A node that was away, or has no log yet, may not find them in its configuration, and has to answer them all the same. */
    struct asker {
        struct raft_node node; /* id 0: none */
        char address[300];
    } askers[8];
    unsigned next_asker;
    struct buf join_members; /* a configuration: whom a node that was just taken in may listen to */
    uint64_t form_said_us, form_begun_us;
    uint64_t led_us, asked_removed_us; /* when a leader was known last, and when the others were asked whether this node was removed */
    char form_said[400];

    /* stale_data_dir_check.c */
    struct recalled_start *starts; /* owned array */
    size_t start_count;
    uint64_t starts_until; /* index from which on the topology knows them all */

    /* members.c */
    struct topology_proposal registration;
    bool registering, registered;
    uint64_t register_after_us, loading_said_us;
    struct topology_proposal own_proposal; /* the controller's */
    bool own_proposing;
    uint32_t shut_out; /* who forgot what it had vouched for, last, and when it was shut out */
    uint64_t shut_out_us;
    uint64_t reconcile_after_us;
    struct topology_proposal endpoints_proposal;
    bool endpoints_proposing;
    struct join_wait *joins; /* nodes being taken in */
};

/* ---- store.c */
void store_publish(struct topology_store *t);
void store_set_phase(struct topology_store *t, enum topology_phase phase, const char *fmt, ...) __attribute__((format(printf, 3, 4)));
void store_wake(struct topology_store *t); /* any thread: a turn soon */
void store_soon(struct topology_store *t); /* the control worker: a turn at the end of this loop turn */
void store_turn(struct topology_store *t);
void store_retire_state(struct topology_store *t, struct topo_state *old);

/* ---- host.c */
/* Makes the core out of what the disk held. */
void host_begin(struct topology_store *t);
/* One event. <0: refused, or the store failed. `ret` (may be NULL) keeps the scalars of the update. */
int host_step(struct topology_store *t, struct raft_event *ev, struct raft_update *ret);
void host_turn(struct topology_store *t);
void host_fail(struct topology_store *t, int err, const char *what);
void host_handle_raft(void *arg, const struct bus_peer *from, struct bus_request *r, struct slice payload);
void host_set_targets(struct topology_store *t);
void host_applied(struct topology_store *t); /* tells the leader how far this node is */
/* The payload of a snapshot: the topology, and from level 3 on the latest outcomes. *ret_whole: none of these is missing. */
int host_read_snapshot(struct topology_store *t, struct slice payload, struct topo_state *ret, bool *ret_whole);

/* ---- proposals.c */
void proposals_init(struct topology_store *t);
void proposals_turn(struct topology_store *t);     /* takes the inbox, proposes or forwards */
void proposals_applied(struct topology_store *t, uint64_t process, uint64_t seq, uint64_t index, const struct topo_result *result);
void proposals_term_over(struct topology_store *t); /* an entry of applied_term was applied */
/* A snapshot was loaded instead of entries. Whole: its outcomes are all that could be of proposals under way. */
void proposals_skipped(struct topology_store *t, bool whole);
void proposals_complete(struct topology_store *t);  /* answers what is done */
void proposals_expire(struct topology_store *t, uint64_t now_us);
void proposals_submit(struct topology_store *t, struct topology_proposal *p); /* topology_propose, but it keeps steps_left */
void proposals_refuse(struct topology_store *t, struct topology_proposal *p, int err); /* one that is in no list */
void proposals_fail(struct topology_store *t, int err);
void proposals_drop(struct topology_store *t); /* at the end: nobody runs any more but this thread */
void proposals_everywhere(struct topology_store *t); /* the leader: looks again how far everybody is */
void proposals_refuse_remote(struct topology_store *t);
void proposals_handle(void *arg, const struct bus_peer *from, struct bus_request *r, struct slice payload);
void proposals_handle_applied(void *arg, const struct bus_peer *from, struct bus_request *r, struct slice payload);

void proposals_handle_again(void *arg, const struct bus_peer *from, struct bus_request *r, struct slice payload);

/* ---- proposal_cost.c */
uint32_t proposal_cost(const struct topology_proposal *p); /* 0: it is urgent, and needs no admission */
enum proposal_class proposal_class(const struct topology_proposal *p);
uint32_t command_cost(struct slice command); /* about the number of objects that it names */

/* ---- stepwise_vhost_deletion.c: returns `p`, or a proposal that takes its place and then proposes it again */
struct topology_proposal *vhost_deletion_next_step(struct topology_store *t, struct topology_proposal *p);

/* ---- again.c: on the leader */
/* 1: it has this one (marked command), do not append it; 0: append it; ERR_AGAIN: cannot tell. `again`: it is asked for again. */
int again_judge(struct topology_store *t, struct slice marked, bool again);
void again_expire(struct topology_store *t, uint64_t now_us);
void again_forget(struct topology_store *t);

/* ---- proposal_results.c */
void outcomes_note(struct topology_store *t, uint64_t process, uint64_t seq, const struct topo_result *result);
bool outcomes_find(const struct topology_store *t, uint64_t seq, struct topo_result *ret); /* of this process */
void outcomes_encode(struct topology_store *t, struct buf *out);
int outcomes_decode(struct topology_store *t, struct reader *r, bool *ret_whole); /* ERR_CORRUPT */
void outcomes_forget(struct topology_store *t);

/* ---- changes.c */
void changes_init(struct topology_store *t);
int changes_start(struct topology_store *t);
void changes_stop(struct topology_store *t);
/* Hands over what the state gathered; *_told follows by itself. */
void changes_tell(struct topology_store *t);
/* The index up to which the server knows everything. */
uint64_t changes_told_upto(struct topology_store *t);

/* ---- forming.c and join.c */
void forming_open(struct topology_store *t);
void forming_start(struct topology_store *t);
void forming_rediscover(struct topology_store *t); /* a member: follows its own IP address, and shared seed names while a node is missing */
bool forming_lacks_address(const struct topology_store *t); /* one of several restored nodes, until it has found its address */
void forming_close(struct topology_store *t);
void forming_handle_probe(void *arg, const struct bus_peer *from, struct bus_request *r, struct slice payload);
/* A member that hears no leader: it may have been removed while it was away, and nobody sends it the log that says so. */
void forming_ask_whether_removed(struct topology_store *t, uint64_t now_us);
void forming_handle_commit(void *arg, const struct bus_peer *from, struct bus_request *r, struct slice payload);
void join_handle(void *arg, const struct bus_peer *from, struct bus_request *r, struct slice payload);
void join_turn(struct topology_store *t);
void join_fail(struct topology_store *t, int err);
void join_drop(struct topology_store *t);

/* ---- stale_data_dir_check.c */
#define STARTS_OLD_COPY "this data directory is an older copy of this node's disk than the one the cluster knows"
/* From the log as it was recovered, before the core has it. */
void starts_recall(struct topology_store *t);
/* The latest epoch that the disk with this uuid must know of; 0: none. */
uint64_t starts_of(const struct topology_store *t, const uint8_t uuid[16]);
void starts_forget(struct topology_store *t);
bool starts_is_old_copy(struct topology_store *t); /* this node's own; then it has left the group */
/* Whether a group of one must drop the message. If its sender proves this disk an old copy, the node has left. */
bool starts_is_other_history(struct topology_store *t, const struct raft_message *m);
/* Writes the epoch that is asked for next to node.id. */
int starts_claim(struct topology_store *t);

/* ---- members.c */
void members_turn(struct topology_store *t, uint64_t now_us);
void members_know_cluster(struct topology_store *t);
void members_begin(struct topology_store *t); /* the core exists */
bool members_give_way(struct topology_store *t); /* the leader's disk is full, and another can lead: what is to be proposed waits for it */
/* Alone, on the caller's thread: a group of one, forms if need be, registers. */
int members_open_alone(struct topology_store *t, char *why, size_t why_size);
void members_handle_read_index(void *arg, const struct bus_peer *from, struct bus_request *r, struct slice payload);

#endif
