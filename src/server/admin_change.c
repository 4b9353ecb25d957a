/* GOMSG config, vhost, user, permission, snapshot, shutdown: what reads or changes settings and the topology. On the admin thread. */
#include <semaphore.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/rand.h"
#include "cluster/login/scram_verifiers.h"
#include "cluster/topology/acl/user_scope.h"
#include "cluster/topology/commands.h"
#include "cluster/topology/compare_and_set.h"
#include "cluster/topology/object.h"
#include "config/change.h"
#include "protocols/resp/acl/acl_rules.h"
#include "protocols/resp/resp.h"
#include "server/internal.h"
#include "server/split/split.h"

static json_t *done(void)
{
    return json_pack("{s:b}", "ok", 1);
}

/* Proposes and waits; frees the command. */
static int propose(struct server *s, struct topology_proposal *p)
{
    int err = topology_propose_wait(s->topology, p);

    buf_fini(&p->command);
    return err;
}

/* ---- config ----------------------------------------------------------------------------------------------------------- */

json_t *admin_config_get(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    struct slice pattern = argc > 0 ? argv[0] : SLICE_LIT("*");
    json_t *rows = json_array();
    struct buf value = {0}, source = {0};

    for (unsigned i = 0; i < config_option_count(); i++) {
        struct config_option o;
        char *name;

        config_option_at(i, &o);
        name = mem_printf("%s.%s", o.section, o.name);
        if (slice_glob(pattern, slice_str(name), true)) {
            buf_clear(&value);
            buf_clear(&source);
            if (config_get(s->config, name, &value) == 0 && config_get_source(s->config, name, &source) == 0)
                json_array_append_new(rows, json_pack("{s:s, s:o, s:s, s:s, s:o}", "name", name, "value",
                                                      admin_json_slice(buf_slice(&value)), "default", o.def, "live",
                                                      o.reloadable || (o.shared && server_is_clustered(s)) ? "yes" : "no", "source", admin_json_slice(buf_slice(&source))));
        }
        mem_free(name);
    }
    buf_fini(&value);
    buf_fini(&source);
    if (json_array_size(rows) == 0) {
        buf_printf(why, "no option matches '%.*s'", (int)MIN_OF(pattern.len, 100u), (const char *)pattern.data);
        json_decref(rows);
        return NULL;
    }
    return rows;
}

json_t *admin_config_set(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    char *name = mem_strdup_slice(argv[0]), *value = mem_strdup_slice(argv[1]);
    int err = strcmp(name, PARTITIONS_OPTION) == 0 ? splits_raise(s, argv[1], why) : config_set(s->config, name, value, why);

    (void)argc;
    mem_free(name);
    mem_free(value);
    while (why->len > 0 && why->data[why->len - 1] == '\n')
        why->len--;
    if (err < 0)
        return NULL;
    return done();
}

/* ---- virtual hosts -------------------------------------------------------------------------------------------------------- */

struct list_arg {
    const struct topology *view;
    json_t *rows;
    struct slice user;
    json_t *vhosts; /* by user */
};

static bool count_exchange(const struct topo_exchange *x, void *arg)
{
    (void)x;
    ++*(int *)arg;
    return true;
}

static bool count_queue(const struct topo_queue *q, void *arg)
{
    (void)q;
    ++*(int *)arg;
    return true;
}

static bool add_vhost_row(const struct topo_vhost *v, void *arg)
{
    struct list_arg *a = arg;
    int exchanges = 0, queues = 0;

    topo_each_exchange(a->view, v->name, count_exchange, &exchanges);
    topo_each_queue(a->view, v->name, count_queue, &queues);
    json_array_append_new(a->rows, json_pack("{s:o, s:i, s:i, s:s}", "name", admin_json_slice(v->name), "exchanges", exchanges,
                                             "queues", queues, "trace", v->traced ? "on" : "off"));
    return true;
}

json_t *admin_vhost_list(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    struct list_arg a = {.view = topology_pin(s->topology), .rows = json_array()};

    (void)argc;
    (void)argv;
    (void)why;
    topo_each_vhost(a.view, add_vhost_row, &a);
    topology_unpin(s->topology);
    return a.rows;
}

