#include "cluster/rpc/broadcast.h"

#include <unistd.h>

#include "tests/unit/bus/rig.h"

enum { UNKNOWN_NODE = 9 };

static struct broadcast b;
static _Atomic int completions;

static void count_completion(struct broadcast *done)
{
    completions += done == &b;
}

static void send_on(struct worker *w, void *ret_sent)
{
    *(bool *)ret_sent = broadcast_send(&b, w);
}

static void cancel_on(struct worker *w, void *arg)
{
    (void)w;
    broadcast_cancel(arg);
}

static void add(uint32_t id)
{
    broadcast_add(&b, &(struct topo_node){.id = id});
}

static bool send_request(const char *text)
{
    bool sent;

    buf_put_str(&b.request, text);
    worker_run(workers_get(nodes[0].ws, 0), send_on, &sent);
    return sent;
}

static void start(void)
{
    start_nodes(2);
    b = (struct broadcast){
        .bus = nodes[0].bus, .type = BUS_PROPOSE, .timeout_ms = 60000, .done = count_completion};
}

static void stop(int expected_completions)
{
    stop_nodes(2);
    broadcast_fini(&b);
    cr_assert_eq(completions, expected_completions);
}

Test(broadcast, collects_replies_and_failures)
{
    start();
    cr_assert_not(send_request(""));
    add(1);
    add(2);
    add(UNKNOWN_NODE);
    cr_assert(send_request("echo"));
    wait_at_least(&completions, 1);
    for (unsigned i = 0; i < 2; i++)
        cr_assert(b.targets[i].answered && slice_eq(buf_slice(&b.targets[i].reply), SLICE_LIT("echo")));
    cr_assert_not(b.targets[2].answered);
    stop(1);
}

static bool until_third_request(struct broadcast *unused, const struct broadcast_target *t)
{
    (void)unused;
    return nodes[t->node_id - 1].got < 3;
}

Test(broadcast, retries_until_the_owner_gives_up)
{
    start();
    b.keep_trying = until_third_request;
    add(2);
    cr_assert(send_request("fail"));
    wait_at_least(&completions, 1);
    cr_assert_geq(nodes[1].got, 3);
    cr_assert(!b.targets[0].answered && b.targets[0].reply.len == 0);
    stop(1);
}

Test(broadcast, a_late_reply_does_not_complete_a_cancelled_broadcast)
{
    start();
    add(2);
    cr_assert(send_request("keep"));
    WAIT_UNTIL(nodes[1].kept != NULL);
    worker_run(workers_get(nodes[0].ws, 0), cancel_on, &b);
    bus_reply(nodes[1].bus, nodes[1].kept, 0, SLICE_NONE);
    call_ok(0, 2, BUS_PROPOSE, "echo");
    cr_assert(b.pending == 0 && !b.targets[0].answered);
    stop(0);
}
