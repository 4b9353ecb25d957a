#include "ctl/client/redis_cluster.h"

#include <errno.h>
#include <hiredis/hiredis.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/mem.h"
#include "base/thread.h"
#include "base/vec.h"
#include "ctl/client/admin_client.h"
#include "partition/partition.h"

enum {
    SLOTS = 16384,
    DATABASES_MAX = 256,
    LEADERS_MAX = 64,
    PIPELINE_BYTES = 256 << 10,
    PIPELINE_COMMANDS = 4096,
    GIVE_UP_MS = 60000,
    RETRY_MS = 50,
};

struct sent {
    size_t at, len;         /* within the pipeline's bytes */
    size_t key_at, key_len; /* within the command */
    uint32_t db;
    unsigned tag;
    bool select, repeated;
};

/* A batch of encoded commands, with the data needed to resend each one. */
struct pipeline {
    struct buf bytes;
    struct sent *sent; /* owned array */
    size_t n, cap;
};

struct leader {
    struct ctl_options options; /* how to reach it; its address is owned */
    redisContext *c;            /* owned; NULL: not connected */
    uint32_t db;                /* last database selected in `next` */
    struct pipeline next, in_flight;
};

struct nodes {
    const struct ctl_options *options;
    nodes_reply_fn *fn;
    void *arg;
    bool cluster, ordered;
    bool has_primary; /* GoMsg without slots: leaders[0] is the configured node, the others come from ROLE */
    unsigned primary; /* without slots: the index of the node that gets all commands */
    uint32_t databases; /* 0: not probed yet */
    bool stale;         /* the slot map is outdated, or a node is unreachable */
    struct leader leaders[LEADERS_MAX];
    unsigned count;
    uint8_t of_slot[SLOTS]; /* index of its leader */
    struct pipeline retries;
    uint64_t stuck_since_us; /* 0 while making progress */
    char *why;               /* owned; the last error */
};

/* ---- pipelines ---- */

static void pipeline_fini(struct pipeline *s)
{
    buf_fini(&s->bytes);
    mem_free(s->sent);
    *s = (struct pipeline){0};
}

static void pipeline_clear(struct pipeline *s)
{
    s->n = 0;
    if (s->bytes.cap > 4 * PIPELINE_BYTES) /* a large value was in it */
        buf_fini(&s->bytes);
    buf_clear(&s->bytes);
}

static struct sent *pipeline_add(struct pipeline *s)
{
    VEC_RESERVE(s->sent, s->n, s->cap, 256);
    s->sent[s->n] = (struct sent){.at = s->bytes.len};
    return &s->sent[s->n++];
}

static struct slice key_in(const struct pipeline *s, const struct sent *command)
{
    return slice_of(s->bytes.data + command->at + command->key_at, command->key_len);
}

static void put_argument(struct buf *b, struct slice argument)
{
    buf_printf(b, "$%zu\r\n", argument.len);
    buf_put_slice(b, argument);
    buf_put(b, "\r\n", 2);
}

static void put_select(struct pipeline *s, uint32_t db)
{
    struct sent *command = pipeline_add(s);
    char digits[16];
    int len = snprintf(digits, sizeof(digits), "%u", db);

    command->select = true;
    buf_put_str(&s->bytes, "*2\r\n$6\r\nSELECT\r\n");
    put_argument(&s->bytes, slice_of(digits, (size_t)len));
    command->len = s->bytes.len - command->at;
}

/* Copies a command from another pipeline to the leader's next one. */
static void put_copy(struct leader *l, const struct pipeline *from, const struct sent *command)
{
    struct sent *copy;
    size_t at;

    if (l->db != command->db)
        put_select(&l->next, command->db);
    l->db = command->db;
    copy = pipeline_add(&l->next);
    at = copy->at;
    *copy = *command;
    copy->at = at;
    buf_put(&l->next.bytes, from->bytes.data + command->at, command->len);
}

/* ---- slot map ---- */

static void disconnect(struct leader *l)
{
    redisFree(l->c);
    l->c = NULL;
    l->db = 0;
}

