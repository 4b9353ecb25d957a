#include "ctl/restore_part.h"

#include <stdio.h>
#include <string.h>

#include "base/rand.h"
#include "cluster/topology/from_backup.h"

enum { ID_LENGTH_MIN = 16 };

bool part_option_read(struct part_options *p, int argc, char *const *argv, int *at)
{
    const char **value = strcmp(argv[*at], "--node") == 0 ? &p->node
                         : strcmp(argv[*at], "--of") == 0 ? &p->of
                         : strcmp(argv[*at], "--id") == 0 ? &p->id
                                                          : NULL;

    if (value != NULL)
        *value = *at + 1 < argc ? argv[++*at] : "";
    return value != NULL;
}

static bool read_number(const char *text, int64_t most, unsigned *ret)
{
    int64_t n;

    if (text == NULL || !slice_to_i64(slice_str(text), &n) || n < 1 || n > most)
        return false;
    *ret = (unsigned)n;
    return true;
}

static void make_id(struct part_options *p)
{
    uint8_t random[16];

    rand_secure(random, sizeof(random));
    identity_hex(random, p->new_id);
    p->id = p->new_id;
    fprintf(stderr, "gomsgctl: restore the other nodes with --id %s\n", p->id);
}

bool part_options_apply(struct part_options *p)
{
    struct restore_source *from = &p->source;

    if (p->node == NULL && p->of == NULL && p->id == NULL)
        return true;
    if (!read_number(p->of, RESTORE_NODES_MAX, &from->nodes) ||
        !read_number(p->node, from->nodes, &from->node)) {
        fprintf(stderr, "gomsgctl: --of must be a number from 1 to %d, and --node a number from 1 to that\n",
                RESTORE_NODES_MAX);
        return false;
    }
    if (from->nodes == 1)
        return true;
    if (p->id == NULL && from->node == 1)
        make_id(p);
    if (p->id == NULL || strlen(p->id) < ID_LENGTH_MIN) {
        fprintf(
            stderr,
            "gomsgctl: --id must be the text that node 1 prints when it has no --id, or %d or more random "
            "characters that all nodes of this restore share\n",
            ID_LENGTH_MIN);
        return false;
    }
    from->shared_id = slice_str(p->id);
    return true;
}

void part_print_next_step(const struct restore_source *from, const char *data_dir, uint32_t partitions)
{
    fprintf(stderr, "gomsgctl: start a node on %s with cluster.total_partitions %u", data_dir, partitions);
    if (from->nodes > 1)
        fprintf(stderr, " and the cluster.seeds of all %u nodes; each must report the same new_cluster_id\n",
                from->nodes);
    else
        fprintf(stderr, "; others join it with empty data directories\n");
}
