/* One round on the standby's controller:
 *
 *   1. request a recovery point from the source
 *   2. store its new definitions, so that their logs can be opened
 *   3. wait until the in-sync replicas have fsynced all logs up to the point
 *   4. store the point, together with the settings and deletions
 *
 * A queue or topic that replaces another gets its logs only in step 4, so steps 3 and 4 are then repeated.
 * All progress is in the topology and the logs, so any controller can run the next round. */
#include "server/link/private.h"

enum {
    ROUND_US = 200000,
    REPORT_US = 1000000,
    SKIPPED_POINTS_MAX = 3,
    POLL_MIN_MS = 5,
    POLL_MAX_MS = 200,
    POINT_TIMEOUT_MS = 600000
};

struct round {
    struct links *links;
    struct cluster_link link;
    bool final, unchanged; /* of the last point received */
    bool replaces_logs;
    struct buf why;
};

void link_stop_following(struct links *l)
{
    link_disconnect(l, &l->standby.peer);
    buf_fini(&l->standby.next.image);
    buf_fini(&l->standby.stored);
    l->standby.next.id = l->standby.stored_version = 0;
}

static int store(struct round *r, struct slice patch)
{
    struct links *l = r->links;
    bool is_cached = l->standby.stored_version == r->link.version;
    int err = link_update(l->server, &r->link, patch, &r->why);

    l->standby.updated_us = clock_mono_us();
    if (err == 0 && is_cached) {
        sorted_pairs_patch(&l->standby.stored, patch);
        l->standby.stored_version = r->link.version;
    }
    return err;
}

/* Publishes why the point does not advance, once that has lasted a moment. */
static int report(struct round *r, struct slice problem, uint64_t lag_bytes)
{
    char text[LINK_PROBLEM_SIZE];

    link_copy_text(text, sizeof(text), problem);
    if (clock_mono_us() < r->links->standby.updated_us + REPORT_US ||
        (strcmp(text, r->link.problem) == 0 && lag_bytes == r->link.lag_bytes))
        return 0;
    if (text[0] != '\0' && r->link.problem[0] == '\0')
        diag_warn("the standby cannot follow its source", "link=%s reason=\"%s\"", r->link.name, text);
    memcpy(r->link.problem, text, strlen(text) + 1);
    r->link.lag_bytes = lag_bytes;
    return store(r, SLICE_NONE);
}

/* ---- the steps ---- */

static int read_point(struct round *r, struct slice response)
{
    struct recovery_point *next = &r->links->standby.next;
    struct reader in = reader_of(response);
    uint64_t id = reader_be64(&in);
    uint8_t flags = reader_u8(&in);
    struct slice addresses = reader_lslice(&in);
    uint64_t history = reader_be64(&in);
    struct slice patch = reader_slice(&in, reader_left(&in));

    if (in.bad || id == 0 || !(flags & POINT_HISTORY) || !sorted_pairs_are_valid(patch))
        return link_fail(&r->why, ERR_MALFORMED, "the source sent a malformed recovery point");
    if (flags & POINT_WHOLE)
        buf_clear(&next->image);
    sorted_pairs_patch(&next->image, patch);
    next->id = id;
    r->link.history = history;
    r->final = flags & POINT_FINAL;
    r->unchanged = patch.len == 0;
    link_copy_text(r->link.advertised, sizeof(r->link.advertised), addresses);
    return 0;
}

static int request_point(struct round *r)
{
    struct links *l = r->links;
    struct buf request = {0}, response = {0};
    int err;

    buf_put_be64(&request, l->standby.next.id);
    link_put_own_addresses(l->server, &request);
    buf_put_be32(&request, log_store_level(l->server->logs));
    buf_put_be64(&request, r->link.history);
    err = link_call_peer(
        l, &r->link,
        (struct peer_request){WAN_POINT, buf_slice(&request), POINT_TIMEOUT_MS, &l->standby.peer}, &response,
        &r->why);
    if (err == 0)
        err = read_point(r, buf_slice(&response));
    if (err == ERR_MALFORMED) /* reports the cause if the source's feature level is too low */
        (void)link_peer_status(l, &r->link, 0, &(struct peer_status){0}, &r->why);
    buf_fini(&request);
    buf_fini(&response);
    return err;
}

/* If the view is newer than the round's state, the round's updates fail. */
static void load_stored_image(struct round *r)
{
    struct links *l = r->links;
    const struct topology *v;

    if (l->standby.stored_version == r->link.version)
        return;
    buf_clear(&l->standby.stored);
    v = topology_pin(l->server->topology);
    topo_image_definitions(v, &l->standby.stored);
    topo_image_ends(v, &l->standby.stored);
    topology_unpin(l->server->topology);
    l->standby.stored_version = r->link.version;
}

/* Settings and slots describe the data, and deletions would damage the stored point. Bindings wait because
 * their queue may be replaced. */
