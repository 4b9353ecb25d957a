/* One pass over a partition's pop records: list them, ask for their outcomes, and act on the final ones. The lock
 * is released in between, which is safe because a final outcome never changes. */
#include <stdlib.h>

#include "partition/purpose.h"
#include "partition/suspend_with_locked_keys.h"
#include "protocols/resp/pop_return.h"
#include "server/pops/private.h"

enum { STEP_RECORDS = 256, STEP_BYTES = 1 << 20, REMOVAL_BYTES = STEP_RECORDS * (POP_ID_BYTES + 1) + 1024 };

static int refusal(const struct server *s, const struct partition *p)
{
    if (partition_role(p) < PARTITION_OPENING || partition_state(p) == PARTITION_FAILED)
        return ERR_NOT_LEADER;
    return partition_may(p, TO_MAINTAIN) && server_has_majority(s) ? 0 : ERR_AGAIN;
}

int pops_enter(struct server *s, uint32_t partition, struct partition_guard *g)
{
    struct partition *p = partitions_get(s->partitions, partition);
    int err = refusal(s, p);

    if (err != 0)
        return err;
    if (!partition_enter_within(p, KV_DB_INTERNAL, 0, g))
        return ERR_AGAIN;
    err = refusal(s, p);
    if (err != 0)
        (void)partition_leave(g);
    return err;
}

static int compare_items(const void *left, const void *right)
{
    const struct pop_item *a = left, *b = right;

    if (a->partition != b->partition)
        return a->partition < b->partition ? -1 : 1;
    if (a->id.origin != b->id.origin)
        return a->id.origin < b->id.origin ? -1 : 1;
    return (a->id.number < b->id.number) - (a->id.number > b->id.number);
}

void items_sort(struct buf *items)
{
    if (items_count(items) > 1)
        qsort(items->data, items_count(items), sizeof(struct pop_item), compare_items);
}

static int list_records(struct server *s, uint32_t partition, struct buf *items)
{
    struct buf ids = {0};
    uint64_t cursor = 0;
    int err;

    do {
        struct partition_guard g;

        err = pops_enter(s, partition, &g);
        if (err != 0)
            break;
        cursor = kv_pop_records_scan(&g.kv, cursor, &ids);
        (void)partition_leave(&g);
    } while (cursor != 0);
    for (struct reader r = reader_of(buf_slice(&ids)); reader_left(&r) != 0;) {
        struct pop_item item = {.id = pop_id_read(&r), .partition = partition};

        buf_put(items, &item, sizeof(item));
    }
    buf_fini(&ids);
    items_sort(items);
    return err;
}

static int return_elements(struct server *s, struct partition_guard *g, struct pop_item *item)
{
    int err = pop_return(s->resp, g, item->id);

    if (err == ERR_WRONG_TYPE)
        item->obstacle = OBSTACLE_WRONG_TYPE;
    else if (err == ERR_MISMATCH)
        item->obstacle = OBSTACLE_KEY_MOVED;
    else if (err == ERR_CORRUPT)
        item->obstacle = OBSTACLE_OUTCOME_UNKNOWN;
    return err == ERR_AGAIN ? err : 0;
}

/* Acts on some items from *at on, under one acquisition. ERR_AGAIN: some have to wait. */
static int apply_step(struct server *s, struct partition_guard *g, struct buf *items, size_t *at)
{
    size_t end = MIN_OF(*at + STEP_RECORDS, items_count(items));
    struct buf sent = {0};
    int err = 0;

    for (; *at < end && g->fx.batch->bytes.len < STEP_BYTES; ++*at) {
        struct pop_item *item = &items_of(items)[*at];

        if (item->outcome == POP_SENT)
            pop_id_put(&sent, item->id);
        else if (item->outcome == POP_UNSENT && return_elements(s, g, item) != 0)
            err = ERR_AGAIN;
    }
    /* A failed append would rebuild the partition. */
    if (sent.len != 0 && log_append_prepare(g->main, g->fx.batch->bytes.len + REMOVAL_BYTES) != 0)
        err = ERR_AGAIN;
    else
        kv_pop_records_remove(&g->kv, buf_slice(&sent));
    buf_fini(&sent);
    return err;
}

static bool apply_outcomes(struct server *s, uint32_t partition, struct buf *items)
{
    bool is_complete = true;

    for (size_t at = 0; at < items_count(items);) {
        struct partition_guard g;

        if (pops_enter(s, partition, &g) != 0)
            return false;
        is_complete &= apply_step(s, &g, items, &at) == 0;
        is_complete &= partition_leave(&g) == 0;
    }
    return is_complete;
}

/* A pop of this node that still waits needs no retry: its outcome causes another pass. */
static enum settle_result collect_rest(struct pops *pops, const struct buf *items, struct buf *undecided)
{
    enum settle_result result = SETTLE_DONE;

    for (size_t i = 0; i < items_count(items); i++) {
        const struct pop_item *item = &items_of(items)[i];

        if (i != 0 && compare_items(item - 1, item) == 0)
            continue;
        if (item->obstacle != OBSTACLE_NONE) {
            buf_put(undecided, item, sizeof(*item));
            result = MAX_OF(result, SETTLE_UNDECIDED);
        } else if (!pop_outcome_is_final(item->outcome) &&
                   item->id.origin != pop_outcomes_origin(pops->outcomes)) {
            result = SETTLE_AGAIN;
        }
    }
    return result;
}

enum settle_result pops_settle(struct pops *pops, uint32_t partition, struct buf *silent,
                               struct buf *undecided)
{
    struct buf items = {0};
    int err = list_records(pops->server, partition, &items);
    enum settle_result result = err == ERR_AGAIN ? SETTLE_AGAIN : SETTLE_DONE;

    if (err == 0) {
        bool is_complete;

        pops_ask(pops, &items, silent);
        is_complete = apply_outcomes(pops->server, partition, &items);
        result = collect_rest(pops, &items, undecided);
        if (!is_complete)
            result = SETTLE_AGAIN;
    }
    buf_fini(&items);
    return result;
}
