/* The standby's topology has the lag, so each of its nodes reports it. The source asks the standby. */
#include "metrics/metrics.h"
#include "server/link/private.h"

enum { PROBE_MS = 1500, PROBE_INTERVAL_US = 1000000 };

const char *link_role_name(enum link_role role)
{
    static const char *const names[] = {"source", "demoted", "resetting", "standby", "promoting"};

    return names[role];
}

int64_t link_lag_ms(const struct cluster_link *link)
{
    return link->point_ms == 0 ? -1 : MAX_OF(clock_wall_ms() - link->point_ms, (int64_t)0);
}

static void set_state(json_t *row, const char *state, struct slice problem)
{
    json_object_set_new(row, "state", json_string(state));
    json_object_set_new(row, "problem", admin_json_slice(problem));
}

static const char *standby_state(const struct cluster_link *link, int64_t lag_ms)
{
    if (link->role == LINK_DEMOTED || link->role == LINK_PROMOTING)
        return "switching";
    if (link->problem[0] != '\0')
        return "interrupted";
    if (lag_ms < 0 || link->partial)
        return "copying";
    return lag_ms > LINK_LAG_WARNING_MS ? "lagging" : "following";
}

static void put_new_source(const struct cluster_link *link, struct buf *out)
{
    buf_printf(out,
               "; if the new cluster is production, gomsgctl link create %s ADDRESS --discard here replaces "
               "all data with that cluster's",
               link->name);
}

static void put_advice(const struct cluster_link *link, struct buf *out)
{
    const char *name = link->name;

    if (link->role == LINK_DEMOTED)
        buf_printf(
            out, "gomsgctl link promote %s --force on the former source cancels the switchover without loss",
            name);
    else if (link->role == LINK_PROMOTING)
        buf_printf(
            out,
            "if the promotion was interrupted, repeat gomsgctl link promote %s or gomsgctl link drill %s",
            name, name);
    else if (link->role == LINK_RESETTING)
        buf_put_str(out,
                    "start all nodes of the standby, or remove lost ones with gomsgctl cluster forget NODE");
    else if (strcmp(link->problem, LINK_ROLLED_BACK) == 0)
        buf_printf(
            out,
            "on the standby, gomsgctl link promote %s --force opens its data, which lacks the source's "
            "writes since the rollback, and gomsgctl link rejoin %s --discard copies the source again, "
            "which loses the writes that were rolled back",
            name, name);
    else
        buf_printf(
            out,
            "see gomsgctl why on both clusters; if the source is lost, run gomsgctl link promote %s on "
            "the standby, which loses the writes since the recovery point",
            name);
    if (link->role == LINK_STANDBY && strstr(link->problem, LINK_FOREIGN) != NULL)
        put_new_source(link, out);
}

static void describe_standby(json_t *row, const struct cluster_link *link, int64_t lag_ms)
{
    struct buf text = {0};

    if (link->problem[0] != '\0')
        buf_printf(&text, "%s; ", link->problem);
    if (text.len != 0 || link->role == LINK_DEMOTED || link->role == LINK_PROMOTING)
        put_advice(link, &text);
    set_state(row, standby_state(link, lag_ms), text.len != 0 ? buf_slice(&text) : SLICE_LIT(""));
    buf_fini(&text);
    if (link->role == LINK_DEMOTED)
        return;
    if (lag_ms >= 0)
        json_object_set_new(row, "lag_us", json_integer(MIN_OF(lag_ms, INT64_MAX / 1000) * 1000));
    json_object_set_new(row, "lag_bytes", json_integer((json_int_t)link->lag_bytes));
    if (link->throttle != 0)
        json_object_set_new(row, "throttle", json_integer((json_int_t)link->throttle));
}

static void put_drill(const struct cluster_link *link, const struct cluster_link *peer, struct buf *out)
{
    if (link->drill ? peer->history < link->history : link->history < peer->history) {
        buf_printf(out,
                   "production was rolled back, and only the drill's cluster has the lost writes; there, "
                   "gomsgctl link promote %s --force --accept-inconsistent keeps them, with the drill's "
                   "changes and without production's later writes, and gomsgctl link rejoin %s --discard "
                   "--accept-loss deletes them",
                   link->name, link->name);
        return;
    }
    buf_printf(
        out,
        "%s cluster runs a drill, so production has no standby; to end it and delete the drill's changes, "
        "run gomsgctl link rejoin %s --discard on the drill's cluster",
        link->drill ? "this" : "the other", link->name);
}

/* Only the administrator knows which cluster the applications use. */
static void put_divergence(const struct cluster_link *link, const struct peer_status *peer, struct buf *out)
{
    buf_printf(
        out,
        "%s, and %s was promoted last. If the applications still use the former "
        "source, run gomsgctl link drill %s --force on the promoted cluster, which " LINK_DRILL_LOSS
        ". If they have moved, gomsgctl link rejoin %s on the former source lists what it would lose as a "
        "standby",
        link_is_replaced(link) || link_is_replaced(&peer->link) ? "the former source refuses writes"
                                                                : "both clusters accept writes",
        peer->link.generation > link->generation ? "the other" : "this one", link->name, link->name);
}

/* Acts on the answer first, so that a source that reports a promotion has stopped accepting writes. */
static int query_peer(struct server *s, struct cluster_link *link, struct peer_status *ret, struct buf *why)
{
    int err = link_peer_status(s->links, link, PROBE_MS, ret, why);

    if (err == 0 && ret->link.role <= LINK_DEMOTED && ret->link.generation > link->generation) {
        link_judge_peer(s->links, ret);
        link_read(s, link);
    }
    return err;
}

