/* See offsets_topic.h. */
#include "protocols/kafka/coordinator/offsets_topic.h"

#include "base/check.h"
#include "base/clock.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/rand.h"
#include "cluster/topology/commands.h"
#include "cluster/topology/topic_place.h"
#include "partition/purpose.h"
#include "protocols/kafka/config_table.h"
#include "protocols/kafka/coordinator/offsets_topic_diff.h"
#include "protocols/kafka/coordinator/offsets_topic_records.h"
#include "stream/read_committed.h"

enum {
    STEP_BYTES = 2 << 20, /* read or produced per partition and tick */
    STEP_GROUPS = 1024,   /* compared per partition and tick */
    BATCH_BYTES = 64 << 10,
};

/* The state for one partition. It belongs to the job, except where noted. */
struct mirror {
    uint64_t topic_id; /* 0: not started */
    int32_t epoch;
    int64_t loaded; /* the next offset to read in step 1 */
    struct offsets_diff diff;
    int64_t main_end;       /* diff.records wait until the main log is committed up to here */
    struct pmap to_compare; /* a set of group ids */
    /* Changed under the partition's lock: */
    bool tracking;       /* step 1 is complete */
    struct pmap touched; /* the next `to_compare` */
    _Atomic bool has_touched;
};

struct kafka_offsets_topic {
    struct kafka_front *front; /* borrowed */
    struct bg_job job;
    bool running; /* on worker 0 */
    bool active;  /* the last job found the topic */
    struct mirror mirrors[];
};

void kafka_offsets_topic_command(const struct kafka_front *f, struct buf *out)
{
    struct topo_topic topic = {
        .name = OFFSETS_TOPIC, .partitions = f->partition_count, .replication_factor = -1};
    struct buf configs = {0};

    kafka_config_pairs_put(&configs, SLICE_LIT("cleanup.policy"), SLICE_LIT("compact"));
    kafka_config_pairs_put(&configs, SLICE_LIT("segment.bytes"), SLICE_LIT("8388608"));
    topic.configs = buf_slice(&configs);
    rand_secure(topic.uuid, sizeof(topic.uuid));
    topo_cmd_topic_create(out, &topic);
    buf_fini(&configs);
}

/* ---- sets of group ids ---- */

static void set_add(struct pmap *set, struct slice id)
{
    struct pmap_retired retired = {0};

    if (id.data != NULL && pmap_get(set, id) == NULL)
        (void)pmap_put(set, id, set, &retired); /* any value but NULL */
    pmap_retired_free(&retired);
}

static void set_clear(struct pmap *set)
{
    pmap_free(set);
    *set = (struct pmap){0};
}

void kafka_offsets_topic_touch(struct kafka_front *f, struct slice group)
{
    struct mirror *m = &f->offsets_topic->mirrors[placement_of_group(group, f->partition_count)];

    if (!m->tracking)
        return;
    set_add(&m->touched, group);
    m->has_touched = true;
}

/* ---- one partition ---- */

struct step {
    struct kafka_front *front;
    struct mirror *mirror;
    struct partition *partition;
    struct stream *stream; /* counted */
};

static void stop_mirror(struct mirror *m, struct partition *p)
{
    struct partition_guard g;

    if (m->tracking) {
        partition_enter_background(p, PARTITION_NO_KEYS, &g);
        m->tracking = false;
        m->has_touched = false;
        (void)partition_leave(&g);
    }
    set_clear(&m->touched);
    set_clear(&m->to_compare);
    offsets_diff_fini(&m->diff);
    m->topic_id = 0;
    m->loaded = 0;
}

/* Runs `fn` under the partition's lock, unless the leadership has ended. */
static int run_locked(struct step *s, int (*fn)(struct step *s, struct partition_guard *g))
{
    struct partition_token token = {s->partition, TO_MAINTAIN, s->mirror->epoch};
    struct partition_guard g;
    int err, left;

    partition_enter_background(s->partition, PARTITION_NO_KEYS, &g);
    err = partition_token_holds(token) ? fn(s, &g) : ERR_NOT_LEADER;
    left = kafka_group_leave(s->front, &g, partition_index(s->partition), NULL);
    return err != 0 ? err : left;
}

