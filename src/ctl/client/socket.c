#include "ctl/client/socket.h"

#include <hiredis/hiredis.h>

#include "base/check.h"
#include "base/mem.h"
#include "ctl/client/admin_client.h"
#include "ctl/client/tls.h"

enum { CONNECT_MS = 5000 };

static void close_context(struct wire *w)
{
    redisFree(w->c);
}

bool wire_adopt_context(struct wire *w, struct redisContext *c)
{
    static const struct wire_transport hiredis = {.close = close_context};

    if (c == NULL)
        return false;
    w->transport = &hiredis;
    w->c = c;
    w->fd = c->fd;
    return true;
}

int wire_prepare(struct wire *w, const struct ctl_options *o, const char *address, int usual_port,
                 struct address *ret)
{
    char *full = mem_printf("%s:%d", address, usual_port);
    bool valid = (address_parse(address, ret) == 0 || address_parse(full, ret) == 0) && !ret->is_unix;

    mem_free(full);
    wire_close(w);
    w->timeout_ms = o->timeout_ms != 0 ? o->timeout_ms : ANSWER_MS;
    return valid && ret->host[0] != '\0' ? MIN_OF(w->timeout_ms, (int)CONNECT_MS)
                                         : wire_fail(w, "not HOST:PORT");
}

bool wire_dial(struct wire *w, const struct ctl_options *o, const char *address, int usual_port)
{
    struct address a;
    int ms = wire_prepare(w, o, address, usual_port, &a);
    char *why = NULL;
    redisContext *c;

    if (ms == 0)
        return false;
    c = redisConnectWithTimeout(a.host, a.port, (struct timeval){ms / 1000, ms % 1000 * 1000});
    if (!wire_adopt_context(w, c) || c->err != 0)
        why = mem_strdup(c == NULL ? "out of memory" : c->errstr);
    else if (o->tls)
        why = tunnel_open(o, c->fd, a.host, ms);
    if (why == NULL)
        return true;
    (void)wire_fail(w, why);
    mem_free(why);
    wire_close(w);
    return false;
}
