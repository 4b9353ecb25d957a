/* Commands about function libraries that were built from the same view. */
#include <criterion/criterion.h>

#include "base/err.h"
#include "cluster/topology/libraries.h"
#include "cluster/topology/state.h"
#include "log/effect.h"

enum form { INDEXED, UNINDEXED, SETTING /* as below level 14 */ };

struct load {
    enum form form;
    const char *library, *function;
};

static void encode(const struct topology *v, struct load load, struct buf *out)
{
    struct topo_library l = {.name = slice_str(load.library), .source = slice_str(load.function)};
    struct buf functions = {0}, edits = {0};
    struct library_key key;

    if (load.form == INDEXED)
        topo_function_put(&functions, &(struct topo_function){.name = l.source});
    l.functions = buf_slice(&functions);
    topo_library_edit_put(&edits, LIBRARY_ADD, &l);
    if (load.form == SETTING)
        topo_cmd_config_put(out, library_key(&key, UNINDEXED_LIBRARY_SETTING, l.name), l.source);
    else
        topo_cmd_libraries_change(out, v, buf_slice(&edits));
    buf_fini(&functions);
    buf_fini(&edits);
}

static int apply(struct topo_state *s, struct buf *command)
{
    struct topo_result answer;

    cr_assert_eq(topo_state_apply(s, buf_slice(command), &answer), 0);
    buf_fini(command);
    return answer.err;
}

Test(libraries, the_second_of_two_loads_fails_if_their_names_may_clash)
{
    static const struct {
        struct load first, second;
        int err;
    } cases[] = {
        {{INDEXED, "a", "f"}, {INDEXED, "b", "g"}, 0},
        {{INDEXED, "a", "f"}, {INDEXED, "a", "f"}, 0},
        {{INDEXED, "a", "f"}, {INDEXED, "b", "F"}, ERR_MISMATCH},
        {{INDEXED, "a", "f"}, {INDEXED, "a", "g"}, ERR_MISMATCH},
        {{INDEXED, "a", "f"}, {UNINDEXED, "b", "f"}, ERR_MISMATCH},
        {{INDEXED, "a", "f"}, {SETTING, "b", "f"}, ERR_MISMATCH},
        {{UNINDEXED, "a", "f"}, {INDEXED, "b", "f"}, ERR_MISMATCH},
        {{SETTING, "a", "f"}, {INDEXED, "b", "f"}, ERR_MISMATCH},
    };

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct topo_state s = {.v.level = EFFECT_LEVEL_MAX};
        struct buf first = {0}, second = {0};

        encode(&s.v, (struct load){SETTING, "old", "old"}, &first);
        cr_assert_eq(apply(&s, &first), 0);
        encode(&s.v, cases[i].first, &first);
        encode(&s.v, cases[i].second, &second);
        cr_expect_eq(apply(&s, &first), 0, "%zu", i);
        cr_expect_eq(apply(&s, &second), cases[i].err, "%zu", i);
        topo_state_free(&s);
    }
}
