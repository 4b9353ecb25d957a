#include "server/api/policy_cache.h"

#include "base/mem.h"
#include "protocols/amqp/policy.h"

struct match {
    uint64_t id;
    uint32_t policy, operator_policy; /* indexes into `all` */
    enum policy_target target;
};

struct policy_cache {
    const struct topology *view; /* borrowed */
    struct buf all;              /* pointers into the view: NULL, then each policy */
    struct buf encoded;          /* the policies that `slots` is valid for */
    struct match *slots;         /* owned; direct-mapped by the low bits of queue ids */
    size_t count;
};

struct policy_list {
    struct buf *all, encoded;
};

struct policy_cache *policy_cache_new(void)
{
    return mem_zalloc(sizeof(struct policy_cache));
}

void policy_cache_free(struct policy_cache *m)
{
    if (m == NULL)
        return;
    buf_fini(&m->all);
    buf_fini(&m->encoded);
    mem_free(m->slots);
    mem_free(m);
}

static bool note_policy(const struct topo_parameter *p, void *arg)
{
    struct policy_list *l = arg;

    buf_put(l->all, &p, sizeof(const struct topo_parameter *));
    buf_put_lslice(&l->encoded, p->component);
    buf_put_lslice(&l->encoded, p->scope);
    buf_put_lslice(&l->encoded, p->name);
    buf_put_lslice(&l->encoded, p->value);
    return true;
}

void policy_cache_use(struct policy_cache *m, const struct topology *v)
{
    struct policy_list l = {.all = &m->all};
    const struct topo_parameter *none = NULL;
    size_t count = 1;

    m->view = v;
    buf_clear(&m->all);
    buf_put(&m->all, &none, sizeof(const struct topo_parameter *));
    topo_each_parameter(v, PARAMETER_POLICY, SLICE_NONE, note_policy, &l);
    topo_each_parameter(v, PARAMETER_OPERATOR_POLICY, SLICE_NONE, note_policy, &l);
    while (l.encoded.len != 0 && count < 2 * v->queues_by_id.count)
        count *= 2;
    if (count > m->count || !slice_eq(buf_slice(&l.encoded), buf_slice(&m->encoded))) {
        mem_free(m->slots);
        m->slots = mem_calloc(count, sizeof(*m->slots));
        m->count = count;
    }
    buf_fini(&m->encoded);
    m->encoded = l.encoded;
}

static const struct topo_parameter *policy_at(const struct policy_cache *m, uint32_t pos)
{
    return ((const struct topo_parameter *const *)(const void *)m->all.data)[pos];
}

static uint32_t index_of(const struct policy_cache *m, const struct topo_parameter *p)
{
    uint32_t pos = 0;

    while (policy_at(m, pos) != p)
        pos++;
    return pos;
}

struct policies policy_cache_get(struct policy_cache *m, const struct topo_queue *q)
{
    struct match *known = &m->slots[q->id & (m->count - 1)];

    if (known->id != q->id) {
        struct policies p = amqp_queue_policies(m->view, q);

        *known = (struct match){q->id, index_of(m, p.policy), index_of(m, p.operator_policy), p.target};
    }
    return (struct policies){policy_at(m, known->policy), policy_at(m, known->operator_policy),
                             known->target};
}
