/* The account of what is durable, and power cuts.
 *
 *     <dir>/data/        what the node sees
 *     <dir>/files/<slot> a hard link to every file of it, also of those whose names are gone
 *     <dir>/account      struct account
 *     <dir>/bytes        durable bytes, FILE_BYTES_MAX a slot; sparse
 *     <dir>/boot_id      another one behind each power cut */
#include "disk_private.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/mem.h"

#define SECTOR 512u

/* ---- files -------------------------------------------------------------------------------------
 */

static uint32_t *hash_of(struct account *a, uint64_t ino)
{
    return &a->hash[ino * 0x9e3779b97f4a7c15ull >> 50];
}
_Static_assert(2 * FILES_MAX == 1u << 14, "the shift in hash_of");

uint32_t file_find(const struct disk *d, uint64_t ino)
{
    uint32_t slot = *hash_of(d->a, ino);

    while (slot != NONE && d->a->files[slot].ino != ino)
        slot = d->a->files[slot].next;
    return slot;
}

static void file_hash(struct account *a, uint32_t slot, uint64_t ino)
{
    uint32_t *head = hash_of(a, ino);

    a->files[slot].ino = ino;
    a->files[slot].next = *head;
    *head = slot;
}

static void file_unhash(struct account *a, uint32_t slot)
{
    uint32_t *at = hash_of(a, a->files[slot].ino);

    while (*at != slot)
        at = &a->files[*at].next;
    *at = a->files[slot].next;
}

static const char *slot_name(uint32_t slot, char out[16])
{
    snprintf(out, 16, "%u", slot);
    return out;
}

static void file_free(struct disk *d, uint32_t slot)
{
    struct account *a = d->a;
    struct file *f = &a->files[slot];
    char name[16];

    if (!f->dir)
        CHECK(__real_unlinkat(d->filesfd, slot_name(slot, name), 0) == 0);
    a->pages -= f->pages;
    file_unhash(a, slot);
    f->ino = 0;
    a->free[a->free_count++] = slot;
}

static void file_is_clean(struct file *f, uint64_t size)
{
    f->size = f->low = size;
    f->from = UINT64_MAX;
    f->to = 0;
}

static int file_open(const struct disk *d, uint32_t slot, uint64_t *ret_size)
{
    char name[16];
    struct stat st;
    int fd = __real_openat(d->filesfd, slot_name(slot, name), O_RDWR | O_CLOEXEC);

    CHECK(fd >= 0 && fstat(fd, &st) == 0);
    CHECK((uint64_t)st.st_size <= FILE_BYTES_MAX);
    *ret_size = (uint64_t)st.st_size;
    return fd;
}

static void read_all(int fd, uint8_t *p, uint64_t from, uint64_t to)
{
    while (from < to) {
        ssize_t k = __real_pread(fd, p, to - from, (off_t)from);

        CHECK(k > 0);
        p += k;
        from += (uint64_t)k;
    }
}

static void write_all(int fd, const uint8_t *p, uint64_t from, uint64_t to)
{
    while (from < to) {
        ssize_t k = __real_pwrite(fd, p, to - from, (off_t)from);

        CHECK(k > 0);
        p += k;
        from += (uint64_t)k;
    }
}

/* By the kernel: through the mapping each page would be a fault in each process. */
static void make_durable(const struct disk *d, uint32_t slot, int fd, uint64_t from, uint64_t to)
{
    off64_t in = (off64_t)from, out = (off64_t)(slot * FILE_BYTES_MAX + from);

    while ((uint64_t)in < to)
        CHECK(copy_file_range(fd, &in, d->bytesfd, &out, to - (uint64_t)in, 0) > 0);
}

void file_written(struct disk *d, uint32_t slot, uint64_t from, uint64_t to)
{
    struct file *f = &d->a->files[slot];

    f->from = MIN_OF(f->from, from);
    f->to = MAX_OF(f->to, to);
}

void file_cut(struct disk *d, uint32_t slot, uint64_t was, uint64_t size)
{
    struct file *f = &d->a->files[slot];

    f->low = MIN_OF(f->low, size);
    if (size < was)
        f->cut = d->a->settled + d->a->change_count;
    if (size > was)
        file_written(d, slot, was, size);
}

static bool is_dirty(const struct file *f)
{
    return f->ino != 0 && !f->dir && (f->mapped || f->from < f->to || f->low < f->size);
}

