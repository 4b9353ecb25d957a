/* Following: one fetcher for each shard of a leader node, for all partitions that this shard follows from it.
 *
 *     subscribe   a partition's logs with their ends go into the next request (R7: from this log's end, with the epoch of its last batch)
 *     fetch       one request is long-polled by the leader; news that should not wait for it overtakes it in a second one
 *     take        of an answer: R14 (only of the epoch that is played), R12 (only what begins at the end), R11 (cut where epochs part), R13 and rule 3 (out of range), R18 (high watermark)
 *     report      whatever was sent for a log is answered by its position in the next request, also when it could not be taken
 *
 * A request that fails, or a leader that forgot the session, begins it anew: all positions are told again. */
#include "base/clock.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/features.h"
#include "base/mem.h"
#include "cluster/replicate/link_private.h"
#include "cluster/replicate/private.h"
#include "log/trimmed_outbox_dedup.h"
#include "log/queue_compaction.h"
#include "metrics/metrics.h"
#include "partition/cache_mode.h"
#include "queue/queue.h"
#include "partition/pending_writes.h"

#define BACKOFF_US 20000
#define BACKOFF_MAX_US 500000
#define RETRY_APPEND_US 1000000
#define APPLY_BYTES (32u << 10)   /* less waits for the timer, so that it is applied in one pass */
#define FOLLOW_BYTES (1u << 20)   /* a queue's log grown by this is followed (queue_follow); one of this size is, once, though it does not grow */
#define FOLLOW_AGAIN_US 1000000   /* for a checkpoint of this queue that says enough to follow its leader's start */
#define FOLLOW_KEPT_US 60000000   /* what is kept of a partition's queues is let go when they rest */
#define SINGLE_REPORT_BYTES (16u << 10)
#define SINGLE_REPORT_AFTER 4     /* appends in a row for which an fsync was requested */
#define PROMPT_REPORTS_US 5000000 /* after the last sign that a client waits for something other than an fsync */
#define UNKNOWN_EPOCH INT32_MAX   /* a leader counts a position with it only at its own start */

static void fetched(struct bus_call *c, int err, struct slice payload);
static void fetcher_kick(struct fetcher *f);

static struct fetcher *fetcher_of(struct repl_shard *r, uint32_t node_id, uint32_t partition)
{
    struct rpeer *peer = peer_get(r, node_id);
    unsigned shard = shard_of_partition(partition, peer->leader_shards);
    struct fetcher *f = peer->fetchers[shard];

    if (f != NULL)
        return f;
    f = peer->fetchers[shard] = mem_zalloc(sizeof(*f));
    f->r = r;
    f->peer = peer;
    f->shard = shard;
    list_push_back(&r->fetchers, &f->node);
    list_init(&f->report);
    list_init(&f->subscribe);
    list_init(&f->refused);
    list_init(&f->followed);
    for (unsigned i = 0; i < ARRAY_LEN(f->calls); i++) {
        f->calls[i].f = f;
        f->calls[i].call.worker = r->w;
        f->calls[i].call.done = fetched;
    }
    return f;
}

static void forget_reports(struct rpart *part)
{
    LIST_FOREACH(node, &part->logs)
    {
        list_remove(&LIST_ENTRY(node, struct rlog, node)->report);
        creation_drop_response(LIST_ENTRY(node, struct rlog, node));
    }
}

void fetcher_unfollow(struct rpart *part)
{
    struct list *n;

    /* What was to be cut for this leader must not be cut for the next, or for none. */
    while ((n = list_pop_front(&part->cuts)) != NULL) {
        struct rlog *l = LIST_ENTRY(n, struct rlog, cut_node);

        l->busy = l->restart = false;
        work_forget_first(l);
        if (l->install != NULL)
            install_drop(l);
    }
    LIST_FOREACH(node, &part->logs)
    {
        struct rlog *l = LIST_ENTRY(node, struct rlog, node);

        l->missed_hw = -1;
        l->leader_start = l->fsync_to = 0;
        install_cancel(l);
        pieces_cancel(l);
    }
    forget_reports(part);
    while (list_pop_front(&part->follows) != NULL)
        ; /* the next leader's news bring them back */
    list_remove(&part->fetch_node);
    if (part->following != NULL)
        list_remove(&part->followed_node);
    buf_fini(&part->received.batches);
    part->following = NULL;
    part->subscribed = false;
}

static void subscribe(struct rpart *part)
{
    struct fetcher *f = part->following;

    forget_reports(part);
    part->subscribed = false;
    list_remove(&part->fetch_node);
    list_push_back(&f->subscribe, &part->fetch_node);
    f->urgent = true;
}

void fetcher_resubscribe(struct rpart *part)
{
    if (part->following == NULL)
        return;
    subscribe(part);
    fetcher_kick(part->following);
}

