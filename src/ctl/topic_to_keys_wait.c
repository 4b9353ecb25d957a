#include "ctl/topic_to_keys_wait.h"

#include <jansson.h>
#include <stdio.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/mem.h"
#include "ctl/client/admin_client.h"

enum { POLL_US = 20000 };

/* `goals` holds the first end offset reported for each topic partition. Truncation can lower an end
 * offset. */
static bool has_caught_up(const json_t *rows, json_t *goals)
{
    bool all = json_array_size(rows) != 0;

    for (size_t i = 0; i < json_array_size(rows); i++) {
        const json_t *row = json_array_get(rows, i);
        json_t *end = json_object_get(row, "end");
        json_int_t next = json_integer_value(json_object_get(row, "next"));

        if (i == json_array_size(goals))
            json_array_append_new(goals, json_null());
        if (json_is_integer(end) && json_is_null(json_array_get(goals, i)))
            json_array_set(goals, i, end);
        all &= json_is_integer(end) &&
               (next >= json_integer_value(end) || next >= json_integer_value(json_array_get(goals, i)));
    }
    return all;
}

int sink_wait(const struct ctl_options *o, int argc, char **argv, uint64_t until_us)
{
    json_t *goals = json_array();
    bool caught_up = false;
    int code = EXIT_DONE;

    while (code == EXIT_DONE && !caught_up) {
        json_t *rows = client_ask_json(o, argc, argv, false, &code);

        caught_up = has_caught_up(rows, goals);
        json_decref(rows);
        if (code == EXIT_DONE && !caught_up && clock_mono_us() > until_us) {
            fprintf(stderr, "gomsgctl: the sink has not caught up in time; gomsgctl sink lag shows why\n");
            code = EXIT_REFUSED;
        } else if (!caught_up) {
            usleep(POLL_US);
        }
    }
    json_decref(goals);
    return code;
}
