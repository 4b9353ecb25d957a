/* GOMSG topics delete: the checks and the effect of Kafka's DeleteTopics. */
#include "base/err.h"
#include "cluster/topology/acl/user_scope.h"
#include "cluster/topology/commands.h"
#include "server/admin/admin.h"

bool admin_may_delete_topic(struct server *s, const struct resp_admin_call *call)
{
    struct access_request q = {.kind = RULE_TOPIC,
                               .operations = MAY_DESCRIBE | MAY_DELETE,
                               .name = call->argv[2],
                               .host = call->host,
                               .local = call->from_loopback};
    struct slice user = call->user.data == NULL ? ACCESS_REDIS_ANONYMOUS : call->user;
    bool allowed = access_allows_as_in_kafka(topology_pin(s->topology), user, &q);

    topology_unpin(s->topology);
    return allowed || call->ctl;
}

json_t *admin_topic_delete(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    struct topology_proposal p = {0};
    int err = topo_topic_find(topology_pin(s->topology), argv[0]) == NULL ? ERR_NOT_FOUND : 0;

    (void)argc;
    topology_unpin(s->topology);
    if (err == 0) {
        topo_cmd_topic_delete(&p.command, argv[0]);
        err = topology_propose_wait(s->topology, &p);
        buf_fini(&p.command);
    }
    if (err == 0)
        return json_pack("{s:b}", "ok", true);
    buf_put_str(why, err == ERR_NOT_FOUND ? "no such topic" : topology_answer_text(err));
    return NULL;
}
