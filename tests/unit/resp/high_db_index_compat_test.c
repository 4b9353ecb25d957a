/* Compatibility of databases above 15 and of SWAPDB with older builds and their data. */
#include <criterion/criterion.h>

#include "base/features.h"
#include "config/config.h"
#include "rig.h"

static void expect(const struct rig *r, const char *command, const char *reply)
{
    rig_say(r, command);
    cr_assert_str_eq(rig_hear(r, 10000), reply);
}

Test(databases, the_feature_level_limits_the_option)
{
    static const char refused[] = "-ERR DB index is out of range\r\n";
    struct buf errors = {0};
    struct rig r;

    rig_init(&r);
    r.lo.level = DATABASES_LEVEL - 1;
    cr_assert_eq(config_load(NULL, 0, NULL, &r.ro.config, &errors), 0);
    cr_assert_eq(config_set(r.ro.config, "resp.databases", "256", &errors), 0);
    rig_start(&r);
    expect(&r, "CONFIG GET databases\r\n", "*2\r\n$9\r\ndatabases\r\n$2\r\n16\r\n");
    expect(&r, "SELECT 15\r\n", "+OK\r\n");
    expect(&r, "SELECT 16\r\n", refused);
    expect(&r, "MOVE k 16\r\n", refused);
    expect(&r, "COPY k c DB 16\r\n", refused);
    expect(&r, "SWAPDB 0 16\r\n", refused);
    log_store_set_level(r.po.store, DATABASES_LEVEL);
    expect(&r, "SELECT 255\r\n", "+OK\r\n");
    rig_stop(&r);
    config_free(r.ro.config);
    buf_fini(&errors);
}

Test(databases, swapdb_is_logged_only_from_its_level_and_keeps_the_earlier_order)
{
    struct log *log;
    struct rig r;
    int64_t end;

    rig_init(&r);
    r.has_users = true;
    r.lo.level = effect_kind_since(EFFECT_KV_SWAP) - 1;
    rig_start(&r);
    expect(&r, "SET k v\r\n", "+OK\r\n");
    log = partition_main_log(
        partitions_get(r.ro.partitions, partitions_index_of_key(r.ro.partitions, SLICE_LIT("k"))));
    end = log_end(log);
    expect(&r, "MULTI\r\nSWAPDB 0 1\r\nEXISTS k\r\n", "+OK\r\n+QUEUED\r\n+QUEUED\r\n");
    expect(&r, "EXEC\r\n", "*2\r\n+OK\r\n:0\r\n");
    cr_assert_eq(log_end(log), end);
    cr_assert_eq(log_durable(log), end, "the order is durable, so the writes before it must be");
    log_store_set_level(r.po.store, effect_kind_since(EFFECT_KV_SWAP));
    expect(&r, "SWAPDB 1 2\r\n", "+OK\r\n");
    cr_assert_eq(log_end(log), end + 1);
    expect(&r, "SELECT 2\r\nEXISTS k\r\n", "+OK\r\n:1\r\n");
    rig_stop(&r);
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
