#include "ctl/migrate/redis/replication_client.h"

#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <hiredis/hiredis.h>
#include <inttypes.h>
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/fileio.h"
#include "base/mem.h"
#include "ctl/client/admin_client.h"
#include "ctl/migrate/redis/rdb_fetch.h"

enum { ACK_US = 1000000, CHUNK = 256 << 10, RESUME_MS = 200, SILENCE_S = 60, ID_BYTES = 40 };

/* A command's key positions, from COMMAND. */
struct command {
    char *name; /* owned */
    int first, last, step;
    bool getkeys; /* needs COMMAND GETKEYS */
};

struct replica {
    const struct ctl_options *options; /* borrowed */
    char id[ID_BYTES + 1];             /* Redis replication id */
    redisContext *stream, *query;
    struct command *commands; /* owned array, sorted by name */
    size_t commands_count;
    uint32_t db;
    uint64_t acked_us;
    pthread_t thread;
    bool running, forbidden;
    int end[2]; /* pipe; closing it stops the thread */
    pthread_mutex_t lock;
    /* under the lock */
    struct names changed;
    int64_t offset;
    char *error; /* owned */
    bool functions, emptied;
    bool indexes_changed;
    struct buf aliases, ignored; /* lslices: alias names, and search commands that are not followed */
    int64_t mark_offset;         /* for Redis, if `marked` */
    char *mark_key;              /* for GoMsg; owned */
    unsigned mark_pings;         /* if GoMsg rejected the mark key: PINGs left to wait for */
    bool marked, reached;
};

/* ---- connecting ---- */

static bool fail(const char *address, const char *why)
{
    fprintf(stderr, "gomsgctl: %s: %s\n", address, why);
    return false;
}

const char *replica_name(const struct ctl_options *o)
{
    return o->server != NULL ? o->server : "this server";
}

redisContext *replica_connect(const struct ctl_options *o, bool quiet)
{
    int code;
    redisContext *c = client_connect(o, quiet, &code);
    redisReply *r;
    bool ok;

    /* Redis is silent for seconds while it writes its RDB file, so enforce a minimum timeout. */
    if (c != NULL && o->timeout_ms < SILENCE_S * 1000)
        redisSetTimeout(c, (struct timeval){SILENCE_S, 0});
    r = c == NULL ? NULL : redisCommand(c, "PING");
    ok = r != NULL && r->type != REDIS_REPLY_ERROR;
    if (c != NULL && !ok && !quiet)
        fail(replica_name(o), r != NULL ? r->str : c->errstr);
    freeReplyObject(r);
    if (ok)
        return c;
    redisFree(c);
    return NULL;
}

int replica_reconnect(const struct ctl_options *o, redisContext **c)
{
    redisReply *r = redisCommand(*c, "PING");
    redisContext *other;

    if (r != NULL) {
        freeReplyObject(r);
        return 0;
    }
    other = replica_connect(o, false);
    if (other == NULL)
        return ERR_CLOSED;
    redisFree(*c);
    *c = other;
    return 1;
}

static int by_name(const void *a, const void *b)
{
    return strcasecmp(((const struct command *)a)->name, ((const struct command *)b)->name);
}

static bool load_commands(struct replica *r, const char *address)
{
    redisReply *all = redisCommand(r->query, "COMMAND");

    if (all == NULL || all->type != REDIS_REPLY_ARRAY) {
        r->forbidden = all != NULL;
        fail(address, all == NULL ? r->query->errstr : "COMMAND is refused");
        freeReplyObject(all);
        return false;
    }
    r->commands = mem_calloc(all->elements + 1, sizeof(r->commands[0]));
    for (size_t i = 0; i < all->elements; i++) {
        const redisReply *row = all->element[i];
        struct command *c = &r->commands[r->commands_count];

        if (row->type != REDIS_REPLY_ARRAY || row->elements < 6 || row->element[0]->str == NULL)
            continue;
        *c = (struct command){.name = mem_strdup(row->element[0]->str),
                              .first = (int)row->element[3]->integer,
                              .last = (int)row->element[4]->integer,
                              .step = (int)row->element[5]->integer};
        c->getkeys = c->first <= 0 || c->step <= 0;
        for (size_t k = 0; k < row->element[2]->elements; k++)
            c->getkeys |= strcmp(row->element[2]->element[k]->str, "movablekeys") == 0;
        r->commands_count++;
    }
    freeReplyObject(all);
    qsort(r->commands, r->commands_count, sizeof(r->commands[0]), by_name);
    return true;
}

