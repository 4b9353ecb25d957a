#include "protocols/resp/client_filter.h"

#include "base/mem.h"
#include "cluster/login/tokens.h"
#include "cluster/topology/topology.h"
#include "protocols/resp/acl/acl.h"
#include "protocols/resp/swapdb.h"

static const struct {
    const char *word, *negated;
} fields[CLIENT_FIELDS] = {
    [CLIENT_BY_TYPE] = {"type", "not-type"},
    [CLIENT_BY_USER] = {"user", "not-user"},
    [CLIENT_BY_ADDR] = {"addr", "not-addr"},
    [CLIENT_BY_LADDR] = {"laddr", "not-laddr"},
    [CLIENT_BY_IP] = {"ip", "not-ip"},
    [CLIENT_BY_NAME] = {"name", "not-name"},
    [CLIENT_BY_LIB_NAME] = {"lib-name", "not-lib-name"},
    [CLIENT_BY_LIB_VER] = {"lib-ver", "not-lib-ver"},
    [CLIENT_BY_FLAGS] = {"flags", "not-flags"},
    [CLIENT_BY_CAPA] = {"capa", "not-capa"},
    [CLIENT_BY_DB] = {"db", "not-db"},
    [CLIENT_BY_MAXAGE] = {"maxage", NULL},
    [CLIENT_BY_IDLE] = {"idle", NULL},
};

static bool has_letters(const char *letters, struct slice wanted)
{
    for (size_t i = 0; i < wanted.len; i++)
        if (wanted.data[i] == '\0' || strchr(letters, wanted.data[i]) == NULL)
            return false;
    return true;
}

/* ---- parsing; false means that an error was written ---- */

static bool user_exists(struct exec *x, struct slice name)
{
    struct topology_store *t = x->w->front->o.topology;

    if (logins_use_scopes(x->s->login.all)) /* the users of tokens are not stored */
        return true;
    if (slice_eq(name, SLICE_LIT("default")) || (t != NULL && topo_user_find(topology_view(t), name) != NULL))
        return true;
    reply_errorf(&x->r, "ERR No such user '%.*s'", (int)MIN_OF(name.len, (size_t)128),
                 (const char *)name.data);
    return false;
}

static bool parse_type(struct exec *x, struct slice name, int64_t *ret)
{
    *ret = client_class_parse(name);
    if (*ret != CLIENT_CLASSES || slice_ieq(name, "master") || slice_ieq(name, "primary"))
        return true;
    reply_errorf(&x->r, "ERR Unknown client type '%.*s'", (int)MIN_OF(name.len, (size_t)128),
                 (const char *)name.data);
    return false;
}

static bool parse_number(struct exec *x, enum client_field field, struct slice value, int64_t *ret)
{
    uint32_t databases = databases_count(x->w->front);

    if (!slice_to_i64(value, ret))
        reply_errorf(&x->r, "ERR %s is not an integer or out of range", fields[field].word);
    else if (field == CLIENT_BY_DB && (*ret < 0 || *ret >= databases))
        reply_errorf(&x->r, "ERR DB number should be between 0 and %u", databases - 1);
    else if (field != CLIENT_BY_DB && *ret <= 0)
        reply_errorf(&x->r, "ERR %s should be greater than 0", fields[field].word);
    else
        return true;
    return false;
}

static bool check_letters(struct exec *x, enum client_field field, struct slice value)
{
    if (has_letters(field == CLIENT_BY_FLAGS ? "OSMPxbtRBdcuAUreTIiEN" : "r", value))
        return true;
    reply_errorf(&x->r, "ERR Unknown %s found in the provided filter: %.*s", fields[field].word,
                 (int)MIN_OF(value.len, (size_t)128), (const char *)value.data);
    return false;
}

static bool parse_value(struct exec *x, enum client_field field, struct slice value,
                        struct client_condition *c)
{
    c->given = true;
    buf_clear(&c->text);
    buf_put_slice(&c->text, value);
    switch (field) {
    case CLIENT_BY_TYPE:
        return parse_type(x, value, &c->number);
    case CLIENT_BY_USER:
        return user_exists(x, value);
    case CLIENT_BY_FLAGS:
    case CLIENT_BY_CAPA:
        return check_letters(x, field, value);
    case CLIENT_BY_DB:
    case CLIENT_BY_MAXAGE:
    case CLIENT_BY_IDLE:
        return parse_number(x, field, value, &c->number);
    default:
        return true;
    }
}

/* Parses the numbers after argv[*at], and advances *at past them. */
static bool parse_ids(struct exec *x, uint32_t *at, uint64_t **ids, uint32_t *count)
{
    bool kills = x->cmd->id == COMMAND_CLIENT_KILL, valid = true;
    int64_t id;

    *ids = mem_realloc(*ids, sizeof(**ids) * x->argc);
    *count = 0;
    for (++*at; *at < x->argc && slice_to_i64(x->argv[*at], &id); ++*at) {
        (*ids)[(*count)++] = (uint64_t)id;
        valid &= id > 0 || !kills;
    }
    if (valid && *count != 0 && (kills || *at + 1 != x->argc))
        return true;
    reply_error(&x->r, kills ? "ERR client-id should be greater than 0" : "ERR Invalid client ID");
    return false;
}