void file_sync(struct disk *d, uint32_t slot, uint64_t from, uint64_t to)
{
    struct file *f = &d->a->files[slot];
    uint8_t *bytes = durable_bytes(d, slot);
    uint64_t size, first, last;
    bool whole = from == 0 && to == UINT64_MAX;
    int fd;

    if (!is_dirty(f))
        return;
    fd = file_open(d, slot, &size);
    first = MAX_OF(from, f->mapped ? 0 : f->from);
    last = MIN_OF(MIN_OF(to, f->mapped ? size : f->to), size);
    if (!whole) { /* the length is durable, and zeros where it grew */
        uint64_t kept = MIN_OF(f->size, f->low);

        if (kept < size)
            memset(bytes + kept, 0, size - kept);
    }
    make_durable(d, slot, fd, first, last);
    close(fd);
    if (whole)
        file_is_clean(f, size);
    else
        f->size = f->low = size;
}

/* ---- names -------------------------------------------------------------------------------------
 */

static struct change *change_add(struct account *a, uint32_t parent, const char *name)
{
    struct change *c;

    CHECK(a->change_count < CHANGES_MAX && strlen(name) < NAME_BYTES);
    c = &a->changes[a->change_count++];
    c->replaced = NONE;
    c->at.parent = parent;
    strcpy(c->at.name, name);
    a->files[parent].changed = a->settled + a->change_count;
    return c;
}

static uint32_t file_new(struct disk *d, const char *name, const struct stat *st)
{
    struct account *a = d->a;
    uint32_t slot = a->free_count > 0 ? a->free[--a->free_count] : a->slots++;
    struct file *f = &a->files[slot];

    CHECK(slot < FILES_MAX);
    memset(f, 0, offsetof(struct file, name));
    strcpy(f->name, name);
    file_is_clean(f, 0);
    f->dir = S_ISDIR(st->st_mode);
    file_hash(a, slot, st->st_ino);
    return slot;
}

uint32_t name_added(struct disk *d, uint32_t parent, const char *name, int dirfd, const char *path)
{
    struct change *c = change_add(d->a, parent, name);
    char linked[16];
    struct stat st;
    uint32_t slot;

    CHECK(fstatat(dirfd, path, &st, AT_SYMLINK_NOFOLLOW) == 0);
    slot = file_find(d, st.st_ino);
    if (slot == NONE) {
        slot = file_new(d, name, &st);
        if (!d->a->files[slot].dir)
            CHECK(__real_linkat(dirfd, path, d->filesfd, slot_name(slot, linked), 0) == 0);
    }
    d->a->files[slot].links++;
    c->kind = ADDED;
    c->child = slot;
    return slot;
}

/* A name of it is durably gone. */
static void file_unname(struct disk *d, uint32_t slot)
{
    if (--d->a->files[slot].links == 0)
        file_free(d, slot);
}

void name_removed(struct disk *d, uint32_t parent, const char *name, uint32_t child)
{
    struct change *c = change_add(d->a, parent, name);

    c->kind = REMOVED;
    c->child = child;
}

void name_moved(struct disk *d, uint32_t child, uint32_t replaced, uint32_t parent, const char *name,
                uint32_t to_parent, const char *to_name)
{
    struct account *a = d->a;
    struct change *c = change_add(a, parent, name);

    CHECK(strlen(to_name) < NAME_BYTES);
    c->kind = RENAMED;
    c->child = child;
    c->replaced = replaced;
    c->to.parent = to_parent;
    strcpy(c->to.name, to_name);
    a->files[to_parent].changed = a->settled + a->change_count;
    strcpy(a->files[child].name, to_name);
}

static struct entry *entry_find(struct account *a, const struct entry *like)
{
    for (uint32_t i = a->entry_count; i-- > 0;) {
        struct entry *e = &a->entries[i];

        if (e->parent == like->parent && strcmp(e->name, like->name) == 0)
            return e;
    }
    return NULL;
}

static void entry_remove(struct account *a, const struct entry *like)
{
    struct entry *e = entry_find(a, like);

    CHECK(e != NULL);
    *e = a->entries[--a->entry_count];
}

static void entry_add(struct account *a, const struct entry *at, uint32_t child)
{
    struct entry *e = &a->entries[a->entry_count++];

    CHECK(a->entry_count <= FILES_MAX);
    e->parent = at->parent;
    e->child = child;
    strcpy(e->name, at->name);
}

