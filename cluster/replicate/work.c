/* What takes time, a partition's lock or the disk: one piece at a time a partition, on a background thread. A step goes before cuts, cuts before applying, applying before following
 * queues. */
#include "base/diag.h"
#include "base/err.h"
#include "cluster/replicate/private.h"
#include "io/blocking.h"
#include "log/topic_compaction.h"
#include "log/delete_replica.h"
#include "queue/queue.h"
#include "stream/stream.h"

/* What of a queue stands for offsets that go must go first. */
static int prepare_cut(struct rlog *l, bool *ret_gone)
{
    struct repl_shard *r = l->part->r;
    int err;

    queue_await_writers(partition_queues(l->part->p));
    queue_unfollow(partition_queues(l->part->p), l->key.id);
    if (l->restart) /* at the base of the batch that it starts in: it was empty, and loses nothing */
        return 0;
    err = queue_checkpoint_cut(r->o.data_dir, l->key.partition, l->key.id, l->cut_to, ret_gone);
    if (*ret_gone)
        diag_warn("queue log truncated below its checkpoint; deleting the checkpoint", "log=\"%s\" to=%lld", log_dir(l->log), (long long)l->cut_to);
    return err;
}

/* Records that go may have made earlier ones go, so a compacted log goes whole. What comes in its place may be compacted further: nothing that was known of it holds. */
static int prepare_topic_cut(struct rlog *l)
{
    if (l->restart)
        return 0;
    if (l->cut_to < log_cleaned(l->log))
        l->cut_to = MIN_OF(l->cut_to, log_start(l->log));
    return l->cut_to > log_start(l->log) ? 0 : stream_table_forget(l->part->r->o.streams, l->part->index, l->log);
}

static int cut_log(struct rlog *l)
{
    if (l->restart)
        return log_restart_at(l->log, l->cut_to);
    if (l->cut_to == 0 && log_start(l->log) > 0)
        return log_discard(l->log); /* truncating ends at the first segment that is left */
    return log_truncate(l->log, l->cut_to);
}

/* `start` lies within that batch. The leader has told it, and does not again. */
static int append_first(struct rlog *l, int64_t start)
{
    int64_t end;
    int err;

    if (l->first_long == NULL && l->first.len == 0)
        return 0;
    err = l->first_long != NULL ? log_arrival_append(l->first_long, &end) : log_append_replica(l->log, l->first.data, l->first.len, &end);
    return err != 0 ? err : log_advance_start(l->log, start);
}

void work_forget_first(struct rlog *l)
{
    buf_fini(&l->first);
    log_arrival_free(l->first_long);
    l->first_long = NULL;
}

static void run_cut(struct rpart *part, struct rlog *l)
{
    int64_t start = log_start(l->log);

    l->needs_checkpoint = false;
    if (l->key.kind == LOG_QUEUE)
        part->work_err = prepare_cut(l, &l->needs_checkpoint);
    else if (l->key.kind == LOG_MAIN)
        part->work_err = partition_prepare_cut(part->p, l->cut_to);
    else
        part->work_err = prepare_topic_cut(l);
    if (part->work_err == 0)
        part->work_err = cut_log(l);
    if (part->work_err == 0)
        part->work_err = append_first(l, start);
    if (part->work_err == 0 && l->key.kind == LOG_MAIN)
        part->work_err = partition_apply_cut(part->p, l->cut_to);
}

int work_truncate(struct rlog *l, int64_t to)
{
    l->cut_to = to;
    run_cut(l->part, l);
    return l->part->work_err;
}

static void run(struct bg_job *job)
{
    struct rpart *part = CONTAINER_OF(job, struct rpart, job);

    switch (part->working) {
    case WORK_STEP:
        step_run(part);
        break;
    case WORK_COPY:
        handover_copy(part);
        break;
    case WORK_PARK:
        handover_park(part);
        break;
    case WORK_UNPARK:
        handover_unpark(part);
        break;
    case WORK_REPAIR:
        queue_await_writers(partition_queues(part->p));
        queue_unfollow(partition_queues(part->p), 0);
        part->work_err = repair_run(part);
        break;
    case WORK_CUT:
        run_cut(part, part->work_log);
        break;
    case WORK_INSTALL:
        if (part->work_log->key.kind == LOG_QUEUE) {
            queue_await_writers(partition_queues(part->p));
            queue_unfollow(partition_queues(part->p), part->work_log->key.id);
        }
        part->work_err = install_run(part->work_log);
        break;
    case WORK_APPLY:
        part->work_err = partition_apply(part->p, part->apply_to);
        break;
    case WORK_FOLLOW:
        part->work_err = queue_follow(partition_queues(part->p), part->work_log->key.id, part->work_log->log, part->follow_durable, &part->followed);
        break;
    case WORK_NONE:
        break;
    }
}

