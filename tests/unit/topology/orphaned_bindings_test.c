/* A deletion hides all bindings at once, and nobody can tell when a node frees them. */
#include <criterion/criterion.h>

#include "base/rand.h"
#include "cluster/topology/image.h"
#include "cluster/topology/orphaned_bindings.h"
#include "log/effect.h"

#define ROOT SLICE_LIT("/")
#define KEY SLICE_LIT("a")

/* Both apply the same commands. `prompt` frees its orphans after each one. */
static struct topo_state prompt, late;
static struct buf command;

static uint64_t apply(void)
{
    struct topo_result one, other;

    cr_assert_eq(topo_state_apply(&prompt, buf_slice(&command), &one), 0);
    cr_assert_eq(topo_state_apply(&late, buf_slice(&command), &other), 0);
    cr_assert(one.err == other.err && one.id == other.id);
    buf_clear(&command);
    topo_free_orphans(&prompt, UINT64_MAX);
    topo_retired_free(&prompt.retired);
    topo_retired_free(&late.retired);
    return one.id;
}

static void set_up(void)
{
    topo_cmd_form(&command, (const uint8_t *)"0123456789abcdef", 32, EFFECT_LEVEL_MAX,
                  (const uint8_t *)"salt");
    apply();
}

static void tear_down(void)
{
    topo_state_free(&prompt);
    topo_state_free(&late);
    buf_fini(&command);
}

TestSuite(orphaned_bindings, .init = set_up, .fini = tear_down);

static struct slice letter(uint64_t n)
{
    return slice_of(&"abcdefghijklmnopqrstuvwxyz"[n], 1);
}

static uint64_t queue(uint64_t n)
{
    topo_cmd_queue_declare(&command, &(struct topo_queue){.vhost = ROOT, .name = letter(n)});
    return apply();
}

/* Those from 3 on are auto-delete. */
static uint64_t exchange(uint64_t n)
{
    struct topo_exchange x = {
        .vhost = ROOT, .name = letter(n), .type = n % 2 ? TOPO_HEADERS : TOPO_TOPIC, .auto_delete = n >= 3};

    topo_cmd_exchange_declare(&command, &x);
    return apply();
}

static void bind_keys(uint64_t source, enum topo_binding_kind kind, uint64_t destination, uint64_t count)
{
    for (uint64_t i = 0; i < count; i++) {
        topo_cmd_bind(&command, &(struct topo_binding){source, kind, destination, letter(i), SLICE_NONE});
        apply();
    }
}

static bool show_binding(const struct topo_binding *b, void *out)
{
    topo_key_binding(out, b);
    return true;
}

static void show(const struct topology *v, struct buf *out)
{
    topo_state_encode(v, out);
    topo_image_definitions(v, out);
    for (uint64_t id = 1; id < v->next_id; id++) {
        topo_bindings_to(v, TOPO_TO_QUEUE, id, show_binding, out);
        topo_bindings_to(v, TOPO_TO_EXCHANGE, id, show_binding, out);
        topo_match_all(v, id, show_binding, out);
        topo_match_direct(v, id, KEY, show_binding, out);
        topo_match_topic(v, id, KEY, show_binding, out);
        if (topo_exchange_by_id(v, id) != NULL)
            topo_match_headers(v, topo_exchange_by_id(v, id), SLICE_NONE, show_binding, out);
    }
}

static void assert_alike(void)
{
    struct buf one = {0}, other = {0};

    show(&prompt.v, &one);
    show(&late.v, &other);
    cr_assert(slice_eq(buf_slice(&one), buf_slice(&other)), "after entry %u", (unsigned)late.v.index);
    buf_fini(&one);
    buf_fini(&other);
}

Test(orphaned_bindings, a_deletion_is_complete_before_its_bindings_are_freed)
{
    uint64_t q = queue(0), unused = exchange(3);

    bind_keys(exchange(1), TOPO_TO_QUEUE, q, 26);
    bind_keys(unused, TOPO_TO_QUEUE, q, 26);
    topo_cmd_queue_delete(&command, q);
    apply();
    cr_assert_null(topo_exchange_by_id(&late.v, unused));
    cr_assert_eq(prompt.v.bindings.count, 0);
    cr_assert_eq(late.v.bindings.count, 52);
    topo_cmd_unbind(&command, &(struct topo_binding){unused, TOPO_TO_QUEUE, q, KEY, SLICE_NONE});
    apply();
    assert_alike();
    cr_assert(topo_free_orphans(&late, 46));
    cr_assert_eq(late.v.bindings.count, 6);
    cr_assert(topo_free_orphans(&late, 20));
    cr_assert_not(topo_free_orphans(&late, 20));
    cr_assert_eq(
        late.v.bindings.count + late.v.bindings_by_terms.count + late.v.bindings_by_destination.count, 0);
}

Test(orphaned_bindings, nodes_that_free_them_at_different_times_agree)
{
    unsigned with_orphans = 0;
    struct rand r;

    rand_seed(&r, 1);
    for (unsigned i = 0; i < 500; i++) {
        uint64_t action = rand_below(&r, 8), x = rand_below(&r, 5), n = rand_below(&r, 5);
        uint64_t source = exchange(x), count = rand_below(&r, 15);

        if (action < 3) {
            bind_keys(source, TOPO_TO_QUEUE, queue(n), count);
        } else if (action < 5) {
            bind_keys(source, TOPO_TO_EXCHANGE, exchange(n), count);
        } else if (action < 6) {
            topo_cmd_queue_delete(&command, queue(n));
            apply();
        } else {
            topo_cmd_exchange_delete(&command, ROOT, letter(x), action == 7);
            apply();
        }
        with_orphans += topo_free_orphans(&late, count / 2);
        assert_alike();
    }
    cr_assert_gt(with_orphans, 100);
}
