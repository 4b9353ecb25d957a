#include "server/api/policy_cache.h"

#include "base/mem.h"
#include "protocols/amqp/policy.h"

struct match {
    uint64_t id;
    uint32_t policy, operator_policy; /* places in `all` */
    enum policy_target target;
};

struct api_matches {
    const struct topology *view; /* borrowed */
    struct buf all;              /* pointers into the view: NULL, then each policy */
    struct buf said;             /* by the policies for which `places` holds */
    struct match *places;        /* owned; by the low bits of ids, a later queue in an earlier one's place */
    size_t count;
};

struct listing_of_policies {
    struct buf *all, said;
};

struct api_matches *api_matches_new(void)
{
    return mem_zalloc(sizeof(struct api_matches));
}

void api_matches_free(struct api_matches *m)
{
    if (m == NULL)
        return;
    buf_fini(&m->all);
    buf_fini(&m->said);
    mem_free(m->places);
    mem_free(m);
}

static bool note_policy(const struct topo_parameter *p, void *arg)
{
    struct listing_of_policies *l = arg;

    buf_put(l->all, &p, sizeof(const struct topo_parameter *));
    buf_put_lslice(&l->said, p->component);
    buf_put_lslice(&l->said, p->scope);
    buf_put_lslice(&l->said, p->name);
    buf_put_lslice(&l->said, p->value);
    return true;
}

void api_matches_use(struct api_matches *m, const struct topology *v)
{
    struct listing_of_policies l = {.all = &m->all};
    const struct topo_parameter *none = NULL;
    size_t count = 1;

    m->view = v;
    buf_clear(&m->all);
    buf_put(&m->all, &none, sizeof(const struct topo_parameter *));
    topo_each_parameter(v, PARAMETER_POLICY, SLICE_NONE, note_policy, &l);
    topo_each_parameter(v, PARAMETER_OPERATOR_POLICY, SLICE_NONE, note_policy, &l);
    while (l.said.len != 0 && count < 2 * v->queues_by_id.count)
        count *= 2;
    if (count > m->count || !slice_eq(buf_slice(&l.said), buf_slice(&m->said))) {
        mem_free(m->places);
        m->places = mem_calloc(count, sizeof(*m->places));
        m->count = count;
    }
    buf_fini(&m->said);
    m->said = l.said;
}

static const struct topo_parameter *policy_at(const struct api_matches *m, uint32_t place)
{
    return ((const struct topo_parameter *const *)(const void *)m->all.data)[place];
}

static uint32_t place_of(const struct api_matches *m, const struct topo_parameter *p)
{
    uint32_t place = 0;

    while (policy_at(m, place) != p)
        place++;
    return place;
}

struct policies api_matches_of(struct api_matches *m, const struct topo_queue *q)
{
    struct match *known = &m->places[q->id & (m->count - 1)];

    if (known->id != q->id) {
        struct policies p = amqp_queue_policies(m->view, q);

        *known = (struct match){q->id, place_of(m, p.policy), place_of(m, p.operator_policy), p.target};
    }
    return (struct policies){policy_at(m, known->policy), policy_at(m, known->operator_policy),
                             known->target};
}