static void cut_done(struct rlog *l, int err)
{
    if (err != 0)
        diag_error("cannot truncate a follower log", "log=\"%s\" end=%lld error=%s", log_dir(l->log), (long long)l->cut_to,
                   err_name(err));
    l->busy = false;
    l->restart = false;
    work_forget_first(l);
    if (l->needs_checkpoint) {
        l->covers = -1;
        l->covers_read = true;
        if (l->part->role == PARTITION_FOLLOWER && l->part->leader != 0 && l->part->pull == NULL)
            install_want(l, false);
    }
    pull_continue(l->part);
    follower_work_done(l);
}

static void follow_done(struct rlog *l, int err)
{
    struct rpart *part = l->part;

    part->followed_us = replication_now_us();
    if (err != 0) {
        /* A log that fails says so by itself; a checkpoint that cannot be read is another matter: its leader's is as good. */
        if (err == ERR_CORRUPT && log_failed(l->log) == 0 && part->role == PARTITION_FOLLOWER && part->following != NULL && !l->busy)
            install_want(l, false);
        else if (err != ERR_NOT_FOUND)
            DIAG_EVERY(DIAG_WARN, "cannot apply a queue's log on a follower", "log=\"%s\" error=%s", log_dir(l->log), err_name(err));
        return;
    }
    if (part->followed.covers >= 0) {
        l->covers = part->followed.covers;
        l->covers_read = true;
    }
    if (part->followed.waits) {
        l->follow_waits = true;
        l->retry_us = replication_now_us() + 1000000;
        part->retry_appends = true;
    }
    if (part->followed.more)
        work_follow(l, part->follow_durable);
    else
        follower_follow_start(l);
}

static bool is_handover_work(enum work_kind kind)
{
    return kind == WORK_COPY || kind == WORK_PARK || kind == WORK_UNPARK;
}

static void done(struct bg_job *job)
{
    struct rpart *part = CONTAINER_OF(job, struct rpart, job);
    struct repl_shard *r = part->r;
    enum work_kind was = part->working;
    int err = part->work_err; /* what follows may begin the next piece */

    CHECK(was != WORK_NONE);
    part->working = WORK_NONE;
    __atomic_sub_fetch(&r->jobs, 1, __ATOMIC_ACQ_REL);
    if (was == WORK_STEP)
        step_done(part);
    else if (is_handover_work(was))
        handover_worked(part);
    else if (was == WORK_REPAIR)
        repair_done(part, err);
    else if (was == WORK_CUT)
        cut_done(part->work_log, err);
    else if (was == WORK_INSTALL)
        install_done(part->work_log, err);
    else if (was == WORK_FOLLOW)
        follow_done(part->work_log, err);
    else if (was == WORK_APPLY && err == ERR_AGAIN)
        part->apply_wanted = true;
    else if (was == WORK_APPLY && err != 0 && part->main != NULL)
        fetcher_report(part->main, true); /* the partition has failed: its leader must know */
    else if (was == WORK_APPLY)
        applied_offset_report(part);
    if (was != WORK_STEP && err != 0)
        repair_look(part);
    if (was == WORK_STEP && r->opened_waiting)
        rlogs_adopt(r);
    work_kick(part);
    rpart_check(part);
}

static void submit(struct rpart *part, enum work_kind kind)
{
    CHECK(part->working == WORK_NONE);
    part->working = kind;
    part->work_err = 0;
    part->job.reply_to = part->r->w;
    __atomic_add_fetch(&part->r->jobs, 1, __ATOMIC_ACQ_REL);
    bg_submit(part->r->o.workers, is_handover_work(kind) ? BG_URGENT : BG_REPLICATE, &part->job); /* rule 25 */
}

