/* Shared by group.c (table, requests, deadlines) and group_join.c (joining and the rebalance). */
#ifndef GM_STREAM_GROUP_PRIV_H
#define GM_STREAM_GROUP_PRIV_H

#include "stream/group.h"

#define GROUP_NEW_MEMBER_JOIN_TIMEOUT_MS                                                                     \
    (5 * 60 * 1000u) /* a new member's first join may take this long, whatever its session */

void group_member_free(struct group_member *m);
void group_session_restart(struct group_member *m, uint64_t now_ms);
void group_pending_free(struct group_pending *p);
/* Starts a rebalance unless one is running already. */
void group_prepare(struct groups *gs, struct group *g, uint64_t now_ms);
/* Ends the joining phase when everybody is there. */
void group_try_complete_join(struct groups *gs, struct group *g, uint64_t now_ms);
void group_complete_join(struct groups *gs, struct group *g, uint64_t now_ms);
enum group_error group_check_member(struct group *g, struct slice member_id, struct slice instance,
                                    struct group_member **ret);
bool group_fits(const struct group *g, const struct group_join *j, const struct group_member *but);
void group_member_set_protocols(struct group_member *m, const struct group_join *j);
/* Pieces of the store's codec; a member that is decoded is added to the group. */
void group_put_text(struct buf *out, const char *s);
char *group_read_text(struct reader *r);
void group_member_encode(const struct group_member *m, struct buf *out);
struct group_member *group_member_decode(struct group *g, struct reader *r);
void group_set_text(char **at, struct slice s); /* data NULL: NULL */

#endif
