/* A replica that is elected among the last known ones pulls what the others have more of. */
#include <criterion/criterion.h>
#include <pthread.h>
#include <stdio.h>

#include "base/err.h"
#include "base/mem.h"
#include "cluster/topology/partition.h"
#include "topic_queue_fixture.h"
#include "fakes.h"
#include "log/topic_compaction.h"
#include "queue/queue.h"

static void elect_last_known(uint32_t chosen)
{
    struct topo_partition_change c;
    struct buf b = {0};

    cr_assert_eq(sim_leader(&s, 0), 0);
    sim_isolate(&s, chosen, false);
    pthread_mutex_lock(&s.mutex);
    topo_change_of(&c, topo_partition_at(&s.state.v, 0));
    pthread_mutex_unlock(&s.mutex);
    c.unclean = true;
    c.accepts_loss =
        !topo_node_alive(topo_node_find(&s.state.v, chosen % 3 + 1)); /* then no recovery quorum is alive */
    c.leader = chosen;
    c.insync = c.eligible = (struct topo_replica_set){0};
    topo_set_add(&c.insync, chosen);
    c.last_known = c.replicas;
    topo_cmd_partition_change(&b, 0, &c, 1);
    cr_assert_eq(sim_apply(&s, &b), 0);
}

static void elect_uncleanly(uint32_t chosen, uint32_t leader, uint32_t third)
{
    sim_fence(&s, leader, false);
    sim_fence(&s, third, false);
    elect_last_known(chosen);
}

/* Rule 19: nobody may lead by what the sets say, and a word of the controller makes it one that lacks records of a data log. */
Test(pull, who_is_elected_after_a_power_cut_pulls_what_others_have_more_of)
{
    uint32_t leader, third, chosen;
    struct log *l, *cut;

    sim_init(&s, 3, 1);
    sim_begin(&s, 3);
    create_topic("t", 1, NULL);
    create_topic("u", 1, NULL);
    leader = sim_leader(&s, 0);
    chosen = leader % 3 + 1;
    third = chosen % 3 + 1;
    l = open_topic(leader, "t", 0);
    append(l, 5, 10);
    cr_assert(SIM_WAIT(same_ends("t", 0, leader, 5)));
    sim_isolate(&s, chosen, true);
    cut = open_topic(leader, "u", 0);
    append_batch(cut, 10, 1);
    cr_assert(SIM_WAIT(log_hw(cut) == 10));
    cr_assert_eq(log_advance_start(cut, 5), 0);
    log_close(cut);
    append(l, 2, 10);
    append(l, 1, LONG);
    append(l, 2, 10);
    cr_assert(SIM_WAIT(log_hw(l) == 10));
    log_close(l);
    cr_assert(SIM_WAIT(!sim_is_insync(&s, 0, chosen)));
    elect_uncleanly(chosen, leader, third);
    cr_assert(SIM_WAIT(partition_role(sim_partition(&s, chosen, 0)) == PARTITION_LEADER));
    l = open_topic(chosen, "t", 0);
    cr_assert_eq(log_end(l), 10);
    log_close(l);
    l = open_topic(chosen, "u", 0);
    cr_assert_eq(log_end(l), 10, "it begins within a batch");
    log_close(l);
    sim_activate(&s, leader);
    sim_activate(&s, third);
    cr_assert(SIM_WAIT(sim_insync(&s, 0) == 3));
    sim_end(&s);
}

/* Or deleted records would be back, and answered offsets be given again. */
Test(pull, the_end_of_a_topic_that_was_trimmed_empty_is_pulled)
{
    struct log *l;

    sim_init(&s, 3, 1);
    s.lag_max_ms = 60000;
    sim_begin(&s, 3);
    create_topic("t", 1, NULL);
    l = open_topic(1, "t", 0);
    append(l, 2, 10);
    cr_assert(SIM_WAIT(log_hw(l) == 2));
    sim_stop(&s, 2);
    sim_fence(&s, 2, false);
    append(l, 5, 10);
    cr_assert(SIM_WAIT(log_hw(l) == 7));
    log_close(l);
    for (uint32_t node = 1; node <= 3; node += 2) {
        l = open_topic(node, "t", 0);
        cr_assert_eq(log_advance_start(l, 7), 0);
        log_close(l);
        sim_stop(&s, node);
    }
    sim_isolate(&s, 2, true);
    for (uint32_t node = 1; node <= 3; node++)
        sim_start(&s, node);
    elect_uncleanly(2, 1, 3);
    cr_assert(SIM_WAIT(partition_role(sim_partition(&s, 2, 0)) == PARTITION_LEADER));
    l = open_topic(2, "t", 0);
    cr_assert_eq(log_start(l), 7);
    cr_assert_eq(log_end(l), 7);
    log_close(l);
    sim_end(&s);
}

