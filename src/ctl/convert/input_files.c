/* Recognizes each file by its content, and joins the files that configure one process. */
#include "base/mem.h"
#include "ctl/convert/former_nodes.h"
#include "ctl/convert/kafka.h"
#include "ctl/convert/rabbitmq.h"
#include "ctl/convert/redis.h"

enum format {
    FORMAT_UNKNOWN,
    FORMAT_REDIS,
    FORMAT_KAFKA,
    FORMAT_RABBITMQ,
    FORMAT_ACL,
    FORMAT_JAAS,
    FORMAT_ERLANG,
    FORMAT_COUNT
};

static void reject_file(struct conversion *c, struct text_file f)
{
    conversion_report_at(c, SEVERITY_INVALID, f.path, "file",
                         "it contains no Redis, Kafka or RabbitMQ settings");
}

static void (*const readers[FORMAT_COUNT])(struct conversion *, struct text_file) = {
    reject_file,    redis_conf_read, kafka_properties_read, rabbitmq_conf_read,
    redis_acl_read, kafka_jaas_read, rabbitmq_terms_read};

static enum format format_of_line(char *line)
{
    char *end = line + strcspn(line, " \t=:{");
    bool assignment = strchr("=:", end[strspn(end, " \t")]) != NULL;

    *end = '\0';
    if (strchr("#!%/", line[0]) != NULL)
        return FORMAT_UNKNOWN;
    if (line[0] == '[')
        return FORMAT_ERLANG;
    if (text_matches(line, "*KafkaServer"))
        return FORMAT_JAAS;
    if (!assignment && redis_conf_knows(line))
        return text_matches(line, "user") ? FORMAT_ACL : FORMAT_REDIS;
    if (rabbitmq_conf_knows(line))
        return text_matches(line, "rabbitmq_*") ? FORMAT_ERLANG : FORMAT_RABBITMQ;
    return kafka_properties_knows(line) ? FORMAT_KAFKA : FORMAT_UNKNOWN;
}

static enum format read_file(struct conversion *c, const char *path)
{
    size_t lines[FORMAT_COUNT] = {0}, best = FORMAT_UNKNOWN;
    struct text_file f = text_open(c, path), copy = {.rest = conversion_printf(c, "%s", f.rest)};

    if (json_array_size(c->findings) != 0)
        return FORMAT_UNKNOWN;
    for (char *line; (line = text_next_line(&copy)) != NULL;)
        lines[format_of_line(line)]++;
    lines[FORMAT_UNKNOWN] = 0;
    for (size_t i = 0; i < FORMAT_COUNT; i++)
        if (lines[i] > lines[best])
            best = i;
    if (best == FORMAT_ACL && lines[FORMAT_REDIS] > 0)
        best = FORMAT_REDIS;
    readers[best](c, f);
    return (enum format)best;
}

void input_read_file(struct former_nodes *f, const char *path, struct file_claim claim)
{
    static const enum origin origins[FORMAT_COUNT] = {ORIGIN_REDIS,    ORIGIN_REDIS, ORIGIN_KAFKA,
                                                      ORIGIN_RABBITMQ, ORIGIN_REDIS, ORIGIN_KAFKA,
                                                      ORIGIN_RABBITMQ};
    struct conversion *c = f->report;
    struct former_node *n;

    if (f->count == FORMER_NODES_MAX) {
        conversion_report_at(c, SEVERITY_INVALID, path, "file", "there are more than 100 files");
        return;
    }
    n = f->all[f->count++] = mem_zalloc(sizeof(*n));
    conversion_init(&n->own);
    n->own.files_read = c->files_read;
    n->own.settings_read = c->settings_read;
    n->format = read_file(&n->own, path);
    c->files_read = n->own.files_read;
    c->settings_read = n->own.settings_read;
    n->path = path;
    n->claim = claim;
    n->origin = origins[n->format];
    n->is_attachment = n->format >= FORMAT_ACL;
    if (n->format == FORMAT_UNKNOWN || !n->own.uses[n->origin])
        n->role = FORMER_UNUSED;
    else if (n->format == FORMAT_REDIS && former_setting(n, "sentinel") != NULL)
        n->role = FORMER_SENTINEL;
    if (claim.kind == CLAIM_DATABASE && n->format != FORMAT_UNKNOWN &&
        (n->format != FORMAT_REDIS || n->role != FORMER_MEMBER))
        conversion_report_at(c, SEVERITY_INVALID, path, "file", "--as-database takes a server's redis.conf");
    conversion_take_findings(c, &n->own);
}

