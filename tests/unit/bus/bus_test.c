#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/memory_budget.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/mem.h"
#include "cluster/bus/private.h"
#include "io/worker.h"
#include "rig.h"

Test(bus, a_request_is_answered_on_both_channels_by_each_of_three_nodes_and_by_ourselves)
{
    start_nodes(3);
    for (unsigned from = 0; from < 3; from++) {
        for (unsigned to = 1; to <= 3; to++) {
            call_ok(from, to, BUS_PROPOSE, "echo control");
            cr_assert_eq(nodes[to - 1].last_from, from + 1);
            call_ok(from, to, BUS_QUEUE_CONTROL, "echo data that is longer than the few bytes that fit into the call itself");
        }
    }
    stop_nodes(3);
}

Test(bus, an_error_comes_with_its_text_and_an_unknown_node_is_not_found)
{
    struct result r;

    start_nodes(2);
    call_begin(&r, 0, 2, BUS_PROPOSE, SLICE_LIT("fail"), 5000);
    call_wait(&r);
    cr_assert_eq(r.err, ERR_NOT_EMPTY);
    cr_assert(slice_eq(buf_slice(&r.payload), SLICE_LIT("there is something in it")));
    buf_fini(&r.payload);
    call_begin(&r, 0, 1, BUS_PROPOSE, SLICE_LIT("fail"), 5000);
    call_wait(&r);
    cr_assert_eq(r.err, ERR_NOT_EMPTY);
    buf_fini(&r.payload);
    call_begin(&r, 0, 9, BUS_PROPOSE, SLICE_LIT("echo"), 5000);
    call_wait(&r);
    cr_assert_eq(r.err, ERR_NOT_FOUND);
    call_begin(&r, 0, 2, BUS_FETCH, SLICE_LIT("nobody handles it"), 5000);
    call_wait(&r);
    cr_assert_eq(r.err, ERR_UNSUPPORTED);
    buf_fini(&r.payload);
    stop_nodes(2);
}

Test(bus, a_request_that_comes_as_a_one_way_message_is_not_answered)
{
    start_nodes(2);
    cr_assert(bus_send(nodes[0].bus, 2, BUS_PROPOSE, SLICE_LIT("echo")));
    call_ok(0, 2, BUS_PROPOSE, "echo behind it");
    stop_nodes(2);
}

Test(bus, a_call_that_is_not_answered_times_out_and_its_late_answer_harms_nobody)
{
    struct result r;

    start_nodes(2);
    for (uint32_t to = 1; to <= 2; to++) {
        call_begin(&r, 0, to, BUS_PROPOSE, SLICE_LIT("keep"), 50);
        call_wait(&r);
        cr_assert_eq(r.err, ERR_TIMEOUT);
        bus_reply(nodes[to - 1].bus, nodes[to - 1].kept, 0, SLICE_LIT("late"));
        call_ok(0, to, BUS_PROPOSE, "echo");
        cr_assert_eq(r.done, 1);
    }
    stop_nodes(2);
}

/* As if the next deadline were far away. */
static void postpone_timeout_check(struct worker *w, void *arg)
{
    struct calls *calls = arg;

    mutex_lock(&calls->lock);
    calls->check_us = UINT64_MAX / 2;
    mutex_unlock(&calls->lock);
    io_timer_stop(w, &calls->timer);
}

Test(bus, a_call_with_an_earlier_deadline_moves_the_timeout_check)
{
    struct result r;

    start_nodes(2);
    worker_run(nodes[0].bus->workers[BUS_CONTROL], postpone_timeout_check, &nodes[0].bus->calls);
    call_begin(&r, 0, 2, BUS_PROPOSE, SLICE_LIT("keep"), 50);
    call_wait(&r);
    cr_assert_eq(r.err, ERR_TIMEOUT);
    WAIT_UNTIL(nodes[1].kept != NULL);
    bus_reply(nodes[1].bus, nodes[1].kept, 0, SLICE_NONE);
    stop_nodes(2);
}

