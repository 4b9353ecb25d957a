/* `gomsgctl queue restore`: declares a queue of the backup and publishes its live messages with confirms.
 *
 * Messages pass through a temporary fanout exchange, so that they keep their routing keys and CC headers have
 * no effect. The exchange is deleted last, so it also marks a queue whose restore was interrupted. Such a
 * restore cannot continue: consumers may have removed messages, and nothing shows which ones arrived. */
#include <inttypes.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/mem.h"
#include "cluster/topology/stream_queue_topic_names.h"
#include "ctl/client/admin_client.h"
#include "ctl/migrate/rabbitmq/shovel.h"
#include "ctl/progress.h"
#include "ctl/selective_restore/selective_restore.h"
#include "ctl/selective_restore/topic_restore.h"
#include "queue/message.h"
#include "queue/offline_replay.h"

#define RESTORE_PREFIX "gomsg.restoring."

enum { CHANNEL = AMQP_LINK_CHANNEL, WINDOW_MESSAGES = 4096, WINDOW_BYTES = 4 << 20, EXCHANGE_TEXT = 48 };

struct queue_restore {
    const struct ctl_options *options; /* borrowed, like the strings */
    const char *name, *vhost, *address, *kafka_address;
    bool append;
    struct backup_reader backup;
    const struct topo_queue *queue; /* borrowed from the backup */
    const struct backup_log *log;   /* borrowed; NULL: it was never written */
    struct queue_offline *state;    /* owned; NULL without a log */
    struct amqp_link link;
    char exchange[EXCHANGE_TEXT];
    uint64_t published, settled; /* the first `settled` ones are confirmed */
    size_t window_bytes;         /* of the others */
    uint64_t bindings;
    bool incomplete; /* something other than a message was not restored */
    struct progress progress;
};

static bool link_failed(const struct queue_restore *r)
{
    const char *why = r->link.wire.why;

    return restore_fail("%s: %s%s", r->address, why,
                        r->link.code == AMQP_RESOURCE_LOCKED && strstr(why, RESTORE_PREFIX) != NULL
                            ? "; another restore of this queue is running"
                        : strstr(why, "user_id property") != NULL ? "; the user needs the tag impersonator"
                                                                  : "");
}

static bool expect(struct queue_restore *r, uint32_t id)
{
    return amqp_link_expect(&r->link, id, NULL) || link_failed(r);
}

/* For a method that may name a missing object. `ret_fields` may be NULL. */
static bool expect_or_missing(struct queue_restore *r, uint32_t id, bool *ret_found, struct slice *ret_fields)
{
    *ret_found = amqp_link_expect(&r->link, id, ret_fields);
    return *ret_found || (r->link.code == AMQP_NOT_FOUND && amqp_link_reopen_channel(&r->link)) ||
           link_failed(r);
}

/* ---- reading the backup ---- */

static int append_chunk(void *buffer, struct slice bytes)
{
    buf_put_slice(buffer, bytes);
    return 0;
}

static int replay_batch(void *state, const struct batch_header *h, struct slice batch)
{
    return queue_offline_apply(state, h, batch);
}

/* Reads all segments, also those before the checkpoint, to find corruption before anything is published. */
static bool find_messages(struct queue_restore *r)
{
    const struct backup_piece *piece;
    struct buf checkpoint = {0};
    bool ok;
    int err;

    r->log = manifest_find(&r->backup.manifest, LOG_QUEUE, r->queue->id);
    if (r->log == NULL)
        return true;
    piece = backup_reader_state(&r->backup, r->log);
    ok = piece == NULL || backup_reader_piece(&r->backup, r->log, piece, append_chunk, &checkpoint);
    if (ok && (err = queue_offline_new(r->queue->id, buf_slice(&checkpoint), r->log->start, &r->state)) != 0)
        ok = restore_fail("the queue's checkpoint in the backup cannot be read: %s", err_text(err));
    buf_fini(&checkpoint);
    return ok && backup_reader_batches(&r->backup, r->log, r->log->start, replay_batch, r->state);
}

/* ---- the target queue ---- */

