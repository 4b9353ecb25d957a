/* Topics and queues in a simulated cluster: a test writes their logs in place of the engines. */
#ifndef GM_TESTS_UNIT_REPLICATE_DATA_H
#define GM_TESTS_UNIT_REPLICATE_DATA_H

#include "sim.h"

#define LONG (24u << 20) /* of a batch that is too long for an answer */

extern struct sim s; /* each test is a process of its own */

void create_topic(const char *name, uint32_t partitions, const char *min_insync);
void delete_topic(const char *name);
uint64_t topic_id(const char *name);
uint32_t partition_of(const char *name, uint32_t index);
bool exists(uint32_t node, const char *name, uint32_t index);
struct log *open_topic(uint32_t node, const char *name, uint32_t index);
void append(struct log *l, int n, size_t size);
void append_batch(struct log *l, int count, size_t size);
bool same_ends(const char *name, uint32_t index, uint32_t leader, int64_t end);

uint64_t declare_queue(const char *name);
struct log *open_queue(uint32_t node, uint64_t id);
void write_checkpoint(uint32_t node, uint64_t id, int64_t end);
bool queue_is(uint32_t node, uint64_t id, int64_t start, int64_t end, int64_t covered);

#endif
