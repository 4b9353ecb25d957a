/* `link switchover`, `promote`, `drill`, `throttle` and `delete`. */
#include <time.h>

#include "cluster/topology/placement.h"
#include "server/common/lost_partitions.h"
#include "server/link/private.h"
#include "server/tiering/tiering.h"

enum {
    WAIT_MS = 30000,
    POLL_MS = 20,
    PROBE_MS = 3000,
    DEMOTE_MS = 15000,
    ELECTION_MS = 3000,
};

static void set_role(struct cluster_link *link, const void *role)
{
    link->role = *(const enum link_role *)role;
}

static json_t *describe_promotion(struct server *s, bool consistent)
{
    struct cluster_link link;
    char text[32];
    time_t seconds;
    struct tm tm;

    link_read(s, &link);
    if (link.lossless || link.point_ms == 0)
        return json_pack("{s:s, s:b, s:b}", "role", "source", "lossless", link.lossless, "consistent",
                         link.lossless);
    seconds = (time_t)(link.point_ms / 1000);
    strftime(text, sizeof(text), "%FT%TZ", gmtime_r(&seconds, &tm));
    return json_pack("{s:s, s:b, s:b, s:s, s:I, s:I}", "role", "source", "lossless", false, "consistent",
                     consistent, "recovery_point", text, "recovery_point_ms", (json_int_t)link.point_ms,
                     "age_ms", (json_int_t)link_lag_ms(&link));
}

/* ---- link switchover ---- */

/* A recent point is not enough: a burst of writes may have followed it. */
static bool catches_up(struct server *s, struct cluster_link *link)
{
    int64_t begun_ms = clock_wall_ms();

    for (unsigned ms = 0;
         ms < LINK_LAG_WARNING_MS && link->point_ms < begun_ms && links_sleep_ms(s->links, POLL_MS);
         ms += POLL_MS)
        link_read(s, link);
    return link->point_ms >= begun_ms;
}

/* The controllers complete a switchover once the source is demoted (follow.c). */
static int switch_over(struct server *s, struct slice name, struct buf *why)
{
    struct cluster_link link;
    int err = link_find(s, name, &link, why);

    if (err != 0)
        return err;
    if (link.role != LINK_STANDBY)
        return link_fail(
            why, ERR_INVALID,
            "this cluster's role is %s; run the command on the standby, or see gomsgctl why link",
            link_role_name(link.role));
    err = tiering_await_history(s, why);
    if (err != 0)
        return err;
    if (!catches_up(s, &link))
        return link_fail(why, ERR_AGAIN,
                         "the standby is too far behind, and neither cluster would accept writes until it "
                         "has caught up; see gomsgctl why link");
    err = link_peer_status(s->links, &link, 0, &(struct peer_status){0}, why); /* finds a live node */
    if (err != 0)
        return err;
    err = link_call_peer(s->links, &link, (struct peer_request){.type = WAN_DEMOTE, .timeout_ms = DEMOTE_MS},
                         NULL, why);
    if (err != 0) {
        buf_put_str(why, "; check the roles with gomsgctl link list");
        return err;
    }
    for (unsigned ms = 0; ms < WAIT_MS && link.role != LINK_SOURCE && links_sleep_ms(s->links, POLL_MS);
         ms += POLL_MS)
        link_read(s, &link);
    if (link.role != LINK_SOURCE)
        return link_fail(
            why, ERR_TIMEOUT,
            "the source refuses writes, and the switchover continues; follow it with gomsgctl link list");
    return 0;
}

json_t *admin_link_switchover(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    (void)argc;
    return switch_over(s, argv[0], why) == 0 ? describe_promotion(s, true) : NULL;
}

/* ---- link promote ---- */

struct promotion {
    bool force, accept_inconsistent, drill;

    /* What is not at the recovery point. */
    bool copying;       /* unspecified logs */
    bool beyond_topics; /* keys or queues */
    bool leaderless, offline_on_source;
    json_t *topics; /* owned: an object with their names as keys */
};

static bool is_consistent(const struct promotion *p)
{
    return !p->copying && !p->beyond_topics && json_object_size(p->topics) == 0;
}

