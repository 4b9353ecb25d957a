/* References keep a log's struct alive for background work without keeping the log open. Any thread. */
#ifndef GM_LOG_REF_H
#define GM_LOG_REF_H

#include <stdint.h>

struct log;
struct log_store;

void log_ref(struct log *l);
void log_unref(struct log *l);

/* As log_open, but NULL unless the store has this log: it never recreates a deleted one. */
struct log *log_open_existing(struct log_store *s, const char *dir, uint64_t log_id);

#endif
