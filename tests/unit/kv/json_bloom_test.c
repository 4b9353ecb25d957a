/* JSON documents and Bloom filters: replay over a fuzzy snapshot, memory accounting, and the object index. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <sys/mman.h>
#include <unistd.h>

#include "fixture.h"
#include "kv/bloom.h"
#include "kv/json.h"
#include "kv/json_edit.h"
#include "kv/snapshot.h"
#include "kv/state.h"

enum { SEEDS = 60, STEPS_MAX = 600, FAR_MS = 1000000 };
static const uint8_t cluster[16] = "test cluster id";

struct world {
    struct kv_options options;
    struct fixture leader;
    struct kv *follower; /* owned; NULL: the leader takes the snapshot */
    size_t applied;
    unsigned keys, steps;
};

static unsigned draw(struct world *w, unsigned below)
{
    return (unsigned)rand_below(&w->leader.rand, below);
}

static struct doc_value parsed(const char *text)
{
    struct doc_syntax_error why;
    struct doc_value v;

    CHECK(doc_parse(S(text), NULL, &v, &why) == 0);
    return v;
}

static void plan_edit(struct world *w, const struct doc_matches *m, struct buf *out)
{
    const struct doc_location *at = doc_match(m, draw(w, m->count));
    struct doc_value index = doc_unsigned(draw(w, at->value->len + 1)), argument;
    enum doc_operation operation = draw(w, 4) == 0 ? DOC_PUT : DOC_MERGE;
    char text[100];

    sprintf(text, "{\"a long name %u\":[%u.5],\"a long name %u\":null}", draw(w, 4), w->steps, draw(w, 4));
    if (m->locations[at->parent].value->type == DOC_OBJECT && at->depth > 1 && draw(w, 5) == 0) {
        operation = DOC_DELETE;
    } else if (at->value->type == DOC_STRING) {
        operation = DOC_APPEND;
        sprintf(text, "\"%u\"", w->steps);
    } else if (at->value->type == DOC_ARRAY) {
        operation = index.large < at->value->len && draw(w, 3) == 0 ? DOC_REMOVE : DOC_INSERT;
        sprintf(text, operation == DOC_REMOVE ? "[%u,1]" : "[%u,\"text\"]", (unsigned)index.large);
    }
    argument = parsed(text);
    doc_edit_write(out, operation, m, at, operation == DOC_INSERT ? &index : NULL, &argument);
    doc_fini(&argument);
}

static void change_document(struct world *w, struct slice key)
{
    struct path_node any = {.kind = PATH_WILDCARD}, path = {.kind = PATH_DESCENDANTS, .next = &any};
    const struct kv_json *document;
    struct doc_matches m = {0};
    struct buf edits = {0};

    if (kv_json_get(&w->leader.c, key, &document) != 0 || draw(w, 30) == 0) {
        struct doc_value root = parsed(draw(w, 2) ? "{\"a\":[],\"b\":\"\"}" : "{\"b\":[[-1]],\"a\":true}");

        kv_json_set_take(&w->leader.c, key, &root);
        return;
    }
    CHECK(doc_path_match(&path, NULL, &document->root, &m) == 0);
    plan_edit(w, &m, &edits);
    kv_json_edit(&w->leader.c, key, buf_slice(&edits));
    CHECK(kv_json_get(&w->leader.c, key, &document) == 0);
    CHECK(document->bytes == sizeof(*document) + doc_bytes(&document->root));
    doc_matches_fini(&m);
    buf_fini(&edits);
}

static bool may_grow(uint64_t bytes, void *arg)
{
    (void)bytes;
    (void)arg;
    return true;
}

static void ignore_result(bool added, void *arg)
{
    (void)added;
    (void)arg;
}

static void change_filter(struct world *w, struct slice key)
{
    struct slice items[] = {slice_of(&w->steps, sizeof(w->steps)), slice_of(&w->steps, 2)};
    struct bloom_insertion in = {items, ARRAY_LEN(items), SIZE_MAX, may_grow, ignore_result, NULL};
    struct kv_bloom plan = {.options = BLOOM_HASH_64, .expansion = 1 + draw(w, 2)};
    const struct kv_bloom *b;

    if (kv_bloom_get(&w->leader.c, key, &b) != 0) {
        CHECK(bloom_plan_first_layer(&plan, 1 + draw(w, 20), 0.001) == 0);
        kv_bloom_create(&w->leader.c, key, &plan);
    } else if (draw(w, 10) == 0) {
        kv_bloom_write(&w->leader.c, key, draw(w, b->count), draw(w, 4), items[0]);
    } else {
        CHECK(kv_bloom_add(&w->leader.c, key, &in) == 0 && bloom_contains(b, items[0]));
    }
    bloom_fini(&plan);
}

static void step(struct world *w)
{
    struct kv_ctx *c = &w->leader.c;
    uint8_t names[] = {(uint8_t)draw(w, w->keys), (uint8_t)draw(w, w->keys)};
    struct slice key = slice_of(names, 1), other = slice_of(names + 1, 1);
    enum kv_type type = kv_key_type(c, key);
    unsigned dice = draw(w, 100);

    if (dice < 5)
        kv_key_del(c, key);
    else if (dice < 10)
        kv_key_expire_at(c, key, FAR_MS + w->steps);
    else if (dice < 17 && names[0] != names[1])
        (dice < 13 ? kv_key_copy : kv_key_rename)(c, key, c, other, SIZE_MAX);
    else if (type == KV_JSON || (type == KV_NONE && dice % 2 == 0))
        change_document(w, key);
    else
        change_filter(w, key);
    w->steps++;
    fixture_commit(&w->leader);
}

