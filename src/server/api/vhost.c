/* Handlers for /api/vhosts. Description, tags and default queue type are stored in a vhost parameter. */
#include "cluster/topology/acl/principal.h"
#include "cluster/topology/commands.h"
#include "cluster/topology/compare_and_set.h"
#include "cluster/topology/policy/parameter.h"
#include "server/api/pagination.h"
#include "server/api/samples.h"

#define PROTECTED "protected_from_deletion"

static const json_t *metadata_of(const struct topology *v, struct slice vhost)
{
    const struct topo_parameter *p =
        topo_parameter_find(v, PARAMETER_VHOST_METADATA, vhost, PARAMETER_NAME_OF_METADATA);

    return p == NULL ? NULL : p->json;
}

static bool is_protected(const struct topology *v, struct slice vhost)
{
    return json_is_true(json_object_get(metadata_of(v, vhost), PROTECTED));
}

json_t *api_vhost_json(const struct topology *v, struct slice name)
{
    const char *type = topo_default_queue_type(v, name);
    json_t *metadata = json_pack("{s:s, s:[]}", "description", "", "tags");

    json_object_update_new(metadata, json_deep_copy(metadata_of(v, name)));
    json_object_set_new(metadata, "default_queue_type", json_string(type == NULL ? "classic" : type));
    return json_pack("{s:o, s:O, s:O, s:O, s:o}", "name", api_text(name), "description",
                     json_object_get(metadata, "description"), "tags", json_object_get(metadata, "tags"),
                     "default_queue_type", json_object_get(metadata, "default_queue_type"), "metadata",
                     metadata);
}

struct vhosts {
    const struct api_request *request;
    const struct topology *view;
    struct api_counts counts;
    json_t *rows, *states;
    struct buf ids; /* uint64_t for each row */
};

static bool add_state(const struct topo_node *n, void *arg)
{
    struct vhosts *vs = arg;
    json_t *name = api_node_name(vs->view, n->id);

    json_object_set_new(vs->states, json_string_value(name),
                        json_string(n->state == TOPO_NODE_FENCED ? "nodedown" : "running"));
    json_decref(name);
    return true;
}

static bool add_vhost(const struct topo_vhost *vhost, void *arg)
{
    struct vhosts *vs = arg;
    const struct api_request *r = vs->request;
    struct api_totals sum = {0};
    json_t *row;

    if (r->path.vhost.data != NULL ? !slice_eq(vhost->name, r->path.vhost)
                                   : !(r->tags & API_MONITORING) && !api_can_access(r, vs->view, vhost->name))
        return true;
    row = api_vhost_json(vs->view, vhost->name);
    json_object_set_new(row, PROTECTED, json_boolean(is_protected(vs->view, vhost->name)));
    json_object_set_new(row, "tracing", json_boolean(vhost->traced));
    json_object_set(row, "cluster_state", vs->states);
    if (vs->counts.records.places != NULL) {
        api_counts_add(&vs->counts, vs->view, vhost->name, &sum);
        api_totals_put(&sum, &(struct row){.object = row});
        api_totals_put_events(&sum, &(struct row){.object = row});
    }
    json_array_append_new(vs->rows, row);
    buf_put(&vs->ids, &vhost->id, sizeof(vhost->id));
    return true;
}

static void add_samples(struct vhosts *vs, struct samples *samples)
{
    const uint64_t *ids = (const void *)vs->ids.data;
    size_t count = vs->ids.len / sizeof(*ids);

    (void)samples_fetch(samples, HISTORY_VHOST, ids, count);
    for (size_t i = 0; i < count; i++)
        samples_put(samples, ids[i], json_array_get(vs->rows, i));
    samples_fini(samples);
}

void api_vhosts(struct api_request *r)
{
    struct vhosts vs = {.request = r};
    struct samples samples;

    if (!samples_begin(&samples, r))
        return;
    vs.rows = json_array();
    vs.states = json_object();
    if (!api_flag(r, "disable_stats"))
        api_counts_ask(r->server, NULL, 0, &vs.counts);
    vs.view = api_pin(r);
    topo_each_node(vs.view, add_state, &vs);
    topo_each_vhost(vs.view, add_vhost, &vs);
    api_unpin(r);
    add_samples(&vs, &samples);
    buf_fini(&vs.ids);
    if (r->path.vhost.data == NULL)
        api_reply_rows(r, json_incref(vs.rows));
    else
        api_reply_row(r, json_incref(json_array_get(vs.rows, 0)));
    json_decref(vs.rows);
    json_decref(vs.states);
    api_counts_fini(&vs.counts);
}

