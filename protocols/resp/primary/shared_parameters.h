/* In primary mode, clients see one server, so what CONFIG SET changes on the primary must survive a failover.
 * The topology stores the parameters that applications depend on, and every node adopts their changes. */
#ifndef GM_RESP_PRIMARY_SHARED_PARAMETERS_H
#define GM_RESP_PRIMARY_SHARED_PARAMETERS_H

#include <stdbool.h>

struct exec;
struct resp_front;

struct shared_parameters *shared_parameters_new(void);
void shared_parameters_free(struct shared_parameters *shared);

/* Call when the configuration was read or reloaded. A value that has changed there replaces the stored one. */
void shared_parameters_note_configured(struct resp_front *f);
/* Call after CONFIG SET has changed this node. True: the reply follows when all nodes have the values, which
 * needs `may_block`. False: the caller replies. */
bool shared_parameters_store(struct exec *x, bool may_block);
/* Applies the stored values that have changed since the last call. Any thread. */
void shared_parameters_adopt(struct resp_front *f);

#endif