/* Finds or adds the leader with this address. Returns NULL if there are too many. */
static struct leader *leader_at(struct nodes *n, const char *host, long long port)
{
    char *address = mem_printf(strchr(host, ':') != NULL ? "[%s]:%lld" : "%s:%lld", host, port);
    struct leader *l;

    for (unsigned i = 0; i < n->count; i++) {
        if (n->leaders[i].options.server != NULL && strcmp(n->leaders[i].options.server, address) == 0) {
            mem_free(address);
            return &n->leaders[i];
        }
    }
    if (n->count == LEADERS_MAX) {
        mem_free(address);
        return NULL;
    }
    l = &n->leaders[n->count++];
    l->options = *n->options;
    l->options.server = address;
    return l;
}

static bool read_map(struct nodes *n, const redisReply *map)
{
    if (map == NULL || map->type != REDIS_REPLY_ARRAY || map->elements == 0)
        return false;
    for (size_t i = 0; i < map->elements; i++) {
        const redisReply *range = map->element[i];
        const redisReply *node = range->elements < 3 ? NULL : range->element[2];
        struct leader *l = node == NULL || node->elements < 2 || node->element[0]->type != REDIS_REPLY_STRING
                               ? NULL
                               : leader_at(n, node->element[0]->str, node->element[1]->integer);

        if (l == NULL || range->element[0]->integer < 0 || range->element[1]->integer >= SLOTS)
            return false;
        for (long long slot = range->element[0]->integer; slot <= range->element[1]->integer; slot++)
            n->of_slot[slot] = (uint8_t)(l - n->leaders);
    }
    return true;
}

/* Fetches the slot map from the configured node, or else from any known leader. */
static bool refresh_map(struct nodes *n)
{
    bool found = false;

    for (unsigned i = 0; i <= n->count && !found; i++) {
        int code;
        redisContext *c = client_connect(i == 0 ? n->options : &n->leaders[i - 1].options, true, &code);
        redisReply *map = c == NULL ? NULL : redisCommand(c, "CLUSTER SLOTS");

        found = read_map(n, map);
        freeReplyObject(map);
        redisFree(c);
    }
    return found;
}

/* Adds the nodes that a ROLE reply names. Returns whether it is a primary's. */
static bool read_role(struct nodes *n, const redisReply *role)
{
    if (role == NULL || role->elements < 3 || role->element[0]->type != REDIS_REPLY_STRING)
        return false;
    if (role->element[1]->type == REDIS_REPLY_STRING && role->element[2]->integer > 0)
        (void)leader_at(n, role->element[1]->str, role->element[2]->integer);
    for (size_t i = 0; i < role->element[2]->elements; i++) {
        const redisReply *replica = role->element[2]->element[i];

        if (replica->elements >= 2 && replica->element[0]->str != NULL && replica->element[1]->str != NULL)
            (void)leader_at(n, replica->element[0]->str, strtol(replica->element[1]->str, NULL, 10));
    }
    return strcmp(role->element[0]->str, "master") == 0;
}

/* A node that denies ROLE is tried as the primary, so that its error reaches the user. */
static void find_primary(struct nodes *n)
{
    bool found = false;

    for (unsigned i = 0; i < n->count && !found; i++) {
        int code;
        redisContext *c = client_connect(&n->leaders[i].options, true, &code);
        redisReply *role = c == NULL ? NULL : redisCommand(c, "ROLE");

        found = read_role(n, role) || (role != NULL && role->type == REDIS_REPLY_ERROR);
        n->primary = found ? i : n->primary;
        freeReplyObject(role);
        redisFree(c);
    }
}

static bool server_info_has(redisContext *c, const char *text)
{
    redisReply *info = redisCommand(c, "INFO server");
    bool has = info != NULL && info->type == REDIS_REPLY_STRING && strstr(info->str, text) != NULL;

    freeReplyObject(info);
    return has;
}

static bool is_gomsg(redisContext *c)
{
    return server_info_has(c, "gomsg_version:");
}

