/* What the subfolders of src/server receive from the server: its components, and callbacks for the few
 * operations of the top folder that they need. server.c fills it in and owns the components. */
#ifndef GM_SERVER_COMMON_CONTEXT_H
#define GM_SERVER_COMMON_CONTEXT_H

#include <jansson.h>

#include "cluster/bus/bus.h"
#include "cluster/login/login.h"
#include "cluster/topology/topology.h"
#include "config/config.h"
#include "io/listener.h"
#include "log/log.h"
#include "partition/partition.h"
#include "protocols/resp/admin.h"
#include "server/common/engine_budgets.h"
#include "stream/stream.h"

#define SERVER_LISTENERS_MAX 192

struct groups_partition;

enum server_state { SERVER_STARTING, SERVER_RECOVERING, SERVER_READY, SERVER_STOPPING };

struct server_listener {
    struct listener *listener; /* owned */
    const char *protocol;      /* "resp", "kafka", "amqp", "ctl" */
    bool tls;
};

/* Runs a subcommand and may block. Returns the result (owned), or NULL with the error text in `why`. */
typedef json_t *admin_handler(struct server *s, unsigned argc, const struct slice *argv, struct buf *why);

/* Any thread; the handlers may block. See also server/internal.h. */
struct server_ops {
    bool (*is_ready)(struct server *s, const char **ret_state); /* as /readyz reports it */
    const char *(*state_text)(const struct server *s);
    bool (*has_subcommand)(struct slice name, bool is_prefix, enum access_verb *ret);
    void (*submit)(void *admin, struct resp_admin_call *call);
    admin_handler *cluster_health, *cluster_remove, *user_delete;
    json_t *(*network_cuts)(struct server *s); /* pairs of node ids, from and to */
    uint32_t (*corrupt_replicas)(struct server *s);
    bool (*is_consumed)(struct server *s, const struct groups_partition *p, uint64_t until_us);
};

struct server {
    const struct server_ops *ops;
    struct config *config; /* borrowed */
    struct workers *workers;
    struct bus *bus;       /* NULL on a standalone node */
    struct member *member; /* NULL on a standalone node */
    struct topology_store *topology;
    struct logins *logins;
    struct log_store *logs;
    struct partitions *partitions;
    struct stream_table *streams;
    struct tls *tls; /* NULL: the node has no certificate */
    struct resp_front *resp;
    struct kafka_front *kafka;
    struct amqp_front *amqp;
    struct server_listener listeners[SERVER_LISTENERS_MAX];
    unsigned listener_count; /* atomic: grows while the node serves */
    uint16_t http_ports[2];  /* plain and TLS; 0: none */
    enum server_state state; /* atomic */
    uint32_t recovered;      /* atomic: the number of recovered partitions */
    bool uses_passwords;     /* atomic; see server/loopback_trust.h */
    uint64_t started_us;
    struct server_budgets budgets;
    /* Each of these is opaque outside its own module. */
    struct server_internal *internal;
    struct admin *admin;
    struct policy_cache *policy_cache; /* atomic; NULL while a request uses it */
    struct captures *captures;         /* atomic */
    struct findings *findings;
    struct layout *layout;
    struct links *links; /* NULL without cluster.link_listen */
    struct monitor *monitor;
    struct node_queries *queries;
    struct pops *pops;
    struct search_service *search;
    struct shovels *shovels;
    struct sinks *sinks;
    struct splits *splits;
    struct topic_mover *topic_mover;
    struct tiering *tiering;
};

/* Any thread. */
bool server_is_clustered(const struct server *s);
bool server_has_majority(const struct server *s); /* the node has a lease, or is standalone */
/* partitions_view_is_current, after a wait: a change waits as long as its proposal would, and a read waits briefly
 * for a node's first lease. Not on a worker. */
bool server_await_current_view(const struct server *s, bool for_change);
enum loopback_trust server_loopback_trust(const struct server *s);
bool server_trusts_http_loopback(const struct server *s);
uint32_t server_connections(struct server *s, const char *protocol);
bool admin_rate_arg(struct slice arg, int64_t *ret, struct buf *why); /* bytes per second; 0: off */

/* ---- json.c ---- */
json_t *admin_json_slice(struct slice s); /* a JSON string; bytes that are not UTF-8 become U+FFFD */
/* For json_dump_callback: appends to the struct buf at `arg`. */
int admin_json_write(const char *text, size_t len, void *arg);
struct slice api_slice(const json_t *string); /* data NULL: it is not a string */

#endif
