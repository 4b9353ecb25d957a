#include "protocols/resp/push_budget.h"

#include "base/mem.h"
#include "protocols/resp/session.h"

enum { FLUSH_MIN = 256 << 10 };

void push_shared(struct session *s, struct slice head, struct slice body, void (*release)(void *arg),
                 void *arg)
{
    /* An output buffer between two shared bodies would take kilobytes for these few bytes. */
    void *copy = mem_alloc(head.len);

    memcpy(copy, head.data, head.len);
    conn_write_ref(s->c, copy, head.len, mem_free, copy);
    conn_write_ref(s->c, body.data, body.len, release, arg);
    /* The output limit exempts a large message only once the connection has begun to send it. */
    if (body.len >= FLUSH_MIN)
        conn_flush(s->c);
}