/* ---- the file ---- */

static bool send_inline(int fd, const char *request, char *line, size_t size)
{
    return send(fd, request, strlen(request), MSG_NOSIGNAL) >= 0 &&
           (line == NULL || fetch_line(fd, line, size));
}

/* A user may be allowed SYNC and not REPLCONF. */
static bool request_field_ttls(int fd, const char *address)
{
    char line[1024];

    if (!send_inline(fd, "REPLCONF capa field-times\r\n", line, sizeof(line)))
        return fail(address, "connection lost");
    if (line[0] == '-')
        fprintf(stderr, "gomsgctl: %s: hash field TTLs may be missing or out of date: %s\n", address,
                line + 1);
    return true;
}

static bool receive(struct replica *r, const char *address, int file)
{
    bool redis = r->options->is_peer;
    int fd = r->stream->fd;
    char line[256];

    if (!redis && !request_field_ttls(fd, address))
        return false;
    if (!send_inline(fd, redis ? "PSYNC ? -1\r\n" : "SYNC\r\n", redis ? line : NULL, sizeof(line)))
        return fail(address, "connection lost");
    r->forbidden = redis && (strncmp(line, "-ERR ", 5) == 0 || strncmp(line, "-NOPERM ", 8) == 0);
    if (redis && sscanf(line, "+FULLRESYNC %40s %" SCNd64, r->id, &r->offset) != 2)
        return fail(address, line[0] == '-' ? line + 1 : "it does not support PSYNC");
    fprintf(stderr, "gomsgctl: waiting for %s to write its RDB file\n", address);
    if (!fetch_line(fd, line, sizeof(line)))
        return fail(address, "connection lost");
    if (line[0] != '$' || !isdigit((unsigned char)line[1]))
        return fail(address, line[0] == '-' ? line + 1 : "it sent no RDB file");
    if (!fetch_bytes(fd, file, strtoull(line + 1, NULL, 10), "receiving"))
        return fail(address, errno != 0 ? strerror(errno) : "connection lost");
    return true;
}

/* The cut-over needs the offset from INFO. Without it, one full resync would follow another. */
static bool allows_info(struct replica *r, const char *address)
{
    redisReply *info = r->options->is_peer ? redisCommand(r->query, "INFO replication") : NULL;

    r->forbidden = info != NULL && info->type == REDIS_REPLY_ERROR &&
                   (strncmp(info->str, "ERR ", 4) == 0 || strncmp(info->str, "NOPERM ", 7) == 0);
    freeReplyObject(info);
    return !r->forbidden || fail(address, "INFO is refused");
}

struct replica *replica_open(const struct ctl_options *o, int *ret_file, bool *ret_forbidden)
{
    const char *address = replica_name(o);
    const char *dir = getenv("TMPDIR") != NULL ? getenv("TMPDIR") : "/var/tmp";
    struct replica *r = mem_zalloc(sizeof(*r));

    pthread_mutex_init(&r->lock, NULL);
    r->options = o;
    *ret_file = file_open_unnamed(dir);
    if (*ret_file < 0)
        fail(dir, err_text(*ret_file));
    if (*ret_file >= 0 && (r->query = replica_connect(o, false)) != NULL && allows_info(r, address) &&
        load_commands(r, address) && (r->stream = replica_connect(o, false)) != NULL &&
        receive(r, address, *ret_file))
        return r;
    if (*ret_file >= 0)
        close(*ret_file);
    *ret_forbidden = r->forbidden;
    replica_free(r);
    return NULL;
}

/* ---- the stream ---- */

static void give_up(struct replica *r, const char *why)
{
    pthread_mutex_lock(&r->lock);
    if (r->error == NULL)
        r->error = mem_strdup(why);
    pthread_mutex_unlock(&r->lock);
}

static void mark_changed(struct replica *r, uint32_t db, const redisReply *key)
{
    pthread_mutex_lock(&r->lock);
    if (r->mark_key != NULL && slice_eq(slice_of(key->str, key->len), slice_str(r->mark_key)))
        r->reached = true;
    else
        names_add_key(&r->changed, db, slice_of(key->str, key->len));
    pthread_mutex_unlock(&r->lock);
}

