/* The console's routes that create, configure and delete topics. Each sends one Kafka admin request. */
#include "server/api/console.h"
#include "server/api/internal_kafka_call.h"

enum { RESOURCE_TOPIC = 2, SOURCE_TOPIC = 1, OPERATION_SET = 0, OPERATION_DELETE = 1 };

static bool check_request(struct api_request *r)
{
    return console_require_login(r) && api_check_name(r, r->path.name);
}

static bool check_configs(struct api_request *r)
{
    json_t *configs = json_object_get(r->body, "configs"), *value;
    const char *name;

    json_object_foreach (configs, name, value) {
        if (!api_check_name(r, slice_str(name)))
            return false;
        if (!json_is_null(value) && (!json_is_string(value) || json_string_length(value) > INT16_MAX))
            return api_bad(r, "%s must be a string of at most %d bytes, or null", name, INT16_MAX);
    }
    return configs == NULL || json_is_object(configs) || api_bad(r, "configs must be an object");
}

static void put_configs(struct kout *o, const struct api_request *r, bool with_operation)
{
    json_t *configs = json_object_get(r->body, "configs"), *value;
    const char *name;

    kout_array(o, "Configs");
    json_object_foreach (configs, name, value) {
        kout_item(o);
        kout_str(o, "Name", name);
        if (with_operation)
            kout_i8(o, "ConfigOperation", json_is_null(value) ? OPERATION_DELETE : OPERATION_SET);
        kout_string(o, "Value", api_slice(value));
    }
    kout_array_end(o);
}

static void finish(struct kafka_call *c, const char *results, unsigned status)
{
    if (kafka_call_send(c, results) && kafka_call_check(c))
        api_reply(c->request, status, NULL);
    kafka_call_end(c);
}

static void begin_topics(struct kout *o, struct slice name)
{
    kout_array(o, "Topics");
    kout_item(o);
    kout_string(o, "Name", name);
}

static void end_topics(struct kout *o)
{
    kout_array_end(o);
    kout_i32(o, "TimeoutMs", KAFKA_CALL_TIMEOUT_MS);
    kout_bool(o, "ValidateOnly", false);
}

void api_console_topic_create(struct api_request *r)
{
    int64_t partitions = -1;
    struct kafka_call c;
    struct kout *o;

    if (!check_request(r) || !check_configs(r) ||
        !api_member_number(r, r->body, "partitions", INT32_MAX, &partitions))
        return;
    o = kafka_call_begin(&c, r, KAFKA_API_CREATE_TOPICS, 4);
    begin_topics(o, r->path.name);
    kout_i32(o, "NumPartitions", (int32_t)partitions);
    kout_i16(o, "ReplicationFactor", -1);
    kout_array_null(o, "Assignments");
    put_configs(o, r, false);
    end_topics(o);
    finish(&c, "Topics", 201);
}

void api_console_topic_partitions(struct api_request *r)
{
    int64_t partitions = 0;
    struct kafka_call c;
    struct kout *o;

    if (!check_request(r) || !api_require(r, r->body, "partitions") ||
        !api_member_number(r, r->body, "partitions", INT32_MAX, &partitions))
        return;
    o = kafka_call_begin(&c, r, KAFKA_API_CREATE_PARTITIONS, 1);
    begin_topics(o, r->path.name);
    kout_i32(o, "Count", (int32_t)partitions);
    kout_array_null(o, "Assignments");
    end_topics(o);
    finish(&c, "Results", 204);
}

void api_console_topic_delete(struct api_request *r)
{
    struct kafka_call c;
    struct kout *o;

    if (!check_request(r))
        return;
    o = kafka_call_begin(&c, r, KAFKA_API_DELETE_TOPICS, 5);
    kout_array_null(o, "Topics");
    kout_list(o, "TopicNames");
    kout_elem_string(o, r->path.name);
    kout_list_end(o);
    kout_i32(o, "TimeoutMs", KAFKA_CALL_TIMEOUT_MS);
    finish(&c, "Responses", 204);
}

static void begin_resources(struct kout *o, struct slice name)
{
    kout_array(o, "Resources");
    kout_item(o);
    kout_i8(o, "ResourceType", RESOURCE_TOPIC);
    kout_string(o, "ResourceName", name);
}

void api_console_topic_configure(struct api_request *r)
{
    struct kafka_call c;
    struct kout *o;

    if (!check_request(r) || !api_require(r, r->body, "configs") || !check_configs(r))
        return;
    o = kafka_call_begin(&c, r, KAFKA_API_INCREMENTAL_ALTER_CONFIGS, 0);
    begin_resources(o, r->path.name);
    put_configs(o, r, true);
    kout_array_end(o);
    kout_bool(o, "ValidateOnly", false);
    finish(&c, "Responses", 204);
}

static json_t *read_configs(struct kin *in)
{
    json_t *rows = json_array();

    for ((void)kin_array(in, "Configs"); kin_item(in);) {
        struct slice name = kin_string(in, "Name"), value = kin_string(in, "Value");
        bool read_only = kin_bool(in, "ReadOnly", false);
        bool overridden = kin_i8(in, "ConfigSource", 0) == SOURCE_TOPIC;

        json_array_append_new(rows,
                              json_pack("{s:o, s:o, s:b, s:b}", "name", api_text(name), "value",
                                        api_text(value), "read_only", read_only, "overridden", overridden));
    }
    return rows;
}

void api_console_topic_configs(struct api_request *r)
{
    struct kafka_call c;
    struct kout *o;

    if (!check_request(r))
        return;
    o = kafka_call_begin(&c, r, KAFKA_API_DESCRIBE_CONFIGS, 2);
    begin_resources(o, r->path.name);
    kout_array_null(o, "ConfigurationKeys");
    kout_array_end(o);
    kout_bool(o, "IncludeSynonyms", false);
    kout_bool(o, "IncludeDocumentation", false);
    if (kafka_call_send(&c, "Results") && kafka_call_check(&c))
        api_reply(r, 200, read_configs(&c.in));
    kafka_call_end(&c);
}
