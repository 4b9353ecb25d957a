/* PUBLISH beside nodes that do not keep up: the client waits before messages are lost, not for
 * ever, and not within a transaction. The other nodes are two functions of this test. */
#include <criterion/criterion.h>
#include <stdatomic.h>

#include "base/err.h"
#include "rig.h"

static _Atomic bool is_crowded;
static _Atomic int casts, refuse_with;

static int cast(void *arg, struct slice message)
{
    (void)arg, (void)message;
    if (refuse_with == 0)
        casts++;
    return refuse_with;
}

static bool crowded(void *arg)
{
    (void)arg;
    return is_crowded;
}

Test(publish, a_client_waits_for_nodes_that_do_not_keep_up)
{
    struct rig r;

    rig_init(&r);
    r.ro.cast = cast;
    r.ro.crowded = crowded;
    rig_start(&r);

    rig_say(&r, "PUBLISH news 1\r\n");
    cr_assert_str_eq(rig_hear(&r, 10000), ":0\r\n");
    is_crowded = true;
    rig_say(&r, "PUBLISH news 2\r\n");
    cr_assert_str_eq(rig_hear(&r, 200), "");
    cr_assert_eq(casts, 1);
    is_crowded = false;
    cr_assert_str_eq(rig_hear(&r, 10000), ":0\r\n");
    cr_assert_eq(casts, 2);
    is_crowded = true; /* and stays so */
    rig_say(&r, "PUBLISH news 3\r\n");
    cr_assert_str_eq(rig_hear(&r, 10000), ":0\r\n");
    rig_say(&r, "MULTI\r\n");
    cr_assert_str_eq(rig_hear(&r, 10000), "+OK\r\n");
    rig_say(&r, "PUBLISH news 4\r\n");
    cr_assert_str_eq(rig_hear(&r, 10000), "+QUEUED\r\n");
    rig_say(&r, "EXEC\r\n");
    cr_assert_str_eq(rig_hear(&r, 10000), "*1\r\n:0\r\n");
    cr_assert_eq(casts, 4);
    is_crowded = false;
    refuse_with = ERR_TOO_LARGE;
    rig_say(&r, "PUBLISH news 5\r\n");
    cr_assert_str_eq(rig_hear(&r, 10000),
                     "-ERR string exceeds maximum allowed size (proto-max-bulk-len)\r\n");

    rig_stop(&r);
}
