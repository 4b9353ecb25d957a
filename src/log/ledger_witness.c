#include "log/ledger_witness.h"

#include <unistd.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/crc32c.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/fileio.h"
#include "base/mem.h"

enum { POSITION_AT = 8, CRC_AT = 16, FILE_BYTES = 20 };

void ledger_witness_init(struct ledger_witness *w, const char *data_dir, const char *name)
{
    *w = (struct ledger_witness){.path = name == NULL ? NULL : mem_printf("%s/%s", data_dir, name), .fd = -1};
}

void ledger_witness_fini(struct ledger_witness *w)
{
    if (w->fd >= 0)
        close(w->fd);
    mem_free(w->path);
}

struct ledger_point ledger_witness_load(const struct ledger_witness *w)
{
    struct ledger_point point = {0};
    struct buf b = {0};

    if (w->path != NULL && file_read(w->path, FILE_BYTES, &b) == 0 && b.len == FILE_BYTES &&
        crc32c(0, b.data, CRC_AT) == be32_get(b.data + CRC_AT))
        point = (struct ledger_point){be64_get(b.data), be64_get(b.data + POSITION_AT)};
    buf_fini(&b);
    return point;
}

static int replace_file(struct ledger_witness *w, const uint8_t content[FILE_BYTES])
{
    int fd = -1, err = file_replace_keep(w->path, content, FILE_BYTES, &fd);

    if (err != 0)
        return err;
    if (w->fd >= 0)
        close(w->fd);
    w->fd = fd;
    return 0;
}

void ledger_witness_record(struct ledger_witness *w, struct ledger_point durable)
{
    uint8_t content[FILE_BYTES];
    int err = 0;

    if (w->path == NULL)
        return;
    CHECK(durable.generation != 0 && durable.generation >= w->tried_generation);
    be64_put(content, durable.generation);
    be64_put(content + POSITION_AT, durable.position);
    be32_put(content + CRC_AT, crc32c(0, content, CRC_AT));
    if (durable.generation != w->tried_generation)
        err = replace_file(w, content);
    else if (w->fd >= 0)
        err = file_pwrite_all(w->fd, content, FILE_BYTES, 0);
    w->tried_generation = durable.generation;
    if (err != 0)
        DIAG_EVERY(DIAG_WARN, "cannot record the position of the ledger file; an old copy may go undetected",
                   "path=\"%s\" error=%s", w->path, err_name(err));
}
