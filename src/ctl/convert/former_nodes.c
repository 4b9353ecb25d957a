/* Looks up the former server processes and their settings. */
#include "ctl/convert/former_nodes.h"

#include "base/mem.h"

void former_nodes_fini(struct former_nodes *f)
{
    for (unsigned i = 0; i < f->count; i++) {
        conversion_fini(&f->all[i]->own);
        mem_free(f->all[i]);
    }
}

struct former_node *former_next(const struct former_nodes *f, const struct former_node *previous,
                                enum origin o, enum former_role role)
{
    bool is_after = previous == NULL;

    for (unsigned i = 0; i < f->count; i++) {
        if (is_after && f->all[i]->origin == o && f->all[i]->role == role)
            return f->all[i];
        is_after |= f->all[i] == previous;
    }
    return NULL;
}

const struct setting *former_setting(const struct former_node *n, const char *patterns)
{
    const struct setting *last = NULL;

    for (const struct setting *s = n->own.settings[n->origin]; s != NULL; s = s->next)
        if (text_matches(s->name, patterns))
            last = s;
    return last;
}

const char *former_value(const struct former_node *n, const char *patterns, const char *fallback)
{
    return setting_peek(&n->own, n->origin, patterns, fallback);
}

bool host_is_loopback(const char *host)
{
    return text_matches(host, "localhost 127.* ::1 ?::1]");
}

bool host_is_wildcard(const char *host)
{
    return host[0] == '\0' || text_matches(host, "[*] 0.0.0.0 :: ::[*] ?::]");
}
