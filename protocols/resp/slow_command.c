#include "protocols/resp/slow_command.h"

#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/memory_budget.h"
#include "kv/isolation.h"
#include "kv/shared_string.h"
#include "partition/suspend_with_locked_keys.h"
#include "protocols/resp/acl/acl.h"
#include "protocols/resp/cdc_write_precheck.h"
#include "protocols/resp/client_tracking.h"
#include "protocols/resp/handlers.h"
#include "protocols/resp/keyspace_events.h"
#include "protocols/resp/large_command_offload.h"
#include "protocols/resp/scripting/debugger.h"
#include "protocols/resp/scripting/nested_loop.h"

/* ---- estimates ---- */

static uint64_t work_of(struct exec *x, const struct command *c, const struct slice *argv, uint32_t argc,
                        bool notes_reads)
{
    enum { WORK_PER_SOURCE = 32 }; /* an element may be looked up in each of the other keys */
    bool intersects = c->flags & CMD_INTERSECTS;
    uint64_t work = intersects ? UINT64_MAX : 0, per_element = WORK_PER_VISIT;
    struct command_keys keys = {.first = 1, .last = 1, .step = 1};

    if (!c->one_key && !command_keys(c, argv, argc, &keys))
        return 0;
    if (!(c->flags & CMD_READS_VALUES))
        per_element = WORK_PER_LOOKUP + (uint64_t)WORK_PER_SOURCE * (keys.last - keys.first);
    EACH_KEY(i, &keys)
    {
        struct kv_ctx *kv = exec_kv(x, argv[i]);
        struct kv_value_size size = kv_value_size(kv, argv[i]);
        uint64_t key_work = MIN_OF(size.bytes + size.elements * per_element, SLOW_WORK);

        if (notes_reads)
            notify_read(x->w->front, kv, argv[i], size.bytes != 0);
        if (!intersects)
            work += key_work;
        else if (i != 1 || !(c->flags & CMD_WRITE)) /* not the destination */
            work = MIN_OF(work, key_work);
    }
    return work == UINT64_MAX ? 0 : work;
}

bool slow_command_defers_by_keys(struct exec *x)
{
    return x->guards_count != 0 &&
           slow_command_defers(x, work_of(x, x->cmd, x->argv, x->argc, x->cmd->flags & CMD_READONLY));
}

static bool has_reserved_guard(const struct exec *x)
{
    for (uint32_t i = 0; i < x->guards_count; i++)
        if (x->guards[i].keys_reserved)
            return true;
    return false;
}

static bool may_be_slow(const struct command *c)
{
    return (c->flags & (CMD_SIZED_BY_KEYS | CMD_DECLARES_WORK)) || (c->acl & ACL_JSON);
}

static bool may_exceed_its_keys(const struct command *c)
{
    return c->id == COMMAND_LCS || c->id == COMMAND_SRANDMEMBER || c->id == COMMAND_HRANDFIELD ||
           c->id == COMMAND_ZRANDMEMBER;
}

static uint64_t range_work(const struct exec *x, const struct command *c, const struct slice *argv,
                           uint32_t argc)
{
    struct exec probe = *x;
    struct buf error = {0};
    uint64_t work;

    probe.cmd = c;
    probe.argv = argv;
    probe.argc = argc;
    probe.r.out = &error;
    work = c->handler == cmd_lrange ? lrange_work(&probe) : zrange_work(&probe);
    buf_fini(&error);
    return work;
}

/* Beside a reservation, a queued command cannot be deferred, so the size of its keys serves as an upper bound. */
uint64_t slow_command_work(struct exec *x, const struct command *c, const struct slice *argv, uint32_t argc)
{
    if (c->handler == cmd_lrange || c->handler == cmd_zrange)
        return range_work(x, c, argv, argc);
    if ((c->flags & CMD_SIZED_BY_KEYS) || (may_be_slow(c) && has_reserved_guard(x)))
        return work_of(x, c, argv, argc, false);
    return 0;
}

static bool can_offload(const struct exec *x)
{
    return offload_allowed(x) && !x->in_script && offload_needs_only_keys(x->cmd, x->argv, x->argc);
}

/* A topic's entries are loaded for one call of the handler. A forked debugger has no background threads. */
bool slow_command_may_defer(const struct exec *x)
{
    if (exec_is_offloaded(x) || x->w->current != x->s || x->guards_count == 0 || topic_key_is_exec(x->s) ||
        topic_key_is_named(x) || debugger_is_child_process())
        return false;
    return !has_reserved_guard(x) || can_offload(x);
}

bool slow_command_defers(struct exec *x, uint64_t work)
{
    if (GM_LIKELY(work < SLOW_WORK) || !slow_command_may_defer(x))
        return false;
    x->outcome = EXEC_DEFERRED;
    return true;
}

