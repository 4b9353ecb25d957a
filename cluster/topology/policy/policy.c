#include "cluster/topology/policy/policy.h"

#include <stdatomic.h>

#include "base/diag.h"
#include "base/mem.h"
#include "base/regex.h"

/* Precedence between two values: declaration versus policy, or policy versus operator policy. */
enum winner { NEVER, FIRST, SECOND, SECOND_IN_QUORUM, LOWER, HIGHER };

static const struct key {
    const char *name, *argument;
    enum { IS_ANY, IS_TEXT, IS_WORD, IS_AGE, IS_INTEGER } kind;
    const char *words;
    int64_t min, max;
    const char *noun;
    enum winner with_operator, with_argument;
    unsigned not_for;
} keys[] = {
#define ANY IS_ANY, NULL, 0, 0
#define TEXT IS_TEXT, NULL, 0, 0
#define AGE IS_AGE, NULL, 0, 0
#define WORDS(words) IS_WORD, words, 0, 0
#define RANGE(min, max) IS_INTEGER, NULL, min, max
#define FROM(min) RANGE(min, INT64_MAX)
#define C POLICY_CLASSIC
#define Q POLICY_QUORUM
#define S POLICY_STREAM
#define KEY(...) {__VA_ARGS__},
#include "cluster/topology/policy/policy_keys.def"
};

/* Policies are matched on a worker, so all patterns of a vhost share one step budget per name. */
enum { CACHE_SIZE = 256, TOTAL_STEPS_MAX = 2000000 };

struct policy {
    struct pattern *pattern; /* owned */
    const json_t *definition;
    double priority;
    unsigned targets;
    /* Match cache with entries id << 1 | matches. Owned; NULL unless the policy applies to exchanges. An id
     * always denotes the same name, so entries never go stale. */
    _Atomic uint64_t *matched;
};

/* ---- checking ---- */

bool policy_is_component(struct slice component)
{
    return slice_eq(component, PARAMETER_POLICY) || slice_eq(component, PARAMETER_OPERATOR_POLICY);
}

unsigned policy_targets(const char *apply_to)
{
    static const struct {
        const char *word;
        unsigned targets;
    } words[] = {{"all", C | Q | S | POLICY_EXCHANGE},
                 {"queues", C | Q | S},
                 {"exchanges", POLICY_EXCHANGE},
                 {"classic_queues", C},
                 {"quorum_queues", Q},
                 {"streams", S}};

    for (size_t i = 0; i < ARRAY_LEN(words); i++)
        if (strcmp(words[i].word, apply_to) == 0)
            return words[i].targets;
    return 0;
}

static const struct key *key_named(const char *name)
{
    for (size_t i = 0; i < ARRAY_LEN(keys); i++)
        if (strcmp(keys[i].name, name) == 0)
            return &keys[i];
    return NULL;
}

static bool is_among(const char *words, const char *word)
{
    for (size_t n; *words != '\0'; words += n + (words[n] == ' ')) {
        n = strcspn(words, " ");
        if (n == strlen(word) && memcmp(words, word, n) == 0)
            return true;
    }
    return false;
}

static bool is_age(const char *text)
{
    size_t digits = strspn(text, "0123456789");

    return digits > strspn(text, "0") && digits <= 10 && strlen(text) == digits + 1 &&
           strchr("YMDhms", text[digits]) != NULL;
}

static bool fits(const struct key *k, const json_t *value)
{
    const char *text = json_string_value(value);

    if (k->kind == IS_ANY)
        return true;
    if (k->kind == IS_INTEGER)
        return json_is_integer(value) && json_integer_value(value) >= k->min &&
               json_integer_value(value) <= k->max;
    if (text == NULL || strlen(text) > UINT8_MAX) /* names are short strings in AMQP */
        return false;
    return k->kind == IS_TEXT || (k->kind == IS_AGE ? is_age(text) : is_among(k->words, text));
}

