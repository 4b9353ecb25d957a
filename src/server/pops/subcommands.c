/* GOMSG POPS LIST, RESTORE and DISCARD: the undecided pop records of the whole cluster.
 *
 * A split or a change of resp.mode may have moved a record's key to another partition. RESTORE first moves all such
 * records there, and only then returns any elements. An interrupted move leaves a record in both partitions, and
 * the next RESTORE completes it, so the elements still return once. */
#include "base/clock.h"
#include "base/mem.h"
#include "cluster/topology/partition.h"
#include "protocols/resp/pop_return.h"
#include "server/pops/private.h"

static const char *const reasons[OBSTACLES] = {
    [OBSTACLE_NODE_ABSENT] = "the node that ran the pop does not respond",
    [OBSTACLE_OUTCOME_UNKNOWN] = "it is not known whether the reply was sent",
    [OBSTACLE_WRONG_TYPE] = "the reply was not sent, but the key now has another type",
    [OBSTACLE_KEY_MOVED] = "the reply was not sent, but the key is now in another partition",
};

struct listed {
    struct pop_item item;
    uint32_t key_partition;
    uint64_t db, elements;
    int64_t time_ms;
    struct slice key;
};

static bool read_listed(struct reader *r, struct listed *ret)
{
    uint8_t obstacle;

    if (reader_left(r) == 0)
        return false;
    *ret = (struct listed){.item.partition = reader_be32(r)};
    ret->item.id = pop_id_read(r);
    obstacle = reader_u8(r);
    ret->item.obstacle = (enum pop_obstacle)obstacle;
    ret->key_partition = reader_be32(r);
    ret->db = reader_uvarint(r);
    ret->elements = reader_uvarint(r);
    ret->time_ms = reader_varint(r);
    ret->key = reader_lslice(r);
    return !r->bad && obstacle != OBSTACLE_NONE && obstacle < OBSTACLES && ret->db < KV_DATABASES;
}

/* Fills `rows` with the responses to POPS_LIST. */
static bool list_all(struct server *s, struct buf *rows, struct buf *why)
{
    struct api_reports reports;
    struct buf query = {0};
    bool is_complete;

    buf_put_u8(&query, API_QUERY_POPS);
    buf_put_u8(&query, POPS_LIST);
    api_query_nodes(s, &query, &reports);
    is_complete = reports.whole && server_has_majority(s);
    for (unsigned i = 0; is_complete && i < reports.count; i++)
        buf_put_slice(rows, buf_slice(&reports.of[i].bytes));
    api_reports_fini(&reports);
    if (!is_complete)
        buf_put_str(why, "not all nodes respond; see gomsgctl node list");
    return is_complete;
}

static bool is_selected(const struct listed *row, unsigned argc, const struct slice *argv)
{
    return argc == 0 || slice_eq(row->key, argv[0]);
}

json_t *admin_pops_list(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    struct buf rows = {0};
    struct listed row;
    json_t *result;

    if (!list_all(s, &rows, why))
        return NULL;
    result = json_array();
    for (struct reader r = reader_of(buf_slice(&rows)); read_listed(&r, &row);) {
        json_int_t age_s = MAX_OF(clock_wall_ms() - row.time_ms, (int64_t)0) / 1000;

        if (is_selected(&row, argc, argv))
            json_array_append_new(result,
                                  json_pack("{s:I, s:o, s:I, s:I, s:I, s:s}", "database",
                                            (json_int_t)pop_database_index(s->resp, (uint32_t)row.db), "key",
                                            admin_json_slice(row.key), "elements", (json_int_t)row.elements,
                                            "age", age_s, "node", (json_int_t)row.item.id.node, "reason",
                                            reasons[row.item.obstacle]));
    }
    buf_fini(&rows);
    return result;
}

/* ---- changes ---- */

static uint32_t leader_of(struct server *s, uint32_t partition)
{
    const struct topo_partition *p = topo_partition_at(topology_pin(s->topology), partition);
    uint32_t leader = !server_is_clustered(s) ? topology_node_id(s->topology) : p != NULL ? p->leader : 0;

    topology_unpin(s->topology);
    return leader;
}

