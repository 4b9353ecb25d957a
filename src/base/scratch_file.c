#include "base/scratch_file.h"

#include <errno.h>
#include <openssl/evp.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/err.h"
#include "base/fileio.h"
#include "base/mem.h"
#include "base/memory_budget.h"
#include "base/mutex.h"
#include "base/rand.h"

enum {
    CIPHER_BLOCK = 16,
    CHUNK_BYTES = 256 << 10,
    FREE_MEMORY_SHARE = 3, /* leaves room for the keys that are loaded from the file, and for clients */
};

struct scratch_file {
    struct scratch_file *next; /* owned */
    int fd;
    ino_t inode;
    bool on_disk;
    uint64_t counted_bytes; /* in memory */
    uint8_t key[32];        /* on disk */
};

static struct mutex lock = {PTHREAD_MUTEX_INITIALIZER};
static struct scratch_file *files GUARDED_BY(lock);

static ino_t inode_of(int fd)
{
    struct stat st;

    CHECK(fstat(fd, &st) == 0);
    return st.st_ino;
}

/* Returns NULL for an ordinary file. */
static struct scratch_file *find(int fd, bool remove)
{
    struct scratch_file **at, *f;

    mutex_lock(&lock);
    for (at = &files; *at != NULL && ((*at)->fd != fd || (*at)->inode != inode_of(fd));)
        at = &(*at)->next;
    f = *at;
    if (f != NULL && remove)
        *at = f->next;
    mutex_unlock(&lock);
    return f;
}

static void count_up_to(struct scratch_file *f, uint64_t bytes)
{
    if (f->on_disk || bytes <= f->counted_bytes)
        return;
    budget_add_unmapped((int64_t)(bytes - f->counted_bytes));
    f->counted_bytes = bytes;
}

int scratch_file_create(const char *dir, uint64_t bytes, bool disk_has_room, int *ret_fd)
{
    bool on_disk = disk_has_room && bytes >= BUDGET_LARGE &&
                   !budget_has_room(FREE_MEMORY_SHARE * bytes + budget_limit() - budget_data_limit());
    int fd = on_disk ? file_open_unnamed(dir) : memfd_create("gomsg-scratch", MFD_CLOEXEC);
    struct scratch_file *f;

    if (fd < 0)
        return on_disk ? fd : err_from_errno(errno);
    f = mem_alloc(sizeof(*f));
    *f = (struct scratch_file){.fd = fd, .inode = inode_of(fd), .on_disk = on_disk};
    if (on_disk)
        rand_secure(f->key, sizeof(f->key));
    count_up_to(f, bytes);
    mutex_lock(&lock);
    f->next = files;
    files = f;
    mutex_unlock(&lock);
    *ret_fd = fd;
    return 0;
}

/* Encrypts or decrypts. The counter of AES-CTR is the position, which allows random access. */
static void apply_cipher(const struct scratch_file *f, const uint8_t *in, uint8_t *out, size_t n,
                         uint64_t pos)
{
    uint8_t counter[CIPHER_BLOCK] = {0}, skipped[CIPHER_BLOCK] = {0};
    EVP_CIPHER_CTX *cipher = EVP_CIPHER_CTX_new();
    int len;

    be64_put(counter + 8, pos / CIPHER_BLOCK);
    CHECK(cipher != NULL && EVP_EncryptInit_ex(cipher, EVP_aes_256_ctr(), NULL, f->key, counter) == 1);
    CHECK(EVP_EncryptUpdate(cipher, skipped, &len, skipped, (int)(pos % CIPHER_BLOCK)) == 1);
    for (size_t at = 0; at < n; at += CHUNK_BYTES)
        CHECK(EVP_EncryptUpdate(cipher, out + at, &len, in + at, (int)MIN_OF(n - at, (size_t)CHUNK_BYTES)) ==
              1);
    EVP_CIPHER_CTX_free(cipher);
}

static int write_encrypted(const struct scratch_file *f, const uint8_t *data, size_t n, uint64_t pos)
{
    uint8_t *chunk = mem_alloc(MIN_OF(n, (size_t)CHUNK_BYTES));
    int err = 0;

    for (size_t at = 0; at < n && err == 0; at += CHUNK_BYTES) {
        size_t len = MIN_OF(n - at, (size_t)CHUNK_BYTES);

        apply_cipher(f, data + at, chunk, len, pos + at);
        err = file_pwrite_all(f->fd, chunk, len, pos + at);
    }
    mem_free(chunk);
    return err;
}

int scratch_file_write(int fd, const void *data, size_t n, uint64_t pos)
{
    struct scratch_file *f = find(fd, false);

    if (f != NULL && f->on_disk)
        return write_encrypted(f, data, n, pos);
    if (f != NULL)
        count_up_to(f, pos + n);
    return file_pwrite_all(fd, data, n, pos);
}

int scratch_file_read(int fd, void *data, size_t n, uint64_t pos)
{
    const struct scratch_file *f = find(fd, false);
    int err = file_pread_all(fd, data, n, pos);

    if (err == 0 && f != NULL && f->on_disk)
        apply_cipher(f, data, data, n, pos);
    return err;
}

int scratch_file_clear(int fd)
{
    struct scratch_file *f = find(fd, false);

    if (f != NULL && f->on_disk) /* new contents must not reuse the key stream */
        rand_secure(f->key, sizeof(f->key));
    return ftruncate(fd, 0) == 0 ? 0 : err_from_errno(errno);
}

void scratch_file_close(int fd)
{
    struct scratch_file *f = find(fd, true);

    close(fd);
    if (f == NULL)
        return;
    budget_add_unmapped(-(int64_t)f->counted_bytes);
    explicit_bzero(f->key, sizeof(f->key));
    mem_free(f);
}
