#include "cluster/replicate/queue_checkpoint.h"

#include "base/mem.h"
#include "cluster/replicate/private.h"

struct request {
    struct mail mail;
    struct repl_shard *shard; /* borrowed */
    struct log_key key;
};

static void start_checkpoint(struct worker *w, struct mail *m)
{
    struct request *r = CONTAINER_OF(m, struct request, mail);
    struct rlog *l = r->shard->stopping ? NULL : rlog_find(r->shard, &r->key);

    (void)w;
    if (l != NULL && l->log != NULL && !l->busy && rpart_follows(l->part))
        work_follow(l, true);
    mem_free(r);
}

void replication_checkpoint_queue(struct replication *all, uint32_t partition, uint64_t queue_id)
{
    struct request *r = mem_alloc(sizeof(*r));

    *r = (struct request){.mail.deliver = start_checkpoint,
                          .shard = rpart_owner(all, partition),
                          .key = {.partition = partition, .kind = LOG_QUEUE, .id = queue_id}};
    worker_post(r->shard->w, &r->mail);
}
