/* Evaluates the findings, and shows them as `why`, `check` and `doctor` do. */
#include "base/clock.h"
#include "server/findings/private.h"

#define NOTHING_FOUND "nothing is blocking clients"
#define ALARM_SUBJECTS (1u << SUBJECT_MEMORY | 1u << SUBJECT_DISK)

static void examine(struct diagnosis *q)
{
    static void (*const checks[])(struct diagnosis *) = {
#define X(name, word) diagnose_##word,
#include "server/findings/subjects.def"
#undef X
    };

    for (q->subject = 0; q->subject < SUBJECTS; q->subject++)
        if (q->subjects >> q->subject & 1)
            checks[q->subject](q);
}

static bool is_ready(const struct server *s)
{
    return __atomic_load_n(&s->state, __ATOMIC_ACQUIRE) == SERVER_READY;
}

void diagnosis_run(struct diagnosis *q)
{
    struct server *s = q->server;
    uint64_t began_us = clock_mono_us();

    if (!is_ready(s)) {
        diagnose_startup(q);
        return;
    }
    q->nodes = server_node_stats_with_facts(s);
    q->has_majority = server_has_majority(s);
    q->subject = (enum subject)__builtin_ctz(q->subjects);
    diagnose_reach(q); /* it limits what is known of any subject */
    examine(q);
    /* On its own, this subject repeats what the full list reports under an exhausted budget. */
    if (q->subjects != 1u << SUBJECT_PUBLISHERS)
        findings_record(q, began_us);
}

static void diagnosis_init(struct diagnosis *q, struct server *s, uint32_t subjects)
{
    *q = (struct diagnosis){.server = s, .subjects = subjects};
    diagnosis_run(q);
}

/* 0: the argument is no subject. */
static uint32_t read_subjects(unsigned argc, const struct slice *argv, struct buf *why)
{
    for (unsigned i = 0; i < SUBJECTS; i++)
        if (argc == 0 || slice_ieq(argv[0], finding_subjects[i]))
            return argc == 0 ? ALL_SUBJECTS : 1u << i;
    buf_put_str(why, "the subjects are:");
    for (unsigned i = 0; i < SUBJECTS; i++)
        buf_printf(why, " %s", finding_subjects[i]);
    return 0;
}

static json_t *row_of(const struct finding *f, const char *group_key, const char *group)
{
    return json_pack("{s:s, s:s, s:o, s:s, s:s}", "level", finding_levels[f->level], group_key, group,
                     "finding", finding_text(f), "advice", f->advice, "code",
                     f->level == LEVEL_OK ? "" : finding_types[f->kind].code);
}

json_t *admin_why(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    uint32_t subjects = read_subjects(argc, argv, why);
    struct diagnosis q;
    json_t *rows;

    if (subjects == 0)
        return NULL;
    diagnosis_init(&q, s, subjects);
    rows = json_array();
    for (uint32_t i = 0; i < q.count; i++)
        json_array_append_new(rows,
                              row_of(&q.findings[i], "subject", finding_subjects[q.findings[i].subject]));
    if (q.count == 0)
        json_array_append_new(rows, row_of(finding_add(&q, 0, LEVEL_OK, "", NOTHING_FOUND), "subject",
                                           argc == 0 ? "all" : finding_subjects[__builtin_ctz(subjects)]));
    diagnosis_fini(&q);
    return rows;
}

/* findings_choose_texts removes the summary again. */
static void add_with_summary(json_t *rows, json_t *row, const struct finding *f)
{
    json_object_set_new(row, "summary", finding_summary(f));
    json_array_append_new(rows, row);
}

void findings_choose_texts(json_t *rows, bool with_names)
{
    json_t *row;
    size_t i;

    json_array_foreach (rows, i, row) {
        if (!with_names && json_object_get(row, "summary") != NULL)
            json_object_set(row, "finding", json_object_get(row, "summary"));
        json_object_del(row, "summary");
    }
}

