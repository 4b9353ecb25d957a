/* What the files of keys that are topics share. */
#ifndef GM_RESP_STREAMS_TOPIC_KEY_PRIVATE_H
#define GM_RESP_STREAMS_TOPIC_KEY_PRIVATE_H

#include "cluster/topology/acl/access.h"
#include "protocols/resp/blocked.h"
#include "protocols/resp/streams/topic_key.h"
#include "stream/entries.h"

/* A topic that a session has used lately. */
struct topic_use {
    struct list node;
    struct topic_keys *all;
    uint64_t topic_id;
    struct entries entries;
    int64_t wrote; /* the log's end behind its last XADD */
    /* of the command, until topic_key_done */
    struct stream *stream; /* counted; NULL: it needs no log */
    bool bounded;          /* lent.start and lent.end stay while it reads, or it would never catch up */
    int failed;            /* in the background */
    struct stream_waiter waiter;
    uint64_t group; /* not 0: `entries` go back to the worker, for this group's next consumer */
    /* of one run of it */
    const struct topo_topic *topic; /* borrowed from the view; NULL: not of this run */
    struct kv_lent lent;
    bool lends, wished;
};

struct topic_multi {
    struct buf key; /* the topic to which the transaction's first command adds; empty: none */
    /* of its EXEC */
    uint32_t left; /* XADDs that are not in the batch yet */
    struct kv_stream_trim trim;
    bool began, appended;
};

struct topic_keys {
    struct session *s; /* NULL: it has gone, and this waits for its job or mail */
    struct worker *worker;
    struct list uses;             /* owned, the latest first */
    bool running;                 /* a command is under way, perhaps parked */
    bool recent;                  /* one was since the last tick */
    uint32_t topics, others;      /* keys of the run */
    struct access_rights *rights; /* owned: of this user, as of this index */
    char *user;
    uint64_t rights_index;
    struct topic_job *job; /* owned; NULL mostly */
    /* topic_key_add.c */
    const struct request *behind; /* borrowed during one command */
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
struct topic_keys *topic_keys_of(struct session *s); /* made when it has none */
/* All that precedes the handler. False: an error was written, or the command is parked. */
bool topic_key_try(struct exec *x, bool *ret_has_topics);
struct topic_use *topic_use_of(const struct exec *x, struct slice key); /* NULL: an ordinary key */
/* "ERR `what` is not supported: …"; returns false. */
bool topic_key_refuse(struct exec *x, struct slice key, const char *what);
/* False: an error was written. */
bool topic_key_permits(struct exec *x, const struct topo_topic *t, uint32_t operation);
/* Answers an error of the log, or parks the command when it will pass; returns false. */
bool topic_key_fail(struct exec *x, int err);
void topic_keys_release(
    struct topic_keys *all); /* of a session that has gone: frees it if nothing is under way */

/* ---- topic_key_multi.c ---- */
/* The first command of a transaction adds to this topic, or (empty) to none. */
void topic_multi_begin(struct session *s, struct slice key);
bool topic_multi_is_queued(const struct session *s);
/* These two while it is. True: an error was written. */
bool topic_multi_refuse_other(struct exec *x);
void topic_multi_exec(struct exec *x); /* in place of the handler */

/* ---- topic_key_read.c ---- */
/* Both as topic_key_for_range. */
bool topic_use_open(struct exec *x, struct topic_use *u);
bool topic_use_wish(struct exec *x, struct topic_use *u, const struct entries_wish *w);
void topic_use_drop_window(struct topic_use *u);
/* The command is over: what was read ahead is kept where the next one will look. */
void topic_use_keep_window(struct resp_worker *w, struct topic_use *u);

#endif
