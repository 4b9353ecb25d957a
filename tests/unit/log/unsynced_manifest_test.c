/* What the ledger has heard of a log between rounds, which no mark covers yet. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <pthread.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/crc32c.h"
#include "base/fileio.h"
#include "log/private.h"
#include "rig.h"

static const char *const dir = "p-0001/main";
static const uint8_t boots[2][16] = {{1}, {2}};

static void cut_below_its_start(struct rig *r)
{
    struct log *l = rig_log(r, LOG_MAIN, dir, 1);

    rig_append(r, l, 10, 100);
    cr_assert_eq(log_advance_start(l, 8), 0);
    cr_assert_eq(log_truncate(l, 5), 0); /* tells the ledger at once */
}

static void cut_in_a_listed_segment(struct rig *r)
{
    struct log *l = rig_log(r, LOG_MAIN, dir, 1);

    for (unsigned i = 0; i < 3; i++) {
        rig_append(r, l, 10, 100);
        cr_assert_eq(log_seal(l), 0);
    }
    cr_assert_eq(log_drop_segment(l, 10), 0); /* lists the first, as the janitor does in its time */
    cr_assert_eq(log_truncate(l, 5), 0);
}

static void opens_behind_a_power_cut(void (*work)(struct rig *r))
{
    struct rig r;
    struct log *l;
    int64_t start;

    rig_init(&r);
    rig_close(&r);
    r.opt.boot_id = boots[0];
    rig_crash(&r, work);
    r.opt.boot_id = boots[1];
    rig_open(&r);
    l = rig_log(&r, LOG_MAIN, dir, 1);
    cr_assert_eq(log_recover(l), 0);
    start = log_start(l);
    cr_assert_geq(start, 0);
    cr_assert_eq(log_end(l), start);
    rig_append(&r, l, 5, 100);
    cr_assert_eq(rig_check(l, start, start + 5), 5);
    log_close(l);
    rig_fini(&r);
}

Test(unmarked, a_log_that_was_cut_opens_behind_a_power_cut)
{
    opens_behind_a_power_cut(cut_in_a_listed_segment);
    opens_behind_a_power_cut(cut_below_its_start);
}

static void cut_above_its_start(struct rig *r)
{
    struct log *l = rig_log(r, LOG_MAIN, dir, 1);

    for (unsigned i = 0; i < 4; i++) {
        rig_append(r, l, 10, 100);
        cr_assert_eq(log_seal(l), 0);
    }
    cr_assert_eq(log_advance_start(l, 13), 0);
    cr_assert_eq(log_drop_segment(l, 20), 0); /* lists the one that is cut */
    cr_assert_eq(log_truncate(l, 17), 0);
}

Test(unmarked, a_cut_leaves_the_start_where_it_was)
{
    struct rig r;
    struct log *l;

    rig_init(&r);
    rig_close(&r);
    rig_crash(&r, cut_above_its_start);
    rig_open(&r);
    l = rig_log(&r, LOG_MAIN, dir, 1);
    cr_assert_eq(log_recover(l), 0);
    cr_assert_eq(log_start(l), 13);
    cr_assert_eq(rig_check(l, 13, 17), 4);
    log_close(l);
    rig_fini(&r);
}

/* As the cut of any other log does. */
static void tell_ledger(struct rig *r)
{
    mutex_lock(&r->s->round_mutex);
    cr_assert_eq(ledger_now(r->s, &(struct buf){0}), 0);
    mutex_unlock(&r->s->round_mutex);
}

/* The files in front of it stay, as they do until a round. */
static void tell_start(struct rig *r, struct log *l, int64_t start)
{
    mutex_lock(&r->s->mutex);
    ledger_put_start(&r->s->pending, l, start);
    mutex_unlock(&r->s->mutex);
    tell_ledger(r);
}

/* Earlier builds did not repeat the start behind a cut. */
static void cut_by_an_earlier_build(struct rig *r)
{
    struct log *l = rig_log(r, LOG_MAIN, dir, 1);

    rig_append(r, l, 10, 100);
    cr_assert_eq(log_seal(l), 0);
    rig_append(r, l, 10, 100);
    tell_start(r, l, 10);
    mutex_lock(&r->s->mutex);
    ledger_put_cut(&r->s->pending, l, -1, 10, 0);
    mutex_unlock(&r->s->mutex);
    tell_ledger(r);
}

