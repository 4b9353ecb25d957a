/* A process without a file descriptor left, for a while: nothing is wrong with a queue that cannot open a
 * segment then. */
#include <criterion/criterion.h>
#include <sys/resource.h>

#include "base/err.h"
#include "fixture.h"

static struct fixture f;

static void no_more_files(bool none)
{
    struct rlimit r;

    cr_assert_eq(getrlimit(RLIMIT_NOFILE, &r), 0);
    r.rlim_cur = none ? 3 : MIN_OF(r.rlim_max, (rlim_t)1024);
    cr_assert_eq(setrlimit(RLIMIT_NOFILE, &r), 0);
}

Test(queue_files, a_queue_goes_on_when_there_are_files_again)
{
    static struct taster s;
    struct queue *q;

    fixture_init(&f);
    f.segment_bytes = 8192;
    fixture_open(&f);
    publish_n(&f, fixture_queue(&f, 1, true), 0, 1000);
    fixture_close(&f);
    fixture_open(&f);
    q = fixture_queue(&f, 1, true);

    no_more_files(true);
    taster_init(&s, &f);
    cr_assert_eq(taster_get(&s, q, true), ERR_NOFILE);
    cr_assert_eq(publish(&f, q, 1000, 9000), 0);
    cr_assert_eq(queue_table_flush(f.table, NULL), ERR_NOFILE,
                 "a segment has to be begun, and the message is refused");
    cr_assert_eq(queue_failed(q), 0);

    no_more_files(false);
    publish_n(&f, q, 2000, 1);
    cr_assert_eq(queue_consumer_add(q, &s.c, f.now_ms), 0);
    cr_assert_eq(taster_drain(&s), 1001);
    cr_assert_eq(s.got[0].number, 0);
    cr_assert_eq(s.got[1000].number, 2000);
    queue_consumer_remove(&s.c, f.now_ms);
    fixture_fini(&f);
}