static void join_fetcher(struct rpart *part, uint32_t leader)
{
    part->following = fetcher_of(part->r, leader, part->index);
    list_push_back(&part->following->followed, &part->followed_node);
    subscribe(part);
}

void fetcher_follow(struct rpart *part)
{
    fetcher_unfollow(part);
    if (part->leader == 0)
        return;
    join_fetcher(part, part->leader);
    fetcher_kick(part->following);
}

enum urgency { WITH_NEXT_REQUEST, SOON, AT_ONCE };

static void report(struct rlog *l, enum urgency urgency, bool progress_only)
{
    struct rpart *part = l->part;
    struct fetcher *f = part->following;

    if (f == NULL || !part->subscribed || l->log == NULL || l->busy)
        return; /* a subscription tells all positions; a log at work tells its own when it is done */
    if (l->key.kind == LOG_MAIN && part->told_resync != partition_lacks_keys(part->p)) {
        fetcher_resubscribe(part);
        return;
    }
    l->reports_progress_only = progress_only && (l->report.next == NULL || l->reports_progress_only);
    if (l->report.next == NULL)
        list_push_back(&f->report, &l->report);
    if (urgency == AT_ONCE) {
        f->urgent = true;
        fetcher_kick(f);
    } else if (urgency == SOON) {
        f->report_due = true;
        replication_arm_soon(part->r);
    }
}

void fetcher_report(struct rlog *l, bool urgent)
{
    report(l, urgent ? AT_ONCE : SOON, false);
}

void fetcher_report_applied(struct rlog *l, bool urgent)
{
    report(l, urgent ? AT_ONCE : WITH_NEXT_REQUEST, true);
}

void fetcher_report_fsync(struct rlog *l, bool urgent)
{
    report(l, urgent ? AT_ONCE : SOON, true);
}

/* ---- asking ------------------------------------------------------------------------------------------------------------------ */

/* D6: a copy that cannot be trusted any more is told of as empty, so that it leaves the in-sync set and is never elected; nothing of it is cut. */
static bool has_failed(const struct rlog *l)
{
    return log_failed(l->log) != 0 || log_store_health(l->part->r->o.logs) != 0 ||
           (l->key.kind == LOG_MAIN && partition_state(l->part->p) == PARTITION_FAILED);
}

/* R13: an empty log has no epoch to show that it missed an accepted loss; only the sets can speak for it.
 * This is decided before the leader has counted the log. Later the record here may be behind the leader's. */
static void judge_past(struct rlog *l)
{
    const struct rpart *part = l->part;
    const struct part_record *rec = &part->rec;

    if (l->judged_epoch != part->epoch) {
        int me = record_member(rec, part->r->node_id);

        l->judged_epoch = part->epoch;
        l->unproven = me >= 0 && !((rec->insync | rec->eligible | rec->last_known) >> me & 1);
    }
    l->unproven = l->unproven && log_start(l->log) > 0 && log_start(l->log) == log_end(l->log);
}

static void put_position(struct buf *b, struct rlog *l)
{
    struct fetch_position p = {.key = l->key, .end = log_end(l->log), .durable = log_durable(l->log), .epoch = log_last_epoch(l->log)};

    if (log_start(l->log) == p.end)
        p.epoch = -1; /* all that it had was committed, and there is nothing to cut (R10) */
    judge_past(l);
    if (l->unproven)
        p.epoch = UNKNOWN_EPOCH;
    if (has_failed(l)) {
        p.end = p.durable = 0;
        p.epoch = -1;
    }
    p.durable = MIN_OF(p.durable, p.end);
    p.progress_only = l->reports_progress_only;
    l->reports_progress_only = false;
    l->told_durable = p.durable;
    applied_offset_describe(l, &p);
    fetch_position_put(b, &p);
}

/* Tells of all logs of a partition but those that work cuts; they tell when they are done. */
static unsigned put_subscription(struct buf *positions, struct rpart *part)
{
    unsigned n = 0;

    LIST_FOREACH(node, &part->logs)
    {
        struct rlog *l = LIST_ENTRY(node, struct rlog, node);

        if (l->log == NULL || l->busy)
            continue;
        l->covers_read = false; /* this node may have led since, and written one */
        l->looked = false;
        topic_state_load(l);
        put_position(positions, l);
        n++;
    }
    return n;
}

