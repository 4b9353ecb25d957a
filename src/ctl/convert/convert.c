/* `gomsgctl config convert`: recognizes each file by its content, and writes gomsg.yaml and a report. */
#include "ctl/convert/convert.h"

#include <stdlib.h>

#include "base/fileio.h"
#include "config/config.h"
#include "ctl/convert/kafka.h"
#include "ctl/convert/rabbitmq.h"
#include "ctl/convert/redis.h"

enum format {
    FORMAT_UNKNOWN,
    FORMAT_REDIS,
    FORMAT_KAFKA,
    FORMAT_RABBITMQ,
    FORMAT_ACL,
    FORMAT_JAAS,
    FORMAT_ERLANG,
    FORMAT_COUNT
};

static void reject_file(struct conversion *c, struct text_file f)
{
    conversion_report_at(c, SEVERITY_INVALID, f.path, "file",
                         "it contains no Redis, Kafka or RabbitMQ settings");
}

static void (*const readers[FORMAT_COUNT])(struct conversion *, struct text_file) = {
    reject_file,    redis_conf_read, kafka_properties_read, rabbitmq_conf_read,
    redis_acl_read, kafka_jaas_read, rabbitmq_terms_read};

static enum format format_of_line(char *line)
{
    char *end = line + strcspn(line, " \t=:{");
    bool assignment = strchr("=:", end[strspn(end, " \t")]) != NULL;

    *end = '\0';
    if (strchr("#!%/", line[0]) != NULL)
        return FORMAT_UNKNOWN;
    if (line[0] == '[')
        return FORMAT_ERLANG;
    if (text_matches(line, "*KafkaServer"))
        return FORMAT_JAAS;
    if (!assignment && redis_conf_knows(line))
        return text_matches(line, "user") ? FORMAT_ACL : FORMAT_REDIS;
    if (rabbitmq_conf_knows(line))
        return text_matches(line, "rabbitmq_*") ? FORMAT_ERLANG : FORMAT_RABBITMQ;
    return kafka_properties_knows(line) ? FORMAT_KAFKA : FORMAT_UNKNOWN;
}

static void read_file(struct conversion *c, const char *path)
{
    size_t findings = json_array_size(c->findings), lines[FORMAT_COUNT] = {0}, best = FORMAT_UNKNOWN;
    struct text_file f = text_open(c, path), copy = {.rest = conversion_printf(c, "%s", f.rest)};

    if (json_array_size(c->findings) != findings)
        return;
    for (char *line; (line = text_next_line(&copy)) != NULL;)
        lines[format_of_line(line)]++;
    lines[FORMAT_UNKNOWN] = 0;
    for (size_t i = 0; i < FORMAT_COUNT; i++)
        if (lines[i] > lines[best])
            best = i;
    readers[best == FORMAT_ACL && lines[FORMAT_REDIS] > 0 ? FORMAT_REDIS : best](c, f);
}

static const char *format_finding(struct conversion *c, const json_t *f)
{
    return conversion_printf(c, "%s: %s: %s: %s", finding_field(f, "where"), finding_field(f, "severity"),
                             finding_field(f, "setting"), finding_field(f, "reason"));
}

static size_t count_findings(const struct conversion *c, enum severity severity)
{
    size_t count = 0;

    for (size_t i = 0; i < json_array_size(c->findings); i++)
        count += finding_is(json_array_get(c->findings, i), severity);
    return count;
}

static void put_options(struct conversion *c, struct buf *out)
{
    const char *section = "";

    for (unsigned i = 0; i < config_option_count(); i++) {
        struct config_option o;
        const json_t *value;
        char *text;

        config_option_at(i, &o);
        value = json_object_get(c->options, conversion_printf(c, "%s.%s", o.section, o.name));
        if (value == NULL)
            continue;
        if (strcmp(section, o.section) != 0)
            buf_printf(out, "\n%s:\n", o.section);
        section = o.section;
        text = json_dumps(value, JSON_ENCODE_ANY);
        if (text == NULL)
            conversion_report_at(c, SEVERITY_INVALID, o.section, o.name, "the value is not UTF-8");
        else
            buf_printf(out, "  %s: %s\n", o.name, text);
        free(text);
    }
}