/* It has a slot map for cluster clients, but all databases and no limits by slot. */
static bool is_in_primary_mode(redisContext *c)
{
    return is_gomsg(c) && server_info_has(c, "redis_mode:standalone");
}

/* A node is listed without a host if it lacks the kind of listener that we connected to. */
static void print_map_error(const redisReply *map)
{
    for (size_t i = 0; i < map->elements; i++) {
        const redisReply *node = map->element[i]->elements < 3 ? NULL : map->element[i]->element[2];

        if (node != NULL && node->elements != 0 && node->element[0]->type == REDIS_REPLY_NIL) {
            fprintf(stderr, "gomsgctl: a node has no matching Redis listener; -d and -s use resp.listen, -s "
                            "with --tls uses resp.tls_listen\n");
            return;
        }
    }
    fprintf(stderr, "gomsgctl: the cluster has no leaders yet; see gomsgctl cluster health\n");
}

/* Checks authentication up front, because a node treats a large value from an unauthenticated client as a
 * protocol error. */
static bool check_auth(void *unused, const struct ctl_options *o)
{
    int code;
    redisContext *c = client_connect(o, true, &code);
    redisReply *r = c == NULL ? NULL : redisCommand(c, "PING");
    bool refused = r != NULL && r->type == REDIS_REPLY_ERROR && strncmp(r->str, "NOAUTH ", 7) == 0;

    (void)unused;
    if (refused)
        fprintf(stderr, "gomsgctl: the node at %s requires authentication: specify a user with -u NAME\n",
                o->server);
    freeReplyObject(r);
    redisFree(c);
    return !refused;
}

struct nodes *nodes_open(const struct ctl_options *o, nodes_reply_fn *fn, void *arg, int *ret_code)
{
    redisContext *c = client_connect(o, false, ret_code);
    redisReply *map;
    struct nodes *n;

    if (c == NULL)
        return NULL;
    n = mem_zalloc(sizeof(*n));
    n->options = o;
    n->fn = fn;
    n->arg = arg;
    map = redisCommand(c, "CLUSTER SLOTS");
    n->cluster = map != NULL && map->type == REDIS_REPLY_ARRAY && !is_in_primary_mode(c);
    if (!n->cluster) {
        n->leaders[0].options = *o;
        n->leaders[0].c = c;
        n->count = 1;
        n->has_primary = is_gomsg(c);
        if (n->has_primary)
            find_primary(n);
    } else {
        redisFree(c);
    }
    if (n->cluster && !read_map(n, map)) {
        print_map_error(map);
        *ret_code = EXIT_REFUSED;
        nodes_free(n);
        n = NULL;
    } else if ((n->cluster || n->primary != 0 || o->server != NULL) &&
               !nodes_each_leader(n, check_auth, NULL)) {
        *ret_code = EXIT_REFUSED;
        nodes_free(n);
        n = NULL;
    }
    freeReplyObject(map);
    return n;
}

void nodes_free(struct nodes *n)
{
    if (n == NULL)
        return;
    for (unsigned i = 0; i < n->count; i++) {
        struct leader *l = &n->leaders[i];

        disconnect(l);
        pipeline_fini(&l->next);
        pipeline_fini(&l->in_flight);
        if (n->cluster || i != 0)
            mem_free((char *)l->options.server);
    }
    pipeline_fini(&n->retries);
    mem_free(n->why);
    mem_free(n);
}

bool nodes_has_slots(const struct nodes *n)
{
    return n->cluster;
}

void nodes_set_ordered(struct nodes *n, bool hold)
{
    n->ordered = hold;
}

bool nodes_each_leader(struct nodes *n, bool (*fn)(void *arg, const struct ctl_options *o), void *arg)
{
    bool leads[LEADERS_MAX] = {0};

    leads[n->primary] = !n->cluster;
    for (unsigned slot = 0; n->cluster && slot < SLOTS; slot++)
        leads[n->of_slot[slot]] = true;
    for (unsigned i = 0; i < n->count; i++)
        if (leads[i] && !fn(arg, &n->leaders[i].options))
            return false;
    return true;
}

/* ---- replies ---- */

