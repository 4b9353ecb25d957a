/* Three stores in one process, each with its own workers and bus, over loopback: what the integration tests do with processes, here under a debugger's and a sanitizer's eyes. */
#include <criterion/criterion.h>
#include <netinet/in.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/err.h"
#include "base/fileio.h"
#include "base/mem.h"
#include "cluster/bus/bus.h"
#include "cluster/topology/commands.h"
#include "cluster/topology/identity.h"
#include "cluster/topology/policy/parameter.h"
#include "cluster/topology/private.h"
#include "log/effect.h"
#include "tests/unit/raft/faulty_disk.h"

enum { NODES = 3, PATIENCE_MS = 20000 };
#define HOUR_US UINT64_C(3600000000) /* as a proposal's deadline: it is never answered by a timeout */

struct node {
    char dir[64];
    struct workers *workers;
    struct bus *bus;
    struct topology_store *topology;
    bool is_older; /* its bus announces a lower feature level */
    _Atomic unsigned deleted, published;
    _Atomic unsigned told; /* a bit for each kind of change */
};

static char root[32], addresses[NODES + 1][32];
static const char *seeds[NODES];
static unsigned seed_count;
static struct node nodes[NODES + 1];

static void nap(void)
{
    struct timespec t = {0, 2000000};

    nanosleep(&t, NULL);
}

#define eventually(condition)                                                                                \
    do {                                                                                                     \
        uint64_t until_ = clock_mono_us() + PATIENCE_MS * 1000ull;                                           \
        while (!(condition)) {                                                                               \
            cr_assert_lt(clock_mono_us(), until_, "never: %s", #condition);                                  \
            nap();                                                                                           \
        }                                                                                                    \
    } while (0)

static void changed(void *arg, const struct topology_change *c)
{
    struct node *n = arg;

    n->told |= 1u << c->kind;
    if (c->kind == TOPO_QUEUE_DELETED)
        n->deleted++;
}

static void published(void *arg)
{
    ((struct node *)arg)->published++;
}

static void node_open(unsigned i)
{
    struct node *n = &nodes[i];
    struct workers_options wo = {.count = 1, .extra = 2};
    struct bus_options bo = {.listen = addresses[i], .secret = "s", .total_partitions = 8, .level_min = 1, .level_max = EFFECT_LEVEL_MAX - n->is_older};
    struct topology_options to = {.data_dir = n->dir, .node_name = addresses[i], .total_partitions = 8, .seeds = seeds, .seed_count = seed_count, .listen = addresses[i],
                                  .changed = changed, .changed_arg = n, .published = published, .arg = n};
    struct identity id;
    char why[400] = "";

    cr_assert_eq(workers_new(&wo, &n->workers), 0);
    cr_assert_eq(identity_open(n->dir, &id, why, sizeof(why)), 0, "%s", why);
    memcpy(bo.node_uuid, id.node_uuid, 16);
    bo.workers = to.workers = n->workers;
    bo.control = to.control = workers_extra(n->workers, 0);
    bo.data = workers_extra(n->workers, 1);
    cr_assert_eq(bus_open(&bo, &n->bus), 0);
    to.bus = n->bus;
    cr_assert_eq(topology_open(&to, why, sizeof(why), &n->topology), 0, "%s", why);
    cr_assert_eq(workers_start(n->workers), 0);
    cr_assert_eq(topology_start(n->topology), 0);
}

static void node_close(unsigned i)
{
    struct node *n = &nodes[i];

    if (n->topology == NULL)
        return;
    topology_leave(n->topology);
    bus_close(n->bus);
    workers_stop(n->workers);
    topology_close(n->topology);
    workers_free(n->workers);
    n->topology = NULL;
}

/* Each port stays bound, without listening, until the test's process ends: no other program is given it. */
static void pick_addresses(void)
{
    for (unsigned i = 0; i <= NODES; i++) {
        struct sockaddr_in a = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
        socklen_t len = sizeof(a);
        int fd = socket(AF_INET, SOCK_STREAM, 0), one = 1;

        cr_assert_eq(bind(fd, (struct sockaddr *)&a, len), 0);
        cr_assert_eq(setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &one, sizeof(one)), 0);
        cr_assert_eq(getsockname(fd, (struct sockaddr *)&a, &len), 0);
        snprintf(addresses[i], sizeof(addresses[i]), "127.0.0.1:%u", ntohs(a.sin_port));
    }
}

static void setup(void)
{
    strcpy(root, "/tmp/gomsg-unit-XXXXXX");
    cr_assert_not_null(mkdtemp(root));
    pick_addresses();
    seed_count = NODES;
    for (unsigned i = 0; i <= NODES; i++) {
        nodes[i] = (struct node){0};
        snprintf(nodes[i].dir, sizeof(nodes[i].dir), "%s/n%u", root, i);
        if (i < NODES)
            seeds[i] = addresses[i];
    }
}

static void teardown(void)
{
    for (unsigned i = 0; i <= NODES; i++)
        node_close(i);
    disk_reset();
    file_remove_tree(root);
}

static struct topology_group group(unsigned i)
{
    struct topology_group g;

    topology_group_get(nodes[i].topology, &g);
    return g;
}

static bool is_member(unsigned i)
{
    return group(i).phase == TOPOLOGY_MEMBER;
}

static bool has_applied_registration(unsigned at, unsigned of)
{
    const struct topo_node *n = topo_node_find(topology_pin(nodes[at].topology), topology_node_id(nodes[of].topology));
    bool yes = n != NULL && n->endpoints[TOPO_BUS].port != 0;

    topology_unpin(nodes[at].topology);
    return yes;
}