/* The exclusive queue excludes other restores of the same queue. */
static bool open_link(struct queue_restore *r)
{
    const struct ctl_options *o = r->options;
    const struct amqp_endpoint server = {o, r->address, o->user == NULL ? "guest" : o->user,
                                         o->user == NULL ? "guest" : client_password(o)};
    struct buf arguments = {0};

    if (!amqp_link_open(&r->link, &server, r->vhost))
        return link_failed(r);
    snprintf(r->exchange, sizeof(r->exchange), RESTORE_PREFIX "%016" PRIx64,
             siphash13(r->name, strlen(r->name), 0, 0));
    amqp_table_put_str(&arguments, "x-queue-type", SLICE_LIT("classic"));
    amqp_put_queue_declare(&r->link.wire.out, CHANNEL,
                           &(struct amqp_queue_declare){.queue = slice_str(r->exchange),
                                                        .exclusive = true,
                                                        .arguments = buf_slice(&arguments)});
    buf_fini(&arguments);
    return expect(r, AMQP_ID_queue_declare_ok);
}

static void put_exchange_declare(struct queue_restore *r, bool passive)
{
    amqp_put_exchange_declare(&r->link.wire.out, CHANNEL,
                              &(struct amqp_exchange_declare){.exchange = slice_str(r->exchange),
                                                              .type = SLICE_LIT("fanout"),
                                                              .passive = passive,
                                                              .durable = true,
                                                              .auto_delete = true});
}

/* AMQP does not report them. True also if the node does not tell. */
static bool may_have_unacked(const struct queue_restore *r)
{
    char *vhost = mem_strdup(r->vhost);
    int code;
    json_t *reply = client_ask_json(r->options, 3, (char *[]){"queues", vhost, "--all-nodes"}, true, &code);
    const json_t *rows = json_is_object(reply) ? json_object_get(reply, "rows") : reply, *row;
    bool may = true;
    size_t i;

    json_array_foreach (rows, i, row) {
        const json_t *unacked = json_object_get(row, "unacked");

        if (strcmp(management_name(row, "name"), r->name) == 0)
            may = !json_is_integer(unacked) || json_integer_value(unacked) != 0;
    }
    json_decref(reply);
    mem_free(vhost);
    return may;
}

static bool explain_interruption(const struct queue_restore *r)
{
    return restore_fail(
        "the restore of queue %s was interrupted, so it may have some of the messages. If it has no "
        "others that you need, delete the queue and run this command again. To keep the queue and add all "
        "messages, perhaps twice, run gomsgctl exchange delete %s %s and use --append",
        r->name, r->exchange, r->vhost);
}

static bool check_target(struct queue_restore *r)
{
    struct amqp_queue_declare_ok declared;
    struct slice fields;
    bool found;

    amqp_put_queue_declare(&r->link.wire.out, CHANNEL,
                           &(struct amqp_queue_declare){.queue = slice_str(r->name), .passive = true});
    if (!expect_or_missing(r, AMQP_ID_queue_declare_ok, &found, &fields))
        return false;
    if (!found)
        return true;
    if (amqp_get_queue_declare_ok(fields, &declared) != 0)
        return restore_fail("%s: queue.declare-ok is malformed", r->address);
    put_exchange_declare(r, true);
    if (!expect_or_missing(r, AMQP_ID_exchange_declare_ok, &found, NULL))
        return false;
    if (found)
        return explain_interruption(r);
    return r->append || (declared.message_count == 0 && !may_have_unacked(r)) ||
           restore_fail(
               "queue %s exists and may have messages; restore it under another name with --as, or add "
               "the backup's messages with --append",
               r->name);
}

/* Beside the original, these would send its messages to the dead-letter exchange again, or delete the copy. */
static void put_arguments(const struct queue_restore *r, struct buf *out)
{
    bool is_copy =
        !slice_eq(r->queue->name, slice_str(r->name)) && slice_eq(r->queue->vhost, slice_str(r->vhost));
    struct amqp_table_iter it;
    struct amqp_value value;
    struct slice name;

    amqp_table_iter_init(&it, r->queue->args);
    for (const uint8_t *at = it.r.p; amqp_table_next(&it, &name, &value); at = it.r.p)
        if (!is_copy ||
            (!slice_eq(name, SLICE_LIT("x-message-ttl")) && !slice_eq(name, SLICE_LIT("x-expires"))))
            buf_put(out, at, (size_t)(it.r.p - at));
}

