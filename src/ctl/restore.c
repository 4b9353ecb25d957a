/* The commands that read backups and need no server: backup verify, backup list and restore. */
#include <signal.h>
#include <string.h>
#include <sys/stat.h>

#include "base/err.h"
#include "base/mem.h"
#include "cluster/backup/restore.h"
#include "ctl/backup.h"
#include "ctl/backup_bucket.h"
#include "ctl/backup_remote.h"
#include "ctl/backup_report.h"
#include "ctl/client/admin_client.h"
#include "ctl/restore_part.h"

enum { READ_AGAIN = -1 };

/* The options that only `restore` has. */
struct restore_options {
    bool accepts_loss;
    struct part_options part;
};

static void name_bucket(const struct manifest *m, uint64_t remote_bytes)
{
    char *bucket, *prefix;

    backup_locate_tiered(m, &bucket, &prefix);
    fprintf(stderr, "gomsgctl: tiered topics have %llu bytes in their bucket, so the restored cluster needs ",
            (unsigned long long)remote_bytes);
    if (bucket[0] == '\0')
        fprintf(stderr, "the same s3.bucket and s3.prefix\n");
    else
        fprintf(stderr, "s3.bucket \"%s\" and s3.prefix \"%s\"\n", bucket, prefix);
    mem_free(bucket);
    mem_free(prefix);
}

/* Only `backup verify` downloads them, because a restored cluster reads them from the bucket. */
static int check_remote_records(const struct manifest *m, bool verifies, bool accepts_loss, struct buf *why)
{
    int err = backup_read_tiered(m, (struct remote_reading){.downloads = verifies}, why);

    if (err == 0)
        return 0;
    if (err != ERR_UNSUPPORTED && !accepts_loss) {
        buf_put_str(why,
                    verifies
                        ? "; the backup cannot be restored whole"
                        : "; to restore the backup without a check of its remote records, add --accept-loss");
        return ERR_NOT_FOUND;
    }
    fprintf(stderr, "gomsgctl: tiered topics may lack remote records: %.*s\n", (int)why->len,
            (const char *)why->data);
    buf_clear(why);
    return 0;
}

/* Only verifies if data_dir is NULL. READ_AGAIN: a newer backup has replaced the newest one. */
static int try_reading(const struct ctl_options *o, const char *dir, const char *name, const char *data_dir,
                       const struct restore_options *how)
{
    struct manifest m = {0};
    struct backup_meter meter = {0};
    struct restore_source from = how->part.source;
    struct backup_contents contents;
    struct identity id;
    struct buf why = {0};
    json_t *report = NULL;
    int err = backup_is_in_bucket(dir) ? bucket_open_for_reading(dir, name, &why, &from.folder)
                                       : folder_open(dir, false, &why, &from.folder);

    from.manifest = &m;
    from.progress = backup_meter_add;
    from.arg = &meter;
    if (err == 0)
        err = folder_load(from.folder, &why, &m);
    if (err == 0)
        err = check_remote_records(&m, data_dir == NULL, how->accepts_loss, &why);
    if (err == 0) {
        progress_begin(&meter.progress, data_dir == NULL ? "verify" : "restore", manifest_bytes(&m));
        err = data_dir == NULL ? backup_verify(&from, &why, &contents)
                               : backup_restore(&from, data_dir, &why, &contents, &id);
        progress_end(&meter.progress);
    }
    if (err == 0)
        report = backup_report_of(&m, &contents);
    if (err == 0 && data_dir != NULL && contents.remote_bytes != 0)
        name_bucket(&m, contents.remote_bytes);
    if (err == ERR_CORRUPT && backup_is_in_bucket(dir))
        buf_put_str(&why,
                    data_dir == NULL
                        ? "; if the cluster still has the data, delete this object and take a new backup"
                        : "; select another backup of gomsgctl backup list with --name");
    if (err == 0 && data_dir != NULL) {
        backup_report_id(report, "new_cluster_id", id.cluster_id);
        backup_report_number(report, "node", id.node_id);
        part_print_next_step(&from, data_dir, contents.partitions_option);
    }
    folder_close(from.folder);
    manifest_fini(&m);
    if (err == ERR_AGAIN && name == NULL && backup_is_in_bucket(dir)) {
        fprintf(stderr, "gomsgctl: a newer backup has replaced this one; starting again\n");
        buf_fini(&why);
        return READ_AGAIN;
    }
    if (err != 0)
        return backup_refuse(&why);
    buf_fini(&why);
    return backup_report_show(o, report);
}

static int read_backup(const struct ctl_options *o, const char *dir, const char *name, const char *data_dir,
                       const struct restore_options *how)
{
    int code;

    do
        code = try_reading(o, dir, name, data_dir, how);
    while (code == READ_AGAIN);
    return code;
}

/* Reads `count` paths, of which the first is the backup, and --name. */
static bool read_selection(int argc, char *const *argv, int count, const char **ret_paths,
                           const char **ret_name, struct restore_options *ret_how)
{
    int found = 0;

    *ret_name = NULL;
    for (int i = 0; i < argc; i++) {
        if (ret_how != NULL && part_option_read(&ret_how->part, argc, argv, &i))
            continue;
        if (strcmp(argv[i], "--name") == 0 && i + 1 < argc)
            *ret_name = argv[++i];
        else if (strcmp(argv[i], "--accept-loss") == 0 && ret_how != NULL)
            ret_how->accepts_loss = true;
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

    if (!read_selection(argc, argv, 1, &dir, &name, NULL)) {
        fprintf(stderr, "usage: gomsgctl backup verify DIR\n"
                        "       gomsgctl backup verify s3://BUCKET/PREFIX [--name BACKUP]\n");
        return EXIT_USAGE;
    }
    signal(SIGPIPE, SIG_IGN);
    return read_backup(o, dir, name, NULL, &(struct restore_options){0});
}

int restore_main(const struct ctl_options *o, int argc, char *const *argv)
{
    const char *paths[2], *name;
    struct restore_options how = {0};

    if (!read_selection(argc, argv, 2, paths, &name, &how) || paths[1][0] == '\0') {
        fprintf(stderr,
                "usage: gomsgctl restore DIR DATA_DIR [--accept-loss]\n"
                "       gomsgctl restore s3://BUCKET/PREFIX DATA_DIR [--name BACKUP] [--accept-loss]\n"
                "       for one of several nodes, add: --node I --of N [--id TEXT]\n");
        return EXIT_USAGE;
    }
    if (!part_options_apply(&how.part))
        return EXIT_USAGE;
    signal(SIGPIPE, SIG_IGN);
    umask(077);
    return read_backup(o, paths[0], name, paths[1], &how);
}

static void add_listed(const char *name, const struct manifest *m, const char *error, void *rows)
{
    json_t *row = json_pack("{s:s, s:s}", "name", name, "error", error);

    if (m != NULL)
        json_object_update_new(row, backup_report_of(m, NULL));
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
        return backup_refuse(&why);
    buf_fini(&why);
    return EXIT_DONE;
}
