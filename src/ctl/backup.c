/* Downloads backups. A backup runs in rounds: each fixes a cluster-wide backup point
 * and fetches the pieces that the directory lacks. If a node fails, the next round fixes a new point and
 * reuses everything fetched so far. */
#include "ctl/backup.h"

#include <jansson.h>
#include <math.h>
#include <signal.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/thread.h"
#include "cluster/backup/offline_topics.h"
#include "cluster/backup/protocol.h"
#include "config/size.h"
#include "ctl/backup_bucket.h"
#include "ctl/backup_client.h"
#include "ctl/backup_report.h"
#include "ctl/client/admin_client.h"

#define MIB (1024.0 * 1024.0)
#define RATE_LEAST 0.01 /* MiB a second */

enum {
    RATE_DEFAULT = 100,
    SUM_DISCOUNT = 8, /* a remote checksum uses the disk but not the network */
    CANDIDATES = 3,   /* local pieces tried for each piece of the backup point */
    BROKEN_MAX = 20,  /* rounds that fail while pieces are fetched */
    DAMAGED_MAX =
        3, /* of those, for a corrupt piece, which may just have been compacted, or for remote records */
    CLAIM_RETRY_MS = 1000, /* a leader stores a trim within that time */
    RETRY_MS = 250,
    BACKOFF_FACTOR = 9, /* after a failed backup point, wait this multiple of its write pause */
    RANGE_LEAST = 4096,
};

struct backup {
    const struct ctl_options *options;
    const char *dir;
    int64_t keep; /* backups in a bucket; 0: not given */
    double rate;  /* bytes a second; 0: no bound */
    struct backup_folder *folder;
    struct backup_nodes *nodes;
    struct manifest point;
    struct buf why;
    struct backup_meter meter;
    uint64_t due_us; /* when the rate limit allows the next request */
    uint64_t fetched;
    bool folder_failed; /* another round would not help */
};

/* ---- one piece ---- */

/* Waits until the rate limit allows `cost` bytes. Idle time gives credit for at most one range. */
static void pace(struct backup *b, size_t cost)
{
    uint64_t now = clock_mono_us();

    backup_nodes_keepalive(b->nodes);
    if (b->rate == 0)
        return;
    if (b->due_us > now)
        thread_sleep_us(b->due_us - now);
    b->due_us = MAX_OF(b->due_us, now) + (uint64_t)((double)cost * 1e6 / b->rate);
}

/* A tenth of a second's worth. */
static size_t range_of(const struct backup *b, uint64_t left)
{
    double most = b->rate == 0 ? BACKUP_RANGE_MAX
                               : MIN_OF(MAX_OF(b->rate / 10, (double)RANGE_LEAST), (double)BACKUP_RANGE_MAX);

    return (size_t)MIN_OF(left, (uint64_t)most);
}

static int in_folder(struct backup *b, int err)
{
    b->folder_failed |= err != 0 && err != ERR_CORRUPT;
    return err;
}

static int keepalive(void *arg, struct slice bytes)
{
    (void)bytes;
    backup_nodes_keepalive(((struct backup *)arg)->nodes);
    return 0;
}

static int copy_run(void *arg, struct slice bytes)
{
    struct backup *b = arg;

    backup_nodes_keepalive(b->nodes);
    return in_folder(b, folder_write(b->folder, bytes, &b->why));
}

/* Returns 1 if the node's file starts with the local piece `old`, 0 if not, or ERR_*. */
static int begins_with(struct backup *b, const struct backup_log *l, const struct backup_piece *p,
                       const struct backup_piece *old)
{
    uint32_t crc = 0;

    if (p->has_crc && old->bytes == p->bytes)
        return old->crc == p->crc;
    for (uint64_t pos = 0, len; pos < old->bytes; pos += len) {
        int err;

        len = range_of(b, old->bytes - pos);
        pace(b, len / SUM_DISCOUNT);
        err = backup_nodes_sum(b->nodes, l, p, pos, len, &b->why, &crc);
        if (err != 0)
            return err;
    }
    return crc == old->crc;
}