static bool declare_queue(struct queue_restore *r)
{
    struct buf arguments = {0};

    put_arguments(r, &arguments);
    amqp_put_queue_declare(&r->link.wire.out, CHANNEL,
                           &(struct amqp_queue_declare){.queue = slice_str(r->name),
                                                        .durable = true,
                                                        .auto_delete = r->queue->auto_delete,
                                                        .arguments = buf_slice(&arguments)});
    buf_fini(&arguments);
    return expect(r, AMQP_ID_queue_declare_ok);
}

/* ---- bindings ---- */

struct binding_walk {
    struct queue_restore *restore;
    bool ok;
};

static bool restore_binding(const struct topo_binding *b, void *arg)
{
    struct binding_walk *walk = arg;
    struct queue_restore *r = walk->restore;
    const struct topo_exchange *x = topo_exchange_by_id(&r->backup.topology.v, b->source_id);
    bool found;

    if (x == NULL || slice_begins_with(x->name, SLICE_LIT(RESTORE_PREFIX)) ||
        slice_begins_with(x->name, SLICE_LIT(SHOVEL_PREFIX)))
        return true;
    amqp_put_queue_bind(&r->link.wire.out, CHANNEL,
                        &(struct amqp_queue_bind){.queue = slice_str(r->name),
                                                  .exchange = x->name,
                                                  .routing_key = b->routing_key,
                                                  .arguments = b->args});
    found = amqp_link_expect(&r->link, AMQP_ID_queue_bind_ok, NULL);
    r->bindings += found;
    if (found)
        return true;
    r->incomplete = true;
    (void)restore_fail("the binding from exchange %.*s with the routing key \"%.*s\" was not restored: %s",
                       (int)x->name.len, (const char *)x->name.data, (int)b->routing_key.len,
                       (const char *)b->routing_key.data, r->link.wire.why);
    return walk->ok = (r->link.open && amqp_link_reopen_channel(&r->link)) || link_failed(r);
}

/* A copy under another name must not receive the traffic of the original. */
static bool restore_bindings(struct queue_restore *r)
{
    struct binding_walk walk = {r, true};

    if (slice_eq(r->queue->name, slice_str(r->name)) && slice_eq(r->queue->vhost, slice_str(r->vhost)))
        topo_bindings_to(&r->backup.topology.v, TOPO_TO_QUEUE, r->queue->id, restore_binding, &walk);
    return walk.ok;
}

/* ---- messages ---- */

static bool await_confirms(struct queue_restore *r)
{
    bool confirmed[WINDOW_MESSAGES] = {false};
    uint64_t first = r->settled + 1;

    while (r->settled < r->published) {
        struct amqp_received m;
        struct amqp_basic_ack ack;

        if (!amqp_link_recv(&r->link, -1, &m))
            return link_failed(r);
        if (m.id == AMQP_ID_basic_return)
            return restore_fail("queue %s or its temporary binding was deleted", r->name);
        if (m.id == AMQP_ID_basic_nack)
            return restore_fail("queue %s rejected a message; it may be at its length limit", r->name);
        if (m.id != AMQP_ID_basic_ack || amqp_get_basic_ack(m.fields, &ack) != 0 ||
            ack.delivery_tag < first || ack.delivery_tag > r->published)
            return restore_fail("%s: the answer is not a confirm of a published message", r->address);
        confirmed[ack.delivery_tag - first] = true;
        if (ack.multiple)
            r->settled = MAX_OF(r->settled, ack.delivery_tag);
        while (r->settled < r->published && confirmed[r->settled + 1 - first])
            r->settled++;
    }
    r->window_bytes = 0;
    progress_update(&r->progress, r->settled, 0);
    return true;
}

/* Consumers see the exchange, and Celery publishes retries to it. The default exchange outlives the restore. */
static bool uses_default_exchange(const struct queue_restore *r, const struct queue_message_view *m)
{
    struct amqp_properties p;
    struct amqp_value cc;

    return amqp_properties_read(m->properties, &p) == 0 && !amqp_table_find(p.headers, "CC", &cc) &&
           ((m->exchange.len == 0 && slice_eq(m->routing_key, r->queue->name)) ||
            moved_headers_are_task(p.headers));
}

