/* An empty node: asks its seeds who they are, forms a cluster with them or joins the one they belong to (rule 22). form_plan.c decides; here is what it decides from and what follows.
 *
 * FORM_PROBE    request  uuid, be32 total_partitions, uvarint n, n x lslice seed, u8 1: reserve the node
 *               answer   uuid, u8 flags (1 member, 2 promised, 4 who asks was removed), cluster id, be32 total_partitions, lslice founders, uvarint n, n x lslice seed,
 *                        uuid of the founder it is reserved for, lslice advertised address
 * FORM_COMMIT   request  cluster id, be32 total_partitions, lslice founders. Answer: empty, once it is on disk
 *
 * Founding. One node, the one with the lowest uuid, draws the cluster id. Every founder persists cluster id and founders (as the first entry of its Raft log) before it takes part, so a group can exist only of those that did.
 * A founder that missed FORM_COMMIT learns of it from a probe: a member that still has the founding configuration tells it. An empty log beside a founder's uuid may also be a disk from before the founding, put back from an image:
 * whoever knows that this uuid has registered refuses it (stale_data_dir_check.c), and it begins only when it has asked so many founders that one of them would know.
 *
 *     node.id: formed no                        empty
 *     node.id: formed no, node_id and cluster   promised: FORM_COMMIT arrived; only that cluster counts from now on
 *     raft/: the founders' configuration        counts
 *     node.id: formed yes                       member
 *
 * The seeds' addresses are asked one by one, this node's own among them: that is how it finds out which one it is. */
#include <arpa/inet.h>
#include <netdb.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/address.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/rand.h"
#include "cluster/topology/reassignment_settings.h"
#include "cluster/topology/private.h"
#include "cluster/topology/slot_map.h"
#include "io/resolver.h"

enum {
    PROBE_EVERY_MS = 100,
    PROBE_TIMEOUT_MS = 1000,
    COMMIT_TIMEOUT_MS = 2000,
    JOIN_TIMEOUT_MS = 6000,
    STALE_US = 3000000, /* an answer counts for so long */
    SAY_US = 10000000,
    FIRST_SAY_US = 500000,
    LEADERLESS_US = 2000000,
    SETTLE_US = 500000,
    CALLED_US = 1000000, /* members dial every half second */
    SEEDS_MAX = 64,
};

enum { PROBE_MEMBER = 1, PROBE_PROMISED = 2, PROBE_REMOVED = 4 };

struct form_call {
    struct bus_call call;
    struct topology_store *store;
    unsigned seed;
    bool under_way;
    uint64_t answered_us;
    uint64_t reserve_sent_us; /* when the last probe was sent, if it belongs to the current reservation; else 0 */
    uint64_t granted_until_us;
    char advertised[300]; /* "": none */
    struct buf founders; /* of a member: the founding configuration, if it still has it */
};

struct form_word {
    const char *const *without;
    unsigned count;
    char *why;
    size_t why_size;
    int err; /* 1: not looked at yet */
};

static const uint8_t no_cluster[16];

static bool is_promised(const struct topology_store *t)
{
    return t->identity.node_id != 0 && memcmp(t->identity.cluster_id, no_cluster, 16) != 0;
}

/* ---- answering probes -------------------------------------------------------------------------------------------------- */

static void put_seeds(struct topology_store *t, struct buf *b)
{
    buf_put_uvarint(b, t->o.seed_count);
    for (unsigned i = 0; i < t->o.seed_count; i++)
        buf_put_lslice(b, slice_str(t->o.seeds[i]));
}

static bool same_seeds(struct topology_store *t, struct reader *r)
{
    uint64_t n = reader_uvarint(r);
    unsigned found = 0;

    if (r->bad || n > SEEDS_MAX)
        return false;
    for (uint64_t i = 0; i < n; i++) {
        struct slice s = reader_lslice(r);

        for (unsigned k = 0; k < t->o.seed_count; k++)
            found += slice_eq(s, slice_str(t->o.seeds[k]));
    }
    return !r->bad && n == t->o.seed_count && found == n;
}

/* For certain: ids are given in order and never again. */
static bool was_removed(const struct topology_store *t, uint32_t id)
{
    return id != 0 && id < t->state.v.next_node_id && topo_node_find(&t->state.v, id) == NULL;
}

static bool has_answered(const struct topology_store *t, const uint8_t uuid[16])
{
    for (unsigned i = 0; i < t->form_count; i++) {
        if (t->form_seeds[i].answered && memcmp(t->form_seeds[i].uuid, uuid, 16) == 0)
            return true;
    }
    return false;
}

static void take_probe(struct topology_store *t, const struct bus_peer *from, struct slice payload)
{
    struct reader in = reader_of(payload);

    reader_take(&in, 16 + 4);
    if (!t->forming || t->o.expected_nodes == 0 || !same_seeds(t, &in))
        return;
    form_reserve(&t->reservation, from->uuid, reader_u8(&in) == 1, clock_mono_us());
    if (memcmp(from->uuid, t->identity.node_uuid, 16) != 0 && !has_answered(t, from->uuid) && clock_mono_us() - t->form_begun_us >= SETTLE_US)
        discovery_add(&t->discovery, from->address, NULL, clock_mono_us());
}

