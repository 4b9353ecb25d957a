/* Reads and writes a backup directory; see directory.h. */
#include "cluster/backup/directory.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/crc32c.h"
#include "base/err.h"
#include "base/fileio.h"
#include "base/mem.h"
#include "cluster/backup/remote_store.h"
#include "kv/snapshot.h"

#define MANIFEST "manifest"
#define PIECES "pieces"
#define UNFINISHED "unfinished" /* the file being written, in pieces/ */
#define HEX "0123456789abcdef"

/* Numbers in a name have a fixed width, so names sort numerically. */
enum { STEM_LEN = 38, NAME_LEN = STEM_LEN + 25, NAME_SIZE = NAME_LEN + 1, CHUNK_BYTES = 1 << 20 };

_Static_assert((int)NAME_SIZE == (int)PIECE_NAME_SIZE, "lists of names are shared with remote stores");

struct name {
    char text[NAME_SIZE];
};

struct backup_folder {
    char *path;                  /* owned */
    struct remote_store *remote; /* owned; NULL for a directory */
    int fd, pieces_fd;
    struct name *names; /* owned: the pieces, sorted, as of folder_scan */
    size_t count;
    int new_fd; /* UNFINISHED */
    uint64_t new_bytes;
    uint32_t new_crc;
};

static int report_errno(const struct backup_folder *f, const char *within, struct buf *why)
{
    int errnum = errno;

    if (f->remote != NULL)
        buf_printf(why, "the temporary file in TMPDIR: %s", strerror(errnum));
    else
        buf_printf(why, "%s%s%s: %s", f->path, within[0] == '\0' ? "" : "/", within, strerror(errnum));
    return errnum == ENOENT ? ERR_NOT_FOUND : err_from_errno(errnum);
}

/* ---- names ---- */

static struct name name_of(const struct backup_log *l, const struct backup_piece *p)
{
    struct name name;

    snprintf(name.text, sizeof(name.text), "%c-%016llx-%c-%016llx-%016llx-%08x", "mqtb"[l->kind],
             (unsigned long long)l -> id, "lsb"[p->role], (unsigned long long)p -> base,
             (unsigned long long)p -> bytes, p -> crc);
    return name;
}

static bool is_name(const char *text)
{
    return strlen(text) == NAME_LEN && strspn(text, HEX "-mqtsl") == NAME_LEN;
}

static int compare_names(const void *a, const void *b)
{
    return strcmp(a, b);
}

bool piece_name_parse(const char *name, uint64_t *ret_bytes)
{
    if (!is_name(name))
        return false;
    *ret_bytes = strtoull(name + STEM_LEN, NULL, 16);
    return true;
}

void piece_names_add(struct buf *names, const struct manifest *m)
{
    size_t kept = NAME_SIZE;

    for (size_t k = 0; k < m->log_count; k++) {
        for (size_t i = 0; i < m->logs[k].count; i++)
            buf_put(names, name_of(&m->logs[k], &m->pieces[m->logs[k].first + i]).text, NAME_SIZE);
    }
    if (names->len == 0)
        return;
    qsort(names->data, names->len / NAME_SIZE, NAME_SIZE, compare_names);
    for (size_t at = NAME_SIZE; at < names->len; at += NAME_SIZE) {
        if (compare_names(names->data + at, names->data + kept - NAME_SIZE) != 0) {
            memmove(names->data + kept, names->data + at, NAME_SIZE);
            kept += NAME_SIZE;
        }
    }
    names->len = kept;
}

bool piece_names_contain(const struct buf *names, const char *name)
{
    return names->len != 0 &&
           bsearch(name, names->data, names->len / NAME_SIZE, NAME_SIZE, compare_names) != NULL;
}

static DIR *list_dir(int fd)
{
    int own = openat(fd, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);

    return own < 0 ? NULL : fdopendir(own);
}

static int list_pieces(const struct backup_folder *f, struct buf *names, struct buf *why)
{
    DIR *d = list_dir(f->pieces_fd);

    if (d == NULL)
        return report_errno(f, PIECES, why);
    for (struct dirent *e; (e = readdir(d)) != NULL;) {
        if (is_name(e->d_name))
            buf_put(names, e->d_name, NAME_SIZE);
    }
    closedir(d);
    return 0;
}

int folder_scan(struct backup_folder *f, struct buf *why)
{
    struct buf all = {0};
    int err = f->remote != NULL ? f->remote->list(f->remote, &all, why) : list_pieces(f, &all, why);

    mem_free(f->names);
    f->names = (struct name *)all.data;
    f->count = all.len / NAME_SIZE;
    if (f->count != 0)
        qsort(f->names, f->count, NAME_SIZE, compare_names);
    return err;
}