/* A node is a member before the others have applied its registration. */
static void form(void)
{
    for (unsigned i = 0; i < NODES; i++)
        node_open(i);
    for (unsigned i = 0; i < NODES; i++)
        eventually(is_member(i));
    for (unsigned i = 0; i < NODES * NODES; i++)
        eventually(has_applied_registration(i / NODES, i % NODES));
}

static int declare(unsigned i, const char *name, uint64_t *ret_id)
{
    struct topology_proposal p = {0};
    int err;

    topo_cmd_queue_declare(&p.command, &(struct topo_queue){.vhost = slice_str("/"), .name = slice_str(name), .durable = true});
    err = topology_propose_wait(nodes[i].topology, &p);
    *ret_id = p.id;
    buf_fini(&p.command);
    return err;
}

static bool knows(unsigned i, uint64_t id)
{
    bool yes = topo_queue_by_id(topology_pin(nodes[i].topology), id) != NULL;

    topology_unpin(nodes[i].topology);
    return yes;
}

static uint64_t queue_count(unsigned i)
{
    uint64_t n = topology_pin(nodes[i].topology)->queues.count;

    topology_unpin(nodes[i].topology);
    return n;
}

static unsigned leader(void)
{
    for (;;) {
        for (unsigned i = 0; i < NODES; i++) {
            if (nodes[i].topology != NULL && topology_is_leading(nodes[i].topology))
                return i;
        }
        nap();
    }
}

Test(group, three_form_one_cluster_and_whoever_proposes_sees_its_own_change, .init = setup, .fini = teardown)
{
    uint8_t first[16], other[16];
    uint64_t id;
    char name[16];

    form();
    topology_cluster_id(nodes[0].topology, first);
    for (unsigned i = 0; i < NODES; i++) {
        topology_cluster_id(nodes[i].topology, other);
        cr_assert_arr_eq(first, other, 16);
        cr_assert_eq(topology_node_id(nodes[i].topology), i + 1, "in the order of the seeds");
        snprintf(name, sizeof(name), "q%u", i);
        cr_assert_eq(declare(i, name, &id), 0);
        cr_assert(knows(i, id), "answered, so it is in this node's view");
        for (unsigned k = 0; k < NODES; k++)
            eventually(knows(k, id));
    }
}

static void activate(unsigned i)
{
    struct topology_proposal p = {0};

    topo_cmd_node_state(&p.command, topology_node_id(nodes[i].topology), topology_node_epoch(nodes[i].topology), TOPO_NODE_ACTIVE, false);
    cr_assert_eq(topology_propose_wait(nodes[0].topology, &p), 0);
    buf_fini(&p.command);
}

/* The last guard against two processes with one identity: the bus refuses the older one where it can. */
Test(group, a_node_whose_identity_is_registered_again_leaves_and_says_why, .init = setup, .fini = teardown)
{
    struct topology_proposal p = {0};
    unsigned victim, other;
    const struct topo_node *n;

    form();
    victim = (leader() + 1) % NODES;
    other = (victim + 1) % NODES;
    n = topo_node_find(topology_pin(nodes[other].topology), topology_node_id(nodes[victim].topology));
    cr_assert_not_null(n);
    topo_cmd_node_enter(&p.command, n, false);
    topology_unpin(nodes[other].topology);
    cr_assert_eq(topology_propose_wait(nodes[other].topology, &p), 0);
    buf_fini(&p.command);
    eventually(group(victim).phase == TOPOLOGY_FAILED);
    cr_assert_not_null(strstr(group(victim).text, "registered again by another process"), "%s", group(victim).text);
    cr_assert(is_member(other));
}

Test(group, an_answer_means_that_every_unfenced_node_has_it, .init = setup, .fini = teardown)
{
    uint64_t id;
    char name[16];

    form();
    for (unsigned i = 0; i < NODES; i++)
        activate(i);
    for (unsigned round = 0; round < 60; round++) {
        snprintf(name, sizeof(name), "q%u", round);
        cr_assert_eq(declare(round % NODES, name, &id), 0);
        for (unsigned k = 0; k < NODES; k++)
            cr_assert(knows(k, id), "rule 17: node %u in round %u", k, round);
    }
}

struct proposer {
    unsigned node, from;
    _Atomic bool *stop;
    unsigned declared;
    pthread_t thread;
};

static void *propose_on(void *arg)
{
    struct proposer *p = arg;
    uint64_t id;
    char name[32];

    while (!*p->stop) {
        snprintf(name, sizeof(name), "p%u-%u", p->from, p->declared);
        /* Declaring is repeated until it is known to be done. */
        while (declare(p->node, name, &id) != 0)
            nap();
        cr_assert(knows(p->node, id));
        p->declared++;
    }
    return NULL;
}

Test(group, proposals_go_on_exactly_once_while_leaders_change, .init = setup, .fini = teardown)
{
    struct proposer p[NODES];
    _Atomic bool stop = false;
    uint64_t sum = 0;

    form();
    for (unsigned i = 0; i < NODES; i++) {
        p[i] = (struct proposer){.node = i, .from = i, .stop = &stop};
        cr_assert_eq(pthread_create(&p[i].thread, NULL, propose_on, &p[i]), 0);
    }
    for (unsigned round = 0; round < 4; round++) {
        unsigned l = leader();
        uint64_t until = clock_mono_us() + 250000;

        while (clock_mono_us() < until)
            nap();
        topology_give_up_leading(nodes[l].topology, 2000);
    }
    stop = true;
    for (unsigned i = 0; i < NODES; i++) {
        pthread_join(p[i].thread, NULL);
        sum += p[i].declared;
    }
    cr_assert_gt(sum, 0);
    for (unsigned i = 0; i < NODES; i++)
        eventually(queue_count(i) == sum);
}