static void put_request(struct fetcher *f, struct buf *b, bool wait)
{
    struct fetch_request q = {.session = f->session, .wait_ms = wait ? FETCH_WAIT_MS : 0, .max_bytes = FETCH_BYTES};
    struct buf parts = {0}, positions = {0};
    struct list *n;
    unsigned count = 0;

    while (count < POSITIONS_MAX && (n = list_pop_front(&f->subscribe)) != NULL) {
        struct rpart *part = LIST_ENTRY(n, struct rpart, fetch_node);

        CHECK(part->following == f);
        part->told_resync = partition_lacks_keys(part->p);
        fetch_part_put(&parts, part->index, FETCH_SUBSCRIBE | FETCH_PIECES | (part->told_resync ? FETCH_NEEDS_RESYNC : 0), part->epoch);
        q.parts++;
        count += put_subscription(&positions, part);
        part->subscribed = true;
        part->subscribed_in = f->requests;
    }
    while (count < POSITIONS_MAX && (n = list_pop_front(&f->report)) != NULL) {
        struct rlog *l = LIST_ENTRY(n, struct rlog, report);

        if (!l->busy || !l->reports_progress_only) /* a busy log reports when its work is done */
            put_position(&positions, l);
        count++;
    }
    q.follower = (struct fetch_shard){f->r->index, ALOAD(&f->r->all->active_shards)};
    q.leader = (struct fetch_shard){f->shard, f->peer->leader_shards};
    if (f->r->level >= MAJORITY_COMMIT_LEVEL) {
        q.machine = f->r->o.machine;
        q.is_stopping = f->r->leave_until_us != 0;
    }
    fetch_request_put(b, &q);
    buf_put_slice(b, buf_slice(&parts));
    buf_put_slice(b, buf_slice(&positions));
    buf_fini(&parts);
    buf_fini(&positions);
}

/* Everything is told again. */
static void begin_anew(struct fetcher *f)
{
    f->session = 0;
    LIST_FOREACH(node, &f->followed)
    {
        subscribe(LIST_ENTRY(node, struct rpart, followed_node));
    }
}

static void fetcher_kick(struct fetcher *f)
{
    struct repl_shard *r = f->r;
    struct fetch_call *idle = NULL;
    unsigned under_way = 0;
    struct buf b = {0};
    bool more;

    if (r->stopping || !r->started || f->taking)
        return;
    for (unsigned i = 0; i < ARRAY_LEN(f->calls); i++) {
        if (f->calls[i].busy)
            under_way++;
        else
            idle = &f->calls[i];
    }
    if (f->awaits_fsync && !f->urgent)
        return;
    /* A session begins with one request; what overtakes needs its id. */
    if (idle == NULL || list_empty(&f->followed) || (under_way != 0 && (!f->urgent || f->session == 0)))
        return;
    if (replication_now_us() < f->not_before_us) {
        replication_arm_soon(r);
        return;
    }
    f->urgent = f->report_due = f->pipelined = f->awaits_fsync = false;
    more = false;
    f->requests++;
    idle->number = f->requests;
    put_request(f, &b, true);
    more = !list_empty(&f->report) || !list_empty(&f->subscribe);
    idle->busy = true;
    idle->session = f->session;
    if (more)
        f->urgent = true; /* the rest overtakes it when the session is known */
    bus_shard_call(r->o.bus, r->index, f->peer->node_id, BUS_FETCH, buf_slice(&b), FETCH_TIMEOUT_MS, &idle->call);
    buf_fini(&b);
}

/* ---- taking -------------------------------------------------------------------------------------------------------------------- */

/* R11, in two steps where the follower has epochs the leader's answer does not know of. */
static int64_t cut_point(struct log *log, int32_t epoch, int64_t end)
{
    int64_t leo = log_end(log), own_end;
    int32_t own;

    if (log_epoch_end(log, epoch, &own, &own_end) != 0)
        return MIN_OF(end, leo);
    if (own != epoch)
        return MIN_OF(own_end, leo);
    return MIN_OF(MIN_OF(own_end, end), leo);
}

static void cut(struct rlog *l, int64_t to)
{
    int64_t end = log_end(l->log);

    if (to >= end) {
        fetcher_report(l, true);
        return;
    }
    to = MAX_OF(to, log_start(l->log));
    diag_info("follower log diverges from the leader's; truncating it", "log=\"%s\" end=%lld to=%lld hw=%lld", log_dir(l->log), (long long)end,
              (long long)to, (long long)log_hw(l->log));
    metrics_add(METRIC_REPLICA_CUTS, 1);
    work_cut(l, to);
}

void follower_cut(struct rlog *l, int32_t epoch, int64_t end)
{
    cut(l, cut_point(l->log, epoch, end));
}

/* R13: after an accepted loss the leader may have other records where this log has trimmed its own.
 * No cut reaches them, and a snapshot or checkpoint here stands for what was lost. */
static bool parts_below_start(const struct rlog *l, const struct fetch_log *a)
{
    int64_t start = log_start(l->log);

    if (a->start >= start)
        return false;
    if (a->status == FETCH_DIVERGED || a->status == FETCH_RANGE)
        return a->end < start;
    /* An empty log has no epoch to show it. One that lacks committed records is not in sync, and may
     * go in doubt. A main log is like that behind each snapshot that it installs. */
    return l->key.kind != LOG_MAIN && log_end(l->log) == start && a->hw > start;
}

