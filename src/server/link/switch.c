/* `link switchover`, `promote`, `throttle` and `delete`. */
#include <time.h>

#include "server/link/private.h"

enum { WAIT_MS = 30000, POLL_MS = 20, PROBE_MS = 3000, DEMOTE_MS = 15000 };

static void set_role(struct cluster_link *link, const void *role)
{
    link->role = *(const enum link_role *)role;
}

static json_t *describe_promotion(struct server *s)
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
                     link.truncates && !link.partial, "recovery_point", text, "recovery_point_ms",
                     (json_int_t)link.point_ms, "age_ms", (json_int_t)link_lag_ms(&link));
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
        return link_fail(why, ERR_INVALID, "this cluster's role is %s; run the command on the standby",
                         link_role_name(link.role));
    if (!catches_up(s, &link))
        return link_fail(why, ERR_AGAIN,
                         "the standby is too far behind, and neither cluster would accept writes until it "
                         "has caught up; see gomsgctl link list");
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
    return switch_over(s, argv[0], why) == 0 ? describe_promotion(s) : NULL;
}

/* ---- link promote ---- */

struct promotion {
    bool force, accept_inconsistent;
};

static int check_source_is_gone(struct server *s, const struct cluster_link *link, struct buf *why)
{
    struct peer_status peer;

    if (link_peer_status(s->links, link, PROBE_MS, &peer, why) != 0 || !peer.is_linked)
        return 0;
    return link_fail(why, ERR_IN_USE,
                     "the source is reachable; to lose nothing, run gomsgctl link switchover %s; with "
                     "--force, both clusters accept writes",
                     link->name);
}

/* ERR_CORRUPT: some log is not at the recovery point. */
static int check_point(struct server *s, bool *ret_can_truncate, struct buf *why)
{
    const struct link_query q = {.kind = LINK_FETCH_TO, .role = LINK_PROMOTING, .point = link_random_id()};
    uint64_t until_us = clock_mono_us() + (uint64_t)WAIT_MS * 1000;
    struct node_answers answers = {0};
    struct cluster_link link;

    while (!answers.complete && clock_mono_us() < until_us && links_sleep_ms(s->links, POLL_MS))
        link_query_nodes(s->links, &q, &answers);
    buf_fini(&answers.result);
    link_read(s, &link);
    if (!answers.complete)
        return link_fail(why, ERR_TIMEOUT, "cannot check all partitions: %s",
                         answers.problem[0] != '\0' ? answers.problem : "leaders are changing");
    *ret_can_truncate = !answers.unreachable && link.point_ms != 0;
    if (!*ret_can_truncate || link.partial)
        return link_fail(why, ERR_CORRUPT,
                         "the standby was still copying, so it has no consistent state; "
                         "--accept-inconsistent opens what it has copied");
    return 0;
}

static void open_for_writes(struct cluster_link *link, const void *truncates)
{
    link->role = LINK_SOURCE;
    link->lossless = false;
    link->truncates = *(const bool *)truncates;
    link->problem[0] = '\0';
}

static int promote_standby(struct server *s, const struct cluster_link *link, struct promotion options,
                           struct buf *why)
{
    struct buf ignored = {0};
    bool can_truncate = false;
    int err = options.force ? 0 : check_source_is_gone(s, link, why);

    if (err == 0)
        err = link_edit(s, link->role, set_role, &(enum link_role){LINK_PROMOTING}, why);
    if (err != 0)
        return err;
    err = check_point(s, &can_truncate, why);
    if (err == 0 || (err == ERR_CORRUPT && options.accept_inconsistent))
        return link_edit(s, LINK_PROMOTING, open_for_writes, &can_truncate, why);
    (void)link_edit(s, LINK_PROMOTING, set_role, &(enum link_role){LINK_STANDBY}, &ignored);
    buf_fini(&ignored);
    return err;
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
    if (link.role == LINK_STANDBY || link.role == LINK_PROMOTING)
        return promote_standby(s, &link, options, why) == 0 ? describe_promotion(s) : NULL;
    if (link.role != LINK_DEMOTED)
        (void)link_fail(why, ERR_INVALID, "this cluster's role is %s; only a standby can be promoted",
                        link_role_name(link.role));
    else if (!options.force)
        buf_put_str(why, "a switchover is running; if the other cluster is down, --force cancels it");
    else if (link_edit(s, LINK_DEMOTED, set_role, &(enum link_role){LINK_SOURCE}, why) == 0)
        return json_pack("{s:s, s:b, s:b}", "role", "source", "lossless", true, "consistent", true);
    return NULL;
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
    if (link.role == LINK_SOURCE)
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
}

json_t *admin_link_delete(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    struct cluster_link link;

    (void)argc;
    if (link_find(s, argv[0], &link, why) != 0)
        return NULL;
    if (link.role != LINK_SOURCE)
        (void)link_fail(why, ERR_INVALID, "this cluster is a standby; first run gomsgctl link promote %s",
                        link.name);
    else if (link_edit(s, LINK_SOURCE, forget_peer, NULL, why) == 0)
        return json_object();
    return NULL;
}
