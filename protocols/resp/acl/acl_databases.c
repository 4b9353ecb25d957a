#include "protocols/resp/acl/acl_databases.h"

#include "kv/kv.h"

_Static_assert((int)ACL_DATABASES_MAX == (int)KV_DATABASES, "the bitmap has a bit for each database");

enum { LIST_AT = sizeof("db=") - 1 };

static bool has(const struct acl_databases *d, int64_t db)
{
    return db >= 0 && db < ACL_DATABASES_MAX && (d->allowed[db / 8] >> (db % 8) & 1);
}

bool acl_databases_include(const struct acl_databases *d, uint32_t db)
{
    return !d->limited || has(d, db);
}

static bool is_list(struct slice rule)
{
    return rule.len >= LIST_AT && slice_ieq(slice_of(rule.data, LIST_AT), "db=");
}

bool acl_databases_is_rule(struct slice rule)
{
    return is_list(rule) || slice_ieq(rule, "alldbs") || slice_ieq(rule, "resetdbs");
}

const char *acl_databases_change(struct acl_databases *d, struct slice rule)
{
    struct acl_databases changed = {.limited = !slice_ieq(rule, "alldbs")};

    for (size_t at = LIST_AT, end; is_list(rule) && at <= rule.len; at = end + 1) {
        int64_t db;

        for (end = at; end < rule.len && rule.data[end] != ','; end++)
            ;
        if (!slice_to_i64(slice_of(rule.data + at, end - at), &db))
            return "Syntax error";
        if (db < 0 || db >= ACL_DATABASES_MAX)
            return "The provided database ID is out of range";
        changed.allowed[db / 8] |= (uint8_t)(1u << (db % 8));
    }
    *d = changed;
    return NULL;
}

void acl_databases_write(const struct acl_databases *d, struct buf *out)
{
    size_t start = out->len;

    for (int db = 0; db < ACL_DATABASES_MAX; db++)
        if (has(d, db))
            buf_printf(out, "%s%d", out->len == start ? "db=" : ",", db);
    if (out->len == start)
        buf_put_str(out, d->limited ? "resetdbs" : "alldbs");
}

static bool uses_selected_database(const struct command *c)
{
    if (c->id == COMMAND_SWAPDB || (c->flags & CMD_NOT_KEY))
        return false;
    return c->first > 0 || (c->flags & CMD_MOVABLE_KEYS) ||
           (c->acl & (ACL_KEYSPACE | ACL_READ | ACL_WRITE)) || c->id == COMMAND_CLUSTER_GETKEYSINSLOT ||
           c->id == COMMAND_CLUSTER_COUNTKEYSINSLOT;
}

static bool names_database(const struct command *c, const struct slice *argv, uint32_t i)
{
    return c->id == COMMAND_SELECT || c->id == COMMAND_SWAPDB || (c->id == COMMAND_MOVE && i == 2) ||
           (c->id == COMMAND_COPY && i > 3 && slice_ieq(argv[i - 1], "db"));
}

bool acl_databases_allow(const struct acl_databases *d, uint32_t selected, const struct command *c,
                         const struct slice *argv, uint32_t argc, uint32_t *ret_at)
{
    if (!d->limited)
        return true;
    if (c->id == COMMAND_FLUSHALL || c->id == COMMAND_SYNC || c->id == COMMAND_MONITOR ||
        c->id == COMMAND_DEBUG)
        return false;
    for (uint32_t i = 1; i < argc; i++) {
        int64_t db;

        if (names_database(c, argv, i) && !(slice_to_i64(argv[i], &db) && has(d, db))) {
            *ret_at = i;
            return false;
        }
    }
    return !uses_selected_database(c) || has(d, selected);
}