struct request {
    struct bus_call call;
    struct bus *bus;
    const char *to;
    enum bus_type type;
    struct buf payload;
    _Atomic int answer; /* 1: none yet */
};

static void request_done(struct bus_call *c, int err, struct slice payload)
{
    (void)payload;
    CONTAINER_OF(c, struct request, call)->answer = err;
}

static void send_request(struct worker *w, void *arg)
{
    struct request *r = arg;

    r->call = (struct bus_call){.worker = w, .done = request_done};
    bus_call_to(r->bus, r->to, r->type, buf_slice(&r->payload), 2000, &r->call);
}

/* Its answer to a request as it stands there; frees that. */
static int ask(unsigned from, unsigned to, enum bus_type type, struct buf *payload)
{
    struct request r = {.bus = nodes[from].bus, .to = addresses[to], .type = type, .payload = *payload, .answer = 1};

    worker_run(workers_extra(nodes[from].workers, 0), send_request, &r);
    eventually(r.answer != 1);
    buf_fini(&r.payload);
    return r.answer;
}

static int propose_in_term(unsigned from, unsigned to, struct slice command, uint64_t term)
{
    struct buf payload = {0};

    buf_put_be64(&payload, term);
    buf_put_u8(&payload, ENVELOPE);
    buf_put_be64(&payload, 77);
    buf_put_be64(&payload, 1);
    buf_put_slice(&payload, command);
    return ask(from, to, BUS_PROPOSE, &payload);
}

static int propose_bytes(unsigned from, unsigned to, struct slice command)
{
    return propose_in_term(from, to, command, topology_term(nodes[to].topology));
}

Test(group, what_no_node_could_read_or_no_log_takes_is_refused_before_it_is_in_the_log, .init = setup, .fini = teardown)
{
    static uint8_t large[RAFT_PROPOSAL_MAX];
    struct buf b = {0};
    uint64_t id;
    unsigned l;

    form();
    l = leader();
    topo_cmd_queue_delete(&b, 1);
    cr_assert_eq(propose_bytes((l + 1) % NODES, l, slice_of(b.data, b.len - 1)), ERR_MALFORMED);
    buf_clear(&b);
    topo_cmd_config_put(&b, slice_str("large"), slice_of(large, sizeof(large)));
    cr_assert_eq(propose_bytes((l + 1) % NODES, l, buf_slice(&b)), ERR_MALFORMED);
    buf_clear(&b);
    topo_cmd_vhost_add(&b, slice_str("late"));
    cr_assert_eq(propose_in_term((l + 1) % NODES, l, buf_slice(&b), topology_term(nodes[l].topology) - 1), ERR_NOT_LEADER, "its proposer gave it up when this term began");
    buf_fini(&b);
    for (unsigned i = 0; i < NODES; i++)
        cr_assert_eq(declare(i, "after", &id), 0);
}

static int declare_in_term(unsigned i, const char *name, uint64_t term)
{
    struct topology_proposal p = {.only_term = term};
    int err;

    topo_cmd_vhost_add(&p.command, slice_str(name));
    err = topology_propose_wait(nodes[i].topology, &p);
    buf_fini(&p.command);
    return err;
}

/* A controller that was frozen wakes up with decisions of its own time: its successor must not act them out. */
Test(group, what_is_bound_to_a_term_is_not_done_in_another_or_by_another_leader, .init = setup, .fini = teardown)
{
    uint64_t term;
    unsigned l;

    form();
    do { /* until the term held still meanwhile */
        l = leader();
        term = topology_term(nodes[l].topology);
        cr_assert_eq(declare_in_term((l + 1) % NODES, "by-a-follower", term), ERR_NOT_LEADER);
        cr_assert_eq(declare_in_term(l, "in-a-former-term", term - 1), ERR_NOT_LEADER);
        cr_assert_eq(declare_in_term(l, "in-a-later-term", term + 1000), ERR_NOT_LEADER);
    } while (declare_in_term(l, "now", term) == ERR_NOT_LEADER);
    for (unsigned i = 0; i < NODES; i++) {
        const struct topology *v = topology_pin(nodes[i].topology);

        cr_assert_null(topo_vhost_find(v, SLICE_LIT("by-a-follower")));
        cr_assert_null(topo_vhost_find(v, SLICE_LIT("in-a-former-term")));
        cr_assert_null(topo_vhost_find(v, SLICE_LIT("in-a-later-term")));
        topology_unpin(nodes[i].topology);
    }
}

struct lost {
    struct topology_proposal p;
    _Atomic bool done;
};

static void lost_done(struct topology_proposal *p)
{
    CONTAINER_OF(p, struct lost, p)->done = true;
}

enum { OWN_SHARE = 3 }; /* proposals before the handover, and again amid it */

struct amid {
    struct topology_store *t;
    struct lost proposals[2 * OWN_SHARE];
};

static void propose_amid_a_handover(struct worker *w, void *arg)
{
    struct amid *a = arg;
    struct raft_event ev = {.type = RAFT_TRANSFER};

    (void)w;
    for (unsigned i = 0; i < 2 * OWN_SHARE; i++) {
        if (i == OWN_SHARE) {
            store_turn(a->t); /* the first ones are in the log now */
            cr_assert_eq(host_step(a->t, &ev, NULL), 0);
        }
        topology_propose(a->t, &a->proposals[i].p);
    }
    store_turn(a->t); /* refused while the leadership is on its way */
}

