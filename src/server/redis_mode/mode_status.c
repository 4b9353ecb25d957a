/* Reports the layout to operators. Any thread that may block. */
#include "server/redis_mode/private.h"

static uint64_t percent_copied(struct server *s, const struct layout_state *state)
{
    struct transfer_response response = {0};

    if (state->stored.phase != LAYOUT_COPYING)
        return state->wants_primary == state->stored.primary ? 100 : 0;
    if (state->coordinator != 0)
        (void)layout_send(s, state->coordinator, 0, &(struct layout_request){.op = OP_PROGRESS}, &response);
    buf_fini(&response.data);
    return response.number;
}

static const char *phase_of(struct server *s, const struct layout_state *state)
{
    if (state->stored.phase != LAYOUT_STABLE)
        return phase_name(state->stored.phase);
    if (partitions_keys_frozen(s->partitions))
        return phase_name(LAYOUT_CLEANING);
    if (state->stored.refusal[0] != '\0')
        return state->stored.failed ? "failed" : "refused";
    if (state->wants_primary != state->stored.primary)
        return "checking";
    return phase_name(LAYOUT_STABLE);
}

json_t *admin_keys_mode(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    struct layout_state state = layout_state(s);

    (void)argc, (void)argv, (void)why;
    return json_pack("{s:s, s:s, s:s, s:I, s:o}", "mode", mode_name(state.stored.primary), "wanted",
                     mode_name(state.wants_primary), "phase", phase_of(s, &state), "copied_percent",
                     (json_int_t)percent_copied(s, &state), "reason",
                     admin_json_slice(slice_str(state.stored.refusal)));
}