static void mark_by_getkeys(struct replica *r, const redisReply *command)
{
    size_t n = command->elements + 2;
    const char **argv = mem_calloc(n, sizeof(argv[0]));
    size_t *lens = mem_calloc(n, sizeof(lens[0]));
    redisReply *keys;

    argv[0] = "COMMAND";
    argv[1] = "GETKEYS";
    lens[0] = lens[1] = 7;
    for (size_t i = 0; i < command->elements; i++) {
        argv[i + 2] = command->element[i]->str;
        lens[i + 2] = command->element[i]->len;
    }
    keys = redisCommandArgv(r->query, (int)n, argv, lens);
    if (keys == NULL && replica_reconnect(r->options, &r->query) > 0)
        keys = redisCommandArgv(r->query, (int)n, argv, lens);
    if (keys == NULL)
        give_up(r, r->query->errstr);
    for (size_t i = 0; keys != NULL && keys->type == REDIS_REPLY_ARRAY && i < keys->elements; i++)
        mark_changed(r, r->db, keys->element[i]);
    freeReplyObject(keys);
    mem_free(argv);
    mem_free(lens);
}

static bool is_one_of(const char *name, const char *words)
{
    size_t len = strlen(name);

    for (const char *at = words; (at = strcasestr(at, name)) != NULL; at += len)
        if ((at == words || at[-1] == ' ') && (at[len] == ' ' || at[len] == '\0'))
            return true;
    return false;
}

static bool drops_documents(const char *name, const redisReply *c)
{
    const char *option = c->elements > 2 && c->element[2]->str != NULL ? c->element[2]->str : "";

    if (is_one_of(name, "ft.drop ft._dropifx"))
        return strcasestr(option, "keepdocs") == NULL;
    return is_one_of(name, "ft.dropindex ft._dropindexifx") && strcasecmp(option, "dd") == 0;
}

static void on_search_command(struct replica *r, const char *name, const redisReply *c)
{
    pthread_mutex_lock(&r->lock);
    if (strcasestr(name, "alias") != NULL && c->elements > 1) {
        buf_put_lslice(&r->aliases, slice_of(c->element[1]->str, c->element[1]->len));
        r->indexes_changed = true;
    } else if (is_one_of(name, "ft.create ft._createifnx ft.alter ft._alterifnx ft.drop ft._dropifx "
                               "ft.dropindex ft._dropindexifx")) {
        r->indexes_changed = true;
    } else {
        buf_put_lslice(&r->ignored, slice_str(name));
    }
    pthread_mutex_unlock(&r->lock);
    if (drops_documents(name, c)) /* the command names no keys, so only a full resync finds them */
        give_up(r, "a search index was dropped with its documents");
}

/* Handles one command of the replication stream: a write or one of a few control commands. */
static void on_command(struct replica *r, const redisReply *c)
{
    const struct command *row, wanted = {.name = c->elements == 0 ? NULL : c->element[0]->str};
    int last;

    if (c->type != REDIS_REPLY_ARRAY || wanted.name == NULL) {
        give_up(r, "expected a command in the replication stream");
        return;
    }
    if (strcasecmp(wanted.name, "select") == 0 && c->elements == 2) {
        r->db = (uint32_t)strtoul(c->element[1]->str, NULL, 10);
        return;
    }
    if (strcasecmp(wanted.name, "ping") == 0) {
        pthread_mutex_lock(&r->lock);
        if (r->mark_pings != 0 && --r->mark_pings == 0)
            r->reached = true;
        pthread_mutex_unlock(&r->lock);
        return;
    }
    if (is_one_of(wanted.name, "replconf multi exec publish spublish script"))
        return;
    if (strcasecmp(wanted.name, "function") == 0) {
        pthread_mutex_lock(&r->lock);
        r->functions = true;
        pthread_mutex_unlock(&r->lock);
        return;
    }
    if (is_one_of(wanted.name, "flushall flushdb swapdb")) {
        __atomic_store_n(&r->emptied, true, __ATOMIC_RELAXED);
        give_up(r, "its databases were flushed or swapped during the migration: start over");
        return;
    }
    /* A cluster's shards use the prefix "_FT.". */
    if (strncasecmp(wanted.name, "ft.", 3) == 0 || strncasecmp(wanted.name, "_ft.", 4) == 0) {
        on_search_command(r, wanted.name + (wanted.name[0] == '_'), c);
        return;
    }
    row = bsearch(&wanted, r->commands, r->commands_count, sizeof(wanted), by_name);
    if (row == NULL || row->getkeys) {
        mark_by_getkeys(r, c);
        return;
    }
    last = row->last < 0 ? (int)c->elements + row->last : row->last;
    for (int i = row->first; i <= last && i < (int)c->elements; i += row->step)
        mark_changed(r, r->db, c->element[i]);
    if (strcasecmp(wanted.name, "move") == 0 && c->elements == 3)
        mark_changed(r, (uint32_t)strtoul(c->element[2]->str, NULL, 10), c->element[1]);
    if (strcasecmp(wanted.name, "copy") == 0)
        for (size_t i = 3; i + 1 < c->elements; i++)
            if (strcasecmp(c->element[i]->str, "db") == 0)
                mark_changed(r, (uint32_t)strtoul(c->element[i + 1]->str, NULL, 10), c->element[2]);
}

