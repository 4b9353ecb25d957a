/* References keep a log's struct alive for background work without keeping the log open. Any thread. */
#ifndef GM_LOG_REF_H
#define GM_LOG_REF_H

struct log;

void log_ref(struct log *l);
void log_unref(struct log *l);

#endif
