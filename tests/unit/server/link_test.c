/* What the coordinators of a link wait for (src/server/link). The test answers for the nodes and for the
 * other cluster, and holds the link's stored state. Node i + 1 leads partition i. A node that is late
 * catches up only after the coordinator has slept a few times. */
#include <criterion/criterion.h>

#include "server/link/private.h"
#include "server/tiering/tiering.h"
#include "tests/unit/replicate/fakes.h"

enum { NODES = 3, PARTITIONS = 2, SLEEPS = 3 };

static struct sim s;
static struct server server;
static struct links links = {.server = &server};
static struct cluster_link stored = {.name = "dr", .version = 1};

static enum { NOBODY, PARTITION, REPLICA, NODE_TOPOLOGY, OWN_TOPOLOGY, POINT, SWITCHOVER } late;
static _Atomic unsigned sleeps;
static unsigned sleeps_at_demotion;

static bool has_caught_up(void)
{
    return sleeps >= SLEEPS;
}

/* ---- the nodes ---- */

static void put_ready(uint32_t node, enum link_query_kind kind, struct buf *out)
{
    bool is_late = !has_caught_up() && ((late == PARTITION && node == 2) || (late == REPLICA && node == 3));

    for (uint32_t i = 0; i < PARTITIONS && !is_late; i++)
        if (kind == LINK_CHECK_ROLE || kind == LINK_CHECK_TRUNCATED || node == i + 1)
            buf_put_be32(out, i);
}

static void answer_query(void *arg, const struct bus_peer *from, struct bus_request *req,
                         struct slice payload)
{
    struct sim_node *n = arg;
    uint64_t index = topology_view(n->topology)->index;
    struct buf ready = {0}, out = {0};

    (void)from;
    put_ready(n->id, (enum link_query_kind)payload.data[0], &ready);
    buf_put_be64(&out, index - (late == NODE_TOPOLOGY && n->id == 2 && !has_caught_up()));
    buf_put_be64(&out, index);
    buf_put_u8(&out, false);
    buf_put_u8(&out, 0);
    buf_put_be64(&out, 0);
    buf_put_lslice(&out, SLICE_LIT(""));
    buf_put_lslice(&out, buf_slice(&ready));
    bus_reply(n->bus, req, 0, buf_slice(&out));
    buf_fini(&ready);
    buf_fini(&out);
}

static void answer_pause(void *node, const struct bus_peer *from, struct bus_request *req,
                         struct slice payload)
{
    (void)from, (void)payload;
    bus_reply(((struct sim_node *)node)->bus, req, 0, SLICE_NONE);
}

/* ---- in place of peer.c ---- */

int link_call_peer(struct links *l, const struct cluster_link *link, struct peer_request q,
                   struct buf *response, struct buf *why)
{
    (void)l, (void)why;
    if (q.type == WAN_DEMOTE) {
        sleeps_at_demotion = sleeps;
        sleeps = 0;
        if (late != SWITCHOVER)
            stored.role = LINK_SOURCE;
        return 0;
    }
    cr_assert_eq(q.type, WAN_POINT);
    buf_put_be64(response, 1);
    buf_put_u8(response, POINT_WHOLE | POINT_HISTORY);
    buf_put_lslice(response, SLICE_LIT(""));
    buf_put_be64(response, link->history);
    topo_image_definitions(topology_view(server.topology), response);
    return 0;
}

int link_peer_status(struct links *l, const struct cluster_link *link, uint64_t timeout_ms,
                     struct peer_status *ret, struct buf *why)
{
    (void)l, (void)link, (void)timeout_ms, (void)why;
    *ret = (struct peer_status){0};
    return 0;
}

int link_adopt_promotion_point(struct links *l, const struct cluster_link *link, struct buf *point,
                               struct buf *patch, struct buf *why)
{
    (void)l, (void)link, (void)point, (void)patch, (void)why;
    return ERR_UNSUPPORTED;
}

void link_disconnect(struct links *l, struct wan_client **client)
{
    (void)l, (void)client;
}

/* ---- in place of link.c, status.c, repair.c and hold_consumers.c ---- */

void link_repair(struct links *l, const struct cluster_link *link)
{
    (void)l, (void)link;
}

void link_replace_lost_partitions(struct server *unused)
{
    (void)unused;
    cr_assert_fail("all partitions have a leader");
}

void link_clear_node(struct links *l)
{
    (void)l;
}

bool links_sleep_ms(struct links *l, uint64_t ms)
{
    (void)l, (void)ms;
    sleeps++;
    if (late != POINT || has_caught_up())
        stored.point_ms = stored.point_ms != 0 ? INT64_MAX : 0;
    if (late == SWITCHOVER && has_caught_up())
        stored.role = LINK_SOURCE;
    return true;
}

int tiering_await_history(struct server *unused, struct buf *why)
{
    (void)unused;
    (void)why;
    return 0;
}

uint64_t link_topology_index(struct server *unused)
{
    (void)unused;
    return topology_view(server.topology)->index - (late == OWN_TOPOLOGY && !has_caught_up());
}

void link_read(struct server *unused, struct cluster_link *ret)
{
    (void)unused;
    *ret = stored;
}

int link_find(struct server *unused, struct slice name, struct cluster_link *ret, struct buf *why)
{
    (void)name, (void)why;
    link_read(unused, ret);
    return 0;
}

int link_update(struct server *unused, struct cluster_link *next, struct slice patch, struct buf *why)
{
    (void)unused, (void)patch, (void)why;
    next->version++;
    stored = *next;
    return 0;
}

