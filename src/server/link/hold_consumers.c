/* A source that was away may have been replaced. What its shovels and federation links then took from other
 * brokers would be discarded when it rejoins.
 *
 * A node runs them only while it is *cleared*. It becomes so by asking the other cluster, or a node that is
 * cleared, and stays so while it is part of a majority. That state is in memory, so it ends exactly when the whole
 * cluster is away. The verdict that the cluster was replaced is in the topology, and outlasts the link. */
#include "cluster/topology/commands.h"
#include "io/periodic.h"
#include "server/link/private.h"

#define HELD SLICE_LIT("held")
#define RELEASED SLICE_LIT("released")

enum { RENEW_MS = 250, AWAY_US = 3000000, PROBE_MS = 1500, PROBE_INTERVAL_US = 1000000 };

static bool is_linked_source(const struct cluster_link *link)
{
    return link_has_source_data(link) && link->name[0] != '\0';
}

void link_clear_node(struct links *l)
{
    l->consumers.cleared_until_us = clock_mono_us() + AWAY_US;
}

bool link_node_is_cleared(struct links *l)
{
    return clock_mono_us() < l->consumers.cleared_until_us;
}

static void renew(struct worker *w, struct io_timer *t)
{
    struct links *l = CONTAINER_OF(t, struct links, consumers.timer);
    struct cluster_link link;

    (void)w;
    if (!links_are_available(l))
        return;
    topo_cluster_link(topology_view(l->server->topology), &link);
    if (link_node_is_cleared(l) || !is_linked_source(&link))
        link_clear_node(l);
}

void link_start_clearance(struct worker *w, void *links)
{
    struct links *l = links;

    io_timer_init(&l->consumers.timer, renew);
    io_periodic_start(w, &l->consumers.timer, RENEW_MS);
}

bool links_are_outdated(const struct topology *v)
{
    return slice_eq(topo_config(v, LINK_CONSUMERS_SETTING), HELD);
}

const char *links_hold_reason(struct server *s, const struct topology *v)
{
    struct cluster_link link;

    topo_cluster_link(v, &link);
    if (!link_has_source_data(&link))
        return "this cluster is a standby; it starts after a promotion";
    if (link.drill)
        return "held during the drill, so that production gets all messages; see gomsgctl why link";
    if (link_is_replaced(&link) || links_are_outdated(v))
        return "held because the other cluster was promoted or has newer data; if this cluster is "
               "production, "
               "run gomsgctl link release; a later rejoin discards what it then consumes";
    if (!is_linked_source(&link) || !server_is_clustered(s))
        return NULL;
    if (s->links == NULL)
        return "held because this node cannot ask whether the standby was promoted; set cluster.link_listen, "
               "or "
               "give up the standby with gomsgctl link delete NAME";
    if (link_node_is_cleared(s->links))
        return NULL;
    return "held until the other cluster confirms that it was not promoted; if this cluster is production, "
           "run gomsgctl link release; a later rejoin discards what it then consumes";
}

/* ---- the verdict ---- */

static bool verdict_is(struct server *s, struct slice verdict)
{
    struct slice stored = topo_config(topology_pin(s->topology), LINK_CONSUMERS_SETTING);
    bool same = slice_eq(stored, verdict);

    topology_unpin(s->topology);
    return same;
}

static int store_verdict(struct server *s, struct slice verdict)
{
    struct topology_proposal p = {0};
    int err;

    if (verdict_is(s, verdict))
        return 0;
    if (verdict.len == 0)
        topo_cmd_config_delete(&p.command, SLICE_LIT(LINK_CONSUMERS_SETTING));
    else
        topo_cmd_config_put(&p.command, SLICE_LIT(LINK_CONSUMERS_SETTING), verdict);
    err = topology_propose_wait(s->topology, &p);
    buf_fini(&p.command);
    return err;
}

static bool was_replaced(const struct cluster_link *link, const struct peer_status *peer)
{
    if (peer->is_linked && (peer->link.role > LINK_DEMOTED || peer->link.drill))
        return link_was_rolled_back(link, peer);
    return peer->link.generation > link->generation;
}

static bool is_attaching(const struct cluster_link *link, const struct peer_status *peer)
{
    return !peer->is_linked && peer->link.generation == link->tolerated_generation;
}

void link_judge_peer(struct links *l, const struct peer_status *peer)
{
    struct server *s = l->server;
    struct cluster_link link;
    int err = 0;

    link_read(s, &link);
    if (!is_linked_source(&link) || !links_are_available(l) || peer->link.role == LINK_PROMOTING)
        return;
    if (link_was_rolled_back(&link, peer) && !link_confirm_rollback(l, peer->link.history))
        return;
    if (!was_replaced(&link, peer)) {
        err = store_verdict(s, SLICE_NONE);
    } else if (verdict_is(s, SLICE_NONE) && !is_attaching(&link, peer)) {
        diag_warn("the other cluster was promoted or has newer data; shovels and federation links are held",
                  "link=%s hint=\"gomsgctl why link\"", link.name);
        err = store_verdict(s, HELD);
    }
    if (err == 0 && !verdict_is(s, RELEASED))
        err = link_follow_promotion(s, &link, peer);
    if (err == 0)
        link_clear_node(l);
}

static void ask_peer(struct links *l, const struct cluster_link *link)
{
    struct peer_status peer;
    struct buf why = {0};

    if (link_peer_status(l, link, PROBE_MS, &peer, &why) == 0)
        link_judge_peer(l, &peer);
    buf_fini(&why);
}

void link_ask_peer(struct links *l)
{
    struct cluster_link link;

    link_read(l->server, &link);
    if (is_linked_source(&link))
        ask_peer(l, &link);
}

static void ask_nodes(struct links *l)
{
    struct node_answers answers = {0};

    link_query_nodes(l, &(struct link_query){.kind = LINK_CHECK_CLEARED, .point = 1}, &answers);
    if (answers.answered != 0)
        link_clear_node(l);
    buf_fini(&answers.result);
}

void link_check_clearance(struct links *l)
{
    struct cluster_link link;

    link_read(l->server, &link);
    if (link.role > LINK_DEMOTED)
        (void)store_verdict(l->server, SLICE_NONE); /* the next call retries */
    if (!is_linked_source(&link) || link_node_is_cleared(l) || clock_mono_us() < l->consumers.next_us)
        return;
    l->consumers.next_us = clock_mono_us() + PROBE_INTERVAL_US;
    ask_peer(l, &link);
    if (!link_node_is_cleared(l))
        ask_nodes(l);
}

json_t *admin_link_release(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    struct cluster_link link;
    int err;

    link_read(s, &link);
    if ((argc != 0 || link.name[0] != '\0') &&
        link_find(s, argc != 0 ? argv[0] : slice_str(link.name), &link, why) != 0)
        return NULL;
    if (!link_has_source_data(&link) || link.drill) {
        buf_printf(why,
                   "this cluster would take production's messages; if production is lost, run gomsgctl link "
                   "promote %s",
                   link.name);
        return NULL;
    }
    if (is_linked_source(&link))
        ask_peer(s->links, &link); /* or the next probe could hold them again */
    err = verdict_is(s, HELD) ? store_verdict(s, is_linked_source(&link) ? RELEASED : SLICE_NONE) : 0;
    if (err != 0) {
        buf_put_str(why, topology_answer_text(err));
        return NULL;
    }
    if (link_override_promotion(s, why) != 0)
        return NULL;
    if (s->links != NULL)
        link_clear_node(s->links);
    return json_object();
}