static void copy_again(struct rlog *l)
{
    diag_info("follower log may diverge from the leader's before its start offset; copying it again",
              "log=\"%s\" start=%lld", log_dir(l->log), (long long)log_start(l->log));
    metrics_add(METRIC_REPLICA_CUTS, 1);
    pieces_cancel(l);
    work_cut(l, 0);
}

/* True: nothing else of the answer is taken. */
static bool settle_past(struct rlog *l, const struct fetch_log *a)
{
    if (a->start >= log_start(l->log)) {
        l->unproven = false;
        if (a->status != FETCH_RANGE || a->start > log_start(l->log))
            return false;
        fetcher_report(l, true);
    } else if (l->key.kind == LOG_MAIN && a->start > 0) {
        install_want(l, true); /* its keys stay until the leader's are here */
    } else {
        copy_again(l); /* a leader that starts at 0 may need this replica to commit a first snapshot */
    }
    return true;
}

static void out_of_range(struct rlog *l, const struct fetch_log *a)
{
    int64_t end = log_end(l->log);

    if (a->end < end) {
        cut(l, a->end); /* R13 */
    } else if (a->start > end) {
        if (l->key.kind == LOG_TOPIC)
            work_restart(l, a->start);
        else
            install_want(l, true);
    } else {
        fetcher_report(l, true);
    }
}

/* Whether this queue's checkpoint explains that its leader has nothing between two offsets below `end`: only what was settled at S was dropped (rule 7). */
static bool covers(struct rlog *l, int64_t end)
{
    if (l->covers < end && !l->covers_read) {
        l->covers_read = true; /* it changes only by what is installed */
        l->covers = queue_checkpoint_covers(l->part->r->o.data_dir, l->key.partition, l->key.id);
    }
    return l->covers >= end;
}

/* The end of the last hole in front of, between or within batches, -1: none. */
static int64_t last_hole(struct rlog *l, struct slice data)
{
    int64_t next = log_end(l->log), hole = -1;

    for (size_t at = 0; at < data.len;) {
        struct batch_header h;

        if (batch_header_read(data.data + at, data.len - at, &h) != 0)
            break; /* the append finds out */
        if (h.base_offset > next)
            hole = h.base_offset;
        next = h.base_offset + h.last_offset_delta + 1;
        if (batch_is_compacted(&h))
            hole = next;
        at += h.length; /* of a long one only the header is here */
    }
    return hole;
}

bool follower_lacks_checkpoint(struct rlog *l, struct slice batches)
{
    int64_t hole = l->key.kind == LOG_QUEUE ? last_hole(l, batches) : -1;

    return hole >= 0 && !covers(l, hole);
}

/* No CRC covers it, so any of the batches may have it. */
static int32_t latest_epoch(struct slice data)
{
    struct batch_header h;
    int32_t latest = -1;

    for (size_t at = 0; at < data.len && batch_header_read(data.data + at, data.len - at, &h) == 0; at += h.length)
        latest = MAX_OF(latest, h.leader_epoch);
    return latest;
}

/* What it holds is followed up to the high watermark, so that this node can lead it at once, and what is dead of it goes. */
static void queue_grew(struct rlog *l, size_t bytes)
{
    l->grown += bytes;
    if (l->grown < FOLLOW_BYTES)
        return;
    l->grown = 0;
    work_follow(l, false);
}

bool follower_begins_within(const struct rlog *l, const struct batch_header *h)
{
    int64_t end = log_end(l->log);

    return l->key.kind != LOG_MAIN && log_start(l->log) == end && h->base_offset < end && h->base_offset + h->last_offset_delta >= end;
}

/* Whether this may be appended; if not, what is to be done instead has begun. */
static bool continues(struct rlog *l, struct slice data)
{
    struct batch_header h;
    int err = batch_header_read(data.data, data.len, &h);

    if (err == 0 && follower_begins_within(l, &h)) {
        if (h.length > data.len)
            return true; /* a long one: when all of it is there */
        work_restart_with(l, h.base_offset, slice_of(data.data, h.length), NULL);
        return false;
    }
    if (err != 0 || h.base_offset < log_end(l->log) || (l->pipelined && h.base_offset > log_end(l->log))) {
        fetcher_report(l, true); /* R12: it does not begin where this log ends */
        return false;
    }
    if (latest_epoch(data) > l->part->epoch) {
        fetcher_report(l, true); /* R12: a late answer of a later epoch */
        return false;
    }
    if (follower_lacks_checkpoint(l, data)) {
        install_want(l, false);
        return false;
    }
    return true;
}