/* Returns 1 and sets *ret if the directory has the piece or a prefix of it, 0 if not, or ERR_*. */
static int find_old(struct backup *b, const struct backup_log *l, const struct backup_piece *p,
                    struct backup_piece *ret)
{
    int found = 0;

    for (unsigned i = 0; i < CANDIDATES && found == 0 && folder_find(b->folder, l, p, i, ret); i++)
        found = begins_with(b, l, p, ret);
    return found;
}

/* Whether an old piece is still valid. A corrupt one is fetched again. */
static bool read_old(struct backup *b, const struct backup_log *l, const struct backup_piece *old,
                     folder_chunk_fn *fn)
{
    struct buf damage = {0};
    int err = folder_read(b->folder, &b->point, l, old, fn, b, &damage);

    if (damage.len != 0)
        fprintf(stderr, "gomsgctl: %.*s; fetching it again\n", (int)damage.len, (const char *)damage.data);
    buf_fini(&damage);
    return err == 0;
}

static int fetch_from(struct backup *b, const struct backup_log *l, struct backup_piece *p, uint64_t pos)
{
    backup_meter_add(&b->meter, pos);
    while (pos < p->bytes) {
        size_t len = range_of(b, p->bytes - pos);
        struct slice range;
        int err;

        pace(b, len);
        err = backup_nodes_read(b->nodes, l, p, pos, len, &b->why, &range);
        if (err == 0)
            err = in_folder(b, folder_write(b->folder, range, &b->why));
        if (err != 0)
            return err;
        pos += len;
        b->fetched += len;
        backup_meter_add(&b->meter, len);
    }
    return in_folder(b, folder_end(b->folder, &b->point, l, p, keepalive, b, &b->why));
}

static int get_piece(struct backup *b, const struct backup_log *l, struct backup_piece *p)
{
    struct backup_piece old;
    int found = find_old(b, l, p, &old), err;

    if (found < 0)
        return found;
    /* A bucket verifies its objects itself. */
    if (found && old.bytes == p->bytes && (backup_is_in_bucket(b->dir) || read_old(b, l, &old, keepalive))) {
        p->crc = old.crc;
        backup_meter_add(&b->meter, p->bytes);
        return 0;
    }
    err = in_folder(b, folder_begin(b->folder, &b->why));
    if (err != 0 || !found || old.bytes == p->bytes)
        return err != 0 ? err : fetch_from(b, l, p, 0);
    if (read_old(b, l, &old, copy_run))
        return fetch_from(b, l, p, old.bytes);
    err = b->folder_failed ? ERR_IO : in_folder(b, folder_begin(b->folder, &b->why));
    return err != 0 ? err : fetch_from(b, l, p, 0);
}

/* ---- rounds ---- */

/* A new, empty cluster at the old address must not overwrite the backup that it needs. */
int backup_load_previous(struct backup_folder *f, const char *location, const uint8_t cluster_id[16],
                         struct buf *why, struct manifest *ret)
{
    int err = folder_load(f, why, ret);

    if (err == 0 && memcmp(ret->cluster_id, cluster_id, sizeof(ret->cluster_id)) != 0) {
        buf_printf(why, "%s holds the backup of another cluster; use a new %s", location,
                   backup_is_in_bucket(location) ? "prefix" : "directory");
        err = ERR_FOREIGN;
    } else if (err == ERR_NOT_FOUND || err == ERR_CORRUPT) {
        buf_clear(why);
        manifest_fini(ret);
        *ret = (struct manifest){0};
        err = 0;
    }
    return err;
}

static int check_folder(struct backup *b)
{
    struct manifest last;
    int err = backup_load_previous(b->folder, b->dir, b->point.cluster_id, &b->why, &last);

    manifest_fini(&last);
    return in_folder(b, err != 0 ? err : folder_scan(b->folder, &b->why));
}

