/* Encrypts the URIs in the value of a shovel or upstream, because they contain passwords.
 *
 * An encrypted setting is {"encrypted": base64 of tag and ciphertext}. The cipher is AES-256-SIV (RFC 5297)
 * with the key HMAC-SHA-512(security.encryption_key, "gomsg shovel URI"). The plaintext is the setting's JSON.
 * The associated data names the parameter and the setting, so a ciphertext is of no use in another vhost.
 *
 * The other settings stay readable, because they identify the queues that a task has created. Without them, a
 * node that lacks the key would consider the task deleted, and delete those queues. Pure; any thread. */
#ifndef GM_SERVER_SHOVEL_ENCRYPTION_H
#define GM_SERVER_SHOVEL_ENCRYPTION_H

#include "server/shovel/shovel.h"

bool shovel_encryption_is_on(const struct config *cfg);
/* Both change `value`, which belongs to the parameter `p`. They keep a setting that no key decrypts. */
void shovel_decrypt(const struct config *cfg, const struct topo_parameter *p, json_t *value);
void shovel_encrypt(const struct config *cfg, const struct topo_parameter *p, json_t *value);
bool shovel_is_encrypted(const json_t *value);

#endif
