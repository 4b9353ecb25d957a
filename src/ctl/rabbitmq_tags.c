#include "ctl/rabbitmq_tags.h"

#include <string.h>
#include <strings.h>

#include "base/check.h"

json_t *rabbitmq_tags_of(const json_t *user)
{
    json_t *set = json_object(), *tags = json_object_get(user, "tags"), *tag;
    const char *text = json_is_string(tags) ? json_string_value(tags) : ""; /* before RabbitMQ 3.9 */
    size_t i;

    while (*(text += strspn(text, ", ")) != '\0') {
        size_t len = strcspn(text, ","), kept = len;

        while (text[kept - 1] == ' ')
            kept--;
        json_object_setn_new(set, text, kept, json_true());
        text += len;
    }
    json_array_foreach (tags, i, tag) {
        if (json_is_string(tag))
            json_object_set_new(set, json_string_value(tag), json_true());
    }
    return set;
}

bool rabbitmq_tag_gains_rights(const char *tag)
{
    static const char *const known[] = {"administrator", "monitoring",   "policymaker",
                                        "management",    "impersonator", "kafka"};

    for (const char *word = tag; *(word += strspn(word, ", ")) != '\0';) {
        size_t len = strcspn(word, ", ");

        for (size_t i = 0; i < ARRAY_LEN(known); i++)
            if (len == strlen(known[i]) && strncasecmp(word, known[i], len) == 0)
                return strcmp(tag, known[i]) != 0 || strcmp(tag, "kafka") == 0;
        word += len;
    }
    return false;
}
