#include "ctl/selective_restore/backup_reader.h"

#include <signal.h>
#include <stdarg.h>
#include <unistd.h>

#include "base/check.h"
#include "base/fileio.h"
#include "base/mem.h"
#include "ctl/backup_bucket.h"
#include "kv/snapshot.h"

enum { MESSAGE_MAX = 2048 };

bool restore_fail(const char *format, ...)
{
    char text[MESSAGE_MAX], *safe;
    va_list ap;

    va_start(ap, format);
    vsnprintf(text, sizeof(text), format, ap);
    va_end(ap);
    safe = render_name(slice_str(text));
    fprintf(stderr, "gomsgctl: %s\n", safe);
    mem_free(safe);
    return false;
}

void restore_report(const struct ctl_options *o, json_t *report)
{
    if (o->json)
        render_as_json(report);
    else
        render_object(report);
    json_decref(report);
}

/* ---- opening ---- */

bool backup_reader_parse(struct backup_reader *b, const struct ctl_line *l, const struct verb *v,
                         const struct flag *flags)
{
    CHECK(v->max <= RESTORE_ARGUMENTS_MAX);
    if (!flags_read_arguments(l, v, 2, flags, b->arguments, v->max))
        return false;
    if (b->arguments[v->min - 1] == NULL) {
        (void)help_usage(v);
        return false;
    }
    return b->name == NULL || backup_is_in_bucket(b->arguments[0]) ||
           restore_fail("--name selects a backup in a bucket; a directory holds only one");
}

bool backup_reader_check(int err, struct buf *why, const char *what)
{
    if (err != 0 && why->len != 0)
        (void)restore_fail("%.*s", (int)why->len, (const char *)why->data);
    else if (err != 0 && err != ERR_CANCELLED)
        (void)restore_fail("%s in the backup cannot be read: %s", what, err_text(err));
    buf_fini(why);
    return err == 0;
}

bool backup_reader_open(struct backup_reader *b)
{
    const char *location = b->arguments[0];
    struct buf why = {0};
    int err;

    signal(SIGPIPE, SIG_IGN);
    err = backup_is_in_bucket(location) ? bucket_open_for_reading(location, b->name, &why, &b->folder)
                                        : folder_open(location, false, &why, &b->folder);
    if (err == 0)
        err = folder_load(b->folder, &why, &b->manifest);
    if (err == 0)
        err = topo_state_decode(&b->topology, buf_slice(&b->manifest.topology));
    if (err == 0 && b->topology.v.total_partitions != b->manifest.partitions)
        err = ERR_CORRUPT;
    return backup_reader_check(err, &why, "the topology");
}

void backup_reader_close(struct backup_reader *b)
{
    topo_state_free(&b->topology);
    manifest_fini(&b->manifest);
    folder_close(b->folder);
}

/* ---- logs ---- */

const struct backup_piece *backup_reader_state(const struct backup_reader *b, const struct backup_log *l)
{
    const struct backup_piece *first = l->count == 0 ? NULL : &b->manifest.pieces[l->first];

    return first != NULL && first->role == PIECE_STATE ? first : NULL;
}

bool backup_reader_piece(struct backup_reader *b, const struct backup_log *l, const struct backup_piece *p,
                         folder_chunk_fn *fn, void *arg)
{
    struct buf why = {0};

    return backup_reader_check(folder_read(b->folder, &b->manifest, l, p, fn, arg, &why), &why, "a log");
}

bool backup_reader_chunks(struct backup_reader *b, const struct backup_log *l, int64_t from,
                          folder_chunk_fn *fn, void *arg)
{
    for (size_t i = l->first; i < l->first + l->count; i++) {
        const struct backup_piece *p = &b->manifest.pieces[i];

        if (p->role == PIECE_SEGMENT && p->next > from && !backup_reader_piece(b, l, p, fn, arg))
            return false;
    }
    return true;
}

