/* Sends the requests of a run (private.h) and repeats them until they are done. */
#include <stdarg.h>
#include <stdio.h>

#include "server/split/private.h"
#include "server/status/node_query.h"

enum { DELAY_MIN_US = 500, DELAY_MAX_US = 20000, WAIT_MAX_US = 10000000 };

bool split_fail(struct split_run *r, const char *format, ...)
{
    va_list ap;

    va_start(ap, format);
    vsnprintf(r->reason, sizeof(r->reason), format, ap);
    va_end(ap);
    return false;
}

bool split_is_current(const struct split_run *r)
{
    struct split_state now = split_state(r->server);

    return now.pending && now.attempt == r->state.attempt &&
           now.of[SOURCE].epoch == r->state.of[SOURCE].epoch &&
           now.of[TARGET].epoch == r->state.of[TARGET].epoch;
}

static bool may_continue(struct split_run *r)
{
    if (service_thread_is_stopping(&r->splits->thread))
        return split_fail(r, "the node is stopping");
    return split_is_current(r) || split_fail(r, "a partition has changed its leader");
}

bool split_wait(struct split_run *r, uint64_t since_us, const char *reason)
{
    uint64_t now_us = clock_mono_us();

    if (now_us > (r->deadline_us != 0 ? r->deadline_us : since_us + WAIT_MAX_US))
        return split_fail(r, "%s", reason);
    (void)service_thread_sleep(
        &r->splits->thread, now_us + MIN_OF(DELAY_MIN_US + (now_us - since_us) / 8, (uint64_t)DELAY_MAX_US));
    return may_continue(r);
}

const struct transfer_codes split_codes = {{[TRANSFER_MORE] = 1,
                                            [TRANSFER_PENDING] = 2,
                                            [TRANSFER_BLOCKED] = 2,
                                            [TRANSFER_RESTART] = 3,
                                            [TRANSFER_REFUSED] = 3}};

enum transfer_status split_send(struct server *s, uint32_t node, const struct split_request *request,
                                struct transfer_response *ret)
{
    struct buf question = {0};

    buf_put_u8(&question, API_QUERY_SPLIT);
    buf_put_u8(&question, (uint8_t)request->op);
    buf_put_u8(&question, (uint8_t)request->side);
    buf_put_be64(&question, request->attempt);
    buf_put_be64(&question, request->run_id);
    buf_put_be32(&question, (uint32_t)request->epoch);
    buf_put_be64(&question, request->number);
    buf_put_lslice(&question, request->data);
    return transfer_send(s, node, &question, &split_codes, ret);
}

static enum transfer_status send_in_run(struct split_run *r, uint32_t node, struct split_request request)
{
    enum transfer_status status;

    if (!may_continue(r))
        return TRANSFER_RESTART;
    request.attempt = r->state.attempt;
    request.run_id = r->id;
    request.epoch = r->state.of[request.side].epoch;
    status = split_send(r->server, node, &request, &r->response);
    if (status == TRANSFER_RESTART)
        (void)split_fail(r, "node %u: %s", node, transfer_reason(&r->response));
    return status;
}

bool split_call_leader(struct split_run *r, struct split_request request)
{
    for (uint64_t since_us = clock_mono_us();;) {
        enum transfer_status status = send_in_run(r, r->state.of[request.side].leader, request);

        if (status == TRANSFER_MORE)
            since_us = clock_mono_us();
        else if (status != TRANSFER_PENDING || !split_wait(r, since_us, transfer_reason(&r->response)))
            return status == TRANSFER_DONE;
    }
}

/* Each round asks the replicas that are in sync by then, so they work in parallel. */
bool split_call_replicas(struct split_run *r, struct split_request request)
{
    for (uint64_t since_us = clock_mono_us();;) {
        struct split_state now = split_state(r->server);
        struct topo_replica_set isr = topo_insync(&now.of[request.side]);
        char reason[SPLIT_REASON_MAX] = "no replica is in sync";
        bool done = isr.count != 0;

        for (unsigned i = 0; i < isr.count; i++) {
            enum transfer_status status = send_in_run(r, isr.nodes[i], request);

            if (status == TRANSFER_RESTART)
                return false;
            if (status != TRANSFER_DONE)
                snprintf(reason, sizeof(reason), "%s", transfer_reason(&r->response));
            done = done && status == TRANSFER_DONE;
        }
        if (done || !split_wait(r, since_us, reason))
            return done;
    }
}
