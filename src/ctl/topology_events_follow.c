/* Follows the channel of topology events; see gomsg-events(7). */
#include "ctl/topology_events_follow.h"

#include <hiredis/hiredis.h>
#include <stdio.h>

#include "cluster/topology/events/events.h"
#include "ctl/client/admin_client.h"
#include "ctl/render.h"

static int print_events(redisContext *c)
{
    void *next;

    /* Events may be days apart; a node that has vanished is noticed by the keepalive. */
    (void)redisSetTimeout(c, (struct timeval){0});
    if (c->connection_type == REDIS_CONN_TCP)
        (void)redisEnableKeepAlive(c);
    while (redisGetReply(c, &next) == REDIS_OK) {
        const redisReply *r = next;

        if (r->elements == 3 && r->element[2]->type == REDIS_REPLY_STRING)
            render_json(r->element[2]->str);
        freeReplyObject(next);
        if (fflush(stdout) != 0)
            return EXIT_REFUSED;
    }
    fprintf(stderr, "gomsgctl: lost the connection to the node: %s\n", c->errstr);
    return EXIT_UNREACHABLE;
}

int events_follow_main(const struct ctl_options *o)
{
    int code = EXIT_UNREACHABLE;
    redisContext *c = client_connect(o, false, &code);
    redisReply *r;

    if (c == NULL)
        return code;
    r = redisCommand(c, "SUBSCRIBE %s", EVENTS_CHANNEL);
    if (r == NULL || r->type == REDIS_REPLY_ERROR) {
        fprintf(stderr, "gomsgctl: %s\n", r == NULL ? c->errstr : r->str);
        code = r == NULL ? EXIT_UNREACHABLE : EXIT_REFUSED;
    } else {
        code = print_events(c);
    }
    freeReplyObject(r);
    redisFree(c);
    return code;
}
