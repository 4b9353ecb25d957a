/* What the commands about streams share: ids in arguments, entries in replies. The session's worker. */
#ifndef GM_RESP_STREAMS_STREAMS_H
#define GM_RESP_STREAMS_STREAMS_H

#include "kv/stream.h"
#include "protocols/resp/exec.h"

/* "5-1", or "5" with `seq` in place of what is missing; false: neither. */
bool stream_id_parse(struct slice text, uint64_t seq, struct kv_stream_id *ret);
/* argv[i]; false: an error was written. */
bool stream_arg_id(struct exec *x, uint32_t i, struct kv_stream_id *ret);
/* Those from argv[from] up to argv[to], in memory that the caller frees; NULL: an error was written. */
struct kv_stream_id *stream_arg_ids(struct exec *x, uint32_t from, uint32_t to);
/* argv[i] as the beginning of a range or (`end`) its end: "-", "+", "(5-1", "5". False: an error was written.
 */
bool stream_arg_bound(struct exec *x, uint32_t i, bool end, struct kv_stream_id *ret);

/* KEEPREF, DELREF or ACKED at argv[i] in any case; false for another word. */
bool stream_refs_option(const struct exec *x, uint32_t i, enum kv_refs *ret);

void reply_stream_id(struct reply *r, struct kv_stream_id id);
/* The id and the pairs; null in place of those of an entry that has gone. A kv_stream_fn. */
void reply_stream_entry(struct kv_stream_entry *e, void *reply);
/* The id, the pairs, how long it has been pending and how often it was delivered before. */
void reply_stream_claimed(struct kv_stream_entry *e, void *reply);
/* The id alone. */
void reply_stream_entry_id(struct kv_stream_entry *e, void *reply);

/* "NOGROUP No such key …" with the words behind it. */
void reply_no_group(struct reply *r, struct slice key, struct slice group, const char *more);
/* A consumer was made by a command that named it. */
void stream_notify_consumer(struct resp_front *f, struct kv_ctx *kv, struct slice key, bool made);

#endif