/* The first frame has a length, a checksum, the kind HEAD and the version. */
static void set_ledger_version(struct rig *r, uint8_t version)
{
    struct buf file = {0};
    char path[256];

    snprintf(path, sizeof(path), "%s/ledger", r->dir);
    cr_assert_eq(file_read(path, 64 << 20, &file), 0);
    file.data[9] = version;
    be32_put(file.data + 4, crc32c(0, file.data + 8, be32_get(file.data)));
    cr_assert_eq(file_replace(path, file.data, file.len), 0);
    buf_fini(&file);
}

Test(unmarked, a_cut_in_a_ledger_of_version_1_takes_the_start_no_lower_than_its_segment)
{
    struct rig r;
    struct log *l;

    rig_init(&r);
    rig_close(&r);
    r.opt.without_journal = true;
    rig_crash(&r, cut_by_an_earlier_build);
    set_ledger_version(&r, 1);
    rig_open(&r);
    l = rig_log(&r, LOG_MAIN, dir, 1);
    cr_assert_eq(log_recover(l), 0);
    cr_assert_eq(log_start(l), 10);
    cr_assert_eq(rig_check(l, 10, 20), 10);
    log_close(l);
    rig_fini(&r);
}

static void start_moved(struct rig *r)
{
    struct log *l = rig_log(r, LOG_MAIN, dir, 1);

    rig_append(r, l, 10, 100);
    cr_assert_eq(log_seal(l), 0);
    rig_append(r, l, 10, 100);
    cr_assert_eq(log_seal(l), 0);
    rig_append(r, l, 10, 100);
    cr_assert_eq(log_advance_start(l, 3), 0);
    cr_assert_eq(log_drop_segment(l, 10), 0); /* lists the first */
    tell_ledger(r);
}

static void recovered(struct rig *r)
{
    cr_assert_eq(log_recover(rig_log(r, LOG_MAIN, dir, 1)), 0);
    cr_assert_eq(log_store_sync(r->s), 0);
}

Test(unmarked, recovery_leaves_the_start_where_it_was_at_level_1)
{
    struct rig r;
    struct log *l;

    rig_init(&r);
    rig_close(&r);
    r.opt.without_journal = true;
    rig_crash(&r, start_moved);
    set_ledger_version(&r, 1);
    rig_crash(&r, recovered);
    rig_open(&r);
    l = rig_log(&r, LOG_MAIN, dir, 1);
    cr_assert_eq(log_recover(l), 0);
    cr_assert_eq(log_start(l), 3);
    log_close(l);
    rig_fini(&r);
}

static const char *const queue = "p-0001/queue/q";

/* The ledger has a start in a hole that it will not explain: of two holes it keeps one. */
static void emptied_behind_two_holes(struct rig *r)
{
    struct log *l = rig_log(r, LOG_QUEUE, queue, 1);

    for (unsigned i = 0; i < 4; i++) {
        rig_append(r, l, 10, 100);
        cr_assert_eq(log_seal(l), 0);
    }
    cr_assert_eq(log_drop_segment(l, 10), 0);
    cr_assert_eq(log_drop_segment(l, 30), 0);
    tell_start(r, l, 35);
    cr_assert_eq(unlink(rig_segment(r, queue, 30)), 0); /* as a recovery before does */
}

static void grown(struct rig *r)
{
    struct log *l = rig_log(r, LOG_QUEUE, queue, 1);

    cr_assert_eq(log_recover(l), 0);
    rig_append(r, l, 5, 100);
}

Test(unmarked, what_is_appended_behind_a_kill_does_not_lie_below_the_ledgers_start)
{
    struct rig r;
    struct log *l;

    rig_init(&r);
    rig_close(&r);
    rig_crash(&r, emptied_behind_two_holes);
    rig_crash(&r, grown);
    rig_open(&r);
    l = rig_log(&r, LOG_QUEUE, queue, 1);
    cr_assert_eq(log_recover(l), 0);
    cr_assert_eq(rig_check(l, log_start(l), log_end(l)), 5);
    log_close(l);
    rig_fini(&r);
}

/* As the janitor does in its time. */
static void list_sealed(struct log *l)
{
    mutex_lock(log_stripe(l));
    mutex_lock(&l->store->mutex);
    log_list_sealed(l, INT64_MAX);
    mutex_unlock(&l->store->mutex);
    mutex_unlock(log_stripe(l));
}

/* The ledger has forgotten the hole behind the first file: it keeps one. */
static void passed_two_and_kept_the_first(struct rig *r)
{
    struct log *l = rig_log(r, LOG_MAIN, dir, 1);

    for (unsigned i = 0; i < 5; i++) {
        rig_append(r, l, 10, 100);
        cr_assert_eq(log_seal(l), 0);
    }
    tell_start(r, l, 30);
    cr_assert_eq(unlink(rig_segment(r, dir, 20)), 0); /* as a recovery before does */
}

