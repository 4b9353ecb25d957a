/* Handlers for the status of shovels and federation links. */
#include "server/api/pagination.h"
#include "server/shovel/shovel.h"

/* A policymaker can create shovels, and therefore sees those of its vhosts. */
static bool may_list(struct api_request *r)
{
    return (r->tags & (API_MONITORING | API_POLICYMAKER)) != 0 || api_refuse(r, "Not monitor user");
}

/* With a key, only the rows in which it has this value. */
static json_t *select_rows(struct api_request *r, bool federation, const char *key, struct slice value)
{
    json_t *all = shovels_status(r->server, federation, r->path.vhost), *rows = json_array(), *row;
    const struct topology *v = api_pin(r);
    size_t i;

    json_array_foreach (all, i, row) {
        if ((key == NULL || slice_eq(api_slice(json_object_get(row, key)), value)) &&
            ((r->tags & API_MONITORING) || api_can_access(r, v, api_slice(json_object_get(row, "vhost")))))
            json_array_append(rows, row);
    }
    api_unpin(r);
    json_decref(all);
    return rows;
}

void api_shovels(struct api_request *r)
{
    if (may_list(r))
        api_reply_rows(r, select_rows(r, false, NULL, SLICE_NONE));
}

void api_shovel_get(struct api_request *r)
{
    json_t *rows;

    if (!may_list(r))
        return;
    rows = select_rows(r, false, "name", r->path.name);
    api_reply_row(r, json_incref(json_array_get(rows, 0)));
    json_decref(rows);
}

void api_federation_links(struct api_request *r)
{
    if (may_list(r))
        api_reply_rows(r, select_rows(r, true, NULL, SLICE_NONE));
}

void api_federation_links_down(struct api_request *r)
{
    if (may_list(r))
        api_reply_rows(r, select_rows(r, true, "status", SLICE_LIT("error")));
}

static void restart(struct api_request *r, bool federation)
{
    int err = shovels_restart(r->server, federation, r->path.vhost, r->path.name);
    struct audit_actor who = api_who(r);

    audit_verb(&who, federation ? "federation.restart" : "shovel.restart", r->path.name, err);
    if (err == 0)
        api_reply(r, 204, NULL);
    else if (err == ERR_NOT_FOUND)
        api_not_found(r);
    else
        api_fail(r, 503, "service_unavailable", "no node is running it; its status shows why");
}

void api_shovel_restart(struct api_request *r)
{
    restart(r, false);
}

void api_federation_link_restart(struct api_request *r)
{
    restart(r, true);
}
