/* GOMSG cdc enable, list and disable, on the admin threads. kv.captures takes the same arguments as
 * enable. */
#include "base/diag.h"
#include "base/utf8.h"
#include "cluster/topology/compare_and_set.h"
#include "protocols/kafka/session.h"
#include "protocols/resp/swapdb.h"
#include "server/cdc/private.h"
#include "server/topic_to_keys/sink.h"

enum { NAME_MAX_BYTES = 255, MATCH_MAX_BYTES = 1024, WORDS_MAX = 32 };

static bool refuse(struct buf *why, const char *text)
{
    buf_put_str(why, text);
    return false;
}

/* ---- arguments ---- */

struct args {
    const struct slice *argv;
    unsigned argc, at;
};

static bool take_flag(struct args *w, const char *name)
{
    bool is = slice_eq(w->argv[w->at], slice_str(name));

    w->at += is;
    return is;
}

/* "--name VALUE" or "--name=VALUE" */
static bool take_value(struct args *w, const char *name, struct slice *ret)
{
    struct slice word = w->argv[w->at];
    size_t len = strlen(name);

    if (word.len > len && memcmp(word.data, name, len) == 0 && word.data[len] == '=')
        *ret = slice_of(word.data + len + 1, word.len - len - 1);
    else if (w->at + 1 < w->argc && take_flag(w, name))
        *ret = w->argv[w->at];
    else
        return false;
    w->at++;
    return true;
}

static bool read_number(struct slice text, int64_t max, uint32_t *ret)
{
    int64_t n;

    if (text.data == NULL)
        return true;
    if (!slice_to_i64(text, &n) || n < 0 || n > max)
        return false;
    *ret = (uint32_t)n;
    return true;
}

static bool is_plain(struct slice name)
{
    for (size_t i = 0; i < name.len; i++)
        if (name.data[i] < ' ' || name.data[i] == '"')
            return false;
    return name.len <= NAME_MAX_BYTES && utf8_is_valid(name);
}

static bool check(const struct topo_capture *c, struct buf *why)
{
    if (c->match.len == 0 || c->match.len > MATCH_MAX_BYTES)
        return refuse(why, "--match PATTERN selects the keys, as in KEYS; 1024 bytes at most");
    if (c->topic.len == 0 && c->exchange.len == 0)
        return refuse(why, "--topic NAME or --exchange NAME sets the target of the changes");
    if (c->topic.len != 0 && (!kafka_topic_name_ok(c->topic) || slice_begins_with(c->topic, SLICE_LIT("__"))))
        return refuse(why, "this is not a valid name for a user topic");
    if (!is_plain(c->name) || !is_plain(c->exchange) || !is_plain(c->vhost))
        return refuse(why, "a name must be text of 255 bytes at most, without quotes and control characters");
    return true;
}

static bool parse(struct args *w, struct topo_capture *c, struct buf *why)
{
    struct slice database = SLICE_NONE, value_max = SLICE_NONE;

    *c = (struct topo_capture){.vhost = SLICE_LIT("/"), .value_max = VALUE_MAX_DEFAULT, .snapshot = true};
    while (w->at < w->argc) {
        if (take_flag(w, "--before")) {
            c->before = true;
        } else if (take_flag(w, "--no-snapshot")) {
            c->snapshot = false;
        } else if (!take_value(w, "--match", &c->match) && !take_value(w, "--topic", &c->topic) &&
                   !take_value(w, "--exchange", &c->exchange) && !take_value(w, "--vhost", &c->vhost) &&
                   !take_value(w, "--name", &c->name) && !take_value(w, "--db", &database) &&
                   !take_value(w, "--value-max", &value_max)) {
            return refuse(why,
                          "the options are --match PATTERN, --topic NAME, --exchange NAME, --vhost NAME, "
                          "--name NAME, --db N, --value-max BYTES, --before and --no-snapshot");
        }
    }
    if (!read_number(database, KV_DATABASES - 1, &c->database))
        return refuse(why, "--db must be a number from 0 to 255");
    if (!read_number(value_max, VALUE_MAX_NEW, &c->value_max))
        return refuse(why, "--value-max must be a number of bytes from 0 to 131072");
    if (c->name.len == 0)
        c->name = c->topic.len != 0 ? c->topic : c->exchange;
    return check(c, why);
}