static bool publish(struct queue_restore *r, const struct queue_message_view *m)
{
    bool directly = uses_default_exchange(r, m);

    amqp_put_basic_publish(
        &r->link.wire.out, CHANNEL,
        &(struct amqp_basic_publish){.exchange = slice_str(directly ? "" : r->exchange),
                                     .routing_key = directly ? slice_str(r->name) : m->routing_key,
                                     .mandatory = true});
    amqp_put_content(&r->link.wire.out, CHANNEL, r->link.frame_max, m->properties, m->body);
    r->window_bytes += m->properties.len + m->body.len;
    return (++r->published - r->settled < WINDOW_MESSAGES && r->window_bytes < WINDOW_BYTES) ||
           await_confirms(r);
}

static int publish_record(struct queue_restore *r, const struct record *record)
{
    struct queue_message_view m;
    struct buf body = {0}, why = {0};
    int err = queue_message_read(record, &m);

    if (err == 0 && m.shared.size != 0) {
        err = folder_read_body(r->backup.folder, &r->backup.manifest, m.shared, &body, &why);
        err = backup_reader_check(err, &why, "a message body") ? 0 : ERR_CANCELLED;
        m.body = buf_slice(&body);
    }
    if (err == 0 && !publish(r, &m))
        err = ERR_CANCELLED;
    buf_fini(&body);
    return err;
}

static int publish_batch(void *arg, const struct batch_header *h, struct slice batch)
{
    struct queue_restore *r = arg;
    struct record_iter it;
    struct record record;
    int err;

    record_iter_init(&it, h, slice_of(batch.data + BATCH_HEADER_SIZE, batch.len - BATCH_HEADER_SIZE));
    while ((err = record_iter_next(&it, &record)) == 1) {
        if (queue_offline_is_live(r->state, record.offset) && (err = publish_record(r, &record)) != 0)
            break;
    }
    return err;
}

static bool publish_all(struct queue_restore *r)
{
    uint64_t messages = r->state == NULL ? 0 : queue_offline_messages(r->state);
    bool ok;

    if (messages == 0)
        return true;
    amqp_put_confirm_select(&r->link.wire.out, CHANNEL, &(struct amqp_confirm_select){0});
    progress_begin(&r->progress, "restore", messages);
    ok = expect(r, AMQP_ID_confirm_select_ok) &&
         backup_reader_batches(&r->backup, r->log, queue_offline_next_live(r->state, r->log->start),
                               publish_batch, r) &&
         await_confirms(r);
    progress_end(&r->progress);
    return ok &&
           (r->settled == messages ||
            restore_fail("the backup lacks %" PRIu64 " of the queue's messages", messages - r->settled));
}

static bool restore_messages(struct queue_restore *r)
{
    if (!check_target(r) || !declare_queue(r))
        return false;
    put_exchange_declare(r, false);
    amqp_put_queue_bind(
        &r->link.wire.out, CHANNEL,
        &(struct amqp_queue_bind){.queue = slice_str(r->name), .exchange = slice_str(r->exchange)});
    if (!expect(r, AMQP_ID_exchange_declare_ok) || !expect(r, AMQP_ID_queue_bind_ok))
        return false;
    /* The bindings come last, so that new messages follow the restored ones. */
    if (!publish_all(r) || !restore_bindings(r))
        return explain_interruption(r);
    amqp_put_exchange_delete(&r->link.wire.out, CHANNEL,
                             &(struct amqp_exchange_delete){.exchange = slice_str(r->exchange)});
    if (!expect(r, AMQP_ID_exchange_delete_ok))
        return restore_fail("all messages were restored; finish with gomsgctl exchange delete %s %s",
                            r->exchange, r->vhost);
    if (r->state != NULL && queue_offline_dead_letters(r->state) != 0) {
        r->incomplete = true;
        (void)restore_fail("%" PRIu64
                           " dead-lettered messages had not reached their target queues at the backup "
                           "point; only a restore of the whole backup delivers them",
                           queue_offline_dead_letters(r->state));
    }
    return true;
}

/* ---- stream queues ---- */

