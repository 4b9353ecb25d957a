/* SWAPDB is an ordinary write to all partitions that have keys. */
#include "kv/swap.h"
#include "partition/slot_routing.h"
#include "protocols/resp/cdc_write_precheck.h"
#include "protocols/resp/client_tracking.h"
#include "protocols/resp/cluster.h"
#include "protocols/resp/handlers.h"
#include "protocols/resp/replication/propagate.h"
#include "protocols/resp/database_binding.h"

static void log_swap(struct exec *x, uint32_t a, uint32_t b)
{
    struct resp_front *f = x->w->front;

    CHECK(x->guards_count == partitions_key_count(f->o.partitions));
    for (struct partition_guard *g = x->guards; g < x->guards + x->guards_count; g++) {
        struct kv_ctx kv = g->kv;

        kv.db = database_of(f, a);
        kv_pop_records_swap(&kv, database_of(f, a), database_of(f, b));
        if (partition_has_slots(g->p)) /* the target of a split gets the effect from its source */
            kv_db_swap(&kv, database_of(f, b));
    }
    permutation_swap(&f->swaps, database_of(f, a), database_of(f, b));
    hold_include_all_databases(x->w);
    if (x->guards[0].followed)
        propagate_flushed(x);
    tracking_flushed(f);
    reply_ok(&x->r);
}

/* Captures are checked under the locks, so that none can take its snapshot before the swap. */
static void swap(struct exec *x, uint32_t a, uint32_t b)
{
    if (!x->in_exec && !exec_enter_all(x))
        return;
    if (cdc_covers_db(x->w->front, a) || cdc_covers_db(x->w->front, b))
        reply_error(
            &x->r, "ERR SWAPDB is not allowed while keys of one of the two are captured (gomsgctl cdc list)");
    else
        log_swap(x, a, b);
}

void cmd_swapdb(struct exec *x)
{
    int64_t a, b;

    if (cluster_has_slots(x->w->front)) {
        reply_error(&x->r, "ERR SWAPDB is not allowed in cluster mode");
    } else if (!slice_to_i64(x->argv[1], &a) || a != (int32_t)a) {
        reply_error(&x->r, "ERR invalid first DB index");
    } else if (!slice_to_i64(x->argv[2], &b) || b != (int32_t)b) {
        reply_error(&x->r, "ERR invalid second DB index");
    } else if (!binding_resolve_argument(x, &a) || !binding_resolve_argument(x, &b)) {
        return;
    } else if (a < 0 || b < 0 || MAX_OF(a, b) >= databases_count(x->w->front)) {
        reply_error(&x->r, "ERR DB index is out of range");
    } else if (a == b) {
        reply_ok(&x->r);
    } else {
        swap(x, (uint32_t)a, (uint32_t)b);
    }
}
