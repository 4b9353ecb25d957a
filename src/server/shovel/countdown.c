/* Keeps the count of src-delete-after in the shovel's parameter, so that it survives a failover.
 *
 * Messages are acknowledged only after the count includes them, so the source never loses more than the limit.
 * Each source connection claims the count for its node, after which the previous node cannot change it. */
#include "base/clock.h"
#include "base/thread.h"
#include "server/shovel/stored.h"
#include "server/shovel/task.h"

enum { SAVE_US = 500 * 1000 };
enum change { CLAIM, SAVE, DELETE };

/* False: another node has claimed the count. */
static bool put_change(struct shovel_task *t, enum change change, const struct topo_parameter *p,
                       json_t *stored, struct buf *out)
{
    int64_t self = t->spec.node;

    if (change == DELETE) {
        if (shovel_number(stored, "remaining", -1) == 0) /* otherwise it was set again */
            topo_cmd_parameter_delete(out, p->component, p->scope, p->name);
        return true;
    }
    if (change == CLAIM)
        t->remaining = shovel_number(stored, "remaining", t->remaining);
    else if (shovel_number(stored, "node", self) != self)
        return false;
    json_object_set_new(stored, "remaining", json_integer(t->remaining));
    json_object_set_new(stored, "node", json_integer(self));
    shovel_stored_put(out, p, stored);
    return true;
}

/* ERR_EXISTS: another node has the count. If the parameter was deleted or has another value, a claim fails in
 * the same way, and other changes do nothing. */
static int try_change(struct shovel_task *t, enum change change)
{
    const struct topology *v = topology_pin(t->server->topology);
    const struct topo_parameter *p =
        topo_parameter_find(v, PARAMETER_SHOVEL, slice_str(t->spec.vhost), slice_str(t->spec.name));
    json_t *stored = p == NULL ? NULL : shovel_stored(p);
    json_t *value = p == NULL ? NULL : shovel_parameter_value(t->server->config, p);
    struct topology_proposal proposal = {0};
    size_t guard_len = 0;
    int err = change == CLAIM ? ERR_EXISTS : 0;

    if (p != NULL && json_equal(value, t->spec.settings)) {
        shovel_guard(&proposal.command, v, p);
        guard_len = proposal.command.len;
        err = put_change(t, change, p, stored, &proposal.command) ? 0 : ERR_EXISTS;
    }
    topology_unpin(t->server->topology);
    if (proposal.command.len != guard_len)
        err = topology_propose_wait(t->server->topology, &proposal);
    buf_fini(&proposal.command);
    json_decref(value);
    json_decref(stored);
    return err;
}

static bool apply(struct shovel_task *t, enum change change)
{
    int err;

    while ((err = try_change(t, change)) != 0) {
        if (err == ERR_EXISTS)
            return amqp_link_fail(&t->source.link, "the shovel was changed, or has moved to another node");
        if (err == ERR_INVALID || !wire_may_wait(&t->source.link.wire))
            return amqp_link_fail(&t->source.link, "cannot store the count of src-delete-after: %s",
                                  topology_answer_text(err));
        thread_sleep_ms(WIRE_TICK_MS);
    }
    return true;
}

bool shovel_countdown_claim(struct shovel_task *t, int64_t limit)
{
    t->remaining = limit;
    return apply(t, CLAIM);
}

void shovel_countdown_add(struct shovel_task *t, uint64_t delivery_tag)
{
    if (t->window.unsaved++ == 0)
        t->window.save_us = clock_mono_us() + SAVE_US;
    t->remaining--;
    amqp_put_basic_ack(&t->window.unsaved_acks, AMQP_LINK_CHANNEL,
                       &(struct amqp_basic_ack){.delivery_tag = delivery_tag});
}

bool shovel_countdown_save(struct shovel_task *t, bool at_once)
{
    struct shovel_window *w = &t->window;

    if (w->unsaved == 0 || (!at_once && w->unsaved < t->prefetch && clock_mono_us() < w->save_us))
        return true;
    if (!shovel_check(t, &t->source, apply(t, SAVE)))
        return false;
    buf_put_slice(&t->source.link.wire.out, buf_slice(&w->unsaved_acks));
    buf_clear(&w->unsaved_acks);
    w->unsaved = 0;
    (void)wire_send(&t->source.link.wire); /* the next read reports a failure */
    return true;
}

void shovel_countdown_finish(struct shovel_task *t)
{
    (void)apply(t, DELETE); /* the next task tries again */
}
