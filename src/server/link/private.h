/* Payloads between the clusters, after the cluster ids:
 *
 *                    request                                response
 *   STATUS           -                                      struct peer_status; see link_put_status
 *   ATTACH           lslice name | lslice addresses         -
 *   POINT            be64 previous point | lslice addresses | be32 level | be64 history
 *                                                           be64 point | u8 flags | lslice addresses |
 *                                                           be64 history | a patch
 *   DEMOTE           -                                      -
 *   PROMOTION_POINT  -                                      link_end pairs
 *
 * Functions that take `why` may block, and describe their errors there. */
#ifndef GM_SERVER_LINK_PRIVATE_H
#define GM_SERVER_LINK_PRIVATE_H

#include "base/clock.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/service_thread.h"
#include "cluster/replicate/link.h"
#include "cluster/topology/image.h"
#include "cluster/wan/client.h"
#include "cluster/wan/server.h"
#include "server/link/link.h"

enum point_flag {
    POINT_WHOLE = 1,   /* the patch applies to an empty image */
    POINT_FINAL = 2,   /* the source is demoted */
    POINT_HISTORY = 4, /* the response has the history; always set */
};

/* A link's `problem`; status.c adds the advice. */
#define LINK_ROLLED_BACK "the source was rolled back to older disks"
#define LINK_FOREIGN "another cluster answers at the peer's address"

/* Of turning a promotion into a drill. */
#define LINK_DRILL_LOSS "deletes nothing, but ending the drill loses the messages that its shovels have taken"

/* An image with the log positions of one recovery point. */
struct recovery_point {
    uint64_t id; /* 0: none */
    struct buf image;
};

struct links {
    struct server *server;
    struct replication *replication; /* atomic; NULL until the node serves */
    struct worker *worker;
    struct bus *bus;
    struct tls *tls;           /* owned */
    struct listener *listener; /* owned */
    uint16_t port;
    struct wan_server wan;
    _Atomic unsigned good_address; /* of the peer: the one that last answered a status request */
    bool stopping;                 /* atomic */
    unsigned running;              /* atomic: requests of nodes that still use the bus */
    _Atomic uint64_t lost_history; /* the peer's, when a rollback was last confirmed */

    struct mutex lock;
    pthread_cond_t finished;               /* a blocking request */
    struct list requests GUARDED_BY(lock); /* of the peer, for `serving` */

    struct {            /* the worker's */
        uint64_t point; /* 0: not paused */
        struct buf partitions;
        struct io_timer timer;
    } pause;

    struct service_thread serving;
    struct { /* that thread's */
        struct recovery_point last;
        struct buf definitions;
        uint64_t definitions_index, next_us;
        uint64_t history_us; /* when the history was last raised */
        bool history_is_due;
        bool has_offline_topics; /* the last point had */
        uint32_t pause_ms;
    } source;

    struct service_thread following;
    struct { /* that thread's */
        struct wan_client *peer;
        struct recovery_point next;
        struct buf stored; /* the image of this cluster at `stored_version` */
        uint64_t stored_version, updated_us;
        unsigned points_with_gaps; /* in a row */
        uint64_t leaderless_us;    /* since when `leaderless` partitions have had no leader */
        uint32_t leaderless;
    } standby;

    struct { /* the same thread's, on the source's controller */
        uint64_t next_us;
        bool failed;
        _Atomic bool active;
        _Atomic int64_t point_ms; /* the standby's last known recovery point, on our clock; 0: none */
        _Atomic uint64_t lag_bytes;
    } probe;

    struct {
        _Atomic uint64_t cleared_until_us;
        struct io_timer timer; /* the worker's */
        uint64_t next_us;      /* the thread `following` */
    } consumers;
};

/* ---- link.c ---- */

__attribute__((format(printf, 3, 4))) int link_fail(struct buf *why, int err, const char *format, ...);
bool links_sleep_ms(struct links *l, uint64_t ms); /* false: the node is stopping */
bool links_are_available(struct links *l);         /* the node is ready, and its topology is current */
uint64_t link_random_id(void);
void link_copy_text(char *to, size_t size, struct slice text); /* truncates */

uint64_t link_topology_index(struct server *s);
void link_read(struct server *s, struct cluster_link *ret);
/* Stores `next` and increments its version. ERR_MISMATCH: the state has changed since it was read. */
int link_update(struct server *s, struct cluster_link *next, struct slice patch, struct buf *why);
/* Repeats read, `edit` and update until no other update interferes. ERR_MISMATCH: the role is not `role`. */
int link_edit(struct server *s, enum link_role role, void (*edit)(struct cluster_link *, const void *),
              const void *arg, struct buf *why);
/* For a history that seems lower than the peer's. False: this node's view may only be stale. */
bool link_confirm_rollback(struct links *l, uint64_t peer_history);
/* For subcommands: links must be enabled, and the link must have this name. */
int link_find(struct server *s, struct slice name, struct cluster_link *ret, struct buf *why);
void link_put_own_addresses(struct server *s, struct buf *out); /* an lslice */

/* ---- peer.c ---- */

struct peer_status {
    uint8_t id[16];
    uint32_t level, formed_partitions;
    int64_t lag_ms; /* -1: no recovery point */
    bool is_linked; /* to this cluster */
    struct cluster_link link;
};

