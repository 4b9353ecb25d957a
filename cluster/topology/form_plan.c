#include "cluster/topology/form_plan.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

static void say(char *text, size_t size, const char *fmt, ...) __attribute__((format(printf, 3, 4)));
static void say(char *text, size_t size, const char *fmt, ...)
{
    size_t at = strlen(text);
    va_list ap;

    va_start(ap, fmt);
    if (at < size)
        vsnprintf(text + at, size - at, fmt, ap);
    va_end(ap);
}

static const uint8_t nobody[16];

static bool same_node(const struct form_seed *a, const struct form_seed *b)
{
    return memcmp(a->uuid, b->uuid, 16) == 0;
}

/* A node with other seeds that contacted this one, probably at a reused address. */
static bool is_stranger(const struct form_view *v, const struct form_seed *s)
{
    return v->expected_nodes != 0 && s->resolved_from == NULL && s->answered && !s->same_list;
}

/* Nodes may listen on only one of IPv4 and IPv6 although their name has both. */
static bool family_is_unused(const struct form_view *v, const struct form_seed *s)
{
    bool any = false;

    for (const struct form_seed *o = v->seeds; o < v->seeds + v->count; o++) {
        if (!o->answered || o->resolved_from != s->resolved_from)
            continue;
        if ((o->address[0] == '[') == (s->address[0] == '['))
            return false;
        any = true;
    }
    return any;
}

/* Whether one of a name's addresses has to answer. In a list of nodes, one address of each name suffices. */
static bool must_answer(const struct form_view *v, const struct form_seed *s)
{
    bool lists_nodes = v->expected_nodes == 0 && v->count > 1 && v->seeds[1].resolved_from == NULL;

    return !lists_nodes && !family_is_unused(v, s);
}

static bool left_out(const struct form_view *v, unsigned seed)
{
    const struct form_seed *s = &v->seeds[seed];

    if (is_stranger(v, s) || (s->resolved_from != NULL && !s->answered && !must_answer(v, s)))
        return true;
    for (unsigned i = 0; i < v->without_count; i++) {
        if (strcmp(v->without[i], v->seeds[seed].address) == 0)
            return true;
    }
    return false;
}

bool form_counts(const struct form_view *v, unsigned seed)
{
    for (unsigned i = 0; i < seed; i++) {
        if (v->seeds[i].answered && same_node(&v->seeds[i], &v->seeds[seed]) && !left_out(v, i))
            return false;
    }
    return v->seeds[seed].answered && !left_out(v, seed);
}

/* This disk may have taken part already and have been put back from before the founding. Then a majority knew of its
 * registration, itself included, and whoever of them is asked refuses to answer: so many others must have answered that
 * one of every majority is among them. */
static bool is_surely_new(const struct form_view *v, const struct form_seed *founded, char *text, size_t size)
{
    unsigned others = founded->voter_count, majority = (others + 1) / 2 + 1, answered = 0;

    for (unsigned i = 0; i < others; i++) {
        bool has = false;

        for (unsigned k = 0; k < v->count; k++)
            has |= v->seeds[k].answered && memcmp(v->seeds[k].uuid, founded->voters[i], 16) == 0;
        answered += has;
    }
    if (others == 0 || answered + majority > others + 1)
        return true;
    say(text, size, "an initial member of the cluster of %s; more initial members must confirm that this node has never taken part before it can", founded->address);
    for (unsigned i = 0; i < v->count; i++) {
        if (!v->seeds[i].answered)
            say(text, size, "; %s does not answer%s%s", v->seeds[i].address, v->seeds[i].problem[0] == '\0' ? "" : ": ", v->seeds[i].problem);
    }
    return false;
}

/* A seed that belongs to a cluster: the one we promised ourselves to, if we did. */
static enum form_action look_for_members(const struct form_view *v, unsigned *ret_seed, char *text, size_t size)
{
    int member = -1;

    for (unsigned i = 0; i < v->count; i++) {
        const struct form_seed *s = &v->seeds[i];

        if (!s->answered || !s->member || is_stranger(v, s))
            continue;
        if (s->total_partitions != v->total_partitions) {
            say(text, size, "the cluster of %s has cluster.total_partitions %u, this node %u: set it to %u here", s->address, s->total_partitions, v->total_partitions, s->total_partitions);
            return FORM_REFUSED;
        }
        if (v->promised && memcmp(s->cluster_id, v->cluster_id, 16) != 0) {
            say(text, size, "%s belongs to another cluster than the one this node was bootstrapped with: correct cluster.seeds, or empty this node's data directory", s->address);
            return FORM_REFUSED;
        }
        if (member >= 0 && memcmp(s->cluster_id, v->seeds[member].cluster_id, 16) != 0) {
            say(text, size, "%s and %s belong to different clusters, which never merge: name the nodes of one cluster only in cluster.seeds", v->seeds[member].address, s->address);
            return FORM_REFUSED;
        }
        if (member < 0 || (s->founding && !v->seeds[member].founding))
            member = (int)i;
    }
    if (member < 0)
        return FORM_WAIT;
    *ret_seed = (unsigned)member;
    for (unsigned i = 0; i < v->count && !v->settled && !v->seeds[member].founding; i++) {
        if (!v->seeds[i].answered) {
            say(text, size, "joining the cluster of %s", v->seeds[member].address);
            return FORM_WAIT;
        }
    }
    if (!v->seeds[member].founding)
        return FORM_JOIN;
    return is_surely_new(v, &v->seeds[member], text, size) ? FORM_ADOPT : FORM_WAIT;
}

