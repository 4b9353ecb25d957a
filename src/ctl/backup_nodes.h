/* A backup's side of the talk with the nodes (cluster/backup/steps.h): taking a cut, and reading its files.
 * One thread. An error comes with its reason in `why`; ERR_ACCESS says that no other try will help. */
#ifndef GM_CTL_BACKUP_NODES_H
#define GM_CTL_BACKUP_NODES_H

#include "cluster/backup/manifest.h"
#include "ctl/command_line.h"

struct backup_nodes;

/* Reaches the node that the options name, which are borrowed. NULL: it was said why, and *ret_code is the
 * exit code. */
struct backup_nodes *backup_nodes_open(const struct ctl_options *o, int *ret_code);
void backup_nodes_free(struct backup_nodes *n); /* NULL is fine */
/* Gives up the cut before, and takes one of the whole cluster. *ret is to be finished either way. */
int backup_nodes_cut(struct backup_nodes *n, struct buf *why, struct manifest *ret);
/* How long the last try may have held partitions still. */
uint64_t backup_nodes_held_us(const struct backup_nodes *n);
/* A range of a piece of the cut, of BACKUP_RANGE_MAX at most; *ret is borrowed until the next call. */
int backup_nodes_read(struct backup_nodes *n, const struct backup_log *l, const struct backup_piece *p,
                      uint64_t pos, size_t len, struct buf *why, struct slice *ret);
/* Continues *crc over such a range. */
int backup_nodes_sum(struct backup_nodes *n, const struct backup_log *l, const struct backup_piece *p,
                     uint64_t pos, size_t len, struct buf *why, uint32_t *crc);
/* Has the node look at a piece that came damaged, and adds the node and its finding to `why`. */
void backup_nodes_check(struct backup_nodes *n, const struct backup_log *l, const struct backup_piece *p,
                        struct buf *why);
/* To be called often, so that no node gives the cut up while others are read. */
void backup_nodes_keep(struct backup_nodes *n);

#endif