/* Whether the command may succeed later or on another node. */
static bool is_retriable(const char *error)
{
    static const char *const codes[] = {"MOVED ",      "ASK ",        "TRYAGAIN ", "CLUSTERDOWN ", "LOADING ",
                                        "MASTERDOWN ", "NOREPLICAS ", "READONLY ", "BUSY "};

    for (size_t i = 0; i < ARRAY_LEN(codes); i++)
        if (strncmp(error, codes[i], strlen(codes[i])) == 0)
            return true;
    return false;
}

static void deliver_reply(struct nodes *n, const struct pipeline *s, const struct sent *command,
                          const char *error, int64_t integer, bool lost)
{
    struct nodes_reply a = {.tag = command->tag,
                            .db = command->db,
                            .key = key_in(s, command),
                            .error = error,
                            .integer = integer,
                            .repeated = command->repeated,
                            .lost = lost};

    n->fn(n->arg, &a);
}

/* Queues a command to be resent. `broke` means that it may already have executed. */
static void queue_retry(struct nodes *n, const struct pipeline *s, struct sent *command, const char *why,
                        bool broke)
{
    struct sent *copy;

    if (command->select)
        return;
    mem_free(n->why);
    n->why = mem_strdup(why);
    command->repeated |= broke;
    n->stale = true;
    if (n->ordered) {
        deliver_reply(n, s, command, why, 0, true);
        return;
    }
    copy = pipeline_add(&n->retries);
    *copy = *command;
    copy->at = n->retries.bytes.len;
    buf_put(&n->retries.bytes, s->bytes.data + command->at, command->len);
}

static void conn_failed(struct nodes *n, struct leader *l, const char *why, size_t answered)
{
    for (size_t i = answered; i < l->in_flight.n; i++)
        queue_retry(n, &l->in_flight, &l->in_flight.sent[i], why, true);
    for (size_t i = 0; i < l->next.n; i++)
        queue_retry(n, &l->next, &l->next.sent[i], why, true);
    pipeline_clear(&l->in_flight);
    pipeline_clear(&l->next);
    disconnect(l);
}

/* Reads all replies to the in-flight pipeline. Returns false if the connection broke. */
static bool read_replies(struct nodes *n, struct leader *l)
{
    struct pipeline *s = &l->in_flight;

    for (size_t i = 0; i < s->n; i++) {
        redisReply *r = NULL;
        bool refused;

        if (redisGetReply(l->c, (void **)&r) != REDIS_OK) {
            conn_failed(n, l, l->c->errstr, i);
            return false;
        }
        refused = r->type == REDIS_REPLY_ERROR;
        if (refused && is_retriable(r->str)) {
            queue_retry(n, s, &s->sent[i], r->str, false);
        } else if (!s->sent[i].select) {
            n->stuck_since_us = 0;
            deliver_reply(n, s, &s->sent[i], refused ? r->str : NULL, r->integer, false);
        }
        freeReplyObject(r);
    }
    pipeline_clear(s);
    return true;
}

static bool write_all(redisContext *c, struct slice s)
{
    while (s.len > 0) {
        ssize_t n = send(c->fd, s.data, s.len, MSG_NOSIGNAL);

        if (n < 0 && errno == EINTR)
            continue;
        if (n <= 0)
            return false;
        s = slice_of(s.data + n, s.len - (size_t)n);
    }
    return true;
}

/* Sends the next pipeline and reads the replies to the previous one. */
static void flush_leader(struct nodes *n, struct leader *l)
{
    struct pipeline empty;
    int code;

    if (l->c == NULL)
        l->c = client_connect(&l->options, true, &code);
    if (l->c == NULL || !write_all(l->c, buf_slice(&l->next.bytes))) {
        conn_failed(n, l, l->c == NULL ? "a node cannot be reached" : strerror(errno), 0);
        return;
    }
    if (!read_replies(n, l))
        return;
    empty = l->in_flight;
    l->in_flight = l->next;
    l->next = empty;
}

/* ---- sending ---- */

