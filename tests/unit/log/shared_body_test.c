/* A record in a log implies its shared body, and a body without records is deleted. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/crc32c.h"
#include "base/err.h"
#include "base/thread.h"
#include "log/effect.h"
#include "log/shared_body.h"
#include "rig.h"

#define QUEUE_A "p-0001/queue/0000000000000001"
#define QUEUE_B "p-0002/queue/0000000000000002"

enum { SIZE = 100000 };

static uint8_t content[SIZE];

static struct slice body_of(char letter)
{
    return slice_of(memset(content, letter, SIZE), SIZE);
}

static struct body_ref ref_of(char letter)
{
    return (struct body_ref){(uint64_t)letter, SIZE, crc32c(0, body_of(letter).data, SIZE)};
}

static void build(struct rig *r, char letter)
{
    struct effects fx = {.batch = &r->b, .now_ms = 1};
    uint8_t name[BODY_REF_SIZE];

    batch_begin(&r->b, 1);
    effect_add(&fx, EFFECT_QUEUE_MESSAGE, 0, body_ref_encode(ref_of(letter), name), SLICE_LIT("head"));
    r->b.attributes |= BATCH_ATTR_BODY_REFS;
}

static int append(struct rig *r, struct log *l, char letter)
{
    build(r, letter);
    return log_append(l, &r->b, &(int64_t){0});
}

static void store(struct rig *r, char letter)
{
    struct shared_body *b = shared_body_get(r->s, ref_of(letter));

    CHECK(shared_body_put(b, body_of(letter)) == 0);
    shared_body_release(b);
}

static const char *path_of(const struct rig *r, char letter)
{
    static char path[200];
    char within[SHARED_BODY_PATH_SIZE];

    snprintf(path, sizeof(path), "%s/%s", r->dir, shared_body_path(ref_of(letter), within));
    return path;
}

static bool exists(const struct rig *r, char letter)
{
    return access(path_of(r, letter), F_OK) == 0;
}

static void await_deletion(const struct rig *r, char letter)
{
    for (unsigned i = 0; i < 3000 && exists(r, letter); i++)
        thread_sleep_ms(10);
    cr_assert_not(exists(r, letter));
}

static bool never(void *arg)
{
    (void)arg;
    return false;
}

Test(shared_body, an_append_needs_its_bodies)
{
    struct rig r;
    struct log *l;
    struct shared_body *b;

    rig_init(&r);
    l = rig_log(&r, LOG_QUEUE, QUEUE_A, 1);
    cr_assert_eq(append(&r, l, 'a'), ERR_NO_BODY);
    cr_assert_eq(log_append_replica(l, r.b.bytes.data, r.b.bytes.len, &(int64_t){0}), ERR_NO_BODY);
    b = shared_body_get(r.s, ref_of('a'));
    cr_assert_eq(shared_body_put(b, body_of('b')), ERR_CORRUPT);
    cr_assert_not(exists(&r, 'a'));
    shared_body_release(b);
    cr_assert_eq(log_end(l), 0);
    store(&r, 'a');
    cr_assert_eq(append(&r, l, 'a'), 0);
    log_close(l);
    rig_fini(&r);
}

Test(shared_body, a_batch_that_arrives_in_chunks_needs_and_holds_its_bodies)
{
    struct rig r;
    struct log *l;
    struct log_arrival *a;
    struct slice batch;

    rig_init(&r);
    l = rig_log(&r, LOG_QUEUE, QUEUE_A, 1);
    build(&r, 'a');
    batch = batch_finish(&r.b);
    cr_assert_eq(log_arrival_begin(l, batch.data, &a), 0);
    cr_assert_eq(log_arrival_write(a, batch.data, batch.len), 0);
    cr_assert_eq(log_arrival_append(a, &(int64_t){0}), ERR_NO_BODY);
    store(&r, 'a');
    cr_assert_eq(log_arrival_append(a, &(int64_t){0}), 0);
    cr_assert_eq(log_bytes(l), batch.len + body_ref_weight(ref_of('a')));
    log_arrival_free(a);
    log_close(l);
    rig_fini(&r);
}

Test(shared_body, a_body_is_deleted_with_its_last_record)
{
    struct rig r;
    struct log *a, *b;

    rig_init(&r);
    a = rig_log(&r, LOG_QUEUE, QUEUE_A, 1);
    b = rig_log(&r, LOG_QUEUE, QUEUE_B, 2);
    for (const char *letter = "dkt"; *letter != '\0'; letter++) {
        store(&r, *letter);
        cr_assert_eq(append(&r, a, *letter), 0);
        cr_assert_eq(append(&r, b, *letter), 0);
        if (*letter == 'd')
            cr_assert_eq(log_seal(a), 0);
    }
    log_delete(b);
    cr_assert_eq(log_drop_segment(a, 0), 0);
    cr_assert_eq(log_truncate(a, 2), 0);
    await_deletion(&r, 'd');
    await_deletion(&r, 't');
    cr_assert(exists(&r, 'k'));
    log_close(a);
    rig_fini(&r);
}

Test(shared_body, references_roll_segments_by_their_weight)
{
    struct rig r;
    struct log *l;

    rig_init(&r);
    l = rig_log(&r, LOG_QUEUE, QUEUE_A, 1);
    store(&r, 'a');
    for (unsigned i = 0; i < 200; i++)
        cr_assert_eq(append(&r, l, 'a'), 0);
    cr_assert_eq(log_segments(l, NULL, 0), 3);
    log_close(l);
    rig_fini(&r);
}

static void write_without_a_round(struct rig *r)
{
    store(r, 'k');
    store(r, 'o');
    CHECK(append(r, rig_log(r, LOG_QUEUE, QUEUE_A, 1), 'k') == 0);
}

Test(shared_body, a_log_that_the_manifest_lacks_keeps_its_bodies_after_a_crash)
{
    struct rig r;

    rig_init(&r);
    rig_close(&r);
    rig_crash(&r, write_without_a_round);
    rig_open(&r);
    cr_assert_eq(shared_bodies_count_refs(r.s, never, NULL), 0);
    await_deletion(&r, 'o');
    cr_assert(exists(&r, 'k'));
    rig_fini(&r);
}

Test(shared_body, a_torn_file_from_before_the_start_is_replaced)
{
    struct rig r;
    struct shared_body *b;
    struct slice bytes;

    rig_init(&r);
    store(&r, 'a');
    rig_close(&r);
    cr_assert_eq(truncate(path_of(&r, 'a'), SIZE / 2), 0);
    rig_open(&r);
    b = shared_body_get(r.s, ref_of('a'));
    cr_assert_not(shared_body_is_ready(b));
    cr_assert_not(shared_body_adopt(b));
    cr_assert_eq(shared_body_put(b, body_of('a')), 0);
    cr_assert_eq(shared_body_load(b, true, &bytes), 0);
    cr_assert(slice_eq(bytes, body_of('a')));
    shared_body_unload(b);
    shared_body_release(b);
    rig_fini(&r);
}

Test(shared_body, an_unreadable_log_keeps_all_earlier_bodies)
{
    struct rig r;
    struct log *l;

    rig_init(&r);
    l = rig_log(&r, LOG_QUEUE, QUEUE_A, 1);
    store(&r, 'k');
    cr_assert_eq(append(&r, l, 'k'), 0);
    log_close(l);
    rig_close(&r);
    rig_flip(rig_segment(&r, QUEUE_A, 0), BATCH_HEADER_SIZE + 10);
    rig_open(&r);
    cr_assert_eq(shared_bodies_count_refs(r.s, never, NULL), ERR_CORRUPT);
    store(&r, 'u');
    await_deletion(&r, 'u');
    cr_assert(exists(&r, 'k'));
    rig_fini(&r);
}
