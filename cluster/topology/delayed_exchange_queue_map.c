/* Maps x-delayed-message exchanges to and from their hidden queues, which are named after the exchange id.
 * Pure. */
#include <stdio.h>

#include "cluster/topology/state.h"

#define PREFIX "delays."
#define PREFIX_LEN (sizeof(PREFIX) - 1)

struct slice topo_delays_name(char text[TOPO_HISTORY_NAME_MAX], uint64_t exchange_id)
{
    (void)snprintf(text, TOPO_HISTORY_NAME_MAX, PREFIX "%llu", (unsigned long long)exchange_id);
    return slice_str(text);
}

bool topo_queue_is_delays(const struct topo_queue *q)
{
    return topo_queue_is_hidden(q) && q->name.len > PREFIX_LEN &&
           memcmp(q->name.data, PREFIX, PREFIX_LEN) == 0;
}

const struct topo_queue *topo_delays_of(const struct topology *v, const struct topo_exchange *x)
{
    char text[TOPO_HISTORY_NAME_MAX];

    return x->type == TOPO_DELAYED ? topo_queue_find(v, SLICE_LIT(""), topo_delays_name(text, x->id)) : NULL;
}

const struct topo_exchange *topo_delaying_exchange(const struct topology *v, const struct topo_queue *q)
{
    int64_t id;

    if (!topo_queue_is_delays(q) ||
        !slice_to_i64(slice_of(q->name.data + PREFIX_LEN, q->name.len - PREFIX_LEN), &id))
        return NULL;
    return topo_exchange_by_id(v, (uint64_t)id);
}
