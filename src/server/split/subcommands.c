/* `config set cluster.total_partitions` and `partitions splits`. Any thread that may block. */
#include "server/split/private.h"

static int propose_count(struct server *s, uint32_t count)
{
    struct topology_proposal p = {0};
    int err;

    topo_cmd_partitions_raise(&p.command, count);
    err = topology_propose_wait(s->topology, &p);
    buf_fini(&p.command);
    return err;
}

int splits_raise(struct server *s, struct slice count, struct buf *why)
{
    int64_t n;
    int err;

    if (!slice_to_i64(count, &n) || n < 1 || n > PARTITION_COUNT_MAX) {
        buf_printf(why, PARTITIONS_OPTION " must be a number from 1 to %u", PARTITION_COUNT_MAX);
        return ERR_INVALID;
    }
    err = __atomic_load_n(&s->state, __ATOMIC_ACQUIRE) == SERVER_READY ? propose_count(s, (uint32_t)n)
                                                                       : ERR_AGAIN;
    if (err == ERR_RANGE)
        buf_printf(why, PARTITIONS_OPTION " is %u and cannot be lowered", split_state(s).wanted);
    else if (err == ERR_LIMIT)
        buf_printf(why, "a cluster has at most %u partitions, including those without slots",
                   PARTITION_COUNT_MAX);
    else if (err != 0)
        buf_printf(why, PARTITIONS_OPTION ": %s", topology_answer_text(err));
    return err;
}

static json_t *partition_json(const struct split_state *state, enum split_side side)
{
    return state->pending ? json_integer(state->of[side].index) : json_null();
}

json_t *admin_partitions_splits(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    static const char *const phases[] = {"waiting", "copying", "cleaning"};
    struct split_state state = split_state(s);
    struct transfer_response progress = {0};
    json_t *reason;

    (void)argc, (void)argv, (void)why;
    if (state.pending && !state.sharded)
        buf_put_str(&progress.data, "slots move only while keys are sharded; see gomsgctl keys mode");
    else if (state.pending)
        (void)split_send(s, state.of[SOURCE].leader, &(struct split_request){.op = SPLIT_OP_PROGRESS},
                         &progress);
    if (!state.pending || state.phase == SPLIT_CLEANING)
        progress.number = 100;
    reason = admin_json_slice(slice_str(transfer_reason(&progress)));
    buf_fini(&progress.data);
    return json_pack("{s:i, s:i, s:s, s:o, s:o, s:I, s:o}", "partitions", (int)state.serving, "wanted",
                     (int)state.wanted, "phase", state.pending ? phases[state.phase] : "done", "source",
                     partition_json(&state, SOURCE), "target", partition_json(&state, TARGET),
                     "copied_percent", (json_int_t)progress.number, "reason", reason);
}
