/* The journal file is a sequence of records; the last record for each name wins:
 *
 *   record:  length u32 | SipHash-1-3 of the rest u64 | name | page
 *   page:    mark, moved, bytes, sum, maybe_twice, next_offset, target_depth |
 *            flags u8 | count | entries
 *   entry:   hash u64 | id u64 | confirmed u8
 *
 * Numbers without a width are varints, and a name has a varint length prefix. The first record has no page
 * and names the two servers. A torn record ends the file. The file is rewritten when it grows too large. */
#include "ctl/migrate/rabbitmq/journal.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/file.h>
#include <unistd.h>

#include "base/check.h"
#include "base/err.h"
#include "base/fileio.h"
#include "base/hash.h"
#include "base/mem.h"
#include "base/vec.h"

enum { HEAD = 12, SLACK = 4 << 20, FILE_MAX = 1 << 30 };
enum { ACKING = 1, TARGET_NONEMPTY = 2 };

struct journal {
    char *path, *whose; /* owned */
    int fd;
    uint64_t size, size_max;
    json_t *index;               /* owned object: a name's index in `pages` */
    struct journal_page **pages; /* owned, including the elements */
    size_t count, cap;
};

static bool fail(const struct journal *j, const char *why)
{
    fprintf(stderr, "gomsgctl: the journal %s: %s\n", j->path, why);
    return false;
}

struct journal_page *journal_page(struct journal *j, const char *name)
{
    const json_t *place = json_object_get(j->index, name);

    if (place != NULL)
        return j->pages[json_integer_value(place)];
    VEC_RESERVE(j->pages, j->count, j->cap, 64);
    json_object_set_new_nocheck(j->index, name, json_integer((json_int_t)j->count));
    return j->pages[j->count++] = mem_zalloc(sizeof(struct journal_page));
}

/* ---- writing ---- */

static void put_page(struct buf *out, const struct journal_page *p)
{
    const uint64_t numbers[] = {p->mark,        p->moved,       p->bytes,       p->sum,
                                p->maybe_twice, p->next_offset, p->target_depth};

    for (size_t i = 0; i < ARRAY_LEN(numbers); i++)
        buf_put_uvarint(out, numbers[i]);
    buf_put_u8(out, (uint8_t)(p->acking * ACKING | p->target_nonempty * TARGET_NONEMPTY));
    buf_put_uvarint(out, p->n);
    for (size_t i = 0; i < p->n; i++) {
        buf_put_be64(out, p->in_flight[i].hash);
        buf_put_be64(out, p->in_flight[i].id);
        buf_put_u8(out, p->in_flight[i].confirmed);
    }
}

static void put_record(struct buf *out, const char *name, const struct journal_page *p)
{
    size_t at = out->len, len;

    buf_reserve(out, HEAD);
    buf_advance(out, HEAD);
    buf_put_lslice(out, slice_str(name));
    if (p != NULL)
        put_page(out, p);
    len = out->len - at - HEAD;
    be32_put(out->data + at, (uint32_t)len);
    be64_put(out->data + at + 4, siphash13(out->data + at + HEAD, len, 0, 0));
}

static bool rewrite(struct journal *j)
{
    struct buf all = {0};
    const char *name;
    json_t *place;
    int fd = -1, err;

    put_record(&all, j->whose, NULL);
    json_object_foreach (j->index, name, place)
        if (j->pages[json_integer_value(place)]->mark != 0)
            put_record(&all, name, j->pages[json_integer_value(place)]);
    err = file_replace_keep(j->path, all.data, all.len, &fd);
    j->size = all.len;
    j->size_max = 2 * j->size + SLACK;
    buf_fini(&all);
    if (err != 0)
        return fail(j, strerror(errno));
    (void)flock(fd, LOCK_EX | LOCK_NB);
    close(j->fd);
    j->fd = fd;
    return true;
}

bool journal_write(struct journal *j, const char *name, bool sync)
{
    struct buf record = {0};
    bool ok;

    if (sync && j->size > j->size_max)
        return rewrite(j);
    put_record(&record, name, journal_page(j, name));
    ok = file_pwrite_all(j->fd, record.data, record.len, j->size) == 0 && (!sync || fdatasync(j->fd) == 0);
    j->size += ok ? record.len : 0; /* a hole would hide later records */
    buf_fini(&record);
    return ok || fail(j, strerror(errno));
}

