/* What an empty node does with what its seeds say (rule 22). Pure. Private to cluster/topology.
 *
 * A cluster forms only when every seed answers, all are empty and all have the same list and the same number of partitions; then the node with the lowest uuid founds it. An empty node that finds a member joins and never
 * forms. So does one that is called by a member: a disk that was lost must not begin a cluster of its own because cluster.seeds names nobody else. Everything else waits and says what for.
 *
 * With cluster.expected_nodes the addresses come from discovery.h, and nodes may see different ones. Every address must answer, and the founder first reserves all nodes that it sees. A node is reserved for one
 * founder at a time, so two founders whose views overlap cannot both proceed. The one with the higher uuid releases its reservations. */
#ifndef GM_CLUSTER_TOPOLOGY_FORM_PLAN_H
#define GM_CLUSTER_TOPOLOGY_FORM_PLAN_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define FORM_PROBLEM_MAX 240
#define FORM_VOTERS_MAX 5
#define FORM_RESERVATION_US 10000000

/* How many of a new cluster's first nodes vote. */
static inline unsigned form_voters(size_t nodes)
{
    return nodes >= FORM_VOTERS_MAX ? FORM_VOTERS_MAX : 3;
}

/* One address of cluster.seeds and who was found there. */
struct form_seed {
    const char *address;
    bool answered;
    uint8_t uuid[16];
    bool member;            /* belongs to a cluster */
    bool founding;          /* that cluster was founded with us, and we have not begun yet: see forming.c */
    uint8_t voters[FORM_VOTERS_MAX][16]; /* the other voters it was founded with, by uuid, when we are to be one */
    unsigned voter_count;
    uint8_t cluster_id[16]; /* of a member; also of an empty node that has promised itself to one */
    bool promised;
    uint32_t total_partitions;
    bool same_list;
    const char *resolved_from; /* the entry of cluster.seeds that has this address among others; NULL: none */
    uint8_t reserved_for[16];  /* zero: for no founder */
    bool granted;              /* it just confirmed this node's current reservation */
    char problem[FORM_PROBLEM_MAX]; /* why it did not answer, "" unknown */
};

struct form_view {
    uint8_t own_uuid[16];
    bool promised;          /* we accepted a cluster whose founding we then missed: only that one counts */
    uint8_t cluster_id[16]; /* that one */
    uint32_t total_partitions;
    const struct form_seed *seeds;
    unsigned count;
    unsigned expected_nodes; /* 0: each entry of cluster.seeds is one node */
    const char *unresolved;  /* a seed name without an address; NULL: none */
    bool settled;           /* whoever is there has had the time to answer: before that a second cluster among the seeds may be missed */
    /* A member of a cluster has called us: where it is dialled, as far as known; NULL: none did. It knows our address from a node that was here. */
    const char *caller;
    bool left_alone;        /* whoever knows our address has had the time to call */
    /* an administrator: form without these */
    bool now;
    const char *const *without;
    unsigned without_count;
};

enum form_action { FORM_WAIT, FORM_FOUND, FORM_ADOPT, FORM_JOIN, FORM_REFUSED, FORM_RESERVE };

struct form_reservation {
    uint8_t founder[16]; /* zero: none */
    uint64_t until_us;
};

/* Applies a probe from a node that wants this one reserved, or does not (any longer). */
void form_reserve(struct form_reservation *r, const uint8_t founder[16], bool wanted, uint64_t now_us);

/* ADOPT, JOIN: *ret_seed is who to ask; the number of seeds: the caller. WAIT, REFUSED: text says what for and what to do. */
enum form_action form_decide(const struct form_view *v, unsigned *ret_seed, char *text, size_t size);
/* Whether the seed belongs to the founding: answered, not left out, and the first address of its node. */
bool form_counts(const struct form_view *v, unsigned seed);

#endif
