#include "fake_node.h"

#include <criterion/criterion.h>

#include "base/clock.h"
#include "base/err.h"
#include "cluster/replicate/codec.h"
#include "io/periodic.h"
#include "log/log.h"
#include "metrics/metrics.h"

struct surroundings around;

struct member *surround(uint32_t self, uint32_t controller)
{
    return surround_of(3, self, controller);
}

struct member *surround_of(unsigned nodes, uint32_t self, uint32_t controller)
{
    struct member_options o = {.bus = (struct bus *)&around,
                               .topology = (struct topology_store *)&around,
                               .partitions = (struct partitions *)&around,
                               .timing = {.lease_ms = 1000}};
    struct member *m;

    around = (struct surroundings){.self = self, .controller = controller};
    world_new(4);
    world_nodes(nodes);
    cr_assert_eq(member_new(&o, &m), 0);
    member_start(m);
    member_serve(m);
    return m;
}

void surround_end(struct member *m)
{
    member_stop(m);
    for (unsigned i = 0; i < around.proposal_count; i++) {
        around.proposals[i]->err = ERR_CLOSED;
        around.proposals[i]->done(around.proposals[i]);
    }
    member_free(m);
    world_free();
}

void fire(struct member *m, struct io_timer *t)
{
    (void)m;
    t->fire(NULL, t);
}

/* ---- the topology's store
 * ------------------------------------------------------------------------- */

const struct topology *topology_view(struct topology_store *t)
{
    (void)t;
    return &world.s.v;
}

const struct topology *topology_pin(struct topology_store *t)
{
    return topology_view(t);
}

void topology_unpin(struct topology_store *t)
{
    (void)t;
}

uint32_t topology_node_id(const struct topology_store *t)
{
    (void)t;
    return around.self;
}

uint64_t topology_node_epoch(const struct topology_store *t)
{
    (void)t;
    return topo_node_find(&world.s.v, around.self)->epoch;
}

uint32_t topology_controller(const struct topology_store *t)
{
    (void)t;
    return around.controller;
}

void topology_note_stopping(struct topology_store *t, uint32_t node_id, uint64_t node_epoch)
{
    (void)t, (void)node_id, (void)node_epoch;
}

void partitions_end_serving(struct partitions *ps)
{
    (void)ps;
}

void topology_set_lease_wait(struct topology_store *t, uint32_t ms)
{
    (void)t, (void)ms;
}

void topology_node_gone(struct topology_store *t, uint32_t node_id)
{
    (void)t, (void)node_id;
}

uint64_t topology_last_contact(const struct topology_store *t)
{
    (void)t;
    return clock_mono_us() - around.quiet_us;
}

void topology_group_get(struct topology_store *t, struct topology_group *ret)
{
    (void)t;
    *ret = (struct topology_group){.count = 3};
    for (unsigned i = 0; i < ret->count; i++)
        ret->members[i] = (struct topology_group_member){.node_id = i + 1, .voter = true};
}

void topology_read_index(struct topology_store *t, struct topology_read *r)
{
    (void)t;
    cr_assert_lt(around.read_count, (unsigned)CALLS_MAX);
    around.reads[around.read_count++] = r;
}

void topology_read_cancel(struct topology_store *t, struct topology_read *r)
{
    (void)t, (void)r;
}

void topology_propose(struct topology_store *t, struct topology_proposal *p)
{
    (void)t;
    cr_assert_lt(around.proposal_count, (unsigned)CALLS_MAX);
    around.proposals[around.proposal_count++] = p;
}

int topology_propose_wait(struct topology_store *t, struct topology_proposal *p)
{
    (void)t, (void)p;
    return ERR_NO_LEADER;
}

/* ---- the bus
 * -------------------------------------------------------------------------------------- */

void bus_handle(struct bus *b, enum bus_type type, bus_handler *fn, void *arg)
{
    (void)b, (void)type, (void)fn, (void)arg;
}

void bus_call(struct bus *b, uint32_t node_id, enum bus_type type, struct slice payload, uint32_t timeout_ms,
              struct bus_call *c)
{
    (void)b, (void)payload, (void)timeout_ms;
    cr_assert_lt(around.call_count, (unsigned)CALLS_MAX);
    around.calls[around.call_count].call = c;
    around.calls[around.call_count].to = node_id;
    around.calls[around.call_count++].type = type;
}

void bus_call_cancel(struct bus_call *c)
{
    (void)c;
}

void bus_reply(struct bus *b, struct bus_request *r, int err, struct slice payload)
{
    struct heartbeat_answer a = {0};

    (void)b;
    if (r == NULL) /* no heartbeat's */
        return;
    if (err == 0)
        cr_assert_eq(heartbeat_answer_get(payload, &a), 0);
    around.replies[around.reply_count].request = r;
    around.replies[around.reply_count].err = err;
    around.replies[around.reply_count++].granted = a.granted;
}

unsigned bus_peers(struct bus *b, struct bus_peer_info *ret, unsigned max)
{
    (void)b, (void)max;
    *ret = (struct bus_peer_info){.node_id = around.connected, .control_up = true};
    return around.connected != 0;
}

/* ---- workers, partitions, logs, metrics
 * ----------------------------------------------------------- */

void io_timer_init(struct io_timer *t, void (*fn)(struct worker *w, struct io_timer *t))
{
    *t = (struct io_timer){.fire = fn};
}

void io_timer_start(struct worker *w, struct io_timer *t, uint64_t delay_ms, uint64_t repeat_ms)
{
    (void)w, (void)t, (void)delay_ms, (void)repeat_ms;
}

void io_periodic_start(struct worker *w, struct io_timer *t, uint32_t period_ms)
{
    (void)w, (void)t, (void)period_ms;
}

void io_timer_stop(struct worker *w, struct io_timer *t)
{
    (void)w, (void)t;
}

struct worker *worker_current(void)
{
    return NULL;
}

struct workers *worker_set(struct worker *w)
{
    (void)w;
    return NULL;
}

void workers_run_each(struct workers *ws, void (*fn)(struct worker *w, void *arg), void *arg)
{
    (void)ws;
    fn(NULL, arg);
}

void worker_post(struct worker *w, struct mail *m)
{
    m->deliver(w, m);
}

void partitions_require_epoch(struct partitions *ps, uint32_t index, int32_t epoch)
{
    (void)ps;
    (void)index;
    (void)epoch;
}

void partitions_set_lease(struct partitions *ps, uint64_t until_us)
{
    (void)ps;
    around.lease_until_us = until_us;
}

struct partition *partitions_get(struct partitions *ps, uint32_t index)
{
    (void)ps, (void)index;
    return NULL;
}

/* Of the ends of logs nothing is asked here. */
struct log *partition_main_log(struct partition *p)
{
    (void)p;
    return NULL;
}

enum partition_state partition_state(const struct partition *p)
{
    (void)p;
    return PARTITION_FAILED;
}

int64_t log_end(const struct log *l)
{
    (void)l;
    return 0;
}

int log_failed(const struct log *l)
{
    (void)l;
    return ERR_CORRUPT;
}

int32_t log_last_epoch(const struct log *l)
{
    (void)l;
    return -1;
}

int log_end_get(struct reader *r, uint32_t partition, struct log_end_entry *ret)
{
    (void)r, (void)partition, (void)ret;
    return ERR_MALFORMED;
}

__thread struct metrics_slot *metrics_here;

void metrics_add_shared(enum metric id, uint64_t n)
{
    (void)id, (void)n;
}