Test(group, what_is_in_the_log_when_the_controller_hands_over_is_not_proposed_again, .init = setup, .fini = teardown)
{
    struct amid a;
    char name[32];

    form();
    for (unsigned round = 0; round < 5; round++) {
        unsigned l = leader();

        a = (struct amid){.t = nodes[l].topology};
        for (unsigned i = 0; i < 2 * OWN_SHARE; i++) {
            snprintf(name, sizeof(name), "v%u-%u", round, i);
            topo_cmd_vhost_add(&a.proposals[i].p.command, slice_str(name));
            a.proposals[i].p.done = lost_done;
        }
        worker_run(workers_extra(nodes[l].workers, 0), propose_amid_a_handover, &a);
        for (unsigned i = 0; i < 2 * OWN_SHARE; i++) {
            eventually(a.proposals[i].done);
            cr_assert_eq(a.proposals[i].p.err, 0, "%u: %s", i, err_text(a.proposals[i].p.err));
            buf_fini(&a.proposals[i].p.command);
        }
    }
}

/* The proposer's connections end and are made anew: what was under way is lost, or has arrived. */
static void cut_connections(struct worker *w, void *arg)
{
    struct topology_store *t = arg;

    (void)w;
    store_turn(t); /* what was proposed lies in the connections' buffers now, or is on its way */
    bus_set_targets(t->o.bus, NULL, 0);
    host_set_targets(t);
}

enum { LOST_AT_ONCE = 8, LOST_ROUNDS = 60 };

Test(group, a_forwarded_proposal_that_is_lost_within_a_term_is_asked_for_again_and_done_once, .init = setup, .fini = teardown)
{
    struct lost lost[LOST_AT_ONCE];
    unsigned l, from;

    form();
    l = leader();
    from = (l + 1) % NODES;
    for (unsigned round = 0; round < LOST_ROUNDS; round++) {
        uint64_t begun = clock_mono_us(), pause = (round % 6) * 40;
        char name[32];

        memset(lost, 0, sizeof(lost));
        for (unsigned i = 0; i < LOST_AT_ONCE; i++) {
            snprintf(name, sizeof(name), "v%u-%u", round, i);
            topo_cmd_vhost_add(&lost[i].p.command, slice_str(name));
            lost[i].p.done = lost_done;
            lost[i].p.until_us = begun + HOUR_US;
            topology_propose(nodes[from].topology, &lost[i].p);
        }
        while (clock_mono_us() < begun + pause)
            ;
        worker_run(workers_extra(nodes[from].workers, 0), cut_connections, nodes[from].topology);
        for (unsigned i = 0; i < LOST_AT_ONCE; i++) {
            eventually(lost[i].done);
            cr_assert_eq(lost[i].p.err, 0, "round %u: %s", round, err_text(lost[i].p.err)); /* a second one would exist already */
            buf_fini(&lost[i].p.command);
        }
    }
}

static unsigned lagging;

/* What the lagging node asks arrives and is answered, but it is sent nothing. */
static void leave_out_who_lags(struct worker *w, void *arg)
{
    struct topology_store *t = arg;
    struct bus_target targets[NODES];
    unsigned n = 0;

    (void)w;
    for (unsigned i = 0; i < NODES; i++) {
        /* Who asks for the first time has all sent to again. These nodes advertise nothing: each takes a caller's port for its own. */
        t->askers[i].node.id = i + 1;
        snprintf(t->askers[i].address, sizeof(t->askers[i].address), "%s", t->o.listen);
        if (i != lagging && nodes[i].topology != t)
            targets[n++] = (struct bus_target){.address = addresses[i], .node_id = i + 1};
    }
    bus_set_targets(t->o.bus, targets, n);
}

static void send_to_all_again(struct worker *w, void *arg)
{
    (void)w;
    host_set_targets(arg);
}

static void on_the_others(void (*fn)(struct worker *w, void *arg))
{
    for (unsigned i = 0; i < NODES; i++) {
        if (i != lagging)
            worker_run(workers_extra(nodes[i].workers, 0), fn, nodes[i].topology);
    }
}

static void set_level_2(struct worker *w, void *arg)
{
    (void)w;
    ((struct topology_store *)arg)->state.v.level = 2;
}

static bool has_vhost(unsigned i, const char *name)
{
    bool yes = topo_vhost_find(topology_pin(nodes[i].topology), slice_str(name)) != NULL;

    topology_unpin(nodes[i].topology);
    return yes;
}

/* Once more a registration would have all sent to, and the level worked out: they come before the queue. */
static void form_and_settle(void)
{
    uint64_t id;

    form();
    cr_assert_eq(declare(leader(), "settled", &id), 0);
    for (unsigned i = 0; i < NODES; i++)
        eventually(knows(i, id));
}

static uint32_t level_of(unsigned i)
{
    uint32_t level = topology_pin(nodes[i].topology)->level;

    topology_unpin(nodes[i].topology);
    return level;
}

/* The followers wait for the controller, which has the old level last. */
Test(group, an_older_cluster_accepts_no_command_before_its_upgrade, .init = setup, .fini = teardown)
{
    uint64_t id;

    form_and_settle();
    for (lagging = 0; group(lagging).leader != topology_node_id(nodes[lagging].topology);)
        lagging++;
    on_the_others(set_level_2);
    cr_assert_eq(declare((lagging + 1) % NODES, "early", &id), ERR_NO_LEADER);
    worker_run(workers_extra(nodes[lagging].workers, 0), set_level_2, nodes[lagging].topology);
    eventually(declare((lagging + 1) % NODES, "late", &id) == 0);
    for (unsigned i = 0; i < NODES; i++) {
        eventually(knows(i, id));
        cr_assert_eq(level_of(i), EFFECT_LEVEL_MAX);
    }
}

static bool visible_at_answer;

static void note_visibility(struct topology_proposal *p)
{
    visible_at_answer = topo_vhost_find(topology_view(nodes[lagging].topology), slice_str("once")) != NULL;
    lost_done(p);
}