/* The declaration creates the topic of a stream queue, or else attaches to a topic that exists. */
static bool restore_stream(struct queue_restore *r, struct topic_source *source)
{
    char text[TOPO_STREAM_NAME_MAX];
    char *name = mem_strdup_slice(topo_stream_topic_name(slice_str(r->vhost), slice_str(r->name), text));
    const struct topic_target target = {
        .options = r->options, .name = name, .address = r->kafka_address, .is_stream_queue = true};
    bool ok = (name[0] != '\0' || restore_fail("the name is too long for a stream queue")) &&
              (!r->append || restore_fail("a stream queue keeps its offsets, so --append does not apply")) &&
              (!r->queue->owns_topic || declare_queue(r)) &&
              topic_restore(source, &target, &r->settled) == EXIT_DONE && declare_queue(r) &&
              restore_bindings(r);

    mem_free(name);
    return ok;
}

/* ---- the command ---- */

static int restore_queue(struct queue_restore *r)
{
    const struct topo_topic *topic = topo_stream_topic(&r->backup.topology.v, r->queue);
    struct topic_source source = {0};
    char *reported = NULL;
    int code = EXIT_REFUSED;
    bool ok = topic != NULL ? topic_source_open(&source, &r->backup, topic) : find_messages(r);

    if (ok && r->address == NULL)
        r->address = reported = transfer_own_address(r->options, "amqp", &code);
    if (ok && r->address != NULL) {
        ok = open_link(r);
        code = ok || r->link.code != 0 ? EXIT_REFUSED : EXIT_UNREACHABLE;
        if (ok && (topic != NULL ? restore_stream(r, &source) : restore_messages(r))) {
            restore_report(r->options,
                           json_pack("{s:s, s:s, s:I, s:I}", "queue", r->name, "vhost", r->vhost, "messages",
                                     (json_int_t)r->settled, "bindings", (json_int_t)r->bindings));
            code = r->incomplete ? EXIT_REFUSED : EXIT_DONE;
        }
    }
    amqp_link_close(&r->link);
    queue_offline_free(r->state);
    topic_source_close(&source);
    mem_free(reported);
    return code;
}

static bool find_queue(struct queue_restore *r, const char *vhost)
{
    const char *name = r->backup.arguments[1];

    r->queue = topo_queue_find(&r->backup.topology.v, slice_str(vhost), slice_str(name));
    if (r->queue == NULL || topo_queue_is_hidden(r->queue))
        return restore_fail("the backup has no queue %s in vhost %s", name, vhost);
    return (r->queue->durable && !r->queue->exclusive) ||
           restore_fail("queue %s was exclusive or not durable, so the backup omits it", name);
}

static bool is_name(const char *text)
{
    return text[0] != '\0' && strlen(text) <= UINT8_MAX;
}

int queue_restore_main(const struct ctl_line *l, const struct verb *v)
{
    struct queue_restore r = {.options = &l->options};
    const struct flag flags[] = {{"--name", FLAG_TEXT, 0, 0, &r.backup.name},
                                 {"--as", FLAG_TEXT, 0, 0, &r.name},
                                 {"--to-vhost", FLAG_TEXT, 0, 0, &r.vhost},
                                 {"--append", FLAG_SWITCH, 0, 0, &r.append},
                                 {"--address", FLAG_TEXT, 0, 0, &r.address},
                                 {"--kafka-address", FLAG_TEXT, 0, 0, &r.kafka_address},
                                 {0}};
    const char *vhost;
    int code;

    if (!backup_reader_parse(&r.backup, l, v, flags))
        return EXIT_USAGE;
    vhost = r.backup.arguments[2] != NULL ? r.backup.arguments[2] : "/";
    if (r.name == NULL)
        r.name = r.backup.arguments[1];
    if (r.vhost == NULL)
        r.vhost = vhost;
    if (!is_name(r.name) || !is_name(r.vhost)) {
        (void)restore_fail("the names of a queue and a vhost have 1 to 255 bytes");
        return EXIT_USAGE;
    }
    code = backup_reader_open(&r.backup) && find_queue(&r, vhost) ? restore_queue(&r) : EXIT_REFUSED;
    backup_reader_close(&r.backup);
    return code;
}