Test(bus, a_cancelled_call_is_never_done)
{
    struct result r;

    start_nodes(2);
    call_begin(&r, 0, 2, BUS_PROPOSE, SLICE_LIT("keep"), 100);
    WAIT_UNTIL(nodes[1].kept != NULL);
    call_cancel(&r, 0);
    bus_reply(nodes[1].bus, nodes[1].kept, 0, SLICE_LIT("late"));
    call_ok(0, 2, BUS_PROPOSE, "echo");
    usleep(150000);
    cr_assert_eq(r.done, 0);
    call_cancel(&r, 0); /* again is fine */
    stop_nodes(2);
    cr_assert_null(r.call.bus, "another cancellation would use the freed bus");
    bus_call_cancel(&r.call);
}

Test(bus, calls_under_way_end_when_the_peer_goes_and_when_the_bus_closes)
{
    struct result lost, cancelled;

    start_nodes(2);
    call_begin(&lost, 0, 2, BUS_PROPOSE, SLICE_LIT("keep"), 10000);
    WAIT_UNTIL(nodes[1].kept != NULL);
    bus_reply(nodes[1].bus, nodes[1].kept, 0, SLICE_NONE);
    call_wait(&lost);
    cr_assert_eq(lost.err, 0);
    nodes[1].kept = NULL;
    call_begin(&lost, 0, 2, BUS_PROPOSE, SLICE_LIT("keep"), 10000);
    WAIT_UNTIL(nodes[1].kept != NULL);
    call_begin(&cancelled, 1, 2, BUS_PROPOSE, SLICE_LIT("keep"), 10000);
    WAIT_UNTIL(nodes[1].got == 3);
    bus_close(nodes[1].bus);
    call_wait(&lost);
    cr_assert_eq(lost.err, ERR_CLOSED);
    call_wait(&cancelled);
    cr_assert_eq(cancelled.err, ERR_CANCELLED);
    nodes[1].bus = NULL;
    wait_at_least(&nodes[0].downs, 2); /* it went, and nobody listens there any more */
    WAIT_UNTIL(nodes[0].last_down == BUS_DOWN_REFUSED);
    workers_stop(nodes[1].ws);
    workers_free(nodes[1].ws);
    node_stop(0);
}

static void send_many(struct worker *w, void *arg)
{
    struct bus *b = arg;

    (void)w;
    for (uint32_t i = 0; i < 20000; i++) {
        /* Large ones among small ones: within a type nothing overtakes. */
        size_t n = i % 1000 == 500 ? 700000 : 4 + i % 100;
        uint8_t *p = mem_zalloc(n);

        be32_put(p, i);
        cr_assert(bus_send(b, 2, BUS_QUEUE_DELIVER, slice_of(p, n)));
        mem_free(p);
    }
}

Test(bus, messages_of_a_type_arrive_in_order_whatever_their_size)
{
    start_nodes(2);
    worker_run(workers_get(nodes[0].ws, 0), send_many, nodes[0].bus);
    wait_at_least(&nodes[1].got, 20000);
    cr_assert(nodes[1].in_order);
    stop_nodes(2);
}

/* A get finds what its client published before it, however long that was. */
Test(bus, what_is_done_to_queues_arrives_in_order_whatever_its_type_and_size)
{
    static uint8_t data[3 << 20];

    start_nodes(2);
    for (uint32_t i = 0; i < 10; i++) {
        be32_put(data, i);
        cr_assert(bus_send(nodes[0].bus, 2, BUS_QUEUE_PUBLISH, slice_of(data, sizeof(data))));
        call_ok(0, 2, BUS_QUEUE_CONTROL, "echo");
        cr_assert_eq(nodes[1].notes_before, i + 1);
    }
    stop_nodes(2);
}

