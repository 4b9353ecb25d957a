#include "server/shovel/rights.h"

#include "base/clock.h"
#include "cluster/topology/acl/access.h"
#include "cluster/topology/acl/principal.h"
#include "server/shovel/settings.h"

const char *shovel_owner_problem(const struct shovel_owner *owner)
{
    if (owner->deleted)
        return "the user who set the parameter was deleted; set it again";
    if (owner->expires_ms != 0 && clock_wall_ms() >= owner->expires_ms)
        return "the token that set the parameter has expired; set it again";
    return NULL;
}

bool shovel_owner_administers(const struct topology *v, const struct shovel_owner *owner)
{
    const struct topo_user *u;
    struct topo_user space;

    if (shovel_owner_problem(owner) != NULL)
        return false;
    if (!owner->administrator || owner->principal.len == 0)
        return owner->administrator;
    u = principal_barred(v, owner->principal) == NULL ? principal_user(v, owner->principal, &space) : NULL;
    return u != NULL && topo_tags_administer(u->tags);
}

static bool names_other_user(const struct shovel_owner *owner, const struct shovel_uri *uri)
{
    return uri->user[0] != '\0' &&
           (owner->principal.len == 0 || !slice_eq(slice_str(uri->user), principal_name(owner->principal)));
}

struct slice shovel_local_principal(const struct shovel_owner *owner, const struct shovel_uri *uri)
{
    return names_other_user(owner, uri) ? slice_str(uri->user) : owner->principal;
}

static bool allows(const struct topology *v, struct slice principal, const struct access_request *q,
                   struct buf *why)
{
    struct access_rights *rights = access_rights_new(v, principal);
    bool allowed = principal_barred(v, principal) == NULL && access_decide(rights, v, q).allowed;
    struct slice user = principal_name(principal);

    access_rights_free(rights);
    if (!allowed)
        buf_printf(why, "user \"%.*s\" may not %s \"%.*s\"", (int)user.len, (const char *)user.data,
                   q->kind == RULE_VHOST ? "connect to vhost" : "read queue", (int)q->name.len,
                   (const char *)q->name.data);
    return allowed;
}

bool shovel_may_use(const struct topology *v, const struct shovel_owner *owner, const struct shovel_uri *uri,
                    struct slice queue, struct buf *why)
{
    struct slice principal = shovel_local_principal(owner, uri), vhost = slice_str(uri->vhost);
    struct access_request enter = {
        .kind = RULE_VHOST, .operations = MAY_USE, .name = vhost, .host = owner->host};
    struct access_request read = {
        .kind = RULE_QUEUE, .operations = MAY_READ, .name = queue, .vhost = vhost, .host = owner->host};
    const char *problem = shovel_owner_problem(owner);
    bool local = uri->host[0] == '\0';
    bool borrows_identity =
        local ? names_other_user(owner, uri) : uri->certificate[0] != '\0' || uri->key[0] != '\0';

    if (problem != NULL && (local || borrows_identity)) {
        buf_put_str(why, problem);
        return false;
    }
    if (borrows_identity && !shovel_owner_administers(v, owner)) {
        buf_printf(why, "only an administrator may %s",
                   local ? "name another user in a local URI" : "use certfile and keyfile");
        return false;
    }
    return !local || principal.len == 0 ||
           (allows(v, principal, &enter, why) && (queue.len == 0 || allows(v, principal, &read, why)));
}

static bool may_use_all(const struct topology *v, const struct shovel_owner *owner, const json_t *uris,
                        struct slice default_vhost, struct buf *why)
{
    struct shovel_uri uri;

    for (size_t i = 0; i < shovel_uri_count(uris); i++)
        if (shovel_uri_parse(shovel_uri_at(uris, i), default_vhost, &uri) != NULL ||
            !shovel_may_use(v, owner, &uri, SLICE_NONE, why))
            return false;
    return true;
}

bool shovel_check_rights(const struct topology *v, const struct topo_parameter *p,
                         const struct shovel_owner *owner, struct buf *why)
{
    return may_use_all(v, owner, json_object_get(p->json, "src-uri"), SLICE_LIT("/"), why) &&
           may_use_all(v, owner, json_object_get(p->json, "dest-uri"), SLICE_LIT("/"), why) &&
           may_use_all(v, owner, json_object_get(p->json, "uri"), p->scope, why);
}