#define DELETES_BYTES 4096 /* they are tried down to the last block; what is longer may be from before the leader's disk was full */

bool follower_has_room(const struct rlog *l, size_t bytes)
{
    struct repl_shard *r = l->part->r;

    return log_store_may_copy(r->o.logs, bytes) ||
           (record_node_full(r, l->part->rec.leader) && (bytes <= DELETES_BYTES || log_store_may_install(r->o.logs, bytes)));
}

/* So many bytes of a run of batches as there is room for. */
static size_t fitting(const struct rlog *l, struct slice data)
{
    struct batch_header h;
    size_t n = 0;

    if (GM_LIKELY(follower_has_room(l, data.len)))
        return data.len;
    while (batch_header_read(data.data + n, data.len - n, &h) == 0 && h.length <= data.len - n && follower_has_room(l, n + h.length))
        n += h.length;
    return n;
}

static void append(struct rlog *l, uint32_t from, struct slice data)
{
    size_t received = data.len;
    int64_t end;
    int err;

    data.len = bodies_await(l, from, data);
    if (data.len == 0 || !continues(l, data))
        return;
    pieces_cancel(l); /* of a batch that was to stand here */
    data.len = fitting(l, data);
    if (data.len == 0) {
        follower_appended(l, ERR_NOSPACE, 0); /* it falls behind, and leaves the in-sync set */
        return;
    }
    err = l->key.kind == LOG_MAIN ? partition_append_replica(l->part->p, data.data, data.len, &end) : log_append_replica(l->log, data.data, data.len, &end);
    if (err == 0)
        topic_state_appended(l, data);
    if (err == 0 && l->key.kind == LOG_MAIN && l->part->repair == NULL)
        partition_keep_received(l->part->p, &l->part->received, data);
    if (err == 0 && l->key.kind == LOG_MAIN && applied_offset_is_urgent(l->part))
        partition_note_pending_writes(l->part->p, data);
    else if (err == 0 && l->key.kind == LOG_MAIN)
        partition_note_all_keys_pending(l->part->p);
    follower_appended(l, err, data.len);
    if (err == 0 && data.len < received && l->pipelined)
        fetcher_report(l, true); /* the leader must send the rest again */
}

static bool is_taking_interim(const struct rpart *part)
{
    return part->following != NULL && part->following->taking_interim;
}

/* Before records are appended. A record can overtake the fsync request of its commit, so only the earlier
 * records show that this log is written at a weaker ack level. */
static void note_prompt_clients(struct fetcher *f, struct rlog *l)
{
    if (l->fsync_to < log_end(l->log) || (l->key.kind == LOG_MAIN && applied_offset_is_urgent(l->part)))
        f->prompt_until_us = replication_now_us() + PROMPT_REPORTS_US;
}

/* A few records that the leader wants fsynced are reported once, after the fsync. The session gets no records
 * meanwhile, so this is not for a backlog, for a replica with readers, or while other writes commit without an fsync. */
static bool reports_after_fsync(struct rlog *l, size_t bytes)
{
    struct fetcher *f = l->part->following;

    if (f == NULL || !f->taking)
        return false;
    if (l->fsync_to <= log_durable(l->log))
        f->synced_appends = 0;
    else if (f->synced_appends < SINGLE_REPORT_AFTER)
        f->synced_appends++;
    return bytes <= SINGLE_REPORT_BYTES && f->synced_appends == SINGLE_REPORT_AFTER &&
           replication_now_us() >= f->prompt_until_us;
}

static void report_appended(struct rlog *l, size_t bytes)
{
    if (reports_after_fsync(l, bytes)) {
        fetcher_report(l, false);
        l->part->following->awaits_fsync = l->part->following->report_due;
        return;
    }
    if (l->key.kind != LOG_MAIN || !is_taking_interim(l->part)) {
        fetcher_report(l, true);
        return;
    }
    l->part->following->pipelined = true;
    report(l, applied_offset_is_urgent(l->part) ? AT_ONCE : WITH_NEXT_REQUEST, true);
}

/* Only once the leader has found this log to be a prefix of its own. */
static void resync_if_needed(struct rlog *l)
{
    if (l->key.kind != LOG_MAIN || l->busy || l->part->following == NULL || !partition_needs_resync(l->part->p))
        return;
    if (l->part->link_role != LINK_SOURCE) /* a reset follows in the log */
        return;
    list_remove(&l->report);
    install_want_keys(l);
}

