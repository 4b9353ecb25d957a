/* See admin.h. */
#include "protocols/kafka/admin.h"

#include <stdarg.h>
#include <stdio.h>

#include "base/err.h"
#include "base/mem.h"
#include "cluster/topology/acl/audit.h"
#include "cluster/topology/compare_and_set.h"

struct kafka_admin *kafka_admin_begin(struct kafka_session *s, const struct kafka_request *rq, unsigned count,
                                      kafka_admin_fn *finish)
{
    struct kafka_admin *a = mem_zalloc(sizeof(*a));

    kafka_async_begin(&a->async, s, rq, true);
    a->async.outlasts_login = true;
    a->items = mem_calloc((size_t)count + 1, sizeof(*a->items));
    a->count = count;
    a->open = 1; /* the caller's, given back by kafka_admin_run */
    a->finish = finish;
    for (unsigned i = 0; i < count; i++) {
        a->items[i].all = a;
        a->items[i].partitions = -1;
    }
    return a;
}

struct kafka_admin *kafka_admin_read(struct kafka_session *s, const struct kafka_request *rq,
                                     const char *entries, kafka_admin_fn *finish, struct kin *in,
                                     bool *ret_validate_only)
{
    int64_t n;

    kin_init(in, rq->api->request, rq->version, rq->body);
    *ret_validate_only = kin_bool(in, "ValidateOnly", false);
    kin_init(in, rq->api->request, rq->version, rq->body);
    n = kin_array(in, entries);
    return n > KAFKA_ADMIN_ITEMS_MAX ? NULL : kafka_admin_begin(s, rq, (unsigned)n, finish);
}

static bool settle(struct kafka_admin *a)
{
    if (--a->open != 0)
        return false;
    if (a->async.session != NULL)
        a->finish(a->async.session, &a->async.rq, a);
    kafka_async_end(&a->async);
    for (unsigned i = 0; i < a->count; i++)
        buf_fini(&a->items[i].proposal.command);
    mem_free(a->items);
    mem_free(a->kept);
    mem_free(a);
    return true;
}

static void proposal_done(struct topology_proposal *p)
{
    struct kafka_admin_item *item = CONTAINER_OF(p, struct kafka_admin_item, proposal);
    struct kafka_admin *a = item->all;

    if (p->err == ERR_MISMATCH && a->again != NULL && a->async.session != NULL && ++item->tries < TOPO_GUARD_TRIES) {
        buf_fini(&p->command);
        *p = (struct topology_proposal){0};
        a->again(a->async.session, item);
    } else if (p->err == ERR_MISMATCH && a->again != NULL)
        kafka_admin_fail(item, KAFKA_ERR_REQUEST_TIMED_OUT, "conflict with concurrent changes: try again");
    else if (p->err == ERR_UNSUPPORTED)
        kafka_admin_fail(item, KAFKA_ERR_UNSUPPORTED_VERSION, "this needs a newer version on all nodes of the cluster");
    else if (p->err == ERR_STANDBY)
        kafka_admin_fail(item, kafka_error_of(p->err), "%s", err_text(p->err));
    else if (p->err != 0)
        kafka_admin_fail(item, kafka_error_of(p->err), "%s", kafka_error_text(kafka_error_of(p->err)));
    (void)settle(a);
}

void kafka_admin_propose(struct kafka_admin *a, struct kafka_admin_item *item)
{
    struct kafka_session *s = a->async.session;

    a->open++;
    item->proposed = true;
    item->proposal.worker = a->async.worker;
    item->proposal.done = proposal_done;
    audit_proposal(&item->proposal, kafka_view(s), s->conn, kafka_user(s));
    topology_propose(s->front->options.topology, &item->proposal);
}

void kafka_admin_fail(struct kafka_admin_item *item, int16_t code, const char *fmt, ...)
{
    va_list ap;

    item->code = code;
    va_start(ap, fmt);
    vsnprintf(item->why, sizeof(item->why), fmt, ap);
    va_end(ap);
}

struct slice kafka_admin_read_value(struct kin *in)
{
    struct slice value = kin_string(in, "Value");

    while (value.len > 0 && value.data[0] <= ' ')
        value = slice_of(value.data + 1, value.len - 1);
    while (value.len > 0 && value.data[value.len - 1] <= ' ')
        value.len--;
    return value;
}

bool kafka_admin_refused(struct kafka_admin_item *item, int16_t code)
{
    if (code != 0)
        kafka_admin_fail(item, code, "%s", kafka_error_text(code));
    return code != 0;
}

void kafka_admin_tell(struct kout *o, const struct kafka_admin_item *item)
{
    kout_i16(o, "ErrorCode", item->code);
    kout_str(o, "ErrorMessage", item->why[0] == '\0' ? NULL : item->why);
}

int kafka_admin_run(struct kafka_admin *a)
{
    return settle(a) ? KAFKA_DONE : KAFKA_WAIT;
}
