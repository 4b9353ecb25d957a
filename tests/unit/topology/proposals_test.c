/* Proposals between their lists, without a group: what a new term, the time and the end make of
 * them. */
#include <criterion/criterion.h>

#include "base/err.h"
#include "cluster/topology/private.h"

enum { COUNT = 6 };

static struct topology_store t;
static struct topology_proposal p[COUNT];
static unsigned answers;

static void done(struct topology_proposal *x)
{
    (void)x;
    answers++;
}

static void put(struct proposal_list *l, struct topology_proposal *x)
{
    *l->tail = x;
    l->tail = &x->next;
    l->count++;
}

/* All sent, the first half in term 4, the others in term 5. */
static void setup(void)
{
    t = (struct topology_store){0};
    answers = 0;
    mutex_init(&t.lock);
    proposals_init(&t);
    for (unsigned i = 0; i < COUNT; i++) {
        p[i] = (struct topology_proposal){
            .done = done, .seq = i + 1, .term = i < COUNT / 2 ? 4 : 5, .deadline_us = UINT64_MAX};
        put(&t.sent, &p[i]);
    }
}

static void teardown(void)
{
    mutex_fini(&t.lock);
}

static void expect(const struct proposal_list *l, unsigned from, unsigned to)
{
    const struct topology_proposal *x = l->head;

    for (unsigned i = from; i < to; i++, x = x->next) {
        cr_assert_not_null(x);
        cr_assert_eq(x->seq, i + 1);
    }
    cr_assert_null(x);
    cr_assert_eq(l->count, to - from);
}

Test(proposals, a_new_term_gives_back_what_was_sent_before_and_leaves_its_own, .init = setup,
     .fini = teardown)
{
    t.applied_term = 4;
    proposals_term_over(&t);
    expect(&t.sent, 0, COUNT);
    t.applied_term = 5;
    proposals_term_over(&t);
    expect(&t.sent, COUNT / 2, COUNT); /* they may stand in the log behind the entry that showed the term */
    expect(&t.queue, 0, COUNT / 2);    /* in their order */
    cr_assert_eq(answers, 0);
}

Test(proposals, what_comes_back_is_before_what_was_never_sent, .init = setup, .fini = teardown)
{
    struct topology_proposal later = {.done = done, .seq = COUNT + 1};

    put(&t.queue, &later);
    t.applied_term = 6;
    proposals_term_over(&t);
    expect(&t.queue, 0, COUNT + 1);
    expect(&t.sent, 0, 0);
}

Test(proposals, out_of_time_it_is_unknown_refused_or_done, .init = setup, .fini = teardown)
{
    t.applied_term = 5;
    proposals_term_over(&t);
    p[0].deadline_us = p[COUNT - 1].deadline_us = 1000;
    proposals_applied(&t, t.process, COUNT - 1, 70, &(struct topo_result){.err = ERR_EXISTS, .id = 9});
    p[COUNT - 2].deadline_us = 1000;
    proposals_expire(&t, 999);
    cr_assert_eq(answers, 0);
    proposals_expire(&t, 1000);
    cr_assert_eq(answers, 3);
    cr_assert_eq(p[0].err, ERR_NO_LEADER, "surely not proposed");
    cr_assert_eq(p[COUNT - 1].err, ERR_TIMEOUT, "it may be in a log");
    cr_assert_eq(p[COUNT - 2].err, ERR_EXISTS, "applied here, only not everywhere");
    cr_assert_eq(p[COUNT - 2].id, 9);
}

Test(proposals, an_answer_waits_until_everybody_has_applied_it, .init = setup, .fini = teardown)
{
    proposals_applied(&t, t.process + 1, 1, 69, &(struct topo_result){0});
    cr_assert_eq(t.sent.count, COUNT, "another process' mark");
    proposals_applied(&t, t.process, 1, 70, &(struct topo_result){0});
    t.applied = 80;
    t.everywhere = 69;
    proposals_complete(&t);
    cr_assert_eq(answers, 0);
    t.everywhere = 70;
    proposals_complete(&t);
    cr_assert_eq(answers, 1);
}

enum { BURST = 5000 };
static struct topology_proposal burst[BURST];

/* Returns how many were admitted. */
static size_t propose_burst(void)
{
    proposals_init(&t);
    for (unsigned i = 0; i < BURST; i++) {
        burst[i] = (struct topology_proposal){.done = done};
        topo_cmd_queue_delete(&burst[i].command, i);
        topology_propose(&t, &burst[i]);
    }
    proposals_expire(&t, 0);
    cr_assert_lt(t.queue.count, BURST / 4);
    return t.queue.count;
}

static void apply_admitted(void)
{
    t.applied_list = t.queue;
    t.queue = (struct proposal_list){.tail = &t.queue.head};
    proposals_complete(&t);
    proposals_expire(&t, 0);
}

Test(proposals, a_burst_delays_no_other_kind_of_change, .init = setup, .fini = teardown)
{
    size_t window = propose_burst();

    topo_cmd_vhost_add(&p[0].command, SLICE_LIT("other"));
    topo_cmd_node_state(&p[1].command, 1, 1, TOPO_NODE_FENCED, false);
    topology_propose(&t, &p[0]);
    topology_propose(&t, &p[1]);
    proposals_expire(&t, 0);
    cr_assert(p[0].seq == 0 && p[1].seq != 0);
    apply_admitted();
    cr_assert_eq(answers, window + 1);
    cr_assert_neq(p[0].seq, 0);
    cr_assert_eq(t.queue.count, window);
}

Test(proposals, a_burst_waits_for_as_long_as_it_makes_progress, .init = setup, .fini = teardown)
{
    size_t window = propose_burst();

    for (unsigned i = 0; i < BURST; i++)
        burst[i].deadline_us = 1;
    apply_admitted();
    proposals_expire(&t, t.progress_us + TOPOLOGY_PROPOSE_MS * 1000ull - 1);
    cr_assert_eq(answers, window);
    proposals_expire(&t, t.progress_us + TOPOLOGY_PROPOSE_MS * 1000ull);
    cr_assert_eq(answers, BURST);
    cr_assert_eq(burst[BURST - 1].err, ERR_NO_LEADER);
}
