#include "protocols/resp/replication/replica_feed.h"

#include <stdio.h>

#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "protocols/resp/cluster.h"
#include "protocols/resp/swapdb.h"
#include "protocols/resp/scripting/functions.h"
#include "rdb/rdb.h"

enum follower_state { COPYING, LIVE, LOST };

struct follower {
    uint32_t refs; /* atomic: the session, the file job, a posted mail */
    struct feed *feed;
    struct resp_worker *w;
    struct mail mail;
    char host[128];
    uint16_t port; /* its reported listening port */
    bool timed;    /* it receives hash field TTLs */
    /* under the feed's mutex */
    struct list node;
    enum follower_state state;
    const char *why; /* the reason for LOST */
    bool posted;
    struct strmap changes; /* the nodes are owned */
    size_t changes_bytes;
    struct buf commands;
    uint32_t selected; /* the last SELECT sent, or FEED_ANY_DB */
    uint64_t offset;   /* bytes of all commands */
    /* used only by its worker */
    struct session *s; /* NULL once it has closed */
    bool streaming;
    uint32_t led; /* partitions led here when it attached */
    uint64_t pinged_us;
    uint64_t functions_version; /* of the functions last sent */
};

struct feed {
    struct resp_front *f;
    struct mutex mu;
    struct list followers;
    uint32_t copying;            /* atomic; written under the mutex */
    uint8_t order[KV_DATABASES]; /* the database mapping that replicas have */
};

struct feed *feed_new(struct resp_front *f)
{
    struct feed *feed = mem_zalloc(sizeof(*feed));

    feed->f = f;
    mutex_init(&feed->mu);
    list_init(&feed->followers);
    for (uint32_t i = 0; i < KV_DATABASES; i++)
        feed->order[i] = (uint8_t)database_of(f, i);
    return feed;
}

void feed_free(struct feed *feed)
{
    if (feed == NULL)
        return;
    mutex_fini(&feed->mu);
    mem_free(feed);
}

static void drop_change(struct strnode *n, void *arg)
{
    strmap_remove(arg, n);
    mem_free(n);
}

void follower_unref(struct follower *fo)
{
    if (fo == NULL || __atomic_sub_fetch(&fo->refs, 1, __ATOMIC_ACQ_REL) != 0)
        return;
    strmap_each(&fo->changes, drop_change, &fo->changes);
    strmap_fini(&fo->changes);
    buf_fini(&fo->commands);
    mem_free(fo);
}

/* ---- under the mutex ---- */

static struct follower *follower_of(struct list *n)
{
    return LIST_ENTRY(n, struct follower, node);
}

static void wake(struct follower *fo)
{
    if (fo->posted)
        return;
    fo->posted = true;
    __atomic_add_fetch(&fo->refs, 1, __ATOMIC_RELAXED);
    worker_post(fo->w->worker, &fo->mail);
}

static void set_state(struct follower *fo, enum follower_state to)
{
    if (fo->state == COPYING)
        __atomic_sub_fetch(&fo->feed->copying, 1, __ATOMIC_SEQ_CST);
    fo->state = to;
}

static void mark_lost(struct follower *fo, const char *why)
{
    if (fo->state == LOST)
        return;
    set_state(fo, LOST);
    fo->why = why;
    wake(fo);
}

static void put(struct follower *fo, struct slice command)
{
    if (fo->commands.len + command.len > FEED_BYTES_MAX)
        mark_lost(fo, "its backlog is too large");
    if (fo->state != LIVE)
        return;
    buf_put_slice(&fo->commands, command);
    fo->offset += command.len;
    wake(fo);
}

/* A command whose arguments are numbers of databases. */
static void put_numbered(struct follower *fo, const char *name, const uint32_t *numbers, uint32_t n)
{
    struct buf b = {0};
    struct reply r = {.out = &b, .proto = 2};

    reply_array(&r, 1 + n);
    reply_bulk_str(&r, name);
    for (uint32_t i = 0; i < n; i++)
        reply_bulk_int(&r, numbers[i]);
    put(fo, buf_slice(&b));
    buf_fini(&b);
}

static uint32_t index_of(const struct feed *feed, uint32_t db)
{
    uint32_t i = 0;

    while (i < KV_DATABASES - 1 && feed->order[i] != db)
        i++;
    return i;
}

static void put_all(struct follower *fo, struct slice commands)
{
    struct reader rd = reader_of(commands);

    while (reader_left(&rd) > 0) {
        struct feed_head head;
        struct slice command;

        memcpy(&head, reader_slice(&rd, sizeof(head)).data, sizeof(head));
        command = reader_slice(&rd, head.len);
        if (head.timed && !fo->timed)
            continue;
        if (head.db != FEED_ANY_DB && index_of(fo->feed, head.db) != fo->selected) {
            fo->selected = index_of(fo->feed, head.db);
            put_numbered(fo, "SELECT", &fo->selected, 1);
        }
        put(fo, command);
    }
}

