/* The SEARCH request. Its response is the node's part, or ERR_AGAIN or ERR_INVALID with a message.
 *
 *   u8 kind | u8 is alone | u8 dialect | be32 timeout in ms | be64 layout fingerprint | lslice index name |
 *   be64 index id | be32 length of its definition | lslice partitions | lslice arguments | be64 request id
 *
 * A one-way message with only the request id cancels it. If that is lost, the query's timeout ends it. */
#include "base/mem.h"
#include "cluster/bus/shards.h"
#include "cluster/search/private.h"

struct served {
    struct local_query query;
    struct search_task task;
    struct buf partitions;
    struct bus_request *request;
    struct list link; /* in the service's list */
    uint32_t node;
    uint64_t id;
};

bool search_task_parse(struct search_task *t, struct search_error *e)
{
    if (t->request == NULL && t->kind <= SEARCH_TASK_AGGREGATE)
        t->request = search_request_new(t->entry->schema, t->kind == SEARCH_TASK_AGGREGATE, t->dialect,
                                        buf_slice(&t->arguments), e);
    return !search_failed(e);
}

void search_task_fini(struct search_task *t)
{
    search_request_free(t->request);
    catalog_entry_unref(t->entry);
    buf_fini(&t->arguments);
}

uint64_t search_put_request(struct buf *out, const struct local_query *q)
{
    uint64_t id = ++q->service->last_request_id;
    const struct search_task *t = q->task;

    buf_put_u8(out, (uint8_t)t->kind);
    buf_put_u8(out, q->is_alone);
    buf_put_u8(out, (uint8_t)t->dialect);
    buf_put_be32(out, t->timeout_ms);
    buf_put_be64(out, q->fingerprint);
    buf_put_lslice(out, t->entry->definition.name);
    buf_put_be64(out, t->entry->definition.id);
    buf_put_be32(out, (uint32_t)t->entry->definition.arguments.len);
    buf_put_lslice(out, q->partitions);
    buf_put_lslice(out, buf_slice(&t->arguments));
    buf_put_be64(out, id);
    return id;
}

/* On the request's connection, so that it arrives later. */
void search_cancel_request(struct search_service *s, struct leader to, uint64_t id)
{
    struct buf message = {0};

    buf_put_be64(&message, id);
    (void)bus_shard_send(s->o.bus, bus_shard_of(s->o.bus, to.partition), to.node, BUS_SEARCH,
                         buf_slice(&message));
    buf_fini(&message);
}

/* False also if this node has another version of the index. */
static bool read_request(struct served *s, struct slice payload)
{
    struct reader r = reader_of(payload);
    struct search_task *t = &s->task;

    t->kind = reader_u8(&r);
    s->query.is_alone = reader_u8(&r);
    t->dialect = reader_u8(&r);
    t->timeout_ms = reader_be32(&r);
    s->query.fingerprint = reader_be64(&r);
    t->entry = search_service_find(s->query.service, reader_lslice(&r));
    if (t->entry == NULL || reader_be64(&r) != t->entry->definition.id ||
        reader_be32(&r) != t->entry->definition.arguments.len)
        return false;
    buf_put_slice(&s->partitions, reader_lslice(&r));
    buf_put_slice(&t->arguments, reader_lslice(&r));
    s->id = reader_be64(&r);
    s->query.partitions = buf_slice(&s->partitions);
    return !r.bad && t->kind <= SEARCH_TASK_DELETE && t->dialect != 0;
}

static void respond(struct local_query *q)
{
    struct served *s = CONTAINER_OF(q, struct served, query);
    struct search_service *service = q->service;

    mutex_lock(&service->mutex);
    list_remove(&s->link);
    mutex_unlock(&service->mutex);
    bus_reply(service->o.bus, s->request, q->err, buf_slice(&q->out));
    buf_fini(&q->out);
    buf_fini(&s->partitions);
    search_task_fini(&s->task);
    mem_free(s);
    search_query_end(service);
}

static void cancel(struct search_service *service, uint32_t node, struct slice payload)
{
    struct reader r = reader_of(payload);
    uint64_t id = reader_be64(&r);

    mutex_lock(&service->mutex);
    for (struct list *l = service->served.next; l != &service->served; l = l->next) {
        struct served *s = CONTAINER_OF(l, struct served, link);

        if (s->node == node && s->id == id) {
            s->task.is_cancelled = true;
            list_remove(l);
            break;
        }
    }
    mutex_unlock(&service->mutex);
}

void search_serve(void *arg, const struct bus_peer *from, struct bus_request *r, struct slice payload)
{
    struct search_service *service = arg;
    struct served *s;

    if (r == NULL) {
        cancel(service, from->node_id, payload);
        return;
    }
    if (!search_query_begin(service)) {
        bus_reply(service->o.bus, r, ERR_AGAIN, SLICE_LIT(SEARCH_STOPPING));
        return;
    }
    s = mem_alloc(sizeof(*s));
    *s = (struct served){.query = {.service = service, .task = &s->task, .done = respond},
                         .request = r,
                         .node = from->node_id};
    if (read_request(s, payload)) {
        mutex_lock(&service->mutex);
        list_push_back(&service->served, &s->link);
        mutex_unlock(&service->mutex);
        local_query_start(&s->query, worker_current());
        return;
    }
    s->query.err = ERR_AGAIN;
    buf_put_str(&s->query.out, "TRYAGAIN the index is changing");
    respond(&s->query);
}

/* ---- the part of FT.INFO ---- */

#define INFO_SUMS(X)                                                                                         \
    X(partitions)                                                                                            \
    X(stats.documents)                                                                                       \
    X(stats.added)                                                                                           \
    X(stats.postings) X(stats.words) X(stats.key_bytes) X(stats.vector_bytes) X(stats.unlinked_vectors)

void search_put_info(struct buf *out, const struct search_info *info)
{
#define X(member) buf_put_uvarint(out, info->member);
    INFO_SUMS(X)
#undef X
    buf_put_uvarint(out, info->stats.terms);
    buf_put_uvarint(out, info->status.bytes);
    buf_put_uvarint(out, info->status.failures);
    buf_put_uvarint(out, info->status.failure_stamp);
    search_put_value(out, search_number(info->status.scanned));
    buf_put_lslice(out, slice_str(info->status.failure.text));
    buf_put_lslice(out, slice_str(info->status.failed_key));
}

static void read_text(struct reader *r, char *text, size_t size)
{
    struct slice s = reader_lslice(r);

    *slice_copy((uint8_t *)text, slice_of(s.data, MIN_OF(s.len, size - 1))) = '\0';
}

void search_info_add(struct search_info *sum, struct slice part)
{
    struct reader r = reader_of(part);
    struct indexer_status status;
    uint64_t terms;

#define X(member) sum->member += reader_uvarint(&r);
    INFO_SUMS(X)
#undef X
    terms = reader_uvarint(&r);
    sum->stats.terms = MAX_OF(sum->stats.terms, terms);
    status.bytes = reader_uvarint(&r);
    status.failures = reader_uvarint(&r);
    status.failure_stamp = reader_uvarint(&r);
    status.scanned = search_read_value(&r, NULL).number;
    read_text(&r, status.failure.text, sizeof(status.failure.text));
    read_text(&r, status.failed_key, sizeof(status.failed_key));
    indexer_status_add(&sum->status, &status);
}