static int get_pieces(struct backup *b)
{
    int err = check_folder(b);

    b->meter.done = 0;
    progress_begin(&b->meter.progress, "backup", manifest_bytes(&b->point));
    for (const struct backup_log *l = b->point.logs; l < b->point.logs + b->point.log_count && err == 0;
         l++) {
        for (size_t i = 0; i < l->count && err == 0; i++) {
            err = get_piece(b, l, &b->point.pieces[l->first + i]);
            if (err == ERR_CORRUPT)
                backup_nodes_check(b->nodes, l, &b->point.pieces[l->first + i], &b->why);
        }
    }
    progress_end(&b->meter.progress);
    return err;
}

static int fix_point(struct backup *b)
{
    int limit_ms = b->options->timeout_ms != 0 ? b->options->timeout_ms : ANSWER_MS;
    uint64_t until = 0;

    for (;;) {
        int err;

        buf_clear(&b->why);
        manifest_fini(&b->point);
        err = backup_nodes_fix_point(b->nodes, &b->why, &b->point);
        if (err == 0 || err == ERR_ACCESS || (until != 0 && clock_mono_us() > until))
            return err;
        if (until == 0) {
            until = clock_mono_us() + (uint64_t)limit_ms * 1000;
            fprintf(stderr, "gomsgctl: %.*s; trying again\n", (int)b->why.len, (const char *)b->why.data);
        }
        thread_sleep_us((uint64_t)RETRY_MS * 1000 + BACKOFF_FACTOR * backup_nodes_held_us(b->nodes));
    }
}

static int run_rounds(struct backup *b)
{
    for (unsigned broken = 1, damaged = 0;; broken++) {
        uint64_t fixed_us = clock_boot_us();
        int err = fix_point(b);

        if (err != 0)
            return err;
        err = get_pieces(b);
        damaged += err == ERR_CORRUPT;
        if (err == 0 && (err = backup_nodes_claim(b->nodes, &b->point, fixed_us, &b->why)) != 0) {
            damaged++;
            thread_sleep_ms(CLAIM_RETRY_MS);
        }
        if (err == 0 || err == ERR_ACCESS || b->folder_failed || broken == BROKEN_MAX ||
            damaged == DAMAGED_MAX)
            return err;
        fprintf(stderr, "gomsgctl: %.*s; continuing with a new backup point\n", (int)b->why.len,
                (const char *)b->why.data);
    }
}

/* ---- offline topics ---- */

struct kept_logs {
    struct backup *backup;
    struct manifest last, kept;
    int err; /* the bucket could not be read */
};

static bool is_unavailable(const struct backup *b, int err)
{
    return backup_is_in_bucket(b->dir) && err != 0 && err != ERR_NOT_FOUND && err != ERR_CORRUPT;
}

static void keep_offline_log(const struct offline_log *offline, void *arg)
{
    struct kept_logs *k = arg;
    struct backup *b = k->backup;
    const struct backup_log *l = manifest_find(&k->last, LOG_TOPIC, offline->id);

    if (k->err != 0 || l == NULL || manifest_find(&b->point, LOG_TOPIC, offline->id) != NULL)
        return;
    for (size_t i = 0; i < l->count; i++) {
        int err;

        buf_clear(&b->why);
        err = folder_read(b->folder, &k->last, l, &k->last.pieces[l->first + i], keepalive, b, &b->why);
        if (is_unavailable(b, err))
            k->err = err;
        else if (err != 0)
            fprintf(stderr, "gomsgctl: %.*s\n", (int)b->why.len, (const char *)b->why.data);
        if (err != 0)
            return;
    }
    manifest_copy_log(&k->kept, &k->last, l);
    k->kept.logs[k->kept.log_count - 1].partition = offline->partition;
}

