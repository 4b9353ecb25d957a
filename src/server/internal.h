/* The server's parts, as its own files see them. Private to src/server. */
#ifndef GM_SERVER_INTERNAL_H
#define GM_SERVER_INTERNAL_H

#include "protocols/http/http.h"
#include "server/common/context.h"
#include "server/standby_partitions.h"
#include "server/common/spool.h"

/* The state that the subfolders do not see. */
/* cluster_options.c */
struct cluster_options {
    struct mutex lock; /* held while a view's options are adopted */
    bool had_shared_parameters; /* control worker: shared_parameters_apply at the last view */
    uint64_t process;  /* random; marks the node options that this process proposes */
    uint64_t last_number;             /* atomic: of those options */
    uint64_t adopted[CONFIG_OPTIONS]; /* under the lock: the number of each one's last value */
};

struct server_internal {
    struct connectivity *connectivity; /* owned; NULL on a standalone node */
    struct server *server;   /* borrowed */
    const struct definitions *definitions; /* borrowed; NULL: none */
    const char *config_file; /* borrowed; NULL: none */
    struct replication *replication;
    bool replicating, members_run; /* atomic: they were started */
    struct forward *forward; /* owned */
    struct http *http;
    struct tls *bus_keys[2]; /* owned; NULL on a standalone node */
    struct kv_forms forms; /* CONFIG SET changes them */
    uint32_t heeded;       /* atomic: RESP connections that are told of changes */
    struct mutex ending_lock;
    struct pmap ending_queues; /* by be64 id: their deletion is proposed */
    struct cleaner *cleaner;
    struct relays *relays;
    struct server_policies *policies;
    struct no_effect_watch *no_effect; /* owned */
    struct server_audit *audit; /* NULL: off */
    struct server_events *events; /* NULL until the node is ready */
    uint64_t recovery_us;
    int lock_fd;             /* data_dir/gomsgd.pid */
    int recovered_fd;        /* eventfd: recovery is over */
    int news_fd;             /* eventfd: the topology's phase changed */
    bool awaits_upgrade;     /* the main thread's: an older cluster wrote the data directory */
    bool cluster_known;      /* the main thread's: the logs have their cluster id */
    bool recovering, recovery_over, member_of_cluster, served;
    bool logged_ready, told_ready; /* the main thread's: systemd heard READY=1 */
    /* the control worker's: what it tells of this node's condition */
    const void *spared_nodes, *spared_table; /* spare_full_nodes; compared only */
    bool disk_full;
    bool expects_manifest; /* constant after the start */
    uint64_t unapplied, unapplied_us;
    /* ... and the settings of the topology that it followed last (cluster_options.c) */
    const void *shared_root;
    uint32_t shared_factor, shared_min_insync;
    uint64_t shared_settled_us;
    struct cluster_options options;
    struct standby_placement standby_placement;
    uint32_t databases_checked; /* atomic: the number of databases at the last hidden_databases_warn */
    uint64_t memory_there; /* what the machine or the cgroup has */
    struct sentinel_listeners *sentinel; /* owned */
    struct replica_listeners *replicas;  /* owned; NULL on a standalone node */
    struct io_timer memory_timer;
    bool told_memory; /* worker 0's: that memory is short */
};

void server_recover(struct server *s); /* begins it; once */

/* ---- cluster.c: what a node of a cluster does beside; all on the main thread unless it says otherwise ------------------------- */
bool server_has_only_copy(void *arg, uint32_t partition); /* partitions_options.only_copy */
int server_open_bus(struct server *s);
void server_set_timing(struct server *s); /* replication's, of the configuration; any thread */
void server_endpoints(struct server *s, struct topo_endpoint ret[TOPO_LISTENERS]);
char *server_bus_address(struct server *s);   /* owned; NULL: listens on every interface */
char *server_bus_advertise(const struct server *s); /* owned; NULL: neither said nor among the seeds */
struct connectivity *server_new_connectivity(struct server *s); /* NULL on a standalone node */
int server_start_cluster(struct server *s);
int server_cluster_news(struct server *s);
void server_cluster_ready(struct server *s);
void server_leave_cluster(struct server *s);
bool server_pubsub_crowded(void *arg); /* resp_options.crowded */
int server_cast_pubsub(void *arg, struct slice message); /* resp_options.cast; arg is the server */
unsigned server_list_links(void *arg, struct bus_link_info *ret, unsigned max);
/* topology_options', on the control worker; arg is the server. */
void server_cluster_phase(void *arg, enum topology_phase phase, const char *text);
void server_cluster_published(void *arg);
void server_cluster_applied(void *arg, const struct topology *state, int64_t wall_ms);
void server_cluster_leading(void *arg, bool leading, uint64_t term);

