/* Dynamic shovels and federation links (docs/rabbitmq/shovels.md). Both are tasks that consume from one AMQP
 * connection and publish to another.
 *
 *   parameters   uri, settings, stored, rights, encryption, reencrypt, redact
 *   placement    plan, manager
 *   a task       task, connect, transfer, headers, countdown
 *   its kinds    dynamic_shovel, federated_exchange, federated_queue
 *   operation    status, subcommands */
#ifndef GM_SERVER_SHOVEL_SHOVEL_H
#define GM_SERVER_SHOVEL_SHOVEL_H

#include "base/no_effect.h"
#include "cluster/topology/policy/parameter.h"
#include "server/status/node_query.h"

#define PARAMETER_SHOVEL SLICE_LIT("shovel")
#define PARAMETER_UPSTREAM SLICE_LIT("federation-upstream")
#define PARAMETER_UPSTREAM_SET SLICE_LIT("federation-upstream-set")
#define SHOVEL_NEEDS_KEY "a URI is encrypted, and this node's security.encryption_key does not decrypt it"

/* ---- life cycle: the main thread ---- */

void shovels_open(struct server *s);
void shovels_poll(struct server *s); /* on one worker, periodically while the node is ready */
void shovels_stop(struct server *s); /* while the workers run */
void shovels_free(struct server *s);

/* ---- parameters: any thread ---- */

/* The user who set a parameter. Its connections to this cluster have that user's rights. */
struct shovel_owner {
    struct slice principal; /* empty: gomsgctl or node.definitions, with all rights */
    uint8_t host[16];
    int64_t expires_ms; /* of the token that supplied its scopes; 0: never */
    bool administrator, deleted;
};

bool shovels_are_defined(const struct topology *v); /* or upstreams */
bool shovel_is_component(struct slice component);
/* On false, the reason is appended to `why`. It never quotes a URI. */
bool shovel_check_value(struct slice component, const json_t *value, struct buf *why);
bool shovel_check_rights(const struct topology *v, const struct topo_parameter *p,
                         const struct shovel_owner *owner, struct buf *why);
/* Like parameter_put with the value p->json, but the parameter is enabled. */
bool shovel_parameter_put(struct buf *out, const struct config *cfg, const struct topology *v,
                          const struct topo_parameter *p, const struct shovel_owner *owner, struct buf *why);
/* Like parameter_value, without the owner and decrypted. For any component. */
json_t *shovel_parameter_value(const struct config *cfg, const struct topo_parameter *p);
void shovels_find_no_effect(const struct config *cfg, const struct topology *v, struct no_effect_report *r);
/* A topo_parameter_export_fn for a struct config: encrypts the URIs, or without a key removes their passwords. */
void shovel_value_for_backup(const void *config, const struct topo_parameter *p, struct buf *out);
/* Encrypts some stored URIs with the current key, and blocks meanwhile. Returns true if none was left. */
bool shovels_reencrypt(struct server *s);

/* ---- status: these ask all nodes, and block ---- */

/* The rows of /api/shovels or /api/federation-links. A vhost with NULL data selects all. */
json_t *shovels_status(struct server *s, bool federation, struct slice vhost);
/* `name` is a shovel's name or a link's id. ERR_NOT_FOUND, or ERR_AGAIN if no node is running it. */
int shovels_restart(struct server *s, bool federation, struct slice vhost, struct slice name);
void doctor_check_shovels(struct server *s, json_t *out);
admin_handler admin_shovel_list, admin_shovel_enable, admin_shovel_restart, admin_shovel_delete;
admin_handler admin_federation_list, admin_federation_enable, admin_federation_restart;

#endif
