/* Groups of the consumer protocol under clients that join, leave, die, lose answers and change their
 * minds, while topics come, grow and go and the coordinator restarts from its store. */
#include <criterion/criterion.h>
#include <stdio.h>

#include "base/hash.h"
#include "tests/unit/kv/fixture.h"
#include "stream/group_consumer_heartbeat.h"
#include "stream/group_store.h"

enum { CLIENTS = 8, TOPICS = 4, SESSION_MS = 45000, REBALANCE_MS = 300000 };

struct client {
    bool runs, full; /* full: it says everything in its next heartbeat */
    char id[16];
    const char *instance;
    int32_t epoch;
    unsigned subscription;
    enum consumer_assignor assignor;
    struct tp_set told, owned; /* `owned` is what it consumes; it follows `told` in its own time */
};

static const struct {
    const char *name, *regex;
} subscriptions[] = {{NULL, "t.*"}, {"t0", ""}, {"t1", "t[23]"}};

static struct fixture f;
static struct groups gs;
static struct client clients[CLIENTS];
static struct group_topic topics[TOPICS];
static const char *const names[TOPICS] = {"t0", "t1", "t2", "t3"};
static uint64_t next_id, now_ms, chance;
static unsigned filler; /* further topics, behind the others, that no pattern matches */

static unsigned draw(unsigned n)
{
    chance = chance * 6364136223846793005u + 1442695040888963407u;
    return (unsigned)(chance >> 33) % n;
}

static bool find(void *arg, struct slice name, struct group_topic *ret)
{
    (void)arg;
    for (unsigned i = 0; i < TOPICS; i++)
        if (slice_eq(name, topics[i].name)) {
            *ret = topics[i];
            return true;
        }
    return false;
}

static struct slice after(void *arg, struct slice name)
{
    static char text[16];
    int64_t n = 0;

    (void)arg;
    for (unsigned i = 0; i < TOPICS; i++)
        if (slice_cmp(topics[i].name, name) > 0)
            return topics[i].name;
    if (name.data[0] == 'x')
        CHECK(slice_to_i64(slice_of(name.data + 1, name.len - 1), &n));
    snprintf(text, sizeof(text), "x%d", (int)n + 1);
    return n < filler ? slice_str(text) : SLICE_NONE;
}

static bool may_see(void *arg, struct slice name)
{
    (void)arg;
    (void)name;
    return true;
}

static struct group_topics world = {1, find, after, may_see, NULL};

static void make_topic(unsigned i, uint32_t partitions)
{
    static const uint8_t uuid[16];

    topics[i] = (struct group_topic){++next_id, uuid, slice_str(names[i]), partitions};
    world.version++;
}

static void begin(uint64_t seed)
{
    hash_seed((const uint8_t[16]){0});
    chance = seed;
    fixture_init(&f, NULL);
    f.c.db = KV_DB_INTERNAL;
    groups_init(&gs, NULL, 0);
    (void)group_add(&gs, S("g"));
    for (unsigned i = 0; i < TOPICS; i++)
        make_topic(i, 3);
}

static void stop(struct client *c)
{
    tp_set_fini(&c->told);
    tp_set_fini(&c->owned);
    *c = (struct client){0};
}

static void end(void)
{
    for (unsigned i = 0; i < CLIENTS; i++)
        stop(&clients[i]);
    groups_fini(&gs);
    fixture_fini(&f);
}

static struct group *group(void)
{
    struct group *g = group_load(&f.c, &gs, S("g"), now_ms);

    return g != NULL ? g : group_add(&gs, S("g"));
}

static void save(void)
{
    group_save(&f.c, group(), 1);
    fixture_commit(&f);
}

static void restart(void)
{
    groups_fini(&gs);
}

static void copy(struct tp_set *to, const struct tp_set *from)
{
    to->count = 0;
    for (uint32_t i = 0; i < from->count; i++)
        tp_set_push(to, from->keys[i]);
}

static struct client *start(unsigned i, unsigned subscription, const char *instance)
{
    struct client *c = &clients[i];

