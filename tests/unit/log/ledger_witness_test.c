/* A manifest that is put back from a copy makes the store incomplete, however recent the copy is. */
#include <criterion/criterion.h>
#include <stdio.h>

#include "base/features.h"
#include "base/fileio.h"
#include "rig.h"

#define WITNESS "witness"
#define LOG_DIR "p-0001/main"

static struct rig r;

static const char *path_of(const char *name)
{
    static char path[128];

    snprintf(path, sizeof(path), "%s/%s", r.dir, name);
    return path;
}

static void copy_file(const char *from, const char *to)
{
    struct buf content = {0};

    cr_assert_eq(file_read(path_of(from), SIZE_MAX, &content), 0);
    cr_assert_eq(file_replace(path_of(to), content.data, content.len), 0);
    buf_fini(&content);
}

static void write_record(struct rig *rig)
{
    struct log *l = rig_log(rig, LOG_MAIN, LOG_DIR, 1);

    rig_append(rig, l, 1, 100);
    cr_assert_eq(log_store_sync(rig->s), 0);
    log_close(l);
}

static void reopen_with(const char *copy)
{
    if (r.s != NULL)
        rig_close(&r);
    copy_file(copy, "ledger");
    rig_open(&r);
}

/* The journal would bring a copy from the same start up to date. */
static void set_up(void)
{
    rig_init(&r);
    rig_close(&r);
    r.opt.witness = WITNESS;
    r.opt.without_journal = true;
    rig_open(&r);
    write_record(&r);
}

static void tear_down(void)
{
    rig_fini(&r);
}

TestSuite(witness, .init = set_up, .fini = tear_down, .timeout = 60);

Test(witness, the_current_manifest_is_complete_after_a_stop_and_a_crash)
{
    rig_close(&r);
    copy_file("ledger", "copy");
    reopen_with("copy");
    cr_assert_not(log_store_incomplete(r.s));
    rig_close(&r);
    rig_crash(&r, write_record);
    rig_open(&r);
    cr_assert_not(log_store_incomplete(r.s));
}

Test(witness, a_copy_from_an_earlier_start_is_detected_and_newer_records_are_kept)
{
    struct log *l;

    rig_close(&r);
    copy_file("ledger", "copy");
    rig_open(&r);
    write_record(&r);
    reopen_with("copy");
    cr_assert(log_store_incomplete(r.s));
    l = rig_log(&r, LOG_MAIN, LOG_DIR, 1);
    cr_assert_eq(log_recover(l), 0);
    cr_assert_eq(rig_check(l, 0, log_end(l)), 2);
    log_close(l);
    rig_close(&r);
    rig_open(&r);
    cr_assert(log_store_incomplete(r.s), "a restart does not hide it");
}

static void copy_and_write(struct rig *rig)
{
    write_record(rig);
    copy_file("ledger", "copy");
    write_record(rig);
}

Test(witness, a_copy_that_lacks_one_sync_round_is_detected_after_a_crash)
{
    rig_close(&r);
    rig_crash(&r, copy_and_write);
    reopen_with("copy");
    cr_assert(log_store_incomplete(r.s));
}

Test(witness, a_copy_that_is_longer_than_the_rewritten_manifest_is_detected)
{
    rig_close(&r); /* a new log would raise the generation too */
    rig_open(&r);
    for (int i = 0; i < 10; i++)
        write_record(&r);
    copy_file("ledger", "copy");
    write_record(&r);
    reopen_with("copy");
    cr_assert(log_store_incomplete(r.s));
}

Test(witness, a_second_old_copy_is_detected_too)
{
    copy_file("ledger", "first");
    for (int i = 0; i < 10; i++)
        cr_assert_eq(rig_rewrite_ledger(&r), 0);
    copy_file("ledger", "second");
    write_record(&r);
    reopen_with("first");
    log_store_set_complete(r.s);
    reopen_with("second");
    cr_assert(log_store_incomplete(r.s));
}

Test(witness, a_corrupt_witness_proves_nothing)
{
    rig_close(&r);
    rig_flip(path_of(WITNESS), 0);
    rig_open(&r);
    cr_assert_not(log_store_incomplete(r.s));
}

Test(witness, it_is_not_written_while_the_previous_release_can_return)
{
    struct buf content = {0};

    rig_close(&r);
    r.opt.witness = "later";
    r.opt.level = LEDGER_WITNESS_LEVEL - 1;
    rig_open(&r);
    write_record(&r);
    cr_assert_neq(file_read(path_of("later"), SIZE_MAX, &content), 0);
    log_store_set_level(r.s, LEDGER_WITNESS_LEVEL);
    write_record(&r);
    cr_assert_eq(file_read(path_of("later"), SIZE_MAX, &content), 0);
    buf_fini(&content);
}