json_t *admin_vhost_add(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    /* A new virtual host nobody may enter would surprise: unless users are named, the default user gets what it has in "/". */
    const struct slice guest = SLICE_LIT("guest"), *users = argc > 1 ? argv + 1 : &guest;
    const struct topology *view = topology_pin(s->topology);
    struct topology_proposal p = {0};
    int err;

    for (unsigned i = 1; i < argc && why->len == 0; i++)
        if (topo_user_find(view, argv[i]) == NULL)
            buf_printf(why, "there is no user \"%.*s\"", (int)MIN_OF(argv[i].len, 100u), (const char *)argv[i].data);
    topology_unpin(s->topology);
    if (why->len != 0)
        return NULL;
    topo_cmd_vhost_add(&p.command, argv[0]);
    err = propose(s, &p);
    if (err < 0) {
        buf_put_str(why, err == ERR_EXISTS ? "this virtual host exists already" : topology_answer_text(err));
        return NULL;
    }
    for (unsigned i = 0; i < MAX_OF(argc - 1, 1u); i++) {
        p = (struct topology_proposal){0};
        topo_cmd_permission_put(&p.command, &(struct topo_permission){users[i], argv[0], SLICE_LIT(".*"), SLICE_LIT(".*"), SLICE_LIT(".*")});
        err = propose(s, &p);
        if (err < 0 && err != ERR_NOT_FOUND) {
            buf_put_str(why, topology_answer_text(err));
            return NULL;
        }
    }
    return done();
}

json_t *admin_vhost_trace(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    struct topology_proposal p = {0};
    int err;

    if (!slice_ieq(argv[0], "on") && !slice_ieq(argv[0], "off")) {
        buf_put_str(why, "specify on or off");
        return NULL;
    }
    topo_cmd_vhost_trace(&p.command, argc > 1 ? argv[1] : SLICE_LIT("/"), slice_ieq(argv[0], "on"));
    err = propose(s, &p);
    if (err < 0) {
        buf_put_str(why, err == ERR_NOT_FOUND ? "no such virtual host" : topology_answer_text(err));
        return NULL;
    }
    return done();
}

json_t *admin_vhost_delete(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    struct topology_proposal p = {0};
    int err;

    (void)argc;
    topo_cmd_vhost_delete(&p.command, argv[0]);
    err = propose(s, &p);
    if (err < 0) {
        buf_put_str(why, err == ERR_NOT_FOUND ? "no such virtual host" : topology_answer_text(err));
        return NULL;
    }
    return done();
}

/* ---- users ------------------------------------------------------------------------------------------------------------------ */

static bool add_permission_name(const struct topo_permission *p, void *arg)
{
    json_t *names = json_object_getn(arg, (const char *)p->user.data, p->user.len);

    if (names == NULL) {
        names = json_array();
        json_object_setn_new_nocheck(arg, (const char *)p->user.data, p->user.len, names);
    }
    json_array_append_new(names, admin_json_slice(p->vhost));
    return true;
}

static json_t *scram_of(const struct topo_user *u)
{
    json_t *names = json_array();

    for (enum sasl_mechanism m = SASL_SCRAM_SHA_256; m <= SASL_SCRAM_SHA_512; m++) {
        struct reader r = reader_of(u->verifiers);
        bool has = false;

        for (struct topo_verifier v; topo_verifier_next(&r, &v);)
            has = has || v.mechanism == m;
        if (has)
            json_array_append_new(names, json_string(sasl_name(m)));
    }
    return names;
}

static bool add_user_row(const struct topo_user *u, void *arg)
{
    struct list_arg *a = arg;
    json_t *names = json_object_getn(a->vhosts, (const char *)u->name.data, u->name.len);

    json_array_append_new(a->rows, json_pack("{s:o, s:o, s:o, s:s, s:o}", "name", admin_json_slice(u->name), "tags",
                                             admin_json_slice(u->tags), "vhosts", names != NULL ? json_incref(names) : json_array(), "state",
                                             topo_user_has_rule(u, SLICE_LIT("off")) ? "disabled" : "enabled", "scram", scram_of(u)));
    return true;
}

