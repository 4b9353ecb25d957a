/* No CRC covers the offset that a batch begins at. One that says another would pass its messages off as
 * others, and those that it hides would count as delivered. */
#include <criterion/criterion.h>
#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

#include "base/err.h"
#include "fixture.h"

enum { EACH = 3, BATCHES = 3 };

static struct fixture f;
static struct taster a;

static void lower_the_second_batch(uint64_t log_bytes)
{
    char path[200];
    int fd;

    snprintf(path, sizeof(path), "%s/p-0007/queue/0000000000000001/00000000000000000000.log", f.dir);
    cr_assert_geq(fd = open(path, O_WRONLY), 0);
    cr_assert_eq(pwrite(fd, &(uint8_t){EACH - 1}, 1, (off_t)(log_bytes / BATCHES + 7)), 1);
    close(fd);
}

Test(damage, a_batch_with_another_offset_is_not_delivered)
{
    for (int first_is_taken = 0; first_is_taken < 2; first_is_taken++) {
        uint64_t bytes;
        struct queue *q;
        int err;

        fixture_init(&f);
        fixture_open(&f);
        q = fixture_queue(&f, 1, true);
        for (uint64_t i = 0; i < BATCHES; i++)
            publish_n(&f, q, i * EACH, EACH);
        bytes = log_bytes(queue_log(q));
        taster_init(&a, &f);
        for (int i = 0; first_is_taken && i < EACH; i++)
            cr_assert_eq(taster_get(&a, q, true), 0);
        lower_the_second_batch(bytes);
        cr_assert_eq(queue_consumer_add(q, &a.c, f.now_ms), 0);
        queue_table_flush(f.table, NULL);
        while ((err = taster_take(&a, QUEUE_TAKE_MAX)) == 0 && a.take.count > 0)
            ;
        cr_assert_eq(err, ERR_CORRUPT);
        cr_assert_eq(a.count, EACH, "%zu came", a.count);
        queue_consumer_remove(&a.c, f.now_ms);
        fixture_fini(&f);
    }
}
