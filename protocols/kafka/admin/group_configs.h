/* Per-group configs of consumer (KIP-848), share (KIP-932) and Streams (KIP-1071) groups. A group's
 * configs are stored as pairs (config_table.h) in one topology setting, which can exist before the group and
 * outlives it. On the session's worker. */
#ifndef GM_KAFKA_ADMIN_GROUP_CONFIGS_H
#define GM_KAFKA_ADMIN_GROUP_CONFIGS_H

#include "protocols/kafka/admin.h"
#include "protocols/kafka/admin/readonly_broker_configs.h"

#define KAFKA_GROUP_SETTING "kafka_group."

struct kafka_group_times {
    int32_t heartbeat_ms, session_ms;
};
/* The effective values; the node's defaults if `group` is empty. */
struct kafka_group_times kafka_group_times(const struct kafka_session *s, struct slice group, bool sharing);

enum { KAFKA_SHARE_LATEST = -1, KAFKA_SHARE_EARLIEST = -2 };
struct kafka_share_settings {
    int32_t lock_ms, delivery_limit, max_locks;
    int64_t reset_ago_ms; /* start position: an age in ms, or one of the values above */
    bool read_committed;
};
struct kafka_share_settings kafka_share_settings(const struct kafka_session *s, struct slice group);

struct kafka_streams_settings {
    struct kafka_group_times times;
    uint32_t standby_replicas, initial_delay_ms;
};
struct kafka_streams_settings kafka_streams_settings(const struct kafka_session *s, struct slice group);

void kafka_each_group_config(const struct kafka_session *s, struct slice group,
                             void (*fn)(const struct kafka_node_config *c, void *arg), void *arg);
/* Reads the "Configs" at the position of `in`. Fails the item, or writes its command unless nothing would
 * change. */
void kafka_group_configs_alter(const struct kafka_session *s, struct slice group, struct kin *in,
                               bool incremental, struct kafka_admin_item *item);

/* Builds a command that sets only the configs named in the request to their values in `pairs`, so that
 * concurrent requests do not overwrite each other. Also used for topics. */
typedef void kafka_edit_fn(struct buf *out, struct slice name, struct slice set, struct slice unset);
void kafka_put_edit(kafka_edit_fn *encode, struct buf *out, struct slice name, struct kin named,
                    struct slice pairs);

#endif
