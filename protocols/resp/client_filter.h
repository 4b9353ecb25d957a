/* The filters of CLIENT LIST and CLIENT KILL: those of Redis 7.4 and of Valkey 9. A client must match all of
 * them. If a filter is repeated, the last one counts. */
#ifndef GM_RESP_CLIENT_FILTER_H
#define GM_RESP_CLIENT_FILTER_H

#include "protocols/resp/exec.h"

enum client_field {
    CLIENT_BY_TYPE,
    CLIENT_BY_USER,
    CLIENT_BY_ADDR,
    CLIENT_BY_LADDR,
    CLIENT_BY_IP,
    CLIENT_BY_NAME,
    CLIENT_BY_LIB_NAME,
    CLIENT_BY_LIB_VER,
    CLIENT_BY_FLAGS,
    CLIENT_BY_CAPA,
    CLIENT_BY_DB,
    CLIENT_BY_MAXAGE,
    CLIENT_BY_IDLE,
    CLIENT_FIELDS
};

struct client_condition {
    bool given;
    int64_t number;
    struct buf text; /* owned */
};

/* Zero-initialized: all clients. */
struct client_filter {
    uint64_t *ids, *not_ids; /* owned */
    uint32_t ids_count, not_ids_count;
    struct client_condition is[CLIENT_FIELDS], is_not[CLIENT_FIELDS];
    uint64_t skipped_id; /* SKIPME; 0: none */
};

/* Parses the arguments after the subcommand. Returns false after writing an error. */
bool client_filter_parse(struct exec *x, struct client_filter *f);
void client_filter_fini(struct client_filter *f);
bool client_filter_matches(const struct client_filter *f, const struct session *s); /* on its worker */
/* Whether it has no other filters than ID, USER and TYPE normal. */
bool client_filter_is_by_identity(const struct client_filter *f);

#endif
