/* State and functions shared by the files for topic-backed streams. */
#ifndef GM_RESP_STREAMS_TOPIC_KEY_PRIVATE_H
#define GM_RESP_STREAMS_TOPIC_KEY_PRIVATE_H

#include "cluster/topology/acl/access.h"
#include "protocols/resp/blocked.h"
#include "protocols/resp/streams/topic_key.h"
#include "stream/redis_entries.h"

/* A topic that a session has used lately. */
struct topic_use {
    struct list node;
    struct topic_keys *all;
    uint64_t topic_id;
    struct entries entries;
    int64_t wrote; /* the log's end after the session's last XADD */
    /* per command, until topic_key_done */
    struct stream *stream; /* reference; NULL if no log is needed */
    bool bounded;          /* lent.start and lent.end are fixed, or a read would never catch up */
    int failed;            /* the background job's error */
    struct stream_waiter waiter;
    uint64_t group; /* if not 0, the worker caches `entries` for this group's next consumer */
    /* per run of the command */
    const struct topo_topic *topic; /* borrowed from the view; NULL if unused in this run */
    struct kv_lent lent;
    bool attached, requested;
};

struct topic_multi {
    struct buf key; /* the topic to which the transaction's first command adds; empty: none */
    /* during EXEC */
    uint32_t left; /* XADDs that are not in the batch yet */
    struct kv_stream_trim trim;
    bool began, appended;
};

struct topic_keys {
    struct session *s; /* NULL once closed, while a job or mail is pending */
    struct worker *worker;
    struct list uses;        /* owned, the latest first */
    bool running;            /* a command is under way, perhaps parked */
    bool recent;             /* a command ran since the last tick */
    uint32_t topics, others; /* key counts of this run */
    struct topic_job *job;   /* owned; usually NULL */
    /* topic_key_add.c */
    const struct request *pipelined; /* borrowed during one command */
    uint32_t offered, taken;
    struct batch_builder batch;
    struct topic_multi multi;
    /* topic_key_wait.c */
    struct buf ids;    /* struct kv_stream_id */
    uint64_t until_ms; /* 0: it has not waited yet */
    enum { TOPIC_WAIT_ON, TOPIC_WAIT_WOKEN, TOPIC_WAIT_OVER, TOPIC_WAIT_INTERRUPTED } wait;
    struct blocked_condition condition;
    struct io_timer timer;
    struct mail mail;
    bool mailed; /* atomic */
};

/* ---- topic_key.c ---- */
struct topic_keys *topic_keys_of(struct session *s); /* created on first use */
/* Runs all steps before the handler. Returns false if an error was written or the command is parked. */
bool topic_key_try(struct exec *x, bool *ret_has_topics);
struct topic_use *topic_use_of(const struct exec *x, struct slice key); /* NULL: an ordinary key */
/* "ERR `what` is not supported: …"; returns false. */
bool topic_key_refuse(struct exec *x, struct slice key, const char *what);
/* False: an error was written. */
bool topic_key_permits(struct exec *x, const struct topo_topic *t, uint32_t operation);
/* Replies with a log error, or parks the command if the error is transient. Returns false. */
bool topic_key_fail(struct exec *x, int err);
void topic_keys_release(struct topic_keys *all); /* after close: frees it unless work is pending */

/* ---- topic_key_multi.c ---- */
/* Records the topic that a transaction's first command appends to; empty for none. */
void topic_multi_begin(struct session *s, struct slice key);
bool topic_multi_is_queued(const struct session *s);
/* The next two require topic_multi_is_queued. True: an error was written. */
bool topic_multi_refuse_other(struct exec *x);
void topic_multi_exec(struct exec *x); /* in place of the handler */

/* ---- topic_key_read.c ---- */
/* Both return the same as topic_key_for_range. */
bool topic_use_open(struct exec *x, struct topic_use *u);
bool topic_use_fetch(struct exec *x, struct topic_use *u, const struct entries_query *w);
void topic_use_drop_window(struct topic_use *u);
/* After a command, caches its read-ahead for the next one. */
void topic_use_keep_window(struct resp_worker *w, struct topic_use *u);

#endif
