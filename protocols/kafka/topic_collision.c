/* Detects topic names that differ only in dots and underscores. They collide as in Kafka, whose metrics
 * cannot distinguish them. Topics created before this check existed are kept. */
#include "protocols/kafka/session.h"

#define NAME_MAX_BYTES 249
#define VARIED_MAX 8 /* separators, for 256 lookups; with more, scan all topics */

struct search {
    struct slice name;
    const struct topo_topic *found;
};

static bool is_separator(uint8_t c)
{
    return c == '.' || c == '_';
}

static bool check_topic(const struct topo_topic *t, void *arg)
{
    struct search *s = arg;

    if (t->name.len != s->name.len || slice_eq(t->name, s->name))
        return true;
    for (size_t i = 0; i < s->name.len; i++)
        if (t->name.data[i] != s->name.data[i] &&
            !(is_separator(t->name.data[i]) && is_separator(s->name.data[i])))
            return true;
    s->found = t;
    return false;
}

const struct topo_topic *kafka_topic_collision(const struct topology *v, struct slice name)
{
    struct search s = {.name = name};
    uint8_t other[NAME_MAX_BYTES];
    unsigned places = 0;

    for (size_t i = 0; i < name.len; i++)
        places += is_separator(name.data[i]);
    if (places > VARIED_MAX || name.len > sizeof(other)) {
        topo_each_topic(v, check_topic, &s);
        return s.found;
    }
    for (unsigned flips = 1; flips < 1u << places && s.found == NULL; flips++) {
        for (size_t i = 0, n = 0; i < name.len; i++) {
            other[i] = name.data[i];
            if (is_separator(other[i]) && (flips >> n++ & 1))
                other[i] = other[i] == '.' ? '_' : '.';
        }
        s.found = topo_topic_find(v, slice_of(other, name.len));
    }
    return s.found;
}