void names_sync(struct disk *d, uint64_t upto)
{
    struct account *a = d->a;
    uint32_t n = upto <= a->settled ? 0 : (uint32_t)MIN_OF(upto - a->settled, (uint64_t)a->change_count);

    for (uint32_t i = 0; i < n; i++) {
        const struct change *c = &a->changes[i];

        if (c->kind != ADDED)
            entry_remove(a, &c->at);
        if (c->replaced != NONE) {
            entry_remove(a, &c->to);
            file_unname(d, c->replaced);
        }
        if (c->kind == REMOVED)
            file_unname(d, c->child);
        else
            entry_add(a, c->kind == ADDED ? &c->at : &c->to, c->child);
    }
    memmove(a->changes, a->changes + n, (a->change_count - n) * sizeof(a->changes[0]));
    a->change_count -= n;
    a->settled += n;
    for (uint32_t i = 0; n > 0 && i < a->slots; i++) { /* the same journal has the cuts in between */
        struct file *f = &a->files[i];

        if (f->low < f->size && f->cut < a->settled)
            f->size = f->low;
    }
}

/* ---- all of it ---------------------------------------------------------------------------------
 */

void disk_sync_all(struct disk *d)
{
    struct account *a = d->a;

    for (uint32_t i = 0; i < a->slots; i++)
        file_sync(d, i, 0, UINT64_MAX);
    names_sync(d, a->settled + a->change_count);
}

uint64_t disk_dirty_bytes(const struct disk *d)
{
    const struct account *a = d->a;
    uint64_t n = 0;

    for (uint32_t i = 0; i < a->slots; i++) {
        const struct file *f = &a->files[i];

        if (is_dirty(f) && f->from < f->to)
            n += MIN_OF(f->to, f->pages * PAGE) - MIN_OF(f->from, f->pages * PAGE);
    }
    return n;
}

void disk_write_back(struct disk *d)
{
    struct account *a = d->a;

    for (unsigned tries = 0; tries < 4; tries++) {
        uint32_t slot = (uint32_t)rand_below(&a->rand, a->slots);
        const struct file *f = &a->files[slot];
        uint64_t from, to;

        if (!is_dirty(f))
            continue;
        from = rand_below(&a->rand, 2) == 0 || f->from >= f->to ? 0 : f->from;
        to = from + PAGE * (1 + rand_below(&a->rand, 64));
        file_sync(d, slot, from & ~(uint64_t)(PAGE - 1), to & ~(uint64_t)(PAGE - 1));
    }
    if (a->change_count > 0 && rand_below(&a->rand, 4) == 0)
        names_sync(d, a->settled + 1 + rand_below(&a->rand, a->change_count));
}

/* ---- power cuts --------------------------------------------------------------------------------
 */

/* Which of the units that differ reached the disk. */
struct luck {
    enum { NO_UNIT, ALL_UNITS, EACH_BY_ITSELF, FIRST_UNITS, LUCKS } kind;
    uint32_t unit;
    uint64_t first; /* FIRST_UNITS: below this position */
};

static bool arrived(struct rand *r, const struct luck *luck, uint64_t at)
{
    switch (luck->kind) {
    case NO_UNIT:
        return false;
    case ALL_UNITS:
        return true;
    case FIRST_UNITS:
        return at < luck->first;
    default:
        return rand_below(r, 2) == 0;
    }
}

/* The length a file that grew is left with. */
static uint64_t length_between(struct rand *r, uint64_t durable, uint64_t now)
{
    uint64_t at;

    if (now <= durable || rand_below(r, 3) == 0)
        return durable;
    if (rand_below(r, 2) == 0)
        return now;
    at = durable + rand_below(r, now - durable);
    return rand_below(r, 2) == 0 ? at : MAX_OF(at & ~(uint64_t)(PAGE - 1), durable);
}

