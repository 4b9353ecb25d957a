#include "cluster/bucket/claim_list.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/err.h"
#include "base/mem.h"
#include "base/vec.h"

enum {
    KEY_BYTES = sizeof(CLAIMS_DIRECTORY) + CLAIM_NAME_BYTES,
    BODY_BYTES_MAX = 1 << 30,
    CORRUPT_TRIES = 3,
    /* A listing in pages could otherwise miss both a claim and its successor. */
    ENDED_STAYS_S = 60,
};

static const char *key_of(const struct claim_name *n, char ret[KEY_BYTES])
{
    char name[CLAIM_NAME_BYTES];

    snprintf(ret, KEY_BYTES, CLAIMS_DIRECTORY "%s", claim_name_text(n, name));
    return ret;
}

static void add_listed(const struct s3_entry *e, void *claims)
{
    struct claim c = {.written_s = e->modified_s, .ends_s = INT64_MAX};
    struct claims *all = claims;

    if (!claim_name_parse(e->name, &c.name))
        return;
    VEC_RESERVE(all->items, all->count, all->cap, 16);
    all->items[all->count++] = c;
    all->now_s = MAX_OF(all->now_s, c.written_s);
}

static int compare_tokens(const void *a, const void *b)
{
    uint64_t x = ((const struct claim *)a)->name.token, y = ((const struct claim *)b)->name.token;

    return x < y ? -1 : x > y;
}

struct claim *claims_find(const struct claims *all, uint64_t token)
{
    const struct claim key = {.name.token = token};
    struct claim *c =
        all->count == 0 ? NULL : bsearch(&key, all->items, all->count, sizeof(key), compare_tokens);

    return c != NULL && !c->removed ? c : NULL;
}

int claims_list(struct s3 *s3, struct claims *all, struct buf *why)
{
    int err;

    claims_fini(all);
    err = s3_list(s3, CLAIMS_DIRECTORY, add_listed, all, why);
    if (all->count != 0)
        qsort(all->items, all->count, sizeof(all->items[0]), compare_tokens);
    for (size_t i = 0; i < all->count; i++) {
        struct claim *previous = claims_find(all, all->items[i].name.previous);

        if (previous != NULL && claim_due_s(&all->items[i]) < previous->ends_s) {
            previous->ends_s = claim_due_s(&all->items[i]);
            previous->named_s = all->items[i].written_s;
        }
    }
    return err;
}

void claims_fini(struct claims *all)
{
    mem_free(all->items);
    *all = (struct claims){0};
}

int claim_read(struct s3 *s3, const struct claim_name *n, struct buf *body, struct slice *ret_entries,
               struct buf *why)
{
    char key[KEY_BYTES];

    for (unsigned i = 0; i < CORRUPT_TRIES; i++) {
        int err = s3_get_all(s3, key_of(n, key), BODY_BYTES_MAX, body, why);

        if (err != 0 || claim_decode(buf_slice(body), ret_entries))
            return err;
    }
    buf_printf(why, "the object %s is corrupt, or a later release wrote it", key);
    return ERR_CORRUPT;
}

int claim_write(struct s3 *s3, const struct claim_name *n, struct slice entries, struct buf *why)
{
    struct buf body = {0};
    char key[KEY_BYTES];
    int err;

    claim_encode(entries, &body);
    err = s3_put(s3, key_of(n, key), buf_slice(&body), why);
    buf_fini(&body);
    return err;
}

int claim_release(struct s3 *s3, const uint8_t cluster_id[16], uint64_t token, uint32_t grace_s,
                  struct buf *why)
{
    struct claim_name n = {
        .kind = CLAIM_RELEASE, .token = tier_random_id(), .previous = token, .grace_s = grace_s};

    memcpy(n.cluster_id, cluster_id, sizeof(n.cluster_id));
    return claim_write(s3, &n, SLICE_LIT(""), why);
}

int claim_remove(struct s3 *s3, struct claim *c, struct buf *why)
{
    char key[KEY_BYTES];
    int err = s3_delete(s3, key_of(&c->name, key), why);

    c->removed = err == 0;
    return err;
}

/* One that ends another must outlast it. */
static bool is_removable(const struct claims *all, const struct claim *c)
{
    int64_t ends_s = c->name.kind == CLAIM_RELEASE ? c->written_s : c->ends_s;

    return !c->removed && ends_s <= all->now_s - ENDED_STAYS_S && claims_find(all, c->name.previous) == NULL;
}

void claims_remove_ended(struct s3 *s3, struct claims *all)
{
    struct buf ignored = {0};

    for (bool progress = true; progress && ignored.len == 0;) {
        progress = false;
        for (size_t i = 0; i < all->count && ignored.len == 0; i++)
            if (is_removable(all, &all->items[i]))
                progress |= claim_remove(s3, &all->items[i], &ignored) == 0;
    }
    buf_fini(&ignored);
}
