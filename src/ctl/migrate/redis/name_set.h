/* A set of names. Zero-initialised is empty and valid. One thread at a time. */
#ifndef GM_CTL_MIGRATE_REDIS_NAME_SET_H
#define GM_CTL_MIGRATE_REDIS_NAME_SET_H

#include "base/buf.h"
#include "base/map.h"

struct names {
    struct buf all; /* lslices in insertion order */
    struct map index;
};

/* A key is stored as its database number (uvarint) followed by its name. */
bool names_add_key(struct names *s, uint32_t db, struct slice key);
void names_split_key(struct slice name, uint32_t *ret_db, struct slice *ret_key);
void names_clear(struct names *s);
void names_fini(struct names *s);

#endif