static void describe_peer(json_t *row, struct server *s, struct cluster_link *link)
{
    const char *after_deletion =
        link_is_replaced(link) ? ", but makes this former source accept writes again" : "";
    struct peer_status peer;
    struct buf text = {0};
    int err;

    if (s->links == NULL) {
        set_state(row, "interrupted", SLICE_LIT("this node has no cluster.link_listen"));
    } else if ((err = query_peer(s, link, &peer, &text)) != 0) {
        if (link->drill)
            buf_printf(&text,
                       "; this cluster runs a drill; if production is lost, gomsgctl link promote %s shows "
                       "what a promotion loses",
                       link->name);
        else
            buf_printf(&text,
                       "; if the other cluster is lost, run gomsgctl link delete %s, which deletes no data%s",
                       link->name, after_deletion);
        if (link->drill && err == ERR_FOREIGN)
            put_new_source(link, &text);
        set_state(row, "interrupted", buf_slice(&text));
    } else if (!peer.is_linked && link->drill) {
        buf_printf(&text,
                   "this cluster runs a drill, and production has deleted the link; restore it with gomsgctl "
                   "link create %s ADDRESS on this cluster",
                   link->name);
        set_state(row, "interrupted", buf_slice(&text));
    } else if (!peer.is_linked) {
        buf_printf(
            &text,
            "the other cluster has no link to this one; run gomsgctl link delete %s, which deletes no data%s",
            link->name, after_deletion);
        set_state(row, "interrupted", buf_slice(&text));
    } else if (link->drill || peer.link.drill) {
        put_drill(link, &peer.link, &text);
        set_state(row, "drill", buf_slice(&text));
    } else if (link_has_source_data(&peer.link)) {
        put_divergence(link, &peer, &text);
        set_state(row, "diverged", buf_slice(&text));
    } else {
        describe_standby(row, &peer.link, peer.lag_ms);
    }
    buf_fini(&text);
}

json_t *admin_link_list(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    struct cluster_link link;
    json_t *row;

    (void)argc, (void)argv, (void)why;
    link_read(s, &link);
    if (link.name[0] == '\0')
        return json_array();
    row = json_pack("{s:s, s:s, s:s}", "name", link.name, "role", link_role_name(link.role), "peer",
                    link.addresses[0] != '\0' ? link.addresses : link.advertised);
    if (link_has_source_data(&link))
        describe_peer(row, s, &link);
    else
        describe_standby(row, &link, link_lag_ms(&link));
    json_object_set_new(row, "role", json_string(link_role_name(link.role))); /* it may just have changed */
    return json_pack("[o]", row);
}

/* ---- metrics ---- */

static void write_standby(struct buf *out, const char *name, void *server)
{
    struct cluster_link link;

    link_read(server, &link);
    if (link.name[0] != '\0')
        buf_printf(out, "%s{link=\"%s\"} %d\n", name, link.name, link.role != LINK_SOURCE);
}

/* The source's controller exports the lag too, so that an alert fires when the whole standby is down. */
void link_probe_standby(struct links *l, bool is_controller)
{
    struct cluster_link link;
    struct peer_status peer;
    struct buf why = {0};
    int err;

    link_read(l->server, &link);
    if (!is_controller || !link_has_source_data(&link) || link.name[0] == '\0') {
        l->probe.active = false;
        l->probe.point_ms = 0;
        return;
    }
    if (clock_mono_us() < l->probe.next_us)
        return;
    err = link_peer_status(l, &link, PROBE_MS, &peer, &why);
    if (err == 0)
        link_judge_peer(l, &peer);
    if (err == 0 && peer.is_linked && peer.link.role > LINK_DEMOTED && peer.lag_ms >= 0) {
        l->probe.point_ms = clock_wall_ms() - peer.lag_ms;
        l->probe.lag_bytes = peer.link.lag_bytes;
    }
    if (err != 0 && !l->probe.failed)
        diag_warn("the standby is unreachable", "link=%s reason=\"%.*s\"", link.name, (int)why.len,
                  (const char *)why.data);
    l->probe.failed = err != 0;
    l->probe.active = true;
    l->probe.next_us = clock_mono_us() + PROBE_INTERVAL_US;
    buf_fini(&why);
}

/* False: this node does not export the lag. */
static bool read_lag(struct server *s, struct cluster_link *ret)
{
    link_read(s, ret);
    if (ret->role != LINK_SOURCE || ret->name[0] == '\0' || s->links == NULL)
        return ret->role > LINK_DEMOTED;
    ret->point_ms = s->links->probe.point_ms;
    ret->lag_bytes = s->links->probe.lag_bytes;
    return s->links->probe.active;
}

static void write_lag_seconds(struct buf *out, const char *name, void *server)
{
    struct cluster_link link;

    if (!read_lag(server, &link))
        return;
    if (link.point_ms == 0)
        buf_printf(out, "%s{link=\"%s\"} +Inf\n", name, link.name);
    else
        buf_printf(out, "%s{link=\"%s\"} %.3f\n", name, link.name, (double)link_lag_ms(&link) / 1000);
}

static void write_lag_bytes(struct buf *out, const char *name, void *server)
{
    struct cluster_link link;

    if (read_lag(server, &link))
        buf_printf(out, "%s{link=\"%s\"} %llu\n", name, link.name, (unsigned long long)link.lag_bytes);
}

void links_register_metrics(struct server *s)
{
    metrics_collector_register("gomsg_link_standby",
                               "1 if this cluster is the standby of its link, 0 if it is the source", 0,
                               write_standby, s);
    metrics_collector_register("gomsg_link_lag_seconds", "Age of the standby's recovery point", 0,
                               write_lag_seconds, s);
    metrics_collector_register("gomsg_link_lag_bytes",
                               "Estimate of the log bytes that the standby has not fetched", 0,
                               write_lag_bytes, s);
}
