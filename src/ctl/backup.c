/* Downloads, verifies and restores backups. A backup runs in rounds: each fixes a cluster-wide backup point
 * and fetches the pieces that the directory lacks. If a node fails, the next round fixes a new point and
 * reuses everything fetched so far. */
#include "ctl/backup.h"

#include <jansson.h>
#include <math.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/thread.h"
#include "cluster/backup/offline_topics.h"
#include "cluster/backup/restore.h"
#include "cluster/backup/protocol.h"
#include "config/size.h"
#include "ctl/backup_bucket.h"
#include "ctl/backup_client.h"
#include "ctl/client/admin_client.h"
#include "ctl/progress.h"

#define MIB (1024.0 * 1024.0)
#define RATE_LEAST 0.01 /* MiB a second */

enum {
    RATE_DEFAULT = 100,
    KEEP_MAX = 100000,
    SUM_DISCOUNT = 8, /* a remote checksum uses the disk but not the network */
    CANDIDATES = 3,   /* local pieces tried for each piece of the backup point */
    BROKEN_MAX = 20,  /* rounds that fail while pieces are fetched */
    DAMAGED_MAX = 3,  /* of those, for a corrupt piece, which may just have been compacted */
    RETRY_MS = 250,
    BACKOFF_FACTOR = 9, /* after a failed backup point, wait this multiple of its write pause */
    RANGE_LEAST = 4096,
};

struct meter {
    struct progress progress;
    uint64_t done;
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
    struct meter meter;
    uint64_t due_us; /* when the rate limit allows the next request */
    uint64_t fetched;
    bool folder_failed; /* another round would not help */
};

/* ---- output ---- */

static int refuse(struct buf *why)
{
    fprintf(stderr, "gomsgctl: %.*s\n", (int)why->len, (const char *)why->data);
    buf_fini(why);
    return EXIT_REFUSED;
}

static void count(void *arg, size_t bytes)
{
    struct meter *m = arg;

    m->done += bytes;
    progress_update(&m->progress, m->done, 0);
}

static void put_number(json_t *report, const char *name, uint64_t n)
{
    json_object_set_new(report, name, json_integer((json_int_t)n));
}

static void put_id(json_t *report, const char *name, const uint8_t id[16])
{
    char text[33];

    identity_hex(id, text);
    json_object_set_new(report, name, json_string(text));
}

struct offline_report {
    const struct manifest *manifest;
    json_t *topics;
};

static void report_offline_log(const struct offline_log *l, void *arg)
{
    const struct offline_report *r = arg;
    const struct backup_log *kept = manifest_find(r->manifest, LOG_TOPIC, l->id);
    json_t *name = json_stringn((const char *)l->topic.data, l->topic.len);

    fprintf(stderr, "gomsgctl: partition %u of topic %.*s was offline; the backup has ", l->index,
            (int)l->topic.len, (const char *)l->topic.data);
    if (kept != NULL)
        fprintf(stderr, "only its records before offset %lld, from an earlier backup\n",
                (long long)kept->end);
    else
        fprintf(stderr, "none of its records\n");
    if (!json_equal(name, json_array_get(r->topics, json_array_size(r->topics) - 1)))
        json_array_append(r->topics, name);
    json_decref(name);
}

static void report_offline_topics(const struct manifest *m, json_t *report)
{
    struct offline_report r = {m, json_array()};

    manifest_each_offline_log(m, report_offline_log, &r);
    if (json_array_size(r.topics) != 0)
        json_object_set(report, "offline_topics", r.topics);
    json_decref(r.topics);
}

static json_t *report_of(const struct manifest *m, const struct backup_contents *contents)
{
    json_t *report = json_object();
    char time[CLOCK_TEXT];

    put_id(report, "cluster_id", m->cluster_id);
    json_object_set_new(report, "time", json_string(clock_text(m->time_ms, time)));
    put_number(report, "level", m->level);
    put_number(report, "partitions", m->partitions);
    if (contents != NULL) {
        put_number(report, "topics", contents->topics);
        put_number(report, "queues", contents->queues);
        put_number(report, "users", contents->users);
    }
    put_number(report, "pieces", m->piece_count);
    put_number(report, "total_bytes", manifest_bytes(m));
    report_offline_topics(m, report);
    return report;
}

static int show(const struct ctl_options *o, json_t *report)
{
    char *text = json_dumps(report, JSON_COMPACT);

    if (o->json)
        render_json(text);
    else
        render_object(report);
    free(text);
    json_decref(report);
    return EXIT_DONE;
}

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
    count(&b->meter, pos);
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
        count(&b->meter, len);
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
        count(&b->meter, p->bytes);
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
static int check_folder(struct backup *b)
{
    struct manifest last;
    int err = folder_load(b->folder, &b->why, &last);

    if (err == 0 && memcmp(last.cluster_id, b->point.cluster_id, sizeof(last.cluster_id)) != 0) {
        buf_printf(&b->why, "%s holds the backup of another cluster; use a new %s", b->dir,
                   backup_is_in_bucket(b->dir) ? "prefix" : "directory");
        err = ERR_FOREIGN;
    } else if (err == ERR_NOT_FOUND || err == ERR_CORRUPT) {
        buf_clear(&b->why);
        err = 0;
    }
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
        int err = fix_point(b);

        if (err != 0)
            return err;
        err = get_pieces(b);
        damaged += err == ERR_CORRUPT;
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
                b->keep > KEEP_MAX)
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
    if (err == 0)
        err = folder_commit(b.folder, &b.point, &b.why);
    if (err == 0) {
        json_t *report = report_of(&b.point, NULL);

        put_number(report, "fetched_bytes", b.fetched);
        warn_of_cache_mode(o);
        backup_report_completion(o);
        code = show(o, report);
    } else {
        code = refuse(&b.why);
    }
    folder_close(b.folder);
    manifest_fini(&b.point);
    buf_fini(&b.why);
    return code;
}

