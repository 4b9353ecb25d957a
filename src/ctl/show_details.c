#include "ctl/show_details.h"

#include <string.h>

#include "base/check.h"
#include "ctl/client/admin_client.h"

/* A row without topics says that some groups are missing. */
static bool reads_topic(const json_t *group, const json_t *name)
{
    const json_t *topics = json_object_get(group, "topics");

    for (size_t i = 0; i < json_array_size(topics); i++)
        if (json_equal(json_array_get(topics, i), name))
            return true;
    return topics == NULL;
}

static bool binds_queue(const json_t *binding, const json_t *name)
{
    const char *type = json_string_value(json_object_get(binding, "destination_type"));

    return type != NULL && strcmp(type, "queue") == 0 &&
           json_equal(json_object_get(binding, "destination"), name);
}

static bool consumes_queue(const json_t *consumer, const json_t *name)
{
    return json_equal(json_object_get(consumer, "queue"), name);
}

static const struct table {
    const char *verb, *member, *title;
    char *request[2];
    const char *argument; /* the row's member that follows the request, or NULL */
    bool (*keep)(const json_t *item, const json_t *name); /* NULL: all */
    const char *columns;                                  /* NULL: those of the request */
} all_tables[] = {
    {"topic show", "partition_list", "Partitions", {"topics", "partitions"}, "name", NULL, NULL},
    {"topic show", "settings", "Overridden settings", {"topics", "settings"}, "name", NULL, NULL},
    {"topic show", "groups", "Groups", {"groups"}, NULL, reads_topic, NULL},
    {"queue show",
     "bindings",
     "Bindings",
     {"binding", "list"},
     "vhost",
     binds_queue,
     "source:EXCHANGE:s|routing_key:KEY:s|arguments:ARGUMENTS:w"},
    {"queue show",
     "consumer_list",
     "Consumers",
     {"consumers"},
     "vhost",
     consumes_queue,
     "tag:TAG:s|prefetch:PREFETCH:n|unacked:UNACKED:n|idle:IDLE:t|user:USER:s|channel:CHANNEL:s-"},
};

static char *member_text(const json_t *row, const char *name)
{
    return (char *)json_string_value(json_object_get(row, name));
}

static int request_words(const struct table *t)
{
    return t->request[1] == NULL ? 1 : 2;
}

static json_t *fetch_table(const struct ctl_options *o, const struct table *t, const json_t *row)
{
    char *argv[3] = {t->request[0], t->request[1]};
    int argc = request_words(t), code;
    json_t *items;

    if (t->argument != NULL)
        argv[argc++] = member_text(row, t->argument);
    items = client_ask_json(o, argc, argv, true, &code);
    for (size_t i = json_array_size(items); t->keep != NULL && i-- > 0;)
        if (!t->keep(json_array_get(items, i), json_object_get(row, "name")))
            json_array_remove(items, i);
    return items == NULL ? json_null() : items;
}

static void add_queue_details(const struct ctl_options *o, json_t *row)
{
    char *argv[] = {"queue", "details", member_text(row, "name"), member_text(row, "vhost")};
    int code;
    json_t *details = client_ask_json(o, ARRAY_LEN(argv), argv, true, &code),
           *rates = json_object_get(details, "per_second"), *rate;
    const char *name;

    json_object_foreach (rates, name, rate)
        if (!o->json && json_is_null(rate))
            json_object_set_new(rates, name, json_string("unknown"));
    json_object_update_missing(row, details);
    json_decref(details);
}

/* An empty list is only certain if the queue's leader also counts no consumers. */
static bool misses_consumers(const json_t *queue, const json_t *consumers)
{
    return json_is_array(consumers) && json_array_size(consumers) == 0 &&
           (json_string_length(json_object_get(queue, "error")) != 0 ||
            json_integer_value(json_object_get(queue, "consumers")) != 0);
}

json_t *show_details_fetch(const struct ctl_options *o, const struct verb *v, json_t *row)
{
    json_t *tables = json_object();

    if (strcmp(v->words, "queue show") == 0)
        add_queue_details(o, row);
    for (const struct table *t = all_tables; t < all_tables + ARRAY_LEN(all_tables); t++)
        if (strcmp(t->verb, v->words) == 0)
            json_object_set_new(tables, t->member, fetch_table(o, t, row));
    if (misses_consumers(row, json_object_get(tables, "consumer_list")))
        json_object_set_new(tables, "consumer_list", json_null());
    return tables;
}

void show_details_print(const struct ctl_options *o, const json_t *tables)
{
    for (const struct table *t = all_tables; t < all_tables + ARRAY_LEN(all_tables); t++) {
        const json_t *items = json_object_get(tables, t->member);
        int words;

        if (items == NULL)
            continue;
        printf("\n%s:%s\n", t->title,
               json_is_null(items)           ? " unknown (not permitted or not available)"
               : json_array_size(items) == 0 ? " none"
                                             : "");
        if (json_array_size(items) != 0)
            render_table(items,
                         t->columns != NULL ? t->columns
                                            : verb_find(request_words(t), t->request, &words)->columns,
                         o->style);
    }
}