/* ---- reading ---- */

static bool next_record(struct reader *file, struct slice *ret_name, struct reader *ret_page)
{
    uint32_t len = reader_be32(file);
    uint64_t sum = reader_be64(file);
    struct slice rest = reader_slice(file, len);

    if (file->bad || len == 0 || siphash13(rest.data, rest.len, 0, 0) != sum)
        return false;
    *ret_page = reader_of(rest);
    *ret_name = reader_lslice(ret_page);
    return !ret_page->bad;
}

static bool read_page(struct reader *r, struct journal_page *p)
{
    uint64_t *numbers[] = {&p->mark,        &p->moved,       &p->bytes,       &p->sum,
                           &p->maybe_twice, &p->next_offset, &p->target_depth};
    uint64_t n;
    uint8_t flags;

    for (size_t i = 0; i < ARRAY_LEN(numbers); i++)
        *numbers[i] = reader_uvarint(r);
    flags = reader_u8(r);
    p->acking = flags & ACKING;
    p->target_nonempty = flags & TARGET_NONEMPTY;
    n = reader_uvarint(r);
    if (n > JOURNAL_BATCH_MAX)
        return false;
    mem_free(p->in_flight);
    p->in_flight = mem_calloc(n + 1, sizeof(p->in_flight[0]));
    for (p->n = 0; p->n < n; p->n++) {
        p->in_flight[p->n].hash = reader_be64(r);
        p->in_flight[p->n].id = reader_be64(r);
        p->in_flight[p->n].confirmed = reader_u8(r) != 0;
    }
    return !r->bad;
}

static bool read_records(struct journal *j, struct slice bytes)
{
    struct reader file = reader_of(bytes), page;
    struct slice name;
    bool ok = true;

    if (bytes.len == 0)
        return true;
    if (!next_record(&file, &name, &page))
        return fail(j, "it is corrupt or not a journal");
    if (!slice_eq(name, slice_str(j->whose)))
        return fail(j,
                    "it belongs to a migration between other servers; specify another file with --journal");
    while (ok && next_record(&file, &name, &page)) {
        char *text = mem_strdup_slice(name);

        ok = read_page(&page, journal_page(j, text)) || fail(j, "it is corrupt");
        mem_free(text);
    }
    return ok;
}

static bool load(struct journal *j)
{
    struct buf bytes = {0};
    int err;
    bool ok;

    j->fd = open(j->path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    if (j->fd < 0)
        return fail(j, strerror(errno));
    if (flock(j->fd, LOCK_EX | LOCK_NB) < 0)
        return fail(j, "another gomsgctl is using it");
    err = file_read(j->path, FILE_MAX, &bytes);
    ok = err == 0 ? read_records(j, buf_slice(&bytes)) : fail(j, err_text(err));
    buf_fini(&bytes);
    return ok;
}

struct journal *journal_open(const char *path, const char *whose)
{
    struct journal *j = mem_zalloc(sizeof(*j));

    j->path = mem_strdup(path);
    j->whose = mem_strdup(whose);
    j->index = json_object();
    if (load(j) && rewrite(j))
        return j;
    journal_close(j, false);
    return NULL;
}

static void keep_only_streams(struct journal *j)
{
    bool any = false;

    for (size_t i = 0; i < j->count; i++) {
        if (j->pages[i]->next_offset == 0)
            j->pages[i]->mark = 0;
        any |= j->pages[i]->mark != 0;
    }
    if (any)
        (void)rewrite(j);
    else
        (void)file_remove(j->path);
}

void journal_close(struct journal *j, bool done)
{
    if (j == NULL)
        return;
    if (done)
        keep_only_streams(j);
    if (j->fd >= 0)
        close(j->fd);
    for (size_t i = 0; i < j->count; i++) {
        mem_free(j->pages[i]->in_flight);
        mem_free(j->pages[i]);
    }
    mem_free(j->pages);
    json_decref(j->index);
    mem_free(j->path);
    mem_free(j->whose);
    mem_free(j);
}
