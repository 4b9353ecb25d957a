/* The latency monitor: https://redis.io/docs/management/optimization/latency-monitor
 *
 * Commands and sweeps of expired keys that took latency-monitor-threshold or longer, the worst of each second,
 * under the names Redis has for them. One mutex, taken when one was that slow or somebody asks. Any thread. */
#ifndef GM_RESP_ADMIN_LATENCY_H
#define GM_RESP_ADMIN_LATENCY_H

#include "protocols/resp/exec.h"

struct latency;

struct latency *latency_new(void);
void latency_free(struct latency *l);
/* The command is one that is noted when it took so long. */
void latency_note(struct exec *x, uint64_t us);

#endif
