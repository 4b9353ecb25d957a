/* A page of SCAN from a partition that another node leads (scan_tracker.h, leader_query.h). */
#ifndef GM_RESP_REMOTE_SCAN_H
#define GM_RESP_REMOTE_SCAN_H

#include "protocols/resp/exec.h"

/* A cursor depends on the hash function of the leader's process, so another leader starts again. */
struct remote_cursor {
    uint8_t leader_tag; /* changes with the leader epoch; 0: none */
    uint64_t inner;
};
typedef void remote_key_fn(struct slice key, enum kv_type type, void *arg);

/* On the session's worker. Reads a page and advances the cursor, whose `inner` is 0 at the end. Returns 0,
 * ERR_PARKED, or an error that is worth a retry. */
int remote_scan_page(struct exec *x, uint32_t partition, uint32_t count, struct remote_cursor *at,
                     remote_key_fn *fn, void *arg);
/* The command has been answered, or the session ends. */
void remote_scan_end(struct session *s);

/* The leader's side; on a data worker. */
int remote_scan_serve(struct partition *p, struct reader *request, struct buf *page);

#endif