void follower_appended(struct rlog *l, int err, size_t bytes)
{
    if (err == 0) {
        resync_if_needed(l); /* before the position tells that the writes are here */
        metrics_add(METRIC_REPLICA_FETCHED_BYTES, bytes);
        report_appended(l, bytes);
        synced_offset_follow(l);
        synced_appended(l);
        if (bytes > LONG_BYTES)
            synced_request(l); /* no watermark comes with its last piece */
        if (bytes > LONG_BYTES)
            topic_state_load(l);
        if (l->key.kind == LOG_QUEUE)
            queue_grew(l, bytes);
        return;
    }
    if (err == ERR_NOSPACE && pull_waits_for_room(l))
        return;
    DIAG_EVERY(DIAG_WARN, "a follower cannot append", "log=\"%s\" error=%s", log_dir(l->log), err_name(err));
    l->retry_us = replication_now_us() + RETRY_APPEND_US;
    l->part->retry_appends = true;
}

/* The leader has dropped what is settled; with a checkpoint that says so, so may we. Ours will, when it is written at the high watermark. */
void follower_follow_start(struct rlog *l)
{
    if (l->key.kind != LOG_QUEUE || l->busy || l->leader_start <= log_start(l->log) || l->leader_start > log_hw(l->log))
        return;
    if (l->part->working == WORK_FOLLOW && l->part->work_log == l)
        return; /* it is being read; looked at again when that is done */
    if (covers(l, l->leader_start)) {
        log_advance_start(l->log, l->leader_start);
    } else if (replication_now_us() >= l->follow_us) {
        l->follow_us = replication_now_us() + FOLLOW_AGAIN_US;
        work_follow(l, true);
    } else {
        l->retry_us = l->follow_us;
        l->part->retry_appends = true;
    }
}

/* A few bytes of acknowledgements may settle most of a log, though its start stays. */
static void follow_soon(struct rlog *l)
{
    if (l->follow_waits || log_bytes(l->log) < QUEUE_SEGMENT_BYTES / LOG_SPARSE_TAIL)
        return;
    l->follow_waits = l->part->retry_appends = true;
    if (l->retry_us == 0)
        l->retry_us = replication_now_us() + FOLLOW_AGAIN_US;
}

void follower_replay_backlog(struct rlog *l)
{
    if (l->key.kind == LOG_QUEUE && !l->looked && !l->busy) {
        l->looked = true;
        if (log_bytes(l->log) >= FOLLOW_BYTES)
            work_follow(l, false);
    }
}

void follower_committed(struct rlog *l, bool advanced)
{
    struct rpart *part = l->part;
    int64_t trimmable = rpart_leads_standby(part) ? log_hw(l->log) : log_end(l->log);

    if (l->key.kind == LOG_QUEUE && advanced)
        follow_soon(l);
    if (l->key.kind == LOG_TOPIC && l->leader_start > log_start(l->log) && l->leader_start <= trimmable)
        log_advance_start(l->log, l->leader_start); /* R20 */
    follower_follow_start(l);
    follower_replay_backlog(l);
    if (l->key.kind == LOG_MAIN && log_hw(l->log) > partition_applied(part->p)) {
        part->apply_wanted = true;
        /* While the leader pipelines, the high watermark advances no more often than the timer fires. */
        if (part->received.batches.len >= APPLY_BYTES || applied_offset_is_urgent(part) || is_taking_interim(part))
            work_kick(part);
        if (part->apply_wanted)
            replication_arm_soon(part->r);
    }
}

static void take_watermark(struct rlog *l, const struct fetch_log *a)
{
    int64_t hw = MIN_OF(a->hw, log_end(l->log)); /* R18 */
    bool advanced = hw > log_hw(l->log);

    if (advanced)
        log_set_hw(l->log, hw);
    if (hw == a->hw)
        synced_request(l);
    l->leader_start = a->start;
    follower_committed(l, advanced);
    if (l->key.kind == LOG_MAIN)
        applied_offset_report(l->part);
}

void follower_take_batches(struct rlog *l, uint32_t from, const struct fetch_log *a)
{
    CHECK(rpart_follows(l->part) && !l->busy && l->part->working != WORK_STEP);
    if (a->status == FETCH_DATA && a->data.len != 0)
        append(l, from, a->data);
    else if (a->status == FETCH_LONG && continues(l, a->data))
        pieces_take(l, from, a);
}

void follower_work_done(struct rlog *l)
{
    struct rpart *part = l->part;

    if (rpart_leads_standby(part) && l->log != NULL)
        link_fetch_work_done(l);
    if (part->role != PARTITION_FOLLOWER || l->log == NULL)
        return;
    if (l->key.kind == LOG_MAIN && partition_needs_resync(part->p))
        fetcher_resubscribe(part); /* which the leader always answers */
    fetcher_report(l, true);
    synced_offset_follow(l);
    if (l->missed_hw >= 0 && MIN_OF(l->missed_hw, log_end(l->log)) > log_hw(l->log))
        log_set_hw(l->log, MIN_OF(l->missed_hw, log_end(l->log)));
    l->missed_hw = -1;
    follower_follow_start(l);
    topic_state_truncated(l);
    if (l->key.kind == LOG_MAIN)
        part->apply_wanted = true; /* memory may have been rebuilt */
}

