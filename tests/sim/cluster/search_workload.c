/* Compares search indexes with the keys. Each client writes its own documents and searches them on any node,
 * so it knows the exact result. A document with an unanswered write or a short TTL is never written again,
 * and only the final comparison checks it. Vectors are small integers, whose distances are exact on any CPU. */
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "clients.h"
#include "resp_client.h"
#include "world.h"

enum { CLIENTS = 3, DOCUMENTS = 96, VALUES = 1000, NEAREST = 5, TIMEOUT_MS = 1500 };
enum { LANE = 0 }; /* the client follows redirects from this lane's leader */
enum { ABSENT = 0, UNKNOWN = -1 };
enum query { BY_TAG, BY_RANGE, BY_WORD, BY_DISTANCE, QUERIES };

/* Documents 2n and 2n + 1 share a slot, for RENAME. */
#define KEY "doc:{%u}:%u:%u"
#define KEY_OF(c, id) (id) / 2, (c)->number, (id)
#define CREATE                                                                                               \
    "FT.CREATE %s PREFIX 1 doc: SCHEMA owner TAG n NUMERIC word TEXT "                                       \
    "v VECTOR HNSW 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2"

static struct client {
    pthread_t thread;
    struct resp *writer, *reader; /* owned */
    unsigned number, indexes;
    int values[DOCUMENTS];
    char why[200];
} clients[CLIENTS];

/* ---- writes ---- */

static void record(struct client *c, unsigned id, enum outcome outcome, int value)
{
    if (outcome != REFUSED)
        c->values[id] = outcome == DONE ? value : UNKNOWN;
}

static void put(struct client *c, unsigned id)
{
    int value = 1 + (int)sched_below(VALUES);
    redisReply *reply;

    record(c, id,
           resp_call(c->writer, LANE, &reply, c->why, "HSET " KEY " owner c%u n %d word %s v %b",
                     KEY_OF(c, id), c->number, value, value % 2 ? "odd" : "even", &(float){(float)value},
                     sizeof(float)),
           value);
    freeReplyObject(reply);
}

static void write_document(struct client *c)
{
    unsigned id = (unsigned)sched_below(DOCUMENTS), choice = (unsigned)sched_below(40);
    redisReply *reply = NULL;

    if (c->values[id] == UNKNOWN)
        return;
    if (c->values[id] == ABSENT || choice >= 16) {
        put(c, id);
    } else if (choice < 4) {
        bool expires = id < DOCUMENTS / 4;

        record(c, id,
               resp_call(c->writer, LANE, &reply, c->why, "PEXPIRE " KEY " %u", KEY_OF(c, id),
                         expires ? 1 + (unsigned)sched_below(2000) : 86400000),
               expires ? UNKNOWN : c->values[id]);
    } else if (choice < 10 && c->values[id ^ 1] != UNKNOWN) {
        enum outcome outcome = resp_call(c->writer, LANE, &reply, c->why, "RENAME " KEY " " KEY,
                                         KEY_OF(c, id), KEY_OF(c, id ^ 1));

        record(c, id ^ 1, outcome, c->values[id]);
        record(c, id, outcome, ABSENT);
    } else {
        record(c, id, resp_call(c->writer, LANE, &reply, c->why, "DEL " KEY, KEY_OF(c, id)), ABSENT);
    }
    freeReplyObject(reply);
}

/* ---- queries ---- */

/* A row is a key, the value in the index, and unless NOCONTENT was given, the value in the key. */
static void read_rows(const struct client *c, const redisReply *reply, size_t width, int found[DOCUMENTS])
{
    int last = 0;

    if (reply->elements != 1 + width * (size_t)reply->element[0]->integer)
        world_fail("FT.SEARCH counts %lld rows, but returns %zu", reply->element[0]->integer,
                   reply->elements / width);
    for (redisReply **row = reply->element + 1; row < reply->element + reply->elements; row += width) {
        int value = atoi(row[1]->str + 1);
        unsigned tag, owner, id;

        if (sscanf(row[0]->str, KEY, &tag, &owner, &id) != 3 || owner != c->number || id >= DOCUMENTS)
            world_fail("FT.SEARCH returns %s to client %u", row[0]->str, c->number);
        if (found[id] != ABSENT || value < last)
            world_fail("FT.SEARCH returns %s twice or out of order", row[0]->str);
        if (width == 3 && (row[2]->elements != 2 || atoi(row[2]->element[1]->str) != value))
            world_fail("FT.SEARCH returns %s with another value than the indexed %d", row[0]->str, value);
        found[id] = last = value;
    }
}

static bool search(struct client *c, const char *index, enum query kind, int found[DOCUMENTS])
{
    static const char *const clauses[] = {"", " @n:[0 $half]", " odd", "=>[KNN $k @v $v EF_RUNTIME 1000]"};
    bool loads = kind != BY_DISTANCE && sched_below(2) == 0; /* a key may expire between KNN and loading */
    redisReply *reply;
    char query[100];

    snprintf(query, sizeof(query), "@owner:{c%u}%s", c->number, clauses[kind]);
    if (resp_call(c->reader, LANE, &reply, c->why,
                  "FT.SEARCH %s %s RETURN 1 n %s SORTBY n WITHSORTKEYS LIMIT 0 1000 TIMEOUT 0 "
                  "PARAMS 6 half %d k %d v %b DIALECT 2",
                  index, query, loads ? "WITHCOUNT" : "NOCONTENT", VALUES / 2, NEAREST, &(float){0},
                  sizeof(float)) != DONE)
        return false;
    read_rows(c, reply, loads ? 3 : 2, found);
    freeReplyObject(reply);
    clients_note_done();
    return true;
}