/* The count that the asking node needs; after a raise, several are valid. */
static uint32_t partitions_for(const struct topology_store *t, struct slice probe)
{
    const struct topology *v = &t->state.v;
    uint32_t theirs = probe.len >= 20 ? be32_get(probe.data + 16) : 0;

    if (v->slots == NULL)
        return t->o.total_partitions;
    return topo_accepts_partition_count(v, theirs) ? theirs : topo_general_partitions(v);
}

void forming_handle_probe(void *arg, const struct bus_peer *from, struct bus_request *r, struct slice payload)
{
    struct topology_store *t = arg;
    struct buf b = {0};
    bool member = t->raft != NULL;

    take_probe(t, from, payload);
    if (member && raft_is_repairing(t->raft)) {
        bus_reply(t->o.bus, r, ERR_AGAIN, SLICE_LIT("its Raft log is being repaired")); /* it has forgotten who has started, and would take an old copy for a founder */
        return;
    }
    if (starts_of(t, from->uuid) != 0 && from->node_id == 0) {
        bus_reply(t->o.bus, r, ERR_FENCED, SLICE_LIT(STARTS_OLD_COPY)); /* it was a member, and would begin again from the founders */
        return;
    }
    buf_put(&b, t->identity.node_uuid, 16);
    buf_put_u8(&b, (uint8_t)((member ? PROBE_MEMBER : 0) | (is_promised(t) ? PROBE_PROMISED : 0) | (was_removed(t, from->node_id) ? PROBE_REMOVED : 0)));
    buf_put(&b, t->identity.cluster_id, 16);
    buf_put_be32(&b, partitions_for(t, payload));
    /* Only while nothing but the founding has ever changed the group. */
    buf_put_lslice(&b, member && raft_config_index(t->raft) == 1 ? raft_config(t->raft) : SLICE_LIT(""));
    put_seeds(t, &b);
    buf_put(&b, t->reservation.founder, 16);
    buf_put_lslice(&b, slice_str(t->o.address != NULL ? t->o.address : ""));
    bus_reply(t->o.bus, r, 0, buf_slice(&b));
    buf_fini(&b);
}

/* ---- probing ------------------------------------------------------------------------------------------------------------- */

/* Whether this node is among those founders. */
static uint32_t founder_id(struct topology_store *t, const struct raft_member *members, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        if (memcmp(members[i].node.uuid, t->identity.node_uuid, 16) == 0)
            return members[i].node.id;
    }
    return 0;
}

static void take_founders(struct topology_store *t, struct form_seed *s, const struct raft_member *members, size_t n)
{
    uint32_t id = founder_id(t, members, n);

    s->founding = id != 0;
    for (size_t i = 0; i < n; i++) {
        if (members[i].node.id == id && !members[i].voter) {
            s->voter_count = 0; /* nobody counts on it */
            return;
        }
        if (members[i].voter && members[i].node.id != id && s->voter_count < FORM_VOTERS_MAX)
            memcpy(s->voters[s->voter_count++], members[i].node.uuid, 16);
    }
}

static void take_reservation(struct topology_store *t, struct form_call *c, struct reader *in)
{
    const uint8_t *founder = reader_take(in, 16);
    struct slice advertised = reader_lslice(in);

    c->granted_until_us = 0;
    if (in->bad || t->o.expected_nodes == 0 || advertised.len > RAFT_ADDRESS_MAX)
        return;
    memcpy(t->form_seeds[c->seed].reserved_for, founder, 16);
    snprintf(c->advertised, sizeof(c->advertised), "%.*s", (int)advertised.len, (const char *)advertised.data);
    if (c->reserve_sent_us != 0 && memcmp(founder, t->identity.node_uuid, 16) == 0)
        c->granted_until_us = c->reserve_sent_us + PROBE_TIMEOUT_MS * 1000ull;
}

/* Whether this node may advertise an address at which it found itself. A sole seed name with several addresses may be shared. */
static bool may_advertise(const struct topology_store *t, const struct form_seed *s)
{
    if (t->o.expected_nodes != 0)
        return t->own_address[0] == '\0';
    return s->resolved_from == NULL && (t->o.seed_count > 1 || t->discovery.count == 0);
}