static bool precedes_data(const struct key_value *change)
{
    enum image_kind kind = change->key.data[0];

    if (kind == IMAGE_SLOTS || kind == IMAGE_EXCHANGE || kind == IMAGE_BINDING || kind >= IMAGE_SETTING)
        return false;
    return change->value.len != 0 || (kind >= IMAGE_USER && kind <= IMAGE_RULE);
}

static int store_definitions(struct round *r, struct buf *ret_rest)
{
    struct links *l = r->links;
    struct buf all = {0}, early = {0};
    const struct topology *v;
    struct key_value change;
    int err;

    load_stored_image(r);
    link_diff_points(buf_slice(&l->standby.stored), buf_slice(&l->standby.next.image), &all);
    v = topology_pin(l->server->topology);
    for (struct reader in = reader_of(buf_slice(&all)); sorted_pairs_next(&in, &change);) {
        bool replaces = topo_image_replaces_logs(v, &change);

        r->replaces_logs |= replaces;
        sorted_pairs_put(precedes_data(&change) && !replaces ? &early : ret_rest, change.key, change.value);
    }
    topology_unpin(l->server->topology);
    err = early.len == 0 ? 0 : store(r, buf_slice(&early));
    buf_fini(&all);
    buf_fini(&early);
    return err;
}

static bool is_current(const struct round *r)
{
    struct cluster_link now;

    link_read(r->links->server, &now);
    return now.version == r->link.version && topology_is_leading(r->links->server->topology);
}

/* ERR_CANCELLED: a later point is needed. */
static int await_data(struct round *r, struct slice patch, struct node_answers *answers, uint64_t *ret_bytes)
{
    const struct link_query q = {
        .kind = LINK_FETCH_TO, .role = LINK_STANDBY, .point = r->links->standby.next.id, .ends = patch};
    /* A node that has not applied the new definitions would report their logs as deleted. */
    uint64_t index = link_topology_index(r->links->server);
    int err = 0;

    CHECK(q.point != 0);
    link_query_nodes(r->links, &q, answers);
    *ret_bytes = answers->missing_bytes;
    for (uint64_t ms = POLL_MIN_MS; err == 0 && (!answers->complete || answers->oldest_index < index);
         ms = MIN_OF(ms + ms / 4, (uint64_t)POLL_MAX_MS)) {
        if ((answers->gaps & LINK_GAP_STORED_POINT) && answers->oldest_index >= index && !r->link.partial) {
            r->link.partial = true;
            err = store(r, SLICE_NONE);
        } else {
            err = report(r, slice_str(answers->problem), answers->missing_bytes);
        }
        if (answers->unreachable || !links_sleep_ms(r->links, ms) || !is_current(r))
            return ERR_CANCELLED;
        link_repair(r->links, &r->link);
        link_query_nodes(r->links, &q, answers);
    }
    r->links->standby.leaderless = 0;
    return err;
}

/* Logs that the source has deleted meanwhile are left out of the point. */
static void exclude_logs(struct links *l, struct slice deletions, struct buf *patch)
{
    struct buf image = {0};

    buf_put_slice(&image, buf_slice(&l->standby.next.image));
    sorted_pairs_patch(&image, deletions);
    buf_clear(patch);
    link_diff_points(buf_slice(&l->standby.stored), buf_slice(&image), patch);
    buf_fini(&image);
}

static int store_point(struct round *r, struct slice patch, int64_t point_ms, uint64_t lag_bytes)
{
    CHECK(r->link.role == LINK_STANDBY);
    if (r->link.problem[0] != '\0' || r->link.point_ms == 0)
        diag_info("the standby follows its source", "link=%s", r->link.name);
    r->link.point_ms = point_ms;
    r->link.partial = false;
    r->link.lag_bytes = lag_bytes;
    r->link.problem[0] = '\0';
    if (r->final) {
        r->link.role = LINK_SOURCE;
        r->link.lossless = r->link.truncates = true;
    }
    return store(r, patch);
}

/* A later point no longer has the deleted logs. Short-lived queues must not stop the link, though. */
static bool skips_point(struct links *l, uint8_t gaps)
{
    unsigned *count = &l->standby.points_with_gaps;

    *count = gaps & LINK_GAP_NEW_LOG ? *count + 1 : 0;
    return (gaps & LINK_GAP_STORED_LOG) || (*count != 0 && *count <= SKIPPED_POINTS_MAX);
}

