#include "ctl/backup_bucket.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/fileio.h"
#include "base/mem.h"
#include "base/rand.h"
#include "base/vec.h"
#include "cluster/backup/remote_store.h"
#include "config/config.h"
#include "s3/s3.h"

#define SCHEME "s3://"
#define MANIFESTS "manifests/"
#define PIECES "pieces/"
#define LOCKS "locks/"
#define KEEP "keep"
#define UPLOAD_LOCK "upload"
#define PRUNE_LOCK "prune"

enum {
    KEEP_DEFAULT = 7,
    KEEP_DIGITS = 10,
    PART_BYTES = 8 << 20,
    NAME_BYTES = 80,
    KEY_BYTES = 96,
    SEQUENCE_DIGITS = 8,
    LOCK_RENEWAL_US = 30000000,
    LOCK_EXPIRY_S = 600
};

struct bucket {
    struct remote_store store;
    struct s3 *s3;              /* owned */
    const char *url, *selected; /* borrowed */
    uint32_t keep;              /* 0: as stored */
    char lock[KEY_BYTES];       /* its key; empty: none */
    uint64_t locked_us;
};

static struct bucket *bucket_of(struct remote_store *store)
{
    return CONTAINER_OF(store, struct bucket, store);
}

/* ---- listings ---- */

struct object {
    char name[NAME_BYTES];
    uint64_t bytes;
    int64_t modified_s;
};

struct objects {
    struct object *items; /* owned; by name */
    size_t count, cap;
};

static void add_object(const struct s3_entry *e, void *objects)
{
    struct objects *all = objects;

    if (strlen(e->name) >= NAME_BYTES)
        return;
    VEC_RESERVE(all->items, all->count, all->cap, 16);
    all->items[all->count] = (struct object){.bytes = e->bytes, .modified_s = e->modified_s};
    memcpy(all->items[all->count++].name, e->name, strlen(e->name) + 1);
}

static bool is_named_like(const char *name, const char *pattern)
{
    while (*pattern != '\0' && (*pattern == '9' ? isdigit((unsigned char)*name) : *name == *pattern)) {
        name++;
        pattern++;
    }
    return *pattern == '\0' && *name == '\0';
}

static void add_manifest(const struct s3_entry *e, void *objects)
{
    if (is_named_like(e->name, "99999999-99999999T999999Z"))
        add_object(e, objects);
}

static int compare_objects(const void *a, const void *b)
{
    return strcmp(((const struct object *)a)->name, ((const struct object *)b)->name);
}

static int list(struct bucket *b, const char *directory, struct objects *ret, struct buf *why)
{
    int err =
        s3_list(b->s3, directory, strcmp(directory, MANIFESTS) == 0 ? add_manifest : add_object, ret, why);

    if (ret->count != 0)
        qsort(ret->items, ret->count, sizeof(ret->items[0]), compare_objects);
    return err;
}

static int delete_object(struct bucket *b, const char *directory, const struct object *o, struct buf *why)
{
    char key[KEY_BYTES];

    snprintf(key, sizeof(key), "%s%s", directory, o->name);
    return s3_delete(b->s3, key, why);
}

/* ---- locks ---- */

static int write_lock(struct bucket *b, struct buf *why)
{
    b->locked_us = clock_boot_us();
    return s3_put(b->s3, b->lock, SLICE_LIT("gomsgctl"), why);
}

static int renew_lock(struct bucket *b, struct buf *why)
{
    uint64_t age_us = clock_boot_us() - b->locked_us;

    if (b->lock[0] == '\0' || age_us < LOCK_RENEWAL_US)
        return 0;
    return write_lock(b, why);
}

static void unlock(struct bucket *b)
{
    struct buf ignored = {0}; /* it expires */

    if (b->lock[0] != '\0')
        (void)s3_delete(b->s3, b->lock, &ignored);
    b->lock[0] = '\0';
    buf_fini(&ignored);
}

/* ERR_IN_USE: there is a lock of that kind. Ages are by the service's clock, since ours was just written. */
static int check_locks(struct bucket *b, const char *kind, struct buf *why)
{
    struct objects locks = {0};
    int64_t now_s = 0;
    int err = write_lock(b, why);

    if (err == 0)
        err = list(b, LOCKS, &locks, why);
    for (size_t i = 0; i < locks.count; i++)
        now_s = MAX_OF(now_s, locks.items[i].modified_s);
    for (size_t i = 0; i < locks.count && err == 0; i++) {
        const struct object *o = &locks.items[i];
        int64_t left_s = o->modified_s + LOCK_EXPIRY_S - now_s;

        if (strncmp(o->name, kind, strlen(kind)) != 0)
            continue;
        if (left_s > 0)
            buf_printf(why,
                       "%s is in use by another gomsgctl; if that was killed, " LOCKS "%s expires in %" PRId64
                       " s",
                       b->url, o->name, left_s);
        err = left_s > 0 ? ERR_IN_USE : delete_object(b, LOCKS, o, why);
    }
    mem_free(locks.items);
    return err;
}

