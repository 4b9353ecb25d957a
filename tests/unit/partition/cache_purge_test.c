/* After a switch to cache mode, no file holds the keys from before. */
#include <criterion/criterion.h>
#include <dirent.h>
#include <string.h>
#include <unistd.h>

#include "base/fileio.h"
#include "base/mem.h"
#include "partition/cache_mode.h"
#include "rig.h"

#define VALUE "a-value-from-before-the-switch"

/* Searches a file or a directory tree. Files may be deleted meanwhile. */
static bool holds_value(const char *path)
{
    DIR *d = opendir(path);
    struct buf content = {0};
    bool found = false;

    if (d == NULL) {
        found = file_read(path, 1 << 26, &content) == 0 && content.len != 0 &&
                memmem(content.data, content.len, VALUE, strlen(VALUE)) != NULL;
        buf_fini(&content);
        return found;
    }
    for (struct dirent *e; !found && (e = readdir(d)) != NULL;) {
        char *child = mem_printf("%s/%s", path, e->d_name);

        found = e->d_name[0] != '.' && holds_value(child);
        mem_free(child);
    }
    closedir(d);
    return found;
}

static void switch_and_await_removal(struct rig *r)
{
    cr_assert(holds_value(r->dir));
    partitions_set_cache_mode(r->ps, true);
    for (unsigned tries = 0; holds_value(r->dir); tries++) {
        cr_assert_lt(tries, 600, "the value is still on disk");
        usleep(100000);
    }
    cr_assert_str_eq(rig_get(r, "k"), VALUE);
    rig_close(r);
    rig_fini(r);
}

Test(cache_purge, erases_the_commit_journal)
{
    struct rig r;
    char *journal;

    rig_init(&r, 1);
    rig_open(&r);
    journal = mem_printf("%s/journal", r.dir);
    for (unsigned rounds = 0; !holds_value(journal); rounds++) {
        cr_assert_lt(rounds, 1000, "no sync round used the journal");
        cr_assert_eq(rig_set(&r, "k", VALUE), 0);
        cr_assert_eq(log_store_sync(r.store), 0);
    }
    mem_free(journal);
    switch_and_await_removal(&r);
}

Test(cache_purge, retains_no_log_for_replicas)
{
    struct rig r;

    rig_init(&r, 1);
    r.po.snapshot_keep_bytes = 1 << 20;
    rig_open(&r);
    cr_assert_eq(rig_set(&r, "k", VALUE), 0);
    switch_and_await_removal(&r);
}
