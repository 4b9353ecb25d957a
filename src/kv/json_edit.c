#include "kv/json_edit.h"

#include "base/err.h"

void doc_edit_write(struct buf *out, enum doc_operation operation, const struct doc_matches *m,
                    const struct doc_location *at, const struct doc_value *last,
                    const struct doc_value *argument)
{
    struct doc_value steps[DOC_DEPTH_MAX + 1]; /* shallow copies */
    struct doc_value path = {.type = DOC_ARRAY, .len = at->depth, .items = steps};

    if (last != NULL)
        steps[path.len++] = *last;
    for (; at->depth != 0; at = &m->locations[at->parent]) {
        const struct doc_value *parent = m->locations[at->parent].value;

        steps[at->depth - 1] =
            parent->type == DOC_OBJECT ? at->value[-1] : doc_unsigned((uint64_t)(at->value - parent->items));
    }
    buf_put_u8(out, (uint8_t)operation);
    doc_put_cbor(out, &path);
    doc_put_cbor(out, argument);
}

int doc_edit_read(struct reader *r, struct doc_edit *ret)
{
    *ret = (struct doc_edit){.operation = reader_u8(r)};
    if (ret->operation < DOC_PUT || ret->operation > DOC_REMOVE || doc_read_cbor(r, NULL, &ret->path) != 0 ||
        ret->path.type != DOC_ARRAY || doc_read_cbor(r, NULL, &ret->argument) != 0)
        return ERR_CORRUPT;
    return 0;
}

void doc_edit_fini(struct doc_edit *e)
{
    doc_fini(&e->path);
    doc_fini(&e->argument);
}

/* ---- operations: they move values out of the argument, and return false if it does not fit ---- */

static void replace(struct doc_value *target, struct doc_value *value, uint64_t *bytes)
{
    *bytes += doc_bytes(value) - doc_bytes(target);
    doc_fini(target);
    *target = *value;
    *value = (struct doc_value){0};
}

static struct doc_value *put_member(struct doc_value *object, struct slice name, uint64_t *bytes)
{
    struct doc_value before = *object, *member = doc_object_put(object, name);

    if (object->len != before.len)
        *bytes += doc_own_bytes(object) - doc_own_bytes(&before) + doc_own_bytes(member - 1);
    return member;
}

static bool delete_member(struct doc_value *object, struct slice name, uint64_t *bytes)
{
    struct doc_value *member = doc_object_find(object, name);

    if (member == NULL)
        return false;
    *bytes -= doc_own_bytes(object) + doc_own_bytes(member - 1) + doc_bytes(member);
    doc_object_remove(object, member);
    *bytes += doc_own_bytes(object);
    return true;
}

static void merge(struct doc_value *target, struct doc_value *patch, uint64_t *bytes)
{
    if (patch->type != DOC_OBJECT) {
        replace(target, patch, bytes);
        return;
    }
    if (target->type != DOC_OBJECT)
        replace(target, &(struct doc_value){.type = DOC_OBJECT}, bytes);
    for (uint32_t i = 0; i < patch->len; i++) {
        if (doc_child(patch, i)->type == DOC_NULL)
            (void)delete_member(target, doc_name(patch, i), bytes);
        else
            merge(put_member(target, doc_name(patch, i), bytes), doc_child(patch, i), bytes);
    }
}

static bool append(struct doc_value *string, const struct doc_value *tail, uint64_t *bytes)
{
    if (string->type != DOC_STRING || tail->type != DOC_STRING || tail->len > UINT32_MAX - string->len)
        return false;
    *bytes -= doc_own_bytes(string);
    doc_string_append(string, doc_text(tail));
    *bytes += doc_own_bytes(string);
    return true;
}

static void resize(struct doc_value *array, uint32_t len, uint64_t *bytes)
{
    *bytes -= doc_own_bytes(array);
    doc_array_resize(array, len);
    *bytes += doc_own_bytes(array);
}

static bool is_between(const struct doc_value *n, int64_t min, int64_t max)
{
    return n->type == DOC_INT && n->integer >= min && n->integer <= max;
}