/* The answer to a proposal that was applied, while its proposer is sent a snapshot of a later term instead. */
static int answer_behind_a_snapshot(void)
{
    static uint8_t large[64 << 10];
    struct lost once = {0};
    unsigned l = leader(), next = (l + 2) % NODES;

    lagging = (l + 1) % NODES;
    on_the_others(leave_out_who_lags);
    topo_cmd_vhost_add(&once.p.command, slice_str("once"));
    once.p.done = note_visibility;
    topology_propose(nodes[lagging].topology, &once.p);
    eventually(has_vhost(next, "once"));
    topology_give_up_leading(nodes[l].topology, 2000);
    /* More than a log holds before a snapshot replaces it. */
    for (unsigned i = 0; i < 90; i++) {
        struct topology_proposal p = {0};

        topo_cmd_config_put(&p.command, slice_str("large"), slice_of(large, sizeof(large)));
        cr_assert_eq(topology_propose_wait(nodes[next].topology, &p), 0);
        buf_fini(&p.command);
    }
    cr_assert(!has_vhost(lagging, "once"));
    on_the_others(send_to_all_again);
    eventually(once.done);
    cr_assert(visible_at_answer);
    buf_fini(&once.p.command);
    return once.p.err;
}

static void propose_at(unsigned i, struct buf *command)
{
    struct topology_proposal p = {.command = *command};

    cr_assert_eq(topology_propose_wait(nodes[i].topology, &p), 0);
    buf_fini(command);
}

Test(group, the_engines_hear_of_what_a_received_snapshot_lacks, .init = setup, .fini = teardown)
{
    static uint8_t large[512 << 10];
    const unsigned all = 1u << TOPO_QUEUE_DELETED | 1u << TOPO_TOPIC_DELETED | 1u << TOPO_USER_CHANGED | 1u << TOPO_POLICY_CHANGED;
    struct topo_parameter policy = {.component = PARAMETER_POLICY, .scope = SLICE_LIT("/"), .name = SLICE_LIT("p"), .value = SLICE_LIT("{}")};
    struct topo_topic topic = {.name = SLICE_LIT("t"), .uuid = {1}, .partitions = 1};
    struct buf b = {0};
    unsigned l;

    form_and_settle();
    l = leader();
    lagging = (l + 1) % NODES;
    topo_cmd_exchange_declare(&b, &(struct topo_exchange){.vhost = SLICE_LIT("/"), .name = SLICE_LIT("x"), .type = TOPO_DELAYED});
    propose_at(lagging, &b);
    topo_cmd_topic_create(&b, &topic);
    propose_at(lagging, &b);
    topo_cmd_parameter_put(&b, &policy);
    propose_at(lagging, &b);
    on_the_others(leave_out_who_lags);
    nodes[lagging].told = 0;
    topo_cmd_exchange_delete(&b, SLICE_LIT("/"), SLICE_LIT("x"), false); /* and its hidden queue */
    propose_at(l, &b);
    topo_cmd_topic_delete(&b, topic.name);
    propose_at(l, &b);
    topic.uuid[0]++;
    topo_cmd_topic_create(&b, &topic);
    propose_at(l, &b);
    topo_cmd_parameter_delete(&b, policy.component, policy.scope, policy.name);
    propose_at(l, &b);
    topo_cmd_user_delete(&b, SLICE_LIT("guest"));
    propose_at(l, &b);
    for (unsigned i = 0; i < 24; i++) {
        topo_cmd_config_put(&b, SLICE_LIT("large"), slice_of(large, sizeof(large)));
        propose_at(l, &b);
    }
    on_the_others(send_to_all_again);
    eventually((nodes[lagging].told & all) == all);
}

static bool votes(unsigned at, uint32_t node)
{
    struct topology_group g = group(at);

    for (unsigned i = 0; i < g.count; i++)
        if (g.members[i].node_id == node)
            return g.members[i].voter;
    return false;
}

Test(group, a_node_that_is_being_emptied_hands_its_vote_on, .init = setup, .fini = teardown)
{
    struct topology_proposal drain = {0};
    unsigned l;

    form();
    node_open(NODES);
    eventually(is_member(NODES));
    for (unsigned i = 0; i <= NODES; i++)
        activate(i);
    l = leader();
    lagging = (l + 1) % NODES;
    cr_assert(votes(l, lagging + 1) && !votes(l, NODES + 1));
    topo_cmd_node_drain(&drain.command, lagging + 1, TOPO_DRAIN_REPLICAS);
    cr_assert_eq(topology_propose_wait(nodes[l].topology, &drain), 0);
    buf_fini(&drain.command);
    eventually(!votes(l, lagging + 1) && votes(l, NODES + 1));
}

static bool reaches(unsigned from, unsigned to)
{
    struct bus_peer_info peers[NODES + 1];
    unsigned n = bus_peers(nodes[from].bus, peers, NODES + 1);

    for (unsigned i = 0; i < n; i++)
        if (strcmp(peers[i].address, addresses[to]) == 0)
            return peers[i].control_up;
    return false;
}

/* Grown from one, whose cluster.seeds names nobody else. */
Test(group, a_first_node_that_lost_its_disk_begins_no_second_cluster, .init = setup, .fini = teardown)
{
    uint64_t id;

    seed_count = 1;
    form();
    for (unsigned i = 0; i < NODES; i++)
        eventually(votes(leader(), i + 1));
    cr_assert_eq(declare(1, "kept", &id), 0);
    node_close(0);
    file_remove_tree(nodes[0].dir);
    node_open(0);
    eventually(strstr(group(0).text, "a member of a cluster connects to this node") != NULL); /* whose port is not ours */
    cr_assert_eq(group(0).phase, TOPOLOGY_FORMING);
    node_close(0);
    seed_count = 2;
    node_open(0);
    eventually(is_member(0));
    cr_assert_eq(topology_node_id(nodes[0].topology), NODES + 1);
    cr_assert(knows(0, id));
}