static void follow(struct world *w, size_t batches)
{
    struct fixture part = w->leader;

    part.n = MIN_OF(part.n, w->applied + batches);
    fixture_replay(&part, w->applied, w->follower);
    w->applied = part.n;
}

static void on_lock(void *arg)
{
    (void)arg;
}

static void on_unlock(void *arg)
{
    struct world *w = arg;

    for (unsigned n = draw(w, 8); n > 0 && w->steps < STEPS_MAX; n--)
        step(w);
    if (w->follower != NULL)
        follow(w, draw(w, 8));
}

static bool is_wanted(void *arg)
{
    (void)arg;
    return true;
}

static int64_t log_end(void *arg)
{
    const struct world *w = arg;

    return (int64_t)(w->follower != NULL ? w->applied : w->leader.n);
}

static void snapshot_and_load(struct world *w)
{
    struct kv_snapshot_lock lock = {on_lock, on_unlock, is_wanted, log_end, w, NULL};
    struct kv *source = w->follower != NULL ? w->follower : w->leader.kv;
    int fd = memfd_create("snapshot", 0);
    struct kv_snapshot_result result;

    cr_assert_eq(kv_snapshot_write_fd(source, &lock, fd, cluster, 0, &result), 0);
    kv_free(w->follower);
    w->follower = kv_new(&w->options);
    cr_assert_eq(kv_snapshot_read(w->follower, fd, cluster, 0, result.start), 0);
    w->applied = (size_t)result.start;
    close(fd);
}

static void run(unsigned seed)
{
    struct world w = {.options.element_copy_max = seed % 3 == 0 ? 400 : 16, .keys = 1U << seed % 5};

    fixture_init(&w.leader, &w.options);
    rand_seed(&w.leader.rand, seed);
    for (unsigned n = draw(&w, 200); n > 0; n--)
        step(&w);
    snapshot_and_load(&w);
    if (seed % 2 == 0)
        snapshot_and_load(&w);
    follow(&w, w.leader.n);
    cr_assert_eq(kv_state_hash(w.follower), kv_state_hash(w.leader.kv), "seed %u", seed);
    for (unsigned name = 0; name < w.keys; name++)
        kv_key_del(&w.leader.c, slice_of(&name, 1));
    fixture_commit(&w.leader);
    follow(&w, w.leader.n);
    cr_assert(w.leader.kv->first.bytes == 0 && w.follower->first.bytes == 0, "seed %u", seed);
    kv_free(w.follower);
    fixture_fini(&w.leader);
}

Test(json_bloom, a_fuzzy_snapshot_and_the_log_reproduce_the_state)
{
    for (unsigned seed = 0; seed < SEEDS; seed++)
        run(seed);
}

Test(json_bloom, an_object_finds_its_members_while_it_grows_and_shrinks)
{
    enum { NAMES = 600, PHASE = 4000 };
    struct doc_value object = {.type = DOC_OBJECT};
    uint64_t expected[NAMES] = {0};
    struct rand r;

    rand_seed(&r, 1);
    for (uint64_t i = 1; i < 6 * PHASE; i++) {
        uint64_t name = rand_below(&r, NAMES);
        struct doc_value *member = doc_object_find(&object, slice_of(&name, sizeof(name)));

        cr_assert_eq(member == NULL ? 0 : member->large, expected[name]);
        expected[name] = rand_below(&r, 100) < (i / PHASE % 2 == 0 ? 90 : 1) ? i : 0;
        if (expected[name] != 0)
            *doc_object_put(&object, slice_of(&name, sizeof(name))) = doc_unsigned(i);
        else if (member != NULL)
            doc_object_remove(&object, member);
    }
    cr_assert_eq(object.index_log, 0);
    doc_fini(&object);
}

static void count_and_free(void *count, void (*fn)(void *p), void *p)
{
    ++*(unsigned *)count;
    fn(p);
}

Test(json_bloom, only_large_values_are_freed_in_the_background)
{
    unsigned deferred = 0;
    struct fixture f;

    fixture_init(&f, &(struct kv_options){.free_later = count_and_free, .free_arg = &deferred});
    for (unsigned large = 0; large < 2; large++) {
        struct kv_bloom plan = {.options = BLOOM_HASH_64, .expansion = 2};
        struct doc_value array = {.type = DOC_ARRAY};

        doc_array_resize(&array, large ? 10000 : 10);
        kv_json_set_take(&f.c, S("document"), &array);
        cr_assert_eq(bloom_plan_first_layer(&plan, large ? 1000000 : 10, 0.01), 0);
        kv_bloom_create(&f.c, S("filter"), &plan);
        bloom_fini(&plan);
        cr_assert(kv_key_del(&f.c, S("document")) && kv_key_del(&f.c, S("filter")));
        cr_assert_eq(deferred, 2 * large);
    }
    fixture_fini(&f);
}
