/* What a new leader knows of the last read that a former leader can have answered. */
#include "group.h"

static struct group g;

static void set_up(void)
{
    group_new(&g, 3);
    elect(&g, 1);
    heartbeat(&g, 1);
}

static void tear_down(void)
{
    group_free(&g);
}

TestSuite(last_contact, .init = set_up, .fini = tear_down);

static uint64_t contact_after_electing(uint32_t id, uint32_t absent)
{
    isolate(&g, id, false);
    isolate(&g, absent, true);
    tick(&g, id, 2 * ELECTION);
    deliver(&g);
    cr_assert_eq(raft_role(g.s[id].r), RAFT_LEADER);
    return raft_last_contact(g.s[id].r);
}

Test(last_contact, the_election_itself_does_not_count)
{
    uint64_t last_heartbeat_us = g.now;

    cr_assert_eq(contact_after_electing(2, 1), last_heartbeat_us);
}

Test(last_contact, a_voter_that_heard_the_leader_for_longer_counts)
{
    uint64_t last_heartbeat_us;

    isolate(&g, 2, true);
    heartbeat(&g, 1);
    last_heartbeat_us = g.now;
    cr_assert_eq(contact_after_electing(2, 1), last_heartbeat_us);
}

Test(last_contact, a_voter_that_was_the_leader_counts_until_it_stepped_down)
{
    uint64_t last_heartbeat_us;

    isolate(&g, 2, true);
    heartbeat(&g, 1);
    last_heartbeat_us = g.now;
    isolate(&g, 3, true);
    while (raft_role(g.s[1].r) == RAFT_LEADER)
        tick(&g, 1, ELECTION);
    cr_assert_gt(contact_after_electing(2, 3), last_heartbeat_us);
}

Test(last_contact, a_voter_that_restarted_counts_until_its_start)
{
    uint64_t start_us = g.now += HEARTBEAT;

    raft_free(g.s[3].r);
    group_server(&g, 3, 3, 2, (const uint64_t[]){1, 2}, 2);
    cr_assert_eq(contact_after_electing(2, 1), start_us);
}

Test(last_contact, a_voter_of_the_previous_release_counts_until_its_vote)
{
    struct raft_message vote = message(&g, RAFT_MSG_VOTE_RESP, 3, 2, 3);

    isolate(&g, 1, true);
    tick(&g, 2, 2 * ELECTION);
    deliver_type(&g, RAFT_MSG_PRE_VOTE);
    deliver_type(&g, RAFT_MSG_PRE_VOTE_RESP);
    vote.granted = true;
    give(&g, &vote);
    cr_assert_eq(raft_last_contact(g.s[2].r), g.now);
}
