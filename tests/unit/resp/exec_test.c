/* What the executor promises to commands that run within another one. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/fileio.h"
#include "log/log.h"
#include "protocols/resp/exec.h"
#include "rig.h"

enum { PARTITIONS = 8 };

/* A key of a partition, or of none of the two. */
static struct slice key_in(char *room, uint32_t partition, bool there)
{
    for (unsigned i = 0;; i++) {
        struct slice key = slice_of(room, (size_t)sprintf(room, "key:%u", i));

        if ((placement_of_key(key, PARTITIONS) == partition) == there)
            return key;
    }
}

Test(exec, a_key_that_was_not_named_in_advance_is_an_error)
{
    char dir[] = "/tmp/gomsg-resp-XXXXXX", a[20], b[20];
    struct log_store_options lo = {.data_dir = mkdtemp(dir)};
    struct partitions_options po = {.count = PARTITIONS, .data_dir = dir};
    struct resp_front front = {0};
    struct resp_worker worker = {.front = &front};
    struct session session = {0};
    struct partition_guard guards[2] = {{0}};
    struct buf out = {0};
    struct slice argv[3] = {SLICE_LIT("DEL"), key_in(a, 5, true), key_in(b, 5, false)};
    struct exec x = {.s = &session,
                     .w = &worker,
                     .argv = argv,
                     .r = {&out, 2},
                     .guards = guards,
                     .guards_count = 1,
                     .in_exec = true};

    cr_assert_eq(workers_new(&(struct workers_options){.count = 1}, &po.workers), 0);
    cr_assert_eq(log_store_open(&lo, po.workers, &po.store), 0);
    cr_assert_eq(partitions_new(&po, &front.o.partitions), 0);
    command_table_init();
    x.cmd = command_find(argv[0]);
    guards[0].p = partitions_get(front.o.partitions, 5);

    x.argc = 2;
    cr_assert(exec_holds_keys(&x));
    cr_assert_eq(exec_kv(&x, argv[1]), &guards[0].kv);
    x.argc = 3;
    cr_assert_not(exec_holds_keys(&x));
    cr_assert_eq(memcmp(out.data, "-ERR the key 'key:", 18), 0);
    x.guards_count = 0;
    x.argc = 2;
    cr_assert_not(exec_holds_keys(&x));
    x.cmd = command_find(SLICE_LIT("PING"));
    cr_assert(exec_holds_keys(&x));
    x.cmd = command_find(SLICE_LIT("SORT")); /* BY and GET lead anywhere */
    x.guards_count = 1;
    cr_assert_not(exec_holds_keys(&x));

    buf_fini(&out);
    partitions_free(front.o.partitions);
    log_store_close(po.store);
    workers_free(po.workers);
    file_remove_tree(dir);
}

Test(exec, an_unwanted_reply_is_left_out_however_long_it_is)
{
    struct rig r;

    rig_init(&r);
    rig_start(&r);
    rig_say(&r, "SETRANGE k 200000 x\r\n");
    cr_assert_str_eq(rig_hear(&r, 10000), ":200001\r\n");
    rig_say(&r, "CLIENT REPLY SKIP\r\nGET k\r\nPING\r\n");
    cr_assert_str_eq(rig_hear(&r, 10000), "+PONG\r\n");
    rig_say(&r, "CLIENT REPLY OFF\r\nGET k\r\nMGET k k\r\nCLIENT REPLY ON\r\n");
    cr_assert_str_eq(rig_hear(&r, 10000), "+OK\r\n");
    rig_stop(&r);
}

/* With eight partitions a, b and c lie in three. Inline commands would run one by one. */
static const char msets[] = "*5\r\n$4\r\nMSET\r\n$1\r\na\r\n$1\r\n1\r\n$1\r\nb\r\n$1\r\n1\r\n"
                            "*4\r\n$4\r\nMSET\r\n$1\r\na\r\n$1\r\n9\r\n$1\r\nb\r\n"
                            "*5\r\n$4\r\nMSET\r\n$1\r\nc\r\n$1\r\n2\r\n$1\r\na\r\n$1\r\n2\r\n";

Test(exec, msets_of_a_pipeline_are_one_batch_a_partition)
{
    struct partitions *ps;
    struct rig r;

    rig_init(&r);
    r.po.count = PARTITIONS;
    rig_start(&r);
    ps = r.front->o.partitions;
    rig_say(&r, msets);
    cr_assert_str_eq(rig_hear(&r, 10000),
                     "+OK\r\n-ERR wrong number of arguments for 'mset' command\r\n+OK\r\n");
    rig_say(&r, "MGET a b c\r\n");
    cr_assert_str_eq(rig_hear(&r, 10000), "*3\r\n$1\r\n2\r\n$1\r\n1\r\n$1\r\n2\r\n");
    /* two effects, and the participants once */
    cr_assert_eq(
        log_end(partition_main_log(partitions_get(ps, placement_of_key(SLICE_LIT("a"), PARTITIONS)))), 3);
    rig_stop(&r);
}

Test(exec, msets_of_a_pipeline_may_all_be_for_one_partition)
{
    struct rig r;

    rig_init(&r);
    r.po.count = 1;
    rig_start(&r);
    rig_say(&r, msets);
    cr_assert_str_eq(rig_hear(&r, 10000),
                     "+OK\r\n-ERR wrong number of arguments for 'mset' command\r\n+OK\r\n");
    rig_say(&r, "MGET a b c\r\n");
    cr_assert_str_eq(rig_hear(&r, 10000), "*3\r\n$1\r\n2\r\n$1\r\n1\r\n$1\r\n2\r\n");
    rig_stop(&r);
}

Test(exec, msets_that_the_disk_refuses_are_all_told_so)
{
    const char *said;
    struct rig r;

    rig_init(&r);
    r.po.count = PARTITIONS;
    r.lo.failpoint = "append:2:enospc";
    rig_start(&r);
    rig_say(&r, msets);
    said = rig_hear(&r, 10000);
    for (int i = 0; i < 3; i++, said = strchr(said, '\n') + 1)
        cr_assert_eq(*said, '-', "%s", said);
    do {
        rig_say(&r, "EXISTS a b c\r\n");
        said = rig_hear(&r, 10000);
    } while (*said == '-'); /* memory is being rebuilt */
    cr_assert_str_eq(said, ":0\r\n");
    rig_stop(&r);
}
