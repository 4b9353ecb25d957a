/* `link create` and `link rejoin`. Both discard what this cluster does not share with the source, and only with
 * --discard if there is any. */
#include <ctype.h>
#include <stdlib.h>

#include "base/address.h"
#include "log/log.h"
#include "server/link/private.h"

#define DISCARD SLICE_LIT("--discard")

enum { LIST_TRIES = 25, LIST_RETRY_MS = 200 };

/* ---- what would be discarded ---- */

static bool index_topic(const struct topo_topic *t, void *names)
{
    char id[24];

    snprintf(id, sizeof(id), "%llu", (unsigned long long)t->id);
    json_object_set_new(names, id, admin_json_slice(t->name));
    return true;
}

static json_t *describe_range(const struct topology *v, const json_t *topics, const struct link_end *e)
{
    static const char *const kinds[] = {
        [LOG_MAIN] = "keys and groups", [LOG_QUEUE] = "queue", [LOG_TOPIC] = "topic"};
    const struct topo_queue *q = e->kind == LOG_QUEUE ? topo_queue_by_id(v, e->id) : NULL;
    json_t *row = json_pack("{s:s, s:I, s:I, s:I}", "kind", kinds[e->kind % ARRAY_LEN(kinds)], "from_offset",
                            (json_int_t)e->start, "records", (json_int_t)(e->end - e->start), "bytes",
                            (json_int_t)(e->end - e->start) * e->record_bytes);
    char id[24];

    snprintf(id, sizeof(id), "%llu", (unsigned long long)e->id);
    if (q != NULL) {
        json_object_set_new(row, "name", admin_json_slice(q->name));
        json_object_set_new(row, "vhost", admin_json_slice(q->vhost));
    } else if (e->kind == LOG_TOPIC) {
        json_object_set(row, "name", json_object_get(topics, id));
    }
    if (e->kind != LOG_QUEUE)
        json_object_set_new(row, "partition", json_integer(e->kind == LOG_TOPIC ? e->index : e->partition));
    return row;
}

static json_t *describe_ranges(struct server *s, struct slice ranges)
{
    const struct topology *v = topology_pin(s->topology);
    json_t *rows = json_array(), *topics = json_object();
    struct link_end e;

    topo_each_topic(v, index_topic, topics);
    for (struct reader in = reader_of(ranges); link_end_next(&in, &e);)
        json_array_append_new(rows, describe_range(v, topics, &e));
    topology_unpin(s->topology);
    json_decref(topics);
    return rows;
}

/* One row for each log that has records beyond the point. */
static json_t *list_divergent(struct links *l, enum link_role role, struct slice point, struct buf *why)
{
    const struct link_query q = {
        .kind = LINK_LIST_DIVERGENT, .role = role, .point = link_random_id(), .ends = point};
    struct node_answers answers = {0};
    json_t *rows = NULL;

    for (unsigned i = 0; i < LIST_TRIES && !answers.complete && links_sleep_ms(l, i == 0 ? 0 : LIST_RETRY_MS);
         i++)
        link_query_nodes(l, &q, &answers);
    if (answers.complete)
        rows = describe_ranges(l->server, buf_slice(&answers.result));
    else
        (void)link_fail(why, ERR_AGAIN, "cannot inspect all partitions: %s; see gomsgctl why writes",
                        answers.problem[0] != '\0' ? answers.problem : "leaders are changing");
    buf_fini(&answers.result);
    return rows;
}

/* ---- becoming a standby ---- */

static bool find_down_node(const struct topo_node *n, void *ret)
{
    if (n->state == TOPO_NODE_FENCED)
        *(uint32_t *)ret = n->id;
    return true;
}

static int check_can_follow(struct server *s, const struct peer_status *source, struct buf *why)
{
    const struct topology *v = topology_pin(s->topology);
    uint32_t down = 0;
    int err = 0;

    topo_each_node(v, find_down_node, &down);
    if (memcmp(v->cluster_id, source->id, sizeof(source->id)) == 0)
        err = link_fail(why, ERR_INVALID, "this address belongs to this cluster itself");
    else if (!link_has_source_data(&source->link))
        err =
            link_fail(why, ERR_INVALID, "the other cluster is a standby itself; see gomsgctl why link there");
    else if (v->level < source->level)
        err = link_fail(why, ERR_UNSUPPORTED,
                        "upgrade all nodes of this cluster to the source's version first");
    else if (v->formed_partitions != source->formed_partitions)
        err = link_fail(why, ERR_MISMATCH,
                        "a standby must be formed with cluster.total_partitions: %u, as its source was; this "
                        "cluster was formed with %u",
                        source->formed_partitions, v->formed_partitions);
    else if (down == topology_node_id(s->topology))
        err = link_fail(why, ERR_AGAIN, "this node is not active yet; repeat the command");
    else if (down != 0)
        err = link_fail(why, ERR_AGAIN, "node %u is down; start it, or run gomsgctl cluster forget %u", down,
                        down);
    topology_unpin(s->topology);
    return err;
}

