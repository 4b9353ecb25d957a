/* The sticky task assignor of Streams groups.
 *
 * An active task stays with its member, or else goes to a member that has it as a standby; assign_uniform then
 * balances the counts. Standbys of stateful tasks go to other processes: first to members that already have
 * the state, then to those with the fewest tasks. */
#include "stream/group_consumer_priv.h"

#include "base/check.h"
#include "base/mem.h"
#include "stream/group_assignors.h"

struct candidate {
    struct group_member *member;
    uint32_t process; /* the index of the first member of its process */
    struct tp_set active, standby;
};

struct task {
    uint64_t key;
    uint32_t wanted, copies; /* including the active one */
    uint32_t processes[1 + STREAMS_STANDBY_MAX];
};

/* Owns its arrays. */
struct plan {
    struct candidate *members;
    uint32_t member_count, process_count;
    uint32_t *first; /* each subtopology's first task, then the total */
    uint32_t subtopology_count;
    struct task *tasks;
    uint32_t *holder; /* per task: the member that has it as an active task */
    uint32_t task_count, copy_count;
};

static struct slice process_of(const struct group_member *m)
{
    return buf_slice(&m->consumer->streams->process_id);
}

static void list_members(struct plan *p, struct group *g)
{
    p->members = mem_calloc(g->member_count, sizeof(*p->members));
    EACH_MEMBER (m, g) {
        struct candidate *c = &p->members[p->member_count];

        c->member = m;
        while (!slice_eq(process_of(p->members[c->process].member), process_of(m)))
            c->process++;
        p->process_count += c->process == p->member_count++;
    }
}

static void list_tasks(struct plan *p, const struct streams_group *sg)
{
    uint32_t copies = MIN_OF(1 + sg->standby_replicas, p->process_count);

    CHECK(sg->standby_replicas <= STREAMS_STANDBY_MAX);
    p->subtopology_count = sg->task_counts.count;
    p->first = mem_calloc((size_t)p->subtopology_count + 1, sizeof(*p->first));
    for (uint32_t s = 0; s < p->subtopology_count; s++)
        p->first[s + 1] = p->first[s] + tp_index(sg->task_counts.keys[s]) / 2;
    p->task_count = p->first[p->subtopology_count];
    p->tasks = mem_calloc((size_t)p->task_count + 1, sizeof(*p->tasks));
    p->holder = mem_calloc((size_t)p->task_count + 1, sizeof(*p->holder));
    for (uint32_t s = 0; s < p->subtopology_count; s++) {
        bool stateful = sg->task_counts.keys[s] % 2 != 0;

        for (uint32_t t = p->first[s]; t < p->first[s + 1]; t++) {
            p->tasks[t] = (struct task){.key = tp_key(s, t - p->first[s]), .wanted = stateful ? copies : 1};
            p->holder[t] = ASSIGN_NOBODY;
            p->copy_count += p->tasks[t].wanted;
        }
    }
}

/* Returns NULL if the task no longer exists. */
static struct task *find_task(const struct plan *p, uint64_t key)
{
    uint64_t s = tp_topic(key);

    if (s >= p->subtopology_count || tp_index(key) >= p->first[s + 1] - p->first[s])
        return NULL;
    return &p->tasks[p->first[s] + tp_index(key)];
}

static void add_copy(struct task *t, struct candidate *c)
{
    tp_set_push(t->copies == 0 ? &c->active : &c->standby, t->key);
    t->processes[t->copies++] = c->process;
}

static void propose_holder(struct plan *p, uint32_t member, const struct tp_set *keys)
{
    for (uint32_t i = 0; i < keys->count; i++) {
        const struct task *t = find_task(p, keys->keys[i]);

        if (t != NULL && p->holder[t - p->tasks] == ASSIGN_NOBODY)
            p->holder[t - p->tasks] = member;
    }
}

/* Frees what members have beyond their share of each subtopology. A new member would otherwise get only tasks
 * of the last subtopology, which may do most of the work. */
