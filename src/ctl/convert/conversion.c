/* Stores the settings, options and findings of a conversion. */
#include "ctl/convert/conversion.h"

#include <stdarg.h>
#include <stdlib.h>

#include "base/address.h"
#include "base/mem.h"
#include "ctl/convert/text_file.h"

enum { SETTINGS_MAX = 10000 };

static const char *const severity_names[] = {"ignored", "notice", "unsupported", "invalid"};

void conversion_init(struct conversion *c)
{
    *c = (struct conversion){.options = json_object(),
                             .redis_users = json_object(),
                             .kafka_users = json_object(),
                             .kafka_user_tags = json_object(),
                             .jaas_sections = json_object(),
                             .rabbitmq_users = json_array(),
                             .rabbitmq_vhosts = json_array(),
                             .listeners = json_object(),
                             .topics = json_array(),
                             .differences = json_array(),
                             .findings = json_array()};
}

void conversion_fini(struct conversion *c)
{
    for (size_t at = 0; at < c->allocations.len; at += sizeof(void *)) {
        void *allocation;

        memcpy(&allocation, c->allocations.data + at, sizeof(allocation));
        mem_free(allocation);
    }
    buf_fini(&c->allocations);
    json_decref(c->options);
    json_decref(c->redis_users);
    json_decref(c->kafka_users);
    json_decref(c->kafka_user_tags);
    json_decref(c->jaas_sections);
    json_decref(c->rabbitmq_users);
    json_decref(c->listeners);
    json_decref(c->topics);
    json_decref(c->rabbitmq_definitions);
    json_decref(c->rabbitmq_vhosts);
    json_decref(c->rabbitmq_queue_types);
    json_decref(c->findings);
    json_decref(c->differences);
}

void *conversion_take(struct conversion *c, void *allocation)
{
    buf_put(&c->allocations, &allocation, sizeof(allocation));
    return allocation;
}

char *conversion_printf(struct conversion *c, const char *format, ...)
{
    va_list arguments;
    size_t size;
    char *text;

    va_start(arguments, format);
    size = (size_t)vsnprintf(NULL, 0, format, arguments) + 1;
    va_end(arguments);
    text = mem_alloc(size);
    va_start(arguments, format);
    vsnprintf(text, size, format, arguments);
    va_end(arguments);
    return conversion_take(c, text);
}

char **conversion_split(struct conversion *c, const char *text, const char *separators)
{
    char **parts = conversion_take(c, mem_calloc(strlen(text) / 2 + 2, sizeof(char *)));
    char *rest = conversion_printf(c, "%s", text);

    for (size_t count = 0; rest != NULL;) {
        char *part = text_trim(strsep(&rest, separators));

        if (*part != '\0')
            parts[count++] = part;
    }
    return parts;
}

void setting_add(struct conversion *c, enum origin o, const char *where, const char *name, const char *value)
{
    if (c->settings_read++ == SETTINGS_MAX)
        conversion_report_at(c, SEVERITY_INVALID, where, "file", "there are more than 10,000 settings");
    if (c->settings_read <= SETTINGS_MAX)
        setting_copy(c, o, &(struct setting){.name = name, .value = value, .where = where});
}

void setting_copy(struct conversion *c, enum origin o, const struct setting *from)
{
    struct setting *s = conversion_take(c, mem_alloc(sizeof(*s)));

    *s = (struct setting){.name = from->name, .value = from->value, .where = from->where};
    *(c->last[o] == NULL ? &c->settings[o] : &c->last[o]->next) = s;
    c->last[o] = s;
    c->uses[o] = true;
}

const struct setting *setting_take(struct conversion *c, enum origin o, const char *patterns)
{
    const struct setting *last = NULL;

    for (struct setting *s = c->settings[o]; s != NULL; s = s->next) {
        if (text_matches(s->name, patterns)) {
            s->taken = true;
            last = s;
        }
    }
    return last;
}

const char *setting_peek(const struct conversion *c, enum origin o, const char *patterns,
                         const char *fallback)
{
    for (const struct setting *s = c->settings[o]; s != NULL; s = s->next)
        if (text_matches(s->name, patterns))
            fallback = s->value;
    return fallback;
}

const char *setting_value(struct conversion *c, enum origin o, const char *patterns, const char *fallback)
{
    const struct setting *s = setting_take(c, o, patterns);

    return s == NULL ? fallback : s->value;
}

bool setting_is_overridden(const struct setting *s)
{
    for (const struct setting *later = s->next; later != NULL; later = later->next)
        if (strcmp(later->name, s->name) == 0)
            return true;
    return false;
}

