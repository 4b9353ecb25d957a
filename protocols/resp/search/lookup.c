/* Finds an index and checks the user's access. A count or an error message also reveals data, so a user needs
 * access to all keys with the index's prefixes, not only to those in a result. */
#include "protocols/resp/acl/acl.h"
#include "protocols/resp/search/private.h"

const struct topology *ft_view(struct exec *x)
{
    const struct resp_options *o = &x->w->front->o;

    if (o->search == NULL)
        reply_error(&x->r, "ERR this server has no search indexes");
    else if (topology_view(o->topology)->total_partitions == 0) /* no topology has arrived yet */
        reply_error(&x->r, REPLY_VIEW_OUTDATED);
    else
        return topology_view(o->topology);
    return NULL;
}

bool ft_may_use(const struct exec *x, const struct search_schema *s, uint32_t operations)
{
    return x->s->acl == NULL || acl_rules_allow_prefixes(x->s->acl, x->s->host, x->cmd, x->argv, x->argc,
                                                         operations, s->prefixes, s->prefix_count);
}

bool ft_authorize(struct exec *x, const struct search_schema *s, uint32_t operations)
{
    if (ft_may_use(x, s, operations))
        return true;
    acl_log_add(x->s, ACL_NO_KEY, x->in_exec ? ACL_IN_MULTI : ACL_TOPLEVEL, acl_name(x->s), s->prefixes[0]);
    reply_error(&x->r, "NOPERM User does not have the required permissions to query the index");
    return false;
}

struct catalog_entry *ft_open(struct exec *x, struct slice name, uint32_t operations)
{
    const struct topology *v = ft_view(x);
    struct catalog_entry *e = NULL;
    struct search_definition d;

    if (v == NULL)
        return NULL;
    if (search_definition_resolve(v, name, &d))
        e = search_service_find(x->w->front->o.search, d.name);
    if (e == NULL && exec_view_is_current(x))
        reply_errorf(&x->r, SEARCH_NO_INDEX, SEARCH_QUOTE(name));
    else if (e != NULL && ft_authorize(x, e->schema, operations))
        return e;
    catalog_entry_unref(e);
    return NULL;
}

bool ft_put_arguments(struct exec *x, uint32_t from, struct buf *out)
{
    struct search_error e = {0};

    for (uint32_t i = from;
         i < x->argc && search_within(&e, SEARCH_LIMIT_REQUEST_BYTES, out->len + x->argv[i].len); i++)
        buf_put_lslice(out, x->argv[i]);
    if (!search_failed(&e))
        return true;
    buf_fini(out);
    reply_error(&x->r, e.text);
    return false;
}