json_t *admin_user_list(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    struct list_arg a = {.view = topology_pin(s->topology), .rows = json_array()};

    (void)argc;
    (void)argv;
    (void)why;
    a.vhosts = json_object();
    topo_each_permission(a.view, add_permission_name, a.vhosts);
    topo_each_user(a.view, add_user_row, &a);
    json_decref(a.vhosts);
    topology_unpin(s->topology);
    return a.rows;
}

static bool check_password(struct slice password, struct buf *why)
{
    if (password.len == 0)
        buf_put_str(why, "a password must not be empty");
    return password.len > 0;
}

static int put_verifiers(struct server *s, const struct topo_user *u, struct slice password)
{
    struct login_verifiers *d = login_verifiers_new(topology_pin(s->topology), u->name, false);
    struct topology_proposal p = {0};

    topology_unpin(s->topology);
    if (d == NULL)
        return 0;
    login_verifiers_add(d, slice_of(u->hash, sizeof(u->hash)), password);
    login_verifiers_derive(d, &p.command);
    return propose(s, &p);
}

enum user_keeps { KEEPS_NOTHING, KEEPS_PASSWORD, KEEPS_TAGS };

/* Proposes the user with a new password, or with none if that is empty, and with the tags; but for what it keeps. */
static int put_user(struct server *s, struct slice name, struct slice password, struct slice tags, enum user_keeps keeps)
{
    struct topo_user now = {.name = name, .tags = tags};
    int err = ERR_MISMATCH;

    rand_secure(now.salt, sizeof(now.salt));
    if (password.len != 0)
        topo_password_hash(now.salt, password, now.hash);
    for (unsigned i = 0; i < TOPO_GUARD_TRIES && err == ERR_MISMATCH; i++) {
        const struct topology *v = topology_pin(s->topology);
        const struct topo_user *u = topo_user_find(v, name);
        struct topology_proposal p = {0};
        struct topo_user put = now;

        if (u != NULL && keeps == KEEPS_PASSWORD) {
            put = *u;
            put.confined = false;
            put.tags = tags;
        } else if (u != NULL && keeps == KEEPS_TAGS) {
            put.tags = u->tags;
        }
        if (keeps != KEEPS_NOTHING)
            topo_cmd_guard(&p.command, v, TOPO_OF_USER, name);
        topo_cmd_user_put(&p.command, &put);
        topology_unpin(s->topology);
        if (u == NULL && keeps != KEEPS_NOTHING) {
            buf_fini(&p.command);
            return ERR_NOT_FOUND;
        }
        err = propose(s, &p);
    }
    return err == 0 && password.len != 0 ? put_verifiers(s, &now, password) : err;
}

static int put_permission(struct server *s, struct slice user, struct slice vhost, const struct slice patterns[3])
{
    struct topology_proposal p = {0};

    topo_cmd_permission_put(&p.command, &(struct topo_permission){user, vhost, patterns[0], patterns[1], patterns[2]});
    return propose(s, &p);
}

static json_t *answer_user(int err, struct buf *why)
{
    if (err == 0)
        return done();
    buf_put_str(why, err == ERR_NOT_FOUND ? "no such user" : topology_answer_text(err));
    return NULL;
}

static const struct slice everything[3] = {SLICE_LIT(".*"), SLICE_LIT(".*"), SLICE_LIT(".*")};

static json_t *add_user(struct server *s, struct slice name, struct slice password, struct slice tags, bool keep_tags, struct buf *why)
{
    bool known;
    int err;

    if (name.len == 0 || name.len > 255 || memchr(name.data, 0, name.len) != NULL) {
        buf_put_str(why, "a user name must have 1 to 255 bytes, none of them NUL");
        return NULL;
    }
    known = topo_user_find(topology_pin(s->topology), name) != NULL;
    topology_unpin(s->topology);
    err = put_user(s, name, password, tags, known && keep_tags ? KEEPS_TAGS : KEEPS_NOTHING);
    if (err == 0 && !known && !user_tags_only_monitor(tags)) {
        err = put_permission(s, name, SLICE_LIT("/"), everything);
        if (err == ERR_NOT_FOUND) /* the default virtual host was deleted */
            err = 0;
    }
    return answer_user(err, why);
}

