/* The configuration: one struct of plain fields, generated from options.def.
 *
 * A value comes from the default, the YAML file, the environment, `--section.name=value` or, for options that allow it, from a
 * change while running; the last wins. Everything wrong is told at once, each with file:line (or "command
 * line"), the option and what would be right; a file with an error is refused whole.
 *
 * Threads. config_load, _check, _print, _free: one thread, before or after everything else. While running,
 * fields of START options never change: read them plainly. Fields of RELOAD options are numbers, which change.h
 * changes with atomic stores: read them with CONFIG_GET(cfg, field). */
#ifndef GM_CONFIG_CONFIG_H
#define GM_CONFIG_CONFIG_H

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/slice.h"

struct config_list {
    char **items; /* owned, NULL when empty */
    unsigned count;
};

/* The words of ENUM options, in the order of options.def. */
enum config_debug_command { CONFIG_DEBUG_NO, CONFIG_DEBUG_LOCAL, CONFIG_DEBUG_YES };
enum config_kv_ack { CONFIG_ACK_NONE, CONFIG_ACK_LEADER, CONFIG_ACK_QUORUM, CONFIG_ACK_SYNCED, CONFIG_ACK_AUTO };
enum config_log_ack_level { CONFIG_LOG_ACK_AUTO, CONFIG_LOG_ACK_QUORUM, CONFIG_LOG_ACK_SYNCED };
enum config_kv_persistence { CONFIG_PERSISTENCE_LOG, CONFIG_PERSISTENCE_NONE };
enum config_resp_mode { CONFIG_RESP_CLUSTER, CONFIG_RESP_PRIMARY, CONFIG_RESP_AUTO };
enum config_log_fsync { CONFIG_FSYNC_INTERVAL, CONFIG_FSYNC_ALWAYS, CONFIG_FSYNC_NEVER };
enum config_client_certificates { CONFIG_CLIENT_CERTIFICATES_NONE, CONFIG_CLIENT_CERTIFICATES_OPTIONAL, CONFIG_CLIENT_CERTIFICATES_REQUIRED };
enum config_tls_version { CONFIG_TLS_1_2, CONFIG_TLS_1_3 };
enum config_bus_tls { CONFIG_BUS_TLS_OFF, CONFIG_BUS_TLS_OPTIONAL, CONFIG_BUS_TLS_REQUIRED };
enum config_requeue_order { CONFIG_REQUEUE_AUTO, CONFIG_REQUEUE_REQUEUED, CONFIG_REQUEUE_PUBLISHED };
enum config_rebalance_by { CONFIG_REBALANCE_AUTO, CONFIG_REBALANCE_COUNT, CONFIG_REBALANCE_LOAD };
enum config_allow_everyone { CONFIG_ALLOW_EVERYONE_FALSE, CONFIG_ALLOW_EVERYONE_TRUE, CONFIG_ALLOW_EVERYONE_AUTO };
enum config_trust_loopback { CONFIG_TRUST_FALSE, CONFIG_TRUST_TRUE, CONFIG_TRUST_AUTO };
enum config_guest { CONFIG_GUEST_LOCAL, CONFIG_GUEST_OPEN };

#define CONFIG_FIELD_BOOL(s, n) int64_t s##_##n;
#define CONFIG_FIELD_INT(s, n) int64_t s##_##n;
#define CONFIG_FIELD_FLOAT(s, n) double s##_##n;
#define CONFIG_FIELD_BYTES(s, n) int64_t s##_##n;
#define CONFIG_FIELD_MS(s, n) int64_t s##_##n##_ms;
#define CONFIG_FIELD_US(s, n) int64_t s##_##n##_us;
#define CONFIG_FIELD_STRING(s, n) char *s##_##n;
#define CONFIG_FIELD_PATH(s, n) char *s##_##n;
#define CONFIG_FIELD_SECRET(s, n) char *s##_##n;
#define CONFIG_FIELD_LIST(s, n) struct config_list s##_##n;
#define CONFIG_FIELD_LISTEN(s, n) struct config_list s##_##n;
#define CONFIG_FIELD_ADVERTISE(s, n) char *s##_##n;
#define CONFIG_FIELD_DATABASES(s, n) int64_t s##_##n;
#define CONFIG_FIELD_ENUM_(s, n) int64_t s##_##n;
/* ENUM("words") pastes to CONFIG_FIELD_ENUM("words"), which gives the macro that takes the names. */
#define CONFIG_FIELD_ENUM(words) CONFIG_FIELD_ENUM_

enum {
#define OPTION(section, name, ...) CONFIG_INDEX_##section##_##name,
#include "config/options.def"
#undef OPTION
    CONFIG_OPTIONS
};

struct config_cluster;
struct config_source;

