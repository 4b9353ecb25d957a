/* Opening for callers that can wait, such as workers and data threads: they touch no file. Under the partition's
 * lock. After ERR_AGAIN, ask again when queue_table_options.opened is called. */
#ifndef GM_QUEUE_OPENING_H
#define GM_QUEUE_OPENING_H

#include "queue/queue.h"

/* As queue_open, but a queue on disk is always opened in the background. With `to_publish` its log is then
 * created as well. */
int queue_open_later(struct queue_table *t, const struct queue_spec *spec, bool to_publish, int64_t now_ms,
                     struct queue **ret);
/* Call before a publish. ERR_AGAIN: the files of its log are being created. */
int queue_prepare_log(struct queue *q);

/* `create` gets the argument of the table's options. It starts log_create, and has `opened` called afterwards.
 * Without it, the first append creates the files. */
void queue_table_set_log_creator(struct queue_table *t, void (*create)(void *arg, struct log *l));

#endif
