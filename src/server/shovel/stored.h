/* The stored form of an enabled shovel, upstream or upstream set:
 *
 *   a space, then an object:
 *     flags            the first member; see cluster/topology/owned_parameter.h
 *     value            the user's value; its URIs may be encrypted (encryption.h)
 *     owner            {"administrator", "expires_ms", "host": [bytes], "principal": [bytes]}
 *     origin           identifies the cluster that created it
 *     former           optional; [exchange, key] of the earlier values of src-exchange, oldest first. The first
 *                      names the shovel's queue, so that a change keeps its messages
 *     remaining, node  optional; see countdown.c
 *
 * Releases without shovels stored compact JSON, which never begins with a space. Their parameters are
 * therefore disabled, and cannot name an owner. Pure; any thread. */
#ifndef GM_SERVER_SHOVEL_STORED_H
#define GM_SERVER_SHOVEL_STORED_H

#include "cluster/topology/owned_parameter.h"
#include "server/shovel/shovel.h"

/* Returns the object above (owned). It has no "owner" if the parameter is disabled. */
json_t *shovel_stored(const struct topo_parameter *p);
/* The same with the URIs that this node can decrypt in clear text. Never store the result. */
json_t *shovel_stored_decrypted(const struct config *cfg, const struct topo_parameter *p);
/* Appends the text of a parameter whose shovel_stored is `stored`. */
void shovel_stored_text(struct buf *out, const json_t *stored);
/* Appends the command that stores a changed result of shovel_stored, which must have an owner. */
void shovel_stored_put(struct buf *out, const struct topo_parameter *p, const json_t *stored);
/* The same with or without an owner. Returns false if the value is too large. */
bool shovel_stored_put_checked(struct buf *out, const struct topo_parameter *p, const json_t *stored,
                               struct buf *why);
bool shovel_stored_has_flag(const json_t *stored, int flag);
/* [src-exchange, src-exchange-key] (owned), or NULL. */
json_t *shovel_binding_of(const json_t *settings);
/* The input of shovel_owner_read (owned), or NULL. */
json_t *shovel_stored_owner(const json_t *stored);
/* The result borrows from `space`, which starts empty. */
struct shovel_owner shovel_owner_read(const json_t *owner, struct buf *space);
/* Why a parameter with this stored form has no effect (owned), or NULL. */
char *shovel_stored_problem(struct slice component, const json_t *stored);
/* Appends a guard: the next command applies only if the parameter is still as in `v`. */
void shovel_guard(struct buf *out, const struct topology *v, const struct topo_parameter *p);

#endif
