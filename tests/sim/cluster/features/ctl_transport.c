/* Replaces gomsgctl's connections and output for its backup code. The linker cannot wrap the socket calls
 * inside hiredis, so it wraps the hiredis functions that make them. One thread at a time. */
#include <hiredis/hiredis.h>
#include <unistd.h>

#include "base/mem.h"
#include "cluster/client_connection.h"
#include "cluster/world.h"
#include "ctl/client/admin_client.h"

int __wrap_redisBufferWrite(redisContext *c, int *done);
int __wrap_redisGetReply(redisContext *c, void **reply);
void __wrap_redisFree(redisContext *c);

static struct link transport; /* takes the descriptor of the context in use */

static uint64_t deadline(void)
{
    return sched_now_ns() + 3000000000u;
}

static int fail(redisContext *c)
{
    c->err = REDIS_ERR_EOF;
    snprintf(c->errstr, sizeof(c->errstr), "no response");
    return REDIS_ERR;
}

int __wrap_redisBufferWrite(redisContext *c, int *done)
{
    transport.fd = c->fd;
    if (c->err != 0 || !link_send(&transport, c->obuf, sdslen(c->obuf), deadline()))
        return fail(c);
    sdsclear(c->obuf);
    *done = 1;
    return REDIS_OK;
}

int __wrap_redisGetReply(redisContext *c, void **reply)
{
    int done;

    if (__wrap_redisBufferWrite(c, &done) != REDIS_OK)
        return REDIS_ERR;
    while (redisReaderGetReply(c->reader, reply) == REDIS_OK) {
        if (*reply != NULL)
            return REDIS_OK;
        if (!link_fill(&transport, deadline()))
            break;
        redisReaderFeed(c->reader, (char *)transport.in, transport.n);
        link_take(&transport, transport.n);
    }
    return fail(c);
}

void __wrap_redisFree(redisContext *c)
{
    if (c != NULL)
        close(redisFreeKeepFd(c));
}

static bool log_in(redisContext *c, const struct ctl_options *o)
{
    redisReply *reply = NULL;
    bool accepted;

    redisAppendCommand(c, "AUTH %s %s", o->user, client_password(o));
    accepted = __wrap_redisGetReply(c, (void **)&reply) == REDIS_OK && reply->type == REDIS_REPLY_STATUS;
    freeReplyObject(reply);
    return accepted;
}

redisContext *client_connect(const struct ctl_options *o, bool quiet, int *ret_code)
{
    redisContext *c;
    unsigned host;

    (void)quiet;
    *ret_code = EXIT_UNREACHABLE;
    CHECK(sscanf(o->server, "10.0.0.%u", &host) == 1);
    if (!link_open(&transport, host, 6379, NULL, deadline()))
        return NULL;
    c = redisConnectFd(transport.fd);
    if (o->user == NULL || log_in(c, o))
        return c;
    __wrap_redisFree(c);
    return NULL;
}

const char *client_password(const struct ctl_options *o)
{
    return o->user;
}

char *client_format_error(const char *error)
{
    return mem_strdup(error);
}

/* The backup uses this only for a warning about cache mode. */
json_t *client_ask_json(const struct ctl_options *o, int argc, char *const *argv, bool quiet, int *ret_code)
{
    (void)o, (void)argc, (void)argv, (void)quiet;
    *ret_code = EXIT_UNREACHABLE;
    return NULL;
}

void render_json(const char *text)
{
    sched_note("gomsgctl: %s", text);
}

void render_object(const json_t *object)
{
    sched_note("gomsgctl: %lld bytes fetched", json_integer_value(json_object_get(object, "fetched_bytes")));
}

void render_as_json(const json_t *value)
{
    render_object(value);
}

void render_table(const json_t *rows, const char *columns, struct render_style style)
{
    (void)columns;
    (void)style;
    render_object(rows);
}