/* It wrote the founding down and was killed before it was over. */
Test(group, a_node_that_is_promised_takes_no_other_founding, .init = setup, .fini = teardown)
{
    struct identity id = {.level = 1, .node_id = 1, .cluster_id = "the first one", .node_uuid = "the promised"};
    struct raft_member self = {.node = {.id = 1}, .voter = true, .address = SLICE_LIT("here")};
    struct buf commit = {0}, config = {0};

    cr_assert_eq(file_make_dirs(nodes[0].dir), 0);
    cr_assert_eq(identity_save(nodes[0].dir, &id), 0);
    node_open(0);
    node_open(1);
    eventually(reaches(1, 0));
    memcpy(self.node.uuid, id.node_uuid, 16);
    raft_config_encode(&self, 1, &config);
    buf_put(&commit, "the second one..", 16);
    buf_put_be32(&commit, 8);
    buf_put_lslice(&commit, buf_slice(&config));
    buf_fini(&config);
    cr_assert_eq(ask(1, 0, BUS_FORM_COMMIT, &commit), ERR_FOREIGN);
    cr_assert_eq(group(0).phase, TOPOLOGY_FORMING);
}

/* Rule 17, metadata: clients reach it as ever. */
Test(group, a_node_that_is_being_drained_is_waited_for, .init = setup, .fini = teardown)
{
    struct topology_proposal drain = {0};
    struct lost added = {0};
    unsigned l;

    form();
    for (unsigned i = 0; i < NODES; i++)
        activate(i);
    l = leader();
    lagging = (l + 1) % NODES;
    topo_cmd_node_drain(&drain.command, topology_node_id(nodes[lagging].topology), TOPO_DRAIN_LEADERS);
    cr_assert_eq(topology_propose_wait(nodes[l].topology, &drain), 0);
    buf_fini(&drain.command);
    on_the_others(leave_out_who_lags);
    topo_cmd_vhost_add(&added.p.command, slice_str("added"));
    added.p.done = lost_done;
    topology_propose(nodes[l].topology, &added.p);
    eventually(has_vhost(l, "added"));
    for (int i = 0; i < 50; i++)
        nap();
    cr_assert(!added.done);
    on_the_others(send_to_all_again);
    eventually(added.done);
    cr_assert(has_vhost(lagging, "added"));
    buf_fini(&added.p.command);
}

Test(group, what_a_snapshot_holds_already_is_done_once, .init = setup, .fini = teardown)
{
    int err;

    form_and_settle();
    err = answer_behind_a_snapshot();
    cr_assert_eq(err, 0, "%s", err_text(err));
}

Test(group, a_restarted_node_catches_up_and_a_late_one_joins, .init = setup, .fini = teardown)
{
    uint64_t id;

    form();
    node_close(2);
    cr_assert_eq(declare(0, "while-away", &id), 0);
    node_open(2);
    eventually(is_member(2));
    cr_assert(knows(2, id));
    node_open(3);
    eventually(is_member(3));
    cr_assert(knows(3, id));
    cr_assert_eq(topology_node_id(nodes[3].topology), 4);
    cr_assert_eq(group(3).count, 4);
}

static void expect_to_wait_for_upgrade(unsigned i)
{
    nodes[i].is_older = true;
    node_open(i);
    eventually(strstr(group(i).text, "stop all nodes and start the new build") != NULL);
    cr_assert_eq(topology_node_id(nodes[i].topology), 0);
    node_close(i);
    nodes[i].is_older = false;
    node_open(i);
    for (unsigned k = 0; k <= i; k++)
        eventually(is_member(k));
}

Test(group, an_older_node_neither_forms_nor_joins_until_it_is_upgraded, .init = setup, .fini = teardown)
{
    node_open(0);
    node_open(1);
    expect_to_wait_for_upgrade(2);
    expect_to_wait_for_upgrade(3);
}

/* A machine image made after a founder's first start: its uuid is that of a voter, its log is empty. */
static void put_back_image(unsigned i)
{
    struct identity now, then = {.level = 1};

    cr_assert_eq(identity_load(nodes[i].dir, &now), 0);
    memcpy(then.node_uuid, now.node_uuid, 16);
    file_remove_tree(nodes[i].dir);
    cr_assert_eq(file_make_dirs(nodes[i].dir), 0);
    cr_assert_eq(identity_save(nodes[i].dir, &then), 0);
}

Test(group, a_disk_from_before_the_founding_never_votes, .init = setup, .fini = teardown)
{
    uint64_t id;

    form();
    node_close(0);
    cr_assert_eq(declare(1, "promised", &id), 0); /* by 1 and 2 */
    node_close(1);
    node_close(2);
    put_back_image(2);
    /* Who only just started has nothing applied, and yet has to know. */
    node_open(0);
    node_open(2);
    eventually(strstr(group(2).text, "older than the cluster's record") != NULL);
    cr_assert_eq(group(2).phase, TOPOLOGY_FORMING);
    cr_assert(!topology_is_leading(nodes[0].topology));
    node_open(1);
    eventually(is_member(0) && is_member(1));
    cr_assert(knows(0, id) && knows(1, id));
    cr_assert_eq(group(2).phase, TOPOLOGY_FORMING);
}

/* As it is on a founder that was cut off from the founding on. */
static void put_back_founding(unsigned i, const struct raft_member *members, size_t n)
{
    struct raft_recovered rec;
    struct raft_store *store;
    struct identity id;
    struct slice payload;
    char raft[80];

    cr_assert_eq(identity_load(nodes[i].dir, &id), 0);
    id.epoch = 0;
    file_remove_tree(nodes[i].dir);
    cr_assert_eq(file_make_dirs(nodes[i].dir), 0);
    cr_assert_eq(identity_save(nodes[i].dir, &id), 0);
    snprintf(raft, sizeof(raft), "%s/raft", nodes[i].dir);
    cr_assert_eq(raft_store_open(raft, NULL, NULL, &store, &rec, &payload), 0);
    cr_assert_eq(raft_store_form(store, members, n, &rec), 0);
    raft_store_close(store);
}