/* ---- joining ---- */

static bool both_differ(const struct former_node *a, const struct former_node *b, const char *patterns)
{
    const char *x = former_value(a, patterns, NULL), *y = former_value(b, patterns, NULL);

    return x != NULL && y != NULL && strcmp(x, y) != 0;
}

static bool both_have(const struct former_node *a, const struct former_node *b, const char *patterns)
{
    return former_setting(a, patterns) != NULL && former_setting(b, patterns) != NULL;
}

static bool is_another_process(const struct former_node *earlier, const struct former_node *later)
{
    if (later->claim.kind != CLAIM_NONE)
        return later->claim.kind != CLAIM_OVERRIDE;
    if (later->role != earlier->role || later->role == FORMER_SENTINEL)
        return true;
    if (later->origin == ORIGIN_REDIS)
        return former_redis_is_another(earlier, later);
    if (later->origin == ORIGIN_KAFKA) /* ZooKeeper can assign the ids */
        return both_differ(earlier, later, "node.id broker.id") ||
               (both_have(earlier, later, "zookeeper.connect") &&
                (both_differ(earlier, later, "listeners") ||
                 both_differ(earlier, later, "advertised.listeners")));
    return both_differ(earlier, later, "nodename") ||
           both_have(earlier, later, "cluster_formation.peer_discovery_backend") ||
           both_have(earlier, later, "cluster_formation.classic_config.nodes.1");
}

static void join(struct former_nodes *f, struct former_node *to, struct former_node *from)
{
    const char *name;
    json_t *rules;

    for (const struct setting *s = from->own.settings[from->origin]; s != NULL; s = s->next)
        setting_copy(&to->own, to->origin, s);
    json_object_foreach (from->own.redis_users, name, rules) {
        const json_t *former = json_object_get(to->own.redis_users, name);

        if (former != NULL && !json_equal(former, rules))
            conversion_report_at(f->report, SEVERITY_INVALID, from->path, "user",
                                 "the user is already declared with other rules");
        json_object_set_nocheck(to->own.redis_users, name, rules);
    }
    to->own.has_redis_aclfile |= from->own.has_redis_aclfile;
    to->has_attachment |= from->is_attachment;
    from->role = FORMER_UNUSED;
}

/* The process of the nearest file before this one, or else after it. */
static struct former_node *find_owner(const struct former_nodes *f, unsigned at)
{
    struct former_node *owner = NULL;

    for (unsigned i = 0; i < f->count && (i < at || owner == NULL); i++) {
        struct former_node *n = f->all[i];

        if (n->origin == f->all[at]->origin && n->role == FORMER_MEMBER && (!n->is_attachment || i < at))
            owner = n;
    }
    return owner;
}

void input_join_files(struct former_nodes *f)
{
    struct former_node *current[ORIGIN_COUNT] = {0};

    for (unsigned i = 0; i < f->count; i++) {
        struct former_node *n = f->all[i], *earlier = current[n->origin];

        if (n->role == FORMER_UNUSED || n->is_attachment)
            continue;
        if (earlier == NULL || is_another_process(earlier, n))
            current[n->origin] = n;
        else
            join(f, earlier, n);
    }
    for (unsigned i = 0; i < f->count; i++) {
        struct former_node *owner = find_owner(f, i);

        if (f->all[i]->is_attachment && f->all[i]->role == FORMER_MEMBER && owner != NULL)
            join(f, owner, f->all[i]);
    }
}
