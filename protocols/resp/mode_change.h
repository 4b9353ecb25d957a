/* The Redis front end's part in a change of the key layout. Call while keys are frozen, not on a worker. */
#ifndef GM_RESP_MODE_CHANGE_H
#define GM_RESP_MODE_CHANGE_H

struct resp_front;

/* Disconnects clients and replicas, whose slot maps, databases and watched keys belong to the old mode. */
void resp_front_leave_mode(struct resp_front *f);
/* Recomputes the role and the memory usage, so that deleted copies cause no eviction. */
void resp_front_enter_mode(struct resp_front *f);

#endif