static bool insert(struct doc_value *array, const struct doc_value *index, struct doc_value *values,
                   uint64_t *bytes)
{
    uint32_t old_len = array->len;
    struct doc_value *gap;

    if (array->type != DOC_ARRAY || values->type != DOC_ARRAY || values->len == 0 ||
        !is_between(index, 0, old_len))
        return false;
    resize(array, old_len + values->len, bytes);
    gap = array->items + index->large;
    memmove(gap + values->len, gap, (old_len - index->large) * sizeof(*gap));
    memcpy(gap, values->items, values->len * sizeof(*gap));
    *bytes += doc_bytes(values) - doc_own_bytes(values);
    doc_array_resize(values, 0);
    return true;
}

static bool runs_fit(const struct doc_value *array, const struct doc_value *runs)
{
    int64_t end = 0;

    if (array->type != DOC_ARRAY || runs->type != DOC_ARRAY || runs->len % 2 != 0)
        return false;
    for (uint32_t i = 0; i < runs->len; i += 2) {
        const struct doc_value *run = &runs->items[i];

        if (!is_between(&run[0], end, array->len) || !is_between(&run[1], 1, array->len - run[0].integer))
            return false;
        end = run[0].integer + run[1].integer;
    }
    return true;
}

static bool remove_runs(struct doc_value *array, const struct doc_value *runs, uint64_t *bytes)
{
    uint32_t removed = 0;

    if (!runs_fit(array, runs))
        return false;
    for (uint32_t i = 0; i < runs->len; i += 2) {
        const struct doc_value *run = &runs->items[i];
        uint64_t end = run[0].large + run[1].large, next = i + 2 < runs->len ? run[2].large : array->len;

        for (uint64_t k = run[0].large; k < end; k++, removed++)
            replace(&array->items[k], &(struct doc_value){0}, bytes);
        memmove(array->items + end - removed, array->items + end, (next - end) * sizeof(*array));
    }
    resize(array, array->len - removed, bytes);
    return true;
}

/* ---- applying ---- */

static bool names_member(const struct doc_value *parent, const struct doc_value *step)
{
    return parent != NULL && parent->type == DOC_OBJECT && step->type == DOC_STRING;
}

static struct doc_value *follow(const struct doc_value *parent, const struct doc_value *step)
{
    if (names_member(parent, step))
        return doc_object_find(parent, doc_text(step));
    if (parent == NULL || parent->type != DOC_ARRAY || !is_between(step, 0, (int64_t)parent->len - 1))
        return NULL;
    return &parent->items[step->large];
}

static bool apply_edit(struct doc_value *root, struct doc_edit *e, uint64_t *bytes, uint64_t *superseded)
{
    struct doc_value *parent = NULL, *target = root, *step = NULL;

    if (e->path.len + doc_depth(&e->argument) > DOC_DEPTH_MAX + (e->operation == DOC_INSERT ? 1U : 0U))
        return false;
    for (uint32_t i = 0; i < e->path.len; i++) {
        step = &e->path.items[i];
        parent = target;
        target = follow(parent, step);
    }
    *superseded += target != NULL && e->operation != DOC_APPEND && e->operation != DOC_INSERT;
    if (e->operation == DOC_INSERT)
        return parent != NULL && insert(parent, step, &e->argument, bytes);
    if (e->operation == DOC_DELETE)
        return names_member(parent, step) && delete_member(parent, doc_text(step), bytes);
    if (e->operation == DOC_PUT && target == NULL && names_member(parent, step))
        target = put_member(parent, doc_text(step), bytes);
    if (target == NULL)
        return false;
    if (e->operation == DOC_APPEND)
        return append(target, &e->argument, bytes);
    if (e->operation == DOC_REMOVE)
        return remove_runs(target, &e->argument, bytes);
    (e->operation == DOC_PUT ? replace : merge)(target, &e->argument, bytes);
    return true;
}

int doc_apply_edits(struct doc_value *root, struct slice edits, uint64_t *bytes, uint64_t *superseded)
{
    struct reader r = reader_of(edits);
    int err = 0;

    while (err == 0 && reader_left(&r) != 0) {
        struct doc_edit e;

        err = doc_edit_read(&r, &e);
        if (err == 0 && !apply_edit(root, &e, bytes, superseded))
            err = ERR_MISMATCH;
        doc_edit_fini(&e);
    }
    return err;
}