/* Describes what `user add` changes in an existing user. Returns NULL for a new one. tags.data is NULL if none are given. */
static json_t *replacement_warning(struct server *s, struct slice name, struct slice tags)
{
    const struct topo_user *u = topo_user_find(topology_pin(s->topology), name);
    struct buf text = {0};
    json_t *warning = NULL;

    if (u != NULL) {
        buf_put_str(&text, "the user already existed: the new password replaces all its passwords and SCRAM credentials; its permissions are kept");
        if (topo_user_has_rule(u, SLICE_LIT("off")))
            buf_put_str(&text, "; it is still disabled");
        if (u->tags.len != 0) {
            buf_put_str(&text, tags.data == NULL || slice_eq(tags, u->tags) ? "; its tags are kept: " : "; the given tags replace: ");
            buf_put_slice(&text, u->tags);
        }
        warning = admin_json_slice(buf_slice(&text));
    }
    topology_unpin(s->topology);
    buf_fini(&text);
    return warning;
}

json_t *admin_user_add(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    struct slice tags = argc > 2 ? argv[2] : SLICE_NONE;
    json_t *warning = replacement_warning(s, argv[0], tags);
    json_t *answer = check_password(argv[1], why) ? add_user(s, argv[0], argv[1], tags, argc == 2, why) : NULL;

    if (answer != NULL && warning != NULL)
        json_object_set(answer, "warning", warning);
    json_decref(warning);
    return answer;
}

json_t *admin_user_external(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    (void)argc;
    return add_user(s, argv[0], SLICE_NONE, SLICE_NONE, true, why);
}

/* Whether a user is enabled is the first of its rules, as in Redis. */
static json_t *switch_user(struct server *s, struct slice name, const char *rule, struct buf *why)
{
    const struct topology *v = topology_pin(s->topology);
    const struct topo_user *u = topo_user_find(v, name);
    struct topology_proposal p = {0};
    struct buf text = {0};
    struct acl_rules r;

    if (u != NULL) {
        if (u->rules.len == 0 && slice_eq(name, ACCESS_REDIS_ANONYMOUS))
            acl_rules_read(&r, slice_str(u->confined ? ACL_OF_CONFINED : ACL_OF_PROTECTED_DEFAULT));
        else
            (void)acl_rules_of(&r, v, name);
        (void)acl_rules_change(&r, slice_str(rule));
        acl_rules_write(&r, &text);
        topo_cmd_user_rules(&p.command, name, u->rules, buf_slice(&text), true);
        acl_rules_fini(&r);
        buf_fini(&text);
    }
    topology_unpin(s->topology);
    return answer_user(u == NULL ? ERR_NOT_FOUND : propose(s, &p), why);
}

json_t *admin_user_enable(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    (void)argc;
    return switch_user(s, argv[0], "on", why);
}

json_t *admin_user_disable(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    (void)argc;
    return switch_user(s, argv[0], "off", why);
}

json_t *admin_user_password(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    (void)argc;
    return check_password(argv[1], why) ? answer_user(put_user(s, argv[0], argv[1], SLICE_NONE, KEEPS_TAGS), why) : NULL;
}

json_t *admin_user_tags(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    return answer_user(put_user(s, argv[0], SLICE_NONE, argc > 1 ? argv[1] : SLICE_NONE, KEEPS_PASSWORD), why);
}

json_t *admin_user_delete(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    struct topology_proposal p = {0};

    (void)argc;
    if (slice_eq(argv[0], SLICE_LIT("default"))) {
        const struct topo_user *u = topo_user_find(topology_pin(s->topology), argv[0]);
        bool rules = u != NULL && u->rules.len != 0;

        topology_unpin(s->topology);
        if (rules) {
            buf_put_str(why, "unauthenticated Redis clients run as this user: change it with ACL SETUSER or CONFIG SET requirepass");
            return NULL;
        }
    }
    topo_cmd_user_delete(&p.command, argv[0]);
    return answer_user(propose(s, &p), why);
}

