/* Reports how much of a connection's output has left the process, for a protocol that must know which replies
 * a client may have received. A position is a byte's number in the connection's output.
 *
 * Bytes count as sent once the socket has accepted them. A peer that has ended its side may either wait for
 * its replies or be gone, so from then on they count as sent only when its TCP stack acknowledges them. Such a
 * connection stays open for a moment to learn that.
 *
 * On the connection's worker. */
#ifndef GM_IO_WRITE_PROGRESS_H
#define GM_IO_WRITE_PROGRESS_H

#include "io/conn.h"

struct write_progress {
    uint64_t sent;      /* the bytes before this position were sent */
    uint64_t attempted; /* the bytes from here on were not; it falls again after a short write */
    /* Called directly before and after each write. It may end the watch, but must not write output. */
    void (*changed)(struct write_progress *p);
};

/* Starts the reports, or with NULL ends them. `p` is borrowed until then. */
void conn_watch_writes(struct conn *c, struct write_progress *p);
/* The position after the last byte that was appended. */
uint64_t conn_output_end(const struct conn *c);
/* From conn_ops.closed: makes the final report. */
void conn_report_last_write(struct conn *c);

#endif