static int check_source_is_gone(struct server *s, const struct cluster_link *link, struct buf *why)
{
    struct peer_status peer;
    int err = link_peer_status(s->links, link, PROBE_MS, &peer, why);

    if (err == ERR_LEVEL) /* the source is running */
        return err;
    if (err != 0 || (!peer.is_linked && !link->drill))
        return 0;
    if (link->drill || peer.link.role > LINK_DEMOTED || peer.link.history < link->history)
        return link_fail(
            why, ERR_IN_USE,
            "the other cluster is reachable; see gomsgctl why link; with --force, this one becomes "
            "production, without what only the other has");
    return link_fail(
        why, ERR_IN_USE,
        "the source is reachable; to lose nothing, run gomsgctl link switchover %s; for a test, run "
        "gomsgctl link drill %s; with --force, the source stops accepting writes, and this cluster lacks "
        "its latest ones",
        link->name, link->name);
}

/* The main log of a partition that has only topics holds no keys. */
static void note_incomplete_logs(const struct topology *v, struct slice ends, struct promotion *p)
{
    struct link_end e;

    for (struct reader in = reader_of(ends); link_end_next(&in, &e);) {
        const struct topo_topic *t = e.kind == LOG_TOPIC ? topo_topic_by_number(v, e.id) : NULL;

        if (t != NULL)
            json_object_setn_new(p->topics, (const char *)t->name.data, t->name.len, json_true());
        p->beyond_topics |= e.kind != LOG_TOPIC && topo_partition_is_general(v, e.partition);
    }
}

static void assess(struct server *s, struct node_answers *answers, struct promotion *p)
{
    const struct topology *v;
    struct cluster_link link;

    link_read(s, &link);
    v = topology_pin(s->topology);
    p->copying = link.partial || link.point_ms == 0;
    p->beyond_topics = link.point_ms == 0;
    p->leaderless = !answers->complete;
    json_object_clear(p->topics);
    topic_names_collect(v, link_partition_is_behind, p->topics);
    p->offline_on_source = json_object_size(p->topics) != 0;
    for (uint32_t i = 0; p->leaderless && i < v->total_partitions; i++)
        if (topo_partition_at(v, i)->leader == 0)
            topo_link_ends_of(v, i, &answers->result);
    note_incomplete_logs(v, buf_slice(&answers->result), p);
    topology_unpin(s->topology);
}

static int refuse_loss(const struct promotion *p, const char *link, struct buf *why)
{
    buf_clear(why);
    buf_printf(
        why,
        "the standby has no consistent state, because %s; gomsgctl link %s %s%s --accept-inconsistent opens ",
        p->leaderless          ? "some partitions have no leader until their nodes are started"
        : p->offline_on_source ? "topics were offline on the source"
                               : "it was still copying",
        p->drill ? "drill" : "promote", link, p->force ? " --force" : "");
    buf_put_str(why, p->beyond_topics ? "what it has, and any key, message or record may be missing"
                     : p->copying ? "the recovery point, without what it lacks of queues and topics that the "
                                    "source has since trimmed, compacted or replaced"
                                  : "the recovery point");
    topic_names_put(p->topics, "; it gives up records of these topics: ", why);
    if (json_object_size(p->topics) != 0)
        buf_put_str(why, "; before clients use them, reset the offsets of their consumer and share groups, "
                         "and abort what kafka-transactions find-hanging lists");
    return ERR_CORRUPT;
}

/* Does not wait longer than `election_ms` for partitions without a leader. */
static int check_point(struct server *s, const char *link, uint64_t election_ms, struct promotion *p,
                       struct buf *why)
{
    const struct link_query q = {.kind = LINK_FETCH_TO, .role = LINK_PROMOTING, .point = link_random_id()};
    uint64_t begun_us = clock_mono_us();
    struct node_answers answers = {0};
    bool checked = false;

    for (uint64_t ms = 0; !checked && ms < WAIT_MS && links_sleep_ms(s->links, POLL_MS);
         ms = (clock_mono_us() - begun_us) / 1000) {
        link_query_nodes(s->links, &q, &answers);
        checked = answers.complete || (answers.complete_where_led && ms >= election_ms);
    }
    if (checked)
        assess(s, &answers, p);
    buf_fini(&answers.result);
    if (!checked)
        return link_fail(why, ERR_TIMEOUT,
                         "cannot check all partitions: %s; see gomsgctl why writes, and repeat the command",
                         answers.problem[0] != '\0' ? answers.problem : "leaders are changing");
    return is_consistent(p) || p->accept_inconsistent ? 0 : refuse_loss(p, link, why);
}