static void free_tasks_for_new_members(struct plan *p)
{
    uint32_t *kept = mem_calloc(p->member_count, sizeof(*kept));
    bool has_new = false;

    for (uint32_t i = 0; i < p->member_count; i++)
        has_new |= p->members[i].member->consumer->epoch == CONSUMER_EPOCH_JOIN;
    for (uint32_t s = 0; has_new && s < p->subtopology_count; s++) {
        uint32_t share = (p->first[s + 1] - p->first[s] + p->member_count - 1) / p->member_count;

        memset(kept, 0, p->member_count * sizeof(*kept));
        for (uint32_t t = p->first[s]; t < p->first[s + 1]; t++)
            if (p->holder[t] != ASSIGN_NOBODY && ++kept[p->holder[t]] > share)
                p->holder[t] = ASSIGN_NOBODY;
    }
    mem_free(kept);
}

static void assign_active(struct plan *p)
{
    uint32_t *all = mem_calloc(p->subtopology_count, sizeof(*all));
    uint32_t *zeros = mem_calloc(p->member_count, sizeof(*zeros));

    for (uint32_t s = 0; s < p->subtopology_count; s++)
        all[s] = s;
    for (uint32_t i = 0; i < p->member_count; i++)
        propose_holder(p, i, &p->members[i].member->consumer->target);
    for (uint32_t i = 0; i < p->member_count; i++)
        propose_holder(p, i, &p->members[i].member->consumer->streams->standby);
    free_tasks_for_new_members(p);
    assign_uniform(
        &(struct assign_job){.topic_count = p->subtopology_count,
                             .subscription_count = 1,
                             .member_count = p->member_count,
                             .first = p->first,
                             .subscriptions = &(struct assign_subscription){all, p->subtopology_count},
                             .subscription_of = zeros,
                             .holder = p->holder});
    for (uint32_t t = 0; t < p->task_count; t++)
        add_copy(&p->tasks[t], &p->members[p->holder[t]]);
    mem_free(all);
    mem_free(zeros);
}

static uint32_t load_of(const struct candidate *c)
{
    return c->active.count + c->standby.count;
}

static bool accepts_standby(const struct task *t, const struct candidate *c)
{
    for (uint32_t i = 0; i < t->copies; i++)
        if (t->processes[i] == c->process)
            return false;
    return t->copies < t->wanted;
}

static void keep_as_standbys(const struct plan *p, struct candidate *c, const struct tp_set *keys)
{
    for (uint32_t i = 0; i < keys->count && load_of(c) * p->member_count < p->copy_count; i++) {
        struct task *t = find_task(p, keys->keys[i]);

        if (t != NULL && accepts_standby(t, c))
            add_copy(t, c);
    }
}

static struct candidate *least_loaded(const struct plan *p, const struct task *t)
{
    struct candidate *best = NULL;

    for (struct candidate *c = p->members; c < p->members + p->member_count; c++)
        if ((best == NULL || load_of(c) < load_of(best)) && accepts_standby(t, c))
            best = c;
    CHECK(best != NULL); /* a task has no more copies than there are processes */
    return best;
}

static void assign_standbys(struct plan *p)
{
    for (struct candidate *c = p->members; c < p->members + p->member_count; c++) {
        keep_as_standbys(p, c, &c->member->consumer->streams->standby_target);
        keep_as_standbys(p, c, &c->member->consumer->target);
    }
    for (struct task *t = p->tasks; t < p->tasks + p->task_count; t++)
        while (t->copies < t->wanted)
            add_copy(t, least_loaded(p, t));
}

void streams_assign(struct group *g)
{
    struct plan p = {0};

    list_members(&p, g);
    list_tasks(&p, g->consumers->streams);
    if (p.task_count != 0) {
        assign_active(&p);
        assign_standbys(&p);
    }
    for (struct candidate *c = p.members; c < p.members + p.member_count; c++) {
        bool changed = tp_set_replace(&c->member->consumer->target, &c->active);

        tp_set_sort(&c->standby);
        if (tp_set_replace(&c->member->consumer->streams->standby_target, &c->standby) || changed)
            consumer_touch(g, c->member);
    }
    g->consumers->assignment_epoch = g->generation;
    g->changed = true;
    mem_free(p.members);
    mem_free(p.first);
    mem_free(p.tasks);
    mem_free(p.holder);
}