Test(group, a_disk_from_before_the_founding_waits_for_who_may_know_it, .init = setup, .fini = teardown)
{
    struct raft_member *members;
    struct buf config = {0};
    uint64_t id;
    size_t n;

    form();
    buf_put_slice(&config, raft_config(nodes[0].topology->raft));
    cr_assert_eq(raft_config_decode(buf_slice(&config), &members, &n), 0);
    cr_assert_eq(declare(1, "promised", &id), 0);
    for (unsigned i = 0; i < NODES; i++)
        node_close(i);
    put_back_founding(0, members, n);
    put_back_image(2);
    node_open(0);
    node_open(2);
    eventually(strstr(group(2).text, "more initial members must confirm") != NULL);
    cr_assert_eq(group(2).phase, TOPOLOGY_FORMING);
    cr_assert(!topology_is_leading(nodes[0].topology));
    mem_free(members);
    buf_fini(&config);
}

struct forged {
    struct topology_store *t;
    struct bus_peer from;
    struct raft_message vote;
    bool raised_term;
};

/* One turn of the control worker, so that no real election comes in between. */
static void hand_in(struct worker *w, void *arg)
{
    struct forged *f = arg;
    uint64_t term = raft_current_term(f->t->raft);
    struct buf message = {0};

    (void)w;
    f->vote.term = term + 1;
    f->vote.index_term = term;
    raft_encode(&f->vote, &message);
    host_handle_raft(f->t, &f->from, NULL, buf_slice(&message));
    f->raised_term = raft_current_term(f->t->raft) > term;
    buf_fini(&message);
}

/* The bus refuses it, too, but only when it has looked again. */
Test(group, an_old_copy_of_a_disk_has_no_say_in_a_moment_either, .init = setup, .fini = teardown)
{
    struct forged f = {.from = {.address = "a copy"}, .vote = {.type = RAFT_MSG_VOTE, .transfer = true, .index = 1000}};
    struct identity id;
    unsigned l, copied;
    int err;

    form();
    l = leader();
    copied = (l + 1) % NODES;
    cr_assert_eq(identity_load(nodes[copied].dir, &id), 0);
    f.t = nodes[(l + 2) % NODES].topology;
    memcpy(f.from.uuid, id.node_uuid, 16);
    f.vote.from.id = id.node_id;
    f.vote.to.id = topology_node_id(f.t);
    memcpy(f.vote.from.uuid, id.node_uuid, 16);
    memcpy(f.vote.to.uuid, f.t->identity.node_uuid, 16);
    worker_run(workers_extra(nodes[(l + 2) % NODES].workers, 0), hand_in, &f);
    cr_assert_not(f.raised_term);
    f.from.node_epoch = id.epoch;
    worker_run(workers_extra(nodes[(l + 2) % NODES].workers, 0), hand_in, &f);
    cr_assert(f.raised_term, "from the disk as it is, it counts");

    do { /* that vote began an election */
        struct buf join = {0};

        l = leader();
        buf_put(&join, id.node_uuid, 16);
        buf_put_lslice(&join, slice_str(addresses[copied]));
        buf_put_lslice(&join, slice_str("copy"));
        buf_put_be32(&join, 8);
        err = ask((l + 1) % NODES, l, BUS_JOIN, &join);
    } while (err == ERR_NO_LEADER);
    cr_assert_eq(err, ERR_FENCED, "%s", err_name(err));
}

/* On a leader that nobody hears: a new member stands in the log, uncommitted, when the log is long enough for a snapshot. */
static void snapshot_amid_a_change_of_members(struct worker *w, void *arg)
{
    static uint8_t large[1000000];
    struct topology_store *t = arg;
    struct raft_event change = {.type = RAFT_CHANGE, .change = RAFT_ADD_LEARNER, .member = {.node = {.id = 9, .uuid = "nobody"}, .address = SLICE_LIT("127.0.0.1:1")}};
    struct raft_event propose = {.type = RAFT_PROPOSE, .payload_count = 1};
    struct buf b = {0};
    struct slice payload;

    (void)w;
    cr_assert_eq(raft_config_index(t->raft), 1);
    bus_set_targets(t->o.bus, NULL, 0);
    cr_assert_eq(host_step(t, &change, NULL), 0);
    topo_cmd_config_put(&b, slice_str("large"), slice_of(large, sizeof(large)));
    payload = buf_slice(&b);
    propose.payloads = &payload;
    for (unsigned i = 0; i < 5; i++)
        cr_assert_eq(host_step(t, &propose, NULL), 0);
    store_turn(t);
    cr_assert_neq(t->snapshot_index, 0);
    cr_assert_gt(raft_config_index(t->raft), t->snapshot_index);
    buf_fini(&b);
}

/* A configuration that is not committed may be taken back; in a snapshot it would be for good. */
Test(group, a_snapshot_has_the_members_of_its_index, .init = setup, .fini = teardown)
{
    struct raft_member *members;
    struct buf file = {0};
    char path[128];
    unsigned l;
    size_t n;

    form();
    l = leader();
    worker_run(workers_extra(nodes[l].workers, 0), snapshot_amid_a_change_of_members, nodes[l].topology);
    snprintf(path, sizeof(path), "%s/raft/snapshot-%llu", nodes[l].dir, (unsigned long long)nodes[l].topology->snapshot_index);
    eventually(file_read(path, 64u << 20, &file) == 0);
    /* raft_log.h draws it: the length at 36, the configuration at 44. */
    cr_assert_eq(raft_config_decode(slice_of(file.data + 44, be32_get(file.data + 36)), &members, &n), 0);
    cr_assert_eq(n, NODES);
    mem_free(members);
    buf_fini(&file);
}

