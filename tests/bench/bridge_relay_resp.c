/* The pump's ends at a Redis server, by hiredis. A batch is one pipeline. */
#include <hiredis.h>

#include "tests/bench/bridge_relay.h"

#define GROUP "pump"
#define ID_MAX 48

struct client {
    redisContext *commands, *subscriber; /* owned */
    size_t unanswered;
    char ids[BATCH_MAX][ID_MAX]; /* of the entries that were read last */
    size_t n_ids;
};

static redisContext *dial(int port)
{
    redisContext *connection = redisConnect("127.0.0.1", port);

    if (connection == NULL || connection->err != 0)
        die("no Redis on port %d", port);
    return connection;
}

static void open_plain(struct end *end)
{
    struct client *c = end->client = calloc(1, sizeof(*c));

    c->commands = dial(end->port);
}

static void check(const redisReply *reply)
{
    if (reply->type == REDIS_REPLY_ERROR)
        die("Redis said: %s", reply->str);
    for (size_t i = 0; i < reply->elements; i++)
        check(reply->element[i]);
}

static void append(struct client *c, int n, const char **words)
{
    redisAppendCommandArgv(c->commands, n, words, NULL);
    c->unanswered++;
}

#define APPEND(c, ...)                                                                                       \
    append(c, sizeof((const char *[]){__VA_ARGS__}) / sizeof(char *), (const char *[]){__VA_ARGS__})

/* Sends the pipeline; the caller owns the last reply. */
static redisReply *last_reply(struct client *c)
{
    void *reply = NULL;

    for (; c->unanswered > 0; c->unanswered--) {
        freeReplyObject(reply);
        if (redisGetReply(c->commands, &reply) != REDIS_OK)
            die("Redis: %s", c->commands->errstr);
        check(reply);
    }
    return reply;
}

static void finish(struct client *c)
{
    freeReplyObject(last_reply(c));
}

/* ---- writing ---- */

typedef void append_fn(struct end *end, const struct message *m);

static void append_set(struct end *end, const struct message *m)
{
    APPEND(end->client, "SET", m->key, m->value);
}

static void append_xadd(struct end *end, const struct message *m)
{
    APPEND(end->client, "XADD", end->name, "*", "key", m->key, "value", m->value);
}

static void append_produce(struct end *end, const struct message *m)
{
    APPEND(end->client, "GOMSG", "PRODUCE", end->name, m->key, m->value);
}

static void append_publish(struct end *end, const struct message *m)
{
    APPEND(end->client, "GOMSG", "PUBLISH", "", end->name, m->value, "PROPERTY", "delivery-mode", "2");
}

static void write_each(struct end *end, const struct batch *batch, append_fn *command)
{
    for (size_t i = 0; i < batch->n; i++)
        command(end, &batch->messages[i]);
    finish(end->client);
}

/* A transaction a message: it sets the key, and tells of it. */
static void write_transactions(struct end *end, const struct batch *batch, append_fn *tell)
{
    for (size_t i = 0; i < batch->n; i++) {
        APPEND(end->client, "MULTI");
        append_set(end, &batch->messages[i]);
        tell(end, &batch->messages[i]);
        APPEND(end->client, "EXEC");
    }
    finish(end->client);
}

static void write_set(struct end *end, const struct batch *batch)
{
    write_each(end, batch, append_set);
}

static void write_xadd(struct end *end, const struct batch *batch)
{
    write_each(end, batch, append_xadd);
}

static void write_multi_xadd(struct end *end, const struct batch *batch)
{
    write_transactions(end, batch, append_xadd);
}

static void write_multi_produce(struct end *end, const struct batch *batch)
{
    write_transactions(end, batch, append_produce);
}

static void write_multi_publish(struct end *end, const struct batch *batch)
{
    write_transactions(end, batch, append_publish);
}

/* ---- reading a stream ---- */

#define TEXT_OF(x) #x
#define TEXT(x) TEXT_OF(x)
#define COUNT_AND_BLOCK "COUNT", TEXT(BATCH_MAX), "BLOCK", TEXT(READ_WAIT_MS)

static const redisReply *field(const redisReply *fields, const char *name)
{
    for (size_t i = 0; i + 1 < fields->elements; i += 2)
        if (strcmp(fields->element[i]->str, name) == 0)
            return fields->element[i + 1];
    die("an entry has no field %s", name);
}

