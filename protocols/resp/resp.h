/* The RESP front end: what the server gives it and gets from it.
 *
 * Life cycle: resp_front_new before workers_start (listeners are opened with resp_front_ops or
 * resp_front_ctl_ops and the front as their `arg`); commands are answered -LOADING until partitions_ready;
 * resp_front_free after workers_stop. */
#ifndef GM_RESP_H
#define GM_RESP_H

#include <stdbool.h>
#include <stdint.h>

#include "base/slice.h"
#include "cluster/bus/bus.h"
#include "io/conn.h"
#include "kv/kv.h"
#include "protocols/resp/admin.h"

struct config;
struct log_store;
struct logins;
struct replication;
struct search_service;
struct topology_store;
struct partition_guard;
struct partitions;
struct pop_outcomes;
struct workers;
struct resp_front;

/* Redis' version whose behaviour this follows; clients switch features on by it. */
#define RESP_REDIS_VERSION "7.4.1"

struct resp_options {
    struct workers *workers;
    struct partitions *partitions;
    struct log_store *store;
    struct config *config; /* NULL: the defaults (tests) */
    const char *config_file; /* for CONFIG REWRITE, borrowed for ever; NULL: there is none */
    const char *run_id;    /* 40 hex digits, borrowed for ever; NULL: made up at random */
    uint16_t tcp_port;     /* shown by INFO and CLUSTER-aware clients; 0 until known: resp_front_set_port */
    uint16_t tls_port;     /* 0: none */
    resp_admin_submit *admin; /* GOMSG; NULL: unknown command */
    void *admin_arg;
    struct logins *logins; /* borrowed */
    struct search_service *search; /* borrowed; NULL in tests */
    /* Cluster mode (cluster_mode): clients are sent to the leaders that `topology` names. */
    bool cluster_mode;
    struct topology_store *topology; /* borrowed; NULL without cluster mode */
    /* Sends a published message to every other node, which gives it to resp_front_receive there. Any worker. ERR_TOO_LARGE: to none. */
    int (*cast)(void *arg, struct slice message);
    /* Some node does not keep up with what is published: a client that publishes more waits, for a second at most. Any worker; NULL: never. */
    bool (*crowded)(void *arg);
    void *cast_arg;
    struct kv_forms *forms; /* what CONFIG SET changes of the keyspaces (kv_options.shared); NULL: the front has its own, which nothing follows */
    uint32_t *heeded;       /* counts who wants to hear of every change (kv_options.heeded); NULL: the front has its own, which no keyspace looks at */
    /* Connections that were refused since there were too many; any thread. NULL: not told. */
    uint64_t (*refused)(void *arg);
    void *refused_arg;
    /* The connections to other nodes (bus_links), for CLUSTER LINKS; NULL: none. Any worker. */
    unsigned (*links)(void *arg, struct bus_link_info *ret, unsigned max);
    void *links_arg;
    struct pop_outcomes *pop_outcomes; /* borrowed; NULL: pops are not recorded (pop_replies.h) */
    /* A recorded pop of this partition has got its final outcome. Any worker. */
    void (*pop_ended)(void *arg, uint32_t partition);
    void *pop_ended_arg;
};

/* 0 or ERR_*. *options is copied. */
int resp_front_new(const struct resp_options *options, struct resp_front **ret);
/* Takes over the option resp.parameters; before workers_start. ERR_INVALID: diagnostics say what is wrong. */
int resp_front_configure(struct resp_front *f);
void resp_front_set_port(struct resp_front *f, bool tls, uint16_t port); /* before workers_start */
void resp_front_set_replication(struct resp_front *f, struct replication *r); /* cluster mode: before partitions are ready */
/* A message published on another node (what `cast` was given there). Any worker. ERR_MALFORMED. */
int resp_front_receive(struct resp_front *f, struct slice message);
/* partitions_options.left. */
void resp_front_left(struct resp_front *f, struct partition_guard *guards, uint32_t n, bool appended);
/* A key has expired, or is evicted, and is being removed; under its partition's lock. Any thread. */
void resp_front_lapsed(struct resp_front *f, uint32_t db, struct slice key, enum kv_lapse how);
/* A key has changed in any way, or with data NULL a whole database; while somebody heeds it. The same. */
void resp_front_changed(struct resp_front *f, uint32_t db, struct slice key, bool lapsed);
/* A command has made a key; while somebody wants to know (kv_forms.tell_created). The same. */
void resp_front_created(struct resp_front *f, uint32_t db, struct slice key);
/* FT.DROPINDEX has deleted a key. The same. */
void resp_front_deleted(struct resp_front *f, const struct kv_ctx *kv, struct slice key);
/* kv_options.replicated. The same. */
void resp_front_replicated(struct resp_front *f, uint32_t db, struct slice key, char class_letter, struct slice event);
/* A snapshot of every partition, which LASTSAVE and INFO tell of; done(arg, err) on a background thread. Any thread. */
void resp_front_save(struct resp_front *f, void (*done)(void *arg, int err), void *arg);
/* This node stopped leading a partition or holds it no more: who is blocked there is sent on, shard channels end
 * where no replica is left. Any thread. */
void resp_front_role_changed(struct resp_front *f, uint32_t partition);
/* Only the part that concerns blocked clients and shard channels, for a follower that has lost slots. */
void resp_front_recheck_clients(struct resp_front *f, uint32_t partition);
/* This node started to lead a partition. Any thread. */
void resp_front_became_leader(struct resp_front *f, uint32_t partition);
/* Users of the topology changed: returns when all workers go by it, or after a second. `known`: the view is as new as
 * this start, which a node of a cluster has to be told once. Not on a worker; while they run. */
void resp_front_users_changed(struct resp_front *f, bool known);
/* A setting of the topology has changed, or all of them were received: SWAPDB's order of databases is one. Any
 * thread. */
void resp_front_settings_changed(struct resp_front *f);
/* A sweep of expired keys took so long, for LATENCY. Any thread. */
void resp_front_swept(struct resp_front *f, uint64_t us);
/* The node ends: DEBUG SLEEP does too, and a script that runs long; one that has written ends the process.
 * Any thread; f may be NULL. */
void resp_front_stop(struct resp_front *f);
/* After workers_stop. */
void resp_front_free(struct resp_front *f);

/* What a listener needs, with the front as its `arg`; live as long as the front. */
const struct conn_ops *resp_front_ops(const struct resp_front *f);     /* clients */
const struct conn_ops *resp_front_ctl_ops(const struct resp_front *f); /* ctl.sock: trusted */

/* "-ERR max number of clients reached\r\n", for the listener. */
extern const char resp_refuse_text[];

#endif