static int lock(struct bucket *b, const char *kind, const char *conflicting, struct buf *why)
{
    uint64_t id;

    unlock(b);
    rand_secure(&id, sizeof(id));
    snprintf(b->lock, sizeof(b->lock), LOCKS "%s-%016" PRIx64, kind, id);
    return check_locks(b, conflicting, why);
}

/* ---- pieces ---- */

static bool piece_of(const struct object *part, char ret_name[PIECE_NAME_SIZE], uint64_t *ret_bytes)
{
    snprintf(ret_name, PIECE_NAME_SIZE, "%.*s", PIECE_NAME_SIZE - 1, part->name);
    return piece_name_parse(ret_name, ret_bytes);
}

static int list_pieces(struct remote_store *store, struct buf *names, struct buf *why)
{
    struct objects parts = {0};
    int err = list(bucket_of(store), PIECES, &parts, why);

    for (size_t i = 0; i < parts.count;) {
        char name[PIECE_NAME_SIZE];
        uint64_t bytes, found = parts.items[i].bytes;

        if (!piece_of(&parts.items[i++], name, &bytes))
            continue;
        while (i < parts.count && strncmp(parts.items[i].name, name, strlen(name)) == 0)
            found += parts.items[i++].bytes;
        if (found == bytes)
            buf_put(names, name, sizeof(name));
    }
    mem_free(parts.items);
    return err;
}

static int check_temporary_file(int err, struct buf *why)
{
    if (err != 0)
        buf_printf(why, "the temporary file in TMPDIR: %s", err_text(err));
    return err;
}

static int transfer(struct bucket *b, const struct piece_transfer *t, bool uploads, struct buf *why)
{
    struct buf part = {0};
    int err = 0;

    for (uint64_t pos = 0; err == 0 && (pos == 0 || pos < t->bytes); pos += PART_BYTES) {
        size_t len = (size_t)MIN_OF(t->bytes - pos, (uint64_t)PART_BYTES);
        char key[KEY_BYTES];

        snprintf(key, sizeof(key), pos == 0 ? PIECES "%s" : PIECES "%s.%u", t->name,
                 (unsigned)(pos / PART_BYTES));
        (void)t->keepalive(t->arg, SLICE_LIT(""));
        err = uploads ? check_temporary_file(file_pread_all(t->fd, buf_reserve(&part, len), len, pos), why)
                      : s3_get(b->s3, key, 0, len, &part, why);
        if (err == 0)
            err = uploads ? s3_put(b->s3, key, slice_of(part.data, len), why)
                          : check_temporary_file(file_pwrite_all(t->fd, part.data, len, pos), why);
        if (err == 0)
            err = renew_lock(b, why);
    }
    buf_fini(&part);
    return err;
}

static int upload(struct remote_store *store, const struct piece_transfer *t, struct buf *why)
{
    return transfer(bucket_of(store), t, true, why);
}

static int download(struct remote_store *store, const struct piece_transfer *t, struct buf *why)
{
    int err = transfer(bucket_of(store), t, false, why);

    return err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
}

/* ---- manifests ---- */

static int read_manifest(struct bucket *b, const struct object *o, struct buf *why, struct manifest *ret)
{
    struct buf bytes = {0};
    char key[KEY_BYTES];
    int err;

    *ret = (struct manifest){0};
    snprintf(key, sizeof(key), MANIFESTS "%s", o->name);
    err = o->bytes > INT32_MAX ? ERR_CORRUPT : s3_get(b->s3, key, 0, o->bytes, &bytes, why);
    if (err == 0)
        err = manifest_decode(buf_slice(&bytes), false, ret);
    if (err == 0 && !manifest_is_complete(ret))
        err = ERR_CORRUPT;
    if (err == ERR_CORRUPT || err == ERR_LEVEL)
        buf_printf(why, "%s/%s: %s", b->url, key, err_text(err));
    buf_fini(&bytes);
    return err;
}

static int load(struct remote_store *store, struct buf *why, struct manifest *ret)
{
    struct bucket *b = bucket_of(store);
    struct objects all = {0};
    int err = list(b, MANIFESTS, &all, why);

    *ret = (struct manifest){0};
    while (b->selected != NULL && all.count != 0 && strcmp(all.items[all.count - 1].name, b->selected) != 0)
        all.count--;
    if (err == 0 && all.count == 0) {
        buf_printf(why, "%s holds no backup%s", b->url,
                   b->selected != NULL ? " of that name; see gomsgctl backup list" : "");
        err = ERR_NOT_FOUND;
    } else if (err == 0) {
        err = read_manifest(b, &all.items[--all.count], why, ret);
    }
    while (err == ERR_CORRUPT && b->lock[0] != '\0' &&
           all.count != 0) { /* a new backup builds on the last valid one */
        manifest_fini(ret);
        buf_clear(why);
        err = read_manifest(b, &all.items[--all.count], why, ret);
    }
    mem_free(all.items);
    return err;
}