struct config {
#define OPTION(section, name, type, def, min, max, when, help) CONFIG_FIELD_##type(section, name)
#include "config/options.def"
#undef OPTION
    int64_t kv_ack_setting;        /* kv.ack as set; kv_ack is the level in effect, and never CONFIG_ACK_AUTO */
    struct config_source *sources; /* owned: where each value came from */
    const char *own_seed;          /* of cluster_seeds: an address of this machine; NULL: none is known */
    void (*changed)(void *arg);    /* config_on_change */
    void *changed_arg;
    const struct config_cluster *cluster; /* borrowed: config_on_share; NULL on a standalone node */
    void *cluster_arg;
};

#define CONFIG_GET(cfg, field) __atomic_load_n(&(cfg)->field, __ATOMIC_RELAXED)

/* These two include what security.development implies. */
static inline bool config_allows_unauthenticated(const struct config *cfg)
{
    return cfg->security_development != 0 || CONFIG_GET(cfg, security_allow_unauthenticated) != 0;
}
static inline bool config_guest_is_open(const struct config *cfg)
{
    return cfg->security_development != 0 || cfg->security_guest == CONFIG_GUEST_OPEN;
}

/* Whether topics, queues and coordinators use ack level synced unless they set their own level. */
static inline bool config_logs_ack_synced(const struct config *cfg)
{
    int64_t level = CONFIG_GET(cfg, log_ack_level);

    if (level == CONFIG_LOG_ACK_AUTO)
        return CONFIG_GET(cfg, log_fsync) != CONFIG_FSYNC_NEVER;
    return level == CONFIG_LOG_ACK_SYNCED;
}

/* `file` NULL: no file. argv[0..argc) are the arguments to take, all of the form --section.name=value. 0, or
 * ERR_INVALID (ERR_NOT_FOUND, ERR_ACCESS… when the file cannot be read) with lines of text in errors. */
int config_load(const char *file, int argc, char **argv, struct config **ret, struct buf *errors);
/* From text instead of a file, and without the environment; `name` stands in messages. */
int config_load_text(const char *name, const char *text, size_t len, int argc, char **argv,
                     struct config **ret, struct buf *errors);
void config_free(struct config *cfg);

/* What is allowed but hardly meant: options of a cluster set on a node that runs alone, a secret that all can
 * read. A line each, "where: what". */
void config_notes(const struct config *cfg, struct buf *out);

/* The effective values as YAML that config_load reads back, each under its help; secrets are left out. With
 * `defaults`, the defaults instead: the text of conf/gomsg.yaml. */
void config_print(const struct config *cfg, bool defaults, struct buf *out);

/* ---- one option, by its name "section.name" ---- */

struct config_option {
    const char *section, *name;
    const char *type;  /* "bool", "int", "number", "bytes", "duration", "string", "path", "secret", "list",
                          "addresses", "address", "word", "settings" */
    const char *words; /* of a word option: "none leader quorum" */
    const char *def, *help;
    bool reloadable;
    bool cluster_only; /* without effect while the node runs alone */
    bool shared;       /* one value for all nodes of a cluster */
};
unsigned config_option_count(void);
/* The value in an argument of the form --section.name=value if the option is a secret, or else NULL. */
char *config_secret_in_argument(char *argument);
/* The options in the order of the table. */
void config_option_at(unsigned index, struct config_option *ret);

/* The value as it would stand in the file, without quotes; secrets give "(hidden)". ERR_NOT_FOUND. */
int config_get(const struct config *cfg, const char *name, struct buf *out);
/* Whether somebody set it: it is not the default that a cluster merely stored at its founding. */
bool config_is_set(const struct config *cfg, const char *name);
/* Whether config_set proposes the option to the cluster; false for an unknown name. */
bool config_is_shared(const struct config *cfg, const char *name);
/* Where it came from: "default", "FILE:LINE", "environment VARIABLE", "derived", "command line", "runtime", "cluster", "upgrade". */
int config_get_source(const struct config *cfg, const char *name, struct buf *out);
/* Writes into `file` the options that were changed while running, but for the cluster's, and `value` for the
 * option `name`. Its other lines stay. 0, or ERR_* with the reason in errors. Any thread that may block. */
int config_rewrite(const struct config *cfg, const char *file, const char *name, const char *value,
                   struct buf *errors);
/* This node's own value of a numeric option, even if the cluster's is in force. */
void config_get_own(const struct config *cfg, const char *name, struct buf *out);
/* Whether this node's file or command line says otherwise than `cluster`, a valid value: its own, and where it stands. */
bool config_own_differs(const struct config *cfg, const char *name, const char *cluster, struct buf *value, struct buf *where);
/* The same for the cluster's value that is in force. */
bool config_differs(const struct config *cfg, const char *name, struct buf *value, struct buf *where);

#endif
