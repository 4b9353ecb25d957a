/* Node-wide MEMORY subcommands: https://redis.io/commands/memory-stats */
#include <stdio.h>

#include "base/memory_budget.h"
#include "base/mem.h"
#include "config/config.h"
#include "protocols/resp/cluster.h"
#include "protocols/resp/handlers.h"

static bool count_keys(struct exec *x, struct kv_ctx *kv, uint32_t index, void *arg)
{
    uint64_t *keys = arg;
    struct kv_stats s;

    (void)x;
    (void)index;
    kv_stats_counts(kv->kv, &s);
    *keys += s.keys;
    return true;
}

static void put_int(struct exec *x, const char *name, uint64_t v)
{
    reply_bulk_str(&x->r, name);
    reply_int(&x->r, (int64_t)v);
}

static void put_part(struct exec *x, const char *name, uint64_t part, uint64_t of, double times)
{
    reply_bulk_str(&x->r, name);
    reply_double(&x->r, of == 0 ? 0 : times * (double)part / (double)of);
}

/* Returns those of Redis' fields that apply to this server. */
void cmd_memory_stats(struct exec *x)
{
    struct resp_front *f = x->w->front;
    struct maxmemory_usage usage;
    uint64_t keys = 0, used, allocated, rss, peak, net;
    size_t mark = x->r.out->len;

    if (!exec_each_partition(x, 0, count_keys, &keys))
        return;
    x->r.out->len = mark;
    usage = maxmemory_usage(f);
    used = usage.used;
    peak = usage.peak;
    allocated = mem_allocated();
    rss = mem_rss();
    net = used - MIN_OF(used, f->memory_start);
    reply_map(&x->r, 12);
    put_int(x, "peak.allocated", peak);
    put_int(x, "total.allocated", used);
    put_int(x, "startup.allocated", f->memory_start);
    put_int(x, "overhead.total", used - MIN_OF(used, usage.dataset));
    put_int(x, "keys.count", keys);
    put_int(x, "keys.bytes-per-key", keys == 0 ? 0 : net / keys);
    put_int(x, "dataset.bytes", usage.dataset);
    put_part(x, "dataset.percentage", MIN_OF(usage.dataset, net), net, 100);
    put_part(x, "peak.percentage", used, peak, 100);
    put_int(x, "allocator.allocated", allocated);
    put_part(x, "fragmentation", rss, allocated, 1);
    reply_bulk_str(&x->r, "fragmentation.bytes");
    reply_int(&x->r, (int64_t)rss - (int64_t)allocated);
}

void cmd_memory_purge(struct exec *x)
{
    mem_give_back();
    reply_ok(&x->r);
}

static void put_text(void *arg, const char *text)
{
    buf_put_str(arg, text);
}

void cmd_memory_malloc_stats(struct exec *x)
{
    struct buf b = {0};

    mem_describe(put_text, &b);
    reply_verbatim(&x->r, "txt", buf_slice(&b));
    buf_fini(&b);
}

void cmd_memory_doctor(struct exec *x)
{
    struct resp_front *f = x->w->front;
    struct maxmemory_usage usage = maxmemory_usage(f);
    uint64_t used = usage.used, peak = usage.peak, allocated = mem_allocated(), rss = mem_rss();
    uint64_t max = f->o.config == NULL ? 0 : (uint64_t)CONFIG_GET(f->o.config, kv_maxmemory);
    struct buf b = {0};

    if (budget_is_short() || !maxmemory_budget_allows(f, x->s->db, 1))
        buf_put_str(
            &b,
            "Memory is low: commands that add data are refused. Free some, or raise node.memory_limit.\n");
    if (max != 0 && used - usage.not_counted > max / 10 * 9)
        buf_put_str(&b, "More than 90 percent of maxmemory is used: at the limit, maxmemory-policy decides "
                        "whether keys are evicted or writes are refused.\n");
    if (allocated > 64 << 20 && rss > allocated / 2 * 3)
        buf_printf(&b, "The process holds %.1f times what is in use: MEMORY PURGE gives free memory back.\n",
                   (double)rss / (double)allocated);
    if (peak > 64 << 20 && peak > used / 2 * 3)
        buf_printf(&b, "At its peak %.1f times as much was in use as now.\n", (double)peak / (double)used);
    if (b.len == 0)
        buf_put_str(&b, "No problem was found. gomsgctl doctor checks the rest of the node.\n");
    reply_verbatim(&x->r, "txt", buf_slice(&b));
    buf_fini(&b);
}
