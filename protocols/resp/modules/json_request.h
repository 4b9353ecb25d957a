/* What the JSON commands share: https://redis.io/commands/?group=json
 *
 * A write first plans its edits and writes its reply, both from the unchanged document, and then commits. An
 * error replaces the reply, so a command that fails changes nothing. Functions that return bool return false
 * after an error.
 *
 * The cost of a path is not known in advance. A command therefore starts on its worker as a trial with low
 * limits. If it exceeds them, it ends as after an error and runs again on a background thread. */
#ifndef GM_RESP_MODULES_JSON_REQUEST_H
#define GM_RESP_MODULES_JSON_REQUEST_H

#include "kv/json.h"
#include "kv/json_edit.h"
#include "protocols/resp/exec.h"
#include "protocols/resp/handlers.h"

#define JSON_NO_KEY "ERR could not perform this operation on a key that doesn't exist"
#define JSON_NO_PATH "ERR Path does not exist"
#define JSON_TOO_LARGE "ERR a JSON document is limited to 256 MiB of memory"
#define JSON_EXPECTED(type) "WRONGTYPE wrong type of path value - expected " type

/* FORMAT: JSON text, RESP3 types for top-level numbers and literals, or RESP3 types throughout. */
enum json_format { FORMAT_TEXT, FORMAT_EXPAND1, FORMAT_EXPAND };

/* The planned change of one key. */
struct json_change {
    bool sets_root;
    struct doc_value root; /* owned */
    struct buf edits;      /* owned */
    int64_t growth;        /* estimated bytes of memory */
};

struct json_request {
    struct exec *x; /* borrowed */
    size_t reply_at;
    bool is_trial;
    struct slice key;
    const struct kv_json *document; /* borrowed; NULL: the key is missing */
    struct path_node *path;         /* owned; NULL: the root */
    bool legacy;
    struct doc_matches matches;
    struct doc_value argument; /* owned */
    int64_t start, stop;       /* index arguments */
    enum json_format format;
    struct buf text; /* owned: the printer's output */
    struct doc_printer printer;
    struct doc_meter input, output, log;
    struct json_change change;
    bool propagates_document; /* a Redis replica might not get the same result from the command */
};

void json_run(struct exec *x, bool (*command)(struct json_request *q));
#define JSON_HANDLER(handler, command)                                                                       \
    void handler(struct exec *x)                                                                             \
    {                                                                                                        \
        json_run(x, command);                                                                                \
    }

bool json_fail(struct json_request *q, const char *text);
bool json_fail_arity(struct json_request *q);
bool json_within_steps(struct json_request *q);

/* ---- arguments, by position ---- */
bool json_open_key(struct json_request *q, uint32_t i);
bool json_parse_path(struct json_request *q, uint32_t i); /* after the last argument: the legacy root */
bool json_parse_value(struct json_request *q, uint32_t i, struct doc_value *ret);
bool json_parse_index(struct json_request *q, uint32_t i, int64_t *ret);
bool json_parse_format(struct json_request *q, uint32_t i, const char *text_word);
/* Sets q->matches for the segments before `end` (NULL: all). Fails if the key is missing. */
bool json_select(struct json_request *q, const struct path_node *end);

/* ---- replies ---- */
bool json_reply_null(struct json_request *q);
bool json_reply_int(struct json_request *q, int64_t n);
bool json_reply_printed(struct json_request *q);                          /* and clears the text */
bool json_reply_value(struct json_request *q, const struct doc_value *v); /* in q->format */
void json_reply_scalar(struct reply *r, const struct doc_value *v);
/* Counts a step for a value of the reply, and checks the limits. */
bool json_reply_fits(struct json_request *q);

/* ---- writes ---- */
/* As doc_edit_write. */
bool json_plan_edit(struct json_request *q, enum doc_operation operation, const struct doc_location *at,
                    const struct doc_value *last, const struct doc_value *argument);
/* Checks that the memory and the log take q->change, together with the command's earlier changes. */
bool json_check_change(struct json_request *q);
/* Applies and frees a checked change. Returns whether it changed anything. */
bool json_apply_change(struct exec *x, struct slice key, struct json_change *change);
void json_change_fini(struct json_change *change);
/* Checks and applies q->change. */
bool json_commit(struct json_request *q);
void json_notify(struct exec *x, struct slice key);

#endif