static void compare(const struct client *c, const char *index, enum query kind, const int found[DOCUMENTS])
{
    int count = 0, farthest = 0;

    for (unsigned id = 0; id < DOCUMENTS; id++) {
        count += found[id] != ABSENT;
        farthest = MAX_OF(farthest, found[id]);
    }
    for (unsigned id = 0; id < DOCUMENTS; id++) {
        int value = c->values[id];
        bool is_left_out =
            (kind == BY_RANGE && value > VALUES / 2) || (kind == BY_WORD && value % 2 == 0) ||
            (kind == BY_DISTANCE && count == NEAREST && value >= farthest && found[id] == ABSENT);

        if (value != UNKNOWN && found[id] != (is_left_out ? ABSENT : value))
            world_fail(KEY " is %d, but query %d on index %s finds %d (0: absent)", KEY_OF(c, id), value,
                       kind, index, found[id]);
    }
}

static void check_index(struct client *c, const char *index)
{
    enum query kind = (enum query)sched_below(QUERIES);
    int found[DOCUMENTS] = {0};

    if (search(c, index, kind, found))
        compare(c, index, kind, found);
}

/* The new index scans the keys while other clients write. Its name is reused only after an acknowledged drop. */
static void use_temporary_index(struct client *c)
{
    redisReply *created, *dropped = NULL;
    char name[40];

    snprintf(name, sizeof(name), "temporary-%u-%u", c->number, c->indexes);
    if (resp_call(c->writer, LANE, &created, c->why, CREATE, name) == DONE) {
        for (unsigned i = 0; i < 3; i++) {
            check_index(c, name);
            write_document(c);
        }
        (void)resp_call(c->writer, LANE, &dropped, c->why, "FT.DROPINDEX %s", name);
    }
    c->indexes += dropped == NULL;
    freeReplyObject(created);
    freeReplyObject(dropped);
}

static void *work(void *client)
{
    for (struct client *c = client; !clients_over(); world_sleep_ms(5 + sched_below(4 * world.pace_ms))) {
        for (uint64_t writes = sched_below(4); writes > 0; writes--)
            write_document(c);
        check_index(c, "permanent");
        if (sched_below(40) == 0)
            use_temporary_index(c);
    }
    return NULL;
}

void search_make(void)
{
    redisReply *reply;

    for (struct client *c = clients; c < clients + CLIENTS; c++) {
        *c = (struct client){.writer = resp_new(TIMEOUT_MS, 2),
                             .reader = resp_new(TIMEOUT_MS, 50),
                             .number = (unsigned)(c - clients)};
        for (unsigned id = 0; id < DOCUMENTS; id += 3)
            put(c, id);
    }
    if (resp_call(clients->writer, LANE, &reply, clients->why, CREATE, "permanent") != DONE)
        world_fail("FT.CREATE before the first fault: %s", clients->why);
    freeReplyObject(reply);
}

void search_start(void)
{
    for (struct client *c = clients; c < clients + CLIENTS; c++)
        CHECK(pthread_create(&c->thread, NULL, work, c) == 0);
}

void search_join(void)
{
    for (struct client *c = clients; c < clients + CLIENTS; c++)
        CHECK(pthread_join(c->thread, NULL) == 0);
}

/* ---- the final comparison ---- */

/* Reads as a write, which only a leader executes. */
static void read_keys(struct client *c, int values[DOCUMENTS], uint64_t until)
{
    for (unsigned id = 0; id < DOCUMENTS; id++) {
        redisReply *reply;

        while (resp_call(c->writer, LANE, &reply, c->why, "EVAL %s 1 " KEY,
                         "#!lua\nreturn redis.call('hget', KEYS[1], 'n')", KEY_OF(c, id)) != DONE) {
            if (sched_now_ns() > until)
                world_fail("a document cannot be read, long after the last fault: %s", c->why);
            world_sleep_ms(20);
        }
        values[id] = reply->type == REDIS_REPLY_STRING ? atoi(reply->str) : ABSENT;
        freeReplyObject(reply);
    }
}

/* False: a query failed, or a key expired meanwhile. */
static bool compare_with_keys(struct client *c, uint64_t until)
{
    int before[DOCUMENTS], after[DOCUMENTS], found[QUERIES][DOCUMENTS] = {0};

    read_keys(c, before, until);
    for (enum query kind = 0; kind < QUERIES; kind++)
        if (!search(c, "permanent", kind, found[kind]))
            return false;
    read_keys(c, after, until);
    if (memcmp(before, after, sizeof(after)) != 0)
        return false;
    compare(c, "permanent", BY_TAG, found[BY_TAG]);
    memcpy(c->values, after, sizeof(after));
    for (enum query kind = 0; kind < QUERIES; kind++)
        compare(c, "permanent", kind, found[kind]);
    return true;
}

void search_judge(uint64_t until)
{
    for (struct client *c = clients; c < clients + CLIENTS; c++) {
        for (; !compare_with_keys(c, until); world_sleep_ms(500))
            if (sched_now_ns() > until)
                world_fail("FT.SEARCH fails, long after the last fault: %s", c->why);
        resp_free(c->writer);
        resp_free(c->reader);
    }
}