bool folder_find(const struct backup_folder *f, const struct backup_log *l, const struct backup_piece *p,
                 unsigned n, struct backup_piece *ret)
{
    struct name last;
    size_t low = 0, high = f->count;

    *ret = *p;
    ret->crc = UINT32_MAX;
    last = name_of(l, ret);
    while (low < high) {
        size_t middle = low + (high - low) / 2;

        if (compare_names(&f->names[middle], &last) <= 0)
            low = middle + 1;
        else
            high = middle;
    }
    if (low <= n || memcmp(&f->names[low - n - 1], &last, STEM_LEN) != 0)
        return false;
    ret->bytes = strtoull(f->names[low - n - 1].text + STEM_LEN, NULL, 16);
    ret->crc = (uint32_t)strtoul(f->names[low - n - 1].text + NAME_LEN - 8, NULL, 16);
    if (ret->bytes != p->bytes && p->role == PIECE_SEGMENT)
        ret->next = -1;
    /* Downloading a prefix costs more than fetching it from the node. */
    return ret->bytes == p->bytes || (ret->bytes < p->bytes && p->role == PIECE_SEGMENT && f->remote == NULL);
}

/* ---- opening ---- */

bool backup_dir_is_empty(int fd, const char *but)
{
    DIR *d = list_dir(fd);
    bool empty = d != NULL;

    for (struct dirent *e; empty && (e = readdir(d)) != NULL;) {
        empty = strcmp(e->d_name, ".") == 0 || strcmp(e->d_name, "..") == 0 ||
                strcmp(e->d_name, "lost+found") == 0 || strcmp(e->d_name, but) == 0;
    }
    if (d != NULL)
        closedir(d);
    return empty;
}

static int init_dir(struct backup_folder *f, struct buf *why)
{
    if (faccessat(f->fd, PIECES, F_OK, 0) == 0)
        return 0;
    if (!backup_dir_is_empty(f->fd, MANIFEST)) {
        buf_printf(why, "%s is neither empty nor a backup", f->path);
        return ERR_NOT_EMPTY;
    }
    (void)fchmod(f->fd, 0700); /* another user may own it; the contents are private anyway */
    return mkdirat(f->fd, PIECES, 0700) == 0 ? 0 : report_errno(f, PIECES, why);
}