/* ---- enabling ---- */

struct others {
    const struct topo_capture *c;
    uint32_t count;
    enum { ABSENT, ALIKE, OTHER } same_name;
};

static void compare(const struct topo_capture *other, void *arg)
{
    struct others *o = arg;

    o->count++;
    if (slice_eq(other->name, o->c->name))
        o->same_name = topo_captures_equal(other, o->c) ? ALIKE : OTHER;
}

static struct others others_of(struct server *s, const struct topo_capture *c)
{
    struct others o = {.c = c};

    topo_each_capture(topology_pin(s->topology), compare, &o);
    topology_unpin(s->topology);
    return o;
}

static bool may_have_targets(const struct topology *v, const struct topo_capture *c, struct buf *why)
{
    const struct topo_exchange *x = topo_exchange_find(v, c->vhost, c->exchange);

    if (c->topic.len != 0 && topo_topic_find(v, c->topic) == NULL &&
        kafka_topic_collision(v, c->topic) != NULL)
        return refuse(why, "the topic's name differs from another one's only by dots and underscores");
    if (c->topic.len != 0 && topic_is_sink(v, c->topic))
        return refuse(why, "the topic is a key sink: capturing to it would create an endless loop");
    if (c->exchange.len == 0)
        return true;
    if (x == NULL && slice_begins_with(c->exchange, SLICE_LIT("amq.")))
        return refuse(why, "cannot create an exchange whose name begins with amq.");
    if (x != NULL && (x->type != TOPO_TOPIC || x->internal || x->auto_delete || !x->durable))
        return refuse(why, "the exchange has to be a durable topic exchange, not internal or auto-delete");
    return true;
}

static bool prepare_targets(struct server *s, const struct topo_capture *c, struct buf *why)
{
    bool good = may_have_targets(topology_pin(s->topology), c, why);

    topology_unpin(s->topology);
    if (!good || !capture_make_targets(s, c, why))
        return false;
    good = !capture_lacks_target(s, topology_pin(s->topology), c, why);
    topology_unpin(s->topology);
    return good;
}

static bool succeeded(int err, struct buf *why)
{
    return err == 0 || refuse(why, err == ERR_NOT_FOUND ? "no such capture" : topology_answer_text(err));
}

/* Leaves ERR_MISMATCH in the proposal if the captures changed concurrently. */
static bool try_enabling(struct server *s, struct topo_capture *c, struct topology_proposal *p,
                         struct buf *why)
{
    struct others others;

    topo_cmd_guard_captures(&p->command, topology_pin(s->topology));
    topology_unpin(s->topology);
    others = others_of(s, c);
    if (others.same_name == ALIKE)
        return true;
    if (others.same_name == OTHER)
        return refuse(why, "another capture has this name: disable it, or give this one --name");
    if (others.count >= CAPTURES_MAX)
        return refuse(why, "a cluster may have 32 captures at most");
    if (!prepare_targets(s, c, why))
        return false;
    rand_secure(&c->id, sizeof(c->id));
    topo_cmd_capture_put(&p->command, c);
    p->err = topology_propose_wait(s->topology, p);
    return true;
}

static bool enable(struct server *s, struct topo_capture *c, struct buf *why)
{
    int err = ERR_MISMATCH;

    for (unsigned i = 0; i < TOPO_GUARD_TRIES && err == ERR_MISMATCH; i++) {
        struct topology_proposal p = {0};
        bool allowed = try_enabling(s, c, &p, why);

        buf_fini(&p.command);
        if (!allowed)
            return false;
        err = p.err;
    }
    return succeeded(err, why);
}

static json_t *answer(bool done)
{
    return done ? json_pack("{s:b}", "ok", 1) : NULL;
}