static void cut_file(struct disk *d, uint32_t slot)
{
    struct rand *r = &d->a->rand;
    struct file *f = &d->a->files[slot];
    struct luck luck = {.kind = (int)rand_below(r, LUCKS)};
    uint8_t *bytes = durable_bytes(d, slot), *now;
    uint64_t size, left, room, from, to;
    int fd = file_open(d, slot, &size);

    luck.unit = rand_below(r, 2) == 0 ? SECTOR : PAGE;
    room = (MAX_OF(size, f->size) + 2 * PAGE) & ~(uint64_t)(PAGE - 1);
    now = mem_zalloc(room);
    read_all(fd, now, 0, size);
    from = f->mapped ? 0 : MIN_OF(f->from, size) & ~(uint64_t)(luck.unit - 1);
    to = f->mapped ? size : MIN_OF(f->to, size);
    if (f->low < f->size && rand_below(r, 2) == 0) {
        /* It was never cut. New blocks behind the cut are nobody's then; the page it went through
         * is written in place. */
        left = f->size;
        to = MIN_OF(to, (f->low + PAGE - 1) & ~(uint64_t)(PAGE - 1));
    } else {
        left = length_between(r, f->low, size);
        if (left > f->low)
            memset(bytes + f->low, 0, left - f->low);
    }
    luck.first = from < to ? from + rand_below(r, to - from) : 0;
    for (uint64_t at = from; at < to && at < left; at += luck.unit) {
        if (arrived(r, &luck, at))
            memcpy(bytes + at, now + at, MIN_OF((uint64_t)luck.unit, left - at));
    }
    mem_free(now);
    CHECK(__real_ftruncate(fd, (off_t)left) == 0);
    write_all(fd, bytes, 0, left);
    close(fd);
    file_is_clean(f, left);
    f->mapped = false;
}

static int remove_one(const char *path, const struct stat *st, int flag, struct FTW *ftw)
{
    (void)st;
    if (ftw->level == 0)
        return 0;
    return __real_unlinkat(AT_FDCWD, path, flag == FTW_DP ? AT_REMOVEDIR : 0);
}

static void empty_dir(const char *path)
{
    CHECK(nftw(path, remove_one, 16, FTW_DEPTH | FTW_PHYS) == 0);
}

/* The names below a directory as they are durable. */
static void make_names(struct disk *d, uint32_t parent, const char *path)
{
    struct account *a = d->a;

    for (uint32_t i = 0; i < a->entry_count; i++) {
        const struct entry *e = &a->entries[i];
        struct file *f = &a->files[e->child];
        char slot[16], *below;
        struct stat st;

        if (e->parent != parent)
            continue;
        f->links++;
        below = mem_printf("%s/%s", path, e->name);
        if (f->dir) {
            CHECK(__real_mkdir(below, 0750) == 0 && stat(below, &st) == 0);
            file_unhash(a, e->child);
            file_hash(a, e->child, st.st_ino);
            make_names(d, e->child, below);
        } else {
            CHECK(__real_linkat(d->filesfd, slot_name(e->child, slot), AT_FDCWD, below, 0) == 0);
        }
        mem_free(below);
    }
}

static void cut_names(struct disk *d)
{
    struct account *a = d->a;
    uint32_t n = a->change_count, stay = n;

    if (n == 0)
        return;
    if (rand_below(&a->rand, 4) != 0)
        stay = rand_below(&a->rand, 3) == 0 ? 0 : (uint32_t)rand_below(&a->rand, n + 1);
    names_sync(d, a->settled + stay);
    if (stay == n)
        return;
    a->change_count = 0;
    for (uint32_t i = 0; i < a->slots; i++)
        a->files[i].links = i == ROOT;
    empty_dir(d->root);
    make_names(d, ROOT, d->root);
    for (uint32_t i = 0; i < a->slots; i++) {
        if (a->files[i].ino != 0 && a->files[i].links == 0)
            file_free(d, i);
    }
}

static void new_boot(struct disk *d)
{
    char id[64];
    int n = snprintf(id, sizeof(id), "51a7ed00-0000-4000-8000-%012x\n", ++d->a->boots);
    int fd = __real_open(d->boot_id, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0640);

    CHECK(fd >= 0 && __real_pwrite(fd, id, (size_t)n, 0) == n);
    close(fd);
}

static void count_pages(struct account *a)
{
    a->pages = 0;
    for (uint32_t i = 0; i < a->slots; i++) {
        struct file *f = &a->files[i];

        f->pages = f->ino == 0 ? 0 : (f->size + PAGE - 1) / PAGE;
        a->pages += f->pages;
    }
}

void disk_power_cut(struct disk *d)
{
    struct account *a = d->a;

    cut_names(d);
    for (uint32_t i = 0; i < a->slots; i++) {
        if (is_dirty(&a->files[i]))
            cut_file(d, i);
    }
    count_pages(a);
    a->die_at = 0;
    new_boot(d);
}

void disk_shut_down(struct disk *d)
{
    disk_sync_all(d);
    for (uint32_t i = 0; i < d->a->slots; i++)
        d->a->files[i].mapped = false;
    d->a->die_at = 0;
    new_boot(d);
}