/* A negative count of HRANDFIELD may exceed the number of elements; other callers pass at most that. */
uint64_t slow_command_part_work(struct exec *x, struct slice key, uint64_t elements)
{
    struct kv_value_size size = kv_value_size(exec_kv(x, key), key);
    uint64_t per_element = x->cmd->flags & CMD_WRITE ? WORK_PER_LOOKUP : 2 * WORK_PER_VISIT;

    if (size.elements == 0 || elements < SLOW_ELEMENTS_MIN)
        return 0;
    return MIN_OF(elements, SLOW_WORK) * (size.bytes / size.elements + per_element);
}

bool slow_command_defers_part(struct exec *x, struct slice key, uint64_t elements)
{
    return slow_command_defers(x, slow_command_part_work(x, key, elements));
}

/* New bytes are zeroed, and a value that a reply refers to is copied first. */
bool slow_command_defers_edit(struct exec *x, uint64_t len, uint64_t new_len)
{
    struct slice value;
    bool copies = GM_UNLIKELY(len >= SLOW_WORK) &&
                  kv_string_get(exec_kv(x, x->argv[1]), x->argv[1], &value) == 0 &&
                  kv_string_is_shared(value);

    return slow_command_defers(x, copies ? len : new_len - MIN_OF(new_len, len));
}

/* ---- which keys a command needs ---- */

/* BY and GET read the keys that their patterns give. */
static bool has_pattern(const struct slice *argv, uint32_t argc)
{
    for (uint32_t i = 2; i < argc; i++)
        if (argv[i].len != 0 && memchr(argv[i].data, '*', argv[i].len) != NULL)
            return true;
    return false;
}

bool command_is_confined(const struct command *c, const struct slice *argv, uint32_t argc)
{
    if (c->id == COMMAND_SORT || c->id == COMMAND_SORT_RO)
        return !has_pattern(argv, argc);
    return c->first != 0 && !(c->flags & (CMD_SPAN | CMD_ENTERS | CMD_WALKS | CMD_OUTBOX | CMD_NOT_KEY)) &&
           !command_names_database(c, argc);
}

/* A second slow command cannot reserve the partition, so it is admitted only if it can be offloaded. */
bool slow_command_admits(const struct exec *x, const struct command *c, const struct slice *argv,
                         uint32_t argc, bool tx_offloads, const struct partition *p)
{
    struct command_keys keys;

    if ((c->flags & CMD_BLOCKING) || !command_is_confined(c, argv, argc) ||
        !command_keys(c, argv, argc, &keys))
        return false;
    if (may_be_slow(c) && !(c == x->cmd ? can_offload(x) : tx_offloads && !may_exceed_its_keys(c)))
        return false;
    EACH_KEY(i, &keys)
    {
        if (!partition_key_is_free(p, x->s->db, argv[i], c->flags & CMD_WRITE) ||
            (topo_has_redis_streams() && topo_may_be_redis_stream(argv[i])))
            return false;
    }
    return true;
}

/* The real rules may be replaced meanwhile. A handler only asks whether they allow reading all keys. */
void slow_command_stand_in(const struct exec *x, struct session *ret)
{
    static const struct acl_rules nothing;

    *ret = (struct session){.w = x->w,
                            .db = x->s->db,
                            .binding = x->s->binding,
                            .proto = x->s->proto,
                            .no_touch = x->s->no_touch,
                            .acl = x->s->acl == NULL || acl_reads_all(x) ? NULL : &nothing};
}

void slow_command_failpoint(void)
{
    const char *fifo = getenv("GOMSG_FAILPOINT_SLOW_COMMAND");
    int fd = fifo == NULL ? -1 : open(fifo, O_RDONLY | O_CLOEXEC);
    char byte;

    if (fd < 0)
        return;
    while (read(fd, &byte, 1) > 0)
        continue;
    close(fd);
}

/* ---- in place ---- */

struct in_place {
    struct exec x;
    struct session stand_in;
    struct buf out;
    struct tracking_batch *invalidations; /* borrowed from the worker; may be NULL */
};

static void run_handler(void *arg)
{
    struct in_place *p = arg;

    (void)tracking_batch_swap(p->invalidations);
    slow_command_failpoint();
    budget_request_begin();
    exec_run_handler(&p->x);
    budget_request_end();
    (void)tracking_batch_swap(NULL);
}

static void run_in_place(struct exec *x)
{
    struct in_place p = {.x = *x, .invalidations = tracking_batch_swap(NULL)};

    slow_command_stand_in(x, &p.stand_in);
    p.x.s = &p.stand_in;
    p.x.r.out = &p.out;
    p.x.joined = false;
    if (command_names_database(x->cmd, x->argc))
        hold_include_all_databases(x->w);
    nested_loop_run_unlocked(x, run_handler, &p);
    (void)tracking_batch_swap(p.invalidations);
    CHECK(p.x.outcome == EXEC_DONE);
    x->pop = p.x.pop;
    x->r.starved = p.x.r.starved;
    if (!reply_starves(&x->r, p.out.len))
        buf_put_slice(x->r.out, buf_slice(&p.out));
    buf_fini(&p.out);
}

void slow_command_run(struct exec *x, size_t mark)
{
    x->outcome = EXEC_DONE;
    x->r.out->len = mark;
    x->r.starved = false;
    if (can_offload(x))
        offload_start(x);
    else
        run_in_place(x);
}
