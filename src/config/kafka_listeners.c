/* Parses and validates the items of kafka.listeners. */
#include "config/kafka_listeners.h"

#include <ctype.h>

#include "base/mem.h"

bool config_listener_parse(struct slice item, struct config_listener *ret)
{
    const uint8_t *first = item.len == 0 ? NULL : memchr(item.data, '=', item.len), *last;
    char *text;
    bool good;

    if (first == NULL || first == item.data || (last = memrchr(item.data, '=', item.len)) == first)
        return false;
    ret->name = slice_of(item.data, (size_t)(first - item.data));
    ret->listen = slice_of(first + 1, (size_t)(last - first - 1));
    ret->advertise = slice_of(last + 1, (size_t)(item.data + item.len - last - 1));
    for (size_t i = 0; i < ret->name.len; i++)
        if (!isalnum(ret->name.data[i]) && ret->name.data[i] != '_' && ret->name.data[i] != '-')
            return false;
    text = mem_strdup_slice(ret->advertise);
    good = address_parse(text, &ret->advertised) == 0;
    mem_free(text);
    return good && !ret->advertised.is_unix && ret->advertised.port != 0 && ret->advertised.host[0] != '\0' &&
           strcmp(ret->advertised.host, "0.0.0.0") != 0 && strcmp(ret->advertised.host, "::") != 0;
}

/* The first address of a list has no name: kafka.advertise and kafka.tls_advertise apply to it. */
static bool is_further_address(const struct config_list *list, struct slice address)
{
    for (unsigned i = 0; i < list->count; i++)
        if (slice_eq(slice_str(list->items[i]), address))
            return i != 0;
    return false;
}

const char *config_listener_at(const struct config *cfg, unsigned index, struct config_listener *ret)
{
    struct config_listener other;

    if (!config_listener_parse(slice_str(cfg->kafka_listeners.items[index]), ret))
        return "it must be NAME=LISTEN=ADVERTISE, the last a HOST:PORT that clients can reach";
    ret->tls = is_further_address(&cfg->kafka_tls_listen, ret->listen);
    if (!ret->tls && !is_further_address(&cfg->kafka_listen, ret->listen))
        return "LISTEN must be one of kafka.listen or kafka.tls_listen, written identically, and not the "
               "first";
    for (unsigned i = 0; i < index; i++)
        if (config_listener_parse(slice_str(cfg->kafka_listeners.items[i]), &other) &&
            (slice_eq(other.name, ret->name) || slice_eq(other.listen, ret->listen)))
            return "an item before it has the same name or address";
    return NULL;
}
