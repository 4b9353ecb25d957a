/* The input of `config convert`: the server processes that its files describe.
 *
 * 1. input_files.c reads each file, and joins those of one process.
 * 2. redis_roles.c tells replicas and Sentinels from unrelated Redis servers.
 * 3. cluster_plan.h turns the processes into one GoMsg node, or several.
 *
 * Single-threaded. */
#ifndef GM_CTL_CONVERT_FORMER_NODES_H
#define GM_CTL_CONVERT_FORMER_NODES_H

#include "ctl/convert/text_file.h"

#define REPLICAOF "replicaof slaveof"

enum { FORMER_NODES_MAX = 100 };

/* What the command line says about a file. */
struct file_claim {
    enum { CLAIM_NONE, CLAIM_OVERRIDE, CLAIM_NODE, CLAIM_DATABASE } kind;
    int database;
    const char *port; /* or NULL */
};

enum former_role {
    FORMER_MEMBER, /* becomes a GoMsg node */
    FORMER_SENTINEL,
    FORMER_DATABASE, /* an unrelated Redis server */
    FORMER_UNUSED,
};

struct former_node {
    struct conversion own; /* its settings and users */
    enum origin origin;
    const char *path; /* of its first file */
    struct file_claim claim;
    bool is_attachment; /* users or plugins, which are not a server by themselves */
    bool has_attachment;
    unsigned format; /* of input_files.c */
    enum former_role role;
    struct former_node *master; /* borrowed; of a Redis replica whose master has a file */
    const char *host;           /* NULL: unknown */
    int database;               /* of FORMER_DATABASE */
};

struct former_nodes {
    struct conversion *report;                 /* borrowed; gets all findings */
    struct former_node *all[FORMER_NODES_MAX]; /* owned, in the order of the files */
    unsigned count;
    /* Borrowed, or NULL: the member whose settings apply to all nodes. */
    struct former_node *first[ORIGIN_COUNT];
};

void former_nodes_fini(struct former_nodes *f);
/* Returns the process after `previous` (NULL: the first) with that origin and role, or NULL. */
struct former_node *former_next(const struct former_nodes *f, const struct former_node *previous,
                                enum origin o, enum former_role role);
#define FORMER_EACH(n, f, o, role)                                                                           \
    for (struct former_node *n = former_next(f, NULL, o, role); n != NULL; n = former_next(f, n, o, role))

/* The setting that is in effect, or NULL. */
const struct setting *former_setting(const struct former_node *n, const char *patterns);
const char *former_value(const struct former_node *n, const char *patterns, const char *fallback);
bool host_is_loopback(const char *host);
bool host_is_wildcard(const char *host);

/* ---- input_files.c ---- */
void input_read_file(struct former_nodes *f, const char *path, struct file_claim claim);
void input_join_files(struct former_nodes *f); /* after the last file */

/* ---- redis_roles.c ---- */
void redis_roles_assign(struct former_nodes *f);
/* Whether `later` describes another process than `earlier`, rather than more of its settings. */
bool former_redis_is_another(const struct former_node *earlier, const struct former_node *later);
bool former_redis_is_replica(const struct former_node *n);
bool former_redis_is_sharded(const struct former_node *n);
bool former_redis_evicts(const struct former_node *n);
const char *former_redis_port(const struct former_node *n); /* the TLS port if it has no other */
bool former_redis_has_port(const struct former_node *n, const char *port);
/* The host and port after replicaof, or NULL. */
char **former_redis_master_address(struct conversion *c, const struct former_node *n);
const char *former_redis_own_host(struct conversion *c, const struct former_node *n); /* or NULL */

#endif
