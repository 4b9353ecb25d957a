/* Runs at the end of each event loop iteration: handles pending exceptions, delivers ready messages and sends
 * the batches for other nodes. */
#include "protocols/amqp/deliver.h"
#include "protocols/amqp/channel_close.h"
#include "protocols/amqp/methods.h"
#include "protocols/amqp/remote.h"
#include "protocols/amqp/exchanges/trace.h"

static void hook_run(struct worker *w, struct worker_hook *h)
{
    struct amqp_worker *aw = CONTAINER_OF(h, struct amqp_worker, hook);

    (void)w;
    while (!list_empty(&aw->failing))
        amqp_failures_flush(LIST_ENTRY(aw->failing.next, struct amqp_session, failing));
    amqp_deliver_turn(aw);
    if (aw->tracer != NULL)
        amqp_trace_send(aw);
    if (aw->remotes != NULL)
        amqp_remote_turn(aw);
}

void amqp_worker_init(struct amqp_worker *aw, struct amqp_front *f, struct worker *w)
{
    aw->front = f;
    aw->worker = w;
    aw->hook.run = hook_run;
    list_init(&aw->failing);
    list_init(&aw->tellings);
    amqp_deliver_init(aw);
}
