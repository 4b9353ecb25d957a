/* Puts the elements of a pop record back into their key, with the notifications of an ordinary write. */
#ifndef GM_RESP_POP_RETURN_H
#define GM_RESP_POP_RETURN_H

#include "kv/pop_records.h"

struct partition_guard;
struct resp_front;

/* Also removes the record. A list gets its elements at the end that they came from. A sorted set keeps the
 * score of a member that was added again. A key that has to be created gets its former expiry time, and nothing
 * returns after that time. On the partition's leader, any thread. After an error nothing has changed:
 *
 *   ERR_NOT_FOUND    there is no such record
 *   ERR_WRONG_TYPE   the key now has another type
 *   ERR_MISMATCH     the key now belongs to another partition
 *   ERR_AGAIN        writes to the key are paused, or the log has no room
 *   ERR_CORRUPT      the record cannot be decoded */
int pop_return(struct resp_front *f, struct partition_guard *g, struct pop_id id);
/* The SELECT index of a record's database. Any thread. */
uint32_t pop_database_index(const struct resp_front *f, uint32_t db);

#endif