/* `record` is sent with the request, and replaced by that of the response. It may be NULL. */
static int call_leader(struct server *s, enum pops_request kind, const struct pop_item *item, bool waits,
                       struct buf *record)
{
    uint32_t leader = leader_of(s, item->partition);
    struct api_reports reports;
    struct buf query = {0};
    int err = ERR_TIMEOUT;

    if (leader == 0)
        return ERR_NO_LEADER;
    buf_put_u8(&query, API_QUERY_POPS);
    buf_put_u8(&query, (uint8_t)kind);
    buf_put_be32(&query, item->partition);
    pop_id_put(&query, item->id);
    buf_put_u8(&query, waits);
    if (record != NULL)
        buf_put_slice(&query, buf_slice(record));
    api_query_node(s, leader, &query, &reports);
    for (unsigned i = 0; i < reports.count; i++) {
        struct reader r = reader_of(buf_slice(&reports.of[i].bytes));

        if (!reports.of[i].answered)
            continue;
        err = (int)reader_varint(&r);
        if (record != NULL) {
            buf_clear(record);
            buf_put_slice(record, reader_slice(&r, reader_left(&r)));
        }
    }
    api_reports_fini(&reports);
    return err;
}

/* The copy names no node, so that its new leader does not return the elements before the original is gone. */
static int move_record(struct server *s, struct pop_item *item, uint32_t target)
{
    struct pop_item moved = {.id = {item->id.origin, item->id.number, 0}, .partition = target};
    struct buf record = {0};
    int err = call_leader(s, POPS_READ, item, false, &record);

    if (err == 0)
        err = call_leader(s, POPS_ADOPT, &moved, true, &record);
    if (err == 0)
        err = call_leader(s, POPS_DISCARD, item, true, NULL);
    if (err == 0)
        *item = moved;
    buf_fini(&record);
    return err == ERR_NOT_FOUND ? 0 : err;
}

struct tally {
    json_int_t done, left;
};

static int apply_all(struct server *s, enum pops_request kind, struct buf *items, struct tally *tally)
{
    items_sort(items);
    for (size_t i = 0; i < items_count(items); i++) {
        const struct pop_item *item = &items_of(items)[i];
        bool is_last = i + 1 == items_count(items) || item[1].partition != item->partition;
        int err = call_leader(s, kind, item, is_last, NULL);

        if (err == 0)
            tally->done++;
        else if (err == ERR_WRONG_TYPE || err == ERR_CORRUPT)
            tally->left++;
        else if (err != ERR_NOT_FOUND)
            return err;
    }
    return 0;
}

static json_t *change(struct server *s, enum pops_request kind, unsigned argc, const struct slice *argv,
                      struct buf *why)
{
    struct buf rows = {0}, items = {0};
    struct tally tally = {0};
    struct listed row;
    int err = 0;

    if (!list_all(s, &rows, why))
        return NULL;
    for (struct reader r = reader_of(buf_slice(&rows)); err == 0 && read_listed(&r, &row);) {
        if (!is_selected(&row, argc, argv))
            continue;
        if (kind == POPS_RESTORE && row.elements != 0 && row.key_partition != row.item.partition)
            err = move_record(s, &row.item, row.key_partition);
        buf_put(&items, &row.item, sizeof(row.item));
    }
    if (err == 0)
        err = apply_all(s, kind, &items, &tally);
    buf_fini(&rows);
    buf_fini(&items);
    if (err != 0) {
        buf_printf(why, "stopped after %lld pops: %s; it is safe to repeat the command", tally.done,
                   err_text(err));
        return NULL;
    }
    if (kind == POPS_DISCARD)
        return json_pack("{s:I}", "discarded", tally.done);
    return json_pack("{s:I, s:I}", "restored", tally.done, "left", tally.left);
}

json_t *admin_pops_restore(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    return change(s, POPS_RESTORE, argc, argv, why);
}

json_t *admin_pops_discard(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    return change(s, POPS_DISCARD, argc, argv, why);
}
