#include <criterion/criterion.h>
#include <stdio.h>

#include "base/err.h"
#include "base/mem.h"
#include "base/rand.h"
#include "base/regex.h"
#include "cluster/topology/state.h"

static void apply(struct topo_state *s, struct buf *command, struct topo_result *ret)
{
    cr_assert_eq(topo_state_apply(s, buf_slice(command), ret), 0);
    buf_clear(command);
    topo_retired_free(&s->retired);
}

static void formed(struct topo_state *s)
{
    struct buf b = {0};
    struct topo_result r;

    topo_cmd_form(&b, (const uint8_t *)"0123456789abcdef", 32, 1, (const uint8_t *)"salt");
    apply(s, &b, &r);
    cr_assert_eq(r.err, 0);
    buf_fini(&b);
}

/* The definition, by recursion: `*` one word, `#` any number (AMQP 0-9-1, 3.1.3.3). */
static bool naive(const char *p, const char *k)
{
    size_t pw = strcspn(p, "."), kw = strcspn(k, ".");
    bool p_last = p[pw] == '\0', k_last = k[kw] == '\0';

    if (pw == 1 && p[0] == '#') {
        for (const char *rest = k;;) {
            if (p_last)
                return true;
            if (naive(p + pw + 1, rest))
                return true;
            size_t w = strcspn(rest, ".");
            if (rest[w] == '\0')
                /* all words eaten: what is left of the pattern must accept nothing */
                return strspn(p + pw + 1, "#.") == strlen(p + pw + 1);
            rest += w + 1;
        }
    }
    if (!(pw == 1 && p[0] == '*') && (pw != kw || memcmp(p, k, pw) != 0))
        return false;
    if (p_last && k_last)
        return true;
    if (p_last)
        return false;
    if (k_last)
        return strspn(p + pw + 1, "#.") == strlen(p + pw + 1);
    return naive(p + pw + 1, k + kw + 1);
}

static bool collect(const struct topo_binding *x, void *arg)
{
    unsigned *seen = arg;
    unsigned id;

    cr_assert_eq(sscanf((const char *)x->args.data, "%u", &id), 1);
    seen[id]++;
    return true;
}

static void random_words(struct rand *r, const char *const *words, unsigned n, char *out)
{
    unsigned count = 1 + (unsigned)rand_below(r, 4);

    out[0] = '\0';
    for (unsigned i = 0; i < count; i++) {
        if (i > 0)
            strcat(out, ".");
        strcat(out, words[rand_below(r, n)]);
    }
}

#define BINDINGS 300

Test(match, topic_routing_agrees_with_its_definition)
{
    static const char *const pattern_words[] = {"a", "b", "ab", "*", "#"}, *const key_words[] = {"a", "b", "ab", "c"};
    static char patterns[BINDINGS][64];
    struct topo_state s = {0};
    struct buf b = {0};
    struct topo_result res;
    uint64_t exchange, queue;
    struct rand r;

    formed(&s);
    rand_seed(&r, 3);
    exchange = topo_exchange_find(&s.v, slice_str("/"), slice_str("amq.topic"))->id;
    topo_cmd_queue_declare(&b, &(struct topo_queue){.vhost = slice_str("/"), .name = slice_str("q"), .durable = true});
    apply(&s, &b, &res);
    queue = res.id;
    for (unsigned i = 0; i < BINDINGS; i++) {
        char id[16];

        random_words(&r, pattern_words, 5, patterns[i]);
        snprintf(id, sizeof(id), "%u ", i);
        topo_cmd_bind(&b, &(struct topo_binding){.source_id = exchange, .kind = TOPO_TO_QUEUE, .destination_id = queue, .routing_key = slice_str(patterns[i]), .args = slice_str(id)});
        apply(&s, &b, &res);
        cr_assert_eq(res.err, 0);
    }
    for (int round = 0; round < 500; round++) {
        unsigned seen[BINDINGS] = {0};
        char key[64];

        random_words(&r, key_words, 4, key);
        topo_match_topic(&s.v, exchange, slice_str(key), collect, seen);
        for (unsigned i = 0; i < BINDINGS; i++)
            cr_assert_eq(seen[i], naive(patterns[i], key), "pattern %s key %s: %u", patterns[i], key, seen[i]);
    }
    buf_fini(&b);
    topo_state_free(&s);
}

