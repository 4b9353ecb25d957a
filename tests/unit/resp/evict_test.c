/* maxmemory-policy, as a client sees it. */
#include <criterion/criterion.h>
#include <string.h>
#include <unistd.h>

#include "base/buf.h"
#include "config/change.h"
#include "config/config.h"
#include "protocols/resp/admin/maxmemory.h"
#include "rig.h"

static void expect(const struct rig *r, const char *line, const char *reply)
{
    rig_say(r, line);
    cr_assert_str_eq(rig_hear(r, 10000), reply, "%s", line);
}

static void wait_for(const struct rig *r, const char *line, const char *reply)
{
    for (int i = 0; i < 1000; i++) {
        rig_say(r, line);
        if (strcmp(rig_hear(r, 10000), reply) == 0)
            return;
        usleep(10000);
    }
    cr_assert_fail("%s", line);
}

static void start(struct rig *r)
{
    struct buf errors = {0};

    rig_init(r);
    cr_assert_eq(config_load(NULL, 0, NULL, &r->ro.config, &errors), 0);
    buf_fini(&errors);
    rig_start(r);
    config_on_change(r->ro.config, maxmemory_apply_options, r->front);
}

static void stop(struct rig *r)
{
    rig_stop(r);
    config_free(r->ro.config);
}

/* A limit that nothing can keep: all that may go does, and then writes are refused. */
Test(evict, what_may_go_goes_before_writes_are_refused)
{
    static const char refused[] = "-OOM command not allowed when used memory > 'maxmemory'.\r\n";
    struct rig r;

    start(&r);
    expect(&r, "SET stays v\r\n", "+OK\r\n");
    expect(&r, "MSET a 1 b 2\r\n", "+OK\r\n");
    expect(&r, "EXPIRE a 1000\r\n", ":1\r\n");
    expect(&r, "CONFIG SET maxmemory 1\r\n", "+OK\r\n");
    expect(&r, "SET c 3\r\n", refused);
    expect(&r, "DBSIZE\r\n", ":3\r\n");
    expect(&r, "CONFIG SET maxmemory-policy volatile-ttl\r\n", "+OK\r\n");
    wait_for(&r, "EXISTS a\r\n", ":0\r\n");
    wait_for(&r, "SET c 3\r\n", refused);
    expect(&r, "EXISTS stays b\r\n", ":2\r\n");
    expect(&r, "CONFIG SET maxmemory-policy allkeys-random\r\n", "+OK\r\n");
    wait_for(&r, "DBSIZE\r\n", ":0\r\n");
    wait_for(&r, "SET c 3\r\n", refused);
    expect(&r, "CONFIG SET maxmemory 0\r\n", "+OK\r\n");
    expect(&r, "SET c 3\r\n", "+OK\r\n");
    usleep(250000); /* the next looks find no reason */
    expect(&r, "GET c\r\n", "$1\r\n3\r\n");
    stop(&r);
}

Test(evict, what_is_known_of_a_keys_use_is_that_of_the_policy)
{
    static const char none[] =
        "-ERR An LFU maxmemory policy is not selected, access frequency not tracked. Please note "
        "that when switching between policies at runtime LRU and LFU data will take some time to adjust.\r\n";
    static const char some[] =
        "-ERR An LFU maxmemory policy is selected, idle time not tracked. Please note that when "
        "switching between policies at runtime LRU and LFU data will take some time to adjust.\r\n";
    struct rig r;

    start(&r);
    expect(&r, "SET k v\r\n", "+OK\r\n");
    expect(&r, "OBJECT FREQ k\r\n", none);
    expect(&r, "CONFIG GET maxmemory-policy\r\n", "*2\r\n$16\r\nmaxmemory-policy\r\n$10\r\nnoeviction\r\n");
    expect(&r, "CONFIG SET maxmemory-policy ALLKEYS-LFU lfu-log-factor 0 lfu-decay-time 0\r\n", "+OK\r\n");
    expect(&r, "CONFIG GET maxmemory-policy\r\n", "*2\r\n$16\r\nmaxmemory-policy\r\n$11\r\nallkeys-lfu\r\n");
    expect(&r, "SET new v\r\n", "+OK\r\n");
    expect(&r, "OBJECT FREQ new\r\n", ":5\r\n");
    expect(&r, "GET new\r\n", "$1\r\nv\r\n");
    expect(&r, "OBJECT FREQ new\r\n", ":6\r\n");
    expect(&r, "OBJECT FREQ none\r\n", "$-1\r\n");
    expect(&r, "OBJECT IDLETIME new\r\n", some);
    expect(&r, "CONFIG SET maxmemory-samples 0\r\n",
           "-ERR CONFIG SET failed (possibly related to argument 'maxmemory-samples') - argument must be "
           "between 1 and 2147483647 inclusive\r\n");
    stop(&r);
}