/* ---- permissions: RabbitMQ's, enforced in protocols/amqp/access.c ------------------------------------------------------------ */

static bool add_permission_row(const struct topo_permission *p, void *arg)
{
    struct list_arg *a = arg;

    if (a->user.data == NULL || slice_eq(p->user, a->user))
        json_array_append_new(a->rows, json_pack("{s:o, s:o, s:o, s:o, s:o}", "user", admin_json_slice(p->user), "vhost", admin_json_slice(p->vhost), "configure",
                                                 admin_json_slice(p->configure), "write", admin_json_slice(p->write), "read", admin_json_slice(p->read)));
    return true;
}

json_t *admin_permission_list(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    struct list_arg a = {.view = topology_pin(s->topology), .rows = json_array(), .user = argc > 0 ? argv[0] : SLICE_NONE};
    bool known = argc == 0 || topo_user_find(a.view, argv[0]) != NULL;

    if (known)
        topo_each_permission(a.view, add_permission_row, &a);
    topology_unpin(s->topology);
    if (known)
        return a.rows;
    buf_put_str(why, "no such user");
    json_decref(a.rows);
    return NULL;
}

json_t *admin_permission_set(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    const struct slice *patterns = argc == 5 ? argv + 2 : everything;
    bool user;
    int err;

    if (argc != 2 && argc != 5) {
        buf_put_str(why, "specify three patterns, for configure, write and read, or none");
        return NULL;
    }
    for (unsigned i = 0; i < 3; i++) {
        if (!rule_regex_check(patterns[i], why))
            return NULL;
    }
    user = topo_user_find(topology_pin(s->topology), argv[0]) != NULL;
    topology_unpin(s->topology);
    err = put_permission(s, argv[0], argv[1], patterns);
    if (err == 0)
        return done();
    buf_put_str(why, err != ERR_NOT_FOUND ? topology_answer_text(err) : user ? "no such virtual host" : "no such user");
    return NULL;
}

json_t *admin_permission_clear(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    struct topology_proposal p = {0};
    int err;

    (void)argc;
    topo_cmd_permission_delete(&p.command, argv[0], argv[1]);
    err = propose(s, &p);
    if (err == 0)
        return done();
    buf_put_str(why, err == ERR_NOT_FOUND ? "this user has no permission in that virtual host" : topology_answer_text(err));
    return NULL;
}

/* ---- snapshots ---------------------------------------------------------------------------------------------------------------- */

struct snapshot_wait {
    sem_t sem;
    int err;
};

static void snapshot_done(void *arg, int err)
{
    struct snapshot_wait *w = arg;

    w->err = err;
    sem_post(&w->sem);
}

json_t *admin_snapshot(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    struct snapshot_wait w = {.err = 0};

    (void)argc;
    (void)argv;
    if (!server_has_majority(s)) { /* each partition would wait a minute for its last writes to be committed */
        buf_put_str(why, "this node reaches no majority of the cluster: its data may still be rolled back, so it cannot take a snapshot yet");
        return NULL;
    }
    CHECK(sem_init(&w.sem, 0, 0) == 0);
    resp_front_save(s->resp, snapshot_done, &w);
    while (sem_wait(&w.sem) < 0) {
    }
    sem_destroy(&w.sem);
    if (w.err < 0) {
        buf_printf(why, "a snapshot failed: %s", err_text(w.err));
        return NULL;
    }
    return done();
}

/* As SIGTERM does; the answer leaves before the connections end. */
json_t *admin_shutdown(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    if (argc != 0 && !slice_eq(argv[0], SLICE_LIT("--snapshot"))) {
        buf_put_str(why, "the only option is --snapshot");
        return NULL;
    }
    if (argc != 0) {
        json_t *saved = admin_snapshot(s, 0, NULL, why);

        if (saved == NULL)
            return NULL;
        json_decref(saved);
    }
    diag_info("shutdown requested", "by=SHUTDOWN");
    CHECK(kill(getpid(), SIGTERM) == 0);
    return done();
}