/* This process may have been suspended until its lock expired. */
static int check_pieces(struct bucket *b, const struct manifest *m, struct buf *why)
{
    struct buf names = {0};
    int err = check_locks(b, PRUNE_LOCK, why);
    size_t stored;

    if (err == 0)
        err = list_pieces(&b->store, &names, why);
    stored = names.len;
    piece_names_add(&names, m);
    if (err == 0 && names.len != stored) {
        buf_printf(why, "pieces were deleted from %s during the backup; run it again", b->url);
        err = ERR_NOT_FOUND;
    }
    buf_fini(&names);
    return err;
}

static int write_manifest(struct bucket *b, const struct manifest *m, struct buf *why)
{
    struct objects all = {0};
    struct buf bytes = {0};
    char key[KEY_BYTES], time[32];
    int err = list(b, MANIFESTS, &all, why);
    unsigned long last = all.count == 0 ? 0 : strtoul(all.items[all.count - 1].name, NULL, 10);
    struct tm utc = {0};

    (void)gmtime_r(&(time_t){m->time_ms / 1000}, &utc);
    CHECK(strftime(time, sizeof(time), "%Y%m%dT%H%M%SZ", &utc) != 0);
    snprintf(key, sizeof(key), MANIFESTS "%0*lu-%s", SEQUENCE_DIGITS, last + 1, time);
    manifest_encode(m, false, &bytes);
    if (err == 0)
        err = s3_put(b->s3, key, buf_slice(&bytes), why);
    buf_fini(&bytes);
    mem_free(all.items);
    return err;
}

/* ---- pruning ---- */

/* A manual backup must not shorten the history that a scheduled one keeps. */
static int store_or_recall_keep(struct bucket *b, struct buf *why)
{
    struct buf text = {0};
    int err;

    buf_printf(&text, "%0*u", KEEP_DIGITS, b->keep);
    err = b->keep != 0 ? s3_put(b->s3, KEEP, buf_slice(&text), why)
                       : s3_get(b->s3, KEEP, 0, KEEP_DIGITS, &text, why);
    b->keep = err == ERR_NOT_FOUND ? KEEP_DEFAULT : (uint32_t)strtoul(s3_text(&text), NULL, 10);
    buf_fini(&text);
    if (err != 0 && err != ERR_NOT_FOUND)
        return err;
    buf_clear(why);
    if (b->keep == 0)
        buf_put_str(why, "the stored number of backups is invalid; pass --keep");
    return b->keep == 0 ? ERR_CORRUPT : 0;
}

static int delete_old_manifests(struct bucket *b, struct buf *why)
{
    struct objects all = {0};
    int err = store_or_recall_keep(b, why);

    if (err == 0)
        err = list(b, MANIFESTS, &all, why);
    for (size_t i = 0; i + b->keep < all.count && err == 0; i++) {
        fprintf(stderr, "gomsgctl: deleting the backup %s, to keep %u\n", all.items[i].name, b->keep);
        err = delete_object(b, MANIFESTS, &all.items[i], why);
    }
    mem_free(all.items);
    return err;
}

static int keep_prune_lock(struct bucket *b, struct buf *why)
{
    if (clock_boot_us() - b->locked_us < LOCK_EXPIRY_S * UINT64_C(1000000) / 2)
        return renew_lock(b, why);
    buf_put_str(why, "the lock may have expired");
    return ERR_TIMEOUT;
}

static int find_used_pieces(struct bucket *b, struct buf *names, struct buf *why)
{
    struct objects all = {0};
    int err = list(b, MANIFESTS, &all, why);

    for (size_t i = 0; i < all.count && err == 0; i++) {
        struct manifest m;

        err = read_manifest(b, &all.items[i], why, &m);
        if (err == 0) {
            piece_names_add(names, &m);
            err = keep_prune_lock(b, why);
        }
        manifest_fini(&m);
    }
    mem_free(all.items);
    return err;
}