void conversion_report_at(struct conversion *c, enum severity severity, const char *where, const char *name,
                          const char *reason)
{
    json_array_append_new(c->findings,
                          json_pack("{ssssssss}", "where", text_printable(c, where), "setting",
                                    text_printable(c, name), "severity", severity_names[severity], "reason",
                                    text_printable(c, reason)));
}

void conversion_report(struct conversion *c, enum severity severity, const struct setting *s,
                       const char *reason)
{
    conversion_report_at(c, severity, s->where, s->name, reason);
}

void conversion_report_difference(struct conversion *c, const struct setting *s, const char *reason)
{
    conversion_report(c, SEVERITY_UNSUPPORTED, s, reason);
    json_array_append(c->differences, json_array_get(c->findings, json_array_size(c->findings) - 1));
}

void conversion_take_findings(struct conversion *c, struct conversion *from)
{
    json_t *seen = json_object(), *finding;
    size_t i;

    json_array_extend(c->findings, from->findings);
    json_array_clear(from->findings);
    for (i = 0; (finding = json_array_get(c->findings, i)) != NULL;) {
        char *key = json_dumps(finding, JSON_COMPACT);

        if (json_object_get(seen, key) != NULL)
            json_array_remove(c->findings, i);
        else
            i++;
        json_object_set_new(seen, key, json_true());
        free(key);
    }
    json_decref(seen);
}

bool finding_is_difference(const struct conversion *c, const json_t *finding)
{
    for (size_t i = 0; i < json_array_size(c->differences); i++)
        if (json_array_get(c->differences, i) == finding)
            return true;
    return false;
}

const char *finding_field(const json_t *finding, const char *name)
{
    return json_string_value(json_object_get(finding, name));
}

bool finding_is(const json_t *finding, enum severity severity)
{
    return strcmp(finding_field(finding, "severity"), severity_names[severity]) == 0;
}

void conversion_set(struct conversion *c, const struct setting *s, const char *option, const char *value)
{
    const char *former = json_string_value(json_object_get(c->options, option));

    if (former == NULL)
        json_object_set_new(c->options, option, json_string_nocheck(value));
    else if (strcmp(former, value) != 0)
        conversion_report(c, text_matches(option, "diag.*") ? SEVERITY_IGNORED : SEVERITY_UNSUPPORTED, s,
                          conversion_printf(c, "another setting has already set %s to %s", option, former));
}

void conversion_put(struct conversion *c, const char *option, const char *value)
{
    json_object_set_new(c->options, option, json_string_nocheck(value));
}

void conversion_append(struct conversion *c, const char *option, const char *item)
{
    json_t *list = json_object_get(c->options, option), *present;
    size_t i;

    if (list == NULL)
        json_object_set_new(c->options, option, list = json_array());
    if (item == NULL)
        return;
    json_array_foreach (list, i, present) {
        if (strcmp(json_string_value(present), item) == 0)
            return;
    }
    json_array_append_new(list, json_string_nocheck(item));
}

const char *conversion_address(struct conversion *c, const char *host, const char *port)
{
    bool brackets = strchr(host, ':') != NULL && host[0] != '[';

    if (strcmp(host, "::") == 0 || strcmp(host, "[::]") == 0)
        return conversion_printf(c, ":%s", port);
    return conversion_printf(c, brackets ? "[%s]:%s" : "%s:%s", host, port);
}

void conversion_move_listeners(struct conversion *c, json_t *list, const char *host)
{
    json_t *moved = json_object(), *item;
    const char *text;
    size_t i;

    json_array_foreach (list, i, item) {
        struct address a;

        text = json_string_value(item);
        if (address_parse(text, &a) == 0 && !address_is_loopback(&a) && a.host[0] != '\0' &&
            !text_matches(a.host, "0.0.0.0 ::"))
            text = conversion_address(c, host, conversion_printf(c, "%u", a.port));
        json_object_set_new_nocheck(moved, text, json_true());
    }
    json_array_clear(list);
    json_object_foreach (moved, text, item)
        json_array_append_new(list, json_string_nocheck(text));
    json_decref(moved);
}

void conversion_note_data_dir(struct conversion *c, enum origin o)
{
    static const char *const names[ORIGIN_COUNT] = {"dir", "log.dirs log.dir", "mnesia_base mnesia_dir"};
    const struct setting *s = setting_take(c, o, names[o]);

    if (s == NULL)
        return;
    c->former_dirs[o] = s->value;
    if (!c->in_container)
        conversion_report(
            c, SEVERITY_NOTICE, s,
            "GoMsg does not read these files; set node.data_dir to a new directory and use gomsgctl import");
}