/* Each proposal is answered only when all nodes have applied it. */
static void change_on_all_nodes(unsigned count)
{
    for (unsigned i = 0; i < count; i++) {
        struct lost change = {.p = {.done = lost_done, .until_us = clock_mono_us() + HOUR_US}};
        char name[32];

        snprintf(name, sizeof(name), "v%u", i);
        topo_cmd_vhost_add(&change.p.command, slice_str(name));
        topology_propose(nodes[i % NODES].topology, &change.p);
        eventually(change.done);
        cr_assert_eq(change.p.err, 0);
        buf_fini(&change.p.command);
    }
}

/* More than a window of unanswered messages: the one with the full disk goes on following. */
Test(group, a_controller_whose_disk_is_full_gives_way_and_nobody_waits_for_it, .init = setup, .fini = teardown)
{
    uint64_t id;
    unsigned full;

    form();
    for (unsigned i = 0; i < NODES; i++)
        activate(i);
    full = leader();
    disk_room_below(nodes[full].dir, 0);
    cr_assert_eq(declare(full, "first", &id), 0);
    eventually(leader() != full);
    change_on_all_nodes(60);
    cr_assert(knows(full, id));
    disk_room(-1);
    cr_assert_eq(declare(full, "last", &id), 0);
    node_close(full);
    node_open(full);
    eventually(is_member(full));
    cr_assert(knows(full, id));
}

/* tier: slow */
Test(group, a_node_that_was_removed_while_it_was_away_is_told_so, .init = setup, .fini = teardown)
{
    struct topology_proposal p = {0};

    form();
    node_close(2);
    topo_cmd_node_remove(&p.command, 3);
    cr_assert_eq(topology_propose_wait(nodes[0].topology, &p), 0);
    buf_fini(&p.command);
    eventually(group(0).count == 2);
    node_open(2);
    eventually(group(2).phase == TOPOLOGY_FAILED);
    cr_assert_not_null(strstr(group(2).text, "removed from its cluster"), "%s", group(2).text);
    cr_assert_not_null(strstr(group(2).text, "empty data directory"), "%s", group(2).text);
}

static void answer_registration_after_removal(struct worker *w, void *arg)
{
    struct topology_store *t = arg;
    struct topo_result result = {0};
    struct buf command = {0};

    (void)w;
    topo_cmd_node_remove(&command, t->identity.node_id);
    cr_assert(topo_state_apply(&t->state, buf_slice(&command), &result) == 0 && result.err == 0);
    buf_fini(&command);
    store_publish(t);
    t->registration.done(&t->registration);
}

Test(group, a_node_that_is_removed_while_it_registers_is_told_so, .init = setup, .fini = teardown)
{
    form();
    worker_run(workers_extra(nodes[2].workers, 0), answer_registration_after_removal, nodes[2].topology);
    eventually(group(2).phase == TOPOLOGY_FAILED);
    cr_assert_not_null(strstr(group(2).text, "removed from its cluster"), "%s", group(2).text);
}

Test(group, a_removed_node_rejects_proposals_as_in_a_shutdown, .init = setup, .fini = teardown)
{
    struct topology_proposal p = {0};
    uint64_t id;

    form();
    topo_cmd_node_remove(&p.command, 3);
    node_close(2);
    cr_assert_eq(topology_propose_wait(nodes[0].topology, &p), 0);
    buf_fini(&p.command);
    eventually(group(0).count == 2);
    node_open(2);
    eventually(group(2).phase == TOPOLOGY_FAILED);
    cr_assert_eq(declare(2, "late", &id), ERR_CLOSED);
}

/* tier: slow */
Test(group, without_a_majority_a_proposal_ends_in_bounded_time, .init = setup, .fini = teardown)
{
    uint64_t id;
    int err;

    form();
    node_close(1);
    node_close(2);
    err = declare(0, "lost", &id);
    cr_assert(err == ERR_NO_LEADER || err == ERR_TIMEOUT, "%s", err_name(err));
    node_open(1);
    eventually(is_member(1));
    while (declare(0, "found", &id) != 0)
        nap();
}

Test(group, a_node_far_behind_is_sent_a_snapshot, .init = setup, .fini = teardown)
{
    static char args[64 << 10];
    struct topology_proposal p = {0};
    uint64_t doomed, id;
    char name[32];

    form();
    cr_assert_eq(declare(0, "doomed", &doomed), 0);
    eventually(knows(2, doomed));
    node_close(2);
    topo_cmd_queue_delete(&p.command, doomed);
    cr_assert_eq(topology_propose_wait(nodes[0].topology, &p), 0);
    buf_fini(&p.command);
    memset(args, 'x', sizeof(args));
    /* Twice what a log may hold before it is replaced by a snapshot, and more than is kept behind one. */
    for (unsigned i = 0; i < 200; i++) {
        p = (struct topology_proposal){0};
        topo_cmd_config_put(&p.command, slice_str("big"), slice_of(args, sizeof(args)));
        cr_assert_eq(topology_propose_wait(nodes[i % 2].topology, &p), 0);
        buf_fini(&p.command);
    }
    snprintf(name, sizeof(name), "after");
    cr_assert_eq(declare(0, name, &id), 0);
    node_open(2);
    eventually(is_member(2));
    cr_assert(knows(2, id));
    cr_assert(!knows(2, doomed));
    eventually(nodes[0].deleted == 1 && nodes[1].deleted == 1);
}