/* ---- without a server ---- */

/* Only verifies if data_dir is NULL. */
static int read_backup(const struct ctl_options *o, const char *dir, const char *name, const char *data_dir)
{
    struct manifest m = {0};
    struct meter meter = {0};
    struct restore_source from = {.manifest = &m, .progress = count, .arg = &meter};
    struct backup_contents contents;
    struct identity id;
    struct buf why = {0};
    json_t *report = NULL;
    int err = backup_is_in_bucket(dir) ? bucket_open_for_reading(dir, name, &why, &from.folder)
                                       : folder_open(dir, false, &why, &from.folder);

    if (err == 0)
        err = folder_load(from.folder, &why, &m);
    if (err == 0) {
        progress_begin(&meter.progress, data_dir == NULL ? "verify" : "restore", manifest_bytes(&m));
        err = data_dir == NULL ? backup_verify(&from, &why, &contents)
                               : backup_restore(&from, data_dir, &why, &contents, &id);
        progress_end(&meter.progress);
    }
    if (err == 0)
        report = report_of(&m, &contents);
    if (err == 0 && contents.remote_bytes != 0)
        fprintf(stderr,
                "gomsgctl: tiered topics have %llu bytes in their bucket, which the backup only refers to "
                "and which were not checked; "
                "a restored cluster needs the same s3.bucket and s3.prefix\n",
                (unsigned long long)contents.remote_bytes);
    if (err == ERR_CORRUPT && backup_is_in_bucket(dir))
        buf_put_str(&why,
                    data_dir == NULL
                        ? "; if the cluster still has the data, delete this object and take a new backup"
                        : "; select another backup of gomsgctl backup list with --name");
    if (err == 0 && data_dir != NULL) {
        put_id(report, "new_cluster_id", id.cluster_id);
        put_number(report, "node", id.node_id);
        fprintf(stderr,
                "gomsgctl: start a node on %s with cluster.total_partitions %u; others join it with "
                "empty data directories\n",
                data_dir, contents.partitions_option);
    }
    folder_close(from.folder);
    manifest_fini(&m);
    return err == 0 ? show(o, report) : refuse(&why);
}

/* Reads `count` paths, of which the first is the backup, and --name. */
static bool read_selection(int argc, char *const *argv, int count, const char **ret_paths,
                           const char **ret_name)
{
    int found = 0;

    *ret_name = NULL;
    for (int i = 0; i < argc; i++) {
        if (strcmp(argv[i], "--name") == 0 && i + 1 < argc)
            *ret_name = argv[++i];
        else if (found < count)
            ret_paths[found++] = argv[i];
        else
            return false;
    }
    return found == count && (*ret_name == NULL || backup_is_in_bucket(ret_paths[0]));
}

int backup_verify_main(const struct ctl_options *o, int argc, char *const *argv)
{
    const char *dir, *name;

    if (!read_selection(argc, argv, 1, &dir, &name)) {
        fprintf(stderr, "usage: gomsgctl backup verify DIR\n"
                        "       gomsgctl backup verify s3://BUCKET/PREFIX [--name BACKUP]\n");
        return EXIT_USAGE;
    }
    signal(SIGPIPE, SIG_IGN);
    return read_backup(o, dir, name, NULL);
}

int restore_main(const struct ctl_options *o, int argc, char *const *argv)
{
    const char *paths[2], *name;

    if (!read_selection(argc, argv, 2, paths, &name) || paths[1][0] == '\0') {
        fprintf(stderr, "usage: gomsgctl restore DIR DATA_DIR\n"
                        "       gomsgctl restore s3://BUCKET/PREFIX DATA_DIR [--name BACKUP]\n");
        return EXIT_USAGE;
    }
    signal(SIGPIPE, SIG_IGN);
    umask(077);
    return read_backup(o, paths[0], name, paths[1]);
}

static void add_listed(const char *name, const struct manifest *m, const char *error, void *rows)
{
    json_t *row = json_pack("{s:s, s:s}", "name", name, "error", error);

    if (m != NULL)
        json_object_update_new(row, report_of(m, NULL));
    json_array_append_new(rows, row);
}

int backup_list_main(const struct ctl_options *o, const char *url)
{
    struct buf why = {0};
    json_t *rows;
    int err;

    if (!backup_is_in_bucket(url)) {
        fprintf(stderr, "usage: gomsgctl backup list s3://BUCKET/PREFIX    (a directory holds one backup)\n");
        return EXIT_USAGE;
    }
    rows = json_array();
    err = bucket_each_backup(url, add_listed, rows, &why);
    if (err == 0 && json_array_size(rows) == 0)
        fprintf(stderr, "gomsgctl: %s holds no backup\n", url);
    if (err == 0 && o->json)
        render_as_json(rows);
    else if (err == 0)
        render_table(rows, "name:NAME:s|time:TIME:s|total_bytes:SIZE:B|cluster_id:CLUSTER:s-|error:NOTES:w",
                     o->style);
    json_decref(rows);
    if (err != 0)
        return refuse(&why);
    buf_fini(&why);
    return EXIT_DONE;
}
