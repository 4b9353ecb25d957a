/* `gomsgctl config convert`: reads the arguments, and writes a gomsg.yaml for each node and a report. */
#include "ctl/convert/convert.h"

#include <stdlib.h>

#include "base/fileio.h"
#include "config/config.h"
#include "ctl/convert/cluster_plan.h"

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

/* The check gets another seed, because it would look up the names of the real ones. */
static json_t *build_yaml(struct conversion *c, const struct conversion *report, const char *host)
{
    char *seed = conversion_printf(c, "--cluster.seeds=127.0.0.1:9000");
    struct buf out = {0}, errors = {0};
    struct config *config = NULL;
    json_t *finding, *text;
    size_t i;

    buf_put_str(&out, "# Written by gomsgctl config convert. See gomsg.yaml(5).\n");
    if (host != NULL)
        buf_printf(&out, "# This file is for the node on %s.\n", host);
    json_array_foreach (report->findings, i, finding) {
        if (!finding_is(finding, SEVERITY_IGNORED))
            buf_printf(&out, "# %s\n", format_finding(c, finding));
    }
    put_options(c, &out);
    if (config_load_text("gomsg.yaml", (char *)out.data, out.len, host != NULL, &seed, &config, &errors) <
        0) {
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

struct arguments {
    const char *dir, *hosts;
    struct file_claim claim; /* for the next file */
};

static bool read_database_claim(struct conversion *c, const char *text, struct file_claim *ret)
{
    struct slice port = slice_str(text), index = slice_cut(&port, ':');
    bool has_port = strchr(text, ':') != NULL;
    int64_t database, number = 1;

    if (!slice_to_i64(index, &database) || database < 1 || database > UINT8_MAX ||
        (has_port && !slice_to_i64(port, &number)) || number < 1 || number > UINT16_MAX) {
        fputs("gomsgctl: --as-database takes an index from 1 to 255, optionally followed by :PORT\n", stderr);
        return false;
    }
    *ret = (struct file_claim){CLAIM_DATABASE, (int)database,
                               has_port ? conversion_printf(c, "%d", (int)number) : NULL};
    return true;
}

/* Advances *at to the option's value. */
static bool read_option(struct conversion *c, const struct ctl_line *l, int *at, struct arguments *a)
{
    char *value = conversion_printf(c, "%s", l->argv[*at]), *name = strsep(&value, "=");

    if (text_matches(name, "--as-*") && a->claim.kind != CLAIM_NONE)
        return false;
    if (text_matches(name, "--as-node --as-override")) {
        a->claim.kind = text_matches(name, "--as-node") ? CLAIM_NODE : CLAIM_OVERRIDE;
        return value == NULL;
    }
    if (value == NULL && *at + 1 < l->argc)
        value = l->argv[++*at];
    if (value == NULL || value[0] == '\0')
        return false;
    if (text_matches(name, "--output"))
        a->dir = value;
    else if (text_matches(name, "--hosts"))
        a->hosts = value;
    else
        return text_matches(name, "--as-database") && read_database_claim(c, value, &a->claim);
    return true;
}

/* Reads the input files. Returns false for wrong usage. */
static bool read_arguments(struct former_nodes *f, const struct ctl_line *l, struct arguments *a)
{
    for (int i = 2; i < l->argc; i++) {
        if (i >= l->literal || !text_matches(l->argv[i], "--*")) {
            input_read_file(f, l->argv[i], a->claim);
            a->claim = (struct file_claim){0};
        } else if (!read_option(f->report, l, &i, a)) {
            return false;
        }
    }
    return f->count != 0 && a->claim.kind == CLAIM_NONE;
}

/* Returns all files (owned; path: text). The nodes share the definitions files. */
static json_t *convert_all(struct former_nodes *f, const char *hosts, const char *dir)
{
    struct conversion *report = f->report;
    struct cluster_plan *plan = cluster_plan_new(f, hosts);
    json_t *files = cluster_plan_convert(plan, dir);

    for (unsigned i = 0; i < plan->count; i++) {
        struct planned_node *n = &plan->nodes[i];
        const char *path = i == 0 ? conversion_printf(report, "%s/gomsg.yaml", dir)
                                  : conversion_printf(report, "%s/gomsg-%u.yaml", dir, i + 1);

        json_object_set_new_nocheck(files, path,
                                    build_yaml(&n->result, report, plan->count > 1 ? n->host : NULL));
        conversion_take_findings(report, &n->result);
    }
    cluster_plan_free(plan);
    return files;
}

int convert_main(const struct ctl_line *l, const struct verb *v)
{
    struct conversion c;
    struct former_nodes formers = {.report = &c};
    struct arguments a = {.dir = "."};
    int code;

    conversion_init(&c);
    if (read_arguments(&formers, l, &a)) {
        const char *dir = text_absolute_path(&c, a.dir);
        json_t *files = convert_all(&formers, a.hosts, dir);

        if (count_findings(&c, SEVERITY_INVALID) == 0 && file_make_dirs(dir) < 0)
            conversion_report_at(&c, SEVERITY_INVALID, dir, "output", "the directory cannot be created");
        if (count_findings(&c, SEVERITY_INVALID) == 0)
            convert_write_files(&c, files);
        code = print_report(&c, files, l->options.json);
        json_decref(files);
    } else {
        code = help_usage(v);
    }
    former_nodes_fini(&formers);
    conversion_fini(&c);
    return code;
}
