/* Change data capture: each change of a matching key becomes a record in the outbox of the key's partition,
 * in the batch of the change itself. So it is committed, replicated and lost with that change and never
 * alone, and the outbox's relay carries it once (partition/outbox.h). docs/bridges/cdc.md has the format.
 *
 *   manager.c    follows the topology's captures; a thread for their targets and snapshots
 *   tap.c       which keys a visit of a partition changes, and what they held
 *   record.c    the envelope, and its way into the outbox
 *   image.c     values as JSON
 *   deltas.c     changes of large values, by element
 *   snapshot.c  the keys that were there before
 *   subcommands.c     GOMSG cdc, and the option kv.captures */
#ifndef GM_SERVER_CAPTURE_CAPTURE_H
#define GM_SERVER_CAPTURE_CAPTURE_H

#include "server/common/context.h"

/* When there are topology and partitions, before these are recovered. ERR_INVALID, and says why: the option
 * is wrong. */
int captures_open(struct server *s);
/* The topology may have other captures. In force for every visit that begins afterwards. Any thread. */
void captures_follow(struct server *s);
void captures_start(struct server *s); /* the node is ready */
void captures_stop(struct server *s);  /* while the topology answers */
void captures_free(struct server *s);  /* when no partition is visited any more */

admin_handler admin_cdc_enable, admin_cdc_list, admin_cdc_disable;

#endif