/* Redis disconnects a replica that sends no acks. */
static void acknowledge(struct replica *r)
{
    char text[128], digits[24];
    uint64_t now = clock_mono_us();
    int n;

    if (!r->options->is_peer || now - r->acked_us < ACK_US)
        return;
    r->acked_us = now;
    n = snprintf(digits, sizeof(digits), "%lld", (long long)r->offset);
    n = snprintf(text, sizeof(text), "*3\r\n$8\r\nREPLCONF\r\n$3\r\nACK\r\n$%d\r\n%s\r\n", n, digits);
    (void)send(r->stream->fd, text, (size_t)n, MSG_NOSIGNAL); /* the next read detects errors */
}

/* Tries a partial resync, which works if the missed bytes are still in Redis's backlog. */
static bool resume(struct replica *r)
{
    uint64_t until_us =
        clock_mono_us() + (uint64_t)(r->options->timeout_ms != 0 ? r->options->timeout_ms : ANSWER_MS) * 1000;
    struct pollfd end = {.fd = r->end[0], .events = POLLIN};
    redisContext *c;
    char request[128], line[256];

    while ((c = replica_connect(r->options, true)) == NULL)
        if (clock_mono_us() > until_us || poll(&end, 1, RESUME_MS) > 0)
            return false;
    redisFree(r->stream);
    r->stream = c;
    snprintf(request, sizeof(request), "PSYNC %s %lld\r\n", r->id, (long long)r->offset + 1);
    if (!send_inline(c->fd, request, line, sizeof(line)) || strncmp(line, "+CONTINUE", 9) != 0)
        return false;
    fprintf(stderr, "gomsgctl: %s: connection lost; resuming at the same offset\n", replica_name(r->options));
    return true;
}

static void *run(void *arg)
{
    struct replica *r = arg;
    redisReader *reader = redisReaderCreate();
    struct pollfd fds[] = {{.fd = r->stream->fd, .events = POLLIN}, {.fd = r->end[0], .events = POLLIN}};
    char *chunk = mem_alloc(CHUNK);
    void *command = NULL;

    while (replica_error(r) == NULL) {
        ssize_t n;

        acknowledge(r);
        if (poll(fds, 2, ACK_US / 1000) <= 0)
            continue;
        if (fds[1].revents != 0)
            break;
        n = recv(r->stream->fd, chunk, CHUNK, 0);
        if (n <= 0 && r->options->is_peer && resume(r)) {
            fds[0].fd = r->stream->fd;
            continue;
        }
        if (n <= 0) {
            give_up(r, "connection lost");
            break;
        }
        redisReaderFeed(reader, chunk, (size_t)n);
        while (redisReaderGetReply(reader, &command) == REDIS_OK && command != NULL) {
            on_command(r, command);
            freeReplyObject(command);
        }
        if (reader->err != 0)
            give_up(r, reader->errstr);
        pthread_mutex_lock(&r->lock);
        r->offset += n;
        pthread_mutex_unlock(&r->lock);
    }
    redisReaderFree(reader);
    mem_free(chunk);
    return NULL;
}