static struct leader *leader_of(struct nodes *n, struct slice key)
{
    return &n->leaders[n->cluster ? n->of_slot[placement_slot(key)] : n->primary];
}

const struct ctl_options *nodes_leader_of(struct nodes *n, struct slice key)
{
    return &leader_of(n, key)->options;
}

/* Backs off after an error and refreshes the slot map. */
static void back_off(struct nodes *n)
{
    thread_sleep_ms(RETRY_MS);
    if (n->cluster)
        refresh_map(n);
    else if (n->has_primary)
        find_primary(n);
    n->stale = false;
}

/* Uses SELECT, which unlike CONFIG GET needs no further permission. Returns 0 after a temporary failure. */
static uint32_t probe_databases(const struct ctl_options *o)
{
    int code;
    redisContext *c = client_connect(o, true, &code);
    uint32_t known = 1, most = DATABASES_MAX;
    bool failed = c == NULL;

    while (!failed && known < most) {
        uint32_t middle = (known + most) / 2;
        redisReply *r = redisCommand(c, "SELECT %u", middle);

        if (r == NULL || (r->type == REDIS_REPLY_ERROR && is_retriable(r->str)))
            failed = true;
        else if (r->type == REDIS_REPLY_STATUS)
            known = middle + 1;
        else
            most = middle;
        freeReplyObject(r);
    }
    redisFree(c);
    return failed ? 0 : known;
}

uint32_t nodes_databases(struct nodes *n)
{
    uint64_t until_us = clock_mono_us() + GIVE_UP_MS * 1000ull;

    while (n->databases == 0 && (n->databases = probe_databases(nodes_leader_of(n, SLICE_LIT("")))) == 0) {
        if (clock_mono_us() > until_us) {
            fprintf(stderr, "gomsgctl: SELECT was not accepted for a minute\n");
            break;
        }
        back_off(n);
    }
    return n->databases;
}

static bool resend(struct nodes *n)
{
    struct pipeline retries = n->retries;
    uint64_t now = clock_mono_us();

    if (n->stuck_since_us == 0)
        n->stuck_since_us = now;
    if (now - n->stuck_since_us > GIVE_UP_MS * 1000ull) {
        fprintf(stderr, "gomsgctl: no command was accepted for a minute: %s\n", n->why);
        return false;
    }
    back_off(n);
    n->retries = (struct pipeline){0};
    for (size_t i = 0; i < retries.n; i++)
        put_copy(leader_of(n, key_in(&retries, &retries.sent[i])), &retries, &retries.sent[i]);
    pipeline_fini(&retries);
    return true;
}

bool nodes_send(struct nodes *n, uint32_t db, unsigned tag, const struct slice *argv, size_t argc)
{
    struct leader *l;
    struct sent *command;
    struct buf *b;

    if (GM_UNLIKELY(n->retries.n != 0) && !resend(n))
        return false;
    if (GM_UNLIKELY(n->stale))
        back_off(n);
    l = leader_of(n, argv[1]);
    b = &l->next.bytes;
    if (l->db != db)
        put_select(&l->next, db);
    l->db = db;
    command = pipeline_add(&l->next);
    command->db = db;
    command->tag = tag;
    command->key_len = argv[1].len;
    buf_printf(b, "*%zu\r\n", argc);
    for (size_t i = 0; i < argc; i++) {
        put_argument(b, argv[i]);
        if (i == 1)
            command->key_at = b->len - argv[i].len - 2 - command->at;
    }
    command->len = b->len - command->at;
    if (b->len >= PIPELINE_BYTES || l->next.n >= PIPELINE_COMMANDS)
        flush_leader(n, l);
    return true;
}

bool nodes_finish(struct nodes *n)
{
    for (bool busy = true; busy;) {
        busy = false;
        for (unsigned i = 0; i < n->count; i++) {
            struct leader *l = &n->leaders[i];

            if (l->next.n + l->in_flight.n != 0) {
                flush_leader(n, l);
                busy = true;
            }
        }
        if (n->retries.n != 0) {
            if (!resend(n))
                return false;
            busy = true;
        }
    }
    return true;
}
