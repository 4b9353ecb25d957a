#include "ctl/nouns.h"

#include <string.h>

#include "base/check.h"

static const struct noun nouns[] = {
#define NOUN(singular, plural, keys) {singular, plural, keys},
#define SENT_AS(words, request)
#include "ctl/nouns.def"
#undef NOUN
#undef SENT_AS
};

static const struct {
    const char *words, *request;
} requests[] = {
#define NOUN(singular, plural, keys)
#define SENT_AS(words, request) {words, request},
#include "ctl/nouns.def"
#undef NOUN
#undef SENT_AS
};

const struct noun *noun_of(const struct verb *v)
{
    for (size_t i = 0; i < ARRAY_LEN(nouns); i++)
        if (verb_in_group(v, nouns[i].singular))
            return &nouns[i];
    return NULL;
}

const char *noun_singular(const char *word)
{
    for (size_t i = 0; i < ARRAY_LEN(nouns); i++)
        if (strcmp(word, nouns[i].plural) == 0)
            return nouns[i].singular;
    return word;
}

bool verb_has_action(const struct verb *v, const char *action)
{
    const struct noun *n = noun_of(v);

    return n != NULL && strcmp(v->words + strlen(n->singular) + 1, action) == 0;
}

const struct verb *noun_list_verb(const struct noun *n)
{
    for (size_t i = 0;; i++) {
        const struct verb *v = verb_at(i);

        CHECK(v != NULL);
        if (noun_of(v) == n && verb_has_action(v, "list"))
            return v;
    }
}

const char *verb_request(const struct verb *v)
{
    for (size_t i = 0; i < ARRAY_LEN(requests); i++)
        if (strcmp(v->words, requests[i].words) == 0)
            return requests[i].request;
    return v->words;
}