/* What keeps the seeds from agreeing; "" when nothing does. */
static void find_obstacles(const struct form_view *v, char *text, size_t size)
{
    bool myself = false;

    for (unsigned i = 0; i < v->count; i++) {
        const struct form_seed *s = &v->seeds[i];

        if (left_out(v, i))
            continue;
        if (!s->answered) {
            say(text, size, "%s%s", text[0] == '\0' ? "waiting for " : ", ", s->address);
            if (s->problem[0] != '\0')
                say(text, size, " (%s)", s->problem);
        }
    }
    if (text[0] != '\0') {
        say(text, size, "; start them, or, if no cluster exists yet, leave one out with: gomsgctl cluster form --without HOST:PORT");
        return;
    }
    for (unsigned i = 0; i < v->count; i++) {
        const struct form_seed *s = &v->seeds[i];

        if (left_out(v, i))
            continue;
        myself |= memcmp(s->uuid, v->own_uuid, 16) == 0;
        if (v->expected_nodes == 0 && s->resolved_from != NULL && form_counts(v, i)) {
            say(text, size, "%s resolves to several nodes: set cluster.expected_nodes, or list each node in cluster.seeds", s->resolved_from);
            return;
        }
        for (unsigned k = 0; k < i && v->expected_nodes == 0 && s->resolved_from == NULL; k++) {
            if (!left_out(v, k) && same_node(s, &v->seeds[k])) {
                say(text, size, "%s and %s are the same node: name each node once in cluster.seeds", v->seeds[k].address, s->address);
                return;
            }
        }
        if (s->total_partitions != v->total_partitions) {
            say(text, size, "%s has cluster.total_partitions %u, this node %u: they must be equal", s->address, s->total_partitions, v->total_partitions);
            return;
        }
        if (!s->same_list) {
            say(text, size, "%s has a different list in cluster.seeds: it must be the same on every node", s->address);
            return;
        }
        if (s->promised && !(v->promised && memcmp(s->cluster_id, v->cluster_id, 16) == 0)) {
            say(text, size, "%s was bootstrapped with a cluster whose other nodes do not answer: start them, or empty its data directory", s->address);
            return;
        }
    }
    if (!myself)
        say(text, size, "none of the addresses in cluster.seeds is this node, and none is a member of a cluster yet: correct the list, or start the seeds");
    else if (v->promised)
        say(text, size, "this node was bootstrapped with a cluster whose other nodes do not answer: start them, or empty its data directory");
}

void form_reserve(struct form_reservation *r, const uint8_t founder[16], bool wanted, uint64_t now_us)
{
    if (now_us < r->until_us && memcmp(r->founder, founder, 16) != 0)
        return;
    memcpy(r->founder, wanted ? founder : nobody, 16);
    r->until_us = wanted ? now_us + FORM_RESERVATION_US : 0;
}

/* Every address has answered, and all nodes are empty. */
static enum form_action decide_by_count(const struct form_view *v, char *text, size_t size)
{
    unsigned nodes = 0, granted = 0;

    for (unsigned i = 0; i < v->count; i++) {
        const struct form_seed *s = &v->seeds[i];

        if (!form_counts(v, i))
            continue;
        if (memcmp(s->reserved_for, nobody, 16) != 0 && memcmp(s->reserved_for, v->own_uuid, 16) < 0) {
            say(text, size, "waiting for another node to bootstrap the cluster");
            return FORM_WAIT;
        }
        nodes++;
        granted += s->granted;
    }
    say(text, size, "found %u of %u nodes (cluster.expected_nodes)", nodes, v->expected_nodes);
    if (nodes < v->expected_nodes || !v->left_alone)
        return FORM_WAIT;
    return granted == nodes ? FORM_FOUND : FORM_RESERVE;
}

enum form_action form_decide(const struct form_view *v, unsigned *ret_seed, char *text, size_t size)
{
    enum form_action a;

    text[0] = '\0';
    a = look_for_members(v, ret_seed, text, size);
    if (a != FORM_WAIT || text[0] != '\0')
        return a;
    if (v->expected_nodes != 0 && v->unresolved != NULL) {
        say(text, size, "waiting for %s to resolve", v->unresolved);
        return FORM_WAIT;
    }
    find_obstacles(v, text, size);
    if (text[0] != '\0')
        return FORM_WAIT;
    if (v->now)
        return FORM_FOUND; /* the administrator chose this node to found it */
    if (v->expected_nodes != 0)
        return decide_by_count(v, text, size);
    if (v->caller != NULL) {
        *ret_seed = v->count;
        return FORM_JOIN;
    }
    if ((v->count == 1 || v->seeds[1].resolved_from != NULL) && !v->left_alone) {
        say(text, size, "bootstrapping a one-node cluster unless a member of another cluster connects");
        return FORM_WAIT;
    }
    for (unsigned i = 0; i < v->count; i++) {
        if (form_counts(v, i) && memcmp(v->seeds[i].uuid, v->own_uuid, 16) < 0) {
            say(text, size, "waiting for %s to bootstrap the cluster", v->seeds[i].address);
            return FORM_WAIT;
        }
    }
    return FORM_FOUND;
}
