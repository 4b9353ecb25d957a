/* Handles long requests in time slices; see time_slicing.h. */
#include "protocols/kafka/time_slicing.h"

#include "base/clock.h"
#include "base/mem.h"

#define TURN_US 2000
#define CLOCK_EVERY 32 /* steps between clock reads */
#define PIECE_BYTES 262144
#define COPIED_MAX 65536 /* larger buffers are sent without copying */

struct piece {
    struct list node;
    struct buf b;
};

static struct buf *add_piece(struct kafka_turns *t)
{
    struct piece *p = mem_zalloc(sizeof(*p));

    list_push_back(&t->pieces, &p->node);
    return &p->b;
}

static void piece_free(void *arg)
{
    struct piece *p = arg;

    buf_fini(&p->b);
    mem_free(p);
}

static void turns_free(struct kafka_turns *t)
{
    struct list *n;

    while ((n = list_pop_front(&t->pieces)) != NULL)
        piece_free(LIST_ENTRY(n, struct piece, node));
    t->release(t);
}

static void next_turn(struct worker *w, struct mail *m)
{
    struct kafka_turns *t = CONTAINER_OF(m, struct kafka_turns, mail);

    (void)w;
    t->posted = false;
    if (t->session == NULL)
        turns_free(t);
    else
        kafka_async_end(&t->async);
}

void kafka_turns_begin(struct kafka_session *s, const struct kafka_request *rq, struct kafka_turns *t,
                       void (*release)(struct kafka_turns *t))
{
    t->session = s;
    t->body = rq->body.data;
    t->release = release;
    t->mail.deliver = next_turn;
    kin_init(&t->in, rq->api->request, rq->version, rq->body);
    list_init(&t->pieces);
    kafka_frame_begin(&t->reply, rq, add_piece(t));
    s->turns = t;
}

struct kafka_turns *kafka_turns_resume(struct kafka_session *s, const struct kafka_request *rq)
{
    struct kafka_turns *t = s->turns;

    s->turning = false;
    t->moved = rq->body.data - t->body;
    t->in.r.p += t->moved;
    t->in.r.end += t->moved;
    t->body = rq->body.data;
    t->until_us = clock_mono_us() + TURN_US;
    t->steps = 0;
    return t;
}

bool kafka_turn_is_over(struct kafka_turns *t)
{
    if (t->reply.out.b->len >= PIECE_BYTES) {
        t->written += t->reply.out.b->len;
        kout_go_on_in(&t->reply.out, add_piece(t));
    }
    return kafka_response_is_too_long(t->written) ||
           (++t->steps % CLOCK_EVERY == 0 && clock_mono_us() >= t->until_us);
}

int kafka_turns_yield(struct kafka_turns *t)
{
    if (kafka_response_is_too_long(t->written))
        return kafka_refuse_answer(t->session);
    t->session->turning = true;
    kafka_retry_later(t->session, &t->async);
    t->posted = true;
    worker_post(t->session->conn->worker, &t->mail);
    return KAFKA_RETRY;
}

int kafka_turns_end(struct kafka_turns *t)
{
    struct kafka_session *s = t->session;
    size_t size = 0;
    struct list *n;

    kout_end(&t->reply.out);
    kafka_count_error(s->front, t->reply.out.error, t->reply.out.error_count);
    LIST_FOREACH (p, &t->pieces)
        size += LIST_ENTRY(p, struct piece, node)->b.len;
    be32_put(LIST_ENTRY(t->pieces.next, struct piece, node)->b.data, (uint32_t)(size - 4));
    while ((n = list_pop_front(&t->pieces)) != NULL) {
        struct piece *p = LIST_ENTRY(n, struct piece, node);

        if (p->b.len > COPIED_MAX) {
            conn_write_ref(s->conn, p->b.data, p->b.len, piece_free, p);
            continue;
        }
        conn_write(s->conn, p->b.data, p->b.len);
        piece_free(p);
    }
    kafka_turns_drop(s);
    return KAFKA_DONE;
}

void kafka_turns_drop(struct kafka_session *s)
{
    struct kafka_turns *t = s->turns;

    if (t == NULL)
        return;
    s->turns = NULL;
    t->session = NULL;
    if (!t->posted) /* otherwise freed when the mail arrives */
        turns_free(t);
}