static int begin_reset(struct server *s, struct cluster_link *link, const struct peer_status *source,
                       struct slice patch, struct buf *why)
{
    struct cluster_link stored;

    link_read(s, &stored);
    if (stored.role == link->role && stored.generation == link->generation && stored.drill == link->drill)
        link->version = stored.version; /* the controller may have completed the last promotion */
    link->history = source->link.history;
    link->drill = false;
    link->replaced_version = link->tolerated_generation = 0;
    link->role = LINK_RESETTING;
    link->generation = MAX_OF(link->generation, source->link.generation);
    link->lossy_epoch = source->link.lossy_epoch;
    link->point_ms = 0;
    link->lag_bytes = 0;
    link->problem[0] = '\0';
    return link_update(s, link, patch, why);
}

/* ---- link create ---- */

static int read_name(struct slice name, struct cluster_link *link, struct buf *why)
{
    bool valid = name.len != 0 && name.len < sizeof(link->name) && isalnum(name.data[0]);

    for (size_t i = 0; valid && i < name.len; i++)
        valid = isalnum(name.data[i]) || name.data[i] == '-' || name.data[i] == '_' || name.data[i] == '.';
    link_copy_text(link->name, sizeof(link->name), name);
    return valid ? 0
                 : link_fail(why, ERR_INVALID, "a link's name has 1 to 64 letters, digits, '-', '_' and '.'");
}

static int read_addresses(struct slice list, struct cluster_link *link, struct buf *why)
{
    bool valid = list.len != 0 && list.len < sizeof(link->addresses);

    link_copy_text(link->addresses, sizeof(link->addresses), list);
    while (valid && list.data != NULL) {
        char text[LINK_ADDRESSES_SIZE];
        struct address a;

        link_copy_text(text, sizeof(text), slice_cut(&list, ','));
        valid = address_parse(text, &a) == 0 && !a.is_unix && a.host[0] != '\0' && a.port != 0;
    }
    return valid ? 0
                 : link_fail(why, ERR_INVALID,
                             "expected HOST:PORT[,HOST:PORT...], the source's cluster.link_listen");
}

static int check_is_empty(struct server *s, enum link_role role, struct buf *why)
{
    json_t *rows = list_divergent(s->links, role, SLICE_NONE, why);
    bool has_data = json_array_size(rows) != 0;

    if (rows == NULL)
        return ERR_AGAIN;
    json_decref(rows);
    if (has_data)
        return link_fail(why, ERR_NOT_EMPTY,
                         "this cluster has data, which a standby replaces with the source's; if it is meant "
                         "to be the standby, add --discard");
    return 0;
}

/* The source does not take `generation` for a promotion. */
static int attach_to_source(struct server *s, const struct cluster_link *link, uint32_t generation,
                            struct buf *why)
{
    struct buf request = {0};
    int err;

    buf_put_lslice(&request, slice_str(link->name));
    link_put_own_addresses(s, &request);
    buf_put_be32(&request, generation);
    err = link_call_peer(
        s->links, link, (struct peer_request){.type = WAN_ATTACH, .payload = buf_slice(&request)}, NULL, why);
    buf_fini(&request);
    return err;
}

static int check_source(struct server *s, struct cluster_link *link, struct peer_status *ret, struct buf *why)
{
    int err = link_peer_status(s->links, link, 0, ret, why);

    if (err != 0)
        return err;
    memcpy(link->peer_id, ret->id, sizeof(link->peer_id));
    return check_can_follow(s, ret, why);
}

static void set_addresses(struct cluster_link *link, const void *addresses)
{
    link_copy_text(link->addresses, sizeof(link->addresses), slice_str(addresses));
}

/* Repeating the command changes the source's addresses, and registers the link there again. */
static int recreate(struct server *s, struct cluster_link *link, struct buf *why)
{
    int err;

    link->advertised[0] = '\0';
    /* A drill may still become a promotion. */
    err = attach_to_source(s, link, link->drill ? 0 : link->generation, why);
    return err != 0 ? err : link_edit(s, link->role, set_addresses, link->addresses, why);
}

/* As after a restore of the source. A detour through a promotion would start the shovels. */
static int forget_source(struct cluster_link *link, bool discard, struct buf *why)
{
    if (!discard)
        return link_fail(why, ERR_NOT_EMPTY,
                         LINK_FOREIGN "; to replace this cluster's data with that one's, add --discard");
    memset(link->peer_id, 0, sizeof(link->peer_id));
    link->starts_over = true;
    return 0;
}

