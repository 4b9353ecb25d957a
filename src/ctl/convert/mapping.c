/* Applies a table of settings: converts units, and validates each value with the server's own parser. */
#include "ctl/convert/mapping.h"

#include <ctype.h>
#include <stdlib.h>

#include "base/check.h"
#include "config/config.h"
#include "ctl/convert/text_file.h"

#define CENTURY_MS 3153600000000LL

/* "1mb" is 2^20 bytes in redis.conf and 10^6 bytes in rabbitmq.conf. */
static const char *convert_bytes(struct conversion *c, const char *value, enum unit unit)
{
    static const char prefixes[] = "kmgt";
    char *suffix;
    long long bytes = strtoll(value, &suffix, 10);
    int base = text_matches(suffix, unit == UNIT_REDIS_BYTES ? "?b ?i*" : "?i*") ? 1024 : 1000;

    if (suffix == value || !text_matches(suffix, "b [kmgt] [kmgt][bi] [kmgt]ib"))
        return value;
    for (size_t i = 0; strchr(prefixes + i, tolower((unsigned char)*suffix)) != NULL; i++)
        if (__builtin_mul_overflow(bytes, base, &bytes))
            return value;
    return conversion_printf(c, "%lld", bytes);
}

static const char *convert_duration(struct conversion *c, const char *value, const char *suffix, long long ms)
{
    char *end;
    long long count = strtoll(value, &end, 10);

    if (end == value || *end != '\0' || count <= 0)
        return value;
    return conversion_printf(c, "%lld%s", MIN_OF(count, CENTURY_MS / ms), suffix);
}

static const char *convert_value(struct conversion *c, const char *value, enum unit unit)
{
    char *word;

    switch (unit) {
    case UNIT_TEXT:
        return value;
    case UNIT_MS:
        return convert_duration(c, value, "ms", 1);
    case UNIT_MS_LIMIT:
        return strtoll(value, NULL, 10) >= CENTURY_MS ? "-1" : convert_duration(c, value, "ms", 1);
    case UNIT_SECONDS:
        return convert_duration(c, value, "s", 1000);
    case UNIT_MINUTES:
        return convert_duration(c, value, "m", 60000);
    case UNIT_HOURS:
        return convert_duration(c, value, "h", 3600000);
    case UNIT_REDIS_BYTES:
    case UNIT_SI_BYTES:
        return convert_bytes(c, value, unit);
    case UNIT_LOG_LEVEL:
        if (text_matches(value, "verbose notice"))
            return "info";
        if (text_matches(value, "warning"))
            return "warn";
        if (text_matches(value, "critical none nothing"))
            return "error";
        break;
    case UNIT_WORD:
        break;
    }
    word = conversion_printf(c, "%s", value);
    for (char *at = word; *at != '\0'; at++)
        *at = (char)tolower((unsigned char)*at);
    return word;
}

static void set_option(struct conversion *c, const struct setting *s, const struct mapping *row)
{
    const char *value = convert_value(c, s->value, row->unit);
    char *argument = conversion_printf(c, "--%s=%s", row->option, value);
    struct config *config = NULL;
    struct buf errors = {0};

    /* TLS options are valid only together, so they are checked with the complete result. */
    if (text_matches(row->option, "tls.*") ||
        config_load_text("", "", 0, 1, &argument, &config, &errors) == 0) {
        conversion_set(c, s, row->option, value);
    } else {
        char *text = text_trim(conversion_printf(c, "%.*s", (int)errors.len, errors.data));
        const char *reason = strstr(text, row->option);

        conversion_report(c, SEVERITY_UNSUPPORTED, s, reason != NULL ? reason : text);
    }
    config_free(config);
    buf_fini(&errors);
}

const struct mapping *mapping_find(const struct mapping *table, const char *name)
{
    for (; table->patterns != NULL; table++)
        if (text_matches(name, table->patterns))
            return table;
    return NULL;
}

bool mapping_ignores(const struct mapping *table, const char *name)
{
    const struct mapping *row = mapping_find(table, name);

    return row != NULL && row->option == NULL && row->harmless == NULL;
}

/* Kafka ignores a name that it does not know. Redis and RabbitMQ refuse it, so it had an effect there. */
static void report_unknown(struct conversion *c, enum origin o, const struct setting *s)
{
    if (o == ORIGIN_KAFKA)
        conversion_report(c, SEVERITY_IGNORED, s, "Apache Kafka 4.4 has no such broker setting");
    else
        conversion_report_difference(c, s, "GoMsg does not know this setting");
}

void mapping_apply(struct conversion *c, enum origin o, const struct mapping *table)
{
    for (const struct setting *s = c->settings[o]; s != NULL; s = s->next) {
        const struct mapping *row = mapping_find(table, s->name);

        if (s->taken)
            continue;
        if (row == NULL)
            report_unknown(c, o, s);
        else if (row->option == NULL && row->harmless == NULL)
            conversion_report(c, SEVERITY_IGNORED, s, row->reason);
        /* Directives such as rename-command have no harmless value, and every line counts. */
        else if (setting_is_overridden(s) && (row->option != NULL || row->harmless[0] != '\0'))
            continue;
        else if (row->option != NULL)
            set_option(c, s, row);
        else if (s->value[0] == '\0' || text_matches(s->value, row->harmless))
            conversion_report(c, SEVERITY_IGNORED, s, "this value needs no option");
        else if (row->differs)
            conversion_report_difference(c, s, row->reason);
        else
            conversion_report(c, SEVERITY_UNSUPPORTED, s, row->reason);
    }
}
