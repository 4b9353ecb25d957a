/* Who may do what: permissions as regular expressions over names (RabbitMQ's access control), names in
 * error texts. */
#include <regex.h>

#include "base/mem.h"
#include "protocols/amqp/session.h"

/* ---- permissions --------------------------------------------------------------------------------------- */

#define REGEX_CACHE 16

/* Compiled patterns of a worker; ".*" and "" need none. */
struct regex_cache {
    unsigned next; /* replaced in turn */
    struct {
        struct slice pattern; /* owned; data NULL: free */
        regex_t compiled;
        bool valid;
    } slots[REGEX_CACHE];
};

void amqp_regexes_free(struct regex_cache *c)
{
    if (c == NULL)
        return;
    for (size_t i = 0; i < REGEX_CACHE; i++) {
        if (c->slots[i].valid)
            regfree(&c->slots[i].compiled);
        mem_free((void *)c->slots[i].pattern.data);
    }
    mem_free(c);
}

static bool pattern_matches(struct amqp_worker *aw, struct slice pattern, struct slice name)
{
    regmatch_t whole = {0, (regoff_t)name.len};
    struct regex_cache *c;
    unsigned i;

    if (pattern.len == 0)
        return false;
    if (slice_eq(pattern, SLICE_LIT(".*")))
        return true;
    if (aw->regexes == NULL)
        aw->regexes = mem_zalloc(sizeof(*aw->regexes));
    c = aw->regexes;
    for (i = 0; i < REGEX_CACHE; i++) {
        if (c->slots[i].pattern.data != NULL && slice_eq(c->slots[i].pattern, pattern))
            break;
    }
    if (i == REGEX_CACHE) {
        char *copy = mem_strdup_slice(pattern);

        i = c->next++ % REGEX_CACHE;
        if (c->slots[i].valid)
            regfree(&c->slots[i].compiled);
        mem_free((void *)c->slots[i].pattern.data);
        c->slots[i].pattern = slice_of(copy, pattern.len);
        c->slots[i].valid = regcomp(&c->slots[i].compiled, copy, REG_EXTENDED | REG_NOSUB) == 0;
    }
    /* Whatever bytes the name has, a zero included. */
    return c->slots[i].valid && regexec(&c->slots[i].compiled, name.len == 0 ? "" : (const char *)name.data, 0, &whole, REG_STARTEND) == 0;
}

bool amqp_allowed(struct amqp_session *s, enum amqp_permission p, struct slice name)
{
    const struct topo_permission *permission = topo_permission_find(amqp_session_view(s), s->user, s->vhost);

    if (permission == NULL)
        return false;
    return pattern_matches(s->aw,
                           p == AMQP_CONFIGURE ? permission->configure
                           : p == AMQP_WRITE   ? permission->write
                                               : permission->read,
                           name);
}

bool amqp_permitted(struct amqp_channel *ch, enum amqp_permission p, enum amqp_kind kind, struct slice name)
{
    static const char *const words[] = {"configure", "write", "read"};
    struct amqp_session *s = ch->session;
    char text[AMQP_RS_MAX];

    if (kind == AMQP_EXCHANGE && name.len == 0)
        name = SLICE_LIT("amq.default");
    if (amqp_allowed(s, p, name))
        return true;
    amqp_fail(ch, AMQP_ACCESS_REFUSED, "%s access to %s refused for user '%.*s'", words[p],
              amqp_rs(text, kind, name, s->vhost), SLICE_FMT(s->user));
    return false;
}
