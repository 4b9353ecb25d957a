/* Reads and frees a DELIVER that a gateway has received (receive_deliveries.c). */
#include "protocols/amqp/remote_private.h"

void remote_delivery_free(struct remote_delivery *d)
{
    struct delivery_bodies *b = d->bodies;

    for (uint32_t i = 0; b != NULL && i < b->loaded; i++)
        queue_copy_unref(b->all[i].copy);
    if (b != NULL)
        body_wait_fini(&b->wait);
    mem_free(b);
    mem_free(d);
}

void remote_delivery_next(struct remote_delivery *d, struct queue_delivery *ret)
{
    struct reader r = reader_of(slice_of(d->payload + d->at, d->len - d->at));

    CHECK(d->left > 0);
    forward_get_delivery(&r, ret);
    d->left--;
    d->at = (size_t)(r.p - d->payload);
    if (ret->shared.size == 0)
        return;
    CHECK(d->bodies->delivered < d->bodies->loaded);
    ret->body = d->bodies->all[d->bodies->delivered].bytes;
    ret->copy = ret->body.len >= QUEUE_SHARED_BY_REFERENCE ? d->bodies->all[d->bodies->delivered].copy : NULL;
    d->bodies->delivered++;
}
