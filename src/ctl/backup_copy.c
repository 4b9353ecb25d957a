/* gomsgctl backup copy: copies a backup with the remote records of its tiered topics to a bucket. */
#include <signal.h>
#include <stdio.h>

#include "base/err.h"
#include "cluster/backup/remote_copy.h"
#include "ctl/backup.h"
#include "ctl/backup_bucket.h"
#include "ctl/backup_remote.h"
#include "ctl/backup_report.h"
#include "ctl/client/admin_client.h"

struct copy {
    const char *source, *destination, *name;
    int64_t keep;
    bool is_repeated; /* the destination has this backup, which must not count twice for --keep */
    struct backup_folder *from, *to;
    struct manifest manifest;
    struct remote_copy remote;
    struct backup_meter meter;
    uint64_t copied_bytes; /* of pieces */
    struct buf why, write_error;
};

static bool read_arguments(struct copy *c, int argc, char *const *argv)
{
    for (int i = 0; i < argc; i++) {
        if (strcmp(argv[i], "--name") == 0 && i + 1 < argc) {
            c->name = argv[++i];
        } else if (strcmp(argv[i], "--keep") == 0) {
            if (++i == argc || !slice_to_i64(slice_str(argv[i]), &c->keep) || c->keep < 1 ||
                c->keep > BUCKET_KEEP_MAX)
                return false;
        } else if (c->destination == NULL) {
            *(c->source == NULL ? &c->source : &c->destination) = argv[i];
        } else {
            return false;
        }
    }
    return c->destination != NULL && backup_is_in_bucket(c->destination) &&
           strcmp(c->source, c->destination) != 0 && (c->name == NULL || backup_is_in_bucket(c->source));
}

static int write_chunk(void *copy, struct slice bytes)
{
    struct copy *c = copy;

    backup_meter_add(&c->meter, bytes.len);
    return folder_write(c->to, bytes, &c->write_error);
}

static int ignore_chunk(void *arg, struct slice bytes)
{
    (void)arg;
    (void)bytes;
    return 0;
}

static bool has_piece(const struct backup_folder *f, const struct backup_log *l, const struct backup_piece *p)
{
    struct backup_piece stored;

    for (unsigned i = 0; folder_find(f, l, p, i, &stored) && stored.bytes == p->bytes; i++)
        if (stored.crc == p->crc)
            return true;
    return false;
}

static int copy_piece(struct copy *c, const struct backup_log *l, struct backup_piece *p)
{
    int err;

    if (has_piece(c->to, l, p)) {
        backup_meter_add(&c->meter, p->bytes);
        return 0;
    }
    c->copied_bytes += p->bytes;
    err = folder_begin(c->to, &c->why);
    if (err == 0)
        err = folder_read(c->from, &c->manifest, l, p, write_chunk, c, &c->why);
    buf_put_slice(&c->why, buf_slice(&c->write_error));
    return err != 0 ? err : folder_end(c->to, &c->manifest, l, p, ignore_chunk, NULL, &c->why);
}

static int copy_pieces(struct copy *c)
{
    struct manifest *m = &c->manifest;
    int err = folder_scan(c->to, &c->why);

    progress_begin(&c->meter.progress, "copy", manifest_bytes(m));
    for (const struct backup_log *l = m->logs; l < m->logs + m->log_count; l++)
        for (size_t i = 0; i < l->count && err == 0; i++)
            err = copy_piece(c, l, &m->pieces[l->first + i]);
    progress_end(&c->meter.progress);
    return err;
}

static int copy_remote_records(struct copy *c)
{
    struct buf entries = {0};
    int err = backup_remote_entries(&c->manifest, &entries, &c->why);

    if (err == 0)
        err = bucket_open_copied_records(c->destination, &c->why, &c->remote.to, &c->remote.grace_s);
    if (err == 0 && entries.len != 0)
        err = backup_open_tiered(&c->manifest, &c->why, &c->remote.from);
    if (err == 0 && entries.len != 0)
        err = remote_copy_add(&c->remote, &c->manifest, &c->why);
    buf_fini(&entries);
    return err;
}

static int prune_remote_records(void *copy, const struct map *kept, struct buf *why)
{
    struct copy *c = copy;

    return remote_copy_prune(&c->remote, c->manifest.cluster_id, kept, why);
}

/* Only a node can release the claim of a backup that is no copy. */
static void report_claim(void *arg, const struct manifest *deleted)
{
    (void)arg;
    if (!backup_has_own_records(deleted) && backup_remote_of(deleted).token != 0)
        fprintf(stderr, "gomsgctl: its claim stays in the bucket; run gomsgctl tier release backup-%016llx\n",
                (unsigned long long)backup_remote_of(deleted).token);
}

/* The copy becomes the newest backup there, which a restore selects and for which older ones are deleted. */
static int check_destination(struct copy *c)
{
    struct manifest last;
    int err = backup_load_previous(c->to, c->destination, c->manifest.cluster_id, &c->why, &last);

    if (err == 0 && last.time_ms > c->manifest.time_ms) {
        buf_printf(&c->why, "%s holds a newer backup; copy the oldest first, or use a new prefix",
                   c->destination);
        err = ERR_EXISTS;
    }
    c->is_repeated = err == 0 && last.time_ms == c->manifest.time_ms &&
                     (backup_has_own_records(&last) || last.remote.len == 0);
    manifest_fini(&last);
    return err;
}

static int run(struct copy *c)
{
    int err = backup_is_in_bucket(c->source) ? bucket_open_for_reading(c->source, c->name, &c->why, &c->from)
                                             : folder_open(c->source, false, &c->why, &c->from);

    if (err == 0)
        err = folder_load(c->from, &c->why, &c->manifest);
    if (err == 0)
        err =
            bucket_open_for_copy(c->destination, (uint32_t)c->keep, prune_remote_records, c, &c->why, &c->to);
    if (err == 0)
        err = check_destination(c);
    if (err == 0)
        err = copy_pieces(c);
    if (err == 0)
        err = copy_remote_records(c);
    return err != 0 || c->is_repeated ? err : folder_commit(c->to, &c->manifest, report_claim, NULL, &c->why);
}

int backup_copy_main(const struct ctl_options *o, int argc, char *const *argv)
{
    struct copy c = {0};
    int code;

    if (!read_arguments(&c, argc, argv)) {
        fprintf(
            stderr,
            "usage: gomsgctl backup copy DIR s3://BUCKET/PREFIX [--keep N]\n"
            "       gomsgctl backup copy s3://BUCKET/PREFIX s3://BUCKET/PREFIX [--name BACKUP] [--keep N]\n");
        return EXIT_USAGE;
    }
    signal(SIGPIPE, SIG_IGN);
    if (run(&c) == 0) {
        json_t *report = backup_report_of(&c.manifest, NULL);

        backup_report_number(report, "copied_bytes", c.copied_bytes + c.remote.copied_bytes);
        backup_report_number(report, "copied_objects", c.remote.copied_objects);
        code = backup_report_show(o, report);
    } else {
        code = backup_refuse(&c.why);
    }
    folder_close(c.from);
    folder_close(c.to);
    s3_close(c.remote.from);
    s3_close(c.remote.to);
    manifest_fini(&c.manifest);
    buf_fini(&c.why);
    buf_fini(&c.write_error);
    return code;
}
