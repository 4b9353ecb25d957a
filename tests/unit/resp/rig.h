/* A RESP front over a partition in a temporary directory, and a client that speaks to it in
 * lines. */
#ifndef GM_TESTS_UNIT_RESP_RIG_H
#define GM_TESTS_UNIT_RESP_RIG_H

#include "log/log.h"
#include "partition/partition.h"
#include "protocols/resp/resp.h"

struct rig {
    char dir[32];
    struct log_store_options lo;
    struct partitions_options po;
    struct resp_options ro; /* change these two, then rig_start */
    bool has_users;         /* a topology of its own keeps them */
    unsigned worker_count;  /* 1 */
    unsigned worker;        /* that serves the next connection */
    struct resp_front *front;
    int fd, theirs;
};

void rig_init(struct rig *r);
void rig_start(struct rig *r);
/* Another client: of a copy of `r`, which lasts as long and is closed by its `fd`. */
void rig_connect(struct rig *r);
void rig_stop(struct rig *r);
void rig_say(const struct rig *r, const char *line);
/* Sends bytes that may exceed the socket's buffer. */
void rig_send(const struct rig *r, struct slice bytes);
/* What came within so many milliseconds; "": nothing. Static. */
const char *rig_hear(const struct rig *r, int ms);

#endif
