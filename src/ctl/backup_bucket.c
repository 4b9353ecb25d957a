#include "ctl/backup_bucket.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "base/check.h"
#include "base/err.h"
#include "base/fileio.h"
#include "base/map.h"
#include "base/mem.h"
#include "cluster/backup/remote_records.h"
#include "cluster/backup/remote_store.h"
#include "config/config.h"
#include "s3/bucket_listing.h"
#include "s3/bucket_lock.h"
#include "s3/s3.h"

#define SCHEME "s3://"
#define MANIFESTS "manifests/"
#define PIECES "pieces/"
#define KEEP "keep"
#define KEEP_CHANGES "keep-changes/"

enum { KEEP_DEFAULT = 7, KEEP_DIGITS = 10, PART_BYTES = 8 << 20, SEQUENCE_DIGITS = 8 };

struct bucket {
    struct remote_store store;
    struct s3 *s3;              /* owned */
    const char *url, *selected; /* borrowed */
    uint32_t keep;              /* 0: as stored */
    bool writes;
    backup_deleted_fn *deleted; /* during a commit */
    void *deleted_arg;
    bucket_pruned_fn *pruned; /* NULL, except in the destination of a copy */
    void *pruned_arg;
    struct bucket_lock *lock;       /* owned; NULL: none */
    char loaded[BUCKET_NAME_BYTES]; /* the manifest that is being restored or verified */
};

static struct bucket *bucket_of(struct remote_store *store)
{
    return CONTAINER_OF(store, struct bucket, store);
}

static int list_manifests(struct bucket *b, struct bucket_listing *ret, struct buf *why)
{
    return bucket_list(b->s3, MANIFESTS, "99999999-99999999T999999Z", ret, why);
}

static unsigned long next_sequence(const struct bucket_listing *all)
{
    return 1 + (all->count == 0 ? 0 : strtoul(all->items[all->count - 1].name, NULL, 10));
}

static int lock(struct bucket *b, enum bucket_lock_kind kind, unsigned conflicting, struct buf *why)
{
    bucket_lock_free(b->lock);
    b->lock = bucket_lock_new(b->s3, b->url, kind);
    return bucket_lock_acquire(b->lock, conflicting, why);
}

/* ---- pieces ---- */

static bool piece_of(const struct listed_object *part, char ret_name[PIECE_NAME_SIZE], uint64_t *ret_bytes)
{
    snprintf(ret_name, PIECE_NAME_SIZE, "%.*s", PIECE_NAME_SIZE - 1, part->name);
    return piece_name_parse(ret_name, ret_bytes);
}

