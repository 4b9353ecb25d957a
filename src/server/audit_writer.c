/* The audit thread writes audit lines (cluster/topology/acl/audit.h) to the audit file and topic. Each
 * destination has its own bounded backlog, so a failure of one does not affect the other.
 *
 * The topic has one topic partition per general partition. A node appends to the first one it leads, so
 * audit lines are never forwarded between nodes, only replicated. */
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/mutex.h"
#include "base/rand.h"
#include "base/thread.h"
#include "cluster/topology/acl/audit.h"
#include "cluster/topology/commands.h"
#include "cluster/topology/redis_stream_topic.h"
#include "cluster/topology/slot_map.h"
#include "metrics/metrics.h"
#include "partition/purpose.h"
#include "server/internal.h"

enum { BACKLOG_MAX = 8 << 20, BATCH_BYTES = 256 << 10, RETRY_MS = 200, PIPE_WAIT_MS = 20 };

struct sink {
    const char *name;
    /* Writes and consumes bytes from the backlog. Returns 0, or an error if some remain. */
    int (*write)(struct server_audit *a, struct buf *backlog);
    struct buf backlog;
    uint64_t dropped; /* not yet reported in this sink */
};

struct server_audit {
    struct server *server;
    pthread_t thread;
    int fd;      /* -1: there is no file */
    bool reopen; /* atomic */
    struct sink sinks[2];
    unsigned sink_count;
    struct batch_builder batch;
    struct mutex mutex; /* held while the topic is written */
    bool was_ready GUARDED_BY(mutex), left GUARDED_BY(mutex);
};

/* ---- the file ---- */

/* Nonblocking, so that an unread pipe cannot delay shutdown. */
static int open_file(const char *path)
{
    int fd = open(path, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC | O_NONBLOCK, 0600);

    if (fd < 0)
        diag_error("the audit file cannot be opened", "file=%s option=audit.file err=\"%s\"", path,
                   strerror(errno));
    return fd;
}

static int write_file(struct server_audit *a, struct buf *backlog)
{
    size_t done = 0;
    int err = 0;

    if (__atomic_exchange_n(&a->reopen, false, __ATOMIC_RELAXED)) {
        int fd = open_file(a->server->config->audit_file);

        if (fd >= 0) {
            close(a->fd);
            a->fd = fd;
        }
    }
    while (done < backlog->len && err == 0) {
        ssize_t n = write(a->fd, backlog->data + done, backlog->len - done);

        if (n >= 0)
            done += (size_t)n;
        else if (errno == EAGAIN) /* a full pipe: wait briefly for its reader */
            err = poll(&(struct pollfd){.fd = a->fd, .events = POLLOUT}, 1, PIPE_WAIT_MS) > 0 ? 0 : ERR_BUSY;
        else if (errno != EINTR)
            err = err_from_errno(errno);
    }
    if (done != 0)
        buf_consume(backlog, done);
    return err;
}

/* ---- the topic ---- */

static int create_topic(struct server *s)
{
    struct topo_topic t = {.name = AUDIT_TOPIC, .replication_factor = -1};
    struct topology_proposal p = {0};
    int err;

    t.partitions = topo_general_partitions(topology_pin(s->topology));
    topology_unpin(s->topology);
    rand_secure(t.uuid, sizeof(t.uuid));
    topo_cmd_topic_create(&p.command, &t);
    err = topology_propose_wait(s->topology, &p);
    buf_fini(&p.command);
    return err == ERR_EXISTS ? 0 : err;
}

/* After cluster.total_partitions was raised, a node may lead only partitions that are newer than the topic. */
static bool extend_topic(struct server *s)
{
    const struct topology *v = topology_pin(s->topology);
    const struct topo_topic *t = topo_topic_find(v, AUDIT_TOPIC);
    struct topology_proposal p = {0};
    bool extended;

    if (t != NULL && v->slots != NULL && t->partitions < topo_general_partitions(v))
        topo_cmd_topic_partitions(&p.command, AUDIT_TOPIC, topo_general_partitions(v));
    topology_unpin(s->topology);
    extended = p.command.len != 0 && topology_propose_wait(s->topology, &p) == 0;
    buf_fini(&p.command);
    return extended;
}

/* ERR_NOT_FOUND: the topic does not exist. ERR_NOT_LEADER: this node leads none of its partitions. */
static int open_stream(struct server *s, struct stream **ret)
{
    const struct topo_topic *t = topo_topic_find(topology_pin(s->topology), AUDIT_TOPIC);
    struct stream_place place = {.topic_id = t == NULL ? 0 : t->id, .topic = AUDIT_TOPIC};
    uint32_t count = t == NULL ? 0 : t->partitions;

    topology_unpin(s->topology);
    for (; place.index < count; place.index++) {
        struct partition *p;

        place.partition = topo_topic_home_by_name(s->topology, AUDIT_TOPIC, place.index);
        p = partitions_get(s->partitions, place.partition);
        place.epoch = partition_epoch(p);
        if (partition_may(p, TO_WRITE))
            return stream_open(s->streams, &place, ret);
    }
    return count == 0 ? ERR_NOT_FOUND : ERR_NOT_LEADER;
}

/* Appends one batch of lines, starting at *at. */
static int append_batch(struct server_audit *a, struct stream *st, struct slice lines, size_t *at)
{
    int64_t now_ms = clock_wall_ms();
    struct stream_appended appended;
    struct batch_header header;
    struct slice batch;
    size_t end = *at;
    int err;

    batch_begin(&a->batch, now_ms);
    while (end < lines.len && end - *at < BATCH_BYTES) {
        const uint8_t *line = lines.data + end, *last = memchr(line, '\n', lines.len - end);

        batch_add(&a->batch, now_ms, slice_str(a->server->config->node_name),
                  slice_of(line, (size_t)(last - line)));
        end += (size_t)(last - line) + 1;
    }
    batch = batch_finish(&a->batch);
    CHECK(batch_header_read(batch.data, batch.len, &header) == 0);
    err = stream_append(st, (uint8_t *)(uintptr_t)batch.data, &header, now_ms, NULL, &appended);
    if (err == 0)
        *at = end;
    return err;
}