/* The previous backup may be the only copy that is left of them. */
static int keep_offline_logs(struct backup *b)
{
    struct kept_logs k = {.backup = b};
    int err = folder_load(b->folder, &b->why, &k.last);

    k.err = is_unavailable(b, err) ? err : 0;
    if (err == 0)
        manifest_each_offline_log(&b->point, keep_offline_log, &k);
    manifest_merge(&b->point, &k.kept);
    manifest_fini(&k.kept);
    manifest_fini(&k.last);
    if (k.err == 0)
        buf_clear(&b->why);
    return k.err;
}

/* ---- the command ---- */

/* Unlike in other subcommands, a number without a unit is in MiB per second. */
static bool read_rate(const char *text, double *ret_mib)
{
    struct buf why = {0};
    int64_t bytes = 0;
    bool ok;

    if (slice_to_double(slice_str(text), ret_mib))
        return isfinite(*ret_mib);
    ok = config_parse_rate(text, &bytes, &why) == 0 && why.len == 0;
    *ret_mib = (double)bytes / MIB;
    buf_fini(&why);
    return ok;
}

static bool read_arguments(struct backup *b, int argc, char *const *argv)
{
    double mib = RATE_DEFAULT;

    for (int i = 0; i < argc; i++) {
        if (strcmp(argv[i], "--keep") == 0) {
            if (++i == argc || !slice_to_i64(slice_str(argv[i]), &b->keep) || b->keep < 1 ||
                b->keep > BUCKET_KEEP_MAX)
                return false;
        } else if (strcmp(argv[i], "--rate") != 0) {
            if (b->dir != NULL)
                return false;
            b->dir = argv[i];
        } else if (++i == argc || !read_rate(argv[i], &mib) || (mib != 0 && mib < RATE_LEAST)) {
            return false;
        }
    }
    b->rate = mib * MIB;
    return b->dir != NULL && (b->keep == 0 || backup_is_in_bucket(b->dir));
}

static void warn_of_cache_mode(const struct ctl_options *o)
{
    int code;
    json_t *rows = client_ask_json(o, 3, (char *[]){"config", "get", "kv.persistence"}, true, &code);
    const char *value = json_string_value(json_object_get(json_array_get(rows, 0), "value"));

    if (value != NULL && strcmp(value, "none") == 0)
        fprintf(stderr, "gomsgctl: kv.persistence is none, so the backup holds no Redis keys\n");
    json_decref(rows);
}

static void release_claim(void *backup, const struct manifest *deleted)
{
    backup_release_claim(((struct backup *)backup)->options, deleted);
}

int backup_main(const struct ctl_options *o, int argc, char *const *argv)
{
    struct backup b = {.options = o};
    int code, err;

    if (!read_arguments(&b, argc, argv)) {
        fprintf(stderr,
                "usage: gomsgctl backup DIR [--rate RATE]    (such as 50MiB/s; at least 11KiB/s, or off)\n"
                "       gomsgctl backup s3://BUCKET/PREFIX [--rate RATE] [--keep N]\n");
        return EXIT_USAGE;
    }
    signal(SIGPIPE, SIG_IGN);
    b.nodes = backup_nodes_open(o, &code);
    if (b.nodes == NULL)
        return code;
    err = backup_is_in_bucket(b.dir) ? bucket_open_for_backup(b.dir, (uint32_t)b.keep, &b.why, &b.folder)
                                     : folder_open(b.dir, true, &b.why, &b.folder);
    if (err == 0)
        err = run_rounds(&b);
    if (err == 0)
        err = keep_offline_logs(&b);
    backup_nodes_free(b.nodes);
    if (err == 0) /* after a failure, the manifest may exist nevertheless */
        err = folder_commit(b.folder, &b.point, release_claim, &b, &b.why);
    else
        backup_release_claim(o, &b.point);
    if (err == 0) {
        json_t *report = backup_report_of(&b.point, NULL);

        backup_report_number(report, "fetched_bytes", b.fetched);
        warn_of_cache_mode(o);
        backup_report_completion(o);
        code = backup_report_show(o, report);
    } else {
        code = backup_refuse(&b.why);
    }
    folder_close(b.folder);
    manifest_fini(&b.point);
    buf_fini(&b.why);
    return code;
}
