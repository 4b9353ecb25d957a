/* Clusters of the whole server in a made-up world: every node is the real gomsgd, linked with the
 * threads, clock, network and disk of tests/sim/os, so that a seed gives the same run each time.
 *
 *   cluster_sim.c   the command line, runs of seeds       clients.c   threads that use the cluster
 *   world.c         machines, processes, their disks      resp_client.c      a Redis Cluster client
 *   faults.c        what happens to them                  final_checks.c     what must be true of it all
 *   operator.c      manual repairs                        node_preinit.c     in gomsgd: its disk and log
 *
 * The simulator's own process holds the clients, each a thread; they reach the nodes over the same
 * network as the nodes each other. */
#ifndef GM_TESTS_SIM_WORLD_H
#define GM_TESTS_SIM_WORLD_H

#include <stdbool.h>
#include <stdint.h>

#include "allowed_loss.h"
#include "base/check.h"
#include "os/disk.h"
#include "os/net.h"
#include "os/sched.h"

enum { MACHINES_MAX = 5, STANDBY_HOST = 8, CLIENT_HOST = 15 };

/* What a node's process must know before its main(). */
struct world_place {
    char disk[32], diag[32];
    bool syncs_stand_still; /* changes while it runs */
};

#define WORLD_BUCKET "bucket" /* a directory */
enum bucket_health { BUCKET_HEALTHY, BUCKET_UNRELIABLE, BUCKET_DOWN };

struct world_shared {
    enum bucket_health bucket;
    struct world_place place[SCHED_PROCS_MAX];
};

#define LEASE_NS 600000000ull /* cluster.lease */

struct machine {
    unsigned host;           /* 1 and up */
    struct disk *disk, *old; /* owned; old: a copy from an earlier day, NULL: none */
    int process;             /* 0: none */
    unsigned starts;
    int exit_status;      /* of its last process that ended by itself or was stopped, as from waitpid */
    unsigned node_id;     /* as of the last cluster_can_lose_voter */
    bool lists_all_seeds; /* no member will contact it, so it must find one itself */
    const char *seeds;    /* borrowed; NULL: those of the world */
    bool powered, paused;
    int64_t skew_ns;              /* of its wall clock */
    uint64_t may_be_fenced_until; /* its lease may be valid although the others have fenced it */
    char name[8];
};

struct world {
    uint64_t seed;
    unsigned machines;      /* there are now; others may come */
    unsigned seeds;         /* those that form the cluster */
    unsigned standby_nodes; /* from STANDBY_HOST on */
    unsigned host_offset;   /* clients number their cluster's nodes from 1; this gives the hosts */
    struct machine machine[MACHINES_MAX + 1];
    const char *program;
    const char *faults, *clients; /* names, joined by commas; NULL: drawn by the seed */
    bool features;                /* it runs the workloads of features/, which know what may be lost */
    bool healed;                  /* the faults are over */
    enum ack_level kv_ack;
    bool fsync_always;
    bool default_acks;     /* no option selects an ack level; otherwise logs use quorum */
    unsigned replicas;     /* cluster.replication_factor */
    bool sync_failed;      /* on some machine, in this run: clients may hear of it */
    bool topic_is_corrupt; /* on some machine: a consumer may receive a batch with a wrong checksum */
    bool harsh;            /* faults that not every replica was whole for */
    unsigned partitions;
    unsigned added_partitions; /* set when the workload that adds them is judged */
    unsigned deletion_grace_s; /* s3.deletion_grace */
    unsigned pace_ms;          /* the longest pause between two operations of a client */
};

extern struct world world;

/* ---- world.c: the main thread only ---- */

/* The fields that the command line sets are set. */
void world_make(void);
/* Is the name in a list like world.faults? */
bool world_listed(const char *list, const char *name);
/* Whether --clients names this workload. */
bool world_has_workload(const char *name);
bool world_has_bucket(void);
/* Creates the bucket, empty. */
void world_make_bucket(void);
void world_set_bucket_health(enum bucket_health health);
/* Whether writes at ack level quorum or above survive any power failure. */
bool world_syncs_commits(void);
void world_end(void);
/* One more machine with an empty disk, not started. */
struct machine *world_add_machine(void);
void machine_start(struct machine *m);
void machine_kill(struct machine *m);
/* The machine loses power, and with it what its disk had not got yet. */
void machine_cut_power(struct machine *m);
/* SIGTERM; false: it did not end in order within the time. */
bool machine_stop(struct machine *m, uint64_t within_ns);
void machine_pause(struct machine *m, bool paused);
/* While it runs. */
void machine_stall_syncs(struct machine *m, bool stalled);
/* While it does not run: an empty disk in place of its own, a copy for later, and that copy again. */
void machine_new_disk(struct machine *m);
void machine_keep_disk(struct machine *m);
void machine_old_disk(struct machine *m);
void world_sleep_ms(uint64_t ms);
double world_seconds(void); /* since the run began */

/* A violation: prints the seed and how to replay it, and ends the run. */
void world_fail(const char *format, ...) __attribute__((format(printf, 1, 2), noreturn));

#endif
