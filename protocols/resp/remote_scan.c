/* request   u8 leader tag | be64 cursor | be32 database | be32 count
 * page      u8 leader tag | (u8 type | lslice key)... | u8 KV_NONE | be64 cursor */
#include "protocols/resp/remote_scan.h"

#include "base/err.h"
#include "base/mem.h"
#include "partition/slot_split.h"
#include "protocols/resp/leader_query.h"

enum { PAGE_KEYS_MAX = 256, TAG_MAX = 255 };

/* Of a parked SCAN. */
struct remote_page {
    uint32_t partition;
    bool awaits_commit; /* of `end` in `epoch`, before the keys may be shown */
    int32_t epoch;
    int64_t end;
    struct buf bytes;
};

/* ---- the leader ---- */

struct page_writer {
    const struct partition *p; /* borrowed, like `out` */
    struct buf *out;
};

static void put_key(struct slice key, enum kv_type type, void *arg)
{
    const struct page_writer *w = arg;

    if (partition_key_is_foreign(w->p, key))
        return;
    buf_put_u8(w->out, (uint8_t)type);
    buf_put_lslice(w->out, key);
}

int remote_scan_serve(struct partition *p, struct reader *request, struct buf *page)
{
    uint8_t their_tag = reader_u8(request), tag = (uint8_t)(1 + (uint32_t)partition_epoch(p) % TAG_MAX);
    uint64_t cursor = reader_be64(request);
    uint32_t db = reader_be32(request), count = reader_be32(request);
    struct partition_guard g;
    int err = request->bad || db >= KV_DATABASES ? ERR_MALFORMED : partition_enter(p, db, NULL, &g);

    if (err != 0)
        return err;
    buf_put_u8(page, tag);
    cursor = kv_scan(&g.kv, their_tag == tag ? cursor : 0, MIN_OF(count, (uint32_t)PAGE_KEYS_MAX), put_key,
                     &(struct page_writer){p, page});
    buf_put_u8(page, KV_NONE);
    buf_put_be64(page, cursor);
    return partition_leave(&g);
}

/* ---- the client's node ---- */

static int fetch_page(struct exec *x, struct remote_page *page, uint32_t count,
                      const struct remote_cursor *at)
{
    struct leader_answer answer;
    struct buf request = {0};
    int err;

    buf_put_u8(&request, at->leader_tag);
    buf_put_be64(&request, at->inner);
    buf_put_be32(&request, x->s->db);
    buf_put_be32(&request, count);
    err = leader_query(x, page->partition, buf_slice(&request), &answer);
    buf_fini(&request);
    if (err != 0)
        return err;
    buf_clear(&page->bytes);
    buf_put_slice(&page->bytes, answer.page);
    page->epoch = answer.epoch;
    page->end = answer.end;
    page->awaits_commit = answer.high_watermark < answer.end;
    return 0;
}

/* As on the leader, the reply shows no write that a failover could undo. */
static int await_commit(struct exec *x, struct remote_page *page)
{
    struct leader_answer answer;
    int err = leader_query(x, page->partition, SLICE_NONE, &answer);

    if (err == 0 && answer.epoch == page->epoch && answer.high_watermark < page->end)
        return ERR_AGAIN;
    page->awaits_commit = err == ERR_PARKED;
    return err == 0 && answer.epoch != page->epoch ? ERR_NOT_LEADER : err;
}

static int read_page(const struct remote_page *page, struct remote_cursor *at, remote_key_fn *fn, void *arg)
{
    struct reader r = reader_of(buf_slice(&page->bytes));

    at->leader_tag = reader_u8(&r);
    for (uint8_t type; (type = reader_u8(&r)) != KV_NONE;)
        fn(reader_lslice(&r), (enum kv_type)type, arg);
    at->inner = reader_be64(&r);
    return r.bad ? ERR_MALFORMED : 0;
}

int remote_scan_page(struct exec *x, uint32_t partition, uint32_t count, struct remote_cursor *at,
                     remote_key_fn *fn, void *arg)
{
    struct remote_page *page = x->s->remote_page;
    int err = 0;

    if (page == NULL)
        page = x->s->remote_page = mem_zalloc(sizeof(*page));
    page->awaits_commit &= page->partition == partition;
    page->partition = partition;
    if (!page->awaits_commit)
        err = fetch_page(x, page, count, at);
    if (err == 0 && page->awaits_commit)
        err = await_commit(x, page);
    return err != 0 ? err : read_page(page, at, fn, arg);
}

void remote_scan_end(struct session *s)
{
    if (s->remote_page == NULL)
        return;
    leader_query_forget(s);
    buf_fini(&s->remote_page->bytes);
    mem_free(s->remote_page);
    s->remote_page = NULL;
}