Test(bus, large_answers_come_whole_and_small_ones_do_not_wait_behind_them)
{
    enum { SIZE = 20 << 20 };
    struct result big, small;
    uint8_t *want = mem_alloc(SIZE);

    fill_pattern(want, SIZE);
    start_nodes(2);
    call_begin(&big, 0, 2, BUS_QUEUE_CONTROL, SLICE_LIT("big 20971520"), 20000);
    call_begin(&small, 0, 2, BUS_FETCH, SLICE_LIT("nobody handles it"), 10000);
    call_wait(&small);
    call_wait(&big);
    cr_assert_eq(big.err, 0);
    cr_assert_eq(big.payload.len, (size_t)SIZE);
    cr_assert_eq(memcmp(big.payload.data, want, SIZE), 0);
    buf_fini(&big.payload);
    buf_fini(&small.payload);
    /* to ourselves, and with something that LZ4 makes small */
    call_begin(&big, 0, 1, BUS_QUEUE_CONTROL, SLICE_LIT("big 20971520"), 20000);
    call_wait(&big);
    cr_assert_eq(big.payload.len, (size_t)SIZE);
    buf_fini(&big.payload);
    memcpy(want, "echo", 4);
    memset(want + 4, 'x', SIZE - 4);
    call_begin(&big, 0, 2, BUS_QUEUE_CONTROL, slice_of(want, SIZE), 20000);
    call_wait(&big);
    cr_assert_eq(big.err, 0);
    cr_assert(slice_eq(buf_slice(&big.payload), slice_of(want, SIZE)));
    buf_fini(&big.payload);
    mem_free(want);
    stop_nodes(2);
}

Test(bus, what_is_too_large_is_refused_at_once)
{
    static uint8_t data[3 << 20];
    struct node_options small = {.message_max = 2 << 20};
    struct result r;

    node_open(0, &small);
    node_open(1, &small);
    for (unsigned i = 0; i < 2; i++) {
        node_targets(i, 3, true);
        node_start(i);
    }
    wait_at_least(&nodes[0].ups, 1);
    call_begin(&r, 0, 2, BUS_QUEUE_CONTROL, slice_of(data, sizeof(data)), 5000);
    call_wait(&r);
    cr_assert_eq(r.err, ERR_TOO_LARGE);
    call_begin(&r, 0, 2, BUS_PROPOSE, slice_of(data, 1 << 20), 5000);
    call_wait(&r);
    cr_assert_eq(r.err, ERR_TOO_LARGE);
    /* an answer that is too large is an error of the answer */
    call_begin(&r, 0, 2, BUS_QUEUE_CONTROL, SLICE_LIT("big 2500000"), 5000);
    call_wait(&r);
    cr_assert_eq(r.err, ERR_TOO_LARGE);
    buf_fini(&r.payload);
    call_ok(0, 2, BUS_QUEUE_CONTROL, "echo");
    stop_nodes(2);
}

Test(bus, many_large_messages_share_a_small_bound_of_half_received_ones)
{
    struct node_options tight = {.assembly_max = 1 << 20, .no_compression = true};
    struct result r[8];

    node_open(0, &tight);
    node_open(1, &tight);
    for (unsigned i = 0; i < 2; i++) {
        node_targets(i, 3, true);
        node_start(i);
    }
    wait_at_least(&nodes[0].ups, 1);
    worker_run(workers_get(nodes[1].ws, 0), send_many, nodes[0].bus); /* another stream at the same time */
    for (unsigned i = 0; i < 8; i++)
        call_begin(&r[i], 0, 2, BUS_QUEUE_CONTROL, SLICE_LIT("big 5000000"), 20000);
    for (unsigned i = 0; i < 8; i++) {
        call_wait(&r[i]);
        cr_assert_eq(r[i].err, 0, "%s", err_name(r[i].err));
        cr_assert_eq(r[i].payload.len, 5000000u);
        buf_fini(&r[i].payload);
    }
    WAIT_UNTIL(nodes[1].next_number == 20000);
    cr_assert(nodes[1].in_order);
    stop_nodes(2);
}

