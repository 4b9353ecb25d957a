/* The folder of a backup, as its callers see it. */
#include <criterion/criterion.h>
#include <stdlib.h>

#include "base/crc32c.h"
#include "base/fileio.h"
#include "cluster/backup/directory.h"
#include "kv/state.h"

enum { BLOCKS = 3 };

static void put_sum(struct buf *b, size_t from)
{
    buf_put_be32(b, crc32c(0, b->data + from, b->len - from));
}

/* Of partition 0 at offset 0, as kv/snapshot.h has it. A check does not look into the blocks. */
static void put_snapshot(struct buf *b)
{
    static const uint8_t zeros[SNAPSHOT_HEADER];
    uint32_t sums = 0;
    size_t footer;

    buf_put_str(b, SNAPSHOT_MAGIC);
    buf_put(b, zeros, SNAPSHOT_HEADER - 4 - b->len);
    put_sum(b, 0);
    for (int i = 0; i < BLOCKS; i++) {
        buf_put_be32(b, 1);
        buf_put_be32(b, crc32c(0, "\0\0\0\1x", 5));
        sums = crc32c(sums, b->data + b->len - 4, 4);
        buf_put_u8(b, 'x');
    }
    footer = b->len;
    buf_put_be32(b, SNAPSHOT_END);
    buf_put(b, zeros, 16);
    buf_put_be64(b, BLOCKS);
    buf_put_be32(b, sums);
    put_sum(b, footer);
}

struct heard {
    size_t calls, bytes;
};

static int hear(void *arg, struct slice bytes)
{
    struct heard *h = arg;

    h->calls++;
    h->bytes += bytes.len;
    return 0;
}

/* gomsgctl keeps its cut alive from there. */
Test(folder, the_caller_is_called_while_a_snapshot_is_checked)
{
    char dir[] = "/tmp/gomsg-folder-XXXXXX";
    struct backup_piece p = {.role = PIECE_STATE};
    struct backup_log l = {.kind = LOG_MAIN};
    struct buf file = {0}, why = {0};
    struct manifest m = {0};
    struct heard heard = {0};
    struct backup_folder *f;

    put_snapshot(&file);
    p.bytes = file.len;
    cr_assert_not_null(mkdtemp(dir));
    cr_assert_eq(folder_open(dir, true, &why, &f), 0);
    cr_assert_eq(folder_begin(f, &why), 0);
    cr_assert_eq(folder_write(f, buf_slice(&file), &why), 0);
    cr_assert_eq(folder_end(f, &m, &l, &p, hear, &heard, &why), 0);
    cr_assert_gt(heard.calls, BLOCKS);
    cr_assert_eq(heard.bytes, file.len, "no byte comes twice");
    folder_close(f);
    buf_fini(&file);
    file_remove_tree(dir);
}