json_t *admin_cdc_enable(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    struct topo_capture c;

    if (!parse(&(struct args){argv, argc, 0}, &c, why))
        return NULL;
    if (c.database >= databases_count(s->resp))
        return answer(refuse(why, "no such database (see resp.databases, resp.cluster_databases)"));
    return answer(enable(s, &c, why));
}

json_t *admin_cdc_disable(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    struct topology_proposal p = {0};
    int err;

    (void)argc;
    topo_cmd_capture_delete(&p.command, argv[0]);
    err = topology_propose_wait(s->topology, &p);
    buf_fini(&p.command);
    return answer(succeeded(err, why));
}

/* ---- the option ---- */

/* Splits the text up to the next semicolon into arguments, and advances past it. */
static unsigned split(const char **text, struct slice argv[WORDS_MAX])
{
    const char *p = *text;
    unsigned argc = 0;

    for (p += strspn(p, " \t\n"); *p != '\0' && *p != ';'; p += strspn(p, " \t\n")) {
        size_t len = strcspn(p, " \t\n;");

        argv[MIN_OF(argc, WORDS_MAX - 1u)] = slice_of(p, len);
        argc++;
        p += len;
    }
    *text = p + (*p == ';');
    return argc;
}

/* The cluster's definition wins, as with every cluster-wide option. */
static bool declare(struct server *s, struct topo_capture *c, struct buf *why)
{
    if (others_of(s, c).same_name != OTHER)
        return enable(s, c, why);
    diag_warn("kv.captures entry ignored: the cluster's capture of the same name overrides it",
              "name=\"%.*s\"", (int)c->name.len, (const char *)c->name.data);
    return true;
}

bool captures_declare(struct server *s, bool enabling, struct buf *why)
{
    for (const char *text = s->config->kv_captures; *text != '\0';) {
        struct slice argv[WORDS_MAX];
        struct args w = {argv, split(&text, argv), 0};
        struct topo_capture c;

        if (w.argc > WORDS_MAX)
            return refuse(why, "a capture has too many arguments");
        if (w.argc != 0 && (!parse(&w, &c, why) || (enabling && !declare(s, &c, why))))
            return false;
    }
    return true;
}

/* ---- listing ---- */

static const char *state_of(struct server *s, const struct capture *c, struct buf *notes)
{
    bool lacks = capture_lacks_target(s, topology_pin(s->topology), &c->spec, notes);
    uint32_t done = 0, copies = 0;

    topology_unpin(s->topology);
    if (lacks)
        return "refusing";
    if (c->spec.snapshot)
        done = capture_snapshot_count(s->captures, c, &copies);
    if (done == copies)
        return "live";
    buf_printf(notes, "%u of the %u partitions with a replica on this node are done", done, copies);
    return "snapshot";
}

static json_t *row_of(struct server *s, const struct capture *c)
{
    struct buf notes = {0};
    const char *state = state_of(s, c, &notes);
    json_t *row = json_pack("{s:o, s:o, s:i, s:o, s:o, s:o, s:b, s:i, s:s, s:I, s:o}", "name",
                            admin_json_slice(c->spec.name), "match", admin_json_slice(c->spec.match), "db",
                            (int)c->spec.database, "topic", admin_json_slice(c->spec.topic), "exchange",
                            admin_json_slice(c->spec.exchange), "vhost", admin_json_slice(c->spec.vhost),
                            "before", c->spec.before, "value_max", (int)c->spec.value_max, "state", state,
                            "lost", (json_int_t)__atomic_load_n(&c->lost, __ATOMIC_RELAXED), "notes",
                            admin_json_slice(buf_slice(&notes)));

    buf_fini(&notes);
    return row;
}

json_t *admin_cdc_list(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    struct capture_set *set = capture_set_ref(s->captures);
    json_t *rows = json_array();

    (void)argc;
    (void)argv;
    (void)why;
    for (uint32_t i = 0; i < set->count; i++)
        (void)json_array_append_new(rows, row_of(s, &set->all[i]));
    capture_set_unref(set);
    return rows;
}