/* Those of a log that begins earlier than this one may be older than ours. */
void follower_take_senders(struct rlog *l, const struct fetch_log *a)
{
    if (a->senders.len != 0 && l->log != NULL && l->key.kind == LOG_TOPIC && a->start >= log_start(l->log))
        log_senders_import(l->log, a->senders);
}

void fetcher_take_log(struct fetcher *f, const struct fetch_log *a)
{
    struct repl_shard *r = f->r;
    struct rpart *part;
    struct rlog *l;
    int err;

    part = rpart_find(r, a->key.partition);
    if (part == NULL)
        return;
    if (part->following != f || part->role != PARTITION_FOLLOWER || part->epoch != a->epoch || part->working == WORK_STEP || part->step_wanted)
        return; /* R14 */
    if (f->taking) /* a held response is older */
        partition_leader_heard(part->p);
    l = rlog_get(part, &a->key);
    l->fsync_to = MAX_OF(l->fsync_to, a->fsync_to);
    l->pipelined |= f->taking_interim && a->key.kind == LOG_MAIN;
    if (a->awaits_applied)
        part->awaited_applied = a->hw;
    if (l->busy) {
        l->missed_hw = a->hw; /* it is told once: taken when the work is done */
        l->leader_start = a->start;
        follower_take_senders(l, a);
        return;
    }
    if (l->log == NULL) {
        err = rlog_open(l);
        if (err != 0) {
            /* The topology will name it in a moment (logs.c looks again), or the object is gone. */
            if (err != ERR_NOT_FOUND)
                DIAG_EVERY(DIAG_WARN, "a log cannot be opened", "partition=%u kind=%u id=%llu error=%s", part->index, a->key.kind,
                           (unsigned long long)a->key.id, err_name(err));
            return;
        }
    }
    follower_take_senders(l, a);
    if (has_failed(l)) {
        repair_look(part);
        if (a->status != FETCH_POSITION) {
            l->retry_us = replication_now_us() + RETRY_APPEND_US;
            part->retry_appends = true;
        }
        return;
    }
    if (creation_holds(l, f, a))
        return;
    judge_past(l);
    if (l->unproven && settle_past(l, a))
        return;
    if (parts_below_start(l, a)) {
        copy_again(l);
        return;
    }
    switch (a->status) {
    case FETCH_DATA:
    case FETCH_LONG:
        note_prompt_clients(f, l);
        follower_take_batches(l, f->peer->node_id, a);
        l->pipelined &= f->taking_interim;
        break;
    case FETCH_DIVERGED:
        pieces_cancel(l);
        l->judged_epoch = 0; /* the cut may leave it empty */
        follower_cut(l, a->diverged_epoch, a->end);
        break;
    case FETCH_RANGE:
        pieces_cancel(l);
        out_of_range(l, a);
        break;
    case FETCH_POSITION:
        break;
    }
    if (!l->busy)
        take_watermark(l, a);
    else if (a->status == FETCH_DATA)
        l->missed_hw = a->hw; /* its batch is appended by work, and may be the last */
    if (a->status == FETCH_POSITION) {
        resync_if_needed(l);
        synced_offset_follow(l);
    }
}

static void take_verdict(struct fetcher *f, uint32_t index, enum fetch_verdict verdict, int32_t epoch)
{
    struct rpart *part = rpart_find(f->r, index);

    if (part == NULL || part->following != f)
        return;
    if (verdict == FETCH_OK) {
        if (!part->subscribed && epoch == part->epoch) /* it was refused, and the leader is ready now */
            subscribe(part);
        return;
    }
    /* One of us has not heard of the newest record yet. */
    part->subscribed = false;
    forget_reports(part);
    part->subscribe_not_before_us = replication_now_us() + BACKOFF_US;
    list_remove(&part->fetch_node);
    list_push_back(&f->refused, &part->fetch_node);
    replication_arm_soon(f->r);
}

/* Moves the partitions that this node leads to the fetchers of its shards, and begins new sessions. */
static void set_leader_shards(struct repl_shard *r, struct rpeer *peer, unsigned count)
{
    peer->leader_shards = count;
    RPART_FOREACH (part, r) {
        if (part->following == NULL || part->following->peer != peer)
            continue;
        list_remove(&part->followed_node);
        join_fetcher(part, peer->node_id);
    }
    for (unsigned i = 0; i < BUS_SHARDS_MAX; i++) {
        if (peer->fetchers[i] == NULL)
            continue;
        peer->fetchers[i]->session = 0;
        fetcher_kick(peer->fetchers[i]);
    }
}

