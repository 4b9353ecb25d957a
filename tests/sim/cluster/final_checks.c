/* The checks of the cluster itself at the end of a run: its members, its replicas and its past leaders. */
#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "faults.h"
#include "node_queries.h"
#include "resp_client.h"

enum { PARTITIONS_MAX = 64, LEADERSHIPS_MAX = 20000 };

struct replica {
    bool held;
    json_int_t epoch, offset;
    char hash[20];
};

static bool ask_replicas(struct machine *m, struct replica *ret)
{
    char *text = resp_verb(m->name, "GOMSG partitions hash");
    json_t *rows = text == NULL ? NULL : json_loads(text, 0, NULL), *row;
    bool good = json_is_array(rows);
    size_t i;

    json_array_foreach (rows, i, row) {
        struct replica *r = &ret[json_int(row, "partition")];

        *r = (struct replica){
            .held = true, .epoch = json_int(row, "epoch"), .offset = json_int(row, "offset")};
        snprintf(r->hash, sizeof(r->hash), "%s", json_string_value(json_object_get(row, "hash")));
    }
    json_decref(rows);
    mem_free(text);
    return good;
}

/* Replicas at the same place are equal at any time. Returns whether all of them are at the same place. */
static bool compare_replicas(unsigned p, struct replica r[MACHINES_MAX + 1][PARTITIONS_MAX], char why[200])
{
    unsigned first = 0;

    for (unsigned i = 1; i <= world.machines; i++) {
        const struct replica *a = &r[first][p], *b = &r[i][p];

        if (!b->held)
            continue;
        if (first == 0) {
            first = i;
            continue;
        }
        /* A replica that has only a snapshot and an empty log reports no epoch. */
        if ((a->epoch >= 0 && b->epoch >= 0 && a->epoch != b->epoch) || a->offset != b->offset) {
            snprintf(why, 200, "partition %u ends at %lld on n%u, at %lld on n%u", p, (long long)a->offset,
                     first, (long long)b->offset, i);
            return false;
        }
        if (strcmp(a->hash, b->hash) != 0)
            world_fail("partition %u differs between n%u and n%u at offset %lld", p, first, i,
                       (long long)a->offset);
    }
    return first != 0;
}

static void judge_replicas(void)
{
    char why[200] = "no answer";

    for (unsigned tries = 0; tries < 100; tries++) {
        static struct replica r[MACHINES_MAX + 1][PARTITIONS_MAX];
        unsigned same = 0, p = 0;

        memset(r, 0, sizeof(r));
        for (unsigned i = 1; i <= world.machines; i++)
            same += ask_replicas(&world.machine[i], r[i]);
        while (same == world.machines && p < world.partitions + world.added_partitions &&
               compare_replicas(p, r, why))
            p++;
        if (p == world.partitions + world.added_partitions)
            return;
        world_sleep_ms(100);
    }
    world_fail("replicas do not get to the same end: %s", why);
}

/* By what the nodes said themselves. */
static void judge_leaders(void)
{
    static struct {
        unsigned partition, epoch, node;
    } seen[LEADERSHIPS_MAX];
    unsigned n = 0;

    for (unsigned i = 1; i <= world.machines; i++) {
        char path[32], line[2000];
        FILE *f;

        snprintf(path, sizeof(path), "%s.diag", world.machine[i].name);
        f = fopen(path, "r");
        while (f != NULL && fgets(line, sizeof(line), f) != NULL) {
            const char *at = strstr(line, "msg=\"leads\" partition=");
            unsigned partition, epoch;

            if (strstr(line, "level=fatal") != NULL || strstr(line, "message body is missing") != NULL)
                world_fail("%s says: %s", world.machine[i].name, line);
            if (at == NULL || sscanf(at, "msg=\"leads\" partition=%u epoch=%u", &partition, &epoch) != 2)
                continue;
            for (unsigned k = 0; k < n; k++) {
                if (seen[k].partition == partition && seen[k].epoch == epoch && seen[k].node != i)
                    world_fail("partition %u had two leaders in epoch %u: n%u and n%u", partition, epoch,
                               seen[k].node, i);
            }
            CHECK(n < LEADERSHIPS_MAX);
            seen[n].partition = partition;
            seen[n].epoch = epoch;
            seen[n++].node = i;
        }
        if (f != NULL)
            fclose(f);
    }
}

/* The identities of lost disks must leave the Raft group without an administrator. */
static void judge_members(void)
{
    size_t members = 0;

    for (unsigned tries = 0; tries < 300; tries++) {
        char *text = resp_verb(world.machine[1].name, "GOMSG cluster group");
        json_t *group = text == NULL ? NULL : json_loads(text, 0, NULL);

        members = json_array_size(json_object_get(group, "members"));
        json_decref(group);
        mem_free(text);
        if (members == world.machines)
            return;
        world_sleep_ms(100);
    }
    world_fail("%u machines are %zu members: a lost disk was not replaced", world.machines, members);
}

void faults_judge(void)
{
    judge_members();
    judge_replicas();
    judge_leaders();
}
