/* Serves a standby's requests for one log. Any node of the source accepts them and relays them to the leader
 * as BUS_LINK_LOG. The standby gets only committed records, and no commit waits for it.
 *
 *   request     log key | be32 the standby's node | u8 bus type | the payload of that type (codec.h)
 *   LOG_READ    request: a position | u max bytes | optional: u the standby's history | u8 wants trimmed records
 *                        | optional: u the offset below which it has the state of trimmed producers
 *               response: a log, as in FETCH | be32 log_purges | u log_cleaned
 *               ERR_INELIGIBLE: its queue or topic was deleted. ERR_MISMATCH: this cluster was rolled back */
#include "base/err.h"
#include "base/mem.h"
#include "cluster/replicate/link_private.h"
#include "cluster/topology/topic_move.h"
#include "log/span_load.h"
#include "log/retention_hold.h"
#include "log/topic_compaction.h"
#include "log/trimmed_outbox_dedup.h"
#include "log/trimmed_producers.h"
#include "partition/cache_mode.h"

struct link_read {
    struct bg_job job;
    struct repl_shard *r;
    struct bus_request *req;
    uint32_t node;
    struct fetch_position from;
    size_t max_bytes;
    struct log_span span;
    uint64_t history;
    int64_t producers_end;
    bool wants_trimmed, prefetched;
};

static void serve_read(struct link_read *read);

static bool was_deleted(struct repl_shard *r, const struct log_key *key)
{
    const struct topology *v = topology_view(r->o.topology);

    if (key->kind == LOG_MAIN || key->id >= v->next_id)
        return false;
    if (key->kind == LOG_TOPIC && topo_topic_is_elsewhere(v, key->id, key->index, key->partition))
        return true; /* from this partition; the next recovery point names its new home */
    return key->kind == LOG_QUEUE ? topo_queue_by_id(v, key->id) == NULL : record_topic(r, key->id) == NULL;
}

static int find_led_log(struct repl_shard *r, const struct log_key *key, struct rlog **ret)
{
    struct rpart *part = rpart_find(r, key->partition);

    if (part == NULL || !rpart_leads(part) || part->working == WORK_STEP || part->link_role > LINK_DEMOTED ||
        r->stopping || !partitions_lease_ok(r->o.partitions))
        return ERR_NOT_LEADER;
    if (was_deleted(r, key))
        return ERR_INELIGIBLE;
    if (key->kind == LOG_MAIN &&
        (key->id != key->partition || key->index != 0 || partitions_in_cache_mode(r->o.partitions)))
        return ERR_UNSUPPORTED;
    *ret = rlog_get(part, key);
    return rlog_open(*ret) != 0 ? ERR_AGAIN : log_failed((*ret)->log);
}

/* ---- reading ---- */

static void prefetch(struct bg_job *job)
{
    struct link_read *read = CONTAINER_OF(job, struct link_read, job);

    log_span_load(&read->span);
    log_span_release(&read->span);
}

static void prefetched(struct bg_job *job)
{
    struct link_read *read = CONTAINER_OF(job, struct link_read, job);
    struct repl_shard *r = read->r;

    read->prefetched = true;
    serve_read(read);
    __atomic_sub_fetch(&r->jobs, 1, __ATOMIC_ACQ_REL);
}

static int find_span(struct link_read *read, struct log *log, int64_t hw)
{
    int64_t from = read->from.end;

    if (read->wants_trimmed && from < log_start(log))
        return log_read_trimmed(log, from, hw, read->max_bytes, read->prefetched, &read->span);
    return read->prefetched
               ? log_read(log, from, hw, read->max_bytes, false, &read->span)
               : log_read_nowait(log, from, LOG_NOWHERE, hw, read->max_bytes, false, &read->span);
}

/* ERR_PARKED: the range is not cached, and the request is served again after a background read. */
static int read_batches(struct link_read *read, struct rlog *l, struct fetch_log *a, struct buf *bytes)
{
    struct log_span *span = &read->span;
    int err = find_span(read, l->log, a->hw);

    if (err == 0 && span->len > LONG_BYTES) {
        a->status = FETCH_LONG;
        a->handle = ship_batch(read->r, read->node, &l->key, l->part->epoch, span, bytes);
        return a->handle != 0 ? 0 : ERR_IO;
    }
    if (!read->prefetched && (err == ERR_AGAIN || (err == 0 && span->len != 0 && !log_span_is_warm(span)))) {
        read->job = (struct bg_job){.run = prefetch, .done = prefetched, .reply_to = read->r->w};
        __atomic_add_fetch(&read->r->jobs, 1, __ATOMIC_ACQ_REL);
        bg_submit(read->r->o.workers, BG_TRANSFER, &read->job);
        return ERR_PARKED;
    }
    if (err != 0)
        return err;
    if (span->len != 0) {
        a->status = FETCH_DATA;
        err = log_span_copy(span, bytes);
        batches_begin_at(bytes->data, bytes->len, read->from.end);
    }
    log_span_release(span);
    return err;
}

/* The log has no epochs below its start, so the first batch must show that it continues the standby's log and
 * was not erased. */
static bool continues_below_start(const struct rlog *l, const struct fetch_position *from,
                                  const struct buf *batches)
{
    struct batch_header h;

    if (batch_header_read(batches->data, batches->len, &h) != 0 || h.base_offset != from->end ||
        (int64_t)h.record_count != (int64_t)h.last_offset_delta + 1)
        return false;
    return from->epoch < 0 || h.leader_epoch == from->epoch ||
           (h.leader_epoch > from->epoch && from->end == l->epoch_start);
}