static int load_batch(const struct batch_header *h, struct slice records, void *arg)
{
    struct mirror *m = arg;
    struct record_iter it;
    struct record r;
    int got;

    record_iter_init(&it, h, records);
    while ((got = record_iter_next(&it, &r)) == 1) {
        offsets_diff_load(&m->diff, r.key, r.value);
        set_add(&m->to_compare, offsets_record_group_of(r.key));
    }
    return got;
}

static void add_group(struct group *g, void *set)
{
    set_add(set, slice_str(g->id));
}

static int start_tracking(struct step *s, struct partition_guard *g)
{
    uint32_t index = partition_index(s->partition);

    kafka_groups_load_all(s->front, g, index, clock_mono_us() / 1000);
    groups_each(&s->front->parts[index].groups, add_group, &s->mirror->to_compare);
    s->mirror->tracking = true;
    return 0;
}

/* Reads beyond the high watermark, because this leader will commit its whole log. */
static int load(struct step *s)
{
    struct stream_reader reader = {s->stream, true, LOG_NOWHERE};
    int64_t end = log_end(stream_log(s->stream));
    struct mirror *m = s->mirror;

    m->loaded = MAX_OF(m->loaded, stream_start(s->stream));
    if (m->loaded < end)
        return stream_read_batches(&reader, &m->loaded, end, STEP_BYTES, load_batch, m);
    return run_locked(s, start_tracking);
}

static int take_touched(struct step *s, struct partition_guard *g)
{
    struct mirror *m = s->mirror;

    (void)g;
    m->to_compare = m->touched;
    m->touched = (struct pmap){0};
    m->has_touched = false;
    return 0;
}

static int compare_next_group(struct step *s, struct partition_guard *g)
{
    struct pmap_retired retired = {0};
    struct mirror *m = s->mirror;
    struct slice id;
    void *unused;

    CHECK(pmap_seek(&m->to_compare, SLICE_LIT(""), &id, &unused));
    offsets_diff_group(&m->diff, &g->kv, id, kafka_group_at(s->front, g, id, clock_mono_us() / 1000));
    m->main_end = log_end(g->main);
    (void)pmap_remove(&m->to_compare, id, &retired);
    pmap_retired_free(&retired);
    return 0;
}

static int compare(struct step *s)
{
    struct mirror *m = s->mirror;
    int err = m->to_compare.count == 0 ? run_locked(s, take_touched) : 0;

    for (unsigned n = 0;
         n < STEP_GROUPS && err == 0 && m->to_compare.count != 0 && m->diff.records.len < STEP_BYTES; n++)
        err = run_locked(s, compare_next_group);
    return err;
}

static int check_committed(struct step *s, struct partition_guard *g)
{
    int64_t end = s->mirror->main_end;

    if (log_committed(g->main, end))
        return 0;
    if (end <= log_hw(g->main)) /* only an fsync is missing, which no client may be waiting for */
        (void)log_request_synced(g->main, end);
    return ERR_MORE;
}

static int append_batch(struct stream *stream, struct reader *records)
{
    int64_t now_ms = clock_wall_ms();
    struct stream_appended appended;
    struct batch_builder b = {0};
    struct batch_header header;
    struct slice batch;
    int err;

    batch_begin(&b, now_ms);
    while (reader_left(records) != 0 && b.bytes.len < BATCH_BYTES) {
        struct slice key = reader_lslice(records), value = reader_lslice(records);

        batch_add(&b, now_ms, key, value.len == 0 ? SLICE_NONE : value);
    }
    batch = batch_finish(&b);
    CHECK(batch_header_read(batch.data, batch.len, &header) == 0);
    err = stream_append(stream, (uint8_t *)(uintptr_t)batch.data, &header, now_ms, NULL, &appended);
    batch_builder_fini(&b);
    return err;
}

static int append_if_committed(struct step *s)
{
    struct reader records = reader_of(buf_slice(&s->mirror->diff.records));
    int err = run_locked(s, check_committed);

    if (err == ERR_MORE)
        return 0;
    while (err == 0 && reader_left(&records) != 0)
        err = append_batch(s->stream, &records);
    buf_fini(&s->mirror->diff.records);
    return err;
}

