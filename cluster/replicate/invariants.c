/* The invariants of a partition's replication state, by role. They hold whenever its data thread is between
 * two events, and are checked in every build: the cost does not depend on the number of logs. */
#include "cluster/replicate/private.h"

static void check_record(const struct part_record *rec)
{
    uint32_t members = (1u << rec->count) - 1;

    CHECK(rec->count <= TOPO_REPLICAS_MAX);
    CHECK(((record_election_sets(rec) | rec->adding) & ~members) == 0);
    CHECK((rec->insync & rec->eligible) == 0);
    CHECK((record_election_sets(rec) & rec->adding) == 0);
    CHECK(!rec->needs_tail || rec->lag_allowance != 0);
}

static void check_leading(const struct rpart *part)
{
    CHECK(part->following == NULL && part->follower_count < TOPO_REPLICAS_MAX);
    CHECK(part->role != PARTITION_PARKED || part->handover != NULL || part->step_wanted ||
          part->working == WORK_STEP || part->retry_step_us != 0);
    CHECK((part->pending & ~part->pending_bound.members) == 0);
    for (unsigned i = 0; i < part->follower_count; i++) {
        const struct follower *f = &part->followers[i];

        CHECK(f->node_id != part->r->node_id && f->peer != NULL && f->peer->node_id == f->node_id);
        CHECK(!f->subscribed || f->verified);
    }
}

static void check_not_leading(const struct rpart *part)
{
    CHECK(part->followers == NULL && part->follower_count == 0);
    CHECK(part->handover == NULL && part->proposal == NULL);
    CHECK(part->pending == 0 && part->pending_bound.members == 0);
    CHECK(part->following == NULL || (part->role == PARTITION_FOLLOWER && part->leader != 0));
    CHECK(!part->subscribed || part->following != NULL);
}

void rpart_check(const struct rpart *part)
{
    check_record(&part->rec);
    if (rpart_leads(part))
        check_leading(part);
    else
        check_not_leading(part);
    /* A leader recovers the tail as a follower of nobody. */
    CHECK(part->pull == NULL || (part->role == PARTITION_FOLLOWER && part->following == NULL));
}