/* Node 2 has 2 records of a queue and a tail of its own. Node 1 has 300, and a checkpoint. */
static struct log *outrun_queue(int tail, uint64_t *ret_id)
{
    struct log *l;

    sim_init(&s, 2, 1);
    s.lag_max_ms = 60000;
    s.segment_bytes = 64 << 10;
    sim_begin(&s, 2);
    *ret_id = declare_queue("q");
    sim_fence(&s, 1, false);
    cr_assert(SIM_WAIT(partition_role(sim_partition(&s, 2, 0)) == PARTITION_LEADER));
    sim_activate(&s, 1);
    l = open_queue(2, *ret_id);
    append(l, 2, 10);
    cr_assert(SIM_WAIT(queue_is(1, *ret_id, 0, 2, -1) && sim_insync(&s, 0) == 2));
    sim_isolate(&s, 2, true);
    append(l, tail, 10);
    log_close(l);
    sim_fence(&s, 2, false);
    cr_assert(SIM_WAIT(partition_role(sim_partition(&s, 1, 0)) == PARTITION_LEADER));
    l = open_queue(1, *ret_id);
    append(l, 298, 1000);
    cr_assert(SIM_WAIT(log_hw(l) == 300));
    write_checkpoint(1, *ret_id, 300);
    return l;
}

static void pulls_queue(struct log *there, uint64_t id, int64_t end, int64_t covered)
{
    struct log *l;

    log_close(there);
    sim_fence(&s, 1, false);
    cr_assert(SIM_WAIT(partition_role(sim_partition(&s, 1, 0)) == PARTITION_FOLLOWER));
    sim_stop(&s, 2);
    sim_start(&s, 2);
    sim_activate(&s, 2);
    elect_last_known(2);
    for (int i = 0; i < 3; i++) /* a refusal takes the pull's patience */
        (void)SIM_WAIT(partition_role(sim_partition(&s, 2, 0)) == PARTITION_LEADER);
    cr_assert_eq(partition_role(sim_partition(&s, 2, 0)), PARTITION_LEADER);
    l = open_queue(2, id);
    cr_assert_eq(log_end(l), end);
    cr_assert_eq(queue_checkpoint_covers(s.node[2].dir, 0, id), covered);
    log_close(l);
    sim_end(&s);
}

static void pulls_trimmed_queue(int tail, int64_t start)
{
    uint64_t id;
    struct log *l = outrun_queue(tail, &id);

    cr_assert_eq(log_advance_start(l, start), 0);
    pulls_queue(l, id, 300, 300);
}

Test(pull, a_pulled_queue_may_start_beyond_the_own_end)
{
    pulls_trimmed_queue(0, 5);
    pulls_trimmed_queue(0, 300);
}

Test(pull, a_pulled_queue_may_part_at_its_start)
{
    pulls_trimmed_queue(9, 2);
}

Test(pull, a_pulled_queue_brings_the_checkpoint_for_its_holes)
{
    struct log_segment_info segs[3];
    uint64_t id;
    struct log *l = outrun_queue(0, &id);

    cr_assert_geq(log_segments(l, segs, 3), 3);
    cr_assert_eq(log_drop_segment(l, segs[1].base), 0);
    pulls_queue(l, id, 300, 300);
}

static void refuse(void *bus, const struct bus_peer *from, struct bus_request *req, struct slice payload)
{
    (void)from;
    (void)payload;
    bus_reply(bus, req, ERR_NOT_LEADER, SLICE_NONE);
}

/* tier: slow */
Test(pull, a_queue_stays_as_it_is_when_an_older_peer_refuses_its_checkpoint)
{
    uint64_t id;
    struct log *l = outrun_queue(0, &id);

    cr_assert_eq(log_advance_start(l, 5), 0);
    bus_handle(s.node[1].bus, BUS_SNAPSHOT_OPEN, refuse, s.node[1].bus);
    pulls_queue(l, id, 2, -1);
}