Test(bus, a_cast_reaches_all_the_others)
{
    uint8_t zero[4] = {0};

    start_nodes(3);
    bus_cast(nodes[0].bus, BUS_QUEUE_DELIVER, slice_of(zero, sizeof(zero)));
    wait_at_least(&nodes[1].got, 1);
    wait_at_least(&nodes[2].got, 1);
    cr_assert_eq(nodes[0].got, 0);
    stop_nodes(3);
}

static void rename_it(struct worker *w, void *arg)
{
    static const uint8_t cluster[16] = {7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7};

    (void)w;
    bus_set_identity(arg, cluster, 12, 5);
}

Test(bus, seeds_find_who_they_are_ourselves_included_and_ids_become_known_without_a_reconnect)
{
    static const uint8_t none[16];
    struct bus_peer_info info[4];
    struct result r;

    node_open(0, NULL);
    node_open(1, NULL);
    for (unsigned i = 0; i < 2; i++) {
        bus_set_identity(nodes[i].bus, none, 0, 0);
        node_targets(i, 3, false);
        node_start(i);
    }
    wait_at_least(&nodes[0].ups, 1);
    wait_at_least(&nodes[1].ups, 1);
    WAIT_UNTIL(bus_peers(nodes[0].bus, info, 4) == 1); /* our own address was recognised */
    call_to_begin(&r, 0, nodes[1].address, BUS_PROPOSE, SLICE_LIT("echo seed"), 5000);
    call_wait(&r);
    cr_assert_eq(r.err, 0);
    buf_fini(&r.payload);
    call_to_begin(&r, 0, nodes[0].address, BUS_PROPOSE, SLICE_LIT("echo ourselves"), 5000);
    call_wait(&r);
    cr_assert_eq(r.err, 0);
    cr_assert_eq(nodes[0].got, 1);
    buf_fini(&r.payload);
    call_to_begin(&r, 0, "127.0.0.1:1", BUS_PROPOSE, SLICE_LIT("echo"), 5000);
    call_wait(&r);
    cr_assert_eq(r.err, ERR_NOT_FOUND);
    worker_run(workers_extra(nodes[1].ws, 0), rename_it, nodes[1].bus);
    WAIT_UNTIL(bus_peers(nodes[0].bus, info, 4) == 1 && info[0].node_id == 12);
    call_ok(0, 12, BUS_PROPOSE, "echo by id");
    call_ok(0, 12, BUS_QUEUE_CONTROL, "echo by id");
    cr_assert_eq(info[0].reconnects, 0u);
    stop_nodes(2);
}

Test(bus, a_node_under_two_addresses_is_one_peer)
{
    struct bus_peer_info info[4];
    struct bus_target t[2];
    char other[64];

    node_open(0, NULL);
    node_open(1, NULL);
    snprintf(other, sizeof(other), "localhost:%u", bus_port(nodes[1].bus));
    memset(t, 0, sizeof(t));
    t[0].address = nodes[1].address;
    t[1].address = other;
    bus_set_targets(nodes[0].bus, t, 2);
    node_start(0);
    node_start(1);
    wait_at_least(&nodes[0].ups, 1);
    WAIT_UNTIL(bus_peers(nodes[0].bus, info, 4) == 1 && info[0].control_up && info[0].data_up);
    call_ok(0, 2, BUS_PROPOSE, "echo");
    stop_nodes(2);
}

Test(bus, a_node_that_moved_is_not_gone_because_nobody_is_where_it_was)
{
    struct bus_target t[2] = {{.address = "127.0.0.1:1", .node_id = 2}};
    int downs;

    node_open(0, NULL);
    node_open(1, NULL);
    memcpy(t[0].uuid, nodes[1].uuid, sizeof(t[0].uuid));
    t[1].address = nodes[1].address;
    bus_set_targets(nodes[0].bus, t, 2);
    node_start(0);
    node_start(1);
    wait_at_least(&nodes[0].ups, 1);
    downs = nodes[0].downs;
    usleep(1500000); /* the other address is tried twice a second */
    cr_assert_eq(nodes[0].downs, downs);
    call_ok(0, 2, BUS_PROPOSE, "echo");
    node_stop(1);
    wait_at_least(&nodes[0].downs, downs + 1);
    node_stop(0);
}

