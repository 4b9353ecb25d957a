/* Deletes the local replica of a log that other nodes hold. Background threads; no concurrent appends. */
#ifndef GM_LOG_DELETE_REPLICA_H
#define GM_LOG_DELETE_REPLICA_H

#include "log/log.h"

/* Like log_begin_anew for a whole log, but deletes its directory. */
int log_discard(struct log *l);
/* The same for another directory of the data directory, named relative to it. */
void log_store_discard(struct log_store *s, const char *dir);

#endif