bool replica_follow(struct replica *r)
{
    if (pipe2(r->end, O_CLOEXEC) < 0 || pthread_create(&r->thread, NULL, run, r) != 0)
        return fail("cannot start the replication thread", strerror(errno));
    r->running = true;
    return true;
}

static bool mark_offset(struct replica *r, redisContext *c)
{
    redisReply *info = redisCommand(c, "INFO replication");
    const char *at = info == NULL || info->str == NULL ? NULL : strstr(info->str, "master_repl_offset:");

    if (at == NULL)
        fail(replica_name(r->options),
             info == NULL ? c->errstr : "INFO does not report the replication offset");
    pthread_mutex_lock(&r->lock);
    r->marked = at != NULL;
    r->mark_offset = at == NULL ? 0 : strtoll(strchr(at, ':') + 1, NULL, 10);
    pthread_mutex_unlock(&r->lock);
    freeReplyObject(info);
    return at != NULL;
}

/* If SET fails (node full, or read-only user), waits for two PINGs instead, because the first may be old. */
static bool mark_by_key(struct replica *r, redisContext *c, const char *key)
{
    redisReply *set;
    bool answered;

    pthread_mutex_lock(&r->lock);
    r->mark_key = mem_strdup(key);
    pthread_mutex_unlock(&r->lock);
    set = redisCommand(c, "SET %s 1 PX 60000", key);
    answered = set != NULL;
    if (answered && set->type == REDIS_REPLY_ERROR) {
        pthread_mutex_lock(&r->lock);
        r->mark_pings = 2;
        pthread_mutex_unlock(&r->lock);
    }
    freeReplyObject(set);
    if (answered)
        freeReplyObject(redisCommand(c, "DEL %s", key));
    return answered || fail(replica_name(r->options), c->errstr);
}

bool replica_mark(struct replica *r, redisContext *c, const char *key)
{
    return r->options->is_peer ? mark_offset(r, c) : mark_by_key(r, c, key);
}

bool replica_take(struct replica *r, struct names *changed)
{
    struct names none = *changed;
    bool reached;

    CHECK(changed->index.count == 0);
    pthread_mutex_lock(&r->lock);
    reached = r->reached || (r->marked && r->offset >= r->mark_offset);
    *changed = r->changed;
    r->changed = none;
    pthread_mutex_unlock(&r->lock);
    return reached;
}

static void move_names(struct buf *lslices, struct names *to)
{
    for (struct reader all = reader_of(buf_slice(lslices)); reader_left(&all) > 0;)
        names_add_key(to, 0, reader_lslice(&all));
    buf_clear(lslices);
}

bool replica_take_search(struct replica *r, struct names *aliases, struct names *ignored)
{
    bool changed;

    pthread_mutex_lock(&r->lock);
    changed = r->indexes_changed;
    r->indexes_changed = false;
    move_names(&r->aliases, aliases);
    move_names(&r->ignored, ignored);
    pthread_mutex_unlock(&r->lock);
    return changed;
}

bool replica_was_emptied(struct replica *r)
{
    return __atomic_load_n(&r->emptied, __ATOMIC_RELAXED);
}

const char *replica_error(struct replica *r)
{
    const char *why;

    pthread_mutex_lock(&r->lock);
    why = r->error;
    pthread_mutex_unlock(&r->lock);
    return why;
}

bool replica_functions_changed(struct replica *r)
{
    bool news;

    pthread_mutex_lock(&r->lock);
    news = r->functions;
    pthread_mutex_unlock(&r->lock);
    return news;
}

void replica_free(struct replica *r)
{
    if (r == NULL)
        return;
    if (r->running) {
        close(r->end[1]);
        pthread_join(r->thread, NULL);
        close(r->end[0]);
    }
    redisFree(r->stream);
    redisFree(r->query);
    for (size_t i = 0; i < r->commands_count; i++)
        mem_free(r->commands[i].name);
    mem_free(r->commands);
    names_fini(&r->changed);
    buf_fini(&r->aliases);
    buf_fini(&r->ignored);
    pthread_mutex_destroy(&r->lock);
    mem_free(r->error);
    mem_free(r->mark_key);
    mem_free(r);
}
