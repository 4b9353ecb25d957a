/* The workload of ../shuffle.h on one partition, under its lock. */
#ifndef GM_TESTS_SIM_KV_RENAME_MOVE_WORKLOAD_H
#define GM_TESTS_SIM_KV_RENAME_MOVE_WORKLOAD_H

#include "kv/kv.h"

void kv_shuffle_step(struct kv_ctx *c);
/* Whether the list has the name and order that its step count demands. */
bool kv_shuffle_is_consistent(struct kv_ctx *c);

#endif
