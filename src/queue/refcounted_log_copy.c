/* Reference-counted in-memory copies of large log spans and of shared bodies (queue.h). */
#include "base/memory_budget.h"
#include "base/fileio.h"
#include "log/pager.h"
#include "queue/internal.h"

struct queue_copy {
    uint32_t refs;
    struct buf bytes;         /* of a span */
    struct shared_body *body; /* held; NULL for a span */
    bool is_loaded;           /* that body */
};

static struct queue_copy *copy_of_body(struct shared_body *body, bool is_loaded)
{
    struct queue_copy *c = mem_alloc(sizeof(*c));

    *c = (struct queue_copy){.refs = 1, .body = body, .is_loaded = is_loaded};
    shared_body_hold(body);
    return c;
}

int queue_copy_load(struct shared_body *body, bool may_wait, struct queue_copy **ret, struct slice *ret_bytes)
{
    int err = shared_body_load(body, may_wait, ret_bytes);

    if (err == 0)
        *ret = copy_of_body(body, true);
    return err;
}

bool queue_copy_is_body(const struct queue_copy *c, struct body_ref ref)
{
    return c != NULL && c->body != NULL && body_ref_equals(shared_body_ref(c->body), ref);
}

struct queue_copy *queue_copy_new(const struct log_span *span)
{
    struct queue_copy *c;
    struct buf bytes = {0};

    if (span->body != NULL) /* after a failure, the caller loads it again, which reports the error */
        return copy_of_body(span->body, shared_body_load(span->body, true, &(struct slice){0}) == 0);
    if (span->len < QUEUE_LONG || !budget_claim(span->len))
        return NULL;
    buf_reserve(&bytes, span->len);
    /* On failure the caller reads the log directly, which reports the error. */
    if (log_span_copy(span, &bytes) != 0 || (span->data == NULL && !batches_are_sound(buf_slice(&bytes)))) {
        buf_fini(&bytes);
        return NULL;
    }
    c = mem_zalloc(sizeof(*c));
    c->refs = 1;
    c->bytes = bytes;
    return c;
}

void queue_copy_ref(struct queue_copy *c)
{
    c->refs++;
}

void queue_copy_unref(struct queue_copy *c)
{
    if (c == NULL || --c->refs != 0)
        return;
    if (c->is_loaded)
        shared_body_unload(c->body);
    shared_body_release(c->body);
    buf_fini(&c->bytes);
    mem_free(c);
}

/* Comparing batch headers is enough: they contain the checksum and the log offset. */
const uint8_t *queue_copy_of(const struct queue_copy *c, const struct log_span *span)
{
    uint8_t header[BATCH_HEADER_SIZE];

    if (c == NULL || c->bytes.len != span->len)
        return NULL;
    if (span->data != NULL)
        memcpy(header, span->data, sizeof(header));
    else if (file_pread_all(span->fd, header, sizeof(header), log_span_file_pos(span)) != 0)
        return NULL;
    return memcmp(header, c->bytes.data, sizeof(header)) == 0 ? c->bytes.data : NULL;
}