static json_t *build_yaml(struct conversion *c)
{
    struct buf out = {0}, errors = {0};
    struct config *config = NULL;
    json_t *finding, *text;
    size_t i;

    buf_put_str(&out, "# Written by gomsgctl config convert. See gomsg.yaml(5).\n");
    json_array_foreach (c->findings, i, finding) {
        if (!finding_is(finding, SEVERITY_IGNORED))
            buf_printf(&out, "# %s\n", format_finding(c, finding));
    }
    put_options(c, &out);
    if (config_load_text("gomsg.yaml", (char *)out.data, out.len, 0, NULL, &config, &errors) < 0) {
        buf_put_u8(&errors, 0);
        for (char **line = conversion_split(c, (char *)errors.data, "\n"); *line != NULL; line++)
            conversion_report_at(c, SEVERITY_INVALID, "result", "options", *line);
    }
    text = json_stringn_nocheck((char *)out.data, out.len);
    config_free(config);
    buf_fini(&errors);
    buf_fini(&out);
    return text;
}

static int print_report(struct conversion *c, json_t *files, bool as_json)
{
    size_t unsupported = count_findings(c, SEVERITY_UNSUPPORTED);
    const char *path;
    json_t *text;

    if (as_json) {
        json_dumpf(c->findings, stdout, JSON_INDENT(2));
        putchar('\n');
    }
    for (size_t i = 0; !as_json && i < json_array_size(c->findings); i++)
        puts(format_finding(c, json_array_get(c->findings, i)));
    fflush(stdout);
    if (count_findings(c, SEVERITY_INVALID) > 0) {
        fputs("gomsgctl: no file was written\n", stderr);
        return EXIT_REFUSED;
    }
    json_object_foreach (files, path, text) {
        fprintf(stderr, "gomsgctl: wrote %s\n", path);
    }
    if (unsupported > 0)
        fprintf(stderr, "gomsgctl: resolve the unsupported settings (%zu) before you use the result\n",
                unsupported);
    return unsupported > 0 ? EXIT_REFUSED : EXIT_DONE;
}

/* Reads the input files. Returns the output directory, or NULL for wrong usage. */
static const char *read_arguments(struct conversion *c, const struct ctl_line *l)
{
    const char *dir = ".";

    for (int i = 2; i < l->argc; i++) {
        if (i >= l->literal || !text_matches(l->argv[i], "--*"))
            read_file(c, l->argv[i]);
        else if (text_matches(l->argv[i], "--output=?*"))
            dir = strchr(l->argv[i], '=') + 1;
        else if (text_matches(l->argv[i], "--output") && i + 1 < l->argc)
            dir = l->argv[++i];
        else
            return NULL;
    }
    return c->files_read == 0 ? NULL : text_absolute_path(c, dir);
}

int convert_main(const struct ctl_line *l, const struct verb *v)
{
    struct conversion c;
    const char *dir;
    json_t *files;
    int code;

    conversion_init(&c);
    dir = read_arguments(&c, l);
    if (dir == NULL) {
        conversion_fini(&c);
        return help_usage(v);
    }
    files = convert_settings(&c, dir);
    json_object_set_new_nocheck(files, conversion_printf(&c, "%s/gomsg.yaml", dir), build_yaml(&c));
    if (count_findings(&c, SEVERITY_INVALID) == 0 && file_make_dirs(dir) < 0)
        conversion_report_at(&c, SEVERITY_INVALID, dir, "output", "the directory cannot be created");
    if (count_findings(&c, SEVERITY_INVALID) == 0)
        convert_write_files(&c, files);
    code = print_report(&c, files, l->options.json);
    json_decref(files);
    conversion_fini(&c);
    return code;
}