static void take_answer(struct topology_store *t, struct form_call *c, struct slice payload)
{
    struct form_seed *s = &t->form_seeds[c->seed];
    struct reader in = reader_of(payload);
    const uint8_t *uuid = reader_take(&in, 16);
    uint8_t flags = reader_u8(&in);
    const uint8_t *cluster = reader_take(&in, 16);
    uint32_t total = reader_be32(&in);
    struct slice founders = reader_lslice(&in);
    bool same = same_seeds(t, &in);
    struct raft_member *members;
    size_t n;

    if (in.bad) {
        snprintf(s->problem, sizeof(s->problem), "its response cannot be read; does it run this version?");
        return;
    }
    s->answered = true;
    memcpy(s->uuid, uuid, 16);
    s->member = flags & PROBE_MEMBER;
    s->promised = flags & PROBE_PROMISED;
    memcpy(s->cluster_id, cluster, 16);
    s->total_partitions = total;
    s->same_list = same;
    s->founding = false;
    s->voter_count = 0;
    buf_clear(&c->founders);
    if (founders.len != 0 && raft_config_decode(founders, &members, &n) == 0) {
        take_founders(t, s, members, n);
        buf_put_slice(&c->founders, founders);
        mem_free(members);
    }
    c->answered_us = clock_mono_us();
    take_reservation(t, c, &in);
    if (t->o.expected_nodes != 0 && same)
        discovery_add(&t->discovery, s->address, NULL, c->answered_us);
    if (memcmp(uuid, t->identity.node_uuid, 16) == 0 && may_advertise(t, s))
        snprintf(t->own_address, sizeof(t->own_address), "%s", s->address);
}

static void decide(struct topology_store *t);

static void probe_done(struct bus_call *call, int err, struct slice payload)
{
    struct form_call *c = CONTAINER_OF(call, struct form_call, call);
    struct topology_store *t = c->store;

    c->under_way = false;
    if (!t->forming)
        return;
    if (err == 0)
        take_answer(t, c, payload);
    decide(t);
}

static void find_problems(struct topology_store *t, uint64_t now_us)
{
    struct bus_peer_info peers[SEEDS_MAX];
    unsigned n = MIN_OF(bus_peers(t->o.bus, peers, SEEDS_MAX), (unsigned)SEEDS_MAX);

    for (unsigned i = 0; i < t->form_count; i++) {
        struct form_seed *s = &t->form_seeds[i];

        if (s->answered && now_us - t->form_calls[i].answered_us > STALE_US)
            s->answered = false;
        s->granted = now_us < t->form_calls[i].granted_until_us;
        s->problem[0] = '\0';
        for (unsigned k = 0; k < n && !s->answered; k++) {
            if (strcmp(peers[k].address, s->address) == 0)
                snprintf(s->problem, sizeof(s->problem), "%s", peers[k].refused);
        }
    }
}

static void probe(struct topology_store *t)
{
    struct buf b = {0};

    buf_put(&b, t->identity.node_uuid, 16);
    buf_put_be32(&b, t->o.total_partitions);
    put_seeds(t, &b);
    buf_put_u8(&b, t->reserving);
    for (unsigned i = 0; i < t->form_count; i++) {
        struct form_call *c = &t->form_calls[i];

        if (c->under_way)
            continue;
        c->under_way = true;
        c->reserve_sent_us = t->reserving ? clock_mono_us() : 0;
        c->call.worker = t->control;
        c->call.done = probe_done;
        bus_call_to(t->o.bus, t->form_seeds[i].address, BUS_FORM_PROBE, buf_slice(&b), PROBE_TIMEOUT_MS, &c->call);
    }
    buf_fini(&b);
}

static unsigned listed_nodes(const struct topology_store *t)
{
    return t->o.expected_nodes == 0 ? t->o.seed_count : 0;
}

/* After a change of the discovered addresses, all of them are asked again. */
static void discover(struct topology_store *t)
{
    struct discovery *d = &t->discovery;

    discovery_refresh(d, t->o.seeds, t->o.seed_count, t->o.expected_nodes == 0 ? 2 : 1, clock_mono_us());
    if (!d->changed)
        return;
    d->changed = false;
    while (t->form_count > listed_nodes(t)) {
        struct form_call *c = &t->form_calls[--t->form_count];

        bus_call_cancel(&c->call);
        buf_fini(&c->founders);
    }
    for (unsigned i = 0; i < d->count; i++, t->form_count++) {
        t->form_seeds[t->form_count] = (struct form_seed){.address = d->list[i].address, .resolved_from = d->list[i].seed};
        t->form_calls[t->form_count] = (struct form_call){.store = t, .seed = t->form_count};
    }
    host_set_targets(t);
}

/* The next probes release the reservations, so earlier confirmations no longer count. */
static void set_reserving(struct topology_store *t, bool reserving)
{
    t->reserving = reserving;
    for (unsigned i = 0; i < t->form_count && !reserving; i++)
        t->form_calls[i].reserve_sent_us = t->form_calls[i].granted_until_us = 0;
}

/* ---- founding -------------------------------------------------------------------------------------------------------------- */

static void end_forming(struct topology_store *t)
{
    t->forming = false;
    io_timer_stop(t->control, &t->form_timer);
    host_begin(t);
    host_set_targets(t);
    store_soon(t);
}

