/* The latency monitor: https://redis.io/docs/management/optimization/latency-monitor
 *
 * Records commands and expiry sweeps that take at least latency-monitor-threshold: the worst of each second,
 * under Redis' event names. Its one mutex is taken only for such a sample or a LATENCY command. Any
 * thread. */
#ifndef GM_RESP_ADMIN_LATENCY_H
#define GM_RESP_ADMIN_LATENCY_H

#include "protocols/resp/exec.h"

struct latency;

struct latency *latency_new(void);
void latency_free(struct latency *l);
/* Records a command that reached the threshold. */
void latency_record(struct exec *x, uint64_t us);

#endif
