/* Handles the module data of an RDB file that belongs to no key. Single-threaded. */
#ifndef GM_CTL_MIGRATE_REDIS_MODULE_DATA_H
#define GM_CTL_MIGRATE_REDIS_MODULE_DATA_H

#include "ctl/migrate/redis/key_writer.h"

/* Reports an RDB_OTHER item as skipped. If m->search_names is set, the names in search index definitions are
 * added to it instead. */
void module_data_skip(struct loader *m, struct slice value);

#endif