/* Steps 2 and 3. Returns the patch for step 4. */
static int copy_point(struct round *r, struct buf *patch, uint64_t *ret_bytes, bool *ret_partial)
{
    struct node_answers answers = {0};
    int err;

    buf_clear(patch);
    r->replaces_logs = false;
    err = store_definitions(r, patch);
    if (err == 0)
        err = await_data(r, buf_slice(patch), &answers, ret_bytes);
    if (err == 0 && skips_point(r->links, answers.gaps))
        err = ERR_CANCELLED;
    if (err == 0 && answers.result.len != 0)
        exclude_logs(r->links, buf_slice(&answers.result), patch);
    *ret_partial = r->replaces_logs && answers.result.len != 0;
    buf_fini(&answers.result);
    return err;
}

/* The switchover may have been cancelled on the source while the last records were fetched. */
static int confirm_final_point(struct round *r)
{
    int err = request_point(r);

    r->final &= r->unchanged;
    return err;
}

static int advance(struct round *r)
{
    int64_t point_ms = clock_wall_ms(); /* our clock, and never later than the point */
    struct buf patch = {0};
    uint64_t lag_bytes = 0;
    bool partial = false;
    int err = request_point(r);

    while (err == 0 && (err = copy_point(r, &patch, &lag_bytes, &partial)) == 0 && partial) {
        r->link.partial = true;
        err = store(r, buf_slice(&patch));
    }
    if (err == 0 && r->final)
        err = confirm_final_point(r);
    if (err == 0)
        err = store_point(r, buf_slice(&patch), point_ms, lag_bytes);
    buf_fini(&patch);
    return err;
}

/* ---- the other roles ---- */

/* A replica that missed the reset could have records with the source's offsets and epochs. */
static int finish_reset(struct round *r)
{
    struct node_answers answers = {0};

    link_repair(r->links, &r->link);
    link_query_nodes(r->links,
                     &(struct link_query){.kind = LINK_CHECK_ROLE, .role = LINK_RESETTING, .point = 1},
                     &answers);
    buf_fini(&answers.result);
    if (!answers.complete)
        return link_fail(&r->why, ERR_AGAIN, "%s", answers.problem);
    CHECK(r->link.role == LINK_RESETTING);
    r->link.role = LINK_STANDBY;
    return store(r, SLICE_NONE);
}

static int finish_switchover(struct round *r)
{
    struct buf point = {0}, patch = {0};
    struct peer_status peer;
    int err = link_peer_status(r->links, &r->link, 0, &peer, &r->why);

    if (err != 0 || peer.link.role > LINK_DEMOTED || peer.link.generation <= r->link.generation)
        return err;
    if (peer.link.drill)
        return link_fail(&r->why, ERR_MISMATCH, "the other cluster runs a drill");
    if (!peer.link.lossless)
        return link_fail(&r->why, ERR_MISMATCH,
                         "the other cluster was promoted; if the applications use it, gomsgctl link rejoin "
                         "%s lists what this one would lose",
                         r->link.name);
    err = link_adopt_promotion_point(r->links, &r->link, &point, &patch, &r->why);
    if (err == 0) {
        r->link.role = LINK_STANDBY;
        r->link.generation = peer.link.generation;
        r->link.history = peer.link.history;
        r->link.partial = false;
        r->link.point_ms = clock_wall_ms() - MAX_OF(peer.lag_ms, (int64_t)0);
        err = store(r, buf_slice(&patch));
    }
    buf_fini(&point);
    buf_fini(&patch);
    return err;
}

/* Afterwards, no log is truncated because of its old epoch, however it came to have one. */
static void finish_promotion(struct round *r)
{
    uint64_t index = link_topology_index(r->links->server);
    struct node_answers answers = {0};

    link_query_nodes(r->links,
                     &(struct link_query){.kind = LINK_CHECK_TRUNCATED, .role = LINK_SOURCE, .point = 1},
                     &answers);
    buf_fini(&answers.result);
    r->link.truncates = false;
    if (answers.complete && answers.oldest_index >= index && store(r, SLICE_NONE) == 0)
        diag_info("all replicas have completed the promotion", "generation=%u", r->link.generation);
}

uint64_t link_follow(struct links *l)
{
    uint64_t begun_us = clock_mono_us();
    struct round r = {.links = l};
    int err = 0;

    link_read(l->server, &r.link);
    if (r.link.role == LINK_SOURCE && r.link.truncates) {
        link_stop_following(l);
        finish_promotion(&r);
        buf_fini(&r.why);
        return begun_us + REPORT_US;
    }
    if (r.link.role == LINK_STANDBY)
        err = advance(&r);
    else
        link_stop_following(l);
    if (r.link.role == LINK_RESETTING)
        err = finish_reset(&r);
    else if (r.link.role == LINK_DEMOTED && !link_is_replaced(&r.link))
        err = finish_switchover(&r);
    if (err != 0 && r.why.len != 0 && is_current(&r)) {
        link_read(l->server, &r.link); /* without the changes of a failed update */
        (void)report(&r, buf_slice(&r.why), r.link.lag_bytes);
    }
    buf_fini(&r.why);
    return begun_us + ROUND_US;
}