static int delete_unused_pieces(struct bucket *b, struct buf *why)
{
    struct objects parts = {0};
    struct buf used = {0};
    int err = lock(b, PRUNE_LOCK, UPLOAD_LOCK, why);

    if (err == 0)
        err = find_used_pieces(b, &used, why);
    if (err == 0)
        err = list(b, PIECES, &parts, why);
    for (size_t i = 0; i < parts.count && err == 0; i++) {
        char name[PIECE_NAME_SIZE];
        uint64_t bytes;

        err = keep_prune_lock(b, why);
        if (err == 0 && piece_of(&parts.items[i], name, &bytes) && !piece_names_contain(&used, name))
            err = delete_object(b, PIECES, &parts.items[i], why);
    }
    buf_fini(&used);
    mem_free(parts.items);
    return err;
}

static int commit(struct remote_store *store, const struct manifest *m, struct buf *why)
{
    struct bucket *b = bucket_of(store);
    int err = check_pieces(b, m, why);

    if (err == 0)
        err = write_manifest(b, m, why);
    if (err == 0 && (delete_old_manifests(b, why) != 0 || delete_unused_pieces(b, why) != 0))
        fprintf(stderr, "gomsgctl: the backup is complete, but old data was not deleted: %.*s\n",
                (int)why->len, (const char *)why->data);
    return err;
}

/* ---- opening ---- */

bool backup_is_in_bucket(const char *location)
{
    return strncasecmp(location, SCHEME, strlen(SCHEME)) == 0;
}

/* Only these variables are read, because others with the server's prefix may be meant for gomsgctl. */
static int load_options(struct buf *why, struct config **ret)
{
    static const char *const names[] = {"REGION", "ENDPOINT",   "PATH_STYLE", "CREDENTIALS_FILE",
                                        "CA",     "ENCRYPTION", "TIMEOUT"};
    char *flags[ARRAY_LEN(names)];
    int count = 0, err;

    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        char variable[NAME_BYTES];
        const char *value;

        snprintf(variable, sizeof(variable), "GOMSG_S3_%s", names[i]);
        value = getenv(variable);
        if (value == NULL || value[0] == '\0')
            continue;
        flags[count] = mem_printf("--s3.%s=%s", names[i], value);
        for (char *c = flags[count++]; *c != '='; c++)
            *c = (char)tolower(*c);
    }
    err = config_load_text("environment", "", 0, count, flags, ret, why);
    while (count != 0)
        mem_free(flags[--count]);
    return err;
}

static void close_bucket(struct remote_store *store)
{
    struct bucket *b = bucket_of(store);

    unlock(b);
    s3_close(b->s3);
    mem_free(b);
}

/* *ret must be closed even after an error. */
static int open_bucket(const char *url, struct buf *why, struct bucket **ret)
{
    const char *path = url + strlen(SCHEME);
    char *name = mem_strdup_slice(slice_of(path, strcspn(path, "/")));
    struct config *config = NULL;
    int err = load_options(why, &config);

    *ret = mem_alloc(sizeof(**ret));
    **ret = (struct bucket){.store = {load, list_pieces, download, upload, commit, close_bucket}, .url = url};
    if (err == 0)
        err = s3_open(config, name, path + strlen(name), why, &(*ret)->s3);
    config_free(config);
    mem_free(name);
    return err;
}

static int finish_opening(struct bucket *b, int err, struct backup_folder **ret)
{
    if (err == 0)
        *ret = folder_open_remote(&b->store, b->url);
    else
        close_bucket(&b->store);
    return err;
}

int bucket_open_for_backup(const char *url, uint32_t keep, struct buf *why, struct backup_folder **ret)
{
    struct objects manifests = {0};
    struct bucket *b;
    int err = open_bucket(url, why, &b);

    b->keep = keep;
    if (err == 0) /* some services create a misspelled bucket on PUT */
        err = list(b, MANIFESTS, &manifests, why);
    mem_free(manifests.items);
    return finish_opening(b, err != 0 ? err : lock(b, UPLOAD_LOCK, PRUNE_LOCK, why), ret);
}

int bucket_open_for_reading(const char *url, const char *name, struct buf *why, struct backup_folder **ret)
{
    struct bucket *b;
    int err = open_bucket(url, why, &b);

    b->selected = name;
    return finish_opening(b, err, ret);
}

int bucket_each_backup(const char *url, bucket_backup_fn *fn, void *arg, struct buf *why)
{
    struct objects all = {0};
    struct bucket *b;
    int err = open_bucket(url, why, &b);

    if (err == 0)
        err = list(b, MANIFESTS, &all, why);
    for (size_t i = 0; i < all.count && err == 0; i++) {
        struct manifest m;

        err = read_manifest(b, &all.items[i], why, &m);
        if (err == 0 || err == ERR_CORRUPT || err == ERR_LEVEL || err == ERR_NOT_FOUND) {
            fn(all.items[i].name, err == 0 ? &m : NULL, err == 0 ? "" : err_text(err), arg);
            buf_clear(why);
            err = 0;
        }
        manifest_fini(&m);
    }
    mem_free(all.items);
    close_bucket(&b->store);
    return err;
}