static int create(struct server *s, struct slice name, struct slice addresses, bool discard, struct buf *why)
{
    struct cluster_link link;
    struct peer_status source;
    int err = link_find(s, name, &link, why);
    bool exists = err == 0 && (link.role == LINK_STANDBY || link.drill);

    if (s->links == NULL)
        return err;
    if (link.name[0] != '\0' && !exists)
        return link_fail(why, ERR_EXISTS,
                         "this cluster already has the link %s; see gomsgctl why link, or end it with "
                         "gomsgctl link delete %s",
                         link.name, link.name);
    if (read_name(name, &link, why) != 0 || read_addresses(addresses, &link, why) != 0)
        return ERR_INVALID;
    if (exists) {
        err = recreate(s, &link, why);
        if (err != ERR_FOREIGN || forget_source(&link, discard, why) != 0)
            return err;
    }
    err = check_source(s, &link, &source, why);
    if (err == 0 && !discard)
        err = check_is_empty(s, link.role, why);
    if (err == 0)
        err = attach_to_source(s, &link, link.generation, why);
    return err != 0 ? err : begin_reset(s, &link, &source, SLICE_NONE, why);
}

json_t *admin_link_create(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    if (argc == 3 && !slice_eq(argv[2], DISCARD)) {
        buf_put_str(why, "the only option is --discard");
        return NULL;
    }
    return create(s, argv[0], argv[1], argc == 3, why) == 0 ? json_object() : NULL;
}

/* ---- link rejoin ---- */

static int check_may_rejoin(struct server *s, struct slice name, struct cluster_link *link,
                            struct peer_status *ret, struct buf *why)
{
    int err;

    if (s->links != NULL)
        link_ask_peer(s->links); /* or the next probe could change the role during the command */
    err = link_find(s, name, link, why);
    if (err == 0)
        err = check_source(s, link, ret, why);
    if (err != 0)
        return err;
    if (!ret->is_linked)
        return link_fail(why, ERR_ACCESS, "the other cluster has no link to this one; see gomsgctl why link");
    if (link->role > LINK_DEMOTED && (link->role == LINK_RESETTING || ret->link.history >= link->history))
        return link_fail(why, ERR_INVALID, "this cluster is a standby already; see gomsgctl link list");
    if (ret->link.drill)
        return link_fail(
            why, ERR_INVALID,
            "this cluster is production; to end the drill, run the command on the other cluster");
    if (link->role <= LINK_DEMOTED && !link->drill && ret->link.generation <= link->generation)
        return link_fail(
            why, ERR_INVALID,
            "this cluster was promoted last. If the applications still use the former source, first run "
            "gomsgctl link drill %s --force here, which " LINK_DRILL_LOSS "; otherwise see gomsgctl why link",
            link->name);
    return 0;
}

/* A cluster that was rolled back may have reused epochs and ids, so the two then share nothing. */
static int find_shared_point(struct server *s, struct cluster_link *link, const struct peer_status *source,
                             struct buf *point, struct buf *patch, struct buf *why)
{
    if (link->drill && source->link.history >= link->history) {
        topo_image_ends(topology_pin(s->topology), point);
        topology_unpin(s->topology);
        return 0;
    }
    link->starts_over = link->drill || link->role > LINK_DEMOTED || link->history < source->link.history;
    return link->starts_over ? 0 : link_adopt_promotion_point(s->links, link, point, patch, why);
}

/* The usual end of a drill must not delete the only copy of production's writes. */
static int check_drill_is_expendable(const struct cluster_link *link, const struct peer_status *source,
                                     struct buf *why)
{
    if (!link->drill || source->link.history >= link->history)
        return 0;
    return link_fail(why, ERR_NOT_EMPTY,
                     "production was rolled back, and only this cluster has the lost writes; to keep them, "
                     "see gomsgctl why link; "
                     "gomsgctl link rejoin %s --discard --accept-loss deletes them",
                     link->name);
}

json_t *admin_link_rejoin(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    bool discard = false, accept_loss = false;
    struct buf point = {0}, patch = {0};
    struct cluster_link link;
    struct peer_status source;
    json_t *rows = NULL;

    for (unsigned i = 1; i < argc; i++) {
        discard |= slice_eq(argv[i], DISCARD);
        accept_loss |= slice_eq(argv[i], SLICE_LIT("--accept-loss"));
    }
    if (argc != 1u + discard + accept_loss)
        buf_put_str(why, "the options are --discard and --accept-loss");
    else if (check_may_rejoin(s, argv[0], &link, &source, why) == 0 &&
             (!discard || accept_loss || check_drill_is_expendable(&link, &source, why) == 0) &&
             find_shared_point(s, &link, &source, &point, &patch, why) == 0)
        rows = list_divergent(s->links, link.role, buf_slice(&point), why);
    if (rows != NULL && discard && begin_reset(s, &link, &source, buf_slice(&patch), why) != 0) {
        json_decref(rows);
        rows = NULL;
    }
    buf_fini(&point);
    buf_fini(&patch);
    return rows;
}
