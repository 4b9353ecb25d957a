/* Compatibility of databases above 15 and of SWAPDB with the data of older releases. */
#include <criterion/criterion.h>

#include "cluster/topology/commands.h"
#include "rig.h"

static void expect(const struct rig *r, const char *command, const char *reply)
{
    rig_say(r, command);
    cr_assert_str_eq(rig_hear(r, 10000), reply);
}

Test(databases, swapdb_keeps_the_order_adopted_from_the_topology)
{
    const uint8_t order[KV_DATABASES_BASE] = {1, 0, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15};
    struct topology_proposal p = {0};
    struct rig r;

    rig_init(&r);
    r.has_users = true;
    rig_start(&r);
    expect(&r, "SET k v\r\n", "+OK\r\n");
    topo_cmd_config_put(&p.command, SLICE_LIT("databases"), slice_of(order, sizeof(order)));
    cr_assert_eq(topology_propose_wait(r.ro.topology, &p), 0);
    resp_front_settings_changed(r.front);
    expect(&r, "EXISTS k\r\n", ":0\r\n");
    expect(&r, "SWAPDB 1 2\r\n", "+OK\r\n");
    expect(&r, "SELECT 2\r\nEXISTS k\r\n", "+OK\r\n:1\r\n");
    rig_stop(&r);
    buf_fini(&p.command);
}

static uint32_t database_read_from(struct slice key)
{
    struct effect e;

    cr_assert_eq(effect_read(&(struct record){.key = key}, &e), 0);
    return e.db;
}

Test(databases, the_internal_database_is_stored_as_16)
{
    const uint8_t internal[] = {EFFECT_KV_FLUSH, 16};
    const uint8_t sixteen[] = {EFFECT_KV_FLUSH, 0x80, 2};

    cr_assert_eq(database_read_from(slice_of(internal, sizeof(internal))), KV_DB_INTERNAL);
    cr_assert_eq(database_read_from(slice_of(sixteen, sizeof(sixteen))), 16);
}
