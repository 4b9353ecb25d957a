/* Answers that tell Redis 7.2 from a server that is merely like it: exact words, which of several faults is
 * told, how numbers are written. resp/side_by_side of the compatibility tests finds them. */
#include <criterion/criterion.h>
#include <stdio.h>

#include "rig.h"

struct saying {
    const char *command, *answer;
};

static void check(const struct saying *sayings, size_t count)
{
    struct rig r;
    char line[256];

    rig_init(&r);
    rig_start(&r);
    for (size_t i = 0; i < count; i++) {
        snprintf(line, sizeof(line), "%s\r\n", sayings[i].command);
        rig_say(&r, line);
        snprintf(line, sizeof(line), "%s\r\n", sayings[i].answer);
        cr_expect_str_eq(rig_hear(&r, 10000), line, "%s", sayings[i].command);
    }
    rig_stop(&r);
}

#define CHECK_SAYINGS(...)                                                                                   \
    check((const struct saying[]){__VA_ARGS__},                                                              \
          sizeof((const struct saying[]){__VA_ARGS__}) / sizeof(struct saying))

Test(answers, a_timeout_without_end_is_out_of_range_and_told_last)
{
    CHECK_SAYINGS({"BLPOP l 1e400", "-ERR timeout is out of range"},
                  {"BLPOP l inf", "-ERR timeout is out of range"},
                  {"BLPOP l x", "-ERR timeout is not a float or out of range"},
                  {"BLPOP l -inf", "-ERR timeout is negative"},
                  {"BLMPOP x 0 l LEFT", "-ERR numkeys should be greater than 0"},
                  {"BZMPOP x 1 z MIN COUNT 0", "-ERR count should be greater than 0"},
                  {"BZMPOP x 1 z MIN", "-ERR timeout is not a float or out of range"},
                  {"WAITAOF 0 x 0", "-ERR value is out of range, must be positive"});
}

Test(answers, a_cursor_is_read_as_strtoul_does)
{
    CHECK_SAYINGS({"SADD u a", ":1"}, {"SSCAN u +0", "*2\r\n$1\r\n0\r\n*1\r\n$1\r\na"},
                  {"SSCAN u -0", "*2\r\n$1\r\n0\r\n*1\r\n$1\r\na"},
                  {"SSCAN u \"\"", "*2\r\n$1\r\n0\r\n*1\r\n$1\r\na"},
                  {"SSCAN u \" 0\"", "-ERR invalid cursor"}, {"SSCAN u 0x", "-ERR invalid cursor"},
                  {"SSCAN u 18446744073709551616", "-ERR invalid cursor"});
}

Test(answers, the_type_of_the_key_counts_before_a_time_to_live)
{
    CHECK_SAYINGS({"SADD u a", ":1"},
                  {"GETEX u EX x", "-WRONGTYPE Operation against a key holding the wrong kind of value"},
                  {"SET s 1", "+OK"}, {"GETEX s EX x", "-ERR value is not an integer or out of range"},
                  {"GETEX none EX x", "$-1"});
}

Test(answers, numbers_beyond_their_range_are_told_so)
{
    CHECK_SAYINGS(
        {"WAIT 0 9223372036854775807", "-ERR timeout is out of range"},
        {"COPY a b DB 4294967296",
         "-ERR value is out of range, value must between -2147483648 and 2147483647"},
        {"SELECT 4294967296", "-ERR value is out of range, value must between -2147483648 and 2147483647"},
        {"SELECT 16", "-ERR DB index is out of range"},
        {"SWAPDB 0 4294967296", "-ERR invalid second DB index"},
        {"WAITAOF 2 0 0", "-ERR value is out of range, value must between 0 and 1"});
}

Test(answers, a_word_that_is_wrong_is_told_as_it_came)
{
    CHECK_SAYINGS(
        {"PUBSUB ShardChannels a b",
         "-ERR unknown subcommand or wrong number of arguments for 'ShardChannels'. Try PUBSUB HELP."},
        {"CLIENT SETINFO Lib-Ver \"a b\"",
         "-ERR Lib-Ver cannot contain spaces, newlines or special characters."});
}

Test(answers, keys_that_are_not_counted_are_no_keys)
{
    CHECK_SAYINGS({"COMMAND GETKEYS ZUNIONSTORE to x a", "-ERR Invalid arguments specified for command"},
                  {"COMMAND GETKEYS ZUNIONSTORE to 1 a", "*2\r\n$2\r\nto\r\n$1\r\na"});
}

