/* Builds findings and their texts. */
#include <stdarg.h>

#include "base/vec.h"
#include "server/findings/private.h"

enum { TEXT_MAX = 1200 };

const struct finding_type finding_types[FINDING_KINDS] = {
#define X(name, code, subject, check, is_alarm, summary) {code, SUBJECT_##subject, check, is_alarm, summary},
#include "server/findings/kinds.def"
#undef X
};

const char *const finding_subjects[] = {
#define X(name, word) #word,
#include "server/findings/subjects.def"
#undef X
};

const char *const finding_levels[] = {"ok", "note", "warn", "bad"};

#define FORMAT_INTO(text, format)                                                                            \
    do {                                                                                                     \
        va_list args;                                                                                        \
        va_start(args, format);                                                                              \
        vsnprintf(text, sizeof(text), format, args);                                                         \
        va_end(args);                                                                                        \
    } while (0)

struct finding *finding_add(struct diagnosis *q, enum finding_kind kind, enum finding_level level,
                            const char *advice, const char *format, ...)
{
    char text[TEXT_MAX];

    FORMAT_INTO(text, format);
    VEC_RESERVE(q->findings, q->count, q->cap, 8);
    q->findings[q->count] =
        (struct finding){kind, level, q->subject, mem_strdup(text), mem_strdup(advice), json_array(), {0}};
    return &q->findings[q->count++];
}

struct finding *finding_add_node(struct diagnosis *q, json_t *node, enum finding_kind kind,
                                 enum finding_level level, const char *advice, const char *format, ...)
{
    struct finding *f = NULL;
    char text[TEXT_MAX];

    FORMAT_INTO(text, format);
    for (uint32_t i = 0; i < q->count; i++)
        if (strcmp(q->findings[i].text, text) == 0 && strcmp(q->findings[i].advice, advice) == 0)
            f = &q->findings[i];
    if (f == NULL)
        f = finding_add(q, kind, level, advice, "%s", text);
    if (json_array_get(f->nodes, json_array_size(f->nodes) - 1) != node)
        json_array_append(f->nodes, node);
    return f;
}

void finding_add_detail(struct finding *f, const char *format, ...)
{
    char text[TEXT_MAX];

    FORMAT_INTO(text, format);
    buf_printf(&f->details, "; %s", text);
}

void finding_add_figure(struct finding *f, const char *format, ...)
{
    size_t count = json_array_size(f->nodes);
    char text[TEXT_MAX];

    CHECK(count != 0);
    FORMAT_INTO(text, format);
    if (count <= NAMED_MAX)
        finding_add_detail(f, "node %lld %s", node_stats_number(json_array_get(f->nodes, count - 1), "node"),
                           text);
}

static void put_nodes(struct buf *out, const struct finding *f)
{
    size_t count = json_array_size(f->nodes);

    for (size_t i = 0; i < count; i++) {
        const json_t *n = json_array_get(f->nodes, i);

        buf_printf(out, "%snode %lld",
                   i == 0           ? ""
                   : i + 1 == count ? " and "
                                    : ", ",
                   node_stats_number(n, "node"));
        if (finding_types[f->kind].subject == SUBJECT_NODES)
            buf_printf(out, " (%s)", node_stats_text(n, "name"));
    }
}

static json_t *render(const struct finding *f, struct slice details)
{
    struct slice rest = slice_str(f->text);
    struct buf text = {0};
    json_t *result;

    while (json_array_size(f->nodes) != 0 && rest.len != 0) {
        struct slice plural, singular;

        buf_put_slice(&text, slice_cut(&rest, '{'));
        if (rest.len == 0)
            break;
        plural = slice_cut(&rest, '}');
        singular = slice_cut(&plural, '|');
        if (plural.data == NULL)
            put_nodes(&text, f);
        else
            buf_put_slice(&text, json_array_size(f->nodes) == 1 ? singular : plural);
    }
    buf_put_slice(&text, rest);
    buf_put_slice(&text, details);
    result = admin_json_slice(buf_slice(&text));
    buf_fini(&text);
    return result;
}

json_t *finding_text(const struct finding *f)
{
    return render(f, buf_slice(&f->details));
}

json_t *finding_summary(const struct finding *f)
{
    const char *summary = finding_types[f->kind].summary;

    return summary != NULL ? json_string(summary) : render(f, SLICE_NONE);
}

void diagnosis_fini(struct diagnosis *q)
{
    for (uint32_t i = 0; i < q->count; i++) {
        mem_free(q->findings[i].text);
        mem_free(q->findings[i].advice);
        json_decref(q->findings[i].nodes);
        buf_fini(&q->findings[i].details);
    }
    mem_free(q->findings);
    json_decref(q->nodes);
}