Test(bus, another_node_at_a_targets_address_is_not_the_target)
{
    struct bus_target t = {.node_id = 3, .uuid = {0xee}};
    struct bus_peer_info info;
    int downs;

    node_open(0, NULL);
    node_open(1, NULL);
    t.address = nodes[1].address;
    bus_set_targets(nodes[0].bus, &t, 1);
    node_start(1);
    node_start(0);
    WAIT_UNTIL(bus_peers(nodes[0].bus, &info, 1) == 1 && info.wrong_node && nodes[0].last_down == BUS_DOWN_UNREACHABLE);
    node_stop(1);
    downs = nodes[0].downs;
    wait_at_least(&nodes[0].downs, downs + 3);
    cr_assert_eq(nodes[0].last_down, BUS_DOWN_UNREACHABLE, "the refusal is not the target's");
    cr_assert_eq(nodes[0].ups, 0);
    node_stop(0);
}

/* Behind translations of addresses two nodes may listen on the same private one. */
Test(bus, a_node_that_says_our_own_address_is_looked_for_where_it_was_named)
{
    struct bus_target t = {.address = "127.0.0.1:1", .node_id = 2};
    struct bus_peer_info info;

    node_open(0, NULL);
    node_open(1, &(struct node_options){.advertise = nodes[0].address});
    memcpy(t.uuid, nodes[1].uuid, sizeof(t.uuid));
    bus_set_targets(nodes[0].bus, &t, 1);
    node_targets(1, 1, true);
    node_start(0);
    node_start(1);
    WAIT_UNTIL(bus_peers(nodes[0].bus, &info, 1) == 0 || info.refused[0] != '\0');
    cr_assert_eq(bus_peers(nodes[0].bus, &info, 1), 1, "it is taken for ourselves");
    WAIT_UNTIL(bus_peers(nodes[0].bus, &info, 1) == 1 && strcmp(info.address, t.address) == 0);
    stop_nodes(2);
}

Test(bus, a_target_taken_away_goes_down_and_comes_up_when_named_again)
{
    start_nodes(2);
    node_targets(0, 0, true); /* forgotten */
    wait_at_least(&nodes[0].downs, 1);
    node_targets(0, 2, true);
    wait_at_least(&nodes[0].ups, 2);
    call_ok(0, 2, BUS_PROPOSE, "echo again");
    stop_nodes(2);
}

/* A node whose control worker stands still until it may go on. */
struct standstill {
    struct mail mail;
    _Atomic bool may_go, gone;
};

static void stand_still(struct worker *w, struct mail *m)
{
    struct standstill *s = CONTAINER_OF(m, struct standstill, mail);

    (void)w;
    while (!s->may_go)
        usleep(1000);
    s->gone = true;
}

Test(bus, a_peer_that_leaves_a_ping_unanswered_is_silent_until_it_answers)
{
    static const struct node_options slow = {.heartbeat_ms = 1000}; /* it is down after three of them */
    struct standstill s = {.mail.deliver = stand_still};

    for (unsigned i = 0; i < 2; i++)
        node_open(i, &slow);
    for (unsigned i = 0; i < 2; i++) {
        node_targets(i, 3, true);
        node_start(i);
    }
    wait_at_least(&nodes[0].ups, 1);
    cr_assert_eq(nodes[0].silences, 0);
    worker_post(workers_extra(nodes[1].ws, 0), &s.mail);
    wait_at_least(&nodes[0].silences, 1);
    cr_assert_eq(nodes[0].last_from, 2);
    cr_assert_eq(nodes[0].heard, 0);
    s.may_go = true;
    wait_at_least(&nodes[0].heard, 1);
    cr_assert_eq(nodes[0].downs, 0);
    WAIT_UNTIL(s.gone);
    stop_nodes(2);
}