static int advance(struct step *s, const struct stream_place *place)
{
    struct mirror *m = s->mirror;
    int err;

    if (m->tracking && !m->has_touched && m->to_compare.count == 0 && m->diff.records.len == 0)
        return 0;
    err = stream_open(s->front->options.streams, place, &s->stream);
    if (err != 0)
        return err;
    if (!m->tracking)
        err = load(s);
    if (err == 0 && m->tracking && m->diff.records.len == 0)
        err = compare(s);
    if (err == 0 && m->diff.records.len != 0)
        err = append_if_committed(s);
    stream_unref(s->stream);
    return err;
}

/* Finds the topic partition that this partition holds. The topic id is 0 if there is no topic. */
static struct stream_place find_place(struct kafka_front *f, uint32_t partition)
{
    const struct topo_topic *t = topo_topic_find(topology_pin(f->options.topology), OFFSETS_TOPIC);
    struct stream_place place = {0};

    if (t != NULL)
        place = stream_place_of(f->options.partitions, t,
                                (partition + t->partitions - topo_topic_home(t, 0)) % t->partitions);
    topology_unpin(f->options.topology);
    place.topic = OFFSETS_TOPIC;
    return place.partition == partition ? place : (struct stream_place){0};
}

static void update_partition(struct kafka_front *f, uint32_t partition)
{
    struct mirror *m = &f->offsets_topic->mirrors[partition];
    struct step s = {f, m, partitions_get(f->options.partitions, partition), NULL};
    struct stream_place place = find_place(f, partition);
    bool writes = place.topic_id != 0 &&
                  partition_token_holds((struct partition_token){s.partition, TO_WRITE, place.epoch}) &&
                  log_store_engine_may_grow(f->options.logs, ENGINE_TOPICS);
    int err;

    if (!writes || m->topic_id != place.topic_id || m->epoch != place.epoch)
        stop_mirror(m, s.partition);
    if (!writes)
        return;
    m->topic_id = place.topic_id;
    m->epoch = place.epoch;
    err = advance(&s, &place);
    if (err == 0)
        return;
    stop_mirror(m, s.partition);
    if (err != ERR_NOT_LEADER && err != ERR_NO_LEASE && err != ERR_NOT_FOUND && err != ERR_BUSY)
        DIAG_EVERY(DIAG_WARN, "cannot update __consumer_offsets", "index=%u err=\"%s\"", place.index,
                   err_text(err));
}

/* ---- the job ---- */

static void job_run(struct bg_job *job)
{
    struct kafka_offsets_topic *t = CONTAINER_OF(job, struct kafka_offsets_topic, job);

    t->active = false;
    for (uint32_t i = 0; i < t->front->partition_count && !t->front->stopping; i++) {
        update_partition(t->front, i);
        t->active |= t->mirrors[i].topic_id != 0;
    }
}

static void job_done(struct bg_job *job)
{
    CONTAINER_OF(job, struct kafka_offsets_topic, job)->running = false;
}

void kafka_offsets_topic_tick(struct kafka_front *f, struct worker *w)
{
    struct kafka_offsets_topic *t = f->offsets_topic;

    if (t->running || f->stopping ||
        (!t->active && topo_topic_find(topology_view(f->options.topology), OFFSETS_TOPIC) == NULL))
        return;
    t->running = true;
    t->job = (struct bg_job){.reply_to = w, .run = job_run, .done = job_done};
    bg_submit(f->options.workers, BG_UPKEEP, &t->job);
}

void kafka_offsets_topic_init(struct kafka_front *f)
{
    f->offsets_topic = mem_zalloc(sizeof(*f->offsets_topic) + f->parts_initialized * sizeof(struct mirror));
    f->offsets_topic->front = f;
}

void kafka_offsets_topic_fini(struct kafka_front *f)
{
    for (uint32_t i = 0; i < f->parts_initialized; i++) {
        struct mirror *m = &f->offsets_topic->mirrors[i];

        set_clear(&m->touched);
        set_clear(&m->to_compare);
        offsets_diff_fini(&m->diff);
    }
    mem_free(f->offsets_topic);
}