static void open_for_writes(struct cluster_link *link, const void *promotion)
{
    const struct promotion *p = promotion;

    link->role = LINK_SOURCE;
    link->lossless = false;
    link->drill = p->drill;
    link->truncates = !p->beyond_topics;
    link->problem[0] = '\0';
}

static int check_and_open(struct server *s, const struct cluster_link *link, struct promotion *p,
                          struct buf *why)
{
    struct buf ignored = {0};
    int err = link_edit(s, link->role, set_role, &(enum link_role){LINK_PROMOTING}, why);

    if (err != 0)
        return err;
    err = check_point(s, link->name, ELECTION_MS, p, why);
    if (err == 0 && p->leaderless) {
        link_replace_lost_partitions(s);
        err = check_point(s, link->name, WAIT_MS, p, why);
    }
    if (err == 0) {
        link_clear_node(s->links);
        return link_edit(s, LINK_PROMOTING, open_for_writes, p, why);
    }
    (void)link_edit(s, LINK_PROMOTING, set_role, &(enum link_role){LINK_STANDBY}, &ignored);
    buf_fini(&ignored);
    return err;
}

static json_t *promote_standby(struct server *s, const struct cluster_link *link, struct promotion p,
                               struct buf *why)
{
    json_t *result = NULL, *names = json_array(), *unused;
    const char *name;

    p.topics = json_object();
    if (check_and_open(s, link, &p, why) == 0)
        result = describe_promotion(s, is_consistent(&p));
    json_object_foreach (p.topics, name, unused)
        json_array_append_new(names, json_string(name));
    if (result != NULL && json_array_size(names) != 0)
        json_object_set(result, "incomplete_topics", names);
    json_decref(names);
    json_decref(p.topics);
    return result;
}

static void set_drill(struct cluster_link *link, const void *drill)
{
    link->drill = *(const bool *)drill;
}

static json_t *promote_drill(struct server *s, const struct cluster_link *link, struct promotion p,
                             struct buf *why)
{
    if (!p.accept_inconsistent) {
        (void)link_fail(why, ERR_CORRUPT,
                        "this cluster runs a drill; gomsgctl link promote %s%s --accept-inconsistent makes "
                        "it production, "
                        "with the drill's changes and without production's writes since the drill began",
                        link->name, p.force ? " --force" : "");
        return NULL;
    }
    link_clear_node(s->links);
    return link_edit(s, LINK_SOURCE, set_drill, &(bool){false}, why) == 0 ? describe_promotion(s, false)
                                                                          : NULL;
}

static int read_options(unsigned argc, const struct slice *argv, struct promotion *ret, struct buf *why)
{
    for (unsigned i = 1; i < argc; i++) {
        if (slice_eq(argv[i], SLICE_LIT("--force")))
            ret->force = true;
        else if (slice_eq(argv[i], SLICE_LIT("--accept-inconsistent")))
            ret->accept_inconsistent = true;
        else
            return link_fail(why, ERR_SYNTAX, "the options are --force and --accept-inconsistent");
    }
    return 0;
}

json_t *admin_link_promote(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    struct promotion options = {0};
    struct cluster_link link;

    if (read_options(argc, argv, &options, why) != 0 || link_find(s, argv[0], &link, why) != 0)
        return NULL;
    if (link.role == LINK_STANDBY || link.role == LINK_PROMOTING || link.drill) {
        if (!options.force && check_source_is_gone(s, &link, why) != 0)
            return NULL;
        return (link.drill ? promote_drill : promote_standby)(s, &link, options, why);
    }
    if (link.role != LINK_DEMOTED)
        (void)link_fail(why, ERR_INVALID,
                        "this cluster's role is %s; only a standby can be promoted; see gomsgctl why link",
                        link_role_name(link.role));
    else if (!options.force)
        buf_put_str(why, link_is_replaced(&link)
                             ? "the other cluster was promoted; with --force, both clusters accept writes"
                             : "a switchover is running; if the other cluster is down, --force cancels it");
    else if ((link_is_replaced(&link)
                  ? link_override_promotion(s, why)
                  : link_edit(s, LINK_DEMOTED, set_role, &(enum link_role){LINK_SOURCE}, why)) == 0)
        return json_pack("{s:s, s:b, s:b}", "role", "source", "lossless", true, "consistent", true);
    return NULL;
}

