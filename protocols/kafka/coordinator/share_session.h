/* A share session: the topic partitions that one member fetches from this node, and the ShareFetch
 * or ShareAcknowledge that is being served. A connection has one, and it ends with the connection.
 *
 *   1. The request changes the session's parts (share_requests.c). Input is paused from here on.
 *   2. Its acknowledgements are applied, part by part (share_serve.c).
 *   3. Each part that has news is looked at. Batches are read outside the partition's lock; under
 *      it, those of their records are acquired that are still available.
 *   4. With nothing to tell it waits for an append, a release or the end of a lock: back to 3.
 *   5. The answer leaves when all that it changed or relies on is committed.
 *
 * Any step may pause for a partition's lock, the disk or the coordinator, and goes on where it was.
 * All on the connection's worker, but for what is atomic. */
#ifndef GM_KAFKA_COORDINATOR_SHARE_SESSION_H
#define GM_KAFKA_COORDINATOR_SHARE_SESSION_H

#include "protocols/kafka/admin/group_configs.h"
#include "protocols/kafka/coordinator/share.h"
#include "stream/share_state.h"

struct share_part {
    uint8_t uuid[16];
    int32_t index;
    bool wanted;            /* else it is kept for its acknowledgements or its locks */
    uint64_t held_until_ms; /* the member has no lock here behind this time */
    struct share_work {     /* for one request */
        struct share_session *session;
        struct stream *stream; /* counted; NULL: see the codes */
        uint64_t topic_id;
        uint32_t partition; /* that owns it, if the topic is known */
        struct stream_waiter waiter;
        atomic_bool news;
        uint64_t look_ms; /* a lock ends then */
        bool named, has_acks, enrolled;
        int64_t begin; /* where new state would; -1: none is needed so far */
        uint64_t era;  /* the partition's epoch and erasures before the enrolment */
        uint32_t first_ack, ack_count;
        int16_t code, ack_code;
        struct buf records, taken; /* the answer: batches, and struct share_run */
    } w;
};

struct share_read { /* of the part in hand */
    struct bg_job job;
    bool by_time; /* not batches, but the part's `begin` */
    int64_t from, time_ms;
    struct log_span span;
    struct buf bytes, aborted; /* struct stream_txn */
    int err;
};

struct share_session {
    struct kafka_session *owner; /* NULL: gone; freed when no mail or job is under way */
    struct buf group;
    /* In actor.member: a connection that ends late must not release the next one's locks. */
    uint64_t salt;
    struct share_actor actor;
    int32_t epoch;            /* that the next request must have; 0: no session is open */
    struct share_part *parts; /* owned; by topic and index; they do not move during a request */
    uint32_t count, turn;     /* requests begin at one part after the other */
    size_t read_bytes;        /* follows what requests take, since all that is read is copied */
    /* the request */
    struct kafka_async async;
    struct kafka_share_settings settings;
    struct buf acks; /* struct share_ack, which point into the request's copy */
    bool first, closes, fetches, exact;
    int64_t records_left, bytes_left;
    uint64_t until_ms, busy_since_ms;
    uint32_t acked, visited; /* parts */
    unsigned rounds;         /* reads of the part in hand */
    bool got, waits, reading, has_read;
    struct share_read read;
    struct kafka_rpcs rpcs;
    struct io_timer timer;
    struct worker *worker;
    struct mail mail;
    atomic_bool posted;
};

/* ---- share_serve.c ---- */
struct share_session *share_session_new(struct kafka_session *s);
/* Steps 2 to 5. */
void share_session_serve(struct share_session *ss);
/* Ends the session; the member's locks are released as far as that needs no waiting. */
void share_session_close(struct share_session *ss);

/* ---- share_requests.c ---- */
void share_session_answer(struct share_session *ss);

#endif
