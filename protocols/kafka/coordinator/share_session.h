/* A share session: the topic partitions (`parts`) that one member fetches from this node, and the current
 * ShareFetch or ShareAcknowledge. A connection has one, which ends with the connection.
 *
 *   1. The request updates the session's partitions (share_requests.c). Input is paused from here on.
 *   2. Its acknowledgements are applied, one partition at a time (share_fetch_ack.c).
 *   3. Each changed partition is polled. Batches are read outside the partition lock; the records
 *      that are still available are then acquired under it.
 *   4. With nothing to return, it waits for an append, a release or a lock expiry, then repeats 3.
 *   5. The response is sent once everything that it changed or depends on is committed.
 *
 * Any step may pause for a partition lock, the disk or the coordinator, and resumes where it stopped.
 * Everything except the atomics is used only on the connection's worker. */
#ifndef GM_KAFKA_COORDINATOR_SHARE_SESSION_H
#define GM_KAFKA_COORDINATOR_SHARE_SESSION_H

#include "protocols/kafka/admin/group_configs.h"
#include "protocols/kafka/coordinator/share.h"
#include "stream/share_state.h"

struct share_part {
    uint8_t uuid[16];
    int32_t index;
    bool wanted;            /* else it is kept for its acknowledgements or its locks */
    bool failing_is_next;   /* see share_next_in_turn */
    uint64_t held_until_ms; /* all the member's locks here expire by this time */
    struct share_work {     /* for one request */
        struct share_session *session;
        struct stream *stream; /* refcounted; NULL: see the codes */
        uint64_t topic_id;
        uint32_t partition; /* that owns it, if the topic is known */
        struct stream_waiter waiter;
        atomic_bool ready;
        uint64_t expiry_ms; /* next lock expiry */
        bool named, has_acks, enrolled, reads_failing;
        int64_t begin; /* start offset for new state; -1: none needed yet */
        uint64_t era;  /* partition epoch and erase count before registration */
        uint32_t first_ack, ack_count;
        int16_t code, ack_code;
        struct buf records, taken; /* for the response: batches, and struct share_run */
    } w;
};

struct share_read { /* of the current partition */
    struct bg_job job;
    bool by_time; /* finds `begin` instead of reading batches */
    int64_t from, time_ms;
    struct log_span span;
    struct buf bytes, aborted; /* struct stream_txn */
    int err;
};

struct share_session {
    struct kafka_session *owner; /* NULL: closed; freed once no mail or job is pending */
    struct buf group;
    /* Added to actor.member, so that a connection that closes late cannot release its successor's locks. */
    uint64_t salt;
    struct share_actor actor;
    int32_t epoch;            /* that the next request must have; 0: no session is open */
    struct share_part *parts; /* owned; by topic and index; they do not move during a request */
    uint32_t count, turn;     /* `turn` rotates the first partition served */
    size_t read_bytes;        /* adapts to actual use, since all data read is copied */
    /* the request */
    struct kafka_async async;
    struct kafka_share_settings settings;
    struct buf acks; /* struct share_ack, which point into the request's copy */
    bool first, closes, fetches, exact;
    int64_t records_left, bytes_left;
    uint64_t until_ms, busy_since_ms;
    uint32_t acked, visited; /* parts */
    unsigned rounds;         /* reads of the current partition */
    bool got, waits, reading, has_read;
    struct share_read read;
    struct kafka_rpcs rpcs;
    struct io_timer timer;
    struct worker *worker;
    struct mail mail;
    atomic_bool posted;
};

/* ---- share_fetch_ack.c ---- */
struct share_session *share_session_new(struct kafka_session *s);
/* Steps 2 to 5. */
void share_session_serve(struct share_session *ss);
/* Ends the session and releases those of the member's locks that need no waiting. */
void share_session_close(struct share_session *ss);

/* ---- share_requests.c ---- */
void share_session_answer(struct share_session *ss);

#endif