/* ---- check ---- */

static json_t *finish_check(struct diagnosis *q, bool alarms_only)
{
    json_t *rows = json_array();

    for (uint32_t i = 0; i < q->count; i++)
        if (q->findings[i].level >= LEVEL_WARN &&
            (!alarms_only || finding_types[q->findings[i].kind].is_alarm))
            add_with_summary(
                rows, json_pack("{s:s, s:o}", "state", "failed", "finding", finding_text(&q->findings[i])),
                &q->findings[i]);
    if (json_array_size(rows) == 0)
        json_array_append_new(
            rows, json_pack("{s:s, s:s}", "state", "ok", "finding",
                            alarms_only ? "enough memory and disk space are free" : NOTHING_FOUND));
    diagnosis_fini(q);
    return rows;
}

json_t *admin_check_findings(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    uint32_t subjects = read_subjects(argc, argv, why);
    struct diagnosis q;

    if (subjects == 0)
        return NULL;
    diagnosis_init(&q, s, subjects);
    return finish_check(&q, false);
}

json_t *admin_check_alarms(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    struct diagnosis q;

    (void)argc, (void)argv, (void)why;
    diagnosis_init(&q, s, ALARM_SUBJECTS);
    return finish_check(&q, true);
}

json_t *admin_check_local_alarms(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    json_t *own = server_own_node_stats(s);
    struct diagnosis q = {.server = s, .subjects = ALARM_SUBJECTS, .nodes = json_pack("[o]", own)};

    (void)argc, (void)argv, (void)why;
    json_object_set_new(own, "facts", node_facts(s));
    examine(&q);
    return finish_check(&q, true);
}

/* ---- doctor ---- */

static bool has_problem(const json_t *rows, size_t count, const char *check)
{
    for (size_t i = 0; i < count; i++)
        if (strcmp(node_stats_text(json_array_get(rows, i), "check"), check) == 0 &&
            strcmp(node_stats_text(json_array_get(rows, i), "level"), "ok") != 0)
            return true;
    return false;
}

static bool is_only_of(const struct finding *f, uint32_t node)
{
    return json_array_size(f->nodes) == 1 && node_stats_number(json_array_get(f->nodes, 0), "node") == node;
}

static void add_passed(json_t *out, const char *check, const char *text)
{
    json_array_append_new(
        out, json_pack("{s:s, s:s, s:s, s:s}", "check", check, "level", "ok", "finding", text, "advice", ""));
}

void findings_add_to_doctor(struct server *s, json_t *out)
{
    struct diagnosis q = {.server = s, .has_majority = server_has_majority(s)};
    size_t own = json_array_size(out);

    if (is_ready(s)) {
        diagnosis_init(&q, s, ALL_SUBJECTS);
    } else {
        diagnose_reach(&q);
        diagnose_partitions(&q);
    }
    for (uint32_t i = 0; i < q.count; i++) {
        struct finding *f = &q.findings[i];
        const char *check = finding_types[f->kind].check;

        if (f->kind == FINDING_NODE_DRAINED) /* clients do not notice it, so it is easily forgotten */
            f->level = LEVEL_WARN;
        if (f->kind == FINDING_REDIS_FSYNC || f->kind == FINDING_REDIRECTS_IGNORED) /* they fail no check */
            f->level = LEVEL_WARN;
        if (f->level >= LEVEL_WARN &&
            !(is_only_of(f, topology_node_id(s->topology)) && has_problem(out, own, check)))
            add_with_summary(out, row_of(f, "check", check), f);
    }
    if (q.has_majority && server_is_clustered(s))
        add_passed(out, "majority", "this node reaches a majority of the cluster");
    if (q.has_majority && !has_problem(out, json_array_size(out), "partitions") &&
        !has_problem(out, json_array_size(out), "data"))
        add_passed(out, "partitions", "every partition has its leader and its replicas");
    diagnosis_fini(&q);
}