Test(unmarked, a_file_below_the_start_does_not_cost_a_killed_log_what_follows)
{
    struct rig r;
    struct log *l;

    rig_init(&r);
    rig_close(&r);
    rig_crash(&r, passed_two_and_kept_the_first);
    rig_open(&r);
    l = rig_log(&r, LOG_MAIN, dir, 1);
    cr_assert_eq(log_recover(l), 0);
    cr_assert_eq(log_end(l), 50);
    cr_assert_eq(rig_check(l, 30, 50), 20);
    cr_assert_neq(access(rig_segment(&r, dir, 0), F_OK), 0);
    log_close(l);
    rig_fini(&r);
}

static void cut_and_listed(struct rig *r)
{
    struct log *l = rig_log(r, LOG_MAIN, dir, 1);

    rig_append(r, l, 10, 100);
    cr_assert_eq(log_store_sync(r->s), 0);
    cr_assert_eq(log_truncate(l, 5), 0);
    cr_assert_eq(log_seal(l), 0);
    list_sealed(l);
    tell_ledger(r);
}

Test(unmarked, a_listed_segment_loses_what_a_power_cut_gave_back_to_it)
{
    struct rig r;
    struct log *l;
    uint64_t size;

    rig_init(&r);
    rig_close(&r);
    r.opt.boot_id = boots[0];
    rig_crash(&r, cut_and_listed);
    size = rig_size(rig_segment(&r, dir, 0));
    cr_assert_eq(truncate(rig_segment(&r, dir, 0), 2 * (off_t)size), 0);
    r.opt.boot_id = boots[1];
    rig_open(&r);
    l = rig_log(&r, LOG_MAIN, dir, 1);
    cr_assert_eq(log_recover(l), 0);
    cr_assert_eq(rig_check(l, 0, log_end(l)), 5);
    cr_assert_eq(rig_size(rig_segment(&r, dir, 0)), size);
    log_close(l);
    rig_fini(&r);
}

static void passed_beyond_the_mark(struct rig *r)
{
    struct log *l = rig_log(r, LOG_MAIN, dir, 1);

    rig_append(r, l, 10, 100);
    cr_assert_eq(log_store_sync(r->s), 0);
    cr_assert_eq(log_seal(l), 0);
    rig_append(r, l, 10, 100);
    cr_assert_eq(log_advance_start(l, 15), 0);
    tell_ledger(r);
}

static void ends_at_its_mark(bool identity_is_left)
{
    struct rig r;
    struct log *l;

    rig_init(&r);
    rig_close(&r);
    r.opt.boot_id = boots[0];
    rig_crash(&r, passed_beyond_the_mark);
    if (!identity_is_left) {
        char *path = mem_printf("%s/%s/identity", r.dir, dir);

        cr_assert_eq(unlink(path), 0);
        mem_free(path);
    }
    r.opt.boot_id = boots[1];
    rig_open(&r);
    l = rig_log(&r, LOG_MAIN, dir, 1);
    cr_assert_eq(log_recover(l), 0);
    cr_assert_eq(log_start(l), 10);
    cr_assert_eq(log_end(l), 10);
    log_close(l);
    rig_fini(&r);
}

Test(unmarked, a_power_cut_ends_a_log_at_its_mark_though_its_start_had_passed_that)
{
    ends_at_its_mark(true);
    ends_at_its_mark(false);
}

static void *sync_store(void *store)
{
    (void)log_store_sync(store);
    return NULL;
}

/* The round stands before the main log's position, which may yet come to speak of the topic's new records. */
Test(unmarked, a_topic_is_marked_no_earlier_than_a_main_log)
{
    struct rig r;
    struct log *keys, *topic;
    pthread_t thread;

    rig_init(&r);
    keys = rig_log(&r, LOG_MAIN, dir, 1);
    topic = rig_log(&r, LOG_TOPIC, "p-0001/topic/t-0", 2);
    cr_assert_neq(log_stripe(keys), log_stripe(topic));
    rig_append(&r, keys, 1, 100);
    rig_append(&r, topic, 1, 100);
    mutex_lock(log_stripe(keys));
    cr_assert_eq(pthread_create(&thread, NULL, sync_store, r.s), 0);
    while (ALOAD(&keys->dirty) != DIRTY_NOT)
        usleep(1000);
    rig_append(&r, topic, 1, 100);
    mutex_unlock(log_stripe(keys));
    pthread_join(thread, NULL);
    cr_assert_eq(log_durable(topic), 2);
    log_close(topic);
    log_close(keys);
    rig_fini(&r);
}
