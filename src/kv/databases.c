/* Allocates a keyspace's databases on first use, so that unused ones cost neither memory nor time. They are
 * freed only with the keyspace. */
#include "base/mem.h"
#include "kv/state.h"

const struct kv_db kv_db_unused = {0};

struct kv_db *kv_db_create(struct kv *kv, uint32_t db)
{
    struct kv_db *d = mem_zalloc(sizeof(*d));
    struct kv_db *before = &kv->first;

    while (before->next != NULL && before->next->number < db)
        before = before->next;
    kv_db_init_tables(d);
    d->number = db;
    d->next = before->next;
    before->next = d;
    kv->dbs[db] = d;
    return d;
}

uint32_t kv_db_next(const struct kv *kv, uint32_t db)
{
    const struct kv_db *d = kv->dbs[db] != NULL ? kv->dbs[db] : &kv->first;

    while (d != NULL && d->number <= db)
        d = d->next;
    return d == NULL ? KV_DB_COUNT : d->number;
}
