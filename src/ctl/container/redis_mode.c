/* Chooses primary mode for a node that replaces an unsharded Redis.
 *
 * The image converts at each start, and a different resp.mode would move the keys of existing data. So the
 * mode is set only while the data is created, and resp.mode auto keeps it afterwards. A node that joins
 * a cluster takes that cluster's mode, like every cluster-wide option. */
#include <stdlib.h>

#include "config/config.h"
#include "ctl/container/container.h"
#include "ctl/convert/redis.h"

enum { USUAL_SENTINEL_PORT = 26379 };

/* The image's own gomsg.yaml lists the defaults. */
static bool has_own_sentinel_port(const struct config *config)
{
    bool is_mounted = volume_is_mounted(IMAGE_CONFIG) || volume_is_mounted("/etc/gomsg"), is_default;
    struct buf source = {0};

    (void)config_get_source(config, "resp.sentinel_port", &source);
    is_default = slice_eq(buf_slice(&source), SLICE_LIT("default")) ||
                 (!is_mounted && slice_begins_with(buf_slice(&source), SLICE_LIT(IMAGE_CONFIG)));
    buf_fini(&source);
    return !is_default || config->resp_sentinel_port != USUAL_SENTINEL_PORT;
}

static void apply(struct conversion *c, const struct config *config, const char *data_dir)
{
    bool is_new = !data_holds_node(c, data_dir), has_own_mode = config->resp_mode != CONFIG_RESP_AUTO;

    if (is_new && !has_own_mode)
        conversion_put(c, "resp.mode", "primary");
    /* A cluster keeps the Sentinel port of its mode, which a joining node does not know yet. */
    c->chose_primary_mode = is_new && !has_own_mode && config->cluster_seeds.count == 0;
    /* The Sentinel port needs no login, and the former server had none. */
    if ((c->chose_primary_mode || (!is_new && data_has_chosen_mode(c, data_dir))) &&
        config->resp_mode != CONFIG_RESP_PRIMARY && !has_own_sentinel_port(config))
        conversion_put(c, "resp.sentinel_port", "0");
}

void image_choose_redis_mode(struct conversion *c, const char *data_dir, char **options)
{
    struct config *config = NULL;
    struct buf errors = {0};
    int count = 0;

    while (options[count] != NULL)
        count++;
    if (!c->uses[ORIGIN_REDIS] || redis_conf_is_sharded(c))
        return;
    /* The user's options may be valid only together with the converted ones. The mode then stays as it is. */
    if (config_load(IMAGE_CONFIG, count, options, &config, &errors) == 0)
        apply(c, config, data_dir);
    else if (data_has_chosen_mode(c, data_dir))
        conversion_put(c, "resp.sentinel_port", "0");
    config_free(config);
    buf_fini(&errors);
}
