#include "memory_bucket.h"

#include <stdio.h>

#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/vec.h"

enum { KEY_BYTES = 512, PAGE = 1000 };

struct memory_bucket memory_bucket;

static struct stored {
    char *key;
    struct buf body;
    int64_t modified_s;
} * objects; /* sorted */
static size_t count, cap;

static size_t seek(const char *key)
{
    size_t low = 0, high = count;

    while (low < high) {
        size_t middle = low + (high - low) / 2;

        if (strcmp(objects[middle].key, key) < 0)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

static struct stored *request(const char *key)
{
    size_t at = seek(key);

    memory_bucket.requests++;
    return at < count && strcmp(objects[at].key, key) == 0 ? &objects[at] : NULL;
}

static bool has_prefix(size_t at, const char *prefix)
{
    return at < count && strncmp(objects[at].key, prefix, strlen(prefix)) == 0;
}

size_t memory_bucket_count(const char *prefix)
{
    size_t first = seek(prefix), end = first;

    while (has_prefix(end, prefix))
        end++;
    return end - first;
}

void memory_bucket_clear(void)
{
    memory_bucket.retention_s = 0;
    while (count != 0)
        (void)s3_delete(NULL, objects[count - 1].key, NULL);
    mem_free(objects);
    objects = NULL;
    cap = 0;
}

const char *s3_text(struct buf *b)
{
    *buf_reserve(b, 1) = '\0';
    return (const char *)b->data;
}

int s3_put(struct s3 *s, const char *key, struct slice body, struct buf *why)
{
    size_t at = seek(key);

    (void)s;
    (void)why;
    CHECK(request(key) == NULL);
    VEC_RESERVE(objects, count, cap, 16);
    memmove(objects + at + 1, objects + at, (count++ - at) * sizeof(*objects));
    objects[at] = (struct stored){.key = mem_strdup_slice(slice_str(key)), .modified_s = memory_bucket.now_s};
    buf_put_slice(&objects[at].body, body);
    memory_bucket.bytes += body.len;
    return 0;
}

int s3_get_all(struct s3 *s, const char *key, size_t max, struct buf *out, struct buf *why)
{
    const struct stored *o = request(key);

    (void)s;
    buf_clear(out);
    if (o == NULL) {
        buf_printf(why, "%s does not exist", key);
        return ERR_NOT_FOUND;
    }
    CHECK(o->body.len <= max);
    buf_put_slice(out, buf_slice(&o->body));
    memory_bucket.bytes += out->len;
    return 0;
}

int s3_get(struct s3 *s, const char *key, uint64_t pos, size_t len, struct buf *out, struct buf *why)
{
    int err = s3_get_all(s, key, SIZE_MAX, out, why);

    if (err == 0) {
        CHECK(pos + len <= out->len);
        memmove(out->data, out->data + pos, len);
        out->len = len;
    }
    return err;
}

int s3_delete(struct s3 *s, const char *key, struct buf *why)
{
    struct stored *o = request(key);

    (void)s;
    if (o != NULL && o->modified_s + memory_bucket.retention_s > memory_bucket.now_s) {
        buf_printf(why, "%s is locked", key);
        return ERR_ACCESS;
    }
    if (o != NULL) {
        mem_free(o->key);
        buf_fini(&o->body);
        memmove(o, o + 1, (size_t)(objects + --count - o) * sizeof(*o));
    }
    return 0;
}

int s3_list(struct s3 *s, const char *directory, s3_entry_fn *fn, void *arg, struct buf *why)
{
    char next[KEY_BYTES], name[KEY_BYTES];
    size_t listed = 0;

    (void)s;
    (void)why;
    for (size_t at = seek(directory); has_prefix(at, directory); at = seek(next)) {
        const char *rest = objects[at].key + strlen(directory);

        snprintf(name, sizeof(name), "%.*s", (int)strcspn(rest, "/") + 1, rest);
        CHECK(snprintf(next, sizeof(next), "%s%s~", directory, name) < KEY_BYTES);
        fn(&(struct s3_entry){name, objects[at].body.len, objects[at].modified_s}, arg);
        listed++;
    }
    memory_bucket.requests += 1 + listed / PAGE;
    return 0;
}