/* ---- a peer that takes less than it is sent -------------------------------------------------------------------------------------- */

/* TCP would give up a peer that does not read for 1.5 s (rule 24). */
static void disable_tcp_timeouts(void)
{
    const unsigned none = 0;

    for (int fd = 0; fd < 1024; fd++)
        (void)setsockopt(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, &none, sizeof(none));
}

static void start_patient_nodes(struct standstill *s, unsigned worker, uint64_t waiting_max)
{
    const struct node_options patient = {.no_compression = true, .waiting_max = waiting_max};

    for (unsigned i = 0; i < 2; i++)
        node_open(i, &patient);
    for (unsigned i = 0; i < 2; i++) {
        node_targets(i, 3, true);
        node_start(i);
    }
    wait_at_least(&nodes[0].ups, 1);
    disable_tcp_timeouts();
    s->mail.deliver = stand_still;
    worker_post(workers_extra(nodes[1].ws, worker), &s->mail);
}

static uint32_t send_more_notes(enum bus_type type, uint32_t from, uint32_t n, size_t size)
{
    uint8_t *p = mem_zalloc(size);
    uint32_t i;

    for (i = 0; i < n; i++) {
        be32_put(p, from + i);
        if (!bus_send(nodes[0].bus, 2, type, slice_of(p, size)))
            break;
    }
    mem_free(p);
    return i;
}

static uint32_t send_notes(enum bus_type type, uint32_t n, size_t size)
{
    return send_more_notes(type, 0, n, size);
}

static void all_arrived(uint32_t n)
{
    struct bus_peer_info info;

    WAIT_UNTIL(nodes[1].next_number == n);
    cr_assert(nodes[1].in_order);
    cr_assert_eq(bus_peers(nodes[0].bus, &info, 1), 1);
    cr_assert_eq(info.reconnects, 0);
    cr_assert_eq(nodes[0].downs, 0);
}

static void do_nothing(struct worker *w, void *arg)
{
    (void)w;
    (void)arg;
}

Test(bus, what_a_peer_does_not_take_waits_and_other_types_pass_it)
{
    struct standstill s = {0};
    struct result r;

    start_patient_nodes(&s, 1, 0);
    cr_assert_eq(send_notes(BUS_QUEUE_DELIVER, 1500, 100000), 1500u);
    call_begin(&r, 0, 2, BUS_QUEUE_CONTROL, SLICE_LIT("echo"), 10000);
    worker_run(workers_extra(nodes[0].ws, 1), do_nothing, NULL); /* the call is queued beside the notes */
    s.may_go = true;
    call_wait(&r);
    cr_assert_eq(r.err, 0);
    cr_assert_lt(nodes[1].notes_before, 500u);
    buf_fini(&r.payload);
    all_arrived(1500);
    stop_nodes(2);
}

Test(bus, more_than_may_wait_on_the_control_channel_is_refused_and_the_connection_stays)
{
    struct standstill s = {0};
    uint32_t n;

    start_patient_nodes(&s, 0, 0);
    n = send_notes(BUS_RAFT, 200, 1000000);
    s.may_go = true;
    cr_assert(n >= 64 && n < 100, "%u were taken", n);
    all_arrived(n);
    stop_nodes(2);
}

