/* EVAL and its like: the scripts a node knows, by the SHA1 of their text, and how one runs.
 *
 * A script runs on its connection's worker, under the locks of its partitions from the first command to the
 * last, and what it changed is one set of batches that names all participants, as after EXEC. A standalone node
 * gives it every partition, since scripts reach for keys they did not name; in a cluster it gets that of its
 * keys. Any worker. */
#ifndef GM_RESP_SCRIPTING_SCRIPT_H
#define GM_RESP_SCRIPTING_SCRIPT_H

#include <stdbool.h>
#include <stdint.h>

#include "base/slice.h"

#define SHA1_HEX 40

struct command;
struct exec;
struct lua_home;
struct resp_worker;
struct scripts;

/* What runs: a script, or a function of a library. */
struct script_entry {
    const char *name; /* the SHA1 of a script's text */
    uint32_t flags;   /* those of script_flag, and the next one */
    int ref;          /* in the interpreter's registry */
    bool is_function; /* gets its keys and arguments as two tables, not as KEYS and ARGV */
};
#define SCRIPT_SHEBANG (1u << 5) /* it says by flags what it does; without them it may do anything */
#define SCRIPT_POSTS (1u << 7)   /* its text, or its library's, names GOMSG */
/* "no-writes" and its like; 0: there is no such flag. The names by their bits, NULL behind the last. */
uint32_t script_flag(struct slice name);
const char *script_flag_name(unsigned bit);
/* A number of keys that the arguments can have; false: an error was written. */
bool script_keys_ok(struct exec *x, int64_t keys);
/* Enters the partitions, runs it and replies; or refuses, or is parked. Its interpreter may be spent
 * afterwards. */
void script_execute(struct exec *x, struct lua_home *h, const struct script_entry *e, uint32_t keys);
/* DEBUG SLEEP within the script that runs. False: it has lost its partitions meanwhile (busy.h). */
bool script_sleep(struct resp_worker *w, uint64_t us);

struct scripts *scripts_new(void);
void scripts_free(struct scripts *s);
struct scripts_totals {
    uint64_t count, bytes; /* of the texts that are known */
    uint64_t evicted;
};
struct scripts_totals scripts_totals(struct scripts *s);
/* It can only use the keys it is given (script_keys.c); false: perhaps others. */
bool script_keeps_to_keys(struct slice text);
/* The flags of a command, CMD_…, where one that runs a script or a function changes nothing if that says
 * no-writes. */
uint32_t script_command_flags(struct resp_worker *w, const struct command *c, const struct slice *argv);
/* In lower case, with a NUL behind. */
void sha1_hex(struct slice text, char ret[SHA1_HEX + 1]);

#endif
