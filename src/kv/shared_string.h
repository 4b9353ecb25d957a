/* References to long string values, which are read without the partition lock. A command that changes a
 * referenced value works on a copy. For a large value, the memory budget counts that copy in advance. */
#ifndef GM_KV_SHARED_STRING_H
#define GM_KV_SHARED_STRING_H

#include "base/slice.h"

#define KV_SHARED_STRING_MIN (16u << 10) /* copying a shorter value is cheaper */

/* Under the partition lock. `value` is a whole result of kv_string_get, of at least that length. */
void *kv_string_ref(struct slice value);
bool kv_string_is_shared(struct slice value);
void kv_string_unref(void *ref); /* any thread */

#endif
