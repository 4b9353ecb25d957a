/* Decides which servers' images a container without a command or GOMSG_IMAGE_REPLACES was configured for.
 *
 * Mounts belong to one service, but variables may come from an environment file that several services share. So
 * variables count for less than mounts, and open a protocol only if they say something about its clients. */
#include <stdlib.h>
#include <unistd.h>

#include "base/diag.h"
#include "ctl/container/container.h"

enum evidence {
    EVIDENCE_NONE,
    EVIDENCE_MENTIONED, /* variables that say nothing about clients */
    EVIDENCE_TUNED,     /* variables that configure the protocol, but not who may log in */
    EVIDENCE_STATED,    /* variables that say who may log in */
    EVIDENCE_MOUNTED,   /* a file, or any of these variables and a data volume */
};

/* Client variables such as REDIS_URL or KAFKA_BROKERS must not be listed: a match can open a protocol. */
static const struct {
    const char *mentioned, *tuned, *stated;
} signs[ORIGIN_COUNT] = {
    {"REDIS_REPLICATION_MODE VALKEY_REPLICATION_MODE", REDIS_FLAGS,
     "REDIS_PASSWORD REDIS_PASSWORD_FILE VALKEY_PASSWORD VALKEY_PASSWORD_FILE REDIS_ACLFILE VALKEY_ACLFILE"},
    {"KAFKA_*PROCESS_ROLES ALLOW_PLAINTEXT_LISTENER", "KAFKA_ADVERTISED_HOST_NAME",
     "KAFKA_LISTENERS KAFKA_CFG_LISTENERS KAFKA_ADVERTISED_LISTENERS KAFKA_CFG_ADVERTISED_LISTENERS"},
    {"RABBITMQ_ERL*_COOKIE RABBITMQ_SERVER_*_ERL_ARGS RABBITMQ_CONFIG_FILE*", "RABBITMQ_DEFAULT_VHOST*",
     "RABBITMQ_DEFAULT_USER RABBITMQ_DEFAULT_USER_FILE RABBITMQ_DEFAULT_PASS RABBITMQ_DEFAULT_PASS_FILE"},
};

static bool has_variable(struct conversion *c, const char *patterns)
{
    for (char **entry = environ; *entry != NULL; entry++)
        if (image_match_entry(c, *entry, patterns) != NULL)
            return true;
    return false;
}

static bool has_files(struct conversion *c, enum origin o)
{
    if (o == ORIGIN_RABBITMQ)
        return rabbitmq_image_has_files(c) || volume_is_mounted("/var/lib/rabbitmq") ||
               volume_is_mounted("/var/lib/rabbitmq/mnesia");
    return *text_glob(c, o == ORIGIN_REDIS ? REDIS_FILES : KAFKA_FILES) != NULL;
}

static enum evidence evidence_for(struct conversion *c, enum origin o)
{
    if (has_files(c, o))
        return EVIDENCE_MOUNTED;
    if (has_variable(c, signs[o].stated))
        return EVIDENCE_STATED;
    if (has_variable(c, signs[o].tuned) || (o == ORIGIN_KAFKA && image_is_yes("ALLOW_PLAINTEXT_LISTENER")))
        return EVIDENCE_TUNED;
    return has_variable(c, signs[o].mentioned) ? EVIDENCE_MENTIONED : EVIDENCE_NONE;
}

/* Any of the settings may name the data directory, also those that end up unused. */
static void find_volumes(struct conversion *c, enum evidence found[ORIGIN_COUNT])
{
    struct conversion trial;

    conversion_init(&trial);
    trial.in_container = true;
    for (enum origin o = 0; o < ORIGIN_COUNT; o++) {
        if (found[o] == EVIDENCE_NONE)
            continue;
        image_read_settings(&trial, o, NULL);
        if (trial.former_dirs[o] != NULL)
            c->former_dirs[o] = conversion_printf(c, "%s", trial.former_dirs[o]);
        if (volume_belongs_to(c, o))
            found[o] = EVIDENCE_MOUNTED;
    }
    conversion_fini(&trial);
}

static void warn_unused(struct conversion *c, enum origin o, const char *message)
{
    diag_warn(message, "server=%s advice=\"to apply it, add %s to GOMSG_IMAGE_REPLACES\"", origin_name(c, o),
              origin_name(c, o));
}

/* Returns the strongest evidence for another server. */
static enum evidence rival_of(const enum evidence found[ORIGIN_COUNT], enum origin o)
{
    enum evidence best = EVIDENCE_NONE;

    for (enum origin other = 0; other < ORIGIN_COUNT; other++)
        if (other != o && found[other] > best)
            best = found[other];
    return best;
}

static bool may_be_shared(struct conversion *c, const enum evidence found[ORIGIN_COUNT], enum origin o)
{
    for (enum origin other = 0; other < ORIGIN_COUNT; other++)
        if (other != o && volume_belongs_to(c, other))
            return true;
    return rival_of(found, o) >= EVIDENCE_TUNED;
}

/* Applies the settings, except that remote clients must log in. Kafka's variables have no other effect. */
static void read_closed(struct conversion *c, enum origin o)
{
    warn_unused(c, o, "another image's open access is not applied, because its variables do not ask for it");
    if (o == ORIGIN_KAFKA)
        return;
    image_read_settings(c, o, NULL);
    if (o == ORIGIN_REDIS)
        setting_add(c, o, "GOMSG_IMAGE_REPLACES", "protected-mode", "yes");
    else
        setting_add(c, o, "GOMSG_IMAGE_REPLACES", "loopback_users.guest", "true");
}

void image_detect_and_read(struct conversion *c, const char *configured_dir)
{
    enum evidence found[ORIGIN_COUNT];
    const char *dir;

    for (enum origin o = 0; o < ORIGIN_COUNT; o++)
        found[o] = evidence_for(c, o);
    find_volumes(c, found);
    dir = volume_find_data_dir(c, configured_dir);
    for (enum origin o = 0; o < ORIGIN_COUNT; o++) {
        if (found[o] != EVIDENCE_NONE && data_holds_node(c, dir) && !data_replaces(c, dir, o)) {
            warn_unused(c, o,
                        "another image's configuration is ignored, because the data was created without it");
            found[o] = EVIDENCE_NONE;
        }
    }
    for (enum origin o = 0; o < ORIGIN_COUNT; o++) {
        if (found[o] == EVIDENCE_NONE)
            continue;
        if (found[o] < EVIDENCE_MOUNTED && rival_of(found, o) == EVIDENCE_MOUNTED)
            warn_unused(
                c, o,
                "another image's configuration is ignored, because the mounts are a different server's");
        else if (found[o] == EVIDENCE_MENTIONED || (found[o] == EVIDENCE_TUNED && may_be_shared(c, found, o)))
            read_closed(c, o);
        else
            image_read_settings(c, o, NULL);
    }
}
