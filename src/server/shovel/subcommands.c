/* GOMSG shovel and GOMSG federation. On an admin thread. */
#include "server/shovel/encryption.h"
#include "server/shovel/redact.h"
#include "server/shovel/rights.h"
#include "server/shovel/settings.h"
#include "server/shovel/stored.h"
#include "server/status/status.h"

static struct slice vhost_of(unsigned argc, const struct slice *argv)
{
    return argc > 1 ? argv[1] : SLICE_LIT("/");
}

static json_t *answer(int err, const char *missing, struct buf *why)
{
    if (err == 0)
        return json_pack("{s:b}", "ok", 1);
    if (why->len == 0)
        buf_put_str(why, err == ERR_NOT_FOUND ? missing
                         : err == ERR_AGAIN   ? "no node is running it; the list shows why"
                                              : topology_answer_text(err));
    return NULL;
}

/* ---- listings ---- */

static const char *either(const json_t *status, const char *key, const char *other)
{
    return node_stats_text(status, json_object_get(status, key) != NULL ? key : other);
}

static json_t *row_of(const json_t *status, bool federation)
{
    const char *error = either(status, "reason", "error");
    bool blocked = error[0] == '\0' && shovel_says(status, "blocked_status", "blocked");
    json_t *row = json_pack("{s:s, s:s, s:s, s:I, s:s}", "vhost", node_stats_text(status, "vhost"), "state",
                            blocked ? "blocked" : either(status, "state", "status"), "node",
                            node_stats_text(status, "node"), "forwarded",
                            node_stats_number(status, "forwarded"), "notes", error);

    if (federation)
        json_object_update_new(
            row, json_pack("{s:s, s:s, s:s, s:s, s:s}", "id", node_stats_text(status, "id"), "type",
                           node_stats_text(status, "type"), "name", either(status, "queue", "exchange"),
                           "upstream", node_stats_text(status, "upstream"), "uri",
                           node_stats_text(status, "uri")));
    else
        json_object_update_new(row,
                               json_pack("{s:s, s:s, s:s, s:s, s:s}", "name", node_stats_text(status, "name"),
                                         "source", either(status, "src_queue", "src_exchange"), "source_uri",
                                         node_stats_text(status, "src_uri"), "destination",
                                         either(status, "dest_queue", "dest_exchange"), "destination_uri",
                                         node_stats_text(status, "dest_uri")));
    return row;
}

static json_t *list(struct server *s, bool federation, struct slice vhost, struct buf *why)
{
    const struct topology *v = topology_pin(s->topology);
    bool exists = vhost.data == NULL || topo_vhost_find(v, vhost) != NULL;
    json_t *rows;

    topology_unpin(s->topology);
    if (!exists)
        return answer(ERR_NOT_FOUND, "no such virtual host", why);
    rows = shovels_status(s, federation, vhost);
    for (size_t i = 0; i < json_array_size(rows); i++)
        json_array_set_new(rows, i, row_of(json_array_get(rows, i), federation));
    return rows;
}

json_t *admin_shovel_list(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    return list(s, false, argc == 0 ? SLICE_NONE : argv[0], why);
}

json_t *admin_federation_list(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    return list(s, true, argc == 0 ? SLICE_NONE : argv[0], why);
}

/* ---- changes ---- */

static int propose(struct server *s, struct topology_proposal *p, int err)
{
    if (err == 0 && p->command.len != 0)
        err = topology_propose_wait(s->topology, p);
    buf_fini(&p->command);
    return err;
}

static bool check_owner(const json_t *stored, struct buf *why)
{
    json_t *json = shovel_stored_owner(stored);
    struct buf space = {0};
    struct shovel_owner owner = shovel_owner_read(json, &space);
    const char *problem = shovel_owner_problem(&owner);

    if (problem != NULL)
        buf_put_str(why, problem);
    buf_fini(&space);
    json_decref(json);
    return problem == NULL;
}

/* A parameter that has an owner keeps it. */
static int put_enabled(struct buf *out, const struct config *cfg, const struct topology *v,
                       struct topo_parameter p, struct buf *why)
{
    json_t *stored = shovel_stored(&p);
    bool ok = false;

    p.json = shovel_parameter_value(cfg, &p);
    if (shovel_is_encrypted(p.json))
        buf_put_str(why, SHOVEL_NEEDS_KEY);
    else if (shovel_lacks_password(p.json))
        buf_put_str(why, SHOVEL_NEEDS_PASSWORD);
    else if (shovel_uses_amqp_1_0(p.json))
        buf_put_str(why, "AMQP 1.0 is not supported");
    else
        ok = shovel_check_value(p.component, p.json, why);
    if (ok && json_object_get(stored, "owner") == NULL) {
        shovel_guard(out, v, &p);
        ok = shovel_parameter_put(out, cfg, v, &p, &(struct shovel_owner){.administrator = true}, why);
    } else if (ok && shovel_stored_has_flag(stored, PARAMETER_RESTORED)) {
        json_object_set_new(stored, "flags",
                            json_integer(shovel_number(stored, "flags", 0) & ~PARAMETER_RESTORED));
        shovel_guard(out, v, &p);
        shovel_stored_put(out, &p, stored);
    } else if (ok) {
        ok = check_owner(stored, why);
    }
    json_decref(p.json);
    json_decref(stored);
    return ok ? 0 : ERR_INVALID;
}

static int enable(struct server *s, struct slice component, struct slice vhost, struct slice name,
                  struct buf *why)
{
    const struct topology *v = topology_pin(s->topology);
    const struct topo_parameter *p = topo_parameter_find(v, component, vhost, name);
    struct topology_proposal proposal = {0};
    int err = p == NULL ? ERR_NOT_FOUND : put_enabled(&proposal.command, s->config, v, *p, why);

    topology_unpin(s->topology);
    return propose(s, &proposal, err);
}

json_t *admin_shovel_enable(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    return answer(enable(s, PARAMETER_SHOVEL, vhost_of(argc, argv), argv[0], why), "no such shovel", why);
}

json_t *admin_federation_enable(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    int err = enable(s, PARAMETER_UPSTREAM, vhost_of(argc, argv), argv[0], why);

    if (err == 0 || err == ERR_NOT_FOUND) {
        int of_set = enable(s, PARAMETER_UPSTREAM_SET, vhost_of(argc, argv), argv[0], why);

        err = of_set == ERR_NOT_FOUND ? err : of_set;
    }
    return answer(err, "no such upstream or upstream set", why);
}

json_t *admin_shovel_restart(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    return answer(shovels_restart(s, false, vhost_of(argc, argv), argv[0]), "no such shovel", why);
}

json_t *admin_federation_restart(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    (void)argc;
    return answer(shovels_restart(s, true, SLICE_NONE, argv[0]), "no such federation link", why);
}

json_t *admin_shovel_delete(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    struct topology_proposal proposal = {0};

    topo_cmd_parameter_delete(&proposal.command, PARAMETER_SHOVEL, vhost_of(argc, argv), argv[0]);
    return answer(propose(s, &proposal, 0), "no such shovel", why);
}
