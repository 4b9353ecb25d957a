#include "ctl/migrate/access_report.h"

#include <stdarg.h>

#include "base/mem.h"

enum { NOTE_MAX = 1000 };

static const char *const states[] = {"UNKNOWN", "MISSING", "EXTRA", "CONFLICT"};

void access_report_reset(struct access_report *a)
{
    json_decref(a->findings);
    a->findings = NULL;
    if (a->skip)
        access_report_add(a, ACCESS_UNKNOWN, "option", SLICE_LIT("--skip-access"),
                          "users and permissions were neither copied nor compared");
}

void access_report_fini(struct access_report *a)
{
    json_decref(a->findings);
    json_decref(a->copied);
    a->findings = a->copied = NULL;
}

void access_report_add(struct access_report *a, enum access_state state, const char *kind, struct slice name,
                       const char *format, ...)
{
    char text[NOTE_MAX], *safe_name = render_name(name), *note;
    va_list ap;

    va_start(ap, format);
    vsnprintf(text, sizeof(text), format, ap);
    va_end(ap);
    note = render_name(slice_str(text));
    if (a->findings == NULL)
        a->findings = json_array();
    json_array_append_new(a->findings, json_pack("{s:s, s:s, s:s, s:s}", "state", states[state], "kind", kind,
                                                 "name", safe_name, "note", note));
    mem_free(safe_name);
    mem_free(note);
}

void access_report_count(struct access_report *a, const char *kinds, size_t count)
{
    if (count == 0)
        return;
    if (a->copied == NULL)
        a->copied = json_object();
    json_object_set_new(
        a->copied, kinds,
        json_integer(json_integer_value(json_object_get(a->copied, kinds)) + (json_int_t)count));
}

static const char *member(const json_t *finding, const char *name)
{
    return json_string_value(json_object_get(finding, name));
}

static size_t count_of(const struct access_report *a, enum access_state state)
{
    size_t count = 0;

    for (size_t i = 0; i < json_array_size(a->findings); i++)
        count += strcmp(member(json_array_get(a->findings, i), "state"), states[state]) == 0;
    return count;
}

bool access_report_is_empty(const struct access_report *a)
{
    return a->findings == NULL && a->copied == NULL;
}

bool access_report_has_conflict(const struct access_report *a)
{
    return count_of(a, ACCESS_CONFLICT) != 0;
}

const char *access_report_state(const struct access_report *a)
{
    if (a->findings == NULL)
        return "equal";
    return count_of(a, ACCESS_UNKNOWN) == json_array_size(a->findings) ? "UNKNOWN" : "DIFFERS";
}

json_t *access_report_json(const struct access_report *a)
{
    return json_pack("{s:s, s:o, s:o}", "state", access_report_state(a), "copied",
                     a->copied == NULL ? json_object() : json_incref(a->copied), "findings",
                     a->findings == NULL ? json_array() : json_incref(a->findings));
}

static void print_findings(const struct access_report *a, enum access_state state)
{
    const json_t *f;
    size_t i;

    json_array_foreach (a->findings, i, f)
        if (strcmp(member(f, "state"), states[state]) == 0)
            fprintf(stderr, "gomsgctl: %s %s %s: %s\n", states[state], member(f, "kind"), member(f, "name"),
                    member(f, "note"));
}

void access_report_print(const struct access_report *a)
{
    const char *kinds, *separator = a->dry_run ? "; would copy" : "; copied";
    const json_t *count;

    if (access_report_is_empty(a) && !a->dry_run)
        return;
    for (enum access_state state = ACCESS_UNKNOWN; state <= ACCESS_CONFLICT; state++)
        print_findings(a, state);
    fprintf(stderr, "gomsgctl: access: %s", access_report_state(a));
    json_object_foreach (a->copied, kinds, count) {
        fprintf(stderr, "%s %s %lld", separator, kinds, (long long)json_integer_value(count));
        separator = ",";
    }
    fprintf(stderr, "\n");
}

int access_report_dry_run(const struct access_report *a, bool json)
{
    json_t *rows = json_pack("[{s:o}]", "access", access_report_json(a));

    if (json)
        render_as_json(rows);
    json_decref(rows);
    access_report_print(a);
    return access_report_has_conflict(a) ? EXIT_REFUSED : EXIT_DONE;
}

bool access_report_refuses(const struct access_report *a)
{
    if (!access_report_has_conflict(a))
        return false;
    print_findings(a, ACCESS_CONFLICT);
    fprintf(stderr, "gomsgctl: the import stops, because the target would admit clients that the source "
                    "refuses; " ACCESS_SKIP_ADVICE "\n");
    return true;
}