static void note_change(struct follower *fo, struct slice name)
{
    struct strnode *n;

    if (strmap_find(&fo->changes, name) != NULL)
        return;
    fo->changes_bytes += sizeof(*n) + name.len;
    if (fo->changes_bytes > FEED_BYTES_MAX) {
        mark_lost(fo, "too many keys changed while they were copied");
        return;
    }
    n = mem_zalloc(sizeof(*n) + name.len);
    memcpy(n + 1, name.data, name.len);
    n->key = slice_of(n + 1, name.len);
    strmap_add(&fo->changes, n);
}

/* ---- propagating changes ---- */

void feed_send(struct resp_front *f, struct slice commands)
{
    mutex_lock(&f->feed->mu);
    LIST_FOREACH (node, &f->feed->followers) {
        struct follower *fo = follower_of(node);

        if (fo->state == LIVE)
            put_all(fo, commands);
    }
    mutex_unlock(&f->feed->mu);
}

bool feed_any_copying(const struct resp_front *f)
{
    return __atomic_load_n(&f->feed->copying, __ATOMIC_SEQ_CST) != 0;
}

void feed_changed(struct resp_front *f, uint32_t db, struct slice key)
{
    struct buf name = {0};

    buf_put_u8(&name, (uint8_t)db);
    buf_put_slice(&name, key);
    mutex_lock(&f->feed->mu);
    LIST_FOREACH (node, &f->feed->followers) {
        struct follower *fo = follower_of(node);

        if (fo->state == COPYING && key.data == NULL)
            mark_lost(fo, "a database was emptied or swapped while it was copied");
        else if (fo->state == COPYING)
            note_change(fo, buf_slice(&name));
    }
    mutex_unlock(&f->feed->mu);
    buf_fini(&name);
}

void feed_disconnect(struct resp_front *f, bool all, const char *why)
{
    mutex_lock(&f->feed->mu);
    LIST_FOREACH (node, &f->feed->followers) {
        struct follower *fo = follower_of(node);

        if (all || fo->state == LIVE)
            mark_lost(fo, why);
    }
    mutex_unlock(&f->feed->mu);
}

void feed_swapped(struct resp_front *f, const uint8_t order[KV_DATABASES])
{
    struct feed *feed = f->feed;

    mutex_lock(&feed->mu);
    for (uint32_t i = 0; i < KV_DATABASES; i++) {
        uint32_t pair[2] = {i, index_of(feed, order[i])};

        if (pair[1] == i)
            continue;
        feed->order[pair[1]] = feed->order[i];
        feed->order[i] = order[i];
        LIST_FOREACH (node, &feed->followers) {
            struct follower *fo = follower_of(node);

            if (fo->state == COPYING)
                mark_lost(fo, "databases were swapped while they were copied");
            put_numbered(fo, "SWAPDB", pair, 2);
        }
    }
    mutex_unlock(&feed->mu);
}

uint32_t feed_count(struct resp_front *f)
{
    uint32_t n = 0;

    mutex_lock(&f->feed->mu);
    LIST_FOREACH (node, &f->feed->followers) {
        struct follower *fo = follower_of(node);

        n += fo->state == LIVE;
    }
    mutex_unlock(&f->feed->mu);
    return n;
}

void feed_describe(struct resp_front *f, uint32_t first, struct buf *out)
{
    mutex_lock(&f->feed->mu);
    LIST_FOREACH (node, &f->feed->followers) {
        struct follower *fo = follower_of(node);

        if (fo->state == LIVE)
            buf_printf(out, "slave%u:ip=%s,port=%u,state=online\r\n", first++, fo->host, fo->port);
    }
    mutex_unlock(&f->feed->mu);
}

/* ---- cutover ---- */

uint32_t follower_changes(struct follower *fo)
{
    uint32_t n;

    mutex_lock(&fo->feed->mu);
    n = fo->changes.count;
    mutex_unlock(&fo->feed->mu);
    return n;
}

bool follower_take_changes(struct follower *fo, struct strmap *ret)
{
    bool copies;

    mutex_lock(&fo->feed->mu);
    copies = fo->state == COPYING;
    *ret = fo->changes;
    fo->changes = (struct strmap){0};
    fo->changes_bytes = 0;
    mutex_unlock(&fo->feed->mu);
    return copies;
}

bool follower_go_live(struct follower *fo)
{
    bool copies;

    mutex_lock(&fo->feed->mu);
    copies = fo->state == COPYING;
    if (copies)
        set_state(fo, LIVE);
    mutex_unlock(&fo->feed->mu);
    return copies;
}

/* ---- on its worker ---- */

static void send_buffered(struct follower *fo)
{
    struct buf commands = {0};
    const char *why;

    mutex_lock(&fo->feed->mu);
    why = fo->why;
    if (fo->streaming) {
        commands = fo->commands;
        fo->commands = (struct buf){0};
    }
    mutex_unlock(&fo->feed->mu);
    if (why != NULL && !conn_closing(fo->s->c)) {
        diag_warn("resp: follower closed", "client=%s reason=\"%s\"", fo->host, why);
        conn_abort(fo->s->c, ERR_CLOSED);
    } else if (commands.len != 0 && session_may_push(fo->s)) {
        conn_write(fo->s->c, commands.data, commands.len);
    }
    buf_fini(&commands);
}

