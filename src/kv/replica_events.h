/* Keyspace notifications on replicas. Effects do not say which command caused them, so the leader logs the
 * events of commands (KEY_EVENT). A replica adds "new", and "del" for expired and evicted keys, as a Redis
 * replica does. A class is its letter in notify-keyspace-events. Under the partition's lock. */
#ifndef GM_KV_REPLICA_EVENTS_H
#define GM_KV_REPLICA_EVENTS_H

#include "kv/kv.h"

void kv_log_event(const struct kv_ctx *c, struct slice key, char class_letter, const char *event);
/* While it is on, applied effects call kv_options.replicated. */
void kv_set_reports_events(struct kv *kv, bool on);

/* ---- within the engine ---- */
void kv_report_event(struct kv *kv, uint32_t db, struct slice key, char class_letter, struct slice event);
int kv_apply_event(struct kv *kv, const struct effect *e);

#endif