/* `link` must have been read after `peer`, because a source's history keeps rising. */
static inline bool link_was_rolled_back(const struct cluster_link *link, const struct peer_status *peer)
{
    return peer->is_linked && link->history < peer->link.history &&
           (peer->link.role > LINK_DEMOTED || peer->link.drill);
}

struct peer_request {
    enum wan_type type;
    struct slice payload;
    uint64_t timeout_ms;        /* 0: a default for small messages */
    struct wan_client **client; /* keeps the connection for the next request; may be NULL */
};

/* `response` may be NULL. */
int link_call_peer(struct links *l, const struct cluster_link *link, struct peer_request q,
                   struct buf *response, struct buf *why);
void link_disconnect(struct links *l, struct wan_client **client);
/* ERR_LEVEL: the other cluster responded, but its feature level is too low for a link. */
int link_peer_status(struct links *l, const struct cluster_link *link, uint64_t timeout_ms,
                     struct peer_status *ret, struct buf *why);
void link_put_status(struct server *s, struct buf *out);
/* Appends a patch that replaces the stored recovery point with the one at which the peer was promoted. */
int link_adopt_promotion_point(struct links *l, const struct cluster_link *link, struct buf *point,
                               struct buf *patch, struct buf *why);

/* ---- serve_peer.c ---- */

void link_serve_peer(struct wan_server *wan, const struct wan_request *q, struct slice payload);
service_step_fn link_serve_queued;
void link_drop_queued(struct links *l);

/* ---- nodes.c, serve_nodes.c ----
 *
 *   BUS_LINK_PAUSE   u8 pause_step | u8 role | be64 point | be32 time limit in ms
 *   BUS_LINK_QUERY   u8 link_query_kind | u8 role | be64 point | link_end pairs
 *                    response: be64 topology index before | be64 after | u8 unreachable | u8 gaps |
 *                    be64 missing bytes | lslice problem | lslice ready | result */

enum pause_step { PAUSE_BEGIN, PAUSE_MARK, PAUSE_END };

struct node_answers {
    bool complete;           /* every partition is ready on its leader, or for LINK_CHECK_* on every node */
    bool complete_where_led; /* the same, without the partitions that have no leader */
    unsigned answered;       /* nodes */
    bool unreachable;
    uint8_t gaps;
    uint64_t missing_bytes;
    uint64_t oldest_index, newest_index; /* of the topologies that the nodes used */
    char problem[LINK_PROBLEM_SIZE];
    struct buf result; /* sorted; owned */
};

/* Replaces *answers, which is zero at first. */
void link_query_nodes(struct links *l, const struct link_query *q, struct node_answers *answers);
/* Has all leaders mark their end offsets during one common pause. */
int link_mark_point(struct links *l, enum link_role role, uint64_t point, uint32_t pause_ms, struct buf *why);

void link_serve_nodes(struct links *l); /* registers the handlers */
void link_end_pause(struct links *l);   /* on the worker */

/* ---- hold_consumers.c ---- */

void link_start_clearance(struct worker *w, void *links);
void link_clear_node(struct links *l);
bool link_node_is_cleared(struct links *l);
void link_judge_peer(struct links *l, const struct peer_status *peer); /* holds or clears; may block */
void link_check_clearance(struct links *l); /* periodically, on the thread `following` of every node */

void link_ask_peer(struct links *l); /* judges the other cluster if this one is a source; may block */

/* ---- replaced.c; all may block ---- */

/* Also if it is replaced. */
static inline bool link_has_source_data(const struct cluster_link *link)
{
    return link->role == LINK_SOURCE || link_is_replaced(link);
}

/* Stops or resumes writes. `link` was read after `peer`. */
int link_follow_promotion(struct server *s, struct cluster_link *link, const struct peer_status *peer);
/* An administrator makes a replaced source accept writes again. */
int link_override_promotion(struct server *s, struct buf *why);
/* A new standby may have been promoted in an earlier link. */
void link_tolerate_generation(struct server *s, struct cluster_link *link, uint32_t generation);

/* ---- offline_topics.c ---- */

/* Completes the ends of the partitions that have a leader. False: the point cannot do without the others. */
bool link_mark_offline_partitions(struct server *s, struct buf *ends);
/* Appends the patch between two images, which keeps the stored positions of offline topics. */
void link_diff_points(struct slice stored, struct slice next, struct buf *out);

/* ---- repair.c ---- */

uint32_t link_count_leaderless(struct server *s);
/* Gives every partition without a leader one, and loses what only its absent replicas have. */
void link_replace_lost_partitions(struct server *s);
/* On the controller: does that after cluster.replace_after, if the source can supply the data. */
void link_repair(struct links *l, const struct cluster_link *link);

/* ---- take_point.c, follow.c, status.c ---- */

int link_take_point(struct links *l, enum link_role role, struct recovery_point *ret, struct buf *why);
uint64_t link_follow(struct links *l); /* on the controller; returns the time of the next call */
void link_stop_following(struct links *l);
void link_probe_standby(struct links *l, bool is_controller);
int64_t link_lag_ms(const struct cluster_link *link); /* -1: no recovery point */
const char *link_role_name(enum link_role role);

#endif
