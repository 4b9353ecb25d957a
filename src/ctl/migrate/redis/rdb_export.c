/* Each leader answers SYNC with an RDB file of its keys; their bodies are concatenated into one file. A
 * leader change during the export could lose or duplicate keys, so it discards the file. */
#include "ctl/migrate/redis/rdb_export.h"

#include <errno.h>
#include <fcntl.h>
#include <hiredis/hiredis.h>
#include <jansson.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/check.h"
#include "base/mem.h"
#include "ctl/client/admin_client.h"
#include "ctl/migrate/redis/index_copy.h"
#include "ctl/migrate/redis/rdb_fetch.h"
#include "ctl/client/redis_cluster.h"
#include "ctl/render.h"
#include "ctl/migrate/redis/key_counts.h"
#include "rdb/crc64.h"
#include "rdb/rdb.h"

enum { HEAD = 9, END = 9 }; /* bytes: magic and version; EOF opcode and checksum */

struct writer {
    int fd;
    uint64_t bytes;
    struct tally written;
};

static bool fail(const char *what, const char *why)
{
    fprintf(stderr, "gomsgctl: %s: %s\n", what, why);
    return false;
}

static bool receive_rdb(struct writer *w, int socket)
{
    uint64_t len, skip = w->bytes == 0 ? 0 : HEAD; /* keep only the first header */
    char line[256];

    if (!fetch_line(socket, line, sizeof(line)))
        return fail("SYNC", "connection lost");
    len = line[0] == '$' ? strtoull(line + 1, NULL, 10) : 0;
    if (len < HEAD + END)
        return fail("SYNC", line[0] == '-' ? line + 1 : "unexpected reply");
    errno = 0;
    if (!fetch_bytes(socket, -1, skip, "exporting") ||
        !fetch_bytes(socket, w->fd, len - skip - END, "exporting") ||
        !fetch_bytes(socket, -1, END, "exporting"))
        return fail("the file", errno != 0 ? strerror(errno) : "connection lost");
    w->bytes += len - skip - END;
    return true;
}

static bool export_node(void *arg, const struct ctl_options *o)
{
    static const char request[] = "SYNC\r\n";
    int code;
    redisContext *c = client_connect(o, false, &code);
    const struct writer *w = arg;
    /* All nodes have the same functions, so only the first sends them. */
    redisReply *r = c == NULL ? NULL : redisCommand(c, "REPLCONF rdb-only %s", w->bytes == 0 ? "1" : "keys");
    bool ok = r != NULL && r->type == REDIS_REPLY_STATUS;

    if (c != NULL && !ok)
        fail("REPLCONF", r == NULL ? c->errstr : r->str);
    ok = ok &&
         (write(c->fd, request, sizeof(request) - 1) == sizeof(request) - 1 ||
          fail("SYNC", strerror(errno))) &&
         receive_rdb(arg, c->fd);
    freeReplyObject(r);
    redisFree(c);
    return ok;
}

/* Counts the keys written and appends the trailer. */
static bool end_file(struct writer *w)
{
    void *p = mmap(NULL, w->bytes, PROT_READ, MAP_SHARED, w->fd, 0);
    struct slice all = slice_of(p, w->bytes);
    struct buf end = {0};
    struct rdb_file f;
    struct rdb_item item;
    enum rdb_kind kind;
    bool ok;

    if (p == MAP_FAILED)
        return fail("the file", strerror(errno));
    ok = rdb_file_open(&f, all) == 0;
    while (ok && reader_left(&f.r) > 0) {
        ok = rdb_file_next(&f, &item) == 1;
        if (!ok || item.what != RDB_KEY) {
            w->written.libraries += ok;
            continue;
        }
        ok = rdb_kind_of(item.type, &kind) == 0;
        w->written.kinds[ok ? kind : 0]++;
    }
    rdb_file_close(&f);
    rdb_put_end(&end, crc64(0, all.data, all.len));
    munmap(p, w->bytes);
    ok = ok ? write(w->fd, end.data, end.len) == (ssize_t)end.len || fail("the file", strerror(errno))
            : fail("the file", "the received data is corrupt");
    w->bytes += end.len;
    buf_fini(&end);
    return ok;
}

/* ---- top level ---- */

/* Returns each partition's leader and epoch as text (owned), or prints an error and returns NULL. */
static char *query_leaders(const struct ctl_options *o)
{
    char *words[] = {(char[]){"cluster"}, (char[]){"partitions"}};
    struct buf text = {0};
    json_t *rows, *row;
    size_t i;
    int code;
    char *answer = client_call(o, 2, words, false, &code);

    if (answer == NULL)
        return NULL;
    rows = json_loads(answer, 0, NULL);
    json_array_foreach (rows, i, row)
        buf_printf(&text, "%lld %lld,", json_integer_value(json_object_get(row, "leader")),
                   json_integer_value(json_object_get(row, "epoch")));
    buf_put_u8(&text, 0);
    json_decref(rows);
    mem_free(answer);
    return (char *)text.data;
}

static bool export_all(struct writer *w, const struct ctl_options *o, struct nodes *nodes)
{
    char *before = query_leaders(o), *after = NULL;
    bool ok = before != NULL && nodes_each_leader(nodes, export_node, w) && end_file(w);

    if (ok)
        after = query_leaders(o);
    ok = after != NULL;
    if (ok && strcmp(before, after) != 0) {
        fprintf(stderr,
                "gomsgctl: partition leaders changed during the export, so keys may be missing: try again\n");
        ok = false;
    }
    mem_free(before);
    mem_free(after);
    return ok;
}

static void print_summary(const struct writer *w, const struct ctl_options *o)
{
    json_t *end = tally_to_json(&w->written);

    json_object_set_new(end, "file_bytes", json_integer((json_int_t)w->bytes));
    if (o->json)
        render_as_json(end);
    else
        render_object(end);
    json_decref(end);
}

int export_rdb_main(const struct ctl_options *o, const char *file)
{
    int code;
    struct nodes *nodes = nodes_open(o, NULL, NULL, &code);
    char *part = mem_printf("%s.part", file);
    struct writer w = {.fd = nodes == NULL ? -1 : open(part, O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC, 0600)};

    if (nodes != NULL)
        code =
            (w.fd >= 0 || fail(part, strerror(errno))) && export_all(&w, o, nodes) ? EXIT_DONE : EXIT_REFUSED;
    if (w.fd >= 0 && code == EXIT_DONE && (fsync(w.fd) < 0 || rename(part, file) < 0)) {
        fail(file, strerror(errno));
        code = EXIT_REFUSED;
    }
    if (w.fd >= 0 && code != EXIT_DONE)
        unlink(part);
    if (w.fd >= 0)
        close(w.fd);
    if (nodes != NULL && code == EXIT_DONE) {
        print_summary(&w, o);
        index_warn_not_exported(o);
    }
    nodes_free(nodes);
    mem_free(part);
    return code;
}
