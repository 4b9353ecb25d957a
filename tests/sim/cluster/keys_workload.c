/* Keys: registers and counters, which must be linearizable, and lists and sets, which keep what was
 * acknowledged. */
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "clients.h"
#include "history.h"
#include "resp_client.h"
#include "world.h"

enum { WORKERS = 4, TIMEOUT_MS = 700 };

static struct object *objects; /* the newest first */
static struct object *current[64][OBJECT_TYPES];
static unsigned numbers;
static int64_t next_value;
static pthread_t threads[WORKERS];

/* The key that a lane uses for this now; registers are replaced before they have too many operations. */
static struct object *object_for(unsigned lane, enum object_type type)
{
    static const char *const names[OBJECT_TYPES] = {"set", "list", "reg", "count"};
    struct object *o = current[lane][type];
    char name[48];

    /* Operations under way are not in its history yet: room for one of each worker and the last read. */
    if (o != NULL && (type == OBJECT_SET || type == OBJECT_LIST || o->count < REGISTER_OPS_MAX - WORKERS - 1))
        return o;
    snprintf(name, sizeof(name), "%s%s%u", resp_tag(lane), names[type], numbers++);
    o = object_new(type, lane, name);
    o->next = objects;
    objects = o;
    return current[lane][type] = o;
}

static int64_t value_of(const redisReply *r)
{
    if (r->type == REDIS_REPLY_INTEGER)
        return r->integer;
    return r->type == REDIS_REPLY_STRING ? strtoll(r->str, NULL, 10) : 0;
}

static struct op finish(struct op op, redisReply *reply, const char *what, const struct object *o,
                        const char *why)
{
    op.end = sched_now_ns();
    if (op.outcome == DONE) {
        if (op.kind == OP_READ || op.kind == OP_INCR || op.kind == OP_POP)
            op.value = value_of(reply);
        clients_note_done();
        why = "";
    }
    sched_note("%s %s %lld: %s%s", what, o->name, (long long)op.value,
               op.outcome == DONE      ? "done"
               : op.outcome == REFUSED ? "refused, "
                                       : "unsure, ",
               why);
    freeReplyObject(reply);
    return op;
}

static void step(struct resp *c)
{
    unsigned lane = (unsigned)sched_below(world.partitions), dice = (unsigned)sched_below(100);
    enum object_type type = dice < 60   ? OBJECT_REGISTER
                            : dice < 72 ? OBJECT_COUNTER
                            : dice < 86 ? OBJECT_LIST
                                        : OBJECT_SET;
    struct object *o = object_for(lane, type);
    struct op op = {.value = ++next_value, .start = sched_now_ns()};
    const char *name = o->name, *what;
    redisReply *reply;
    char why[200];

    if (type == OBJECT_SET) {
        op.kind = OP_ADD;
        op.outcome = (uint8_t)resp_call(c, lane, &reply, why, "SADD %s %lld", name, (long long)op.value);
        what = "SADD";
    } else if (type == OBJECT_LIST && sched_below(3) == 0) {
        op.kind = OP_POP;
        op.value = 0;
        op.outcome = (uint8_t)resp_call(c, lane, &reply, why, "LPOP %s", name);
        what = "LPOP";
    } else if (type == OBJECT_LIST) {
        op.kind = OP_PUSH;
        op.outcome = (uint8_t)resp_call(c, lane, &reply, why, "RPUSH %s %lld", name, (long long)op.value);
        what = "RPUSH";
    } else if (type == OBJECT_COUNTER && sched_below(4) != 0) {
        op.kind = OP_INCR;
        op.outcome = (uint8_t)resp_call(c, lane, &reply, why, "INCR %s", name);
        what = "INCR";
    } else if (type == OBJECT_REGISTER && sched_below(5) < 2) {
        op.kind = OP_WRITE;
        op.outcome = (uint8_t)resp_call(c, lane, &reply, why, "SET %s %lld", name, (long long)op.value);
        what = "SET";
    } else {
        op.kind = OP_READ;
        op.value = 0;
        op.outcome = (uint8_t)resp_call(c, lane, &reply, why, "GET %s", name);
        what = "GET";
    }
    op = finish(op, reply, what, o, why);
    object_add(o, op);
    world_sleep_ms(op.outcome == DONE ? 1 + sched_below(world.pace_ms) : 30);
}

static void *work(void *arg)
{
    /* Some find a new leader at once, and others stay with the old one as long as it answers. */
    struct resp *c = resp_new(TIMEOUT_MS, (uintptr_t)arg < WORKERS / 2 ? 60 : 2);
    char name[16];

    snprintf(name, sizeof(name), "client-%u", (unsigned)(uintptr_t)arg);
    pthread_setname_np(pthread_self(), name);
    while (!clients_over())
        step(c);
    resp_free(c);
    return NULL;
}

void keys_start(void)
{
    for (unsigned i = 0; i < WORKERS; i++)
        CHECK(pthread_create(&threads[i], NULL, work, (void *)(uintptr_t)i) == 0);
}

/* ---- the end ---- */

static void read_back(struct resp *c, struct object *o, uint64_t until)
{
    const char *format = o->type == OBJECT_SET    ? "SMEMBERS %s"
                         : o->type == OBJECT_LIST ? "LRANGE %s 0 -1"
                                                  : "GET %s";
    struct op op = {.kind = OP_READ};
    redisReply *reply;
    char why[200];

    for (;;) {
        op.start = sched_now_ns();
        if (resp_call(c, o->lane, &reply, why, format, o->name) == DONE)
            break;
        if (sched_now_ns() > until)
            world_fail("the last read of %s, long after the last fault: %s", o->name, why);
        world_sleep_ms(100);
    }
    if (reply->type == REDIS_REPLY_ARRAY) {
        o->found = mem_calloc(reply->elements + 1, sizeof(o->found[0]));
        for (size_t i = 0; i < reply->elements; i++)
            o->found[o->found_count++] = value_of(reply->element[i]);
        freeReplyObject(reply);
    } else {
        object_add(o, finish(op, reply, "last read", o, ""));
    }
}

void keys_join(void)
{
    for (unsigned i = 0; i < WORKERS; i++)
        CHECK(pthread_join(threads[i], NULL) == 0);
}

void keys_judge(uint64_t until)
{
    struct resp *c = resp_new(5000, 0);
    char why[400];

    for (struct object *o = objects; o != NULL; o = o->next)
        read_back(c, o, until);
    resp_free(c);
    for (struct object *o = objects; o != NULL; o = o->next) {
        if (!object_check(o, why))
            world_fail("%s", why);
    }
}
