/* A Redis user's ACL (https://redis.io/docs/management/security/acl): applies ACL SETUSER rules in order,
 * formats them as in ACL LIST, and checks commands against them. Pure functions; any thread. */
#ifndef GM_RESP_ACL_ACL_RULES_H
#define GM_RESP_ACL_ACL_RULES_H

#include "base/buf.h"
#include "cluster/topology/acl/access.h"
#include "protocols/resp/acl/acl_databases.h"
#include "protocols/resp/command.h"

/* A single selector must allow the command and all of its keys and channels. */
struct acl_selector {
    uint64_t commands[(COMMANDS + 63) / 64]; /* bitmap of allowed commands */
    bool all_commands;                       /* the command rules start with +@all */
    bool all_keys, all_channels;
    struct acl_databases databases;
    struct buf cmd_rules;  /* owned: the remaining command rules, "-@admin +config|get" */
    struct buf first_args; /* owned: be16 command id, lslice allowed first argument */
    struct buf keys;       /* owned: u8 ACL_MAY_…, lslice pattern */
    struct buf channels;   /* owned: lslice pattern */
};
enum { ACL_MAY_READ = 1, ACL_MAY_WRITE = 2 };

/* Where the selectors come from (USER_ACL_INITIAL). Redis commands do not show it. */
enum acl_origin { ACL_EXPLICIT, ACL_INITIAL, ACL_EDITED };

struct acl_rules {
    enum acl_origin origin;
    bool on, nopass;
    bool skips_sanitizing;          /* reported only: payloads are always fully validated */
    bool redis_only;                /* USER_ACL_REDIS_ONLY; Redis commands do not show it */
    bool keeps_password;            /* the password set by gomsgctl is also valid */
    struct buf passwords;           /* owned: words of TOPO_PASSWORD_WORD bytes */
    struct acl_selector *selectors; /* owned; the first is the root selector */
    uint32_t count;
    struct access_rights *rights; /* owned; set by acl_rules_bind; decides on keys and channels */
    bool some_keys_denied, some_channels_denied; /* by the rule table, which overrides selectors */
    struct access_digest digest;                 /* of `rights`, for the first selector */
};
enum { ACL_TEXT_MAX = 256 << 10 };

/* The rules of "default", without and with a password. */
#define ACL_OF_DEFAULT "on nopass sanitize-payload ~* &* +@all"
#define ACL_OF_PROTECTED_DEFAULT "on sanitize-payload ~* &* +@all"
/* Default for a confined user. GOMSG runs gomsgctl's subcommands, which the user's tags authorize. */
#define ACL_OF_CONFINED "on sanitize-payload resetchannels -@all +gomsg"

void acl_rules_init(struct acl_rules *r); /* a new user: off, and may do nothing */
void acl_rules_fini(struct acl_rules *r);
/* Applies one rule. Returns NULL, or Redis' error message without having changed anything. */
const char *acl_rules_change(struct acl_rules *r, struct slice rule);
/* Records a change of the selectors, unless it failed with `error`. Returns `error`. */
const char *acl_rules_note_edit(struct acl_rules *r, const char *error);
/* Initializes r from the output of acl_rules_write. Skips commands that this build does not know. */
void acl_rules_read(struct acl_rules *r, struct slice text);
void acl_rules_write(const struct acl_rules *r, struct buf *out);
/* Parts of that, as ACL GETUSER shows them. */
void acl_write_commands(const struct acl_selector *s, struct buf *out);
void acl_write_keys(const struct acl_selector *s, struct buf *out);
void acl_write_channels(const struct acl_selector *s, struct buf *out);

/* ---- conversion to the rules shared by all protocols (acl_convert.c) ---- */
/* Loads a user's rules from the view, which may be NULL. For an unknown user, returns false and a new user's
 * rules. */
bool acl_rules_of(struct acl_rules *r, const struct topology *v, struct slice name);
typedef void acl_rule_fn(const struct topo_rule *rule, uint32_t selector,
                         void *arg); /* selectors count from 1 */
void acl_rules_each(const struct acl_rules *r, struct slice user, acl_rule_fn *fn, void *arg);
bool acl_can_express(const struct topo_rule *rule);
/* Adds an expressible rule to the root selector, or removes it. Returns NULL or an error message. */
const char *acl_rules_edit(struct acl_rules *r, bool add, const struct topo_rule *rule);
bool acl_has_blanks(struct slice s); /* white space or NUL, which no name or pattern may contain */

/* ---- checks; `host` is the client's address from conn_peer_ip ---- */
/* Combines r with the rule table's entries for this user. Call before any check. */
void acl_rules_bind(struct acl_rules *r, const struct topology *v, struct slice user);
/* Ordered by Redis' precedence for reporting a denial. */
enum acl_denied { ACL_ALLOWED, ACL_NO_DATABASE, ACL_NO_COMMAND, ACL_NO_KEY, ACL_NO_LOGIN, ACL_NO_CHANNEL };
/* Whether the command may run with `db` selected; *ret_at is the argument that is denied. */
enum acl_denied acl_rules_check_in(const struct acl_rules *r, const uint8_t *host, uint32_t db,
                                   const struct command *c, const struct slice *argv, uint32_t argc,
                                   uint32_t *ret_at);
/* The same for every database. */
enum acl_denied acl_rules_check(const struct acl_rules *r, const uint8_t *host, const struct command *c,
                                const struct slice *argv, uint32_t argc, uint32_t *ret_at);
/* Fast path for single-key commands. True means allowed; false means that acl_rules_check must decide. */
bool acl_rules_allow_fast(const struct acl_rules *r, const struct command *c, const struct slice *argv,
                          uint32_t argc);
/* Like acl_rules_check, for a command that reads keys other than its arguments. */
bool acl_rules_read_all(const struct acl_rules *r, const uint8_t *host, uint32_t db, const struct command *c,
                        const struct slice *argv, uint32_t argc);
/* The same for a command that performs MAY_… operations on all keys of database 0 with one of these prefixes. */
bool acl_rules_allow_prefixes(const struct acl_rules *r, const uint8_t *host, const struct command *c,
                              const struct slice *argv, uint32_t argc, uint32_t operations,
                              const struct slice *prefixes, uint32_t count);
/* Whether the user may learn that this key exists from a listing or a notification. */
bool acl_rules_show_key(const struct acl_rules *r, const uint8_t *host, uint32_t db, struct slice key);
bool acl_rules_allow_channel(const struct acl_rules *r, const uint8_t *host, struct slice name,
                             bool is_pattern);
/* The MAY_… operations that the command performs on the key or channel in argv[i]. */
uint32_t acl_operations(const struct command *c, const struct slice *argv, uint32_t argc, uint32_t i,
                        bool of_key);
const char *acl_rules_explain_command(const struct acl_rules *r, struct slice name, bool *ret_allowed);
/* Nothing is ever denied. */
bool acl_rules_allow_all(const struct acl_rules *r);

#endif