static int become_formed(struct topology_store *t)
{
    t->identity.formed = true;
    return identity_save(t->o.data_dir, &t->identity);
}

/* This node is one of the founders of that cluster: persists it and begins. */
static int forming_adopt(struct topology_store *t, const uint8_t cluster_id[16], const struct raft_member *members, size_t n)
{
    uint32_t id = founder_id(t, members, n);
    int err;

    if (id == 0)
        return ERR_INVALID;
    memcpy(t->identity.cluster_id, cluster_id, 16);
    t->identity.node_id = id;
    err = identity_save(t->o.data_dir, &t->identity);
    if (err == 0 && !raft_has_config(&t->recovered))
        err = raft_store_form(t->disk, members, n, &t->recovered);
    if (err == 0)
        err = become_formed(t);
    if (err < 0) {
        host_fail(t, err, "the cluster's bootstrap record cannot be written to the data directory");
        return err;
    }
    if (n == 2)
        diag_info("cluster bootstrapped", "node=%u of=%zu hint=\"a two-node cluster tolerates no node failure; three nodes tolerate one\"", id, n);
    else
        diag_info("cluster bootstrapped", "node=%u of=%zu", id, n);
    end_forming(t);
    return 0;
}

struct commit_call {
    struct bus_call call;
    char *address; /* owned */
};

static void commit_done(struct bus_call *call, int err, struct slice payload)
{
    struct commit_call *c = CONTAINER_OF(call, struct commit_call, call);

    if (err < 0) /* it learns of it when it asks */
        diag_warn("an initial member has not confirmed the cluster bootstrap yet", "address=%s err=\"%s\" text=\"%.*s\"", c->address, err_text(err), (int)payload.len, (const char *)payload.data);
    mem_free(c->address);
    mem_free(c);
}

static void tell_founders(struct topology_store *t, const struct raft_member *members, size_t n)
{
    struct buf b = {0}, config = {0};

    raft_config_encode(members, n, &config);
    buf_put(&b, t->identity.cluster_id, 16);
    buf_put_be32(&b, t->o.total_partitions);
    buf_put_lslice(&b, buf_slice(&config));
    for (size_t i = 0; i < n; i++) {
        struct commit_call *c;

        if (memcmp(members[i].node.uuid, t->identity.node_uuid, 16) == 0)
            continue;
        c = mem_zalloc(sizeof(*c));
        c->address = mem_strdup_slice(members[i].address);
        c->call.worker = t->control;
        c->call.done = commit_done;
        bus_call(t->o.bus, members[i].node.id, BUS_FORM_COMMIT, buf_slice(&b), COMMIT_TIMEOUT_MS, &c->call);
    }
    buf_fini(&config);
    buf_fini(&b);
}

/* Ids from 1 in the order of the list, so that people find them where they expect them. */
static void found(struct topology_store *t, const struct form_view *v)
{
    struct raft_member members[SEEDS_MAX] = {0};
    uint8_t cluster_id[16];
    size_t n = 0;

    for (unsigned i = 0; i < v->count; i++) {
        bool self = memcmp(v->seeds[i].uuid, v->own_uuid, 16) == 0;

        /* Nodes beyond the limit join later. One place is kept for this node. */
        if (!form_counts(v, i) || (!self && n - (founder_id(t, members, n) != 0) == SEEDS_MAX - 1))
            continue;
        members[n].node.id = (uint32_t)n + 1;
        memcpy(members[n].node.uuid, v->seeds[i].uuid, 16);
        members[n].address = slice_str(t->form_calls[i].advertised[0] != '\0' ? t->form_calls[i].advertised : v->seeds[i].address);
        members[n].voter = n < 5;
        n++;
    }
    for (size_t i = 0; i < n; i++)
        members[i].voter = i < form_voters(n);
    rand_secure(cluster_id, sizeof(cluster_id));
    if (forming_adopt(t, cluster_id, members, n) == 0)
        tell_founders(t, members, n);
}

void forming_handle_commit(void *arg, const struct bus_peer *from, struct bus_request *r, struct slice payload)
{
    struct topology_store *t = arg;
    struct reader in = reader_of(payload);
    const uint8_t *cluster = reader_take(&in, 16);
    uint32_t total = reader_be32(&in);
    struct slice config = reader_lslice(&in);
    struct raft_member *members = NULL;
    size_t n = 0;
    int err = 0;

    if (in.bad || raft_config_decode(config, &members, &n) < 0) {
        bus_reply(t->o.bus, r, ERR_MALFORMED, SLICE_LIT("the bootstrap request cannot be read"));
        return;
    }
    if ((t->raft != NULL || is_promised(t)) && memcmp(cluster, t->identity.cluster_id, 16) != 0)
        err = ERR_FOREIGN;
    else if (total != t->o.total_partitions)
        err = ERR_MISMATCH;
    else if (t->raft == NULL && t->failed < 0)
        err = t->failed;
    else if (t->raft == NULL)
        err = forming_adopt(t, cluster, members, n);
    if (err == ERR_FOREIGN)
        diag_warn("refused a bootstrap request from another cluster", "from=%s", from->address);
    bus_reply(t->o.bus, r, err, err == 0 ? SLICE_NONE : slice_str(err_text(err)));
    mem_free(members);
}

