#include "server/added_partitions.h"

#include <dirent.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/diag.h"
#include "base/err.h"
#include "base/slots.h"
#include "cluster/search/service.h"
#include "cluster/topology/slot_map.h"
#include "config/change.h"
#include "partition/partition.h"
#include "partition/slot_routing.h"
#include "protocols/kafka/front.h"
#include "server/split/split.h"
#include "server/standby_partitions.h"
#include "server/tiering/tiering.h"
#include "server/topic_move/topic_mover.h"

static void count_partition(void *count, const char *path, uint64_t log_id)
{
    unsigned long index;
    char *end;

    (void)log_id;
    if (strncmp(path, "p-", 2) != 0)
        return;
    index = strtoul(path + 2, &end, 10);
    if ((*end == '\0' || *end == '/') && index < PARTITION_COUNT_MAX)
        *(uint32_t *)count = MAX_OF(*(uint32_t *)count, (uint32_t)index + 1);
}

/* Recovery may begin before the Raft log is applied, and must cover every partition that has files. */
int server_find_partitions(struct server *s)
{
    DIR *dir = opendir(s->config->node_data_dir);
    uint32_t count = 0;

    if (dir == NULL)
        return err_from_errno(errno);
    for (const struct dirent *e; (e = readdir(dir)) != NULL;)
        count_partition(&count, e->d_name, 0);
    closedir(dir);
    log_store_each(s->logs, count_partition, &count);
    partitions_grow(s->partitions, count);
    server_follow_partitions(s, topology_pin(s->topology));
    topology_unpin(s->topology);
    return 0;
}

/* A node that joins knows only its configured value at first, which may be a raised one. */
static void adopt_formed_count(struct server *s, uint32_t formed)
{
    if (formed == partitions_formed_count(s->partitions))
        return;
    partitions_set_slots(s->partitions, formed, NULL);
    if (s->kafka != NULL)
        kafka_front_lower_partition_count(s->kafka, formed);
}

static void adopt_option(struct server *s, uint32_t count)
{
    char text[16];

    if (count == CONFIG_GET(s->config, cluster_total_partitions))
        return;
    snprintf(text, sizeof(text), "%u", count);
    (void)config_override(s->config, PARTITIONS_OPTION, text);
}

void server_warn_of_partitions_option(struct server *s)
{
    struct buf own = {0}, where = {0};

    if (config_differs(s->config, PARTITIONS_OPTION, &own, &where))
        diag_warn("local option ignored: the stored value overrides it",
                  "option=" PARTITIONS_OPTION
                  " stored=%lld own=%.*s at=\"%.*s\" hint=\"gomsgctl config set " PARTITIONS_OPTION
                  " N raises it\"",
                  (long long)CONFIG_GET(s->config, cluster_total_partitions), (int)own.len,
                  (const char *)own.data, (int)where.len, (const char *)where.data);
    buf_fini(&own);
    buf_fini(&where);
}

void server_follow_partitions(void *server, const struct topology *next)
{
    struct server *s = server;

    if (s->partitions == NULL || next->total_partitions == 0)
        return;
    partitions_grow(s->partitions, next->total_partitions);
    server_follow_standby(s, next);
    if (partitions_ready(s->partitions))
        __atomic_store_n(&s->recovered, partitions_count(s->partitions), __ATOMIC_RELAXED);
    adopt_formed_count(s, next->formed_partitions);
    adopt_option(s, topo_general_partitions(next));
    if (s->search != NULL)
        search_service_follow(s->search, next);
    splits_follow(s, next);
    topic_mover_follow(s, next);
    tiering_follow(s, next);
}
