/* In primary mode, clients see one server, so what CONFIG SET changes on the primary must survive a failover.
 * The topology stores the parameters that applications depend on, and every node adopts their changes. */
#ifndef GM_RESP_PRIMARY_SHARED_PARAMETERS_H
#define GM_RESP_PRIMARY_SHARED_PARAMETERS_H

#include "base/buf.h"

struct config_change;
struct parameter;
struct resp_front;
struct topology;

struct shared_parameters *shared_parameters_new(void);
void shared_parameters_free(struct shared_parameters *shared);

/* Call when the configuration was read, or before a reload applies reloaded->cfg. A value that has changed there
 * replaces the stored one. The options of the others are added to `reloaded`, which is NULL at the start. */
void shared_parameters_note_configured(struct resp_front *f, struct config_change *reloaded);
bool shared_parameters_apply(struct resp_front *f); /* the cluster is in primary mode */
/* Whether a CONFIG SET of this parameter on this node is for all nodes. */
bool shared_parameters_cover(struct resp_front *f, const struct parameter *p);
/* Appends the topology command for `values`, which are lslices of names and valid values, unless there are none. */
void shared_parameters_encode(struct resp_front *f, struct slice values, struct buf *out);
/* Applies the stored values that have changed since the last call, and adds their options to `options`. Any
 * thread, with views in their order. */
void shared_parameters_adopt(struct resp_front *f, const struct topology *v, struct config_change *options);

#endif
