/* Helpers for the stream commands: parse ids in arguments and write entries in replies. Runs on the session's
 * worker. */
#ifndef GM_RESP_STREAMS_STREAM_ARGS_REPLIES_H
#define GM_RESP_STREAMS_STREAM_ARGS_REPLIES_H

#include "kv/stream.h"
#include "protocols/resp/exec.h"

/* Parses "5-1", or "5" with `seq` as the sequence number. */
bool stream_id_parse(struct slice text, uint64_t seq, struct kv_stream_id *ret);
/* Parses argv[i]. Returns false after writing an error. */
bool stream_arg_id(struct exec *x, uint32_t i, struct kv_stream_id *ret);
/* Parses argv[from] to argv[to - 1] into an array that the caller frees. Returns NULL after writing an
 * error. */
struct kv_stream_id *stream_arg_ids(struct exec *x, uint32_t from, uint32_t to);
/* argv[i] as the beginning of a range or (`end`) its end: "-", "+", "(5-1", "5". False: an error was written.
 */
bool stream_arg_bound(struct exec *x, uint32_t i, bool end, struct kv_stream_id *ret);

/* Parses KEEPREF, DELREF or ACKED at argv[i], ignoring case. Returns false for anything else. */
bool stream_refs_option(const struct exec *x, uint32_t i, enum kv_refs *ret);

void reply_stream_id(struct reply *r, struct kv_stream_id id);
/* Writes the id and the fields, or null for the fields of a deleted entry. A kv_stream_fn. */
void reply_stream_entry(struct kv_stream_entry *e, void *reply);
/* Writes the id, the fields, the idle time and the previous delivery count. */
void reply_stream_claimed(struct kv_stream_entry *e, void *reply);
/* The id alone. */
void reply_stream_entry_id(struct kv_stream_entry *e, void *reply);

/* Writes "NOGROUP No such key …" followed by `more`. */
void reply_no_group(struct reply *r, struct slice key, struct slice group, const char *more);
/* Publishes the keyspace event for a new consumer if `made` is true. */
void stream_notify_consumer(struct resp_front *f, struct kv_ctx *kv, struct slice key, bool made);

enum { STREAM_DEFER_COUNT_MIN = 1024 };
/* As slow_command_defers, for reading up to `count` entries of a range. */
bool stream_defers_range(struct exec *x, struct slice key, struct kv_stream_id from, struct kv_stream_id to,
                         uint64_t count);

#endif
