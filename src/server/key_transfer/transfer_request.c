/* Sends a request of a key transfer, and encodes and decodes its response. */
#include "server/key_transfer/key_transfer.h"
#include "server/status/node_query.h"

enum transfer_status transfer_explain(struct transfer_response *ret, enum transfer_status status,
                                      const char *reason)
{
    buf_clear(&ret->data);
    buf_put_str(&ret->data, reason);
    return status;
}

enum transfer_status transfer_status_of(int err, struct transfer_response *ret)
{
    bool lasts = err == ERR_NOSPACE || err == ERR_NOMEM || err == ERR_TOO_LARGE || err == ERR_CORRUPT;

    return err == 0 ? TRANSFER_DONE
                    : transfer_explain(ret, lasts ? TRANSFER_REFUSED : TRANSFER_RESTART, err_text(err));
}

const char *transfer_reason(struct transfer_response *response)
{
    *buf_reserve(&response->data, 1) = 0;
    return (const char *)response->data.data;
}

void transfer_respond(struct buf *out, const struct transfer_codes *codes, enum transfer_status status,
                      struct transfer_response *response)
{
    buf_put_u8(out, codes->of[status]);
    buf_put_be64(out, response->number);
    buf_put_lslice(out, buf_slice(&response->data));
    buf_fini(&response->data);
}

static enum transfer_status read_response(struct slice bytes, const struct transfer_codes *codes,
                                          struct transfer_response *ret)
{
    struct reader r = reader_of(bytes);
    const uint8_t *code = memchr(codes->of, reader_u8(&r), sizeof(codes->of));

    ret->number = reader_be64(&r);
    buf_clear(&ret->data);
    buf_put_slice(&ret->data, reader_lslice(&r));
    return r.bad || code == NULL ? TRANSFER_RESTART : (enum transfer_status)(code - codes->of);
}

enum transfer_status transfer_send(struct server *s, uint32_t node, struct buf *query,
                                   const struct transfer_codes *codes, struct transfer_response *ret)
{
    enum transfer_status status = transfer_explain(ret, TRANSFER_PENDING, "a node does not respond");
    struct api_reports reports;

    ret->number = 0;
    if (node == 0) {
        buf_fini(query);
        return transfer_explain(ret, TRANSFER_PENDING, "a partition has no leader");
    }
    api_query_node(s, node, query, &reports);
    for (unsigned i = 0; i < reports.count; i++)
        if (reports.of[i].answered && reports.of[i].node == node)
            status = read_response(buf_slice(&reports.of[i].bytes), codes, ret);
    api_reports_fini(&reports);
    return status;
}
