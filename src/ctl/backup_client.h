/* The client side of the backup protocol (cluster/backup/protocol.h): fixes a backup point and reads its files.
 * Single-threaded. Errors put their reason in `why`; ERR_ACCESS means that a retry will not help. */
#ifndef GM_CTL_BACKUP_CLIENT_H
#define GM_CTL_BACKUP_CLIENT_H

#include "cluster/backup/manifest.h"
#include "ctl/command_line.h"

struct backup_nodes;

/* Connects to the node in the options, which are borrowed. On failure, prints the reason and returns NULL
 * with the exit code in *ret_code. */
struct backup_nodes *backup_nodes_open(const struct ctl_options *o, int *ret_code);
void backup_nodes_free(struct backup_nodes *n); /* NULL is fine */
/* Releases the previous backup point and fixes a new cluster-wide one. Always call manifest_fini on *ret. */
int backup_nodes_fix_point(struct backup_nodes *n, struct buf *why, struct manifest *ret);
/* How long the last attempt may have paused writes. */
uint64_t backup_nodes_held_us(const struct backup_nodes *n);
/* Reads at most BACKUP_RANGE_MAX bytes of a piece. *ret is valid until the next call. */
int backup_nodes_read(struct backup_nodes *n, const struct backup_log *l, const struct backup_piece *p,
                      uint64_t pos, size_t len, struct buf *why, struct slice *ret);
/* Continues *crc over such a range. */
int backup_nodes_sum(struct backup_nodes *n, const struct backup_log *l, const struct backup_piece *p,
                     uint64_t pos, size_t len, struct buf *why, uint32_t *crc);
/* Asks the node to verify a piece that arrived corrupt, and appends the node and its result to `why`. */
void backup_nodes_check(struct backup_nodes *n, const struct backup_log *l, const struct backup_piece *p,
                        struct buf *why);
/* Call often, so that no node releases the backup point while others are being read. */
void backup_nodes_keepalive(struct backup_nodes *n);

/* Claims the remote records of a backup point, which was fixed at `fixed_us` of clock_boot_us, and fills in
 * m->remote. ERR_AGAIN: another backup point may succeed. */
int backup_nodes_claim(struct backup_nodes *n, struct manifest *m, uint64_t fixed_us, struct buf *why);
/* Ends the claim of a backup that no longer exists. Prints a warning if that fails. */
void backup_release_claim(const struct ctl_options *o, const struct manifest *m);

/* For the metric of the last backup. */
void backup_report_completion(const struct ctl_options *o);

#endif
