/* The GoMsg nodes that replace the former processes. Each node is converted from the shared settings of each
 * server's first member, and from the addresses and paths of its own member. Single-threaded. */
#ifndef GM_CTL_CONVERT_CLUSTER_PLAN_H
#define GM_CTL_CONVERT_CLUSTER_PLAN_H

#include "ctl/convert/former_nodes.h"

enum { PLANNED_NODES_MAX = 64 };

struct planned_node {
    const struct former_node *from[ORIGIN_COUNT]; /* borrowed; NULL: it has no file of that server */
    const char *host;                             /* NULL on a standalone node */
    bool shares_machine;
    unsigned place; /* among the nodes of its machine */
    struct conversion result;
};

struct cluster_plan {
    struct former_nodes *formers; /* borrowed */
    struct planned_node nodes[PLANNED_NODES_MAX];
    unsigned count;
};

/* `hosts` is the value of --hosts, or NULL. */
struct cluster_plan *cluster_plan_new(struct former_nodes *f, const char *hosts);
void cluster_plan_free(struct cluster_plan *p);
/* Fills each node's result. Returns the definitions files, as convert_settings does. */
json_t *cluster_plan_convert(struct cluster_plan *p, const char *dir);

/* ---- cluster_hosts.c ---- */
void cluster_plan_place_nodes(struct cluster_plan *p, const char *hosts);
bool hosts_are_one_machine(const char *a, const char *b);

/* ---- node_conflicts.c ---- */
bool setting_is_per_node(enum origin o, const char *name);
/* Reports where the members' shared settings differ, and gives the first member what is safe for all. */
void node_conflicts_resolve(struct former_nodes *f, enum origin o);
/* Reports nodes that would use the same address, or admit different clients. */
void node_conflicts_check_results(struct cluster_plan *p);

/* ---- redis_sentinel.c ---- */
void redis_sentinel_convert(struct cluster_plan *p, struct planned_node *n);
/* For directives that have a master name, a host and a port. Returns the words after `sentinel NAME` of each, from
 * all Sentinels, followed by NULL. */
char ***redis_sentinel_directives(struct former_nodes *f, const char *name);

#endif
