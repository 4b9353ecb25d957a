/* Collects the settings without effect from all protocols (base/no_effect.h), for the server log and for
 * `gomsgctl doctor`. */
#ifndef GM_SERVER_NO_EFFECT_SETTINGS_H
#define GM_SERVER_NO_EFFECT_SETTINGS_H

#include <jansson.h>

struct server;

struct no_effect_watch *no_effect_watch_new(struct server *s);
void no_effect_watch_free(struct no_effect_watch *watch); /* after workers_stop */
/* Logs new findings in the background if settings may have changed. Worker 0 calls it periodically while the
 * node is ready. */
void no_effect_watch_poll(struct no_effect_watch *watch);

/* Appends a row for each finding. Not on a worker. */
void doctor_check_no_effect(struct server *s, json_t *out);

#endif