static void append_keyed(struct log *l, const char *key, struct slice value)
{
    struct batch_builder b = {0};
    int64_t base;

    batch_begin(&b, 1000);
    batch_add(&b, 1000, slice_str(key), value);
    cr_assert_eq(log_append(l, &b, &base), 0);
    batch_builder_fini(&b);
}

static bool has_purged(uint32_t node, struct log_clean_rules *rules)
{
    struct log *l = open_topic(node, "t", 0);
    struct log_clean_result done;
    bool purged;

    rules->now_ms++;
    cr_assert_eq(log_clean(l, rules, &done), 0);
    purged = log_purges(l) != 0;
    log_close(l);
    return purged;
}

static int records_in(struct log *l)
{
    struct batch_header h;
    struct log_cursor c;
    struct slice batch;
    int n = 0;

    log_cursor_init(&c, l, 0, 4096);
    while (log_cursor_next(&c, &h, &batch) == 1)
        n += h.record_count;
    log_cursor_fini(&c);
    return n;
}

/* Within the first record's value, which is all zeros. */
static void set_byte(uint32_t node, int byte)
{
    char *path = mem_printf("%s/p-0000/topic/t-0/%020d.log", s.node[node].dir, 0);
    FILE *f = fopen(path, "r+");

    cr_assert(f != NULL && fseek(f, 1000, SEEK_SET) == 0 && fputc(byte, f) == byte && fclose(f) == 0);
    mem_free(path);
}

/* A follower that loads producer state would find the byte that set_byte changes, and go offline. */
static bool followers_load_state = true;

void __real_stream_follow(struct stream_table *t, const struct stream_place *place);
void __wrap_stream_follow(struct stream_table *t, const struct stream_place *place);

void __wrap_stream_follow(struct stream_table *t, const struct stream_place *place)
{
    if (followers_load_state)
        __real_stream_follow(t, place);
}

Test(pull, who_pulls_a_log_with_a_purged_tombstone_keeps_no_deleted_key)
{
    struct log_clean_rules rules = {.now_ms = 1000,
                                    .max_lag_ms = INT64_MAX,
                                    .segment_ms = 1,
                                    .segment_bytes = 1u << 20,
                                    .memory_bytes = 1u << 20};
    uint32_t leader, third, chosen;
    struct log *l;

    followers_load_state = false;
    sim_init(&s, 3, 1);
    sim_begin(&s, 3);
    create_topic("t", 1, NULL);
    leader = sim_leader(&s, 0);
    chosen = leader % 3 + 1;
    third = chosen % 3 + 1;
    l = open_topic(leader, "t", 0);
    append(l, 1, 2u << 20); /* a read by itself: the purge comes when the new copy is not empty any more */
    append_keyed(l, "gone", SLICE_LIT("1"));
    cr_assert(SIM_WAIT(same_ends("t", 0, leader, 2)));
    sim_isolate(&s, chosen, true);
    append_keyed(l, "gone", SLICE_NONE);
    append_keyed(l, "last", SLICE_LIT("1"));
    cr_assert(SIM_WAIT(log_hw(l) == 4));
    log_close(l);
    cr_assert(SIM_WAIT(!sim_is_insync(&s, 0, chosen)));
    cr_assert(SIM_WAIT(has_purged(leader, &rules)));
    cr_assert(SIM_WAIT(has_purged(third, &rules)));
    set_byte(leader, 1); /* for a while, nobody can give it back what it has cut */
    set_byte(third, 1);
    elect_uncleanly(chosen, leader, third);
    l = open_topic(chosen, "t", 0);
    cr_assert(SIM_WAIT(log_end(l) == 0));
    for (int i = 0; i < 300; i++)
        sim_nap();
    set_byte(leader, 0);
    set_byte(third, 0);
    cr_assert(SIM_WAIT(partition_role(sim_partition(&s, chosen, 0)) == PARTITION_LEADER));
    cr_assert_eq(log_end(l), 4);
    cr_assert_eq(records_in(l), 2);
    log_close(l);
    sim_end(&s);
}