/* ERR_OFFSET_RANGE: nothing here continues the standby's log. */
static int read_continuation(struct link_read *read, struct rlog *l, struct fetch_log *a, struct buf *bytes)
{
    const struct fetch_position from = read->from;
    int err;

    if (session_agrees(l->log, from.end, from.epoch))
        return from.end < a->hw ? read_batches(read, l, a, bytes) : 0;
    if (!read->wants_trimmed || from.end >= log_start(l->log))
        return ERR_OFFSET_RANGE;
    err = read_batches(read, l, a, bytes);
    return err == 0 && !continues_below_start(l, &from, bytes) ? ERR_OFFSET_RANGE : err;
}

static void put_response(const struct link_read *read, struct rlog *l, struct fetch_log *a, uint32_t purges,
                         struct buf *out)
{
    struct buf senders = {0};

    log_senders_put(l->log, a->start, &senders);
    log_producers_put(l->log, read->producers_end, a->start, &senders);
    a->senders = buf_slice(&senders);
    fetch_log_put(out, a);
    if (a->status == FETCH_DATA)
        buf_put_lslice(out, a->data);
    buf_put_be32(out, purges);
    buf_put_uvarint(out, l->key.kind == LOG_TOPIC ? (uint64_t)log_cleaned(l->log) : 0);
    buf_fini(&senders);
}

static int read_log(struct link_read *read, struct rlog *l, struct buf *out)
{
    const struct fetch_position from = read->from;
    struct fetch_log a = {
        .key = l->key, .epoch = l->part->epoch, .status = FETCH_POSITION, .start = log_start(l->log)};
    uint32_t purges = log_purges(l->log);
    struct buf bytes = {0};
    int err;

    CHECK(rpart_leads(l->part) && l->part->link_role <= LINK_DEMOTED);
    a.hw = log_hw(l->log);
    if (l->key.kind == LOG_TOPIC && from.end < log_cleaned(l->log))
        log_defer_purges(l->log);
    err = read_continuation(read, l, &a, &bytes);
    if (err == ERR_OFFSET_RANGE) {
        err = 0;
        buf_clear(&bytes);
        a.start = log_start(l->log);
        link_hold_log(l, a.start, true);
        session_tell_where(l->log, from.end, from.epoch, &a);
    } else {
        link_hold_log(l, from.end, false);
    }
    if (err == 0 && log_purges(l->log) != purges)
        err = ERR_AGAIN;
    a.data = buf_slice(&bytes);
    if (err == 0)
        put_response(read, l, &a, purges, out);
    buf_fini(&bytes);
    return err;
}

/* The standby would drop the records that this cluster has lost. */
static bool was_rolled_back(const struct link_read *read)
{
    struct cluster_link link;

    topo_cluster_link(topology_view(read->r->o.topology), &link);
    return link.history < read->history;
}

static void serve_read(struct link_read *read)
{
    struct buf out = {0};
    struct rlog *l = NULL;
    int err = find_led_log(read->r, &read->from.key, &l);

    if (err == 0)
        err = was_rolled_back(read) ? ERR_MISMATCH : read_log(read, l, &out);
    if (err == ERR_PARKED)
        return;
    bus_reply(read->r->o.bus, read->req, err, buf_slice(&out));
    buf_fini(&out);
    mem_free(read);
}

static void handle_read(struct repl_shard *r, uint32_t node, struct bus_request *req, struct slice payload)
{
    struct reader in = reader_of(payload);
    struct link_read read = {.r = r, .req = req, .node = node};
    int err = fetch_position_get(&in, &read.from);
    uint64_t max_bytes = reader_uvarint(&in);

    if (reader_left(&in) != 0) {
        read.history = reader_uvarint(&in);
        read.wants_trimmed = reader_u8(&in) != 0 && read.from.key.kind == LOG_TOPIC;
    }
    if (reader_left(&in) != 0)
        read.producers_end = (int64_t)reader_uvarint(&in);
    read.max_bytes = (size_t)MIN_OF(max_bytes, (uint64_t)LINK_READ_MAX);
    if (err != 0 || in.bad)
        bus_reply(r->o.bus, req, ERR_MALFORMED, SLICE_NONE);
    else
        serve_read(memcpy(mem_alloc(sizeof(read)), &read, sizeof(read)));
}

void link_handle_log_request(void *arg, const struct bus_peer *from, struct bus_request *req,
                             struct slice payload)
{
    struct repl_shard *r = requests_shard(arg);
    struct reader in = reader_of(payload);
    struct log_key key;
    int err = log_key_get(&in, &key);
    struct bus_peer standby = {.node_id = reader_be32(&in) | STANDBY_NODE_BIT};
    uint8_t type = reader_u8(&in);
    struct slice inner = reader_slice(&in, reader_left(&in));
    struct rlog *l;

    (void)from;
    if (err == 0)
        err = in.bad ? ERR_MALFORMED : find_led_log(r, &key, &l);
    if (err != 0) {
        bus_reply(r->o.bus, req, err, SLICE_NONE);
    } else if (type == BUS_LOG_READ) {
        handle_read(r, standby.node_id, req, inner);
    } else if (type == BUS_SNAPSHOT_OPEN) {
        ship_handle_open(arg, &standby, req, inner);
    } else if (type == BUS_SNAPSHOT_READ) {
        ship_handle_read(arg, &standby, req, inner);
    } else if (type == BUS_BODY_READ) {
        bodies_handle_read(arg, &standby, req, inner);
    } else if (type == BUS_SNAPSHOT_CLOSE) {
        ship_handle_close(arg, &standby, NULL, inner);
        bus_reply(r->o.bus, req, 0, SLICE_NONE);
    } else {
        bus_reply(r->o.bus, req, ERR_UNSUPPORTED, SLICE_NONE);
    }
}