static bool parse_filter(struct exec *x, uint32_t *at, struct client_filter *f)
{
    struct slice word = x->argv[*at], value = x->argv[*at + 1];

    if (slice_ieq(word, "id"))
        return parse_ids(x, at, &f->ids, &f->ids_count);
    if (slice_ieq(word, "not-id"))
        return parse_ids(x, at, &f->not_ids, &f->not_ids_count);
    *at += 2;
    if (slice_ieq(word, "skipme") && (slice_ieq(value, "yes") || slice_ieq(value, "no"))) {
        f->skipped_id = slice_ieq(value, "yes") ? x->s->c->id : 0;
        return true;
    }
    for (enum client_field i = 0; i < CLIENT_FIELDS; i++) {
        if (slice_ieq(word, fields[i].word))
            return parse_value(x, i, value, &f->is[i]);
        if (fields[i].negated != NULL && slice_ieq(word, fields[i].negated))
            return parse_value(x, i, value, &f->is_not[i]);
    }
    exec_syntax_error(x);
    return false;
}

bool client_filter_parse(struct exec *x, struct client_filter *f)
{
    uint32_t at = 2;

    if (x->cmd->id == COMMAND_CLIENT_KILL) {
        if (x->argc == 3)
            return parse_value(x, CLIENT_BY_ADDR, x->argv[2], &f->is[CLIENT_BY_ADDR]);
        f->skipped_id = x->s->c->id;
    }
    while (at + 1 < x->argc)
        if (!parse_filter(x, &at, f))
            return false;
    if (at != x->argc)
        exec_syntax_error(x);
    return at == x->argc;
}

void client_filter_fini(struct client_filter *f)
{
    mem_free(f->ids);
    mem_free(f->not_ids);
    for (unsigned i = 0; i < CLIENT_FIELDS; i++) {
        buf_fini(&f->is[i].text);
        buf_fini(&f->is_not[i].text);
    }
}

/* ---- matching ---- */

static bool equals(const struct client_condition *c, const char *text)
{
    return text != NULL && slice_eq(buf_slice(&c->text), slice_str(text));
}

static int64_t seconds_since(const struct session *s, uint64_t us)
{
    return ((int64_t)worker_now_us(s->w->worker) - (int64_t)us) / 1000000;
}

/* Cuts the port off "1.2.3.4:5" or "[::1]:5". */
static const char *strip_port(char *address)
{
    address[strcspn(address, address[0] == '[' ? "]" : ":")] = '\0';
    return address + (address[0] == '[');
}

static bool holds(enum client_field field, const struct client_condition *c, const struct session *s)
{
    char address[128], flags[24];

    switch (field) {
    case CLIENT_BY_TYPE:
        return c->number == session_class(s);
    case CLIENT_BY_USER:
        return equals(c, acl_name(s));
    case CLIENT_BY_ADDR:
    case CLIENT_BY_IP:
        conn_peer_text(s->c, address, sizeof(address));
        return equals(c, field == CLIENT_BY_IP ? strip_port(address) : address);
    case CLIENT_BY_LADDR:
        conn_local_text(s->c, address, sizeof(address));
        return equals(c, address);
    case CLIENT_BY_NAME:
        return equals(c, s->name);
    case CLIENT_BY_LIB_NAME:
        return equals(c, s->lib_name);
    case CLIENT_BY_LIB_VER:
        return equals(c, s->lib_ver);
    case CLIENT_BY_FLAGS:
        conn_peer_text(s->c, address, sizeof(address));
        session_describe_flags(s, address, flags);
        return has_letters(flags, buf_slice(&c->text));
    case CLIENT_BY_CAPA:
        return has_letters(s->follows_redirects ? "r" : "", buf_slice(&c->text));
    case CLIENT_BY_DB:
        return c->number == session_database(s);
    default:
        return seconds_since(s, field == CLIENT_BY_MAXAGE ? s->c->opened_us : s->c->last_input_us) >=
               c->number;
    }
}

static bool has_id(const uint64_t *ids, uint32_t count, uint64_t id)
{
    for (uint32_t i = 0; i < count; i++)
        if (ids[i] == id)
            return true;
    return false;
}

bool client_filter_matches(const struct client_filter *f, const struct session *s)
{
    uint64_t id = s->c->id;

    if (id == f->skipped_id || (f->ids_count != 0 && !has_id(f->ids, f->ids_count, id)) ||
        has_id(f->not_ids, f->not_ids_count, id))
        return false;
    for (enum client_field i = 0; i < CLIENT_FIELDS; i++)
        if ((f->is[i].given && !holds(i, &f->is[i], s)) || (f->is_not[i].given && holds(i, &f->is_not[i], s)))
            return false;
    return true;
}

bool client_filter_is_by_identity(const struct client_filter *f)
{
    for (enum client_field i = 0; i < CLIENT_FIELDS; i++)
        if (f->is_not[i].given || (f->is[i].given && i != CLIENT_BY_USER && i != CLIENT_BY_TYPE))
            return false;
    return f->not_ids_count == 0 && f->is[CLIENT_BY_TYPE].number == CLIENT_NORMAL;
}
