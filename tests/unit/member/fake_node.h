/* What a member sees of the rest of its node, moved by hand: the topology is the one of world.h,
 * calls over the bus and rounds to a majority wait here until the test answers them. Stands in for
 * those functions of the bus, the topology's store, the partitions and the workers that
 * cluster/member calls. */
#ifndef GM_TESTS_UNIT_MEMBER_FAKE_NODE_H
#define GM_TESTS_UNIT_MEMBER_FAKE_NODE_H

#include "cluster/member/private.h"
#include "world.h"

enum { CALLS_MAX = 32 };

extern struct surroundings {
    uint32_t self, controller; /* node ids */
    uint32_t connected;        /* the one peer that the bus lists, or 0 */
    uint64_t lease_until_us;   /* as the partitions know it */
    uint64_t quiet_us;         /* how long ago topology_last_contact is */
    struct {
        struct bus_call *call;
        uint32_t to;
        enum bus_type type;
    } calls[CALLS_MAX];
    unsigned call_count;
    struct topology_read *reads[CALLS_MAX];
    unsigned read_count;
    struct {
        struct bus_request *request;
        int err;
        bool granted;
    } replies[CALLS_MAX];
    unsigned reply_count;
    struct topology_proposal *proposals[CALLS_MAX];
    unsigned proposal_count;
} around;

/* A member of a cluster of three, all of them active, on node `self`. */
struct member *surround(uint32_t self, uint32_t controller);
struct member *surround_of(unsigned nodes, uint32_t self, uint32_t controller);
void surround_end(struct member *m);
void fire(struct member *m, struct io_timer *t);

#endif
