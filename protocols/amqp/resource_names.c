/* Generates server-assigned names, strips line breaks from queue and exchange names, and formats them for
 * error texts. */
#include "base/rand.h"
#include "protocols/amqp/session.h"

const char *amqp_rs(char text[AMQP_RS_MAX], enum amqp_kind kind, struct slice name, struct slice vhost)
{
    snprintf(text, AMQP_RS_MAX, "%s '%.*s' in vhost '%.*s'", kind == AMQP_QUEUE ? "queue" : "exchange",
             SLICE_FMT(name), SLICE_FMT(vhost));
    return text;
}

void amqp_generate_name(char name[AMQP_NAME_MAX], const char *prefix)
{
    static const char alphabet[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    uint8_t random[22];
    size_t n = strlen(prefix);

    CHECK(n + sizeof(random) < AMQP_NAME_MAX);
    memcpy(name, prefix, n);
    rand_secure(random, sizeof(random));
    for (size_t i = 0; i < sizeof(random); i++)
        name[n + i] = alphabet[random[i] & 63];
    name[n + sizeof(random)] = '\0';
}

struct slice amqp_clean_name(struct amqp_session *s, enum amqp_kind kind, struct slice name, char text[256])
{
    const struct topology *v = amqp_session_view(s);
    size_t n = 0;

    if (GM_LIKELY(memchr(name.data, '\n', name.len) == NULL && memchr(name.data, '\r', name.len) == NULL))
        return name;
    if (kind == AMQP_QUEUE ? topo_queue_find(v, s->vhost, name) != NULL
                           : topo_exchange_find(v, s->vhost, name) != NULL)
        return name;
    for (size_t i = 0; i < name.len; i++) {
        if (name.data[i] != '\n' && name.data[i] != '\r')
            text[n++] = (char)name.data[i];
    }
    return slice_of(text, n);
}
