/* members, streams-members: item n is a member of one consumer group (KIP-848) or Streams group (KIP-1071); some leave again. */
#include <stdio.h>

#include "feature.h"

enum { JOIN_EPOCH = 0, LEAVE_EPOCH = -1, UNUSED_EPOCH = 1000000 };
enum { UNKNOWN_MEMBER_ID = 25, FENCED_MEMBER_EPOCH = 110, STREAMS_INVALID_TOPOLOGY_EPOCH = 131 };
enum { SESSION_MS = 40000 }; /* a little less than the session timeout */

static const struct kafka_api heartbeat = {68, 1, ".SSi..i+S..-.", ".i", KAFKA_RETRY};

/* One subtopology with a source and a changelog topic. */
static const struct kafka_api streams_join = {88, 0, ".SSii..ibi+S+S-+Sih-.---..---Sb...b.", ".i",
                                              KAFKA_RETRY};
static const struct kafka_api streams_heartbeat = {88, 0, ".SSii..ib....b...b.", ".i", KAFKA_RETRY};

struct member_group {
    int (*send)(struct workload *w, const char *member, int epoch);
    bool was_read; /* after that, waiting for a session timeout must not excuse a loss */
};

static int send_as_consumer(struct workload *w, const char *member, int epoch)
{
    return kafka_call(w->kafka, &heartbeat, NULL, "members", member, epoch, 300000, "members");
}

/* The coordinator checks each request against the stored topology. */
static int send_as_streams(struct workload *w, const char *member, int epoch)
{
    int error;

    if (epoch != JOIN_EPOCH)
        return kafka_call(w->kafka, &streams_heartbeat, NULL, "streams", member, epoch, 0, -1, -1, -1, 0);
    error = kafka_call(w->kafka, &streams_join, NULL, "streams", member, epoch, 0, 300000, 1, 0, "0",
                       "streams-input", "streams-changelog", 0, 0, member, -1, 0);
    if (error == STREAMS_INVALID_TOPOLOGY_EPOCH)
        world_fail("streams-members: the stored topology has changed");
    return error;
}

static struct member_group consumers = {send_as_consumer, false}, streams = {send_as_streams, false};

static int send_heartbeat(struct workload *w, const struct member_group *g, unsigned n, int epoch)
{
    char member[32];

    snprintf(member, sizeof(member), "member-%u", n);
    return g->send(w, member, epoch);
}

void members_setup(struct workload *w)
{
    w->items.level = ACK_QUORUM;
    topic_create(w, "members", 2, ACK_QUORUM, NULL);
}

void streams_members_setup(struct workload *w)
{
    static const struct kafka_api alter_configs = {44, 0, "1bs1sbsb", "ii", KAFKA_RETRY};
    enum { GROUP = 32, SET = 0 };

    w->items.level = ACK_QUORUM;
    topic_create(w, "streams-input", 2, ACK_QUORUM, NULL);
    SETUP(kafka_call(w->kafka, &alter_configs, NULL, GROUP, "streams", "streams.num.standby.replicas", SET,
                     "1", 0) == 0);
    SETUP(kafka_call(w->kafka, &alter_configs, NULL, GROUP, "streams", "streams.initial.rebalance.delay.ms",
                     SET, "0", 0) == 0);
}

/* A join that was sent twice could arrive again after the member has left, so it counts as unknown. */
static bool step(struct workload *w, const struct member_group *g)
{
    unsigned n = items_pick(&w->items), unanswered = kafka_unanswered(w->kafka);
    int error;

    if (n != 0 && sched_below(2) == 0) {
        items_begin_removal(&w->items, n);
        items_end_removal(&w->items, n, send_heartbeat(w, g, n, LEAVE_EPOCH) == 0 ? DONE : UNSURE);
    }
    error = send_heartbeat(w, g, items_begin(&w->items), JOIN_EPOCH);
    return items_end(&w->items, error == 0 && kafka_unanswered(w->kafka) == unanswered ? DONE : UNSURE);
}

static bool verify(struct workload *w, struct member_group *g)
{
    struct view group = {.items = &w->items, .name = "the group"};

    for (unsigned n = 1; n <= w->items.count; n++) {
        int error = send_heartbeat(w, g, n, UNUSED_EPOCH);

        if (error == FENCED_MEMBER_EPOCH)
            view_add(&group, n);
        else if (error != UNKNOWN_MEMBER_ID)
            return feature_pending("a heartbeat returns error %d", error);
        else if (!g->was_read && w->items.removal[n].sent_ns == 0 &&
                 sched_now_ns() - w->items.write[n].sent_ns > SESSION_MS * 1000000ull)
            items_begin_removal(&w->items, n);
    }
    g->was_read = true;
    return view_is_complete(&group);
}

bool members_step(struct workload *w)
{
    return step(w, &consumers);
}

bool members_verify(struct workload *w)
{
    return verify(w, &consumers);
}

bool streams_members_step(struct workload *w)
{
    return step(w, &streams);
}

bool streams_members_verify(struct workload *w)
{
    return verify(w, &streams);
}