int batches_each(struct slice batches, backup_batch_fn *fn, void *arg)
{
    struct batch_header h;
    int err = 0;

    for (size_t at = 0; err == 0 && at < batches.len; at += h.length) {
        CHECK(batch_header_read(batches.data + at, batches.len - at, &h) == 0 &&
              h.length <= batches.len - at);
        err = fn(arg, &h, slice_of(batches.data + at, h.length));
    }
    return err;
}

struct batch_visitor {
    backup_batch_fn *fn;
    void *arg;
};

static int visit_batches(void *arg, struct slice batches)
{
    const struct batch_visitor *v = arg;

    return batches_each(batches, v->fn, v->arg);
}

bool backup_reader_batches(struct backup_reader *b, const struct backup_log *l, int64_t from,
                           backup_batch_fn *fn, void *arg)
{
    return backup_reader_chunks(b, l, from, visit_batches, &(struct batch_visitor){fn, arg});
}

/* ---- keyspaces ---- */

struct keyspace_load {
    struct kv *kv; /* borrowed */
    bool with_keys;
    int64_t from; /* the snapshot has the effects below this offset */
    int fd;       /* a temporary copy of the snapshot */
    uint64_t bytes;
};

static int apply_effect(const struct keyspace_load *k, const struct effect *e)
{
    return k->with_keys || e->db == KV_DB_INTERNAL ? kv_apply(k->kv, e) : 0;
}

static int apply_block(void *arg, struct slice block)
{
    struct reader r = reader_of(block);
    struct effect e;
    int err = 0;

    while (err == 0 && reader_left(&r) != 0 && (err = kv_snapshot_read_effect(&r, &e)) == 0)
        err = apply_effect(arg, &e);
    return err;
}

static int apply_batch(void *arg, const struct batch_header *h, struct slice batch)
{
    const struct keyspace_load *k = arg;
    struct record_iter it;
    struct record r;
    struct effect e;
    int err;

    record_iter_init(&it, h, slice_of(batch.data + BATCH_HEADER_SIZE, batch.len - BATCH_HEADER_SIZE));
    while ((err = record_iter_next(&it, &r)) == 1)
        if (r.offset >= k->from && ((err = effect_read(&r, &e)) != 0 || (err = apply_effect(k, &e)) != 0))
            break;
    return err;
}

static int copy_chunk(void *arg, struct slice bytes)
{
    struct keyspace_load *k = arg;
    int err = file_pwrite_all(k->fd, bytes.data, bytes.len, k->bytes);

    k->bytes += bytes.len;
    if (err != 0)
        (void)restore_fail("the temporary file in TMPDIR: %s", err_text(err));
    return err == 0 ? 0 : ERR_CANCELLED;
}

static bool load_snapshot(struct backup_reader *b, const struct backup_log *l, const struct backup_piece *p,
                          struct keyspace_load *k)
{
    struct buf why = {0};
    bool ok;

    k->from = p->base;
    k->fd = backup_open_temporary(&why);
    if (k->fd < 0)
        return backup_reader_check(k->fd, &why, "a snapshot");
    ok = backup_reader_piece(b, l, p, copy_chunk, k) &&
         backup_reader_check(
             kv_snapshot_scan(k->fd, b->manifest.cluster_id, l->partition, p->base, apply_block, k), &why,
             "a snapshot");
    close(k->fd);
    return ok;
}

struct kv *backup_reader_keyspace(struct backup_reader *b, uint32_t partition, bool with_keys)
{
    const struct backup_log *l = manifest_find(&b->manifest, LOG_MAIN, partition);
    const struct backup_piece *snapshot;
    struct keyspace_load k = {.kv = kv_new(NULL), .with_keys = with_keys};
    bool ok;

    CHECK(l != NULL); /* the manifest is complete */
    snapshot = backup_reader_state(b, l);
    ok = (snapshot == NULL || load_snapshot(b, l, snapshot, &k)) &&
         ((l->start <= k.from && k.from <= l->end) ||
          restore_fail("the log of partition %u in the backup does not continue its snapshot", partition)) &&
         backup_reader_batches(b, l, k.from, apply_batch, &k);
    if (!ok)
        kv_free(k.kv);
    return ok ? k.kv : NULL;
}
