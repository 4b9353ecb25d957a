/* The programs of the container image. They are symbolic links to gomsgctl (conf/container-setup), which
 * selects one by the name that it was called with. Single-threaded. */
#ifndef GM_CTL_CONTAINER_CONTAINER_H
#define GM_CTL_CONTAINER_CONTAINER_H

#include "ctl/convert/text_file.h"

#define IMAGE_CONFIG "/etc/gomsg/gomsg.yaml"
#define IMAGE_DATA_DIR "/var/lib/gomsg"
#define REDIS_FILES                                                                                          \
    "{/{usr/local/,}etc/{redis/redis,valkey/valkey},/redis-stack,/opt/bitnami/{redis,valkey}/"               \
    "{etc,mounted-etc}/{redis,valkey,overrides}}.conf"
#define KAFKA_FILES                                                                                          \
    "{/mnt/shared/config,/etc/kafka,/opt/kafka/config,{/opt,}/bitnami/kafka/config}/server.properties"
#define REDIS_FLAGS "REDIS_ARGS REDIS_EXTRA_FLAGS VALKEY_EXTRA_FLAGS"

/* Returns false if argv[0] is not one of the image's programs. */
bool container_run_program(char **argv, int *ret_code);

/* Each takes its command line and returns an exit code. The first four return only on failure. */
int entrypoint_main(char **argv);
int entrypoint_redis_main(char **argv);
int entrypoint_kafka_main(char **argv);
int entrypoint_rabbitmq_main(char **argv);
int rabbitmq_check_main(char **argv);
int kafka_check_main(char **argv);

/* ---- image_settings.c ---- */
const char *origin_name(struct conversion *c, enum origin o);
/* Returns the origin that a name in GOMSG_IMAGE_REPLACES stands for, or ORIGIN_COUNT. */
enum origin origin_of_name(const char *name);
/* Returns the non-empty value of NAME, or the first line of the file NAME_FILE, or NULL. */
const char *image_variable(struct conversion *c, const char *name);
const char *image_variable_or(const char *name, const char *fallback); /* if it is unset or empty */
bool image_is_yes(const char *name);
/* Returns the name of an entry of `environ` if it matches and has a value, or NULL. */
char *image_match_entry(struct conversion *c, const char *entry, const char *patterns);
void image_read_files(struct conversion *c, const char *pattern,
                      void (*reader)(struct conversion *, struct text_file));
/* The variables of variables.def. */
void image_read_listed_variables(struct conversion *c, enum origin o);
bool image_variable_is_listed(struct conversion *c, const char *name);
const char *image_setting_name(struct conversion *c, const char *variable, enum origin o);
/* Reads the variables and files of that server's images. `arguments` are those of the server's command, or
 * NULL if the container has no such command. */
void image_read_settings(struct conversion *c, enum origin o, char **arguments);

/* ---- detection.c ---- */
/* Reads the settings of the servers that the variables and mounts indicate. `configured_dir` may be NULL. */
void image_detect_and_read(struct conversion *c, const char *configured_dir);

/* ---- rabbitmq_image.c ---- */
bool rabbitmq_image_has_files(struct conversion *c);
void rabbitmq_image_read(struct conversion *c, char **arguments);
/* Makes the settings name the default user that the data was created with, and returns it; "": none. */
const char *rabbitmq_image_keep_default_user(struct conversion *c, const char *data_dir);
/* Sets c->guest_password_user. Call after rabbitmq_image_keep_default_user. */
void rabbitmq_image_track_password(struct conversion *c, const char *data_dir);

/* ---- redis_mode.c ---- */
/* `options` are those of gomsgd, followed by NULL. */
void image_choose_redis_mode(struct conversion *c, const char *data_dir, char **options);

/* ---- data_markers.c ---- */
bool data_holds_node(struct conversion *c, const char *data_dir);
/* Whether the data was created in place of that server. */
bool data_replaces(struct conversion *c, const char *data_dir, enum origin o);
bool data_has_chosen_mode(struct conversion *c, const char *data_dir);     /* the image chose primary mode */
const char *data_default_user(struct conversion *c, const char *data_dir); /* NULL: not recorded */
/* The user that may have been created with the password "guest", or "". NULL for new data. */
const char *data_guest_password_user(struct conversion *c, const char *data_dir);
/* Records what is not recorded yet. `default_user` is NULL unless RabbitMQ is replaced. */
void data_write_markers(struct conversion *c, const char *data_dir, const char *default_user);

/* ---- volume.c ---- */
bool volume_is_mounted(const char *path);
/* Whether a volume is mounted where that server, and no other, keeps its data. */
bool volume_belongs_to(struct conversion *c, enum origin o);
/* As volume_choose_data_dir, but reports nothing. */
const char *volume_find_data_dir(struct conversion *c, const char *configured);
/* Returns the data directory, and reports volumes that cannot be used or hold another server's data. */
const char *volume_choose_data_dir(struct conversion *c, const char *configured); /* or NULL */
/* Lets gomsgctl find the node at its default location. */
void volume_link_control_socket(struct conversion *c, const char *data_dir);

#endif