/* ---- topic_compaction_thread.c: the thread that compacts topics ---- */
struct cleaner *cleaner_start(struct server *s);
void cleaner_stop(struct cleaner *c); /* aborts a running pass; NULL is fine */

/* ---- policy_apply.c ---------------------------------------------------------------------------------------------------------- */
struct server_policies *server_policies_new(struct server *s);
void server_policies_changed(struct server_policies *p); /* on the thread that tells changes */
void server_policies_wake(struct server_policies *p);    /* the same without waiting; any thread */
void server_policies_stop(struct server_policies *p);    /* while partitions and topology are there */
void server_policies_free(struct server_policies *p);    /* when no change is told any more */
/* queues.c: opens a queue that has to expire, if this node leads it. Pinned and entered. */
void server_open_expiring(struct server *s, struct partition *p, uint64_t id);

/* ---- login_setup.c ---------------------------------------------------------------------------------------------------------- */
int server_open_logins(struct server *s);     /* says what is wrong, as the next */
int server_read_token_keys(struct server *s); /* on an error the keys stay as they were */
void server_set_logins(struct server *s);     /* of the configuration; any thread */
bool server_awaits_token_keys(void *arg, struct slice secret, uint64_t *ticket); /* an http_options.awaits_keys */
/* An http_options.may_monitor. */
enum http_access server_may_monitor(void *arg, const char *peer, bool from_loopback, struct slice user,
                                    struct slice password, bool objects);

/* ---- cluster_options.c: options that all nodes have alike ----------------------------------------------------------------------- */
void server_adopt_stored_defaults(struct server *s); /* at the start, and then on the control worker */
void server_follow_shared(struct server *s); /* on the control worker, when the view is a new one, before others look at it */
void server_share_options(struct server *s); /* before the topology starts */
/* Publishes the options of the newest view as one change. Any thread. */
void server_adopt_options(struct server *s);

/* sweep.c: moves to trash/ the logs of queues and topics that the topology does not know. After recovery, before anything can be declared. */
void server_sweep_logs(struct log_store *logs, struct topology_store *topology);
/* ERR_CORRUPT, and says why: the topology is this node's alone, and there are logs of queues or topics that it has not seen yet. In a cluster's only node: as soon as it is a member. */
int server_check_topology(struct server *s);

/* ---- audit_writer.c: writes the audit stream; on the main thread ------------------------------------------------------------ */
int server_audit_start(struct server *s); /* before there are other threads */
void server_audit_reopen(struct server *s);
void server_audit_leave(struct server *s); /* the topic gets no more: before the partitions stop */
void server_audit_stop(struct server *s);

/* ---- admin.c: the thread behind GOMSG -------------------------------------------------------------------------------- */
struct admin;
struct admin *admin_new(struct server *s);
void admin_stop(struct admin *a); /* answers what waits, joins the thread; later calls are refused */
void admin_free(struct admin *a); /* after admin_stop and workers_stop */
/* A resp_admin_submit; arg is the admin. */
void admin_submit(void *arg, struct resp_admin_call *call);

/* Whether a verb has this name in rules ("cluster.drain", "*"), or one that begins so. ret may be NULL. */
bool admin_has_verb(struct slice name, bool is_prefix, enum access_verb *ret);

