/* Recovers logs when the manifest is corrupt or missing. Finds the log directories by their identity files,
 * scans every log fully and keeps the valid data.
 *
 * Without sync marks, only a torn tail in the last file is truncated. Earlier files were sealed and complete,
 * so corruption there fails the log. So does a gap, except in a queue's log, which also drops segments from
 * the middle. Finally the logs are synced and get sync marks, so the new manifest is as complete as after a
 * sync round. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "log/backup_pin.h"
#include "log/private.h"

#define DEPTH_MAX 4

/* The identity file does not store the kind, so derive it from the directory names in log.h. */
static enum log_kind kind_of(const char *dir)
{
    return strstr(dir, "/queue/") != NULL ? LOG_QUEUE : strstr(dir, "/topic/") != NULL ? LOG_TOPIC : LOG_MAIN;
}

/* The ids of main logs and queue logs can also be derived from their paths. */
static bool id_of_name(const char *dir, uint64_t *ret)
{
    unsigned partition;
    unsigned long long queue;
    int end = 0;

    if (sscanf(dir, "p-%u/queue/%llx%n", &partition, &queue, &end) == 2 && dir[end] == '\0') {
        *ret = queue;
        return true;
    }
    end = 0;
    if (sscanf(dir, "p-%u/main%n", &partition, &end) != 1 || end == 0 || dir[end] != '\0')
        return false;
    *ret = partition;
    return true;
}

/* If a partition's main log were missing, multi-partition commands would appear incomplete in all others. */
static int add(struct log_store *s, const char *dir)
{
    struct log *l;
    uint64_t id;
    int err = identity_read(s, dir, &id);

    if (err == ERR_CORRUPT && id_of_name(dir, &id)) {
        diag_warn("a log's identity file is corrupt; identifying the log by its directory", "log=\"%s\"",
                  dir);
        err = 0;
    } else if (err == ERR_CORRUPT) {
        diag_error("cannot identify log: identity file is corrupt", "log=\"%s\"", dir);
        store_put_aside(s, dir);
    }
    if (err != 0)
        return 0; /* log_open reports the error */
    l = log_alloc(s, dir);
    l->log_id = id;
    l->kind = (uint8_t)kind_of(dir);
    l->verdict = VERDICT_SCAN;
    l->created = true;
    l->ready = false;
    log_table_add(s, l);
    log_unref(l);
    return 0;
}

/* A segment file also identifies a log whose identity file is missing. */
static bool is_log_file(const char *dir, const char *name)
{
    size_t n = strlen(name);
    uint64_t id;

    return strcmp(name, "identity") == 0 ||
           (n == 24 && strcmp(name + n - 4, ".log") == 0 && id_of_name(dir, &id));
}

/* Calls `fn` for each log directory and stops at its first error. */
static int find(struct log_store *s, const char *dir, unsigned depth,
                int (*fn)(struct log_store *s, const char *dir))
{
    int fd = openat(s->dirfd, dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    DIR *d = fd < 0 ? NULL : fdopendir(fd);
    bool is_log = false;
    int err = 0;

    for (struct dirent *e; err == 0 && d != NULL && (e = readdir(d)) != NULL;) {
        struct stat st;
        char *path;

        if (e->d_name[0] == '.' ||
            (depth == 0 && (strcmp(e->d_name, "trash") == 0 || strcmp(e->d_name, "damaged") == 0)))
            continue;
        is_log = is_log || is_log_file(dir, e->d_name);
        if (depth == DEPTH_MAX || fstatat(fd, e->d_name, &st, AT_SYMLINK_NOFOLLOW) < 0 ||
            !S_ISDIR(st.st_mode))
            continue;
        path = depth == 0 ? mem_strdup(e->d_name) : mem_printf("%s/%s", dir, e->d_name);
        err = find(s, path, depth + 1, fn);
        mem_free(path);
    }
    if (d != NULL)
        closedir(d);
    else if (fd >= 0)
        close(fd);
    return err == 0 && is_log ? fn(s, dir) : err;
}

int salvage_logs(struct log_store *s)
{
    int err = find(s, ".", 0, add);

    if (err != 0 || s->table_count == 0)
        return err;
    s->salvaged = true;
    diag_warn("there is no ledger file; scanning all logs", "path=\"%s\" logs=%u", s->data_dir,
              s->table_count);
    for (uint32_t i = 0; i < s->table_size; i++) {
        for (struct log *l = s->table[i]; l != NULL; l = l->table_next) {
            err = log_scan_unlisted(l);
            if (err != 0 && err != ERR_CORRUPT)
                return err;
            log_usage_update(l);
            ASTORE(&l->ready, true);
        }
    }
    return syncfs(s->dirfd) < 0 ? err_from_errno(errno) : 0;
}

int log_store_id_on_disk(struct log_store *s, const char *dir, uint64_t *ret)
{
    return identity_read(s, dir, ret);
}

int log_store_each_unlisted(struct log_store *s, const char *parent, void (*fn)(void *arg, const char *dir),
                            void *arg)
{
    int fd = openat(s->dirfd, parent, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    DIR *d = fd < 0 ? NULL : fdopendir(fd);
    int err;

    for (struct dirent *e; d != NULL && (errno = 0, e = readdir(d)) != NULL;) {
        char *dir = mem_printf("%s/%s", parent, e->d_name);

        if (strcmp(e->d_name, ".") != 0 && strcmp(e->d_name, "..") != 0 && !log_is_known(s, dir))
            fn(arg, dir);
        mem_free(dir);
    }
    err = errno == 0 || errno == ENOENT ? 0 : err_from_errno(errno);
    if (d != NULL)
        closedir(d);
    else if (fd >= 0)
        close(fd);
    return err;
}

/* Removes a log directory that the manifest does not list, or lists with another id. It can reappear if power
 * fails before its move to trash/ is durable, and would be mistaken for new after a start that did not open
 * it. */
static int drop_unlisted(struct log_store *s, const char *dir)
{
    const struct log *l = log_table_find(s, dir);

    return l == NULL || identity_check(s, dir, l->log_id) == ERR_MISMATCH ? store_trash(s, dir) : 0;
}

int salvage_nothing(struct log_store *s)
{
    return find(s, ".", 0, drop_unlisted);
}