Test(answers, what_is_no_sha_is_no_script_whatever_its_keys_are)
{
    CHECK_SAYINGS(
        {"EVALSHA x -1", "-NOSCRIPT No matching script. Please use EVAL."},
        {"EVALSHA e0e1f9fabfc9d4800c877a703b823ac0578ff8db -1", "-ERR Number of keys can't be negative"});
}

Test(answers, a_number_to_sort_by_ends_at_a_zero_byte)
{
    CHECK_SAYINGS({"RPUSH l 2 \"1\\x00z\"", ":2"}, {"SORT l LIMIT 1 1", "*1\r\n$1\r\n2"});
}

Test(answers, a_transaction_cannot_subscribe_to_a_shard_channel)
{
    CHECK_SAYINGS({"MULTI", "+OK"}, {"SSUBSCRIBE c", "+QUEUED"},
                  {"EXEC", "*1\r\n-ERR SSUBSCRIBE isn't allowed for a DENY BLOCKING client"});
}

Test(answers, a_limit_of_minus_one_means_nothing_to_a_range_of_places)
{
    CHECK_SAYINGS({"ZADD z 1 a 2 b", ":2"}, {"ZRANGE z 0 -1 LIMIT 1 -1", "*2\r\n$1\r\na\r\n$1\r\nb"},
                  {"ZRANGE z 0 1 BYSCORE LIMIT 1 -1", "*0"});
}

Test(answers, a_stored_union_has_no_negative_zero)
{
    CHECK_SAYINGS({"ZADD z 0 a", ":1"}, {"ZUNION 1 z WEIGHTS -1 WITHSCORES", "*2\r\n$1\r\na\r\n$2\r\n-0"},
                  {"ZUNIONSTORE to 1 z WEIGHTS -1", ":1"}, {"ZSCORE to a", "$1\r\n0"});
}

Test(answers, a_group_before_the_first_entry_lags_behind_all)
{
    CHECK_SAYINGS({"XADD x 1-1 a 1", "$3\r\n1-1"}, {"XGROUP CREATE x g 0-1 ENTRIESREAD 1", "+OK"},
                  {"XINFO GROUPS x", "*1\r\n*12\r\n$4\r\nname\r\n$1\r\ng\r\n$9\r\nconsumers\r\n:0\r\n$"
                                     "7\r\npending\r\n:0\r\n$17\r\nlast-delivered-id\r\n$3\r\n0-1\r\n"
                                     "$12\r\nentries-read\r\n:1\r\n$3\r\nlag\r\n:1"});
}

Test(answers, no_group_lags_behind_an_empty_stream)
{
    CHECK_SAYINGS({"XADD x 1-1 a 1", "$3\r\n1-1"}, {"XGROUP CREATE x g 9", "+OK"}, {"XDEL x 1-1", ":1"},
                  {"XINFO GROUPS x", "*1\r\n*12\r\n$4\r\nname\r\n$1\r\ng\r\n$9\r\nconsumers\r\n:0\r\n$"
                                     "7\r\npending\r\n:0\r\n$17\r\nlast-delivered-id\r\n$3\r\n9-0\r\n"
                                     "$12\r\nentries-read\r\n$-1\r\n$3\r\nlag\r\n:0"});
}

Test(answers, scripts_see_the_replies_of_resp3)
{
    CHECK_SAYINGS({"EVAL \"return {big_number='12\\\\r\\\\n3'}\" 0", "$5\r\n12  3"},
                  {"DEBUG SET-DISABLE-DENY-SCRIPTS 1", "+OK"},
                  {"EVAL \"redis.setresp(3) return redis.call('debug', 'protocol', 'bignum')\" 0",
                   "$37\r\n1234567999999999999999999999999999999"},
                  {"EVAL \"redis.setresp(3) return redis.call('debug', 'protocol', 'attrib')\" 0",
                   "$39\r\nSome real reply following the attribute"},
                  {"EVAL \"local a = redis.call('time') redis.call('debug', 'sleep', '0.002') local b = "
                   "redis.call('time') "
                   "return a[2] == b[2]\" 0",
                   ":1"},
                  {"DEBUG SET-DISABLE-DENY-SCRIPTS 0", "+OK"},
                  {"EVAL \"return redis.pcall('debug', 'protocol', 'null').err\" 0",
                   "$49\r\nERR This Redis command is not allowed from script"});
}
