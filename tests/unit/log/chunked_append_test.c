/* Batches that arrive in pieces: nothing of them shows before all is there, whatever happens
 * meanwhile. */
#include <criterion/criterion.h>
#include <dirent.h>
#include <stdio.h>
#include <string.h>

#include "base/err.h"
#include "base/fileio.h"
#include "rig.h"

#define DIR_A "p-0001/main"
#define DIR_B "p-0002/main"
#define LONG 3000000 /* of a segment of 1 MiB */

static struct buf batch_at(struct log *from, int64_t offset)
{
    struct log_span span;
    struct buf b = {0};

    cr_assert_eq(log_read(from, offset, offset + 1, 1, false, &span), 0);
    cr_assert_eq(log_span_copy(&span, &b), 0);
    log_span_release(&span);
    return b;
}

static void copy(struct log *from, struct log *to, int64_t end)
{
    while (log_end(to) < end) {
        struct buf b = batch_at(from, log_end(to));
        int64_t now;

        cr_assert_eq(log_append_replica(to, b.data, b.len, &now), 0);
        buf_fini(&b);
    }
}

static int write_pieces(struct log_arrival *a, const struct buf *b, size_t until, size_t piece)
{
    int err = 0;

    while (err == 0 && log_arrival_pos(a) < until) {
        size_t at = (size_t)log_arrival_pos(a);

        err = log_arrival_write(a, b->data + at, MIN_OF(piece, until - at));
    }
    return err;
}

static void arrive(struct log *from, struct log *to, int64_t offset, size_t piece)
{
    struct buf b = batch_at(from, offset);
    struct log_arrival *a;
    int64_t end = log_end(to), now;

    cr_assert_eq(log_arrival_begin(to, b.data, &a), 0);
    cr_assert_eq(log_arrival_size(a), b.len);
    cr_assert_eq(write_pieces(a, &b, b.len, piece), 0);
    cr_assert_eq(log_end(to), end);
    cr_assert_eq(log_arrival_append(a, &now), 0);
    cr_assert_eq(now, offset + 1);
    log_arrival_free(a);
    buf_fini(&b);
}

static unsigned parts_left(const struct rig *r, const char *dir)
{
    char path[256];
    unsigned n = 0;
    DIR *d;

    snprintf(path, sizeof(path), "%s/%s", r->dir, dir);
    d = opendir(path);
    cr_assert_not_null(d);
    for (struct dirent *e; (e = readdir(d)) != NULL;)
        n += strstr(e->d_name, ".part") != NULL;
    closedir(d);
    return n;
}

/* Small ones, a long one of a later epoch at 20, small ones, two long ones at 30 and 31, a small
 * one. */
static void lead(struct rig *r, struct log *a)
{
    log_set_epoch(a, 1);
    rig_append(r, a, 20, 100);
    log_set_epoch(a, 2);
    rig_append(r, a, 1, LONG);
    rig_append(r, a, 9, 100);
    rig_append(r, a, 2, LONG);
    rig_append(r, a, 1, 100);
}

static void follow(struct log *a, struct log *b, size_t piece)
{
    copy(a, b, 20);
    arrive(a, b, 20, piece);
    copy(a, b, 30);
    arrive(a, b, 30, piece);
    arrive(a, b, 31, piece);
    copy(a, b, 33);
}

/* tier: slow */
Test(arrive, a_batch_in_pieces_is_a_batch_like_any_other)
{
    const size_t pieces[] = {10, 100000, 1 << 20};

    for (unsigned i = 0; i < 3; i++) {
        struct log *a, *b;
        struct rig r;
        int64_t end;
        int32_t epoch;

        rig_init(&r);
        a = rig_log(&r, LOG_MAIN, DIR_A, 1);
        b = rig_log(&r, LOG_MAIN, DIR_B, 2);
        lead(&r, a);
        follow(a, b, pieces[i]);
        cr_assert_eq(rig_check(b, 0, 33), 33);
        cr_assert_eq(log_epoch_end(b, 1, &epoch, &end), 0);
        cr_assert(epoch == 1 && end == 20);
        cr_assert_eq(log_last_epoch(b), 2);
        cr_assert_eq(log_last_timestamp(b), log_last_timestamp(a));
        cr_assert_eq(log_bytes(b), log_bytes(a));
        log_close(a);
        log_close(b);
        rig_close(&r);
        rig_open(&r);
        b = rig_log(&r, LOG_MAIN, DIR_B, 2);
        cr_assert_eq(rig_check(b, 0, 33), 33);
        cr_assert_eq(log_verify(b), 0);
        rig_append(&r, b, 5, 100);
        cr_assert_eq(rig_check(b, 0, 38), 38);
        log_close(b);
        rig_fini(&r);
    }
}

static void killed_behind_it(struct rig *r)
{
    struct log *a = rig_log(r, LOG_MAIN, DIR_A, 1), *b = rig_log(r, LOG_MAIN, DIR_B, 2);

    lead(r, a);
    copy(a, b, 20);
    arrive(a, b, 20, 1 << 20);
}