static void deliver(struct worker *worker, struct mail *mail)
{
    struct follower *fo = CONTAINER_OF(mail, struct follower, mail);

    (void)worker;
    mutex_lock(&fo->feed->mu);
    fo->posted = false;
    mutex_unlock(&fo->feed->mu);
    if (fo->s != NULL)
        send_buffered(fo);
    follower_unref(fo);
}

static void note_host(struct follower *fo)
{
    char peer[sizeof(fo->host)], *colon;
    size_t bracket;

    conn_peer_text(fo->s->c, peer, sizeof(peer));
    bracket = peer[0] == '[';
    colon = strrchr(peer, ':');
    if (colon != NULL)
        *(colon - bracket) = '\0';
    snprintf(fo->host, sizeof(fo->host), "%s", peer + bracket);
}

static uint32_t count_led(const struct resp_front *f)
{
    uint32_t n = 0;

    for (uint32_t i = 0; i < partitions_key_count(f->o.partitions); i++)
        n += cluster_answers_for(f, i);
    return n;
}

struct follower *feed_attach(struct session *s, bool timed)
{
    struct resp_front *f = s->w->front;
    struct follower *fo = mem_zalloc(sizeof(*fo));

    *fo = (struct follower){.refs = 2,
                            .feed = f->feed,
                            .w = s->w,
                            .mail.deliver = deliver,
                            .port = s->listening_port,
                            .timed = timed,
                            .selected = FEED_ANY_DB,
                            .s = s,
                            .led = count_led(f),
                            .functions_version = functions_version(s->w)};
    note_host(fo);
    s->follower = fo;
    mutex_lock(&f->feed->mu);
    list_push_back(&f->feed->followers, &fo->node);
    __atomic_add_fetch(&f->feed->copying, 1, __ATOMIC_SEQ_CST);
    mutex_unlock(&f->feed->mu);
    /* Order matters: command inspection must be on before any guard is marked as followed. */
    __atomic_add_fetch(&f->followers, 1, __ATOMIC_SEQ_CST);
    front_set_look(f);
    partitions_follow(f->o.partitions, 1);
    return fo;
}

void feed_start_stream(struct session *s)
{
    s->follower->streaming = true;
    s->follower->pinged_us = worker_now_us(s->w->worker);
    send_buffered(s->follower);
}

static void put_own(struct follower *fo, struct slice command)
{
    mutex_lock(&fo->feed->mu);
    put(fo, command);
    mutex_unlock(&fo->feed->mu);
}

/* Functions are stored in the topology, so they are not ordered with the partitions' logs. */
static void send_functions(struct follower *fo)
{
    struct buf payload = {0}, command = {0};
    struct reply r = {.out = &command, .proto = 2};
    uint64_t version = functions_version(fo->w);

    if (version != fo->functions_version) {
        fo->functions_version = version;
        functions_dump(fo->w, &payload);
        rdb_payload_end(&payload, 0);
        reply_array(&r, 4);
        reply_bulk_str(&r, "FUNCTION");
        reply_bulk_str(&r, "RESTORE");
        reply_bulk(&r, buf_slice(&payload));
        reply_bulk_str(&r, "FLUSH");
        put_own(fo, buf_slice(&command));
    }
    buf_fini(&payload);
    buf_fini(&command);
}

void feed_tick(struct session *s, uint64_t now_us)
{
    struct follower *fo = s->follower;
    uint64_t period_s = __atomic_load_n(&s->w->front->ping_follower_s, __ATOMIC_RELAXED);

    if (count_led(fo->feed->f) > fo->led) { /* it lacks the keys of a newly led partition */
        mutex_lock(&fo->feed->mu);
        mark_lost(fo, "a partition changed its leader");
        mutex_unlock(&fo->feed->mu);
    }
    if (!fo->streaming)
        return;
    send_functions(fo);
    if (now_us < fo->pinged_us + period_s * 1000000)
        return;
    fo->pinged_us = now_us;
    put_own(fo, SLICE_LIT("*1\r\n$4\r\nPING\r\n"));
}

void feed_detach(struct session *s)
{
    struct resp_front *f = s->w->front;
    struct follower *fo = s->follower;

    if (fo == NULL)
        return;
    mutex_lock(&f->feed->mu);
    set_state(fo, LOST);
    list_remove(&fo->node);
    mutex_unlock(&f->feed->mu);
    partitions_follow(f->o.partitions, -1);
    __atomic_sub_fetch(&f->followers, 1, __ATOMIC_SEQ_CST);
    front_set_look(f);
    fo->s = NULL;
    s->follower = NULL;
    follower_unref(fo);
}