    stop(c);
    *c = (struct client){.runs = true, .full = true, .subscription = subscription, .instance = instance};
    snprintf(c->id, sizeof(c->id), "m%d", (int)++next_id);
    return c;
}

static struct consumer_response answer;

static enum group_error send_as(struct client *c, int32_t epoch, bool lost)
{
    struct slice name =
        subscriptions[c->subscription].name == NULL ? SLICE_NONE : S(subscriptions[c->subscription].name);
    struct consumer_heartbeat h = {
        .member_id = S(c->id),
        .epoch = epoch,
        .instance = c->instance == NULL ? SLICE_NONE : S(c->instance),
        .client_id = S("client"),
        .client_host = S("/host"),
        .rebalance_timeout_ms = c->full ? REBALANCE_MS : -1,
        .session_timeout_ms = SESSION_MS,
        .assignor = c->assignor,
        .topics = &world,
    };
    struct tp_set existing = {0};
    struct buf text = {0};
    enum group_error err;

    for (uint32_t i = 0; i < c->owned.count; i++)
        for (unsigned t = 0; t < TOPICS; t++)
            if (tp_topic(c->owned.keys[i]) == topics[t].id)
                tp_set_push(&existing, c->owned.keys[i]);
    /* Clients say what they own when they have done what they were told. */
    if (c->full || (c->owned.count == c->told.count && tp_set_common(&c->owned, &c->told) == c->told.count))
        h.owned = &existing;
    if (c->full) {
        h.names = consumer_names(&name, name.data != NULL, &text);
        h.regex = S(subscriptions[c->subscription].regex);
    }
    err = consumer_heartbeat(&gs, group(), &h, now_ms, &answer);
    c->full = lost || err != GROUP_OK;
    if (!c->full) {
        c->epoch = answer.epoch;
        if (answer.assignment != NULL)
            copy(&c->told, answer.assignment);
    }
    save();
    tp_set_fini(&existing);
    buf_fini(&text);
    return err;
}

static enum group_error beat(struct client *c)
{
    return send_as(c, c->epoch, false);
}

static void obey(struct client *c)
{
    copy(&c->owned, &c->told);
}

/* A client that has not got to it yet takes up no partition that it has since been told to leave. */
static void check_nobody_shares(void)
{
    for (unsigned i = 0; i < CLIENTS; i++)
        for (unsigned k = 0; k < i; k++)
            for (uint32_t p = 0; p < clients[i].owned.count; p++)
                for (unsigned t = 0; t < TOPICS; t++)
                    CHECK(tp_topic(clients[i].owned.keys[p]) != topics[t].id ||
                          !tp_set_has(&clients[k].owned, clients[i].owned.keys[p]));
}

static void beat_or_rejoin(struct client *c, bool lost)
{
    enum group_error err = send_as(c, c->epoch, lost);

    CHECK(err == GROUP_OK || err == GROUP_ERR_FENCED_EPOCH);
    if (err != GROUP_OK)
        c->owned.count = c->told.count = (uint32_t)(c->epoch = 0);
    /* It takes up new partitions at once, and is slow to give up others. */
    for (uint32_t i = 0; i < c->told.count; i++)
        tp_set_push(&c->owned, c->told.keys[i]);
    tp_set_sort(&c->owned);
}

static void settle(void)
{
    for (unsigned round = 0; round < 5; round++)
        for (unsigned i = 0; i < CLIENTS; i++)
            if (clients[i].runs) {
                beat_or_rejoin(&clients[i], false);
                check_nobody_shares();
                obey(&clients[i]);
            }
}

static void step(void)
{
    unsigned i = draw(CLIENTS), what = draw(100), t = draw(TOPICS);
    struct client *c = &clients[i];

    if (!c->runs) {
        c = start(i, draw(ARRAY_LEN(subscriptions)), NULL);
        c->assignor = draw(3);
        beat_or_rejoin(c, false);
    } else if (what < 55) {
        beat_or_rejoin(c, what < 8);
    } else if (what < 80) {
        obey(c);
    } else if (what < 85) {
        CHECK(send_as(c, CONSUMER_EPOCH_LEAVE, false) == GROUP_OK);
        stop(c);
    } else if (what < 89) {
        c->subscription = draw(ARRAY_LEN(subscriptions));
        c->full = true;
    } else if (what < 91) {
        topics[t].partitions++;
        world.version++;
    } else if (what < 93) {
        make_topic(t, 1 + draw(6));
    } else {
        restart();
    }
    check_nobody_shares();
}

