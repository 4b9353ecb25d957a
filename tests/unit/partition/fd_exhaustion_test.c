/* A process without a file descriptor left, for a while. */
#include <criterion/criterion.h>
#include <sys/resource.h>
#include <unistd.h>

#include "base/err.h"
#include "rig.h"

static void allow_files(rlim_t n)
{
    struct rlimit r;

    cr_assert_eq(getrlimit(RLIMIT_NOFILE, &r), 0);
    r.rlim_cur = n;
    cr_assert_eq(setrlimit(RLIMIT_NOFILE, &r), 0);
}

/* Its memory has to be built again from the log, which needs files. */
Test(partition_files, a_partition_is_rebuilt_when_there_are_files_again, .timeout = 60)
{
    struct partition *p;
    struct rig r;

    rig_init(&r, 1);
    r.so.failpoint = "append:3:enospc";
    rig_open(&r);
    p = partitions_get(r.ps, 0);
    cr_assert_eq(rig_set(&r, "k", "1"), 0);
    cr_assert_eq(rig_set(&r, "k", "2"), 0);
    allow_files(3);
    cr_assert_eq(rig_set(&r, "k", "3"), ERR_NOSPACE);
    usleep(300000);
    cr_assert_eq(partition_state(p), PARTITION_RECOVERING);
    allow_files(1000);
    while (partition_state(p) == PARTITION_RECOVERING)
        usleep(1000);
    cr_assert_eq(partition_state(p), PARTITION_OPEN);
    cr_assert_str_eq(rig_get(&r, "k"), "2");
    rig_close(&r);
    rig_fini(&r);
}