/* ---- joining ---------------------------------------------------------------------------------------------------------------- */

static void say(struct topology_store *t, const char *text)
{
    uint64_t now = clock_mono_us();
    bool same = t->phase == TOPOLOGY_FORMING && strcmp(t->form_said, text) == 0;

    store_set_phase(t, TOPOLOGY_FORMING, "%s", text);
    if (now - t->form_said_us < (same || t->form_said[0] == '\0' ? SAY_US : FIRST_SAY_US))
        return;
    t->form_said_us = now;
    snprintf(t->form_said, sizeof(t->form_said), "%s", text);
    diag_info("this node has not joined a cluster yet", "state=\"%s\"", text);
}

/* The address by which this machine reaches a seed, which is the one it is reached by where nobody translates addresses: of a connected datagram socket, over which nothing is sent. Only of seeds written as numbers, since
 * names would have to be asked for. */
static bool address_towards(struct topology_store *t, const char *seed)
{
    char host[300], port[8], text[INET6_ADDRSTRLEN];
    struct addrinfo hints = {.ai_flags = AI_NUMERICHOST | AI_NUMERICSERV, .ai_socktype = SOCK_DGRAM}, *to = NULL;
    struct sockaddr_storage local;
    socklen_t size = sizeof(local);
    struct address a;
    bool found = false;
    int fd = -1;

    if (address_parse(seed, &a) < 0 || a.is_unix)
        return false;
    snprintf(host, sizeof(host), "%s", a.host);
    snprintf(port, sizeof(port), "%u", a.port);
    if (getaddrinfo(host, port, &hints, &to) != 0)
        return false;
    fd = socket(to->ai_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd >= 0 && connect(fd, to->ai_addr, to->ai_addrlen) == 0 && getsockname(fd, (struct sockaddr *)&local, &size) == 0 &&
        getnameinfo((struct sockaddr *)&local, size, text, sizeof(text), NULL, 0, NI_NUMERICHOST) == 0) {
        snprintf(t->own_address, sizeof(t->own_address), strchr(text, ':') != NULL ? "[%s]:%u" : "%s:%u", text, bus_port(t->o.bus));
        found = true;
    }
    if (fd >= 0)
        close(fd);
    freeaddrinfo(to);
    return found;
}

/* A member that is known only by its IP address may have another one after each start. */
static void find_own_ip(struct topology_store *t, const struct bus_peer_info *peers, unsigned n)
{
    bool found = t->o.listen != NULL;

    if (found)
        snprintf(t->own_address, sizeof(t->own_address), "%s", t->o.listen);
    for (unsigned i = 0; i < n && !found; i++)
        found = peers[i].control_up && address_towards(t, peers[i].address);
    for (unsigned i = 0; i < t->discovery.count && !found && t->leader != 0; i++)
        found = address_towards(t, t->discovery.list[i].address);
    mutex_lock(&t->lock);
    t->endpoints_changed |= found;
    mutex_unlock(&t->lock);
}