static bool check_retries(const json_t *definition, struct buf *why)
{
    const char *type = json_string_value(json_object_get(definition, "delayed-retry-type"));
    long long min = json_integer_value(json_object_get(definition, "delayed-retry-min"));
    long long max = json_integer_value(json_object_get(definition, "delayed-retry-max"));

    if (type != NULL && strcmp(type, "disabled") != 0 && min == 0)
        buf_printf(why, "delayed-retry-min is required when delayed-retry-type is %s", type);
    else if (max != 0 && max < min)
        buf_printf(why, "delayed-retry-max (%lld) must not be smaller than delayed-retry-min (%lld)", max,
                   min);
    else
        return true;
    return false;
}

bool policy_check_definition(const json_t *definition, bool of_operator, struct buf *why)
{
    const json_t *value;
    const char *name;

    if (json_object_size(definition) == 0) {
        buf_put_str(why,
                    json_is_object(definition) ? "no policy provided" : "definition must be a dictionary");
        return false;
    }
    json_object_foreach ((json_t *)definition, name, value) {
        const struct key *k = key_named(name);

        if (k == NULL || (of_operator && k->with_operator == NEVER)) {
            buf_printf(why, "[{<<\"%.200s\">>,", name);
            parameter_write_term(why, value);
            buf_put_str(why, "}] are not recognised policy settings");
            return false;
        }
        if (!fits(k, value)) {
            parameter_write_term(why, value);
            buf_printf(why, " is not a valid %s", k->noun);
            return false;
        }
    }
    return check_retries(definition, why);
}

/* ---- matching ---- */

struct policy *policy_new(const json_t *value)
{
    const char *pattern = json_string_value(json_object_get(value, "pattern"));
    const char *apply_to = json_string_value(json_object_get(value, "apply-to"));
    struct policy p = {.definition = json_object_get(value, "definition"),
                       .priority = json_number_value(json_object_get(value, "priority"))};
    struct policy *made;

    if (pattern == NULL || apply_to == NULL || (p.pattern = pattern_new(slice_str(pattern), NULL)) == NULL)
        return NULL;
    p.targets = policy_targets(apply_to);
    for (size_t i = 0; i < ARRAY_LEN(keys); i++)
        if (json_object_get(p.definition, keys[i].name) != NULL)
            p.targets &= ~keys[i].not_for;
    if (p.targets & POLICY_EXCHANGE)
        p.matched = mem_calloc(CACHE_SIZE, sizeof(*p.matched));
    made = mem_alloc(sizeof(*made));
    *made = p;
    return made;
}

void policy_free(struct policy *p)
{
    if (p == NULL)
        return;
    pattern_free(p->pattern);
    mem_free((void *)p->matched);
    mem_free(p);
}

struct search {
    enum policy_target target;
    struct slice name;
    uint64_t id, steps;
    bool uncached;
    const struct topo_parameter *best;
};

static bool matches(const struct policy *p, struct search *s)
{
    uint64_t entry;

    if (s->target != POLICY_EXCHANGE || s->uncached)
        return pattern_match_counted(p->pattern, s->name, &s->steps) == PATTERN_MATCHES;
    entry = atomic_load_explicit(&p->matched[s->id % CACHE_SIZE], memory_order_relaxed);
    if (entry >> 1 != s->id) {
        entry = s->id << 1 | (pattern_match_counted(p->pattern, s->name, &s->steps) == PATTERN_MATCHES);
        atomic_store_explicit(&p->matched[s->id % CACHE_SIZE], entry, memory_order_relaxed);
    }
    return (entry & 1) != 0;
}

