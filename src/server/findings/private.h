/* What the checks use to report findings. */
#ifndef GM_SERVER_FINDINGS_PRIVATE_H
#define GM_SERVER_FINDINGS_PRIVATE_H

#include "base/map.h"
#include "base/service_thread.h"
#include "server/findings/advice.h"
#include "server/findings/findings.h"
#include "server/status/status.h"

enum {
    NAMED_MAX = 5,  /* the most groups, queues, nodes or partitions to list */
    BACKLOG = 1000, /* below this, active consumers count as keeping up */
};

enum subject {
#define X(name, word) SUBJECT_##name,
#include "server/findings/subjects.def"
#undef X
    SUBJECTS
};
#define ALL_SUBJECTS ((1u << SUBJECTS) - 1)

enum finding_kind {
#define X(name, ...) FINDING_##name,
#include "server/findings/kinds.def"
#undef X
    FINDING_KINDS
};

extern const struct finding_type {
    const char *code;
    enum subject subject;
    const char *check;
    bool is_alarm;
    const char *summary;
} finding_types[FINDING_KINDS];

enum finding_level { LEVEL_OK, LEVEL_NOTE, LEVEL_WARN, LEVEL_BAD };
extern const char *const finding_levels[], *const finding_subjects[];

/* The text names the effect on clients, then the cause. Where it has nodes, "{nodes}" stands for them, and
 * "{is|are}" for the word that fits their number. */
struct finding {
    enum finding_kind kind;
    enum finding_level level;
    enum subject subject;
    char *text, *advice; /* owned */
    json_t *nodes;       /* owned: rows of the diagnosis */
    struct buf details;  /* figures and objects */
};

struct diagnosis {
    struct server *server;
    json_t *nodes; /* owned: node statistics with "facts"; NULL: this node is not ready */
    uint32_t subjects;
    enum subject subject; /* that is being examined */
    bool has_majority;
    bool is_periodic;         /* only summaries are needed */
    struct finding *findings; /* owned */
    uint32_t count, cap;
};

/* ---- list.c. A returned finding is valid until the next report. ---- */

#define PRINTF_LIKE(at) __attribute__((format(printf, at, (at) + 1)))
struct finding *finding_add(struct diagnosis *q, enum finding_kind kind, enum finding_level level,
                            const char *advice, const char *format, ...) PRINTF_LIKE(5);
/* Adds the node to a finding with the same text, if there is one. */
struct finding *finding_add_node(struct diagnosis *q, json_t *node, enum finding_kind kind,
                                 enum finding_level level, const char *advice, const char *format, ...)
    PRINTF_LIKE(6);
void finding_add_detail(struct finding *f, const char *format, ...) PRINTF_LIKE(2);
void finding_add_figure(struct finding *f, const char *format, ...)
    PRINTF_LIKE(2); /* of the node added last */
json_t *finding_text(const struct finding *f);
json_t *finding_summary(const struct finding *f);
void diagnosis_fini(struct diagnosis *q);

/* ---- collect.c ---- */

/* Examines the subjects of a new diagnosis, and records the result. */
void diagnosis_run(struct diagnosis *q);

/* ---- the checks ---- */

#define X(name, word) void diagnose_##word(struct diagnosis *q);
#include "server/findings/subjects.def"
#undef X
void diagnose_startup(struct diagnosis *q);
void diagnose_pops(struct diagnosis *q);
void diagnose_reach(struct diagnosis *q);
void diagnose_partitions(struct diagnosis *q); /* needs no node statistics */

bool has_exhausted(const json_t *node, enum engine e, enum engine_resource r);

static inline json_t *node_fact(const json_t *node, const char *name)
{
    return json_object_get(json_object_get(node, "facts"), name);
}

/* ---- node_facts.c: what only a node itself knows, beyond its statistics ---- */

json_t *node_facts(struct server *s);
/* transactions.c and largest.c have parts of that. */
json_t *open_transactions(struct server *s);
json_t *blocked_topic_partitions(struct server *s);
json_t *largest_logs(struct server *s);
/* Names the queues or topics that take the most of a resource on the finding's nodes. ENGINES: of any engine. */
void finding_add_largest(struct diagnosis *q, struct finding *f, enum engine e, enum engine_resource r);

/* ---- progress.c ---- */

int64_t stall_limit_ms(const struct server *s);
/* For how long evaluations have seen this position of a consumer or the like, which `name` and `part` identify. */
int64_t progress_stalled_ms(struct server *s, enum finding_kind kind, struct slice name, uint64_t part,
                            int64_t position);
/* Whether records wait for this reader for at least the stall limit. */
bool progress_is_late(struct server *s, enum finding_kind kind, struct slice name, int64_t end, int64_t lag);
void progress_forget_older(struct server *s, uint64_t than_us, uint64_t queues_than_us);

/* ---- watch.c ---- */

struct findings {
    struct service_thread thread;
    struct mutex lock;
    struct map positions GUARDED_BY(lock);
    json_t *current[SUBJECTS] GUARDED_BY(lock); /* owned: summary -> kind and level; NULL: not evaluated */
    json_t *unknown[SUBJECTS] GUARDED_BY(lock); /* owned: those that an incomplete evaluation did not see */
    uint64_t evaluated_us[SUBJECTS] GUARDED_BY(lock);
    bool is_known[SUBJECTS] GUARDED_BY(lock); /* a finding that is not in `current` is absent */
    json_t *events GUARDED_BY(lock);          /* owned */
    _Atomic uint32_t cpu_percent;             /* of all its cores, in the last minute */
    _Atomic bool is_wanted;
    /* the thread's */
    uint64_t due_us, allowed_us, previous_us, sampled_us, sampled_cpu_us;
};

void findings_record(const struct diagnosis *q, uint64_t began_us);

#endif