static int append_all(struct server_audit *a, struct buf *backlog)
{
    struct server *s = a->server;
    struct stream *st = NULL;
    size_t done = 0;
    int err;

    if (!log_store_may_grow(s->logs))
        return ERR_NOSPACE;
    err = open_stream(s, &st);
    if (err == ERR_NOT_FOUND && server_has_majority(s) && (err = create_topic(s)) == 0)
        err = open_stream(s, &st);
    if (err == ERR_NOT_LEADER && server_has_majority(s) && extend_topic(s))
        err = open_stream(s, &st);
    while (err == 0 && done < backlog->len)
        err = append_batch(a, st, buf_slice(backlog), &done);
    stream_unref(st);
    if (done != 0)
        buf_consume(backlog, done);
    return err;
}

static int write_topic(struct server_audit *a, struct buf *backlog)
{
    int err = backlog->len == 0 ? 0 : ERR_AGAIN;

    mutex_lock(&a->mutex);
    a->was_ready |= __atomic_load_n(&a->server->state, __ATOMIC_ACQUIRE) == SERVER_READY;
    if (backlog->len != 0 && a->was_ready && !a->left)
        err = append_all(a, backlog);
    mutex_unlock(&a->mutex);
    return err;
}

/* ---- the thread ---- */

static uint64_t count_lines(struct slice lines)
{
    uint64_t n = 0;

    for (size_t i = 0; i < lines.len; i++)
        n += lines.data[i] == '\n';
    return n;
}

static void count_dropped(const char *where, uint64_t count)
{
    if (count == 0)
        return;
    metrics_add(METRIC_AUDIT_DROPPED, count);
    DIAG_EVERY(DIAG_WARN, "audit records were dropped", "where=%s count=%llu", where,
               (unsigned long long)count);
}

static void write_sink(struct server_audit *a, struct sink *k, struct slice lines)
{
    int err;

    if (k->backlog.len + lines.len > BACKLOG_MAX) {
        uint64_t count = count_lines(lines);

        k->dropped += count;
        count_dropped(k->name, count);
    } else {
        buf_put_slice(&k->backlog, lines);
    }
    err = k->write(a, &k->backlog);
    if (err == 0 && k->dropped != 0) {
        audit_put_dropped(&k->backlog, k->dropped);
        k->dropped = 0;
        err = k->write(a, &k->backlog);
    }
    if (err != 0 && err != ERR_AGAIN)
        DIAG_EVERY(DIAG_WARN, "audit records are waiting to be written", "where=%s bytes=%zu err=\"%s\"",
                   k->name, k->backlog.len, err_text(err));
    if (k->backlog.len == 0)
        buf_fini(&k->backlog);
}

static void *run(void *arg)
{
    struct server_audit *a = arg;
    struct buf lines = {0};
    bool more = true;

    while (more) {
        uint64_t dropped;

        more = audit_take(&lines, RETRY_MS, &dropped);
        metrics_add(METRIC_AUDIT_LINES, count_lines(buf_slice(&lines)) + dropped);
        count_dropped("queue", dropped);
        for (unsigned i = 0; i < a->sink_count; i++) {
            a->sinks[i].dropped += dropped;
            write_sink(a, &a->sinks[i], buf_slice(&lines));
        }
    }
    buf_fini(&lines);
    return NULL;
}

int server_audit_start(struct server *s)
{
    bool to_file = s->config->audit_file[0] != '\0';
    struct server_audit *a;
    int fd = -1;

    if (!to_file && !s->config->audit_topic)
        return 0;
    if (to_file && (fd = open_file(s->config->audit_file)) < 0)
        return ERR_IO;
    a = s->internal->audit = mem_zalloc(sizeof(*a));
    a->server = s;
    a->fd = fd;
    mutex_init(&a->mutex);
    if (to_file)
        a->sinks[a->sink_count++] = (struct sink){.name = "file", .write = write_file};
    if (s->config->audit_topic)
        a->sinks[a->sink_count++] = (struct sink){.name = "topic", .write = write_topic};
    audit_open(s->config->node_name);
    CHECK(thread_start(&a->thread, "audit", run, a) == 0);
    return 0;
}

void server_audit_reopen(struct server *s)
{
    if (s->internal->audit != NULL)
        __atomic_store_n(&s->internal->audit->reopen, true, __ATOMIC_RELAXED);
}

void server_audit_leave(struct server *s)
{
    if (s->internal->audit == NULL)
        return;
    mutex_lock(&s->internal->audit->mutex);
    s->internal->audit->left = true;
    mutex_unlock(&s->internal->audit->mutex);
}

void server_audit_stop(struct server *s)
{
    struct server_audit *a = s->internal->audit;

    if (a == NULL)
        return;
    audit_close();
    CHECK(pthread_join(a->thread, NULL) == 0);
    for (unsigned i = 0; i < a->sink_count; i++) {
        count_dropped(a->sinks[i].name, count_lines(buf_slice(&a->sinks[i].backlog)));
        buf_fini(&a->sinks[i].backlog);
    }
    if (a->fd >= 0) {
        (void)fdatasync(a->fd);
        close(a->fd);
    }
    mutex_fini(&a->mutex);
    batch_builder_fini(&a->batch);
    mem_free(a);
    s->internal->audit = NULL;
}
