/* The state of one conversion of Redis, Kafka and RabbitMQ settings to GoMsg options and definitions.
 *
 * 1. Readers add settings from files, variables or arguments. A later setting overrides an earlier one.
 * 2. Each server's converter takes the settings that depend on each other, such as listeners.
 * 3. Its table (*_settings.def) maps or reports all others, so no setting is dropped silently.
 *
 * The conversion owns every string and setting until conversion_fini. Single-threaded. */
#ifndef GM_CTL_CONVERT_CONVERSION_H
#define GM_CTL_CONVERT_CONVERSION_H

#include <jansson.h>

#include "base/buf.h"

enum origin { ORIGIN_REDIS, ORIGIN_KAFKA, ORIGIN_RABBITMQ, ORIGIN_COUNT };

enum severity {
    SEVERITY_IGNORED,     /* no application notices that the setting is missing */
    SEVERITY_NOTICE,      /* the result works, but some clients have other rights or need a further step */
    SEVERITY_UNSUPPORTED, /* applications would break, or be less secure or durable */
    SEVERITY_INVALID,     /* the input cannot be read */
};

struct setting {
    const char *name, *value;
    const char *where; /* FILE:LINE, or the name of a variable */
    bool taken;
    struct setting *next;
};

struct conversion {
    bool in_container; /* use the defaults of the official images */
    bool uses[ORIGIN_COUNT];
    bool resets_default_user; /* RabbitMQ's default user applies at each start */
    /* In a container: the stored default user that may have the password "guest", or "". */
    const char *guest_password_user;
    bool has_redis_aclfile;
    bool chose_primary_mode; /* in a container: for the data that this start creates */
    struct setting *settings[ORIGIN_COUNT], *last[ORIGIN_COUNT];
    unsigned files_read, settings_read;
    const char *former_dirs[ORIGIN_COUNT]; /* configured data directories, or NULL */
    json_t *options;                       /* "section.name": a string or an array of strings */
    json_t *redis_users;                   /* name: ACL rules */
    json_t *kafka_users;                   /* name: password */
    json_t *kafka_user_tags;               /* name: further tags */
    json_t *jaas_sections;                 /* setting: kafka_jaas_sections */
    json_t *rabbitmq_users;                /* as in RabbitMQ's definitions, from all files */
    json_t *listeners;                     /* the first word of an item of security.listeners: its settings */
    json_t *topics;                        /* as in a YAML definitions file */
    json_t *rabbitmq_definitions;          /* or NULL */
    json_t *rabbitmq_vhosts;               /* as in RabbitMQ's definitions, from all files */
    json_t *rabbitmq_queue_types;          /* definitions of vhosts, or NULL */
    json_t *findings;                      /* objects: where, setting, severity, reason */
    json_t *differences;                   /* the findings of conversion_report_difference */
    struct buf allocations;                /* pointers to free */
};

void conversion_init(struct conversion *c);
void conversion_fini(struct conversion *c);
void *conversion_take(struct conversion *c, void *allocation);
char *conversion_printf(struct conversion *c, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Returns the trimmed, non-empty parts of `text`, followed by NULL. */
char **conversion_split(struct conversion *c, const char *text, const char *separators);

void setting_add(struct conversion *c, enum origin o, const char *where, const char *name, const char *value);
/* Borrows the strings of a setting of another conversion. */
void setting_copy(struct conversion *c, enum origin o, const struct setting *from);
/* Marks all settings that match as handled, and returns the last one or NULL. See text_matches. */
const struct setting *setting_take(struct conversion *c, enum origin o, const char *patterns);
/* Returns the value of the last setting that matches, or `fallback`, and leaves it to the converter. */
const char *setting_peek(const struct conversion *c, enum origin o, const char *patterns,
                         const char *fallback);
const char *setting_value(struct conversion *c, enum origin o, const char *patterns, const char *fallback);
bool setting_is_overridden(const struct setting *s);

/* Reasons must not quote values that can be secrets. */
void conversion_report(struct conversion *c, enum severity severity, const struct setting *s,
                       const char *reason);
void conversion_report_at(struct conversion *c, enum severity severity, const char *where, const char *name,
                          const char *reason);
/* Reports an unsupported setting that affects neither access nor durability. */
void conversion_report_difference(struct conversion *c, const struct setting *s, const char *reason);
/* Moves the findings of `from` to `c`, and drops those that are already there. */
void conversion_take_findings(struct conversion *c, struct conversion *from);
bool finding_is_difference(const struct conversion *c, const json_t *finding);
bool finding_is(const json_t *finding, enum severity severity);
const char *finding_field(const json_t *finding, const char *name);

/* Reports `s` if another setting has given the option a different value. */
void conversion_set(struct conversion *c, const struct setting *s, const char *option, const char *value);
void conversion_put(struct conversion *c, const char *option, const char *value); /* replaces a value */
/* Adds an item to a list option. NULL only creates the list. */
void conversion_append(struct conversion *c, const char *option, const char *item);
const char *conversion_address(struct conversion *c, const char *host, const char *port);
/* Replaces the addresses of one machine in a list of listen addresses by those of `host`. */
void conversion_move_listeners(struct conversion *c, json_t *list, const char *host);
/* Takes the setting that names the former data directory. */
void conversion_note_data_dir(struct conversion *c, enum origin o);

#endif
