/* Deleting a copy that other nodes have. Background threads; nobody appends meanwhile. */
#ifndef GM_LOG_DISCARD_H
#define GM_LOG_DISCARD_H

#include "log/log.h"

/* As log_begin_anew of a whole log, but its directory is deleted. */
int log_discard(struct log *l);
/* The same for another directory of the data directory, named relative to it. */
void log_store_discard(struct log_store *s, const char *dir);

#endif
