#include "cluster/replicate/replica_survey.h"

#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"

enum {
    PATIENCE_US = 10000000, /* for a node that is still recovering, and in a patient survey for any node */
    ABSENT_US = 2000000,
    PATIENT_TIMEOUT_MS = 5000,
    PATIENT_AGAIN_US = 200000,
    AGAIN_US = 5000,
};

void replica_survey_add(struct replica_survey *s, uint32_t node)
{
    if (node == s->part->r->node_id)
        return;
    s->nodes = mem_realloc(s->nodes, (s->count + 1) * sizeof(s->nodes[0]));
    s->nodes[s->count++] = (struct survey_node){.survey = s, .id = node};
}

struct survey_node *replica_survey_find(struct replica_survey *s, uint32_t node)
{
    for (unsigned i = 0; i < s->count; i++)
        if (s->nodes[i].id == node)
            return &s->nodes[i];
    return NULL;
}

static void note_error(struct survey_node *n, int err)
{
    const struct replica_survey *s = n->survey;
    uint64_t now = replication_now_us(), waited_us = now - s->begun_us;
    bool is_absent = err != ERR_AGAIN && err != ERR_TIMEOUT;

    n->state = waited_us >= (is_absent && !s->is_patient ? ABSENT_US : PATIENCE_US) ? SURVEY_GIVEN_UP
                                                                                    : SURVEY_UNANSWERED;
    n->not_before_us = now + (s->is_patient ? PATIENT_AGAIN_US : AGAIN_US);
    if (n->state != SURVEY_GIVEN_UP)
        return;
    if (s->is_patient)
        diag_warn("cannot query a replica's logs; records that exist only there are lost",
                  "partition=%u node=%u error=%s", s->part->index, n->id, err_name(err));
    else
        DIAG_EVERY(DIAG_INFO, "no response from a replica", "partition=%u node=%u error=%s", s->part->index,
                   n->id, err_name(err));
}

static void got_ends(struct bus_call *c, int err, struct slice payload)
{
    struct survey_node *n = CONTAINER_OF(c, struct survey_node, call);
    struct replica_survey *s = n->survey;
    struct reader rd = reader_of(payload);

    CHECK(n->state == SURVEY_ASKED);
    n->state = SURVEY_ANSWERED;
    if (s->part->r->stopping)
        return;
    if (err == 0) {
        (void)reader_varint(&rd); /* its epoch */
        n->is_complete = s->asks_completeness && reader_u8(&rd) == 1;
    }
    while (err == 0 && reader_left(&rd) > 0) {
        struct log_end_entry e;

        err = log_end_get(&rd, s->part->index, &e);
        if (err == 0)
            s->found(s, n->id, &e);
    }
    if (err != 0)
        note_error(n, err);
    s->answered(s);
}

static void ask(struct survey_node *n)
{
    const struct replica_survey *s = n->survey;
    struct repl_shard *r = s->part->r;
    struct buf b = {0};

    buf_put_uvarint(&b, s->part->index);
    buf_put_varint(&b, s->part->rec.epoch);
    if (s->asks_completeness)
        buf_put_u8(&b, 1);
    n->state = SURVEY_ASKED;
    n->call = (struct bus_call){.worker = r->w, .done = got_ends};
    bus_shard_call(r->o.bus, r->index, n->id, BUS_LOG_ENDS, buf_slice(&b),
                   s->is_patient ? PATIENT_TIMEOUT_MS : ABSENT_US / 1000, &n->call);
    buf_fini(&b);
}

bool replica_survey_poll(struct replica_survey *s)
{
    uint64_t now = replication_now_us();
    bool done = true;

    if (s->begun_us == 0)
        s->begun_us = now;
    for (unsigned i = 0; i < s->count; i++) {
        struct survey_node *n = &s->nodes[i];

        if (n->state == SURVEY_UNANSWERED && now >= n->not_before_us)
            ask(n);
        else if (n->state == SURVEY_UNANSWERED)
            replication_arm_soon(s->part->r);
        done &= n->state >= SURVEY_ANSWERED;
    }
    return done;
}

void replica_survey_stop(struct replica_survey *s)
{
    for (unsigned i = 0; i < s->count; i++) {
        struct survey_node *n = &s->nodes[i];

        if (n->state == SURVEY_ASKED)
            bus_call_cancel(&n->call);
        if (n->state != SURVEY_ANSWERED)
            n->state = SURVEY_GIVEN_UP;
    }
}

void replica_survey_restart(struct replica_survey *s)
{
    replica_survey_stop(s);
    for (unsigned i = 0; i < s->count; i++)
        s->nodes[i] = (struct survey_node){.survey = s, .id = s->nodes[i].id};
    s->begun_us = 0;
}

void replica_survey_fini(struct replica_survey *s)
{
    mem_free(s->nodes);
}