/* admin_show.c */
json_t *admin_status(struct server *s, unsigned argc, const struct slice *argv, struct buf *why);
json_t *admin_partitions(struct server *s, unsigned argc, const struct slice *argv, struct buf *why);
json_t *admin_partitions_hash(struct server *s, unsigned argc, const struct slice *argv, struct buf *why);
admin_lister admin_topics, admin_queues;
json_t *admin_connections(struct server *s, unsigned argc, const struct slice *argv, struct buf *why);
json_t *admin_version(struct server *s, unsigned argc, const struct slice *argv, struct buf *why);
/* admin_cluster.c */
json_t *admin_cluster_form(struct server *s, unsigned argc, const struct slice *argv, struct buf *why);
json_t *admin_cluster_group(struct server *s, unsigned argc, const struct slice *argv, struct buf *why);
json_t *admin_cluster_status(struct server *s, unsigned argc, const struct slice *argv, struct buf *why);
json_t *admin_cluster_nodes(struct server *s, unsigned argc, const struct slice *argv, struct buf *why);
json_t *admin_cluster_partitions(struct server *s, unsigned argc, const struct slice *argv, struct buf *why);
json_t *admin_cluster_health(struct server *s, unsigned argc, const struct slice *argv, struct buf *why);
json_t *admin_cluster_events(struct server *s, unsigned argc, const struct slice *argv, struct buf *why);
json_t *admin_cluster_transfer_leader(struct server *s, unsigned argc, const struct slice *argv, struct buf *why);
json_t *admin_partitions_recover(struct server *s, unsigned argc, const struct slice *argv, struct buf *why);
json_t *admin_cluster_drain(struct server *s, unsigned argc, const struct slice *argv, struct buf *why);
json_t *admin_cluster_undrain(struct server *s, unsigned argc, const struct slice *argv, struct buf *why);
json_t *admin_cluster_remove(struct server *s, unsigned argc, const struct slice *argv, struct buf *why);
/* admin_doctor.c */
json_t *server_network_cuts(struct server *s);
uint32_t server_corrupt_replicas(struct server *s);
json_t *admin_doctor(struct server *s, unsigned argc, const struct slice *argv, struct buf *why);
/* admin_change.c */
json_t *admin_config_get(struct server *s, unsigned argc, const struct slice *argv, struct buf *why);
json_t *admin_config_set(struct server *s, unsigned argc, const struct slice *argv, struct buf *why);
json_t *admin_vhost_list(struct server *s, unsigned argc, const struct slice *argv, struct buf *why);
json_t *admin_vhost_add(struct server *s, unsigned argc, const struct slice *argv, struct buf *why);
json_t *admin_vhost_trace(struct server *s, unsigned argc, const struct slice *argv, struct buf *why);
json_t *admin_vhost_delete(struct server *s, unsigned argc, const struct slice *argv, struct buf *why);
json_t *admin_user_list(struct server *s, unsigned argc, const struct slice *argv, struct buf *why);
json_t *admin_user_add(struct server *s, unsigned argc, const struct slice *argv, struct buf *why);
json_t *admin_user_password(struct server *s, unsigned argc, const struct slice *argv, struct buf *why);
json_t *admin_user_external(struct server *s, unsigned argc, const struct slice *argv, struct buf *why);
json_t *admin_user_enable(struct server *s, unsigned argc, const struct slice *argv, struct buf *why);
json_t *admin_user_disable(struct server *s, unsigned argc, const struct slice *argv, struct buf *why);
json_t *admin_user_tags(struct server *s, unsigned argc, const struct slice *argv, struct buf *why);
json_t *admin_permission_list(struct server *s, unsigned argc, const struct slice *argv, struct buf *why);
json_t *admin_permission_set(struct server *s, unsigned argc, const struct slice *argv, struct buf *why);
json_t *admin_permission_clear(struct server *s, unsigned argc, const struct slice *argv, struct buf *why);
json_t *admin_user_delete(struct server *s, unsigned argc, const struct slice *argv, struct buf *why);
json_t *admin_shutdown(struct server *s, unsigned argc, const struct slice *argv, struct buf *why);
json_t *admin_snapshot(struct server *s, unsigned argc, const struct slice *argv, struct buf *why);

/* ---- change.c: what a change of the topology means for the engines ------------------------------------------------------- */
void server_topology_changed(void *arg, const struct topology_change *change); /* a topology_options.changed; arg is the server */

/* A partitions_options.queue_ended: proposes the queue's deletion. Under the partition's lock. */
void server_queue_ended(void *arg, uint64_t queue_id, uint32_t partition);
/* A partitions_options.end_hold_epoch. */
bool server_end_hold_epoch(void *arg, uint64_t queue_id, uint32_t hold_epoch);
/* A partitions_options.queue_claims. */
void server_queue_letters(void *arg, uint32_t partition, uint64_t queue_id, uint64_t opened, bool exclusive);
bool server_ask_claims(void *arg, uint32_t partition, uint64_t queue_id, uint64_t opened);
/* Before AMQP opens. On the main thread. */
void server_open_expiring_queues(struct server *s);
/* This node began to lead a partition: those of it, in the background. Any thread. */
void server_leads(struct server *s, uint32_t partition);

/* ---- tls_certificates.c ---------------------------------------------------------------------------------------------------------------- */
int server_open_tls(struct server *s);
void server_reload_tls(struct server *s);
void server_register_tls_gauges(struct server *s);

/* ---- gauges.c ------------------------------------------------------------------------------------------------------------- */
void server_register_gauges(struct server *s);

#endif
