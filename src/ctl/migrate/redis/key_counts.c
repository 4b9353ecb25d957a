#include "ctl/migrate/redis/key_counts.h"

uint64_t tally_keys(const struct tally *t)
{
    uint64_t n = 0;

    for (unsigned k = 0; k < RDB_KINDS; k++)
        n += t->kinds[k];
    return n;
}

json_t *tally_to_json(const struct tally *t)
{
    json_t *facts = json_pack("{s:I}", "keys", (json_int_t)tally_keys(t));

    for (unsigned k = 0; k < RDB_KINDS; k++)
        if (t->kinds[k] != 0)
            json_object_set_new(facts, rdb_kind_name(k), json_integer((json_int_t)t->kinds[k]));
    if (t->libraries != 0)
        json_object_set_new(facts, "function_libraries", json_integer((json_int_t)t->libraries));
    return facts;
}
