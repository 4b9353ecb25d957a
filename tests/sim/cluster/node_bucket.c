/* Replaces the S3 requests of gomsgd and gomsgctl, because libcurl's sockets cannot be simulated. The bucket is a
 * directory that no fault of a disk reaches. Requests hang, fail, lose their replies and return corrupt data. */
#include <dirent.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/time.h>

#include "base/clock.h"
#include "base/err.h"
#include "base/libcurl.h"
#include "s3/private.h"
#include "world.h"

__typeof__(libcurl_init) __wrap_libcurl_init;
__typeof__(s3_put) __wrap_s3_put;
__typeof__(s3_put_or_keep) __wrap_s3_put_or_keep;
__typeof__(s3_probe) __wrap_s3_probe;
__typeof__(s3_get) __wrap_s3_get;
__typeof__(s3_get_all) __wrap_s3_get_all;
__typeof__(s3_delete) __wrap_s3_delete;
__typeof__(s3_list) __wrap_s3_list;

enum { MS = 1000000, PATH_BYTES = 300, HANG_MS = 3000, STEP_MS = 100, ONE_IN = 20 };

void __wrap_libcurl_init(void) {}

static enum bucket_health health(void)
{
    return ((struct world_shared *)sched_shared_of(SCHED_WORLD, sizeof(struct world_shared)))->bucket;
}

static bool draws_fault(void)
{
    return health() == BUCKET_DOWN || (health() == BUCKET_UNRELIABLE && sched_below(ONE_IN) == 0);
}

/* A request or its reply. */
static int transmit(struct s3 *s, struct buf *why)
{
    sched_wait(NULL, sched_now_ns() + sched_below(UINT64_C(10) * MS), "the bucket");
    for (uint64_t ms = draws_fault() ? sched_below(HANG_MS) : 0;
         ms >= STEP_MS && !s->cancelled && health() != BUCKET_HEALTHY; ms -= STEP_MS)
        sched_wait(NULL, sched_now_ns() + (uint64_t)STEP_MS * MS, "a bucket that hangs");
    if (!s->cancelled && !draws_fault())
        return 0;
    buf_put_str(why, "the simulated bucket has failed");
    return ERR_TIMEOUT;
}

/* The directory is flat; a plus stands for a slash. */
static const char *path_of(const struct s3 *s, const char *key, char ret[PATH_BYTES])
{
    snprintf(ret, PATH_BYTES, WORLD_BUCKET "/%s%s", s->prefix, key);
    for (char *slash; (slash = strchr(ret + sizeof(WORLD_BUCKET), '/')) != NULL;)
        *slash = '+';
    return ret;
}

int __wrap_s3_put(struct s3 *s, const char *key, struct slice body, struct buf *why)
{
    char path[PATH_BYTES];
    struct timeval now;
    FILE *f;

    if (transmit(s, why) != 0)
        return ERR_TIMEOUT;
    now = (struct timeval){.tv_sec = (time_t)((clock_wall_ms() - sched_skew_of_own() / MS) / 1000)};
    f = fopen(path_of(s, key, path), "wx");
    if (f == NULL && strstr(key, "/claims/cluster-") != NULL) { /* two nodes have renewed the claim at once */
        buf_put_str(why, "the simulated bucket replaces no object");
        return ERR_ACCESS;
    }
    CHECK(f != NULL && fwrite(body.data, 1, body.len, f) == body.len && fclose(f) == 0);
    CHECK(utimes(path, (struct timeval[]){now, now}) == 0);
    return transmit(s, why);
}

int __wrap_s3_put_or_keep(struct s3 *s, const char *key, struct slice body, struct buf *why)
{
    char path[PATH_BYTES];
    struct stat st;

    return stat(path_of(s, key, path), &st) == 0 ? transmit(s, why) : __wrap_s3_put(s, key, body, why);
}

int __wrap_s3_probe(struct s3 *s, const char *directory, bool writes, struct buf *why)
{
    (void)directory;
    (void)writes;
    return transmit(s, why);
}

int __wrap_s3_get(struct s3 *s, const char *key, uint64_t pos, size_t len, struct buf *out, struct buf *why)
{
    char path[PATH_BYTES];
    FILE *f;

    buf_clear(out);
    if (transmit(s, why) != 0)
        return ERR_TIMEOUT;
    f = fopen(path_of(s, key, path), "r");
    if (f == NULL) {
        buf_printf(why, "%s does not exist", key);
        return ERR_NOT_FOUND;
    }
    CHECK(fseek(f, (long)pos, SEEK_SET) == 0 && fread(buf_reserve(out, len), 1, len, f) == len &&
          fclose(f) == 0);
    buf_advance(out, len);
    if (draws_fault())
        out->data[sched_below(len)] ^= 1;
    return transmit(s, why);
}

int __wrap_s3_get_all(struct s3 *s, const char *key, size_t max, struct buf *out, struct buf *why)
{
    char path[PATH_BYTES];
    struct stat st;

    (void)max;
    if (stat(path_of(s, key, path), &st) == 0)
        return __wrap_s3_get(s, key, 0, (size_t)st.st_size, out, why);
    if (transmit(s, why) != 0)
        return ERR_TIMEOUT;
    buf_printf(why, "%s does not exist", key);
    return ERR_NOT_FOUND;
}

int __wrap_s3_delete(struct s3 *s, const char *key, struct buf *why)
{
    char path[PATH_BYTES];

    if (transmit(s, why) != 0)
        return ERR_TIMEOUT;
    (void)remove(path_of(s, key, path));
    return transmit(s, why);
}

int __wrap_s3_list(struct s3 *s, const char *directory, s3_entry_fn *fn, void *arg, struct buf *why)
{
    char text[PATH_BYTES], previous[PATH_BYTES] = "";
    const char *prefix = path_of(s, directory, text) + sizeof(WORLD_BUCKET);
    struct dirent **all = NULL;
    int count;

    if (transmit(s, why) != 0)
        return ERR_TIMEOUT;
    count = scandir(WORLD_BUCKET, &all, NULL, alphasort);
    for (int i = 0; i < count; free(all[i++])) {
        char path[PATH_BYTES], *name, *plus;
        struct stat st;

        snprintf(path, sizeof(path), WORLD_BUCKET "/%s", all[i]->d_name);
        if (strncmp(all[i]->d_name, prefix, strlen(prefix)) != 0 || stat(path, &st) != 0)
            continue;
        name = all[i]->d_name + strlen(prefix);
        if ((plus = strchr(name, '+')) != NULL)
            memcpy(plus, "/", 2);
        if (strcmp(name, previous) != 0)
            fn(&(struct s3_entry){.name = name, .bytes = (uint64_t)st.st_size, .modified_s = st.st_mtime},
               arg);
        snprintf(previous, sizeof(previous), "%s", name);
    }
    free(all);
    return transmit(s, why);
}
