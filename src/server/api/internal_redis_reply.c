#include "server/api/internal_redis_reply.h"

bool internal_redis_receive(struct internal_client *c, redisReader *reader, redisReply **reply)
{
    freeReplyObject(*reply);
    *reply = NULL;
    while (redisReaderGetReply(reader, (void **)reply) == REDIS_OK && *reply == NULL) {
        size_t fed = c->in.len;

        if (!internal_client_receive(c))
            return false;
        redisReaderFeed(reader, (const char *)c->in.data + fed, c->in.len - fed);
    }
    return *reply != NULL || api_fail(c->request, 503, "service_unavailable", "%s", reader->errstr);
}

bool internal_redis_check(struct api_request *r, const redisReply *reply, const char *subject)
{
    static const char *const temporary[] = {"MOVED",   "ASK",  "TRYAGAIN",   "CLUSTERDOWN", "READONLY",
                                            "LOADING", "BUSY", "MASTERDOWN", "NOREPLICAS"};
    struct slice code;

    if (reply->type != REDIS_REPLY_ERROR)
        return true;
    code = slice_of(reply->str, strcspn(reply->str, " "));
    if (slice_ieq(code, "NOPERM") || slice_ieq(code, "NOAUTH"))
        return api_refuse(r, reply->str);
    for (size_t i = 0; i < ARRAY_LEN(temporary); i++)
        if (slice_ieq(code, temporary[i]))
            return api_fail(r, 503, "service_unavailable", "The %s is not available now: %s", subject,
                            reply->str);
    return api_bad(r, "%s", reply->str);
}
