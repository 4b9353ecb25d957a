/* Compares how RabbitMQ and GoMsg read the tags of a user. */
#ifndef GM_CTL_RABBITMQ_TAGS_H
#define GM_CTL_RABBITMQ_TAGS_H

#include <jansson.h>
#include <stdbool.h>

/* The tags of a user in definitions, as RabbitMQ reads them: an owned object whose keys are the tags. */
json_t *rabbitmq_tags_of(const json_t *user);
/* Whether the tag gives a right only in GoMsg, which ignores case, splits at spaces and knows the tag kafka. */
bool rabbitmq_tag_gains_rights(const char *tag);

#endif
