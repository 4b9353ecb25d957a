#include "partition/key_count.h"

#include "partition/private.h"

static inline bool serves_all_its_keys(struct partition *p, uint32_t db)
{
    return p->pauses == 0 && !partition_is_frozen(p, db) && partition_admit(p, NULL) == 0 &&
           ALOAD(&p->split.foreign_keys) == FOREIGN_KEYS_NONE;
}

bool partition_try_count_keys(struct partition *p, uint32_t db, uint64_t *ret) NO_THREAD_SAFETY_ANALYSIS
{
    bool served;

    /* A writer publishes the count before it unlocks, but may notify other clients even earlier. The
     * partition can stop serving or begin a split meanwhile, hence the second test. */
    if (db == 0) {
        if (ALOAD(&p->lock.word) != 0 || !serves_all_its_keys(p, db))
            return false;
        *ret = ALOAD(&p->db0_keys);
        return serves_all_its_keys(p, db);
    }
    if (!futex_lock_try(&p->lock))
        return false;
    served = serves_all_its_keys(p, db);
    if (served)
        *ret = kv_db_size(p->kv, db);
    partition_unlock(p);
    return served;
}

void partition_mark_used_dbs(const struct partition *p, uint64_t bits[KV_DATABASES / 64])
{
    bits[0] |= ALOADX(&p->db0_keys) != 0;
    for (size_t i = 0; i < ARRAY_LEN(p->other_dbs); i++)
        bits[i] |= ALOADX(&p->other_dbs[i]);
}

uint64_t partition_expired_keys(const struct partition *p)
{
    return ALOADX(&p->expired_total);
}

uint64_t partition_evicted_keys(const struct partition *p)
{
    return ALOADX(&p->evicted_total);
}
