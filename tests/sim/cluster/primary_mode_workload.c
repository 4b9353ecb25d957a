/* The clients of the workloads primary-quorum and primary-leader. Writers find the primary with ROLE and keep
 * their connection until a command fails. A reader visits all nodes and triggers snapshots. primary_mode_history_checker.h
 * describes the keys. */
#include <pthread.h>
#include <string.h>

#include "base/mem.h"
#include "clients.h"
#include "primary_mode_history_checker.h"
#include "resp_client.h"
#include "world.h"

enum { WRITERS = 3, TIMEOUT_MS = 700, RETRY_MS = 30, READS_PER_VISIT = 8, VISITS_PER_SNAPSHOT = 10 };

/* Database 0 is last, so that it stays selected. */
static const unsigned databases[PRIMARY_LISTS] = {255, 16, 0};
#define FOR_EACH_DATABASE "local r = {} for _, db in ipairs{255, 16, 0} do redis.call('SELECT', db) "

/* Returns a view, and appends ARGV[1] unless it is 0. */
static const char view_script[] =
    FOR_EACH_DATABASE "  r[#r + 1] = redis.call('LLEN', 'list') "
                      "  r[#r + 1] = redis.call('LINDEX', 'list', -1) "
                      "  if ARGV[1] ~= '0' then redis.call('RPUSH', 'list', ARGV[1]) end "
                      "end "
                      "r[#r + 1] = redis.call('GET', 'a') "
                      "r[#r + 1] = redis.call('GET', 'b') "
                      "return r";

static const char final_script[] =
    FOR_EACH_DATABASE "  r[#r + 1] = redis.call('LRANGE', 'list', 0, -1) "
                      "end "
                      "local own = {} "
                      "for id = 1, ARGV[1] do own[id] = redis.call('EXISTS', 'a' .. id, 'b' .. id) end "
                      "r[#r + 1] = own "
                      "return r";

struct client {
    struct resp *resp; /* owned */
    unsigned host;
    unsigned last_write; /* on the current connection; 0: none */
};

static pthread_t threads[WRITERS + 1];

static bool connect_any(struct client *c)
{
    c->host = 1 + (unsigned)sched_below(world.machines);
    c->last_write = 0;
    return resp_connect(c->resp, c->host);
}

static bool connect_primary(struct client *c)
{
    redisReply *role;
    bool is_primary;

    if (!connect_any(c) || resp_call_direct(c->resp, &role, "ROLE") != DONE)
        return false;
    is_primary = strcmp(role->element[0]->str, "master") == 0;
    freeReplyObject(role);
    return is_primary;
}

/* Does the same as view_script. If any command fails, the connection is closed and EXEC is not sent. */
static enum outcome run_transaction(struct resp *r, unsigned id, redisReply **ret)
{
    resp_call_direct(r, NULL, "MULTI");
    for (unsigned i = 0; i < PRIMARY_LISTS; i++) {
        resp_call_direct(r, NULL, "SELECT %u", databases[i]);
        resp_call_direct(r, NULL, "LLEN list");
        resp_call_direct(r, NULL, "LINDEX list -1");
    }
    resp_call_direct(r, NULL, "GET a");
    resp_call_direct(r, NULL, "GET b");
    for (unsigned i = 0; i < PRIMARY_LISTS && id != 0; i++) {
        resp_call_direct(r, NULL, "SELECT %u", databases[i]);
        resp_call_direct(r, NULL, "RPUSH list %u", id);
    }
    return resp_call_direct(r, ret, "EXEC");
}

/* With an id of 0, it only reads. */
static enum outcome read_and_append(struct client *c, unsigned id, struct primary_view *ret)
{
    redisReply *reply;
    enum outcome outcome = sched_below(3) == 0
                               ? run_transaction(c->resp, id, &reply)
                               : resp_call_direct(c->resp, &reply, "EVAL %s 0 %u", view_script, id);

    if (outcome == DONE)
        *ret = primary_check_view(reply, c->host);
    freeReplyObject(reply);
    return outcome;
}

static bool write_once(struct client *c)
{
    struct primary_write *w = primary_add_write();
    unsigned id = w->id;

    w->previous = c->last_write;
    w->is_mset = sched_below(3) == 0;
    w->outcome = w->is_mset ? resp_call_direct(c->resp, NULL, "MSET a %u a%u 1 b%u 1 b %u", id, id, id, id)
                            : read_and_append(c, id, &w->seen);
    sched_note("write %u on n%u: outcome %d", id, c->host, (int)w->outcome);
    if (w->outcome != DONE)
        return false;
    c->last_write = id;
    clients_note_done();
    return true;
}

static void *run_writer(void *arg)
{
    struct client c = {.resp = resp_new(TIMEOUT_MS, 0)};

    (void)arg;
    pthread_setname_np(pthread_self(), "writer");
    while (!clients_over()) {
        if (connect_primary(&c))
            while (!clients_over() && write_once(&c))
                world_sleep_ms(1 + sched_below(world.pace_ms));
        world_sleep_ms(RETRY_MS);
    }
    resp_free(c.resp);
    return NULL;
}

static void *run_reader(void *arg)
{
    struct client c = {.resp = resp_new(TIMEOUT_MS, 0)};
    struct primary_view view;

    (void)arg;
    pthread_setname_np(pthread_self(), "reader");
    while (!clients_over()) {
        if (connect_any(&c))
            for (unsigned i = 0; i < READS_PER_VISIT && read_and_append(&c, 0, &view) == DONE; i++)
                world_sleep_ms(1 + sched_below(10));
        if (sched_below(VISITS_PER_SNAPSHOT) == 0)
            mem_free(resp_verb(world.machine[c.host].name, "BGSAVE"));
        world_sleep_ms(RETRY_MS);
    }
    resp_free(c.resp);
    return NULL;
}

void primary_start(void)
{
    if (world_has_workload("primary-quorum") && world_has_workload("primary-leader"))
        world_fail("primary-quorum and primary-leader cannot run together");
    for (unsigned i = 0; i < ARRAY_LEN(threads); i++)
        CHECK(pthread_create(&threads[i], NULL, i < WRITERS ? run_writer : run_reader, NULL) == 0);
}

void primary_join(void)
{
    for (unsigned i = 0; i < ARRAY_LEN(threads); i++)
        CHECK(pthread_join(threads[i], NULL) == 0);
}

void primary_judge(uint64_t until)
{
    struct client c = {.resp = resp_new(5000, 0)};
    redisReply *state;

    while (!connect_primary(&c) || !write_once(&c) ||
           resp_call_direct(c.resp, &state, "EVAL %s 0 %u", final_script, primary_write_count()) != DONE) {
        if (sched_now_ns() > until)
            world_fail("no primary accepts writes long after the last fault");
        world_sleep_ms(RETRY_MS);
    }
    primary_check_final(state, world_has_workload("primary-leader"));
    freeReplyObject(state);
    resp_free(c.resp);
}
