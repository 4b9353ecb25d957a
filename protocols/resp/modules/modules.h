/* JSON and Bloom filters are built in, but Redis has them as modules. Clients detect them by module name, and
 * RDB stores them as module values. */
#ifndef GM_RESP_MODULES_MODULES_H
#define GM_RESP_MODULES_MODULES_H

#include "kv/bloom.h"
#include "kv/json.h"
#include "protocols/resp/reply.h"

/* ---- module_list.c ---- */

void modules_reply_list(struct reply *r); /* for MODULE LIST and HELLO */
void modules_put_info(struct buf *out);
uint32_t module_acl_category(struct slice name); /* 0: no such module */

/* ---- rdb_values.c; any thread ---- */

/* Zero-initialized. A document, unless the filter has layers. */
struct module_value {
    struct doc_value document;
    struct kv_bloom filter;
};
/* Reads after the type byte. ERR_MALFORMED, ERR_TOO_LARGE, ERR_NOMEM; ERR_UNSUPPORTED for other modules and
 * encoding versions. The caller frees *v in any case. */
int module_value_read(struct reader *r, struct module_value *v);
uint64_t module_value_log_bytes(const struct module_value *v, struct slice key);
void module_value_store(struct module_value *v, struct kv_ctx *kv, struct slice key); /* at a missing key */
void module_value_fini(struct module_value *v);

/* The first chunk of BF.SCANDUMP. Reading gives layers without data, or ERR_MALFORMED or ERR_TOO_LARGE. The
 * caller frees *ret in any case. */
void bloom_header_write(struct buf *out, const struct kv_bloom *b);
int bloom_header_read(struct slice header, struct kv_bloom *ret);

#endif
