/* What the rest of the RESP front needs from the search commands (FT.*). */
#ifndef GM_RESP_SEARCH_SEARCH_H
#define GM_RESP_SEARCH_SEARCH_H

#include "protocols/resp/exec.h"

/* Any worker. */
struct search_cursors *search_cursors_new(void);
void search_cursors_free(struct search_cursors *c);
void search_cursors_expire(struct search_cursors *c, uint64_t now_us);

/* Database 0 was flushed. As in Redis, that drops all indexes. Replies OK, now or when they are gone. */
void search_reply_flushed(struct exec *x);
void search_put_info_section(const struct exec *x, struct buf *out);

#endif
