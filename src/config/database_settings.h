/* kv.databases: settings of single Redis databases, written as "INDEX NAME=VALUE ...; INDEX ...".
 *
 * The option can change while running, and every command may read it. So each distinct value is parsed once
 * into a table that is never changed or freed, and the option's field holds the table's address. Any thread. */
#ifndef GM_CONFIG_DATABASE_SETTINGS_H
#define GM_CONFIG_DATABASE_SETTINGS_H

#include "config/config.h"

enum { CONFIG_DATABASES = 256, CONFIG_ANY_DATABASE = CONFIG_DATABASES, CONFIG_DATABASES_TEXT_MAX = 4000 };

struct database_setting {
    bool has_own_memory; /* kv.maxmemory and kv.maxmemory_policy do not apply to it */
    uint8_t policy;      /* an index into the words of kv.maxmemory_policy */
    uint8_t ack;         /* enum config_kv_ack; CONFIG_ACK_AUTO: kv.ack */
    uint64_t maxmemory;  /* in the whole cluster; 0: no limit */
};

struct database_settings {
    const struct database_settings *next; /* in the list of all tables */
    const char *text;                     /* owned: the shortest form */
    uint8_t strongest_ack;                /* of those that set one; else CONFIG_ACK_NONE */
    uint32_t count;                       /* the highest index that is named, plus 1 */
    struct database_setting of[];
};

static inline const struct database_settings *database_settings_at(const int64_t *field)
{
    return (const void *)(uintptr_t)__atomic_load_n(field, __ATOMIC_ACQUIRE);
}

/* NULL if the option is empty. `cfg` may be NULL. */
static inline const struct database_settings *config_databases(const struct config *cfg)
{
    return cfg == NULL ? NULL : database_settings_at(&cfg->kv_databases);
}

/* NULL unless the database has its own maxmemory or eviction policy. `all` may be NULL. */
static inline const struct database_setting *database_own_memory(const struct database_settings *all,
                                                                 uint32_t index)
{
    return all != NULL && index < all->count && all->of[index].has_own_memory ? &all->of[index] : NULL;
}

/* The ack level of a database, or the strongest of all for CONFIG_ANY_DATABASE. Never CONFIG_ACK_AUTO. */
static inline enum config_kv_ack config_ack_of(const struct config *cfg, uint32_t index)
{
    const struct database_settings *all = database_settings_at(&cfg->kv_databases);
    int64_t level = CONFIG_GET(cfg, kv_ack);

    if (all != NULL && index == CONFIG_ANY_DATABASE)
        level = level > all->strongest_ack ? level : all->strongest_ack;
    else if (all != NULL && index < all->count && all->of[index].ack != CONFIG_ACK_AUTO)
        level = all->of[index].ack;
    return (enum config_kv_ack)level;
}

/* The database that a user is bound to, or -1. `all` may be NULL. */
int database_of_user(const struct database_settings *all, struct slice user);
const char *database_policy_name(unsigned policy);

/* For value.c. 0, or ERR_INVALID with the reason in `why`. An empty text gives NULL. */
int database_settings_parse(const char *text, const struct database_settings **ret, struct buf *why);

#endif
