/* Derives the partitions' snapshot thresholds from kv.snapshot_log_bytes and kv.snapshot_keep_bytes. */
#ifndef GM_SERVER_SNAPSHOT_THRESHOLDS_H
#define GM_SERVER_SNAPSHOT_THRESHOLDS_H

struct server;

/* Call when the options or the topology have changed. Any thread. */
void server_set_snapshot_sizes(struct server *s);

#endif