static bool is_own_ip(const char *host)
{
    struct addrinfo hints = {.ai_flags = AI_NUMERICHOST, .ai_socktype = SOCK_DGRAM}, *at = NULL;
    bool own;
    int fd;

    if (getaddrinfo(host, NULL, &hints, &at) != 0)
        return false;
    fd = socket(at->ai_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    own = fd >= 0 && bind(fd, at->ai_addr, at->ai_addrlen) == 0;
    if (fd >= 0)
        close(fd);
    freeaddrinfo(at);
    return own;
}

/* With a list of seeds, a node that joined later is known by the IP address that it had then. It keeps a name or
 * a seed's address, which may be translated, and an address on which it still listens. */
static void follow_own_ip(struct topology_store *t)
{
    const struct topo_node *self = topo_node_find(&t->state.v, t->identity.node_id);
    struct bus_peer_info peers[SEEDS_MAX];
    struct address known, seed;
    bool keep;

    if (t->address_is_settled || t->o.address != NULL || t->own_address[0] != '\0' ||
        self == NULL || !topo_node_address(self, TOPO_BUS, known.host, sizeof(known.host), &known.port))
        return;
    keep = address_host_is_name(known.host) || (t->o.listen == NULL && known.port == bus_port(t->o.bus) && is_own_ip(known.host));
    for (unsigned i = 0; i < t->o.seed_count && !keep; i++)
        keep = address_parse(t->o.seeds[i], &seed) == 0 && seed.port == known.port && strcmp(seed.host, known.host) == 0;
    t->address_is_settled = keep && t->registered;
    if (keep)
        return;
    if (t->o.listen == NULL) /* the seeds' addresses show the route, if the members are known by name */
        discovery_refresh(&t->discovery, t->o.seeds, t->o.seed_count, 1, clock_mono_us());
    find_own_ip(t, peers, MIN_OF(bus_peers(t->o.bus, peers, SEEDS_MAX), (unsigned)SEEDS_MAX));
}

bool forming_lacks_address(const struct topology_store *t)
{
    const struct topo_node *self = topo_node_find(&t->state.v, t->identity.node_id);

    return self != NULL && self->epoch == 0 && t->state.v.nodes.count > 1 && t->o.address == NULL && t->own_address[0] == '\0';
}

/* A restored node has not probed the seeds. It takes the one at which it finds itself, or else its IP address. */
static void find_first_address(struct topology_store *t)
{
    struct bus_peer_info peers[SEEDS_MAX];

    for (unsigned i = 0; i < t->o.seed_count; i++) {
        if (bus_is_own_address(t->o.bus, t->o.seeds[i])) {
            snprintf(t->own_address, sizeof(t->own_address), "%s", t->o.seeds[i]);
            return;
        }
    }
    if (t->form_begun_us == 0)
        t->form_begun_us = clock_mono_us();
    if (clock_mono_us() - t->form_begun_us < STALE_US)
        return;
    discovery_refresh(&t->discovery, t->o.seeds, t->o.seed_count, 1, clock_mono_us());
    find_own_ip(t, peers, MIN_OF(bus_peers(t->o.bus, peers, SEEDS_MAX), (unsigned)SEEDS_MAX));
}

void forming_rediscover(struct topology_store *t)
{
    struct bus_peer_info peers[SEEDS_MAX];
    bool missing = t->leader == 0;
    unsigned n;

    if (t->o.expected_nodes == 0) {
        (forming_lacks_address(t) ? find_first_address : follow_own_ip)(t);
        return;
    }
    n = MIN_OF(bus_peers(t->o.bus, peers, SEEDS_MAX), (unsigned)SEEDS_MAX);
    for (unsigned i = 0; i < n; i++)
        missing |= !peers[i].control_up;
    if (missing || t->discovery.count == 0)
        discover(t);
    if (t->o.address == NULL && t->own_address[0] == '\0')
        find_own_ip(t, peers, n);
}

static void joined(struct bus_call *call, int err, struct slice payload)
{
    struct topology_store *t = CONTAINER_OF(call, struct topology_store, join_call);
    struct reader in = reader_of(payload);
    const uint8_t *cluster;
    uint32_t id;

    t->joining = false;
    if (!t->forming)
        return;
    if (err < 0) {
        struct slice why = payload.len == 0 ? slice_str(err_text(err)) : slice_of(payload.data, MIN_OF(payload.len, (size_t)200));

        store_set_phase(t, TOPOLOGY_FORMING, t->caller[0] == '\0' ? "joining is not possible yet: %.*s" : "a member of a cluster connects to this node, which cannot join it yet: %.*s; name the cluster's nodes in cluster.seeds", (int)why.len,
                        (const char *)why.data);
        return;
    }
    cluster = reader_take(&in, 16);
    id = reader_be32(&in);
    buf_clear(&t->join_members);
    buf_put_slice(&t->join_members, reader_lslice(&in));
    if (in.bad || id == 0)
        return;
    memcpy(t->identity.cluster_id, cluster, 16);
    t->identity.node_id = id;
    err = become_formed(t);
    if (err < 0) {
        host_fail(t, err, "the cluster's identity cannot be written to the data directory");
        return;
    }
    diag_info("admitted to a cluster", "node=%u", id);
    end_forming(t);
}

static void join(struct topology_store *t, const char *member)
{
    const char *own = t->o.address != NULL ? t->o.address : t->own_address[0] != '\0' ? t->own_address : t->o.listen;
    struct buf b = {0};

    if (t->joining)
        return;
    if (own == NULL && address_towards(t, member))
        own = t->own_address;
    if (own == NULL) {
        say(t, "this node is not in cluster.seeds and listens on every interface: set cluster.advertise to the address the others reach it by");
        return;
    }
    if (member == t->caller)
        say(t, "a member of a cluster connects to this node, which joins it");
    else
        store_set_phase(t, TOPOLOGY_FORMING, "joining the cluster of %s", member);
    t->joining = true;
    buf_put(&b, t->identity.node_uuid, 16);
    buf_put_lslice(&b, slice_str(own));
    buf_put_lslice(&b, slice_str(t->o.node_name));
    buf_put_be32(&b, t->o.total_partitions);
    t->join_call.worker = t->control;
    t->join_call.done = joined;
    bus_call_to(t->o.bus, member, BUS_JOIN, buf_slice(&b), JOIN_TIMEOUT_MS, &t->join_call);
    buf_fini(&b);
}

/* ---- removed while it was away ------------------------------------------------------------------------------------------ */

struct removed_call {
    struct bus_call call;
    struct topology_store *store;
};

static void told_whether_removed(struct bus_call *call, int err, struct slice payload)
{
    struct removed_call *c = CONTAINER_OF(call, struct removed_call, call);
    struct reader in = reader_of(payload);

    reader_take(&in, 16);
    if (err == 0 && reader_u8(&in) & PROBE_REMOVED && !in.bad && !c->store->left)
        host_fail(c->store, ERR_FENCED, TOPO_REMOVED_TEXT);
    mem_free(c);
}

static struct bus_call *removed_call_new(struct topology_store *t)
{
    struct removed_call *c = mem_zalloc(sizeof(*c));

    c->store = t;
    c->call.worker = t->control;
    c->call.done = told_whether_removed;
    return &c->call;
}

void forming_ask_whether_removed(struct topology_store *t, uint64_t now_us)
{
    struct raft_member *members;
    size_t n;

    if (t->leader != 0 || t->led_us == 0)
        t->led_us = now_us;
    if (now_us - MAX_OF(t->led_us, t->asked_removed_us) < LEADERLESS_US || t->failed < 0)
        return;
    t->asked_removed_us = now_us;
    /* Who the members are was in the log. */
    for (unsigned i = 0; i < t->form_count && raft_is_repairing(t->raft); i++)
        bus_call_to(t->o.bus, t->form_seeds[i].address, BUS_FORM_PROBE, SLICE_NONE, PROBE_TIMEOUT_MS, removed_call_new(t));
    if (raft_config_decode(raft_config(t->raft), &members, &n) < 0)
        return;
    for (size_t i = 0; i < n; i++) {
        if (members[i].node.id != t->identity.node_id)
            bus_call(t->o.bus, members[i].node.id, BUS_FORM_PROBE, SLICE_NONE, PROBE_TIMEOUT_MS, removed_call_new(t));
    }
    mem_free(members);
}

/* ---- deciding ------------------------------------------------------------------------------------------------------------- */

static void adopt_from(struct topology_store *t, unsigned seed)
{
    struct raft_member *members;
    uint8_t cluster[16];
    size_t n;

    if (raft_config_decode(buf_slice(&t->form_calls[seed].founders), &members, &n) < 0)
        return;
    memcpy(cluster, t->form_seeds[seed].cluster_id, 16);
    forming_adopt(t, cluster, members, n);
    mem_free(members);
}

static pthread_mutex_t word_lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t word_cond = PTHREAD_COND_INITIALIZER;

static void answer_word(struct form_word *w, int err, const char *text)
{
    CHECK(pthread_mutex_lock(&word_lock) == 0);
    snprintf(w->why, w->why_size, "%s", text);
    w->err = err;
    CHECK(pthread_cond_broadcast(&word_cond) == 0);
    CHECK(pthread_mutex_unlock(&word_lock) == 0);
}

static const char *find_caller(struct topology_store *t)
{
    char address[300];

    if (t->caller[0] != '\0')
        return t->caller;
    if (!bus_called_by_member(t->o.bus, address))
        return NULL;
    if (t->o.expected_nodes != 0) {
        discovery_add(&t->discovery, address, NULL, clock_mono_us());
        return NULL;
    }
    memcpy(t->caller, address, sizeof(t->caller));
    host_set_targets(t); /* requests go over connections of our own */
    return t->caller;
}

static void decide(struct topology_store *t)
{
    struct form_view v = {.promised = is_promised(t), .total_partitions = t->o.total_partitions, .seeds = t->form_seeds, .expected_nodes = t->o.expected_nodes};
    enum form_action action;
    struct form_word *word;
    char text[sizeof(t->phase_text)];
    unsigned seed = 0;

    v.settled = clock_mono_us() - t->form_begun_us >= SETTLE_US;
    v.left_alone = clock_mono_us() - t->form_begun_us >= CALLED_US;
    v.caller = find_caller(t);
    v.count = t->form_count;
    v.unresolved = t->discovery.unresolved;
    if (t->discovery.changed)
        return; /* the next round asks the new address */
    find_problems(t, clock_mono_us());
    memcpy(v.own_uuid, t->identity.node_uuid, 16);
    memcpy(v.cluster_id, t->identity.cluster_id, 16);
    mutex_lock(&t->lock);
    word = t->form_word;
    t->form_word = NULL;
    mutex_unlock(&t->lock);
    if (word != NULL) {
        v.now = true;
        v.without = word->without;
        v.without_count = word->count;
    }
    action = form_decide(&v, &seed, text, sizeof(text));
    set_reserving(t, action == FORM_RESERVE);
    switch (action) {
    case FORM_FOUND:
        found(t, &v);
        break;
    case FORM_ADOPT:
        adopt_from(t, seed);
        break;
    case FORM_JOIN:
        join(t, seed < v.count ? v.seeds[seed].address : t->caller);
        break;
    case FORM_RESERVE:
    case FORM_WAIT:
    case FORM_REFUSED:
        say(t, text);
        break;
    }
    if (word == NULL)
        return;
    /* Last: what it points to is the administrator's again. */
    if (action == FORM_JOIN || action == FORM_ADOPT)
        answer_word(word, ERR_EXISTS, "a seed belongs to a cluster; this node joins it");
    else
        answer_word(word, action == FORM_FOUND ? t->failed : ERR_AGAIN, text);
}

static void probe_again(struct worker *w, struct io_timer *timer)
{
    struct topology_store *t = CONTAINER_OF(timer, struct topology_store, form_timer);

    (void)w;
    if (!t->forming)
        return;
    discover(t);
    if (t->form_said_us == 0)
        t->form_said_us = clock_mono_us() - SAY_US + FIRST_SAY_US; /* whoever is there is given the time to answer */
    else
        decide(t);
    if (t->forming)
        probe(t);
}

/* An entry of cluster.seeds, or an address that one resolves to. Any thread. */
static bool may_be_seed(const struct topology_store *t, const char *address)
{
    struct address a, seed;
    struct resolved r;

    for (unsigned i = 0; i < t->o.seed_count; i++) {
        if (strcmp(address, t->o.seeds[i]) == 0)
            return true;
        if (address_parse(address, &a) == 0 && address_parse(t->o.seeds[i], &seed) == 0 && a.port == seed.port &&
            resolver_lookup(seed.host, &r) == 0 && resolved_contains(&r, a.host))
            return true;
    }
    return false;
}

int topology_form_without(struct topology_store *t, const char *const *without, unsigned n, char *why, size_t why_size)
{
    struct form_word word = {without, n, why, why_size, 1};

    CHECK(worker_current() == NULL);
    why[0] = '\0';
    if (t->o.bus == NULL) {
        snprintf(why, why_size, "cluster.seeds is empty: this node is standalone");
        return ERR_INVALID;
    }
    for (unsigned i = 0; i < n; i++) {
        if (!may_be_seed(t, without[i])) {
            snprintf(why, why_size, "%s is not in cluster.seeds", without[i]);
            return ERR_INVALID;
        }
    }
    mutex_lock(&t->lock);
    if (t->group.phase != TOPOLOGY_FORMING || t->form_word != NULL) {
        snprintf(why, why_size, t->form_word != NULL ? "the same request is already in progress" : "this node belongs to a cluster already");
        mutex_unlock(&t->lock);
        return ERR_EXISTS;
    }
    t->form_word = &word;
    mutex_unlock(&t->lock);
    CHECK(pthread_mutex_lock(&word_lock) == 0);
    while (word.err == 1) {
        struct timespec at;

        clock_gettime(CLOCK_REALTIME, &at);
        at.tv_sec += 1;
        if (pthread_cond_timedwait(&word_cond, &word_lock, &at) == 0 || word.err != 1)
            continue;
        CHECK(pthread_mutex_unlock(&word_lock) == 0);
        mutex_lock(&t->lock);
        if (t->form_word == &word) { /* it became a member meanwhile */
            t->form_word = NULL;
            word.err = ERR_EXISTS;
            snprintf(why, why_size, "this node belongs to a cluster already");
        }
        mutex_unlock(&t->lock);
        CHECK(pthread_mutex_lock(&word_lock) == 0);
    }
    CHECK(pthread_mutex_unlock(&word_lock) == 0);
    return word.err;
}

/* ---- life -------------------------------------------------------------------------------------------------------------------- */

void forming_open(struct topology_store *t)
{
    unsigned capacity = t->o.bus == NULL ? t->o.seed_count + 1 : t->o.seed_count + DISCOVERED_MAX;

    t->form_seeds = mem_calloc(capacity, sizeof(*t->form_seeds));
    t->form_calls = mem_calloc(capacity, sizeof(*t->form_calls));
    t->form_count = listed_nodes(t);
    for (unsigned i = 0; i < t->form_count; i++) {
        t->form_seeds[i].address = t->o.seeds[i];
        t->form_calls[i].store = t;
        t->form_calls[i].seed = i;
    }
    io_timer_init(&t->form_timer, probe_again);
}

void forming_start(struct topology_store *t)
{
    /* Killed between the founders' list and the last word of node.id: it counted already. */
    if (is_promised(t) && raft_has_config(&t->recovered)) {
        if (become_formed(t) < 0)
            host_fail(t, ERR_IO, "node.id cannot be written");
        else
            end_forming(t);
        return;
    }
    t->forming = true;
    t->form_begun_us = clock_mono_us();
    store_set_phase(t, TOPOLOGY_FORMING, "asking cluster.seeds");
    io_timer_start(t->control, &t->form_timer, 1, PROBE_EVERY_MS);
}

void forming_close(struct topology_store *t)
{
    for (unsigned i = 0; i < t->form_count; i++)
        buf_fini(&t->form_calls[i].founders);
    buf_fini(&t->join_members);
    mem_free(t->form_seeds);
    mem_free(t->form_calls);
}
