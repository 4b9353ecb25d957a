/* Converts default_queue_type. GoMsg has it only for each vhost, so the vhosts that the files name get it. */
#include "ctl/convert/rabbitmq.h"

#define TYPE "default_queue_type"

static bool has_own_type(const json_t *object)
{
    const char *type = json_string_value(json_object_get(object, TYPE));

    return type != NULL && !text_matches(type, "undefined") && type[0] != '\0';
}

/* A later declaration replaces an earlier one, so it repeats the vhost's other members. */
static void add_vhost(json_t *list, const json_t *declared, const char *type)
{
    json_t *vhost;

    if (!json_is_object(declared) || has_own_type(declared) ||
        has_own_type(json_object_get(declared, "metadata")))
        return;
    vhost = json_deep_copy(declared);
    json_object_del(json_object_get(vhost, "metadata"), TYPE);
    json_object_set_new(vhost, TYPE, json_string(type));
    json_array_append_new(list, vhost);
}

void rabbitmq_queue_type_convert(struct conversion *c, bool has_definitions)
{
    const struct setting *s = setting_take(c, ORIGIN_RABBITMQ, TYPE);
    const char *type;
    json_t *list;

    if (s == NULL)
        return;
    if (text_matches(s->value, "classic rabbit_classic_queue")) {
        conversion_report(c, SEVERITY_IGNORED, s, "this value needs no option");
        return;
    }
    if (!text_matches(s->value, "quorum rabbit_quorum_queue stream rabbit_stream_queue")) {
        conversion_report(c, SEVERITY_UNSUPPORTED, s, "the queue types are classic, quorum and stream");
        return;
    }
    type = text_matches(s->value, "*quorum*") ? "quorum" : "stream";
    if (!has_definitions)
        json_array_append_new(
            c->rabbitmq_vhosts,
            json_pack("{ss}", "name", setting_peek(c, ORIGIN_RABBITMQ, "default_vhost", "/")));
    list = json_array();
    for (size_t i = 0; i < json_array_size(c->rabbitmq_vhosts); i++)
        add_vhost(list, json_array_get(c->rabbitmq_vhosts, i), type);
    /* Definitions create their vhosts at each start, but the default vhost is created once. */
    c->rabbitmq_queue_types = json_pack("{sosb}", "vhosts", list, "first_start_only", !has_definitions);
    conversion_report(c, SEVERITY_NOTICE, s,
                      has_definitions
                          ? "it applies to the vhosts of the definitions that have no type of their own; "
                            "set it for others with gomsgctl vhost queue-type"
                          : "it applies to the default vhost of a new data directory; set it for others "
                            "with gomsgctl vhost queue-type");
}
