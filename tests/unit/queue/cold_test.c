/* P16: what is not in the page cache is handed out to be read elsewhere, and comes then. */
#include <criterion/criterion.h>
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/uio.h>
#include <unistd.h>

#include "base/err.h"
#include "base/mem.h"
#include "fixture.h"
#include "tests/unit/log/page_cache_stub.h"

static struct fixture f;
static struct taster a, b;

/* Throws the queue's files out of the page cache. False where that cannot be seen (a file system in memory).
 */
static bool chill(uint64_t id)
{
    bool cold = false;
    uint8_t byte;
    struct iovec iov = {&byte, 1};
    char dir[200], path[500];
    struct dirent *e;
    DIR *d;

    snprintf(dir, sizeof(dir), "%s/p-0007/queue/%016llx", f.dir, (unsigned long long)id);
    d = opendir(dir);
    cr_assert_not_null(d);
    while ((e = readdir(d)) != NULL) {
        int fd;

        snprintf(path, sizeof(path), "%s/%s", dir, e->d_name);
        fd = open(path, O_RDONLY);
        fsync(fd);
        posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
        if (strcmp(e->d_name, "00000000000000000000.log") == 0)
            cold = preadv2(fd, &iov, 1, 0, RWF_NOWAIT) < 0 && errno == EAGAIN;
        close(fd);
    }
    closedir(d);
    return cold;
}

Test(queue_cold, a_cold_backlog_is_read_in_the_background_and_delivered_in_order)
{
    struct queue *q;
    unsigned warmed = 0;
    uint64_t next = 0;
    bool cold;

    fixture_init(&f);
    f.segment_bytes = 1 << 20;
    fixture_open(&f);
    q = fixture_queue(&f, 1, true);
    for (uint64_t i = 0; i < 250; i++) {
        cr_assert_eq(publish(&f, q, i, 64000), 0);
        queue_table_flush(f.table, NULL);
    }
    fixture_close(&f);
    files_get_cold = true;
    cold = chill(1);
    fixture_open(&f);
    q = fixture_queue(&f, 1, true);
    taster_init(&a, &f);
    cr_assert_eq(queue_consumer_add(q, &a.c, f.now_ms), 0);
    queue_table_flush(f.table, NULL);
    while (next < 250) {
        unsigned news = a.news;
        int err = taster_take(&a, QUEUE_TAKE_MAX);

        for (; next < a.count; next++)
            cr_assert_eq(a.got[next].number, next);
        a.take.read_cold = false;
        if (err == ERR_AGAIN) {
            cr_assert_eq(a.news, news, "no news while the disk is read");
            cr_assert_eq(queue_warm(&a.take.cold), 0);
            log_span_release(&a.take.cold);
            a.take.read_cold = true;
            warmed++;
        } else {
            cr_assert_eq(err, 0);
        }
    }
    cr_assert(warmed > 0 || !cold);
    queue_consumer_remove(&a.c, f.now_ms);
    fixture_fini(&f);
}

static void publish_long(struct queue *q, uint8_t number)
{
    uint8_t *bytes = mem_alloc(QUEUE_LONG);
    struct slice body = slice_of(bytes, QUEUE_LONG);
    struct queue_message m = {.exchange = SLICE_LIT("ex"),
                              .routing_key = SLICE_LIT("key"),
                              .properties = slice_of("\x10\x00\x02", 3),
                              .body = &body,
                              .body_count = 1,
                              .persistent = true,
                              .expiration_ms = -1};

    memset(bytes, number, QUEUE_LONG);
    memset(bytes + 1, 0, 7); /* the number, as tasters read it */
    cr_assert_eq(queue_publish(q, &m, f.now_ms, NULL), 0);
    queue_table_flush(f.table, NULL);
    mem_free(bytes);
}

/* What a background thread does for who got ERR_AGAIN. */
static void read_apart(struct taster *t)
{
    t->take.copy = queue_copy_new(&t->take.cold);
    cr_assert_not_null(t->take.copy);
    log_span_release(&t->take.cold);
    t->take.read_cold = true;
}

static void take_copied(struct taster *t, uint64_t number)
{
    cr_assert_eq(taster_take(t, QUEUE_TAKE_MAX), 0);
    cr_assert_eq(t->take.count, 1);
    cr_assert_eq(t->got[t->count - 1].number, number);
    queue_copy_unref(t->take.copy);
    t->take.copy = NULL;
    t->take.read_cold = false;
}

Test(queue_cold, a_long_message_is_read_apart_for_one_of_several_consumers_who_gets_it)
{
    struct queue *q;
    unsigned news;

    fixture_init(&f);
    fixture_open(&f);
    q = fixture_queue(&f, 1, true);
    taster_init(&a, &f);
    taster_init(&b, &f);
    a.take.long_apart = b.take.long_apart = true;
    cr_assert_eq(queue_consumer_add(q, &a.c, f.now_ms), 0);
    cr_assert_eq(queue_consumer_add(q, &b.c, f.now_ms), 0);
    for (uint8_t i = 0; i < 2; i++)
        publish_long(q, i);
    cr_assert_eq(taster_take(&a, QUEUE_TAKE_MAX), ERR_AGAIN);
    cr_assert_eq(taster_take(&b, QUEUE_TAKE_MAX), 0, "it reads nothing meanwhile");
    cr_assert_eq(b.take.count, 0);
    read_apart(&a);
    news = b.news;
    take_copied(&a, 0);
    cr_assert_eq(b.news, news + 1, "its turn");
    /* Who waits leaves: the message is the other one's. */
    cr_assert_eq(taster_take(&b, QUEUE_TAKE_MAX), ERR_AGAIN);
    cr_assert_eq(taster_take(&a, QUEUE_TAKE_MAX), 0);
    cr_assert_eq(a.take.count, 0);
    news = a.news;
    queue_consumer_remove(&b.c, f.now_ms);
    queue_table_flush(f.table, NULL);
    log_span_release(&b.take.cold);
    cr_assert_eq(a.news, news + 1);
    cr_assert_eq(taster_take(&a, QUEUE_TAKE_MAX), ERR_AGAIN);
    read_apart(&a);
    take_copied(&a, 1);
    queue_consumer_remove(&a.c, f.now_ms);
    fixture_fini(&f);
}