static int take(struct fetcher *f, struct slice payload)
{
    struct reader rd = reader_of(payload);
    struct fetch_answer a;
    int err = fetch_answer_get(&rd, &a);

    if (err != 0)
        return err;
    if (a.leader_shards != 0 && a.leader_shards != f->peer->leader_shards) {
        set_leader_shards(f->r, f->peer, a.leader_shards);
        return 0;
    }
    if (a.unknown_session) {
        begin_anew(f);
        return 0;
    }
    f->session = a.session;
    for (uint64_t i = 0; i < a.parts && err == 0; i++) {
        uint32_t partition;
        enum fetch_verdict verdict;
        int32_t epoch;

        err = fetch_verdict_get(&rd, &partition, &verdict, &epoch);
        if (err == 0)
            take_verdict(f, partition, verdict, epoch);
    }
    while (err == 0 && reader_left(&rd) > 0) {
        struct fetch_log l;

        err = fetch_log_get(&rd, &l);
        if (err == 0)
            fetcher_take_log(f, &l);
    }
    return err;
}

static void fail_session(struct fetcher *f)
{
    f->not_before_us = replication_now_us() + backoff_next_us(&f->retry, BACKOFF_US, BACKOFF_MAX_US);
    begin_anew(f);
}

void fetcher_take_interim(struct bus_call *c, struct slice payload)
{
    struct fetch_call *call = CONTAINER_OF(c, struct fetch_call, call);
    struct fetcher *f;
    int err;

    if (c->done != fetched)
        return; /* the peer used the id of another type of request */
    f = call->f;
    CHECK(call->busy && !f->taking);
    if (f->r->stopping || (call->session != f->session && call->session != 0))
        return;
    f->taking = f->taking_interim = true;
    err = take(f, payload);
    f->taking = f->taking_interim = false;
    if (err != 0)
        fail_session(f);
    fetcher_kick(f);
}

static void fetched(struct bus_call *c, int err, struct slice payload)
{
    struct fetch_call *call = CONTAINER_OF(c, struct fetch_call, call);
    struct fetcher *f = call->f;
    bool stale = call->session != f->session && call->session != 0;

    CHECK(call->busy && call->number <= f->requests);
    call->busy = false;
    if (f->r->stopping)
        return;
    f->taking = true;
    if (err == 0 && !stale)
        err = take(f, payload);
    f->taking = false;
    f->urgent |= f->pipelined;
    if (err != 0 && !stale) {
        fail_session(f);
    } else if (err == 0) {
        backoff_reset(&f->retry);
        if (!stale)
            f->answered = MAX_OF(f->answered, call->number);
    }
    fetcher_kick(f);
}

/* ---- timers ------------------------------------------------------------------------------------------------------------------------ */

static void look_again(struct fetcher *f, uint64_t now)
{
    LIST_FOREACH_SAFE(node, &f->refused)
    {
        struct rpart *part = LIST_ENTRY(node, struct rpart, fetch_node);

        if (now >= part->subscribe_not_before_us)
            subscribe(part);
    }
    if (!list_empty(&f->refused))
        replication_arm_soon(f->r);
    if (f->report_due || !list_empty(&f->subscribe))
        f->urgent = true;
    fetcher_kick(f);
}

void fetchers_soon(struct repl_shard *r, uint64_t now)
{
    LIST_FOREACH (node, &r->fetchers)
        look_again(LIST_ENTRY(node, struct fetcher, node), now);
}

/* Logs whose append failed are asked for again. */
void fetchers_tick(struct repl_shard *r, uint64_t now)
{
    RPART_FOREACH (part, r) {
        /* A standby's leader needs the replayed state to report queue lengths. */
        if (part->followed_us != 0 && now - part->followed_us > FOLLOW_KEPT_US && part->working == WORK_NONE &&
            !rpart_leads_standby(part)) {
            part->followed_us = 0;
            queue_unfollow(partition_queues(part->p), 0);
        }
        if (part->following != NULL && part->main != NULL && part->told_resync != partition_lacks_keys(part->p))
            fetcher_report(part->main, true); /* applying has lost the keys, or met a reset */
        if ((part->following == NULL && !rpart_leads_standby(part)) || !part->retry_appends)
            continue;
        part->retry_appends = false;
        LIST_FOREACH(node, &part->logs)
        {
            struct rlog *l = LIST_ENTRY(node, struct rlog, node);

            if (l->retry_us == 0)
                continue;
            if (now < l->retry_us) {
                part->retry_appends = true;
                continue;
            }
            l->retry_us = 0;
            fetcher_report(l, true);
            if (l->log != NULL)
                follower_follow_start(l);
            if (l->follow_waits)
                work_follow(l, false);
            l->follow_waits = false;
        }
    }
}

void fetcher_free(struct fetcher *f)
{
    if (f == NULL)
        return;
    mem_free(f);
}