void work_expedite(struct rpart *part)
{
    bool is_next = part->working == WORK_STEP || (part->working == WORK_APPLY && part->step_wanted);

    /* Other steps delete logs, and would wait for the disk themselves. */
    if (is_next && !part->discards && part->target.link_role != LINK_RESETTING)
        bg_expedite(part->r->o.workers, &part->job);
}

void work_init(struct rpart *part)
{
    part->job.run = run;
    part->job.done = done;
    list_init(&part->cuts);
    list_init(&part->follows);
}

/* The next of them that may be worked on. */
static struct rlog *pop_follow(struct rpart *part)
{
    struct list *n;

    while (rpart_follows(part) && (n = list_pop_front(&part->follows)) != NULL) {
        struct rlog *l = LIST_ENTRY(n, struct rlog, follow_node);

        if (l->log != NULL && !l->busy && log_failed(l->log) == 0)
            return l;
    }
    return NULL;
}

void work_kick(struct rpart *part)
{
    struct list *n;
    struct rlog *l;

    if (part->working != WORK_NONE || part->r->stopping)
        return;
    if (part->has_departed || (part->step_wanted && moved_logs_delay_step(part)))
        return; /* moved_logs_transfer calls again */
    if (part->step_wanted && pull_is_due(part) && part->role == PARTITION_FOLLOWER && list_empty(&part->cuts)) {
        part->step_wanted = false; /* it comes back when that is done */
        pull_begin(part);
    } else if (part->step_wanted && part->pull == NULL) {
        part->step_wanted = false;
        part->target = part->rec;
        if (pull_is_due(part))
            part->target.leader = 0; /* first a follower, whose logs are scanned */
        submit(part, WORK_STEP);
    } else if (part->copy_wanted) {
        part->copy_wanted = false;
        submit(part, WORK_COPY);
    } else if (part->park_wanted) {
        part->park_wanted = false;
        submit(part, WORK_PARK);
    } else if (part->unpark_wanted) {
        part->unpark_wanted = false;
        submit(part, WORK_UNPARK);
    } else if (part->repair_wanted) {
        part->repair_wanted = false;
        submit(part, WORK_REPAIR);
    } else if ((n = list_pop_front(&part->cuts)) != NULL) {
        part->work_log = LIST_ENTRY(n, struct rlog, cut_node);
        submit(part, part->work_log->install != NULL ? WORK_INSTALL : WORK_CUT);
    } else if (part->apply_wanted && rpart_follows(part) && part->main != NULL && part->main->log != NULL) {
        part->apply_wanted = false;
        part->apply_to = log_hw(part->main->log);
        partition_apply_received(part->p, &part->received, part->apply_to);
        if (part->apply_to > partition_applied(part->p))
            submit(part, WORK_APPLY);
        applied_offset_report(part);
    }
    if (part->working == WORK_NONE && (l = pop_follow(part)) != NULL) {
        part->work_log = l;
        part->follow_durable = l->follow_durable;
        l->follow_durable = false;
        submit(part, WORK_FOLLOW);
    }
}

void work_follow(struct rlog *l, bool durable)
{
    l->follow_durable |= durable;
    if (list_linked(&l->follow_node))
        return;
    list_push_back(&l->part->follows, &l->follow_node);
    work_kick(l->part);
}

void work_cut(struct rlog *l, int64_t to)
{
    l->busy = true;
    l->cut_to = to;
    list_push_back(&l->part->cuts, &l->cut_node);
    work_kick(l->part);
}

void work_restart(struct rlog *l, int64_t start)
{
    diag_info("follower log reset to the leader's start offset", "log=\"%s\" end=%lld start=%lld", log_dir(l->log), (long long)log_end(l->log),
              (long long)start);
    l->restart = true;
    work_cut(l, start);
}

void work_restart_with(struct rlog *l, int64_t base, struct slice batch, struct log_arrival *arrived)
{
    buf_put_slice(&l->first, batch);
    l->first_long = arrived;
    work_restart(l, base);
}

void work_install(struct rlog *l)
{
    list_push_back(&l->part->cuts, &l->cut_node);
    work_kick(l->part);
}