static void take_entries(struct client *c, struct batch *batch)
{
    redisReply *streams = last_reply(c);
    const redisReply *entries = streams->elements > 0 ? streams->element[0]->element[1] : NULL;

    for (size_t i = 0; entries != NULL && i < entries->elements; i++) {
        redisReply **entry = entries->element[i]->element;
        const redisReply *key = field(entry[1], "key"), *value = field(entry[1], "value");

        batch_add(batch, key->str, key->len, value->str, value->len);
        snprintf(c->ids[i], ID_MAX, "%s", entry[0]->str);
        c->n_ids = i + 1;
    }
    freeReplyObject(streams);
}

static void read_stream(struct end *end, struct batch *batch)
{
    struct client *c = end->client;

    APPEND(c, "XREAD", COUNT_AND_BLOCK, "STREAMS", end->name, c->n_ids > 0 ? c->ids[c->n_ids - 1] : "0");
    take_entries(c, batch);
}

static void open_group(struct end *end)
{
    open_plain(end);
    APPEND(end->client, "XGROUP", "CREATE", end->name, GROUP, "0", "MKSTREAM");
    finish(end->client);
}

static void read_group(struct end *end, struct batch *batch)
{
    APPEND(end->client, "XREADGROUP", "GROUP", GROUP, "only", COUNT_AND_BLOCK, "STREAMS", end->name, ">");
    take_entries(end->client, batch);
}

/* It travels with the next read. */
static void acknowledge_entries(struct end *end)
{
    struct client *c = end->client;
    const char *words[3 + BATCH_MAX] = {"XACK", end->name, GROUP};

    for (size_t i = 0; i < c->n_ids; i++)
        words[3 + i] = c->ids[i];
    append(c, (int)(3 + c->n_ids), words);
}

static void acknowledge_and_trim(struct end *end)
{
    struct client *c = end->client;

    acknowledge_entries(end);
    APPEND(c, "XTRIM", end->name, "MINID", "~", c->ids[c->n_ids - 1]);
}

/* ---- keyspace notifications ---- */

static void open_subscriber(struct end *end)
{
    struct client *c;

    open_plain(end);
    c = end->client;
    APPEND(c, "CONFIG", "SET", "notify-keyspace-events", "E$");
    finish(c);
    c->subscriber = dial(end->port);
    freeReplyObject(redisCommand(c->subscriber, "SUBSCRIBE __keyevent@0__:set"));
}

/* A message's value is the name of its key. */
static void read_events(struct end *end, struct batch *batch)
{
    redisContext *subscriber = ((struct client *)end->client)->subscriber;

    while (batch->n < BATCH_MAX) {
        struct pollfd readable = {.fd = subscriber->fd, .events = POLLIN};
        void *event;

        if (redisGetReplyFromReader(subscriber, &event) != REDIS_OK)
            die("Redis: %s", subscriber->errstr);
        if (event != NULL) {
            const redisReply *key = ((redisReply *)event)->element[2];

            batch_add(batch, key->str, key->len, key->str, key->len);
            freeReplyObject(event);
        } else if (poll(&readable, 1, batch->n == 0 ? READ_WAIT_MS : 0) <= 0) {
            return;
        } else if (redisBufferRead(subscriber) != REDIS_OK) {
            die("Redis: %s", subscriber->errstr);
        }
    }
}

static void read_changes(struct end *end, struct batch *batch)
{
    static struct batch events;
    const char *words[1 + BATCH_MAX] = {"MGET"};
    redisReply *values;

    events.n = 0;
    read_events(end, &events);
    if (events.n == 0)
        return;
    for (size_t i = 0; i < events.n; i++)
        words[1 + i] = events.messages[i].key;
    append(end->client, (int)(1 + events.n), words);
    values = last_reply(end->client);
    for (size_t i = 0; i < events.n; i++)
        batch_add(batch, words[1 + i], strlen(words[1 + i]), values->element[i]->str,
                  values->element[i]->len);
    freeReplyObject(values);
}

const struct kind pump_resp_kinds[] = {
    {"set", open_plain, .write = write_set},
    {"xadd", open_plain, .write = write_xadd},
    {"multi-xadd", open_plain, .write = write_multi_xadd},
    {"multi-produce", open_plain, .write = write_multi_produce},
    {"multi-publish", open_plain, .write = write_multi_publish},
    {"xread", open_plain, .read = read_stream},
    {"xreadgroup", open_group, .read = read_group, .acknowledge = acknowledge_entries},
    {"outbox", open_group, .read = read_group, .acknowledge = acknowledge_and_trim},
    {"events", open_subscriber, .read = read_events},
    {"changes", open_subscriber, .read = read_changes},
    {0},
};