/* ---- link drill ---- */

static int check_may_drill(struct server *s, const struct cluster_link *link, bool force, struct buf *why)
{
    struct peer_status peer;
    int err = link_peer_status(s->links, link, 0, &peer, why);

    if (err != 0)
        return link_fail(why, err, "a drill needs a running source: %.*s; see gomsgctl why link",
                         (int)why->len, (const char *)why->data);
    if (link->drill || !peer.is_linked || !link_has_source_data(&peer.link) || peer.link.drill ||
        (link->role < LINK_STANDBY &&
         (link->role != LINK_SOURCE || link->generation <= peer.link.generation)))
        return link_fail(why, ERR_INVALID,
                         "only a standby that follows its source can begin a drill; see gomsgctl why link");
    if (link->role != LINK_SOURCE && peer.link.history < link->history)
        return link_fail(why, ERR_MISMATCH, LINK_ROLLED_BACK "; see gomsgctl why link");
    if (link->role == LINK_SOURCE && !force)
        return link_fail(
            why, ERR_INVALID,
            "this cluster was promoted; if the applications still use the former source, gomsgctl link "
            "drill %s --force turns the promotion into a drill, which " LINK_DRILL_LOSS,
            link->name);
    return 0;
}

json_t *admin_link_drill(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    struct promotion options = {.drill = true};
    struct cluster_link link;

    if (read_options(argc, argv, &options, why) != 0 || link_find(s, argv[0], &link, why) != 0 ||
        check_may_drill(s, &link, options.force, why) != 0)
        return NULL;
    if (link.role != LINK_SOURCE)
        return promote_standby(s, &link, options, why);
    return link_edit(s, LINK_SOURCE, set_drill, &options.drill, why) == 0
               ? json_pack("{s:s}", "role", "source")
               : NULL;
}

/* ---- link throttle, link delete ---- */

static void set_throttle(struct cluster_link *link, const void *rate)
{
    link->throttle = (uint64_t) * (const int64_t *)rate;
}

json_t *admin_link_throttle(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    struct cluster_link link;
    int64_t rate = 0;

    (void)argc;
    if (link_find(s, argv[0], &link, why) != 0)
        return NULL;
    if (link_has_source_data(&link))
        buf_put_str(why, "the standby limits the rate; run the command there");
    else if (admin_rate_arg(argv[1], &rate, why) && link_edit(s, link.role, set_throttle, &rate, why) == 0)
        return json_object();
    return NULL;
}

/* The last promotion's fields stay, because replicas may not have applied it yet. */
static void forget_peer(struct cluster_link *link, const void *arg)
{
    (void)arg;
    link->name[0] = link->addresses[0] = link->advertised[0] = '\0';
    memset(link->peer_id, 0, sizeof(link->peer_id));
    link->tolerated_generation = 0;
    if (link_is_replaced(link)) { /* no rejoin can discard its writes now */
        link->role = LINK_SOURCE;
        link->replaced_version = 0;
    }
}

json_t *admin_link_delete(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    struct cluster_link link;

    (void)argc;
    /* A node without cluster.link_listen may delete the link too. */
    if (link_find(s, argv[0], &link, why) != 0 &&
        (argv[0].len == 0 || !slice_eq(argv[0], slice_str(link.name))))
        return NULL;
    if (!link_has_source_data(&link) || link.drill)
        (void)link_fail(why, ERR_INVALID, "this cluster %s run gomsgctl link promote %s",
                        link.drill ? "runs a drill; see gomsgctl why link, or, if production is lost,"
                                   : "is a standby; first",
                        link.name);
    else if (link_edit(s, link.role, forget_peer, NULL, why) == 0)
        return json_object();
    return NULL;
}
