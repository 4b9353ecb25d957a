/* Edits the headers in which shovels and federation links record a message's route. Pure. */
#ifndef GM_SERVER_SHOVEL_HEADERS_H
#define GM_SERVER_SHOVEL_HEADERS_H

#include "server/shovel/task.h"

#define RECEIVED_FROM "x-received-from"

/* The array or string with this name; empty if there is none. */
struct slice shovel_field(struct slice table, const char *name, char type);
void shovel_array_put_table(struct buf *array, struct slice table);
/* Appends a field whose value is an array of `first`, a table, and the elements of `rest`. */
void shovel_put_history(struct buf *table, const char *name, struct slice first, struct slice rest);
/* Removes a header, and appends and frees `fields`. */
void shovel_replace_header(struct shovel_message *m, const char *name, struct buf *fields);
/* Completes and frees `hop`, and stores it before `earlier` in x-received-from. Applies trust-user-id. */
void shovel_record_hop(const struct shovel_task *t, struct shovel_message *m, struct buf *hop,
                       struct slice earlier);

#endif
