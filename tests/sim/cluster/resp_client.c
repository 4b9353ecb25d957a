#include "resp_client.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/mem.h"
#include "client_connection.h"
#include "protocols/resp/exec.h"
#include "world.h"

enum { PORT = 6379, TRIES = 5, LANES_MAX = 64 };
enum { DIRECT = 0 }; /* the link of resp_connect; hosts start at 1 */

struct resp {
    uint64_t timeout_ns;
    bool logs_in;
    unsigned stale;             /* in a hundred commands go to anybody first */
    unsigned leader[LANES_MAX]; /* a host; 0: not known */
    struct link *link[MACHINES_MAX + 1];
};

struct resp *resp_new(uint64_t timeout_ms, unsigned stale)
{
    struct resp *c = mem_zalloc(sizeof(*c));

    c->stale = stale;
    c->timeout_ns = timeout_ms * 1000000;
    for (unsigned i = 0; i <= MACHINES_MAX; i++) {
        c->link[i] = mem_alloc(sizeof(struct link));
        c->link[i]->fd = -1;
    }
    return c;
}

void resp_free(struct resp *c)
{
    for (unsigned i = 0; i <= MACHINES_MAX; i++) {
        link_close(c->link[i]);
        mem_free(c->link[i]);
    }
    mem_free(c);
}

const char *resp_tag(unsigned lane)
{
    static char tags[LANES_MAX][20];

    for (unsigned n = 0; tags[lane][0] == '\0'; n++) {
        char name[16];
        int len = snprintf(name, sizeof(name), "t%u", n);

        if ((crc16_xmodem(name, (size_t)len) & 16383) * world.partitions / 16384 == lane)
            snprintf(tags[lane], sizeof(tags[lane]), "{%s}", name);
    }
    return tags[lane];
}

/* Returns the first error among `count` replies, or else the last reply. NULL: not all arrived. */
static redisReply *read_replies(struct link *l, unsigned count, uint64_t until)
{
    redisReader *r = redisReaderCreate();
    redisReply *kept = NULL;
    void *reply;

    while (count > 0 && redisReaderGetReply(r, &reply) == REDIS_OK) {
        if (reply == NULL) {
            if (!link_fill(l, until) || redisReaderFeed(r, (char *)l->in, l->n) != REDIS_OK)
                break;
            link_take(l, l->n);
            continue;
        }
        count--;
        if (kept != NULL && kept->type == REDIS_REPLY_ERROR) {
            freeReplyObject(reply);
        } else {
            freeReplyObject(kept);
            kept = reply;
        }
    }
    redisReaderFree(r);
    if (count == 0)
        return kept;
    freeReplyObject(kept);
    return NULL;
}

static redisReply *read_reply(struct link *l, uint64_t until)
{
    return read_replies(l, 1, until);
}

void resp_use_login(struct resp *c)
{
    c->logs_in = true;
}

static bool log_in(struct link *l, uint64_t until)
{
    static const char command[] = "AUTH rig rig\r\n";
    redisReply *reply = link_send(l, command, strlen(command), until) ? read_reply(l, until) : NULL;
    bool accepted = reply != NULL && reply->type == REDIS_REPLY_STATUS;

    freeReplyObject(reply);
    if (!accepted)
        link_close(l);
    return accepted;
}

static bool starts(const char *text, const char *with)
{
    return strncmp(text, with, strlen(with)) == 0;
}

/* Errors that say "not done"; a write whose outcome is not known closes its connection instead. */
static bool refused(const char *error)
{
    static const char *const words[] = {"MOVED ",    "CLUSTERDOWN ", "NOREPLICAS ", "LOADING ", "TRYAGAIN ",
                                        "READONLY ", "MASTERDOWN ",  "MISCONF ",    "OOM "};

    for (unsigned i = 0; i < ARRAY_LEN(words); i++) {
        if (starts(error, words[i]))
            return true;
    }
    return false;
}

static bool is_failed_proposal(const char *error)
{
    return starts(error, "ERR no majority") || starts(error, "ERR timed out") ||
           starts(error, "ERR this node is shutting down");
}

/* A topology change does not wait for a fenced node (rule 17), which may not know yet that it is fenced. */
static bool is_from_outdated_topology(const char *error, unsigned host, uint64_t sent_at)
{
    return sent_at < world.machine[host].may_be_fenced_until &&
           ((starts(error, "temporary-") && strstr(error, ": no such index") != NULL) ||
            starts(error, "Index already exists"));
}

static enum outcome call(struct resp *c, unsigned lane, redisReply **ret, char why[200], const char *command,
                         size_t len, unsigned replies)
{
    *ret = NULL;
    snprintf(why, 200, "nobody leads");
    for (unsigned i = 0; i < TRIES; i++) {
        uint64_t sent_at = sched_now_ns(), until = sent_at + c->timeout_ns;
        bool known = c->leader[lane] != 0 && (i > 0 || sched_below(100) >= c->stale);
        unsigned host = known ? c->leader[lane] : 1 + (unsigned)sched_below(world.machines), to;
        struct link *l = c->link[host];

        if (l->fd < 0 && (!link_open(l, host, PORT, NULL, until) || (c->logs_in && !log_in(l, until)))) {
            c->leader[lane] = 0;
            snprintf(why, 200, "no connection to n%u", host);
            continue;
        }
        if (!link_send(l, command, len, until) || (*ret = read_replies(l, replies, until)) == NULL) {
            link_close(l);
            c->leader[lane] = 0;
            snprintf(why, 200, "no answer from n%u", host);
            return UNSURE;
        }
        if ((*ret)->type != REDIS_REPLY_ERROR) {
            c->leader[lane] = host;
            return DONE;
        }
        snprintf(why, 200, "n%u: %s", host, (*ret)->str);
        c->leader[lane] = 0;
        if (sscanf((*ret)->str, "MOVED %*u 10.0.0.%u:", &to) == 1 && to > world.host_offset &&
            to <= world.host_offset + world.machines) {
            c->leader[lane] = to - world.host_offset;
        } else if (is_failed_proposal((*ret)->str)) {
            freeReplyObject(*ret);
            *ret = NULL;
            return UNSURE;
        } else if (!refused((*ret)->str) && !starts((*ret)->str, "EXECABORT ") &&
                   !is_from_outdated_topology((*ret)->str, host, sent_at)) {
            world_fail("an answer that nobody should get: %s to %.60s", why, command);
        } else {
            i = TRIES;
        }
        freeReplyObject(*ret);
        *ret = NULL;
    }
    return REFUSED;
}

