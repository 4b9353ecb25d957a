#include "topic_queue_fixture.h"

#include <criterion/criterion.h>
#include <pthread.h>
#include <string.h>
#include <unistd.h>

#include "base/crc32c.h"
#include "base/fileio.h"
#include "base/mem.h"
#include "queue/queue.h"

struct sim s;

void create_topic(const char *name, uint32_t partitions, const char *min_insync)
{
    struct topo_topic t = {.name = slice_str(name), .partitions = partitions, .replication_factor = 3};
    struct buf b = {0}, configs = {0};

    memcpy(t.uuid, name, MIN_OF(strlen(name), sizeof(t.uuid)));
    if (min_insync != NULL) {
        buf_put_lslice(&configs, SLICE_LIT("min.insync.replicas"));
        buf_put_lslice(&configs, slice_str(min_insync));
    }
    t.configs = buf_slice(&configs);
    topo_cmd_topic_create(&b, &t);
    buf_fini(&configs);
    cr_assert_eq(sim_apply(&s, &b), 0);
}

void delete_topic(const char *name)
{
    struct buf b = {0};

    topo_cmd_topic_delete(&b, slice_str(name));
    cr_assert_eq(sim_apply(&s, &b), 0);
}

uint64_t topic_id(const char *name)
{
    uint64_t id;

    pthread_mutex_lock(&s.mutex);
    id = topo_topic_find(&s.state.v, slice_str(name))->id;
    pthread_mutex_unlock(&s.mutex);
    return id;
}

uint32_t partition_of(const char *name, uint32_t index)
{
    return placement_of_topic(slice_str(name), index, s.partitions);
}

bool exists(uint32_t node, const char *name, uint32_t index)
{
    char *path =
        mem_printf("%s/p-%04u/topic/%s-%u", s.node[node].dir, partition_of(name, index), name, index);
    bool yes = access(path, F_OK) == 0;

    mem_free(path);
    return yes;
}

/* As an engine does. */
struct log *open_topic(uint32_t node, const char *name, uint32_t index)
{
    char *dir = mem_printf("p-%04u/topic/%s-%u", partition_of(name, index), name, index);
    struct log *l;

    cr_assert_eq(
        log_open(s.node[node].store,
                 &(struct log_options){.kind = LOG_TOPIC, .dir = dir, .log_id = topic_id(name) << 20 | index},
                 &l),
        0);
    mem_free(dir);
    return l;
}

void append(struct log *l, int n, size_t size)
{
    struct batch_builder b = {0};
    char *value = mem_zalloc(size);
    int64_t base;

    for (int i = 0; i < n; i++) {
        struct slice v = slice_of(value, size);

        batch_begin(&b, 1000);
        batch_add(&b, 1000, SLICE_LIT("k"), v);
        cr_assert_eq(log_append(l, &b, &base), 0);
    }
    batch_builder_fini(&b);
    mem_free(value);
}

void append_batch(struct log *l, int count, size_t size)
{
    struct batch_builder b = {0};
    char *value = mem_zalloc(size);
    int64_t base;

    batch_begin(&b, 1000);
    for (int i = 0; i < count; i++)
        batch_add(&b, 1000, SLICE_LIT("k"), slice_of(value, size));
    cr_assert_eq(log_append(l, &b, &base), 0);
    batch_builder_fini(&b);
    mem_free(value);
}

bool same_ends(const char *name, uint32_t index, uint32_t leader, int64_t end)
{
    for (uint32_t n = 1; n <= s.nodes; n++) {
        struct log *l;
        bool same;

        if (!s.node[n].up || n == leader)
            continue;
        if (!exists(n, name, index))
            return false;
        l = open_topic(n, name, index);
        same = log_end(l) == end && log_hw(l) == end;
        log_close(l);
        if (!same)
            return false;
    }
    return true;
}

uint64_t declare_queue(const char *name)
{
    struct buf b = {0};
    uint64_t id;

    topo_cmd_vhost_add(&b, SLICE_LIT("/"));
    sim_apply(&s, &b);
    topo_cmd_queue_declare(
        &b, &(struct topo_queue){.vhost = SLICE_LIT("/"), .name = slice_str(name), .durable = true});
    cr_assert_eq(sim_apply(&s, &b), 0);
    pthread_mutex_lock(&s.mutex);
    id = topo_queue_find(&s.state.v, SLICE_LIT("/"), slice_str(name))->id;
    pthread_mutex_unlock(&s.mutex);
    return id;
}

struct log *open_queue(uint32_t node, uint64_t id)
{
    char *dir = mem_printf("p-0000/queue/%016llx", (unsigned long long)id);
    struct log *l;

    cr_assert_eq(
        log_open(s.node[node].store, &(struct log_options){.kind = LOG_QUEUE, .dir = dir, .log_id = id}, &l),
        0);
    mem_free(dir);
    return l;
}

/* As src/queue/checkpoint.c draws it, without a live message. */
void write_checkpoint(uint32_t node, uint64_t id, int64_t end)
{
    char *path = mem_printf("%s/p-0000/queue/%016llx/checkpoint", s.node[node].dir, (unsigned long long)id);
    struct buf b = {0};

    buf_put(&b, "GMQC\0\0\0\0", 8);
    buf_put_u8(&b, 1);
    buf_put_be64(&b, id);
    buf_put_uvarint(&b, (uint64_t)end);
    for (int i = 0; i < 4; i++)
        buf_put_uvarint(&b, 0);
    be32_put(b.data + 4, crc32c(0, b.data + 8, b.len - 8));
    cr_assert_eq(file_replace(path, b.data, b.len), 0);
    buf_fini(&b);
    mem_free(path);
}

bool queue_is(uint32_t node, uint64_t id, int64_t start, int64_t end, int64_t covered)
{
    struct log *l = open_queue(node, id);
    bool yes = log_start(l) >= start && log_end(l) == end && log_hw(l) == end &&
               queue_checkpoint_covers(s.node[node].dir, 0, id) >= covered;

    log_close(l);
    return yes;
}