static bool count(const struct topo_binding *x, void *arg)
{
    (void)x;
    ++*(unsigned *)arg;
    return true;
}

Test(match, hostile_patterns_and_odd_keys)
{
    struct topo_state s = {0};
    struct buf b = {0};
    struct topo_result res;
    uint64_t exchange, queue;
    char hostile[256], key[256];
    unsigned n = 0;

    formed(&s);
    exchange = topo_exchange_find(&s.v, slice_str("/"), slice_str("amq.topic"))->id;
    topo_cmd_queue_declare(&b, &(struct topo_queue){.vhost = slice_str("/"), .name = slice_str("q"), .durable = true});
    apply(&s, &b, &res);
    queue = res.id;
    for (size_t i = 0; i < 255; i++) {
        hostile[i] = i % 2 == 0 ? '#' : '.';
        key[i] = i % 2 == 0 ? 'a' : '.';
    }
    hostile[254] = 'z'; /* never matches: the walk must still end soon */
    topo_cmd_bind(&b, &(struct topo_binding){.source_id = exchange, .kind = TOPO_TO_QUEUE, .destination_id = queue, .routing_key = slice_of(hostile, 255)});
    apply(&s, &b, &res);
    topo_cmd_bind(&b, &(struct topo_binding){.source_id = exchange, .kind = TOPO_TO_QUEUE, .destination_id = queue, .routing_key = slice_str("")});
    apply(&s, &b, &res);
    topo_cmd_bind(&b, &(struct topo_binding){.source_id = exchange, .kind = TOPO_TO_QUEUE, .destination_id = queue, .routing_key = slice_of("a\0b", 3)});
    apply(&s, &b, &res);
    topo_match_topic(&s.v, exchange, slice_of(key, 255), count, &n);
    cr_assert_eq(n, 0);
    topo_match_topic(&s.v, exchange, slice_str(""), count, &n);
    cr_assert_eq(n, 1, "the empty key matches the empty pattern");
    topo_match_topic(&s.v, exchange, slice_of("a\0b", 3), count, &n);
    cr_assert_eq(n, 2, "bytes that the encoding escapes are matched as they are");
    topo_match_direct(&s.v, exchange, slice_of("a\0b", 3), count, &n);
    cr_assert_eq(n, 3);
    buf_fini(&b);
    topo_state_free(&s);
}

static enum pattern_result match_pattern(const char *pattern, const char *name, uint64_t *steps)
{
    struct pattern *p = pattern_new(slice_str(pattern), NULL);
    enum pattern_result result;

    cr_assert_not_null(p, "%s", pattern);
    result = pattern_match_counted(p, slice_str(name), steps);
    pattern_free(p);
    return result;
}

Test(match, a_name_that_begins_otherwise_misses_without_a_step)
{
    static const char *const matching[][2] = {
        {"^ab$", "ab"},   {"^ab?$", "a"},    {"^ab*c", "ac"},     {"^ab{0}c", "ac"}, {"^ab(?#x)?c", "ac"},
        {"^ab|c", "xc"},  {"^ab\\E?c", "ac"}, {"^a\\.?b", "ab"},   {"^a.c", "abc"},   {"^a\\.b", "a.b"},
        {"^a\\d", "a1"}, {"ab", "xab"},     {"^ab(?i)c", "abC"}, {"^", ""},
    };
    uint64_t steps = 0;

    cr_assert_eq(match_pattern("^tenant-12$", "tenant-13", &steps), PATTERN_MISSES);
    cr_assert_eq(match_pattern("^app\\.a\\..*", "app.ab.c", &steps), PATTERN_MISSES);
    cr_assert_eq(match_pattern("^long", "lo", &steps), PATTERN_MISSES);
    cr_assert_eq(steps, 0);
    for (size_t i = 0; i < ARRAY_LEN(matching); i++)
        cr_assert_eq(match_pattern(matching[i][0], matching[i][1], &steps), PATTERN_MATCHES, "%s", matching[i][0]);
}
