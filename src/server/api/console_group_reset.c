/* POST /api/console/group/reset: runs `gomsgctl groups reset` for one topic. It needs the rights of Kafka's
 * OffsetCommit: a Kafka login, and read permission on the group and the topic. */
#include "server/admin/admin.h"
#include "server/api/console.h"
#include "server/api/internal_client.h"

enum { GROUP, TARGET, TOPIC, DRY_RUN, WORDS };

static bool authorize(struct api_request *r, struct slice group, struct slice topic)
{
    struct internal_client client;
    bool logged_in = internal_client_open(&client, r, CONN_KAFKA);

    internal_client_close(&client);
    return logged_in &&
           (console_kafka_allows(r, RULE_GROUP, group, MAY_READ) ||
            api_refuse(r, "The user may not read this group")) &&
           console_topic_partitions(r, topic, MAY_READ) != 0;
}

static void reset(struct api_request *r, const struct slice *argv, bool dry_run)
{
    struct buf why = {0};
    json_t *rows;

    /* The subcommand would take this valid topic name as its option, and then select all topics. */
    if (slice_eq(argv[TOPIC], argv[DRY_RUN])) {
        api_bad(r, "Specify a partition for a topic with this name");
        return;
    }
    rows = admin_groups_reset(r->server, dry_run ? WORDS : DRY_RUN, argv, &why);
    if (rows == NULL)
        api_bad_take(r, &why);
    else
        api_reply(r, 200, rows);
    buf_fini(&why);
}

void api_console_group_reset(struct api_request *r)
{
    struct slice argv[WORDS] = {[DRY_RUN] = SLICE_LIT("--dry-run")}, topic = SLICE_NONE;
    struct buf selection = {0}, resource = {0};
    int64_t partition = -1;
    bool dry_run = false;

    if (!console_require_login(r) || !api_require(r, r->body, "group,to,topic") ||
        !api_member_text(r, r->body, "group", &argv[GROUP]) ||
        !api_member_name(r, r->body, "to", &argv[TARGET]) || !api_member_name(r, r->body, "topic", &topic) ||
        !api_member_number(r, r->body, "partition", INT32_MAX, &partition) ||
        !api_member_flag(r, r->body, "dry_run", &dry_run))
        return;
    buf_put_slice(&selection, topic);
    if (partition >= 0)
        buf_printf(&selection, ":%lld", (long long)partition);
    argv[TOPIC] = buf_slice(&selection);
    if (memchr(topic.data, ':', topic.len) != NULL) /* the subcommand would select another topic */
        api_bad(r, "A topic name cannot contain a colon");
    else if (authorize(r, argv[GROUP], topic))
        reset(r, argv, dry_run);
    buf_printf(&resource, "%.*s %.*s %.*s", SHOWN(argv[GROUP]), SHOWN(argv[TARGET]), SHOWN(argv[TOPIC]));
    if (!dry_run)
        console_audit(r, "groups.reset", buf_slice(&resource));
    buf_fini(&selection);
    buf_fini(&resource);
}