static void killed_in_its_middle(struct rig *r)
{
    struct log *a = rig_log(r, LOG_MAIN, DIR_A, 1), *b = rig_log(r, LOG_MAIN, DIR_B, 2);
    struct log_arrival *half;
    struct buf bytes;

    lead(r, a);
    copy(a, b, 20);
    bytes = batch_at(a, 20);
    cr_assert_eq(log_arrival_begin(b, bytes.data, &half), 0);
    cr_assert_eq(write_pieces(half, &bytes, LONG / 2, 100000), 0);
}

Test(arrive, a_kill_leaves_all_of_it_or_nothing)
{
    for (int whole = 0; whole < 2; whole++) {
        struct log *a, *b;
        struct rig r;

        rig_init(&r);
        rig_close(&r);
        rig_crash(&r, whole ? killed_behind_it : killed_in_its_middle);
        cr_assert_eq(parts_left(&r, DIR_B), !whole);
        rig_open(&r);
        a = rig_log(&r, LOG_MAIN, DIR_A, 1);
        b = rig_log(&r, LOG_MAIN, DIR_B, 2);
        cr_assert_eq(log_recover(b), 0);
        cr_assert_eq(log_end(b), 20 + whole);
        cr_assert_eq(parts_left(&r, DIR_B), 0);
        if (!whole)
            arrive(a, b, 20, 1 << 20);
        copy(a, b, 30);
        cr_assert_eq(rig_check(b, 0, 30), 30);
        log_close(a);
        log_close(b);
        rig_fini(&r);
    }
}

Test(arrive, what_differs_from_its_sum_begins_again)
{
    struct log *a, *b;
    struct log_arrival *in;
    struct buf bytes;
    struct rig r;
    int64_t end;

    rig_init(&r);
    a = rig_log(&r, LOG_MAIN, DIR_A, 1);
    b = rig_log(&r, LOG_MAIN, DIR_B, 2);
    lead(&r, a);
    copy(a, b, 20);
    bytes = batch_at(a, 20);
    cr_assert_eq(log_arrival_begin(b, bytes.data, &in), 0);
    cr_assert(log_arrival_is(in, bytes.data));
    for (size_t at = 5; at < bytes.len; at += bytes.len - 10) { /* in the header, and in the last piece */
        bytes.data[at] ^= 1;
        cr_assert_eq(write_pieces(in, &bytes, bytes.len, 100000), ERR_MALFORMED);
        cr_assert_eq(log_arrival_pos(in), 0);
        bytes.data[at] ^= 1;
    }
    cr_assert_eq(write_pieces(in, &bytes, bytes.len, 100000), 0);
    cr_assert_eq(log_arrival_write(in, bytes.data, 1), ERR_MALFORMED, "more than it has");
    cr_assert_eq(write_pieces(in, &bytes, bytes.len, 100000), 0);
    cr_assert_eq(log_arrival_append(in, &end), 0);
    log_arrival_free(in);
    /* It does not follow what is there any more. */
    cr_assert_eq(log_arrival_begin(b, bytes.data, &in), 0);
    cr_assert_eq(write_pieces(in, &bytes, bytes.len, 100000), 0);
    cr_assert_eq(log_arrival_append(in, &end), ERR_OUT_OF_ORDER);
    log_arrival_free(in);
    cr_assert_eq(log_end(b), 21);
    cr_assert_eq(parts_left(&r, DIR_B), 0);
    cr_assert_eq(rig_check(b, 0, 21), 21);
    buf_fini(&bytes);
    log_close(a);
    log_close(b);
    rig_fini(&r);
}

Test(arrive, behind_a_hole_of_a_queues_log)
{
    for (int clean = 0; clean < 2; clean++) {
        struct log *a, *b;
        struct rig r;

        rig_init(&r);
        a = rig_log(&r, LOG_QUEUE, DIR_A, 1);
        b = rig_log(&r, LOG_QUEUE, DIR_B, 2);
        lead(&r, a);
        copy(a, b, 10);
        arrive(a, b, 20, 1 << 20);
        copy(a, b, 30);
        cr_assert_eq(rig_check(b, 0, 30), 20);
        if (clean) {
            log_close(b);
            log_close(a);
            rig_close(&r);
            rig_open(&r);
            a = rig_log(&r, LOG_QUEUE, DIR_A, 1);
            b = rig_log(&r, LOG_QUEUE, DIR_B, 2);
            cr_assert_eq(rig_check(b, 0, 30), 20);
        }
        log_close(a);
        log_close(b);
        rig_fini(&r);
    }
}

/* A power cut took it, and a kill came before there was another. */
Test(arrive, makes_the_directory_of_a_log_that_the_ledger_knows)
{
    struct log_arrival *given_up;
    struct log *a, *b;
    struct buf first;
    struct rig r;
    char path[128];

    rig_init(&r);
    a = rig_log(&r, LOG_MAIN, DIR_A, 1);
    b = rig_log(&r, LOG_MAIN, DIR_B, 2);
    rig_append(&r, a, 1, 1000);
    first = batch_at(a, 0);
    cr_assert_eq(log_arrival_begin(b, first.data, &given_up), 0);
    log_arrival_free(given_up);
    buf_fini(&first);
    snprintf(path, sizeof(path), "%s/%s", r.dir, DIR_B);
    file_remove_tree(path);
    arrive(a, b, 0, 100);
    cr_assert_eq(rig_check(b, 0, 1), 1);
    log_close(a);
    log_close(b);
    rig_fini(&r);
}
