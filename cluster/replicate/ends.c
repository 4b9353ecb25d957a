/* LOG_ENDS (rule 19): how far the logs of a partition go here. Whoever asks compares them when nobody may lead by what the sets say. */
#include "base/err.h"
#include "cluster/replicate/recovery_quorum.h"

/* A log that is on disk but not open would look like one that this replica does not have. */
static bool open_all(struct rpart *part)
{
    LIST_FOREACH (node, &part->logs) {
        int err = rlog_open(LIST_ENTRY(node, struct rlog, node));

        if (err != 0 && err != ERR_NOT_FOUND)
            return false;
    }
    return true;
}

void ends_handle(void *arg, const struct bus_peer *from, struct bus_request *req, struct slice payload)
{
    struct repl_shard *r = requests_shard(arg);
    struct reader rd = reader_of(payload);
    uint64_t index = reader_uvarint(&rd);
    int64_t epoch = reader_varint(&rd);
    bool asks_completeness = reader_left(&rd) > 0;
    struct rpart *part;
    struct buf b = {0};

    (void)from;
    if (rd.bad || rpart_at(r->all, index) == NULL || epoch < INT32_MIN || epoch > INT32_MAX) {
        bus_reply(r->o.bus, req, ERR_MALFORMED, SLICE_NONE);
        return;
    }
    part = rpart_find(r, index); /* NULL: the request was routed before the start divided the partitions among the shards */
    /* Logs that were not closed cleanly know their ends when a step has scanned them. */
    if (part == NULL || !r->started || r->stopping || part->working == WORK_STEP || part->step_wanted || part->rec.epoch < epoch || partition_state(part->p) < PARTITION_OPEN ||
        (part->rec.link_role >= LINK_STANDBY && !moved_logs_are_settled(part)) || (asks_completeness && !open_all(part))) {
        bus_reply(r->o.bus, req, ERR_AGAIN, SLICE_NONE);
        return;
    }
    buf_put_varint(&b, part->rec.epoch);
    if (asks_completeness)
        buf_put_u8(&b, recovery_is_complete_here(part));
    LIST_FOREACH(node, &part->logs)
    {
        struct rlog *l = LIST_ENTRY(node, struct rlog, node);

        bool failed = l->log == NULL || log_failed(l->log) != 0;

        if (l->key.kind == LOG_MAIN && (failed || partition_state(part->p) == PARTITION_FAILED)) {
            log_end_put(&b, &(struct log_end_entry){.key = l->key, .epoch = -1}); /* D6: it counts as empty */
            continue;
        }
        if (failed)
            continue;
        log_end_put(&b, &(struct log_end_entry){.key = l->key, .start = log_start(l->log), .end = log_end(l->log), .epoch = log_last_epoch(l->log)});
    }
    bus_reply(r->o.bus, req, 0, buf_slice(&b));
    buf_fini(&b);
}
