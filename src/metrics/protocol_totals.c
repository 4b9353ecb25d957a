#include "metrics/protocol_totals.h"

#include <stdbool.h>
#include <stdio.h>

#include "metrics/registry.h"

static void add_family(const struct metrics_family *f, const char *except, struct metrics_totals *sum)
{
    uint64_t *counter = strcmp(f->name, "gomsg_request_bytes_total") == 0    ? &sum->bytes_in
                        : strcmp(f->name, "gomsg_response_bytes_total") == 0 ? &sum->bytes_out
                        : strcmp(f->name, "gomsg_request_errors_total") == 0 ? &sum->errors
                                                                             : NULL;
    bool is_latency = strcmp(f->name, "gomsg_request_duration_seconds") == 0;
    struct hist one;

    for (unsigned i = 0; i < f->count; i++) {
        if (strcmp(f->values[i], except) == 0)
            continue;
        if (counter != NULL)
            *counter += metrics_family_read(f, i);
        if (is_latency) {
            metrics_family_read_hist(f, i, &one);
            hist_add(&sum->latency, &one);
        }
    }
}

void metrics_protocol_totals(const char *protocol, const char *except, struct metrics_totals *ret)
{
    const struct metrics_family *families;
    unsigned count = metrics_families(&families);
    char labels[32];

    memset(ret, 0, sizeof(*ret));
    snprintf(labels, sizeof(labels), "protocol=\"%s\"", protocol);
    for (const struct metrics_family *f = families; f < families + count; f++)
        if (f->const_labels != NULL && strcmp(f->const_labels, labels) == 0)
            add_family(f, except, ret);
}