/* ---- damage ------------------------------------------------------------------------------------
 */

static void path_of(const struct account *a, uint32_t slot, char *out, size_t size)
{
    char before[1024] = "";

    for (uint32_t i = 0; i < a->entry_count; i++) {
        if (a->entries[i].child != slot)
            continue;
        if (a->entries[i].parent != ROOT)
            path_of(a, a->entries[i].parent, before, sizeof(before));
        snprintf(out, size, "%.700s%s%s", before, before[0] != '\0' ? "/" : "", a->entries[i].name);
        return;
    }
    snprintf(out, size, "?");
}

/* A random file of more than `least` bytes whose path contains `part`, or NONE. */
static uint32_t pick_file(struct account *a, const char *part, uint64_t least, char *ret_path, size_t size)
{
    uint32_t slot = NONE, n = 0;

    CHECK(a->change_count == 0);
    for (uint32_t i = 0; i < a->slots; i++) {
        char path[1024];

        if (a->files[i].ino == 0 || a->files[i].dir || a->files[i].size <= least)
            continue;
        CHECK(!is_dirty(&a->files[i]));
        path_of(a, i, path, sizeof(path));
        if (strstr(path, part) == NULL || rand_below(&a->rand, ++n) != 0)
            continue;
        slot = i;
        snprintf(ret_path, size, "%s", path);
    }
    return slot;
}

/* The file's length without trailing zeros, but more than `least`. */
static uint64_t data_end(const struct disk *d, uint32_t slot, uint64_t least)
{
    uint64_t end = d->a->files[slot].size;

    while (end > least + 1 && durable_bytes(d, slot)[end - 1] == 0)
        end--;
    return end;
}

bool disk_flip(struct disk *d, const char *part, uint64_t from, uint64_t to, char *ret_path, size_t size,
               uint64_t *ret_at)
{
    struct account *a = d->a;
    uint32_t slot = pick_file(a, part, from, ret_path, size);
    uint64_t bytes, at;
    uint8_t byte;
    int fd;

    if (slot == NONE)
        return false;
    if (to == DISK_DATA_END)
        to = data_end(d, slot, from);
    fd = file_open(d, slot, &bytes);
    at = from + rand_below(&a->rand, MIN_OF(to, bytes) - from);
    read_all(fd, &byte, at, at + 1);
    byte ^= (uint8_t)(1u << rand_below(&a->rand, 8));
    write_all(fd, &byte, at, at + 1);
    durable_bytes(d, slot)[at] = byte;
    close(fd);
    *ret_at = at;
    return true;
}

bool disk_truncate(struct disk *d, const char *part, char *ret_path, size_t size, uint64_t *ret_length)
{
    struct account *a = d->a;
    uint32_t slot = pick_file(a, part, 0, ret_path, size);
    uint64_t bytes;
    int fd;

    if (slot == NONE)
        return false;
    *ret_length = rand_below(&a->rand, 4) == 0 ? 0 : rand_below(&a->rand, data_end(d, slot, 0));
    fd = file_open(d, slot, &bytes);
    CHECK(__real_ftruncate(fd, (off_t)*ret_length) == 0);
    close(fd);
    file_is_clean(&a->files[slot], *ret_length);
    count_pages(a);
    return true;
}

/* ---- opening -----------------------------------------------------------------------------------
 */

static void *map_file(const char *dir, const char *name, size_t bytes, int *ret_fd)
{
    char *path = mem_printf("%s/%s", dir, name);
    int fd = __real_open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0640);
    void *p;

    CHECK(fd >= 0 && __real_ftruncate(fd, (off_t)bytes) == 0);
    p = __real_mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_NORESERVE, fd, 0);
    CHECK(p != MAP_FAILED);
    *ret_fd = fd;
    mem_free(path);
    return p;
}

static int make_dir(const char *path)
{
    int fd;

    CHECK(__real_mkdir(path, 0750) == 0 || errno == EEXIST);
    fd = __real_open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    CHECK(fd >= 0);
    return fd;
}

struct disk *disk_open(const char *dir)
{
    struct disk *d = mem_zalloc(sizeof(*d));
    char *files = mem_printf("%s/files", dir);
    struct stat st;
    int fd;

