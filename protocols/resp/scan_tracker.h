/* Decides which partitions a SCAN in cluster mode must list although this node no longer leads them.
 *
 * A client scans the masters one after another. It would miss a partition that moves from a node that it has yet
 * to scan to one that it has scanned, or does not know. So the former leader keeps listing the partition. A scan
 * that began after the move would get those keys twice. Nodes therefore tell each other when a client address
 * begins a scan (BUS_SCANS), and a former leader lists the partition only
 *
 *   - for an address that began a scan before the move, and has not completed as many on this node;
 *   - for an address that has been scanning since before the move, because its scans cannot be told apart;
 *   - for all clients shortly after a move amid scans, because the news of a scan may be late.
 *
 * "Before the move" compares indexes of the topology. Any worker, unless noted. */
#ifndef GM_RESP_SCAN_TRACKER_H
#define GM_RESP_SCAN_TRACKER_H

#include "protocols/resp/session.h"

struct scan_tracker *scan_tracker_new(void);
void scan_tracker_free(struct scan_tracker *t);
void scan_tracker_start(struct resp_front *f); /* before the bus starts */
void scan_tracker_tick(struct resp_worker *w); /* ten times a second, on one worker */
void scan_tracker_set_role(struct resp_front *f, uint32_t partition, bool leads); /* any thread */

void scan_tracker_note_page(const struct session *s, bool is_first); /* before it is read */
void scan_tracker_note_end(const struct session *s);
/* The first such partition in [from, to), or `to`. */
uint32_t scan_tracker_next_moved(const struct session *s, uint32_t from, uint32_t to);

#endif