/* Definitions nest the members under "metadata"; a PUT has them at the top level. Omitted ones are kept. */
static bool merge_metadata(struct api_request *r, json_t *metadata, const json_t *given)
{
    static const char *const texts[] = {"description", "default_queue_type"};
    json_t *tags = api_tags_of(json_object_get(given, "tags"));
    bool protect = json_is_true(json_object_get(metadata, PROTECTED));

    if (tags != NULL)
        json_object_set_new(metadata, "tags", tags);
    for (size_t i = 0; i < ARRAY_LEN(texts); i++) {
        struct slice text = SLICE_NONE;

        if (!api_member_text(r, given, texts[i], &text))
            return false;
        if (text.data != NULL && (i == 0 || text.len != 0))
            json_object_set_new(metadata, texts[i], api_text(text));
    }
    if (!api_member_flag(r, given, PROTECTED, &protect))
        return false;
    if (json_object_get(given, PROTECTED) != NULL)
        json_object_set_new(metadata, PROTECTED, json_boolean(protect));
    return true;
}

static void guard_metadata(struct buf *out, const struct topology *v, struct slice vhost)
{
    struct buf key = {0};

    parameter_key(&key, PARAMETER_VHOST_METADATA, vhost, PARAMETER_NAME_OF_METADATA);
    topo_cmd_guard(out, v, TOPO_OF_PARAMETER, buf_slice(&key));
    buf_fini(&key);
}

static bool put_metadata(struct api_request *r, const struct api_guarded *g, struct buf *out)
{
    const struct topology *v = api_pin(r);
    json_t *metadata = json_object();
    struct buf why = {0};
    bool good;

    guard_metadata(out, v, g->name);
    json_object_update_new(metadata, json_deep_copy(metadata_of(v, g->name)));
    api_unpin(r);
    good = merge_metadata(r, metadata, g->definition) &&
           merge_metadata(r, metadata, json_object_get(g->definition, "metadata"));
    if (json_object_size(metadata) == 0)
        buf_fini(out);
    else if (good && !parameter_put(out, PARAMETER_VHOST_METADATA, g->name, PARAMETER_NAME_OF_METADATA,
                                    metadata, &why))
        good = api_bad_take(r, &why);
    json_decref(metadata);
    return good;
}

bool api_put_vhost(struct api_request *r, struct slice name, const json_t *definition)
{
    const struct api_guarded describe = {put_metadata, name, definition};
    bool exists = topo_vhost_find(api_pin(r), name) != NULL, good;
    struct buf command = {0};

    api_unpin(r);
    good = api_check_name(r, name) && (name.len != 0 || api_bad(r, "a virtual host needs a name"));
    if (good && !exists) {
        good = put_metadata(r, &describe, &command); /* validate before creating the vhost */
        buf_clear(&command);
        topo_cmd_vhost_add(&command, name);
        good = good && api_propose(r, &command);
        buf_fini(&command);
    }
    return good && api_propose_guarded(r, describe);
}

static bool put_tracing(struct api_request *r, bool on)
{
    const struct topo_vhost *vhost = topo_vhost_find(api_pin(r), r->path.name);
    bool is_on = vhost != NULL && vhost->traced;
    struct buf command = {0};

    api_unpin(r);
    if (on == is_on || json_object_get(r->body, "tracing") == NULL)
        return true;
    topo_cmd_vhost_trace(&command, r->path.name, on);
    return api_propose(r, &command);
}

/* As in RabbitMQ, the administrator who creates a vhost gets full permissions in it. */
void api_vhost_put(struct api_request *r)
{
    bool existed = topo_vhost_find(api_pin(r), r->path.name) != NULL, tracing = false;
    const struct slice all = SLICE_LIT(".*");
    struct buf command = {0};

    api_unpin(r);
    if (!api_member_flag(r, r->body, "tracing", &tracing) || !api_put_vhost(r, r->path.name, r->body) ||
        !put_tracing(r, tracing))
        return;
    if (!existed && !principal_is_scoped(r->user))
        topo_cmd_permission_put(&command, &(struct topo_permission){r->user, r->path.name, all, all, all});
    if (command.len == 0 || api_propose(r, &command))
        api_reply_put(r, existed);
}

static bool put_deletion(struct api_request *r, const struct api_guarded *g, struct buf *out)
{
    const struct topology *v = api_pin(r);
    bool protect = is_protected(v, g->name);

    guard_metadata(out, v, g->name);
    api_unpin(r);
    topo_cmd_vhost_delete(out, g->name);
    return !protect ||
           api_fail(r, 412, "precondition_failed",
                    "Refusing to delete virtual host '%.*s' because it is protected from deletion",
                    SHOWN(g->name));
}

void api_vhost_delete(struct api_request *r)
{
    if (api_propose_guarded(r, (struct api_guarded){.make = put_deletion, .name = r->path.vhost}))
        api_reply(r, 204, NULL);
}

void api_vhost_protect(struct api_request *r)
{
    json_t *definition = json_pack("{s:b}", PROTECTED, api_method_is(r, "POST"));

    if (api_put_vhost(r, r->path.vhost, definition))
        api_reply(r, 204, NULL);
    json_decref(definition);
}
