/* Which clients one listener admits (security.listeners; docs/security/authentication.md).
 * A zeroed struct leaves every decision to the node's options. */
#ifndef GM_BASE_LISTENER_POLICY_H
#define GM_BASE_LISTENER_POLICY_H

#include <stdbool.h>
#include <stdint.h>

/* Bit numbers. The first five are the values of enum sasl_mechanism. */
#define LISTENER_MECHANISMS "PLAIN SCRAM-SHA-256 SCRAM-SHA-512 OAUTHBEARER EXTERNAL AMQPLAIN ANONYMOUS"
enum { LISTENER_AMQPLAIN = 5, LISTENER_ANONYMOUS = 6, LISTENER_NAME_MAX = 64, LISTENER_USERS_MAX = 255 };

/* Each field counts the words of its setting from 1; 0 means that it is not set. */
enum { LISTENER_TRUE = 1, LISTENER_FALSE };
enum { LISTENER_ANONYMOUS_LOCAL = 1, LISTENER_ANONYMOUS_ALL };
enum { LISTENER_USERS_ALL = 1, LISTENER_USERS_OWN, LISTENER_USERS_SHARED };
enum { LISTENER_CERTIFICATE_ACCOUNT = 1, LISTENER_CERTIFICATE_ACL, LISTENER_CERTIFICATE_ANY };

struct listener_policy {
    uint8_t certificate; /* enum tls_clients, plus 1 */
    uint8_t principal;   /* enum tls_principal, plus 1 */
    uint8_t certificate_users, anonymous, users;
    uint8_t trust_loopback, tokens, protected_mode;
    uint8_t refused_mechanisms; /* bits */
    uint8_t is_bound, database; /* its Redis clients are bound to this database */
    char name[LISTENER_NAME_MAX + 1];
    char loopback_users[LISTENER_USERS_MAX + 1]; /* joined by + */
};

/* The index of its database plus 1, or 0. */
static inline uint16_t listener_policy_binding(const struct listener_policy *p)
{
    return p->is_bound ? p->database + 1 : 0;
}

static inline bool listener_policy_allows(const struct listener_policy *p, unsigned mechanism)
{
    return (p->refused_mechanisms & (1u << mechanism)) == 0;
}

#endif
