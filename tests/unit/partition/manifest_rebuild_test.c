/* Partitions whose ledger is gone, and with it what their logs were synced up to. */
#include <criterion/criterion.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/fileio.h"
#include "rig.h"

/* Two commands over all three; behind each, partition 0 goes on by itself. */
static void set_and_go_on(struct rig *r, int out)
{
    (void)out;
    CHECK(rig_set_all(r, 3, "first") == 0);
    CHECK(log_store_sync(r->store) == 0);
    CHECK(rig_set(r, rig_key_in(r, 0), "alone") == 0);
    CHECK(rig_set_all(r, 3, "second") == 0);
    CHECK(rig_set(r, rig_key_in(r, 0), "behind it") == 0);
}

static void shorten(const struct rig *r, uint32_t partition, off_t by)
{
    char path[256];
    struct stat st;

    snprintf(path, sizeof(path), "%s/p-%04u/main/%020d.log", r->dir, partition, 0);
    cr_assert_eq(stat(path, &st), 0);
    cr_assert_eq(truncate(path, st.st_size - by), 0);
}

/* A power cut took the end of one log and the ledger: what stands in the others is half a command, and more
 * behind it. */
Test(salvage, a_command_over_several_partitions_is_whole_or_absent_without_its_marks, .timeout = 60)
{
    static const uint8_t another_boot[16] = "another boot id";
    char path[256], none;
    struct rig r;

    rig_init(&r, 3);
    r.so.sync_interval_ms = 3600000;
    rig_crash(&r, set_and_go_on, &none, 0);
    shorten(&r, 2, 1);
    snprintf(path, sizeof(path), "%s/ledger", r.dir);
    cr_assert_eq(unlink(path), 0);
    r.so.boot_id = another_boot;
    for (int start = 0; start < 2; start++) {
        rig_open(&r);
        cr_assert_str_eq(rig_get(&r, rig_key_in(&r, 0)), "alone");
        cr_assert_str_eq(rig_get(&r, rig_key_in(&r, 1)), "first");
        cr_assert_str_eq(rig_get(&r, rig_key_in(&r, 2)), "first");
        cr_assert(!log_store_salvaged(r.store));
        rig_close(&r);
    }
    rig_fini(&r);
}

static void flip(const struct rig *r, uint32_t partition)
{
    char path[256];
    uint8_t byte;
    int fd;

    snprintf(path, sizeof(path), "%s/p-%04u/main/identity", r->dir, partition);
    fd = open(path, O_RDWR);
    cr_assert_eq(pread(fd, &byte, 1, 10), 1);
    byte ^= 1;
    cr_assert_eq(pwrite(fd, &byte, 1, 10), 1);
    close(fd);
}

/* Its log is none that is missing, or all others would be cut at their first command over several. */
Test(salvage, a_damaged_or_missing_identity_file_costs_no_partition_a_key)
{
    char path[256], none;
    struct rig r;

    rig_init(&r, 3);
    rig_crash(&r, set_and_go_on, &none, 0);
    snprintf(path, sizeof(path), "%s/ledger", r.dir);
    cr_assert_eq(unlink(path), 0);
    flip(&r, 1);
    snprintf(path, sizeof(path), "%s/p-0002/main/identity", r.dir);
    cr_assert_eq(unlink(path), 0);
    for (int start = 0; start < 2; start++) {
        rig_open(&r);
        cr_assert_str_eq(rig_get(&r, rig_key_in(&r, 0)), "behind it");
        cr_assert_str_eq(rig_get(&r, rig_key_in(&r, 1)), "second");
        cr_assert_str_eq(rig_get(&r, rig_key_in(&r, 2)), "second");
        rig_close(&r);
    }
    rig_fini(&r);
}

static void snapshot_done(void *arg, int err)
{
    __atomic_store_n((int *)arg, err == 0 ? 1 : err, __ATOMIC_RELEASE);
}

/* What a snapshot holds was covered by a mark, so that no other log's loss makes it incomplete. */
Test(salvage, a_lost_log_costs_other_partitions_nothing_below_their_snapshots, .timeout = 60)
{
    char path[256];
    struct rig r;
    int done = 0;

    rig_init(&r, 3);
    rig_open(&r);
    cr_assert_eq(rig_set_all(&r, 3, "all"), 0);
    partitions_snapshot(r.ps, UINT32_MAX, snapshot_done, &done);
    while (__atomic_load_n(&done, __ATOMIC_ACQUIRE) == 0)
        usleep(1000);
    cr_assert_eq(done, 1);
    cr_assert_eq(rig_set(&r, rig_key_in(&r, 0), "alone"), 0);
    rig_close(&r);
    snprintf(path, sizeof(path), "%s/ledger", r.dir);
    cr_assert_eq(unlink(path), 0);
    snprintf(path, sizeof(path), "%s/p-0001/main", r.dir);
    cr_assert_eq(file_remove_tree(path), 0);
    for (int start = 0; start < 2; start++) {
        rig_open(&r);
        cr_assert_eq(partition_state(partitions_get(r.ps, 0)), PARTITION_OPEN);
        cr_assert_eq(partition_state(partitions_get(r.ps, 1)), PARTITION_FAILED);
        cr_assert_eq(partition_state(partitions_get(r.ps, 2)), PARTITION_OPEN);
        cr_assert_str_eq(rig_get(&r, rig_key_in(&r, 0)), "alone");
        cr_assert_str_eq(rig_get(&r, rig_key_in(&r, 2)), "all");
        rig_close(&r);
    }
    rig_fini(&r);
}

/* It may be as large as all keys, and keep a full disk full: no other snapshot would be begun that replaces
 * it. */
Test(salvage, what_a_kill_left_of_a_snapshot_goes_at_the_start)
{
    static const char *const names[] = {"snapshot.tmp", "snapshot-00000000000000000005.tmp"};
    char path[256];
    struct rig r;

    rig_init(&r, 1);
    snprintf(path, sizeof(path), "%s/p-0000/kv", r.dir);
    cr_assert_eq(file_make_dirs(path), 0);
    for (unsigned i = 0; i < 2; i++) {
        snprintf(path, sizeof(path), "%s/p-0000/kv/%s", r.dir, names[i]);
        close(open(path, O_CREAT | O_WRONLY, 0640));
    }
    rig_open(&r);
    for (unsigned i = 0; i < 2; i++) {
        snprintf(path, sizeof(path), "%s/p-0000/kv/%s", r.dir, names[i]);
        cr_assert_neq(access(path, F_OK), 0);
    }
    rig_close(&r);
    rig_fini(&r);
}
