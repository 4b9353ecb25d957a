#include "s3/bucket_listing.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/mem.h"
#include "base/vec.h"

static bool is_named_like(const char *name, const char *pattern)
{
    while (*pattern != '\0' && (*pattern == '9' ? isdigit((unsigned char)*name) : *name == *pattern)) {
        name++;
        pattern++;
    }
    return *pattern == '\0' && *name == '\0';
}

struct filter {
    const char *pattern;
    struct bucket_listing *matches;
};

static void add_if_matching(const struct s3_entry *e, void *filter)
{
    const struct filter *f = filter;
    struct bucket_listing *all = f->matches;

    if (strlen(e->name) >= BUCKET_NAME_BYTES || (f->pattern != NULL && !is_named_like(e->name, f->pattern)))
        return;
    VEC_RESERVE(all->items, all->count, all->cap, 16);
    all->items[all->count] = (struct listed_object){.bytes = e->bytes, .modified_s = e->modified_s};
    memcpy(all->items[all->count++].name, e->name, strlen(e->name) + 1);
}

static_assert(offsetof(struct listed_object, name) == 0, "an object compares like its name");

static int compare_names(const void *a, const void *b)
{
    return strcmp(a, b);
}

int bucket_list(struct s3 *s3, const char *directory, const char *pattern, struct bucket_listing *ret,
                struct buf *why)
{
    int err = s3_list(s3, directory, add_if_matching, &(struct filter){pattern, ret}, why);

    if (ret->count != 0)
        qsort(ret->items, ret->count, sizeof(ret->items[0]), compare_names);
    return err;
}

const struct listed_object *bucket_listing_find(const struct bucket_listing *l, const char *name)
{
    return l->count == 0 ? NULL : bsearch(name, l->items, l->count, sizeof(l->items[0]), compare_names);
}

int bucket_delete(struct s3 *s3, const char *directory, const struct listed_object *o, struct buf *why)
{
    char key[BUCKET_KEY_BYTES];

    snprintf(key, sizeof(key), "%s%s", directory, o->name);
    return s3_delete(s3, key, why);
}