    d->dir = mem_strdup(dir);
    d->root = mem_printf("%s/data", dir);
    d->boot_id = mem_printf("%s/boot_id", dir);
    close(make_dir(dir));
    d->rootfd = make_dir(d->root);
    d->filesfd = make_dir(files);
    mem_free(files);
    CHECK(fstat(d->rootfd, &st) == 0);
    d->dev = st.st_dev;
    d->a = map_file(dir, "account", sizeof(*d->a), &fd);
    close(fd);
    d->bytes = map_file(dir, "bytes", FILES_MAX * FILE_BYTES_MAX, &d->bytesfd);
    if (d->a->boots == 0)
        disk_format(d, 0);
    return d;
}

void disk_close(struct disk *d, bool remove)
{
    munmap(d->a, sizeof(*d->a));
    munmap(d->bytes, FILES_MAX * FILE_BYTES_MAX);
    close(d->rootfd);
    close(d->filesfd);
    close(d->bytesfd);
    if (remove) {
        empty_dir(d->dir);
        CHECK(__real_unlinkat(AT_FDCWD, d->dir, AT_REMOVEDIR) == 0);
    }
    mem_free(d->dir);
    mem_free(d->root);
    mem_free(d->boot_id);
    mem_free(d);
}

void disk_format(struct disk *d, uint64_t seed)
{
    struct account *a = d->a;
    struct stat st;

    if (a->slots > 1)
        empty_dir(d->root);
    for (uint32_t i = 1; i < a->slots; i++) {
        if (a->files[i].ino != 0)
            file_free(d, i);
    }
    rand_seed(&a->rand, seed);
    a->faults = (struct disk_faults){0};
    a->calls = a->die_at = a->pages = a->settled = 0;
    a->free_count = a->entry_count = a->change_count = 0;
    a->slots = 1;
    memset(a->hash, 0xff, sizeof(a->hash));
    memset(&a->files[ROOT], 0, offsetof(struct file, name));
    CHECK(fstat(d->rootfd, &st) == 0);
    a->files[ROOT].dir = true;
    file_hash(a, ROOT, st.st_ino);
    new_boot(d);
}

/* Names of a directory and what is below; everything is new there. */
static void copy_names(const struct disk *from, struct disk *to, uint32_t parent, const char *path)
{
    char *here = mem_printf("%s%s", from->root, path);
    DIR *dir = opendir(here);

    CHECK(dir != NULL);
    for (struct dirent *e; (e = readdir(dir)) != NULL;) {
        char *below = mem_printf("%s/%s", path, e->d_name), *there = mem_printf("%s%s", to->root, below);
        struct stat st;
        uint32_t slot;
        uint64_t size;
        int fd;

        if (strcmp(e->d_name, ".") == 0 || strcmp(e->d_name, "..") == 0) {
            ;
        } else if (fstatat(dirfd(dir), e->d_name, &st, AT_SYMLINK_NOFOLLOW) == 0 && S_ISDIR(st.st_mode)) {
            CHECK(__real_mkdir(there, 0750) == 0);
            copy_names(from, to, name_added(to, parent, e->d_name, AT_FDCWD, there), below);
        } else {
            fd = __real_open(there, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0640);
            CHECK(fd >= 0);
            slot = name_added(to, parent, e->d_name, AT_FDCWD, there);
            size = (uint64_t)st.st_size;
            close(fd);
            fd = file_open(from, file_find(from, st.st_ino), &size);
            read_all(fd, durable_bytes(to, slot), 0, size);
            close(fd);
            fd = file_open(to, slot, &(uint64_t){0});
            write_all(fd, durable_bytes(to, slot), 0, size);
            close(fd);
            file_is_clean(&to->a->files[slot], size);
        }
        mem_free(below);
        mem_free(there);
    }
    closedir(dir);
    mem_free(here);
}

void disk_copy(const struct disk *from, struct disk *to)
{
    disk_format(to, from->a->settled);
    copy_names(from, to, ROOT, "");
    names_sync(to, UINT64_MAX);
    count_pages(to->a);
    to->a->faults = from->a->faults;
    to->a->boots = from->a->boots;
    new_boot(to);
}

const char *disk_root(const struct disk *d)
{
    return d->root;
}

void disk_set_faults(struct disk *d, const struct disk_faults *f)
{
    d->a->faults = *f;
}

uint64_t disk_used(const struct disk *d)
{
    return d->a->pages * PAGE;
}

void disk_die_at(struct disk *d, uint64_t n)
{
    d->a->die_at = n == 0 ? 0 : d->a->calls + n;
}

uint64_t disk_calls(const struct disk *d)
{
    return d->a->calls;
}