static bool consider(const struct topo_parameter *candidate, void *arg)
{
    const struct policy *p = candidate->policy;
    struct search *s = arg;

    if (p != NULL && (p->targets & s->target) &&
        (s->best == NULL || p->priority > s->best->policy->priority) && matches(p, s))
        s->best = candidate;
    if (s->steps <= TOTAL_STEPS_MAX)
        return true;
    DIAG_EVERY(DIAG_WARN, "policies skipped: their patterns take too long to match", "vhost=\"%.*s\"",
               (int)candidate->scope.len, (const char *)candidate->scope.data);
    return false;
}

static const struct topo_parameter *best_of(const struct topology *v, struct slice component,
                                            struct slice vhost, struct search s)
{
    if (vhost.len != 0) /* a hidden queue has none */
        topo_each_parameter(v, component, vhost, consider, &s);
    return s.best;
}

struct policies topo_policies_of(const struct topology *v, enum policy_target target, struct slice vhost,
                                 struct slice name, uint64_t id)
{
    struct search s = {.target = target, .name = name, .id = id};

    return (struct policies){best_of(v, PARAMETER_POLICY, vhost, s),
                             best_of(v, PARAMETER_OPERATOR_POLICY, vhost, s), target};
}

/* ---- merging ---- */

static const json_t *value_in(const struct topo_parameter *p, const char *key)
{
    return p == NULL ? NULL : json_object_get(p->policy->definition, key);
}

static struct slice alternate_of(const struct topology *v, const struct topo_exchange *x, bool uncached)
{
    struct search s = {.target = POLICY_EXCHANGE, .name = x->name, .id = x->id, .uncached = uncached};
    const char *name =
        json_string_value(value_in(best_of(v, PARAMETER_POLICY, x->vhost, s), "alternate-exchange"));

    return name == NULL ? SLICE_NONE : slice_str(name);
}

struct slice topo_policy_alternate(const struct topology *v, const struct topo_exchange *x)
{
    return alternate_of(v, x, false);
}

struct slice topo_policy_alternate_uncached(const struct topology *v, const struct topo_exchange *x)
{
    return alternate_of(v, x, true);
}

/* A negative limit means unlimited, so it compares highest. */
static bool second_wins(enum winner w, enum policy_target target, int64_t first, int64_t second)
{
    if (w == LOWER || w == HIGHER)
        return ((uint64_t)second < (uint64_t)first) == (w == LOWER);
    return w == SECOND || (w == SECOND_IN_QUORUM && target == POLICY_QUORUM);
}

static const json_t *value_of(const struct policies *p, const struct key *k)
{
    const json_t *own = value_in(p->policy, k->name), *operators = value_in(p->operator_policy, k->name);

    if (own == NULL || operators == NULL)
        return own != NULL ? own : operators;
    return second_wins(k->with_operator, p->target, json_integer_value(own), json_integer_value(operators))
               ? operators
               : own;
}

json_t *policies_definition(const struct policies *p)
{
    json_t *all = json_object();

    for (size_t i = 0; i < ARRAY_LEN(keys); i++) {
        const json_t *value = value_of(p, &keys[i]);

        if (value != NULL)
            (void)json_object_set_new(all, keys[i].name, json_deep_copy(value));
    }
    return all;
}

void policies_merge(const struct policies *p, const struct policy_merger *m)
{
    for (const struct key *k = keys; k < keys + ARRAY_LEN(keys); k++) {
        const json_t *value = k->argument == NULL ? NULL : value_of(p, k);
        struct policy_value ours = {.is_number = json_is_integer(value), .number = json_integer_value(value)};
        struct policy_value declared = {0};

        /* A declaration cannot override an operator policy. */
        bool of_operator = k->with_operator == SECOND && value_in(p->operator_policy, k->name) != NULL;

        if (value == NULL || !fits(k, value))
            continue;
        if (!ours.is_number)
            ours.text = slice_str(json_string_value(value));
        if (!m->declared(m->arg, k->argument, &declared) || of_operator ||
            second_wins(k->with_argument, p->target, declared.number, ours.number))
            m->set(m->arg, k->argument, &ours);
    }
}
