/* Applies commands to a test's own state machine. `apply` frees the command, and returns its answer. */
#ifndef GM_TESTS_APPLY_COMMAND_H
#define GM_TESTS_APPLY_COMMAND_H

#include <criterion/criterion.h>

#include "cluster/topology/state.h"

static inline int apply(struct topo_state *s, struct buf *command)
{
    struct topo_result answer;

    cr_assert_eq(topo_state_apply(s, buf_slice(command), &answer), 0);
    buf_fini(command);
    return answer.err;
}

static inline void form(struct topo_state *s, uint32_t level)
{
    static const uint8_t id[16] = {1};
    struct buf b = {0};

    topo_cmd_form(&b, id, 2, level, id);
    cr_assert_eq(apply(s, &b), 0);
}

#endif