static int list_pieces(struct remote_store *store, struct buf *names, struct buf *why)
{
    struct bucket_listing parts = {0};
    int err = bucket_list(bucket_of(store)->s3, PIECES, NULL, &parts, why);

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

/* An interrupted backup may have left some of the parts. */
static int transfer(struct bucket *b, const struct piece_transfer *t, bool uploads, struct buf *why)
{
    struct buf part = {0};
    int err = 0;

    for (uint64_t pos = 0; err == 0 && (pos == 0 || pos < t->bytes); pos += PART_BYTES) {
        size_t len = (size_t)MIN_OF(t->bytes - pos, (uint64_t)PART_BYTES);
        char key[BUCKET_KEY_BYTES];

        snprintf(key, sizeof(key), pos == 0 ? PIECES "%s" : PIECES "%s.%u", t->name,
                 (unsigned)(pos / PART_BYTES));
        (void)t->keepalive(t->arg, SLICE_LIT(""));
        err = uploads ? check_temporary_file(file_pread_all(t->fd, buf_reserve(&part, len), len, pos), why)
                      : s3_get(b->s3, key, 0, len, &part, why);
        if (err == 0)
            err = uploads ? s3_put_or_keep(b->s3, key, slice_of(part.data, len), why)
                          : check_temporary_file(file_pwrite_all(t->fd, part.data, len, pos), why);
    }
    buf_fini(&part);
    return err;
}

static int upload(struct remote_store *store, const struct piece_transfer *t, struct buf *why)
{
    return transfer(bucket_of(store), t, true, why);
}

static bool loaded_backup_is_gone(struct bucket *b)
{
    struct bucket_listing all = {0};
    struct buf ignored = {0};
    bool gone = list_manifests(b, &all, &ignored) == 0 && bucket_listing_find(&all, b->loaded) == NULL;

    buf_fini(&ignored);
    mem_free(all.items);
    return gone;
}

static int download(struct remote_store *store, const struct piece_transfer *t, struct buf *why)
{
    struct bucket *b = bucket_of(store);
    int err = transfer(b, t, false, why);

    if (err != ERR_NOT_FOUND)
        return err;
    if (b->writes || !loaded_backup_is_gone(b))
        return ERR_CORRUPT;
    buf_clear(why);
    buf_printf(
        why,
        "the backup %s was deleted while it was read; only a reader that may write to %s/locks/ delays that",
        b->loaded, b->url);
    return ERR_AGAIN;
}

/* ---- manifests ---- */

static int read_manifest(struct bucket *b, const struct listed_object *o, struct buf *why,
                         struct manifest *ret)
{
    struct buf bytes = {0};
    char key[BUCKET_KEY_BYTES];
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
    struct bucket_listing all = {0};
    int err = list_manifests(b, &all, why);

    *ret = (struct manifest){0};
    while (b->selected != NULL && all.count != 0 && strcmp(all.items[all.count - 1].name, b->selected) != 0)
        all.count--;
    if (err == 0 && all.count == 0) {
        buf_printf(why, "%s holds no backup%s", b->url,
                   b->selected != NULL ? " of that name; see gomsgctl backup list" : "");
        err = ERR_NOT_FOUND;
    } else if (err == 0) {
        err = read_manifest(b, &all.items[--all.count], why, ret);
        memcpy(b->loaded, all.items[all.count].name, sizeof(b->loaded));
        if (err == ERR_NOT_FOUND && !b->writes && loaded_backup_is_gone(b))
            err = ERR_AGAIN;
    }
    while (err == ERR_CORRUPT && b->writes &&
           all.count != 0) { /* a new backup builds on the last valid one */
        manifest_fini(ret);
        buf_clear(why);
        err = read_manifest(b, &all.items[--all.count], why, ret);
    }
    ret->location = b->url;
    mem_free(all.items);
    return err;
}

/* This process may have been suspended until its lock expired. */
static int check_pieces(struct bucket *b, const struct manifest *m, struct buf *why)
{
    struct buf names = {0};
    int err = bucket_lock_acquire(b->lock, LOCK_PRUNE, why);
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
    struct bucket_listing all = {0};
    struct buf bytes = {0};
    char key[BUCKET_KEY_BYTES], time[32];
    int err = list_manifests(b, &all, why);
    struct tm utc = {0};

    (void)gmtime_r(&(time_t){m->time_ms / 1000}, &utc);
    CHECK(strftime(time, sizeof(time), "%Y%m%dT%H%M%SZ", &utc) != 0);
    snprintf(key, sizeof(key), MANIFESTS "%0*lu-%s", SEQUENCE_DIGITS, next_sequence(&all), time);
    manifest_encode(m, false, &bytes);
    if (err == 0)
        err = s3_put(b->s3, key, buf_slice(&bytes), why);
    buf_fini(&bytes);
    mem_free(all.items);
    return err;
}

/* ---- pruning ---- */

static int recall_first_keep(struct bucket *b, uint32_t *ret, struct buf *why)
{
    struct buf text = {0};
    int err = s3_get(b->s3, KEEP, 0, KEEP_DIGITS, &text, why);

    *ret = err == ERR_NOT_FOUND ? KEEP_DEFAULT : (uint32_t)strtoul(s3_text(&text), NULL, 10);
    buf_fini(&text);
    return err == ERR_NOT_FOUND ? 0 : err;
}

static uint32_t last_keep(const struct bucket_listing *changes)
{
    return (uint32_t)strtoul(changes->items[changes->count - 1].name + SEQUENCE_DIGITS + 1, NULL, 10);
}

static int store_keep(struct bucket *b, const struct bucket_listing *changes, struct buf *why)
{
    char text[KEEP_DIGITS + 1], key[BUCKET_KEY_BYTES];
    int err;

    snprintf(text, sizeof(text), "%0*u", KEEP_DIGITS, b->keep);
    if (changes->count != 0 && last_keep(changes) == b->keep)
        return 0;
    if (changes->count == 0 && (err = s3_put_or_keep(b->s3, KEEP, slice_str(text), why)) != ERR_ACCESS)
        return err;
    buf_clear(why);
    snprintf(key, sizeof(key), KEEP_CHANGES "%0*lu-%s", SEQUENCE_DIGITS, next_sequence(changes), text);
    return s3_put_or_keep(b->s3, key, slice_str(text), why);
}

/* A manual backup must not shorten the history that a scheduled one keeps. */
static int store_or_recall_keep(struct bucket *b, struct buf *why)
{
    struct bucket_listing changes = {0};
    int err = bucket_list(b->s3, KEEP_CHANGES, "99999999-9999999999", &changes, why);

    if (err == 0 && b->keep != 0)
        err = store_keep(b, &changes, why);
    else if (err == 0 && changes.count != 0)
        b->keep = last_keep(&changes);
    else if (err == 0)
        err = recall_first_keep(b, &b->keep, why);
    mem_free(changes.items);
    if (err != 0)
        return err;
    buf_clear(why);
    if (b->keep == 0)
        buf_put_str(why, "the stored number of backups is invalid; pass --keep");
    return b->keep == 0 ? ERR_CORRUPT : 0;
}

/* The deletions that the bucket has refused. Each object has its own retention, so pruning continues after one. */
struct refusals {
    size_t count;
    struct buf last;
};

static int tolerate_refusal(int err, struct refusals *r, struct buf *why)
{
    if (err != ERR_ACCESS)
        return err;
    r->count++;
    buf_clear(&r->last);
    buf_put_slice(&r->last, buf_slice(why));
    buf_clear(why);
    return 0;
}

/* A corrupt manifest no longer names its claim, which stays until it is released by hand. */
static int delete_manifest(struct bucket *b, const struct listed_object *o, struct buf *why)
{
    struct manifest m;
    int loaded = read_manifest(b, o, why, &m), err = loaded;

    if (loaded == 0 || loaded == ERR_CORRUPT || loaded == ERR_LEVEL || loaded == ERR_NOT_FOUND) {
        buf_clear(why);
        err = bucket_delete(b->s3, MANIFESTS, o, why);
    }
    if (err == 0)
        fprintf(stderr, "gomsgctl: deleted the backup %s, to keep %u\n", o->name, b->keep);
    if (err == 0 && loaded == 0)
        b->deleted(b->deleted_arg, &m);
    manifest_fini(&m);
    return err;
}

static int delete_old_manifests(struct bucket *b, struct refusals *refused, struct buf *why)
{
    struct bucket_listing all = {0};
    int err = list_manifests(b, &all, why);

    if (err == 0 && all.count > b->keep)
        err = bucket_lock_acquire(b->lock, LOCK_READ, why);
    for (size_t i = 0; i + b->keep < all.count && err == 0; i++)
        err = tolerate_refusal(delete_manifest(b, &all.items[i], why), refused, why);
    mem_free(all.items);
    return err;
}

static int find_used_pieces(struct bucket *b, struct buf *names, struct map *tokens, struct buf *why)
{
    struct bucket_listing all = {0};
    int err = list_manifests(b, &all, why);

    for (size_t i = 0; i < all.count && err == 0; i++) {
        struct manifest m;

        err = read_manifest(b, &all.items[i], why, &m);
        if (err == 0) {
            piece_names_add(names, &m);
            if (backup_has_own_records(&m))
                (void)map_insert(tokens, backup_remote_of(&m).token, sizeof(struct map_slot));
            err = bucket_lock_verify(b->lock, why);
        }
        manifest_fini(&m);
    }
    mem_free(all.items);
    return err;
}

/* A reader writes its lock before it reads a manifest. If it has found one that is gone by now, its lock is seen
 * here. So a reader never has to wait. */
static int delete_unused_pieces(struct bucket *b, struct refusals *refused, struct buf *why)
{
    struct bucket_listing parts = {0};
    struct buf used = {0};
    struct map tokens = {0};
    int err = lock(b, LOCK_PRUNE, LOCK_UPLOAD | LOCK_READ, why);

    if (err == 0)
        err = find_used_pieces(b, &used, &tokens, why);
    if (err == 0)
        err = bucket_list(b->s3, PIECES, NULL, &parts, why);
    for (size_t i = 0; i < parts.count && err == 0; i++) {
        char name[PIECE_NAME_SIZE];
        uint64_t bytes;

        err = bucket_lock_verify(b->lock, why);
        if (err == 0 && piece_of(&parts.items[i], name, &bytes) && !piece_names_contain(&used, name))
            err = tolerate_refusal(bucket_delete(b->s3, PIECES, &parts.items[i], why), refused, why);
    }
    if (err == 0 && b->pruned != NULL)
        err = tolerate_refusal(b->pruned(b->pruned_arg, &tokens, why), refused, why);
    map_fini(&tokens);
    buf_fini(&used);
    mem_free(parts.items);
    return err;
}

/* What is left is deleted after a later backup. */
static void prune(struct bucket *b)
{
    struct refusals refused = {0};
    struct buf why = {0};

    if (store_or_recall_keep(b, &why) != 0 || delete_old_manifests(b, &refused, &why) != 0 ||
        delete_unused_pieces(b, &refused, &why) != 0)
        fprintf(stderr, "gomsgctl: the backup is complete, but old data was not deleted: %s\n",
                s3_text(&why));
    if (refused.count != 0)
        fprintf(stderr,
                "gomsgctl: the bucket refused to delete %zu old objects; the next backup tries again: %s\n",
                refused.count, s3_text(&refused.last));
    buf_fini(&refused.last);
    buf_fini(&why);
}

static int commit(struct remote_store *store, const struct manifest *m, backup_deleted_fn *fn, void *arg,
                  struct buf *why)
{
    struct bucket *b = bucket_of(store);
    int err = check_pieces(b, m, why);

    b->deleted = fn;
    b->deleted_arg = arg;
    if (err == 0)
        err = write_manifest(b, m, why);
    if (err == 0)
        prune(b);
    return err;
}

/* ---- opening ---- */

bool backup_is_in_bucket(const char *location)
{
    return strncasecmp(location, SCHEME, strlen(SCHEME)) == 0;
}

/* Only these variables are read, because others with the server's prefix may be meant for gomsgctl. */
static int load_options(bool is_destination, struct buf *why, struct config **ret)
{
    static const char *const names[] = {"REGION", "ENDPOINT",   "PATH_STYLE", "CREDENTIALS_FILE",
                                        "CA",     "ENCRYPTION", "TIMEOUT",    "DELETION_GRACE"};
    char *flags[ARRAY_LEN(names)];
    int count = 0, err;

    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        char variable[BUCKET_NAME_BYTES];
        const char *value;

        snprintf(variable, sizeof(variable), "GOMSG_S3_DESTINATION_%s", names[i]);
        value = is_destination ? getenv(variable) : NULL;
        snprintf(variable, sizeof(variable), "GOMSG_S3_%s", names[i]);
        value = value != NULL ? value : getenv(variable);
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

static int open_client(bool is_destination, const char *name, const char *prefix, struct buf *why,
                       struct s3 **ret, uint32_t *ret_grace_s)
{
    struct config *config = NULL;
    int err = load_options(is_destination, why, &config);

    if (err == 0) {
        *ret_grace_s = (uint32_t)(config->s3_deletion_grace_ms / 1000);
        err = s3_open(config, name, prefix, why, ret);
    }
    config_free(config);
    return err;
}

int bucket_open_client(const char *name, const char *prefix, struct buf *why, struct s3 **ret)
{
    return open_client(false, name, prefix, why, ret, &(uint32_t){0});
}

void bucket_of_copied_records(const char *url, char **ret_name, char **ret_prefix)
{
    struct slice path = slice_str(url + strlen(SCHEME));

    *ret_name = mem_strdup_slice(slice_cut(&path, '/'));
    while (path.len != 0 && path.data[path.len - 1] == '/')
        path.len--;
    *ret_prefix = mem_printf("%.*s%s" BACKUP_OWN_PREFIX, (int)path.len, (const char *)path.data,
                             path.len != 0 ? "/" : "");
}

int bucket_open_copied_records(const char *url, struct buf *why, struct s3 **ret, uint32_t *ret_grace_s)
{
    char *name, *prefix;
    int err;

    bucket_of_copied_records(url, &name, &prefix);
    err = open_client(true, name, prefix, why, ret, ret_grace_s);
    mem_free(name);
    mem_free(prefix);
    return err;
}

static void close_bucket(struct remote_store *store)
{
    struct bucket *b = bucket_of(store);

    bucket_lock_free(b->lock);
    s3_close(b->s3);
    mem_free(b);
}

/* *ret must be closed even after an error. */
static int open_bucket(const char *url, bool is_destination, struct buf *why, struct bucket **ret)
{
    const char *path = url + strlen(SCHEME);
    char *name = mem_strdup_slice(slice_of(path, strcspn(path, "/")));
    int err;

    *ret = mem_alloc(sizeof(**ret));
    **ret = (struct bucket){.store = {load, list_pieces, download, upload, commit, close_bucket}, .url = url};
    err = open_client(is_destination, name, path + strlen(name), why, &(*ret)->s3, &(uint32_t){0});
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

static int open_for_writing(const char *url, uint32_t keep, bucket_pruned_fn *fn, void *arg, struct buf *why,
                            struct backup_folder **ret)
{
    struct bucket_listing manifests = {0};
    struct bucket *b;
    int err = open_bucket(url, fn != NULL, why, &b);

    b->pruned = fn;
    b->pruned_arg = arg;
    b->keep = keep;
    b->writes = true;
    if (err == 0) /* some services create a misspelled bucket on PUT */
        err = list_manifests(b, &manifests, why);
    mem_free(manifests.items);
    return finish_opening(b, err != 0 ? err : lock(b, LOCK_UPLOAD, LOCK_PRUNE, why), ret);
}

int bucket_open_for_backup(const char *url, uint32_t keep, struct buf *why, struct backup_folder **ret)
{
    return open_for_writing(url, keep, NULL, NULL, why, ret);
}

int bucket_open_for_copy(const char *url, uint32_t keep, bucket_pruned_fn *fn, void *arg, struct buf *why,
                         struct backup_folder **ret)
{
    return open_for_writing(url, keep, fn, arg, why, ret);
}

/* Reading must also work with read-only credentials, and while the service fails writes. */
static int lock_for_reading(struct bucket *b, struct buf *why)
{
    struct bucket_listing manifests = {0};
    int err = list_manifests(b, &manifests, why);

    if (err == 0 && manifests.count != 0 && lock(b, LOCK_READ, 0, why) != 0) {
        fprintf(stderr, "gomsgctl: reading without a lock: %s\n", s3_text(why));
        buf_clear(why);
    }
    mem_free(manifests.items);
    return err;
}

int bucket_open_for_reading(const char *url, const char *name, struct buf *why, struct backup_folder **ret)
{
    struct bucket *b;
    int err = open_bucket(url, false, why, &b);

    b->selected = name;
    return finish_opening(b, err != 0 ? err : lock_for_reading(b, why), ret);
}

int bucket_each_backup(const char *url, bucket_backup_fn *fn, void *arg, struct buf *why)
{
    struct bucket_listing all = {0};
    struct bucket *b;
    int err = open_bucket(url, false, why, &b);

    if (err == 0)
        err = list_manifests(b, &all, why);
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
