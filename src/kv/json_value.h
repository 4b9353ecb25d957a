/* JSON values in memory (json_value.c), as text (json_parse.c, json_print.c) and as CBOR (json_cbor.c).
 * The prefix is doc_, because json_ belongs to jansson.
 *
 * A value owns its contents. Pointers and slices into a container are valid until that container changes.
 * Functions recurse, which DOC_DEPTH_MAX bounds. Not synchronized; reads change nothing. */
#ifndef GM_KV_JSON_VALUE_H
#define GM_KV_JSON_VALUE_H

#include "base/buf.h"

enum {
    DOC_DEPTH_MAX = 127, /* nested containers; Redis loads no deeper document */
    DOC_BYTES_MAX = 256 << 20,
    DOC_INLINE_MAX = 8,
};

enum doc_type { DOC_NULL, DOC_BOOL, DOC_INT, DOC_UINT, DOC_DOUBLE, DOC_STRING, DOC_ARRAY, DOC_OBJECT };

/* With only `type` set, it is the zero or empty value of that type. */
struct doc_value {
    uint8_t type;
    uint8_t index_log; /* not 0: an object with room for 2^index_log members, followed by a hash index */
    uint32_t len;      /* bytes, elements or members */
    union {
        int64_t integer; /* also a boolean */
        uint64_t large;  /* DOC_UINT: above INT64_MAX */
        double real;     /* finite */
        uint8_t *text;   /* owned; UTF-8 */
        uint8_t short_text[DOC_INLINE_MAX];
        struct doc_value *items; /* owned; names and values alternate in an object */
    };
};

static inline bool doc_is_number(const struct doc_value *v)
{
    return v->type >= DOC_INT && v->type <= DOC_DOUBLE;
}
static inline bool doc_is_container(const struct doc_value *v)
{
    return v->type >= DOC_ARRAY;
}
static inline struct doc_value doc_unsigned(uint64_t n)
{
    return (struct doc_value){.type = n > INT64_MAX ? DOC_UINT : DOC_INT, .large = n};
}
static inline double doc_real(const struct doc_value *v)
{
    return v->type == DOC_INT ? (double)v->integer : v->type == DOC_UINT ? (double)v->large : v->real;
}
static inline struct slice doc_text(const struct doc_value *v)
{
    return slice_of(v->len <= DOC_INLINE_MAX ? v->short_text : v->text, v->len);
}
/* The number of `items`; 0 for a scalar. */
static inline size_t doc_item_count(const struct doc_value *v)
{
    return v->type == DOC_OBJECT ? 2 * (size_t)v->len : v->type == DOC_ARRAY ? v->len : 0;
}
static inline struct doc_value *doc_child(const struct doc_value *container, size_t i)
{
    return &container->items[container->type == DOC_OBJECT ? 2 * i + 1 : i];
}
static inline struct slice doc_name(const struct doc_value *object, size_t i)
{
    return doc_text(&object->items[2 * i]);
}

void doc_fini(struct doc_value *v); /* leaves null */
struct doc_value doc_clone(const struct doc_value *v);
uint64_t doc_own_bytes(const struct doc_value *v); /* its own allocation */
uint64_t doc_bytes(const struct doc_value *v);     /* that and those of its descendants */
unsigned doc_depth(const struct doc_value *v);     /* 0 for a scalar */
/* Ignores the order of members; 1 differs from 1.0. Adds the work done to *steps. */
bool doc_equal(const struct doc_value *a, const struct doc_value *b, uint64_t *steps);

struct doc_value doc_string(struct slice text);
void doc_string_append(struct doc_value *string, struct slice tail);
/* New elements are null. The caller has freed or moved those that are cut off. */
void doc_array_resize(struct doc_value *array, uint32_t len);
struct doc_value *doc_array_push(struct doc_value *array);
struct doc_value *doc_object_find(const struct doc_value *object, struct slice name); /* or NULL */
/* Appends a null member if the name is missing. */
struct doc_value *doc_object_put(struct doc_value *object, struct slice name);
/* As in Redis, the last member takes the place of the removed one. */
void doc_object_remove(struct doc_value *object, struct doc_value *member);

/* Limits something that grows step by step, and claims its memory from the node's budget. */
struct doc_meter {
    uint64_t max, bytes, claimed;
};
/* ERR_TOO_LARGE, ERR_NOMEM. A NULL meter accepts everything. */
int doc_meter_add(struct doc_meter *m, uint64_t bytes);
static inline int doc_meter_add_text(struct doc_meter *m, struct slice text)
{
    return doc_meter_add(m, text.len <= DOC_INLINE_MAX ? 0 : text.len);
}

/* ---- text (RFC 8259) ---- */

struct doc_syntax_error {
    const char *reason; /* static */
    size_t offset;
};
/* ERR_SYNTAX, which sets *why, or the meter's errors. *ret is null after an error. */
int doc_parse(struct slice text, struct doc_meter *m, struct doc_value *ret, struct doc_syntax_error *why);

struct doc_printer {
    struct buf *out;         /* borrowed */
    struct doc_meter *meter; /* borrowed; may be NULL */
    struct slice indent, newline, space;
    unsigned depth;
    uint64_t values; /* printed so far */
    int err;         /* of the meter; nothing is printed after it */
};
void doc_print(struct doc_printer *p, const struct doc_value *v);
/* For a container that is not a value: open, then `next` before child i, then close. */
void doc_print_open(struct doc_printer *p, char bracket);
void doc_print_next(struct doc_printer *p, size_t i);
void doc_print_name(struct doc_printer *p, struct slice name);
void doc_print_close(struct doc_printer *p, char bracket, size_t count);
static inline void doc_put_text(struct buf *out, const struct doc_value *v)
{
    doc_print(&(struct doc_printer){.out = out}, v);
}

/* ---- CBOR (RFC 8949) ---- */

void doc_put_cbor(struct buf *out, const struct doc_value *v);
/* The same, but it passes the contents of `out` to `emit` whenever they grow long, and at the end. */
void doc_stream_cbor(struct buf *out, const struct doc_value *v, void (*emit)(struct slice, void *),
                     void *arg);
/* ERR_MALFORMED or the meter's errors. *ret is null after an error. */
int doc_read_cbor(struct reader *r, struct doc_meter *m, struct doc_value *ret);

#endif
