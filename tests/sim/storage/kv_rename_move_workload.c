/* See kv_rename_move_workload.h. */
#include "kv_rename_move_workload.h"

#include <stdio.h>

#include "../shuffle.h"
#include "base/check.h"

#define STEPS_KEY SLICE_LIT("steps")

static struct slice name_after(unsigned steps)
{
    static const char names[SHUFFLE_NAMES + 1] = "abcde";

    return slice_of(&names[steps % SHUFFLE_NAMES], 1);
}

static struct slice element(unsigned number, char room[SHUFFLE_ELEMENT_BYTES + 1])
{
    snprintf(room, SHUFFLE_ELEMENT_BYTES + 1, "%-*u", SHUFFLE_ELEMENT_BYTES, number);
    return slice_of(room, SHUFFLE_ELEMENT_BYTES);
}

void kv_shuffle_step(struct kv_ctx *c)
{
    char a[SHUFFLE_ELEMENT_BYTES + 1], b[SHUFFLE_ELEMENT_BYTES + 1];
    struct slice name, value;
    int64_t step, len;
    uint64_t n;

    CHECK(kv_string_incr(c, STEPS_KEY, 1, &step) == 0);
    name = name_after((unsigned)step - 1);
    for (unsigned i = 0; step == 1 && i < SHUFFLE_LENGTH; i++) {
        value = element(i, a);
        CHECK(kv_list_push(c, name, KV_TAIL, &value, 1, false, &n) == 0);
    }
    value = element(shuffle_moved((unsigned)step), a);
    CHECK(kv_list_remove(c, name, 1, value, SIZE_MAX, &n) == 0);
    CHECK(kv_list_insert(c, name, true, element(shuffle_pivot((unsigned)step), b), value, SIZE_MAX, &len) ==
          0);
    CHECK(kv_key_rename(c, name, c, name_after((unsigned)step), SIZE_MAX) == 0);
}

bool kv_shuffle_is_consistent(struct kv_ctx *c)
{
    char room[SHUFFLE_ELEMENT_BYTES + 1];
    unsigned order[SHUFFLE_LENGTH];
    struct slice value;
    int64_t steps = 0;
    uint64_t len;

    if (kv_string_get(c, STEPS_KEY, &value) == 0 && !slice_to_i64(value, &steps))
        return false;
    for (unsigned i = 0; i < SHUFFLE_NAMES; i++) {
        if (kv_list_len(c, name_after((unsigned)steps + i), &len) != 0 ||
            len != (i == 0 && steps != 0 ? SHUFFLE_LENGTH : 0))
            return false;
    }
    shuffle_order((unsigned)steps, order);
    for (unsigned i = 0; steps != 0 && i < SHUFFLE_LENGTH; i++) {
        if (kv_list_get(c, name_after((unsigned)steps), i, &value) != 0 ||
            !slice_eq(value, element(order[i], room)))
            return false;
    }
    return true;
}