int link_edit(struct server *unused, enum link_role role, void (*edit)(struct cluster_link *, const void *),
              const void *arg, struct buf *why)
{
    (void)unused, (void)why;
    cr_assert_eq(stored.role, role);
    edit(&stored, arg);
    return 0;
}

int link_override_promotion(struct server *unused, struct buf *why)
{
    (void)unused, (void)why;
    cr_assert_fail("no test has a replaced source");
    return 0;
}

int link_fail(struct buf *why, int err, const char *format, ...)
{
    buf_put_str(why, format);
    return err;
}

void link_copy_text(char *to, size_t size, struct slice text)
{
    (void)size, (void)text;
    to[0] = '\0';
}

void link_put_own_addresses(struct server *unused, struct buf *out)
{
    (void)unused;
    buf_put_lslice(out, SLICE_LIT(""));
}

uint64_t link_random_id(void)
{
    return 1;
}

int64_t link_lag_ms(const struct cluster_link *link)
{
    (void)link;
    return 0;
}

const char *link_role_name(enum link_role role)
{
    (void)role;
    return "";
}

bool admin_rate_arg(struct slice arg, int64_t *ret, struct buf *why)
{
    (void)why;
    return slice_to_i64(arg, ret);
}

bool topology_is_leading(const struct topology_store *t)
{
    (void)t;
    return true;
}

unsigned bus_peers(struct bus *b, struct bus_peer_info *ret, unsigned max)
{
    (void)b, (void)ret, (void)max;
    return 0;
}

/* ---- tests ---- */

static void begin(enum link_role role)
{
    sim_init(&s, NODES, PARTITIONS);
    s.lag_max_ms = 3600000;
    sim_begin(&s, NODES);
    for (uint32_t node = 1; node <= NODES; node++) {
        bus_handle(s.node[node].bus, BUS_LINK_QUERY, answer_query, &s.node[node]);
        bus_handle(s.node[node].bus, BUS_LINK_PAUSE, answer_pause, &s.node[node]);
    }
    server = (struct server){
        .bus = s.node[1].bus, .topology = s.node[1].topology, .logs = s.node[1].store, .links = &links};
    links.worker = workers_get(s.node[1].ws, 0);
    mutex_init(&links.lock);
    pthread_cond_init(&links.finished, NULL);
    service_thread_init(&links.serving, "link-source", NULL, NULL);
    stored.role = role;
}

static void end(void)
{
    link_stop_following(&links);
    buf_fini(&links.source.definitions);
    service_thread_fini(&links.serving);
    sim_end(&s);
}

static void expect_point_taken_late(void)
{
    struct recovery_point point = {0};
    struct buf why = {0};

    begin(LINK_SOURCE);
    cr_assert_eq(link_take_point(&links, LINK_SOURCE, &point, &why), 0);
    cr_assert(has_caught_up());
    buf_fini(&point.image);
    end();
}

Test(link, a_point_is_taken_when_all_partitions_have_committed_it)
{
    late = PARTITION;
    expect_point_taken_late();
}

Test(link, a_point_is_taken_when_this_node_knows_all_its_logs)
{
    late = OWN_TOPOLOGY;
    expect_point_taken_late();
}

static void expect_point_stored_late(void)
{
    begin(LINK_STANDBY);
    (void)link_follow(&links);
    cr_assert_neq(stored.point_ms, 0);
    cr_assert(has_caught_up());
    end();
}

Test(link, a_point_is_stored_when_all_partitions_have_fsynced_it)
{
    late = PARTITION;
    expect_point_stored_late();
}

Test(link, a_point_is_stored_when_all_nodes_know_its_logs)
{
    late = NODE_TOPOLOGY;
    expect_point_stored_late();
}

Test(link, a_reset_ends_when_all_replicas_have_made_it_even_fenced_ones)
{
    late = REPLICA;
    begin(LINK_RESETTING);
    sim_fence(&s, 3, false);
    (void)link_follow(&links);
    cr_assert_eq(stored.role, LINK_RESETTING);
    late = NOBODY;
    (void)link_follow(&links);
    cr_assert_eq(stored.role, LINK_STANDBY);
    end();
}

Test(link, the_truncation_of_a_promotion_ends_when_all_replicas_have_made_it)
{
    late = REPLICA;
    begin(LINK_SOURCE);
    stored.truncates = true;
    (void)link_follow(&links);
    cr_assert(stored.truncates);
    late = NOBODY;
    (void)link_follow(&links);
    cr_assert_not(stored.truncates);
    end();
}

static void become_source_by(admin_handler *subcommand)
{
    struct buf why = {0};
    json_t *result;

    begin(LINK_STANDBY);
    stored.point_ms = 1;
    stored.lossless = true;
    result = subcommand(&server, 1, &SLICE_LIT("dr"), &why);
    cr_assert_not_null(result);
    cr_assert_eq(stored.role, LINK_SOURCE);
    json_decref(result);
    end();
}

Test(link, a_promotion_waits_until_all_partitions_have_stopped_fetching)
{
    late = PARTITION;
    become_source_by(admin_link_promote);
    cr_assert(has_caught_up());
}

Test(link, a_switchover_demotes_the_source_when_the_standby_has_caught_up)
{
    late = POINT;
    become_source_by(admin_link_switchover);
    cr_assert_geq(sleeps_at_demotion, SLEEPS);
}

Test(link, a_switchover_returns_when_the_standby_has_the_last_records)
{
    late = SWITCHOVER;
    become_source_by(admin_link_switchover);
    cr_assert(has_caught_up());
}