/* Half of the nodes' talk must not end because the other half floods them. */
Test(bus, more_than_may_wait_of_one_type_is_refused_and_others_are_taken)
{
    struct standstill s = {0};
    struct result r;
    uint32_t n;

    start_patient_nodes(&s, 1, 32 << 20);
    n = send_notes(BUS_QUEUE_DELIVER, 100, 100000);
    cr_assert(!bus_is_crowded(nodes[0].bus, BUS_QUEUE_DELIVER));
    /* Until the connection takes no more, and so makes no room. */
    for (uint32_t more; (more = send_more_notes(BUS_QUEUE_DELIVER, n, 1000, 100000)) != 0; n += more)
        usleep(100000);
    cr_assert(n > 300 && n < 600, "%u were taken", n);
    cr_assert(bus_is_crowded(nodes[0].bus, BUS_QUEUE_DELIVER));
    cr_assert(!bus_is_crowded(nodes[0].bus, BUS_QUEUE_CONTROL));
    cr_assert_eq(bus_cast(nodes[0].bus, BUS_QUEUE_DELIVER, SLICE_LIT("1234")), 1u);
    call_begin(&r, 0, 2, BUS_QUEUE_CONTROL, SLICE_LIT("echo"), 10000);
    s.may_go = true;
    call_wait(&r);
    cr_assert_eq(r.err, 0);
    buf_fini(&r.payload);
    all_arrived(n);
    cr_assert(!bus_is_crowded(nodes[0].bus, BUS_QUEUE_DELIVER));
    stop_nodes(2);
}

/* Deliveries without acknowledgement come in such bursts, and what is refused of them is lost. */
Test(bus, a_small_memory_limit_does_not_lessen_what_may_wait_for_a_peer)
{
    struct standstill s = {0};
    uint32_t n;

    budget_set(256 << 20);
    start_patient_nodes(&s, 1, 0);
    n = send_notes(BUS_QUEUE_DELIVER, 700, 100000);
    s.may_go = true;
    cr_assert_eq(n, 700);
    all_arrived(n);
    stop_nodes(2);
}

static uint64_t waits_at(unsigned node)
{
    struct bus_link_info info[8];
    unsigned n = bus_links(nodes[node].bus, info, 8);
    uint64_t sum = 0;

    for (unsigned i = 0; i < n; i++)
        sum += info[i].waiting_bytes;
    return sum;
}

/* As a QUEUE_GET of an empty queue behind one of a message of a megabyte. */
Test(bus, an_empty_answer_behind_a_large_one)
{
    struct standstill s = {.mail.deliver = stand_still};
    struct result big, empty;

    start_nodes(2);
    call_begin(&empty, 0, 2, BUS_QUEUE_CONTROL, SLICE_LIT("keep"), 10000);
    WAIT_UNTIL(nodes[1].kept != NULL);
    call_begin(&big, 0, 2, BUS_QUEUE_CONTROL, SLICE_LIT("big 30000000"), 10000);
    WAIT_UNTIL(nodes[1].got == 2);
    worker_post(workers_extra(nodes[0].ws, 1), &s.mail);
    WAIT_UNTIL(waits_at(1) > 10000000);
    bus_reply(nodes[1].bus, nodes[1].kept, 0, SLICE_NONE);
    s.may_go = true;
    call_wait(&empty);
    call_wait(&big);
    cr_assert_eq(empty.err, 0);
    cr_assert_eq(empty.payload.len, 0);
    cr_assert_eq(big.err, 0);
    buf_fini(&big.payload);
    stop_nodes(2);
}

struct peer_reader {
    struct bus *bus;
    _Atomic bool has_lock;
    bool kept_peers;
};

/* Holds the lock while the bus begins to close, as a data thread does while it checks a connection. */
static void *read_peers_slowly(void *arg)
{
    struct peer_reader *r = arg;

    mutex_lock(&r->bus->lock);
    r->has_lock = true;
    while (!r->bus->closing)
        usleep(1000);
    usleep(100000);
    r->kept_peers = !list_empty(&r->bus->peers);
    mutex_unlock(&r->bus->lock);
    return NULL;
}

Test(bus, closing_frees_no_peer_that_another_thread_reads)
{
    struct peer_reader r = {0};
    pthread_t thread;

    node_open(0, NULL);
    node_open(1, NULL);
    node_targets(0, 1u << 1, true);
    r.bus = nodes[0].bus;
    cr_assert_eq(pthread_create(&thread, NULL, read_peers_slowly, &r), 0);
    WAIT_UNTIL(r.has_lock);
    stop_nodes(2);
    pthread_join(thread, NULL);
    cr_assert(r.kept_peers);
}