enum outcome resp_call(struct resp *c, unsigned lane, redisReply **ret, char why[200], const char *format,
                       ...)
{
    enum outcome outcome;
    char *command;
    va_list ap;
    int len;

    va_start(ap, format);
    len = redisvFormatCommand(&command, format, ap);
    va_end(ap);
    CHECK(len > 0);
    outcome = call(c, lane, ret, why, command, (size_t)len, 1);
    redisFreeCommand(command);
    return outcome;
}

enum outcome resp_transaction(struct resp *c, unsigned lane, const char *commands, unsigned count)
{
    char why[200], *text = mem_printf("MULTI\r\n%sEXEC\r\n", commands);
    redisReply *reply;
    enum outcome outcome = call(c, lane, &reply, why, text, strlen(text), count + 2);

    freeReplyObject(reply);
    mem_free(text);
    return outcome;
}

bool resp_connect(struct resp *c, unsigned host)
{
    link_close(c->link[DIRECT]);
    return link_open(c->link[DIRECT], host, PORT, NULL, sched_now_ns() + c->timeout_ns);
}

static enum outcome direct_outcome(const redisReply *reply, const char *command)
{
    if (reply == NULL)
        return UNSURE;
    if (reply->type != REDIS_REPLY_ERROR)
        return DONE;
    if ((starts(command, "ACL ") || starts(command, "GOMSG ")) &&
        starts(reply->str, "ERR ")) /* the metadata change may still commit */
        return UNSURE;
    if (strcmp(reply->str, REPLY_VIEW_OUTDATED) == 0)
        return REFUSED;
    if (starts(reply->str, "MOVED ") || starts(reply->str, "CLUSTERDOWN ") ||
        !(refused(reply->str) || starts(reply->str, "EXECABORT ")))
        world_fail("unexpected reply to %s: %s", command, reply->str);
    return REFUSED;
}

enum outcome resp_call_direct(struct resp *c, redisReply **ret, const char *format, ...)
{
    uint64_t until = sched_now_ns() + c->timeout_ns;
    struct link *l = c->link[DIRECT];
    redisReply *reply = NULL;
    enum outcome outcome;
    char *command;
    va_list ap;
    int len;

    if (ret != NULL)
        *ret = NULL;
    if (l->fd < 0)
        return REFUSED;
    va_start(ap, format);
    len = redisvFormatCommand(&command, format, ap);
    va_end(ap);
    CHECK(len > 0);
    if (link_send(l, command, (size_t)len, until))
        reply = read_reply(l, until);
    redisFreeCommand(command);
    outcome = direct_outcome(reply, format);
    if (outcome != DONE)
        link_close(l);
    if (outcome == DONE && ret != NULL)
        *ret = reply;
    else
        freeReplyObject(reply);
    return outcome;
}

redisReply *resp_read_replica(struct resp *c, unsigned host, unsigned db, const char *key)
{
    uint64_t until = sched_now_ns() + c->timeout_ns;
    struct link *l = c->link[host];
    redisReply *reply = NULL;
    char command[100];

    snprintf(command, sizeof(command), "SELECT %u\r\nGET %s\r\n", db, key);
    if ((l->fd >= 0 || link_open(l, host, PORT, NULL, until)) && link_send(l, "READONLY\r\n", 10, until))
        reply = read_reply(l, until); /* an error in primary mode */
    if (reply != NULL) {
        freeReplyObject(reply);
        reply = link_send(l, command, strlen(command), until) ? read_replies(l, 2, until) : NULL;
    }
    if (reply == NULL)
        link_close(l);
    if (reply == NULL || reply->type != REDIS_REPLY_ERROR)
        return reply;
    if (!refused(reply->str))
        world_fail("unexpected reply of n%u to GET %s: %s", host, key, reply->str);
    freeReplyObject(reply);
    return NULL;
}

char *resp_verb(const char *machine, const char *verb)
{
    return resp_verb_or_error(machine, verb, 5000, NULL);
}

char *resp_verb_or_error(const char *machine, const char *verb, uint64_t timeout_ms, char **ret_error)
{
    uint64_t until = sched_now_ns() + timeout_ms * 1000000;
    struct link *l = mem_alloc(sizeof(*l));
    char path[64], *command, *text = NULL;
    redisReply *reply = NULL;
    int len = redisFormatCommand(&command, verb);

    snprintf(path, sizeof(path), "%s/data/ctl.sock", machine);
    if (link_open(l, 0, 0, path, until) && link_send(l, command, (size_t)len, until))
        reply = read_reply(l, until);
    if (reply != NULL && reply->type == REDIS_REPLY_STRING)
        text = mem_strdup(reply->str);
    else if (ret_error != NULL)
        *ret_error =
            mem_strdup(reply != NULL && reply->type == REDIS_REPLY_ERROR ? reply->str : "no response");
    freeReplyObject(reply);
    redisFreeCommand(command);
    link_close(l);
    mem_free(l);
    return text;
}
