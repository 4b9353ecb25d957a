/* What a Redis user may do (https://redis.io/docs/management/security/acl): rules are changed one after
 * another as ACL SETUSER names them, written as ACL LIST shows them, and asked about a command. Pure; any
 * thread. */
#ifndef GM_RESP_ACL_ACL_RULES_H
#define GM_RESP_ACL_ACL_RULES_H

#include "base/buf.h"
#include "cluster/topology/acl/access.h"
#include "protocols/resp/command.h"

/* A command must be allowed, with all that it names, by one selector alone. */
struct acl_selector {
    uint64_t commands[(COMMANDS + 63) / 64]; /* a bit each: may be run */
    bool all_commands;                       /* what it says of commands begins with +@all */
    bool all_keys, all_channels;
    struct buf said;       /* owned: what follows that, "-@admin +config|get" */
    struct buf first_args; /* owned: be16 id of a command, lslice: it may be run with this first argument */
    struct buf keys;       /* owned: u8 ACL_MAY_…, lslice pattern */
    struct buf channels;   /* owned: lslice pattern */
};
enum { ACL_MAY_READ = 1, ACL_MAY_WRITE = 2 };

struct acl_rules {
    bool on, nopass;
    bool skips_sanitizing;          /* told, and without effect: payloads are always checked whole */
    bool keeps_password;            /* the one that gomsgctl gave counts, too */
    struct buf passwords;           /* owned: words of TOPO_PASSWORD_WORD bytes */
    struct acl_selector *selectors; /* owned; the first is the user's own */
    uint32_t count;
    struct access_rights *rights; /* owned, as of acl_rules_bind: what decides about keys and channels */
    bool some_keys_denied, some_channels_denied; /* by the table, whatever the selectors say */
    struct access_digest digest;                 /* of `rights`, for the first selector */
};
enum { ACL_TEXT_MAX = 256 << 10 };

/* Of users that have no rules: the user "default", and those of gomsgctl. */
#define ACL_OF_DEFAULT "on nopass sanitize-payload ~* &* +@all"
#define ACL_OF_OTHERS "on sanitize-payload ~* &* +@all"
/* Of a confined one. GOMSG carries the verbs of gomsgctl, which go by the user's tags. */
#define ACL_OF_CONFINED "on sanitize-payload resetchannels -@all +gomsg"

void acl_rules_init(struct acl_rules *r); /* a new user: off, and may do nothing */
void acl_rules_fini(struct acl_rules *r);
/* NULL, or what is wrong with the rule in Redis' words; it changed nothing then. */
const char *acl_rules_change(struct acl_rules *r, struct slice rule);
/* Text as acl_rules_write leaves it, into new rules. Commands that this build does not know are passed over.
 */
void acl_rules_read(struct acl_rules *r, struct slice text);
void acl_rules_write(const struct acl_rules *r, struct buf *out);
/* Parts of that, as ACL GETUSER shows them. */
void acl_write_commands(const struct acl_selector *s, struct buf *out);
void acl_write_keys(const struct acl_selector *s, struct buf *out);
void acl_write_channels(const struct acl_selector *s, struct buf *out);

/* ---- as rules of the one model (acl_convert.c) ---- */
/* The rules of a user as the view (NULL: none) has them. False: there is no such user, and they are a new one's. */
bool acl_rules_of(struct acl_rules *r, const struct topology *v, struct slice name);
typedef void acl_rule_fn(const struct topo_rule *rule, uint32_t selector,
                         void *arg); /* selectors count from 1 */
void acl_rules_each(const struct acl_rules *r, struct slice user, acl_rule_fn *fn, void *arg);
bool acl_has_words_for(const struct topo_rule *rule);
/* Adds such a rule to the user's own selector, or takes it out. NULL, or what is wrong. */
const char *acl_rules_edit(struct acl_rules *r, bool add, const struct topo_rule *rule);
bool acl_has_blanks(struct slice s); /* white space or NUL, which no name or pattern may contain */

/* ---- asking; `host` is the client's address, as conn_peer_ip has it ---- */
/* Joins them with the table's rules for this user; before they are asked anything. */
void acl_rules_bind(struct acl_rules *r, const struct topology *v, struct slice user);
/* In the order in which Redis prefers one to tell. */
enum acl_denied { ACL_ALLOWED, ACL_NO_COMMAND, ACL_NO_KEY, ACL_NO_LOGIN, ACL_NO_CHANNEL };
/* Whether the command may run; *ret_at is the argument that is denied. */
enum acl_denied acl_rules_check(const struct acl_rules *r, const uint8_t *host, const struct command *c,
                                const struct slice *argv, uint32_t argc, uint32_t *ret_at);
/* For a command with one key, at little cost. True: it may run. False: acl_rules_check has to tell. */
bool acl_rules_allow_at_once(const struct acl_rules *r, const struct command *c, const struct slice *argv,
                             uint32_t argc);
/* As acl_rules_check, for one that reads keys that no argument names. */
bool acl_rules_read_all(const struct acl_rules *r, const uint8_t *host, const struct command *c,
                        const struct slice *argv, uint32_t argc);
bool acl_rules_allow_channel(const struct acl_rules *r, const uint8_t *host, struct slice name,
                             bool is_pattern);
/* What the command does with the key or channel that argv[i] is: MAY_…. */
uint32_t acl_operations(const struct command *c, const struct slice *argv, uint32_t argc, uint32_t i,
                        bool of_key);
const char *acl_rules_explain_command(const struct acl_rules *r, struct slice name, bool *ret_allowed);
/* Nothing is ever denied. */
bool acl_rules_allow_all(const struct acl_rules *r);

#endif
