#include <criterion/criterion.h>
#include <string.h>

#include "base/err.h"
#include "config/change.h"
#include "config/database_settings.h"

static const struct database_settings *parse(const char *text)
{
    const struct database_settings *all;
    struct buf why = {0};

    cr_assert_eq(database_settings_parse(text, &all, &why), 0, "%.*s", (int)why.len, (char *)why.data);
    return all;
}

Test(database_settings, equal_values_are_one_table)
{
    const struct database_settings *all =
        parse(" 3\tmaxmemory=1024MB\r\n maxmemory_policy=ALLKEYS-LRU user=a,b ;;0 ack=quorum;");

    cr_assert_str_eq(all->text, "3 maxmemory=1GiB maxmemory_policy=allkeys-lru user=a,b; 0 ack=quorum");
    cr_assert_eq(parse(all->text), all);
    cr_assert_null(parse(" ; "));
    cr_assert_eq(all->count, 4);
    cr_assert_eq(database_own_memory(all, 3)->maxmemory, 1 << 30);
    cr_assert_str_eq(database_policy_name(all->of[3].policy), "allkeys-lru");
    cr_assert(database_own_memory(all, 0) == NULL && database_own_memory(all, 4) == NULL);
    cr_assert_eq(database_of_user(all, SLICE_LIT("a,b")), 3);
    cr_assert_eq(database_of_user(all, SLICE_LIT("a")), -1);
}

Test(database_settings, a_mistake_is_named)
{
    static const char *const cases[][2] = {
        {"cache maxmemory=1GiB", "index from 0 to 255"},
        {"256 ack=leader", "index from 0 to 255"},
        {"1", "no settings"},
        {"1 ack=leader; 1 user=a", "database twice"},
        {"1 ack=leader 2 ack=none", "NAME=VALUE"},
        {"1 ack=leader ack=none", "semicolon missing"},
        {"1 policy=allkeys-lru", "maxmemory_policy"},
        {"1 maxmemory=0.5", "rounded"},
        {"1 maxmemory=lots", "must be a size"},
        {"1 ack=always", "must be one of"},
        {"1 maxmemory_policy=allkeys-lru", "no maxmemory"},
        {"1 user=a; 2 user=a", "user twice"},
    };

    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        const struct database_settings *all;
        struct buf why = {0};

        cr_assert_eq(database_settings_parse(cases[i][0], &all, &why), ERR_INVALID, "%s", cases[i][0]);
        buf_put_u8(&why, 0);
        cr_assert_not_null(strstr((char *)why.data, cases[i][1]), "%s: %s", cases[i][0], (char *)why.data);
        buf_fini(&why);
    }
}

Test(database_settings, other_databases_follow_kv_ack)
{
    static const char text[] = "kv:\n  ack: quorum\n  databases: >\n    1 ack=leader;\n    3 ack=synced\n";
    struct buf errors = {0};
    struct config *cfg;

    cr_assert_eq(config_load_text("test", text, strlen(text), 0, NULL, &cfg, &errors), 0);
    cr_assert_eq(config_ack_of(cfg, 1), CONFIG_ACK_LEADER);
    cr_assert_eq(config_ack_of(cfg, 2), CONFIG_ACK_QUORUM);
    cr_assert_eq(config_ack_of(cfg, 200), CONFIG_ACK_QUORUM);
    cr_assert_eq(config_ack_of(cfg, CONFIG_ANY_DATABASE), CONFIG_ACK_SYNCED);
    cr_assert_eq(config_set(cfg, "kv.databases", "", &errors), 0);
    cr_assert_eq(config_ack_of(cfg, CONFIG_ANY_DATABASE), CONFIG_ACK_QUORUM);
    config_free(cfg);
}
