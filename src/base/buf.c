#include "base/buf.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/memory_budget.h"
#include "base/check.h"
#include "base/large_block.h"
#include "base/mem.h"

const uint8_t reader_nothing[1] = {0};

/* The allocation doubles, but its pages use memory only once they are written. So the capacity rises in
 * steps, and the memory budget sees each one. */
static void grow_large(struct buf *b, size_t room)
{
    size_t cap = (b->len + room + LARGE_BLOCK - 1) / LARGE_BLOCK * LARGE_BLOCK, size = LARGE_BLOCK;

    if (cap <= b->cap)
        return;
    while (size < cap)
        size *= 2;
    budget_charge(room);
    b->data = large_block_grow(b->data, b->cap, size);
    budget_meter(cap - b->cap);
    b->cap = cap;
}

void buf_grow(struct buf *b, size_t room)
{
    size_t cap = b->cap < 64 ? 64 : b->cap;

    CHECK(room <= SIZE_MAX / 4 && b->len <= SIZE_MAX / 4);
    while (cap - b->len < room)
        cap *= 2;
    if (GM_UNLIKELY(cap > LARGE_BLOCK)) {
        grow_large(b, room);
        return;
    }
    b->data = mem_realloc(b->data, cap);
    b->cap = cap;
}

void buf_fini(struct buf *b)
{
    mem_free(b->data);
    *b = (struct buf){0};
}

void buf_printf(struct buf *b, const char *fmt, ...)
{
    va_list ap;
    int n;

    va_start(ap, fmt);
    n = vsnprintf((char *)buf_reserve(b, 128), 128, fmt, ap);
    va_end(ap);
    CHECK(n >= 0);
    if (n >= 128) {
        buf_reserve(b, (size_t)n + 1);
        va_start(ap, fmt);
        vsnprintf((char *)b->data + b->len, (size_t)n + 1, fmt, ap);
        va_end(ap);
    }
    b->len += (size_t)n;
}

void buf_consume(struct buf *b, size_t n)
{
    CHECK(n <= b->len);
    if (n == 0)
        return;
    memmove(b->data, b->data + n, b->len - n);
    b->len -= n;
}
