/* The finding about popped elements that may not have reached a client (server/pops/pops.h). */
#include "server/findings/private.h"

void diagnose_pops(struct diagnosis *q)
{
    json_int_t count = 0;
    struct finding *f;
    json_t *n;
    size_t i;

    json_array_foreach (q->nodes, i, n)
        count += json_integer_value(node_fact(n, "undecided_pops"));
    if (count == 0)
        return;
    f = finding_add(q, FINDING_POPS_UNDECIDED, LEVEL_WARN, ADVICE_POPS_UNDECIDED,
                    "Redis jobs may be missing: popped elements are kept aside, because their reply may not "
                    "have been sent");
    finding_add_detail(f, "pops: %lld", count);
}
