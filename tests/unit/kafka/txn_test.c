/* How a transaction ends, step by step: the test moves the high watermarks. */
#include <criterion/criterion.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/err.h"
#include "cluster_rig.h"

#define SOON(condition)                                                                                      \
    for (uint64_t until = clock_mono_us() + 60000000; !(condition); usleep(2000))                            \
    cr_assert_lt(clock_mono_us(), until, #condition)

static const char *id;
static int64_t producer, data_end;
static int32_t led;
static struct log *data, *main_log;
static uint32_t home;

static void ask_as_producer(int key)
{
    request(key, 1);
    kout_str(&o, "TransactionalId", id);
    kout_i64(&o, "ProducerId", producer);
    kout_i16(&o, "ProducerEpoch", 0);
}

static int16_t add(void)
{
    ask_as_producer(KAFKA_API_ADD_PARTITIONS_TO_TXN);
    kout_array(&o, "Topics");
    kout_item(&o);
    kout_str(&o, "Name", "t");
    kout_list(&o, "Partitions");
    kout_elem_i32(&o, led);
    kout_list_end(&o);
    kout_array_end(&o);
    exchange(KAFKA_API_ADD_PARTITIONS_TO_TXN, 1);
    return (int16_t)be16_get(c.frame.data + c.frame.len - 2);
}

/* A commit is asked for, and its decision is in the log and not committed. */
static void begin(void)
{
    int64_t end;

    cluster_begin();
    data = create_replicated("t", &led);
    id = group_led(1);
    home = placement_of_group(slice_str(id), PARTITIONS);
    request(KAFKA_API_INIT_PRODUCER_ID, 1);
    kout_str(&o, "TransactionalId", id);
    kout_i32(&o, "TransactionTimeoutMs", 600000);
    kout_i64(&o, "ProducerId", -1);
    kout_i16(&o, "ProducerEpoch", -1);
    kout_bool(&o, "Enable2Pc", false);
    kout_bool(&o, "KeepPreparedTxn", false);
    exchange(KAFKA_API_INIT_PRODUCER_ID, 1);
    cr_assert_eq(kin_i16(&c.in, "ErrorCode", 0), 0);
    producer = kin_i64(&c.in, "ProducerId", 0);
    cr_assert_eq(add(), 0);
    main_log = partition_main_log(partitions_get(n.partitions, home));
    end = log_end(main_log);
    log_set_replicated(main_log, true, end);
    ask_as_producer(KAFKA_API_END_TXN);
    kout_bool(&o, "Committed", true);
    kout_end(&o);
    data_end = log_end(data);
    client_send(&c, &out);
    SOON(log_end(main_log) > end);
}

TestSuite(txn, .init = begin, .fini = cluster_end);

static int16_t ended(void)
{
    client_read(&c, KAFKA_API_END_TXN, 1);
    return kin_i16(&c.in, "ErrorCode", 0);
}

Test(txn, markers_wait_for_the_decision_and_completion_for_the_markers)
{
    int64_t decided = log_end(main_log);

    cr_assert_not(answered(100));
    cr_assert_eq(log_end(data), data_end);
    log_set_hw(main_log, decided);
    SOON(log_end(data) == data_end + 1);
    cr_assert_not(answered(100));
    cr_assert_eq(log_end(main_log), decided);
    log_set_hw(data, log_end(data));
    cr_assert_eq(ended(), 0);
    cr_assert_gt(log_end(main_log), decided);
}

Test(txn, the_next_coordinator_goes_on_unasked_with_a_decision_that_it_finds)
{
    static const uint32_t all[] = {1, 2, 3};
    int64_t decided = log_end(main_log);

    change(home, 2, all, 3);
    play(home, PARTITION_FOLLOWER);
    log_fail_commits(main_log, ERR_NOT_LEADER);
    cr_assert_eq(ended(), KAFKA_ERR_COORDINATOR_NOT_AVAILABLE);
    cr_assert_eq(log_end(data), data_end);
    log_set_replicated(main_log, false, decided);
    change(home, 1, all, 3);
    lead_again(home);
    SOON(log_end(data) == data_end + 1);
    cr_assert_eq(add(), KAFKA_ERR_CONCURRENT_TRANSACTIONS);
    log_set_hw(data, log_end(data));
    SOON(add() == 0);
    cr_assert_eq(log_end(data), data_end + 1);
}