Test(consumer_group, no_partition_ever_has_two_members_and_in_the_end_each_has_one)
{
    for (uint64_t seed = 1; seed <= 30; seed++) {
        uint32_t owned = 0, partitions = 0;

        begin(seed);
        for (unsigned i = 0; i < 400; i++)
            step();
        if (!clients[0].runs)
            (void)start(0, 0, NULL);
        clients[0].subscription = 0;
        clients[0].full = true;
        settle();
        for (unsigned i = 0; i < CLIENTS; i++)
            owned += clients[i].owned.count;
        for (unsigned t = 0; t < TOPICS; t++)
            partitions += topics[t].partitions;
        cr_assert_eq(owned, partitions, "seed %d", (int)seed);
        cr_assert_str_eq(consumers_state_name(group()), "Stable");
        end();
    }
}

Test(consumer_group, who_keeps_partitions_too_long_or_falls_silent_is_out)
{
    struct client *a, *b;

    begin(1);
    a = start(0, 0, NULL);
    settle();
    b = start(1, 0, NULL);
    cr_assert_eq(beat(b), GROUP_OK);
    cr_assert(answer.waiting && b->told.count == 0);
    for (uint64_t until = now_ms + REBALANCE_MS; now_ms < until; now_ms += 5000) {
        group_tick(&gs, group(), now_ms);
        cr_assert(beat(a) == GROUP_OK && beat(b) == GROUP_OK);
        cr_assert(a->told.count == 6 && b->told.count == 0 && a->epoch < b->epoch);
    }
    cr_assert_eq(group_deadline(group()), now_ms);
    group_tick(&gs, group(), now_ms);
    cr_assert_eq(beat(a), GROUP_ERR_UNKNOWN_MEMBER);
    cr_assert(beat(b) == GROUP_OK && b->told.count == 12);
    group_tick(&gs, group(), now_ms + SESSION_MS);
    save();
    restart();
    cr_assert_str_eq(consumers_state_name(group()), "Empty");
    end();
}

Test(consumer_group, a_static_member_finds_its_partitions_waiting)
{
    struct tp_set had = {0};
    struct client *a;
    int32_t epoch;

    begin(1);
    a = start(0, 0, "one");
    (void)start(1, 0, NULL);
    settle();
    copy(&had, &a->owned);
    epoch = group()->generation;
    cr_assert_eq(beat(start(2, 0, "one")), GROUP_ERR_UNRELEASED_INSTANCE);
    cr_assert_eq(send_as(a, CONSUMER_EPOCH_LEAVE_STATIC, false), GROUP_OK);
    restart();
    cr_assert(beat(&clients[1]) == GROUP_OK && clients[1].told.count == 6);
    cr_assert_eq(beat(&clients[2]), GROUP_OK);
    cr_assert(had.count == 6 && tp_set_common(&had, &clients[2].told) == 6);
    restart();
    cr_assert(group()->generation == epoch && group()->member_count == 2);
    cr_assert_eq(send_as(a, epoch, false), GROUP_ERR_FENCED_INSTANCE);
    tp_set_fini(&had);
    end();
}

Test(consumer_group, a_search_through_many_topics_takes_several_heartbeats)
{
    struct client *a;
    unsigned beats = 0;

    begin(1);
    filler = 10000;
    a = start(0, 0, NULL);
    do
        cr_assert_eq(beat(a), GROUP_OK);
    while (++beats < 100 && answer.searching);
    cr_assert(beats > 3 && beats < 100 && a->told.count == 12);
    obey(a);
    restart(); /* what was matched stands while the search runs again */
    cr_assert(beat(a) == GROUP_OK && answer.searching && a->told.count == 12);
    end();
}
