/* Describes a client's topology command for the audit log. For settings and user credentials only the name is
 * read, because the rest may be secret. */
#include <ctype.h>

#include "base/check.h"
#include "cluster/topology/acl/audit.h"
#include "cluster/topology/compare_and_set.h"
#include "cluster/topology/libraries.h"
#include "cluster/topology/object.h"

static void put_named(struct buf *out, const char *kind, struct slice name)
{
    buf_put_str(out, kind);
    buf_put_slice(out, name);
}

static void put_scoped(struct buf *out, const char *kind, struct reader *r)
{
    struct slice vhost = reader_lslice(r);

    put_named(out, kind, reader_lslice(r));
    put_named(out, " in ", vhost);
}

static void put_permission(struct buf *out, struct reader *r)
{
    put_named(out, "user:", reader_lslice(r));
    put_named(out, " in ", reader_lslice(r));
    while (reader_left(r) > 0)
        put_named(out, " ", reader_lslice(r));
}

static void put_queue(struct buf *out, const struct topo_queue *q)
{
    put_named(out, "queue:", q == NULL ? SLICE_NONE : q->name);
    put_named(out, " in ", q == NULL ? SLICE_NONE : q->vhost);
}

static void put_binding(struct buf *out, const struct topology *v, struct reader *r)
{
    const struct topo_exchange *source = topo_exchange_by_id(v, reader_be64(r)), *x;
    bool to_queue = reader_u8(r) == TOPO_TO_QUEUE;
    uint64_t destination = reader_be64(r);

    put_named(out, "routing-key:", reader_lslice(r));
    put_named(out, " on ", source == NULL ? SLICE_NONE : source->name);
    buf_put_str(out, " to ");
    if (to_queue) {
        put_queue(out, topo_queue_by_id(v, destination));
    } else if ((x = topo_exchange_by_id(v, destination)) != NULL) {
        put_named(out, "exchange:", x->name);
        put_named(out, " in ", x->vhost);
    }
}

static void put_user_rules(struct buf *out, struct reader *r)
{
    put_named(out, "user:", reader_lslice(r));
    (void)reader_u8(r);
    (void)reader_lslice(r); /* the previous rules */
    buf_put_u8(out, ' ');
    topo_rules_without_passwords(out, reader_lslice(r));
}

static void put_topic_configs(struct buf *out, struct reader *r)
{
    put_named(out, "topic:", reader_lslice(r));
    for (struct reader pairs = reader_of(reader_lslice(r)); reader_left(&pairs) > 0;) {
        put_named(out, " ", reader_lslice(&pairs));
        put_named(out, "=", reader_lslice(&pairs));
    }
}

static void put_edited_configs(struct buf *out, struct reader *r)
{
    put_topic_configs(out, r);
    for (struct reader unset = reader_of(reader_lslice(r)); reader_left(&unset) > 0; reader_lslice(&unset))
        put_named(out, " -", reader_lslice(&unset));
}

/* The value of a shovel or an upstream may hold a password. */
static void put_parameter(struct buf *out, struct reader *r)
{
    struct topo_parameter p;

    parameter_fields_read(r, &p);
    buf_put_slice(out, p.component);
    put_named(out, ":", p.name);
    if (p.scope.len != 0)
        put_named(out, " in ", p.scope);
}

static void put_resource(struct buf *out, const struct topology *v, unsigned command, struct reader *r)
{
    const char *name = topo_command_name(command);

    if (command == TOPO_CMD_BIND || command == TOPO_CMD_UNBIND)
        put_binding(out, v, r);
    else if (command == TOPO_CMD_QUEUE_DELETE)
        put_queue(out, topo_queue_by_id(v, reader_be64(r)));
    else if (command == TOPO_CMD_QUEUE_DECLARE || command == TOPO_CMD_STREAM_DECLARE)
        put_scoped(out, "queue:", r);
    else if (command == TOPO_CMD_USER_RULES)
        put_user_rules(out, r);
    else if (command == TOPO_CMD_TOPIC_CONFIGS)
        put_topic_configs(out, r);
    else if (command == TOPO_CMD_TOPIC_CONFIGS_EDIT)
        put_edited_configs(out, r);
    else if (strncmp(name, "PERMISSION_", 11) == 0)
        put_permission(out, r);
    else if (strncmp(name, "VHOST_", 6) == 0)
        put_named(out, "vhost:", reader_lslice(r));
    else if (strncmp(name, "PARAMETER_", 10) == 0)
        put_parameter(out, r);
    else if (strncmp(name, "EXCHANGE_", 9) == 0)
        put_scoped(out, "exchange:", r);
    else if (strncmp(name, "TOPIC_", 6) == 0)
        put_named(out, "topic:", reader_lslice(r));
    else if (strncmp(name, "USER_", 5) == 0)
        put_named(out, "user:", reader_lslice(r));
    else if (strncmp(name, "CONFIG_", 7) == 0)
        put_named(out, "setting:", reader_lslice(r));
}

struct describing {
    audit_describe_fn *fn;
    void *arg;
};

static void describe_rule(bool add, const struct topo_rule *r, void *arg)
{
    const struct describing *d = arg;
    struct buf text = {0};

    rule_write(&text, r);
    d->fn(add ? "rule-add" : "rule-delete", buf_slice(&text), d->arg);
    buf_fini(&text);
}

/* The records are the same as below level 14, where a library is a plain setting. */
static void describe_libraries(struct reader *r, audit_describe_fn *fn, void *arg)
{
    struct reader edits = reader_of(topo_libraries_change_read(r).edits);
    struct buf resource = {0};
    enum library_edit edit;
    struct topo_library l;

    while (topo_library_edit_next(&edits, &edit, &l)) {
        buf_clear(&resource);
        put_named(&resource, "setting:" UNINDEXED_LIBRARY_SETTING, l.name);
        fn(edit == LIBRARY_DELETE ? "config-delete" : "config-put", buf_slice(&resource), arg);
    }
    buf_fini(&resource);
}

void audit_describe(const struct topology *v, struct slice command, audit_describe_fn *fn, void *arg)
{
    struct reader r = reader_of(topo_command_unguarded(command));
    unsigned number = reader_u8(&r);
    const char *name = topo_command_name(number);
    struct buf resource = {0};
    char action[40] = "";

    CHECK(name != NULL);
    if (number == TOPO_CMD_RULES_CHANGE) {
        topo_rules_change_each(topo_command_unguarded(command), describe_rule, &(struct describing){fn, arg});
        return;
    }
    if (number == TOPO_CMD_LIBRARIES_CHANGE) {
        describe_libraries(&r, fn, arg);
        return;
    }
    if (number == TOPO_CMD_USER_VERIFIERS) /* they only follow a change of the password */
        return;
    if (number == TOPO_CMD_USER_PUT_CONFINED || number == TOPO_CMD_USER_PUT_FOREIGN)
        name = topo_command_name(TOPO_CMD_USER_PUT);
    for (size_t i = 0; name[i] != '\0' && i + 1 < sizeof(action); i++)
        action[i] = (char)(name[i] == '_' ? '-' : tolower(name[i]));
    put_resource(&resource, v, number, &r);
    fn(action, buf_slice(&resource), arg);
    buf_fini(&resource);
}