static int open_dirs(struct backup_folder *f, bool write, struct buf *why)
{
    int err;

    if (write && mkdir(f->path, 0700) != 0 && errno != EEXIST) {
        if (errno != ENOENT)
            return report_errno(f, "", why);
        /* Do not create the parent: it may be on an unmounted disk. */
        buf_printf(why, "the parent directory of %s is missing: create or mount it first", f->path);
        return ERR_NOT_FOUND;
    }
    f->fd = open(f->path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (f->fd < 0)
        return report_errno(f, "", why);
    if (flock(f->fd, (write ? LOCK_EX : LOCK_SH) | LOCK_NB) != 0 && errno == EWOULDBLOCK) {
        buf_printf(why, "%s is in use by another gomsgctl", f->path);
        return ERR_IN_USE;
    }
    if (write && (err = init_dir(f, why)) != 0)
        return err;
    f->pieces_fd = openat(f->fd, PIECES, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    if (f->pieces_fd < 0 && errno == ENOENT) {
        buf_printf(why, "%s holds no backup", f->path);
        return ERR_NOT_FOUND;
    }
    return f->pieces_fd < 0 ? report_errno(f, PIECES, why) : 0;
}

int folder_open(const char *path, bool write, struct buf *why, struct backup_folder **ret)
{
    struct backup_folder *f = mem_alloc(sizeof(*f));
    int err;

    *f = (struct backup_folder){.path = mem_strdup(path), .fd = -1, .pieces_fd = -1, .new_fd = -1};
    err = open_dirs(f, write, why);
    if (err != 0)
        folder_close(f);
    else
        *ret = f;
    return err;
}

struct backup_folder *folder_open_remote(struct remote_store *store, const char *url)
{
    struct backup_folder *f = mem_alloc(sizeof(*f));

    *f = (struct backup_folder){
        .path = mem_strdup(url), .remote = store, .fd = -1, .pieces_fd = -1, .new_fd = -1};
    return f;
}

/* /tmp is often in memory. */
int backup_open_temporary(struct buf *why)
{
    const char *set = getenv("TMPDIR"), *dir = set != NULL && set[0] != '\0' ? set : "/var/tmp";
    int fd = file_open_unnamed(dir);

    if (fd < 0)
        buf_printf(why, "cannot create a temporary file in %s: %s; set TMPDIR", dir, strerror(errno));
    return fd < 0 ? ERR_IO : fd;
}

static void drop_unfinished(struct backup_folder *f)
{
    if (f->new_fd >= 0)
        close(f->new_fd);
    f->new_fd = -1;
    if (f->remote == NULL)
        unlinkat(f->pieces_fd, UNFINISHED, 0);
}

void folder_close(struct backup_folder *f)
{
    if (f == NULL)
        return;
    if (f->new_fd >= 0)
        drop_unfinished(f);
    if (f->remote != NULL)
        f->remote->close(f->remote);
    if (f->pieces_fd >= 0)
        close(f->pieces_fd);
    if (f->fd >= 0)
        close(f->fd);
    mem_free(f->names);
    mem_free(f->path);
    mem_free(f);
}

/* ---- reading ---- */

/* The directory is untrusted, so this neither follows symlinks nor blocks on FIFOs. */
static int open_file(int dir_fd, const char *name, uint64_t *ret_bytes)
{
    int fd = openat(dir_fd, name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    struct stat st;

    if (fd < 0)
        return -1;
    if (fstat(fd, &st) != 0 || !S_ISREG(st.st_mode)) {
        close(fd);
        errno = EINVAL;
        return -1;
    }
    *ret_bytes = (uint64_t)st.st_size;
    return fd;
}

int folder_load(struct backup_folder *f, struct buf *why, struct manifest *ret)
{
    struct buf bytes = {0};
    uint64_t size = 0;
    int fd, err;

    if (f->remote != NULL)
        return f->remote->load(f->remote, why, ret);
    fd = open_file(f->fd, MANIFEST, &size);
    *ret = (struct manifest){0};
    if (fd < 0 && errno == ENOENT) {
        buf_printf(why, "%s has no manifest: no backup into it has completed", f->path);
        return ERR_NOT_FOUND;
    }
    if (fd < 0)
        return report_errno(f, MANIFEST, why);
    err = size > INT32_MAX ? ERR_CORRUPT : file_pread_all(fd, buf_reserve(&bytes, size), size, 0);
    close(fd);
    if (err == 0)
        err = manifest_decode(slice_of(bytes.data, size), false, ret);
    if (err == 0 && !manifest_is_complete(ret))
        err = ERR_CORRUPT;
    if (err != 0)
        buf_printf(why, "%s/" MANIFEST ": %s", f->path, err_text(err));
    buf_fini(&bytes);
    return err;
}

struct reading {
    const struct manifest *manifest;
    const struct backup_log *log;
    const struct backup_piece *piece;
    folder_chunk_fn *fn;
    void *arg;
    struct buf window; /* bytes read but not yet passed to `fn` */
    int64_t next;      /* the offset at which the next batch must begin */
    uint32_t crc;
    int fn_err;         /* reading continues, since corruption may be the cause */
    const char *defect; /* NULL if the piece did not cause the error */
};

static int corrupt(struct reading *r, const char *defect)
{
    r->defect = defect;
    return ERR_CORRUPT;
}

static bool has_bodies_of(const struct manifest *m, struct slice batch)
{
    struct body_ref_iter it;
    struct body_ref ref;

    for (body_ref_iter_init(&it, batch); body_ref_iter_next(&it, &ref);)
        if (manifest_find_body(m, ref) == NULL)
            return false;
    return true;
}

/* Verifies the complete batches in the window and sets *ret to their length. */
static int check_batches(struct reading *r, size_t *ret)
{
    struct batch_header h;
    size_t at = 0;
    int err;

    while ((err = batch_header_read(r->window.data + at, r->window.len - at, &h)) == 0 &&
           h.length <= r->window.len - at) {
        if (h.base_offset != r->next || !batch_crc_ok(r->window.data + at, &h))
            return corrupt(r, "a batch is corrupt");
        if (r->log->kind == LOG_QUEUE && !has_bodies_of(r->manifest, slice_of(r->window.data + at, h.length)))
            return corrupt(r, "a message body that it refers to is missing");
        r->next += (int64_t)h.last_offset_delta + 1;
        at += h.length;
    }
    *ret = at;
    return err == 0 || err == ERR_MORE ? 0 : corrupt(r, "a batch is corrupt");
}

static int read_chunks(struct reading *r, int fd)
{
    for (uint64_t pos = 0; pos < r->piece->bytes;) {
        size_t len = (size_t)MIN_OF(r->piece->bytes - pos, (uint64_t)CHUNK_BYTES), whole = len;
        uint8_t *to = buf_reserve(&r->window, len);
        int err = file_pread_all(fd, to, len, pos);

        if (err != 0)
            return corrupt(r, err_text(err));
        r->crc = crc32c(r->crc, to, len);
        buf_advance(&r->window, len);
        pos += len;
        if (r->piece->role == PIECE_SEGMENT)
            err = check_batches(r, &whole);
        if (err != 0)
            return err;
        if (r->fn_err == 0)
            r->fn_err = r->fn(r->arg, slice_of(r->window.data, whole));
        if (whole != 0)
            buf_consume(&r->window, whole);
    }
    return 0;
}

/* The caller already has these bytes. Empty chunks let it show activity while they are reread. */
static int keep_alive(void *arg, struct slice block)
{
    const struct reading *r = arg;

    (void)r->fn(r->arg, slice_of(block.data, 0));
    return 0;
}

/* A checkpoint's CRC covers everything after it (queue/checkpoint.c). Unreadable producer state is
 * rebuilt. */
bool backup_state_is_valid(int fd, const uint8_t cluster_id[16], const struct backup_log *l,
                           const struct backup_piece *p, folder_chunk_fn *fn, void *arg)
{
    struct buf all = {0};
    size_t size = (size_t)p->bytes;
    bool valid;

    if (l->kind == LOG_MAIN)
        return kv_snapshot_scan(fd, cluster_id, l->partition, p->base, fn, arg) == 0;
    if (l->kind == LOG_TOPIC)
        return true;
    valid = size > 8 && size <= INT32_MAX && file_pread_all(fd, buf_reserve(&all, size), size, 0) == 0 &&
            crc32c(0, all.data + 8, size - 8) == be32_get(all.data + 4);
    buf_fini(&all);
    return valid;
}

static int read_piece(struct reading *r, const struct manifest *m, int fd, uint64_t size)
{
    const struct backup_piece *p = r->piece;
    int err;

    r->manifest = m;
    r->next = p->base;
    err = size == p->bytes ? read_chunks(r, fd) : corrupt(r, "its size has changed");
    if (err == 0 && r->crc != p->crc)
        err = corrupt(r, "it fails its checksum");
    if (err == 0)
        err = r->fn_err;
    if (err == 0 && p->role == PIECE_SEGMENT && (r->window.len != 0 || (p->next >= 0 && r->next != p->next)))
        err = corrupt(r, "it does not end where it should");
    if (err == 0 && p->role == PIECE_STATE &&
        !backup_state_is_valid(fd, m->cluster_id, r->log, p, keep_alive, r))
        err = corrupt(r, "its contents are corrupt");
    buf_fini(&r->window);
    return err;
}

static void describe_piece(const struct backup_log *l, const struct backup_piece *p, struct buf *why)
{
    static const char *const logs[] = {"keys", "a queue", "a topic"};

    if (l->kind == BACKUP_BODY)
        buf_put_str(why, "a message body");
    else
        buf_printf(why, "%s of %s in partition %u", p->role == PIECE_STATE ? "the state" : "a segment",
                   logs[l->kind], l->partition);
}

int folder_read(struct backup_folder *f, const struct manifest *m, const struct backup_log *l,
                const struct backup_piece *p, folder_chunk_fn *fn, void *arg, struct buf *why)
{
    struct reading r = {.log = l, .piece = p, .fn = fn, .arg = arg};
    struct name name = name_of(l, p);
    uint64_t size = p->bytes;
    int fd = f->remote != NULL ? backup_open_temporary(why) : open_file(f->pieces_fd, name.text, &size), err;

    if (f->remote != NULL)
        err = fd < 0 ? fd
                     : f->remote->download(f->remote, &(struct piece_transfer){name.text, size, fd, fn, arg},
                                           why);
    else
        err = fd < 0 ? corrupt(&r, strerror(errno)) : 0;
    if (err == 0)
        err = read_piece(&r, m, fd, size);
    if (fd >= 0)
        close(fd);
    if (r.defect != NULL) {
        buf_printf(why, "%s/" PIECES "/%s (", f->path, name.text);
        describe_piece(l, p, why);
        buf_printf(why, "): %s", r.defect);
    }
    return err;
}

static int append_to_buf(void *out, struct slice bytes)
{
    buf_put_slice(out, bytes);
    return 0;
}

int folder_read_body(struct backup_folder *f, const struct manifest *m, struct body_ref ref, struct buf *out,
                     struct buf *why)
{
    const struct backup_log *l = manifest_find_body(m, ref);

    return l == NULL ? ERR_CORRUPT : folder_read(f, m, l, &m->pieces[l->first], append_to_buf, out, why);
}

/* ---- writing ---- */

int folder_begin(struct backup_folder *f, struct buf *why)
{
    drop_unfinished(f);
    f->new_bytes = f->new_crc = 0;
    if (f->remote != NULL) {
        f->new_fd = backup_open_temporary(why);
        return MIN_OF(f->new_fd, 0);
    }
    f->new_fd = openat(f->pieces_fd, UNFINISHED, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    return f->new_fd < 0 ? report_errno(f, PIECES, why) : 0;
}

int folder_write(struct backup_folder *f, struct slice bytes, struct buf *why)
{
    if (file_pwrite_all(f->new_fd, bytes.data, bytes.len, f->new_bytes) != 0)
        return report_errno(f, PIECES, why);
    f->new_bytes += bytes.len;
    f->new_crc = crc32c(f->new_crc, bytes.data, bytes.len);
    return 0;
}

static int rename_unfinished(struct backup_folder *f, int dir_fd, const char *name, struct buf *why)
{
    int fd = f->new_fd;

    f->new_fd = -1;
    if (close(fd) != 0 || renameat(f->pieces_fd, UNFINISHED, dir_fd, name) != 0)
        return report_errno(f, PIECES, why);
    return 0;
}

int folder_end(struct backup_folder *f, const struct manifest *m, const struct backup_log *l,
               struct backup_piece *p, folder_chunk_fn *fn, void *arg, struct buf *why)
{
    struct reading r = {.log = l, .piece = p, .fn = fn, .arg = arg};
    struct name name;
    int err;

    if (!p->has_crc)
        p->crc = f->new_crc;
    name = name_of(l, p);
    err = read_piece(&r, m, f->new_fd, f->new_bytes);
    if (r.defect != NULL) {
        describe_piece(l, p, why);
        buf_printf(why, " was invalid when received from its node: %s", r.defect);
    }
    if (err != 0)
        return err;
    if (f->remote != NULL)
        return f->remote->upload(f->remote, &(struct piece_transfer){name.text, p->bytes, f->new_fd, fn, arg},
                                 why);
    /* The previous backup may refer to the file that this one replaces. */
    if (faccessat(f->pieces_fd, name.text, F_OK, 0) == 0 && fdatasync(f->new_fd) != 0)
        return report_errno(f, PIECES, why);
    return rename_unfinished(f, f->pieces_fd, name.text, why);
}

static void remove_unlisted(struct backup_folder *f, const struct manifest *m)
{
    struct buf named = {0};

    piece_names_add(&named, m);
    for (size_t i = 0; i < f->count; i++) {
        if (!piece_names_contain(&named, f->names[i].text))
            unlinkat(f->pieces_fd, f->names[i].text, 0); /* on failure, the next backup retries */
    }
    buf_fini(&named);
}

static int replace_manifest(struct backup_folder *f, const struct manifest *m, struct buf *why)
{
    struct buf bytes = {0};
    int err = folder_begin(f, why);

    manifest_encode(m, false, &bytes);
    if (err == 0)
        err = folder_write(f, buf_slice(&bytes), why);
    buf_fini(&bytes);
    /* One sync for all pieces: there may be a hundred thousand. */
    if (err == 0 && (syncfs(f->new_fd) != 0 || fsync(f->new_fd) != 0))
        err = report_errno(f, "", why);
    if (err == 0)
        err = rename_unfinished(f, f->fd, MANIFEST, why);
    if (err == 0 && fsync(f->fd) != 0)
        err = report_errno(f, "", why);
    return err;
}

int folder_commit(struct backup_folder *f, const struct manifest *m, backup_deleted_fn *fn, void *arg,
                  struct buf *why)
{
    struct manifest replaced = {0};
    struct buf ignored = {0};
    struct stat st;
    bool deletes;
    int err;

    if (f->remote != NULL)
        return f->remote->commit(f->remote, m, fn, arg, why);
    deletes =
        fstatat(f->fd, MANIFEST, &st, 0) == 0 && st.st_nlink == 1 && folder_load(f, &ignored, &replaced) == 0;
    err = replace_manifest(f, m, why);
    if (err == 0)
        remove_unlisted(f, m);
    if (err == 0 && deletes)
        fn(arg, &replaced);
    manifest_fini(&replaced);
    buf_fini(&ignored);
    return err;
}
