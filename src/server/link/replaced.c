/* A source that learns of its standby's promotion is *replaced*: a rejoin would discard its further writes, so it
 * takes the role demoted, which refuses them. Unlike in a switchover, it has writes that the other cluster lacks,
 * and so becomes a standby only by an administrator's rejoin.
 *
 * It accepts writes again if the promotion becomes a drill, or on an administrator's command, such as link delete. */
#include "base/features.h"
#include "server/link/private.h"

enum { UPDATE_TRIES = 10 };

static bool can_store(struct server *s)
{
    bool can = topology_pin(s->topology)->level >= REPLACED_SOURCE_LEVEL;

    topology_unpin(s->topology);
    return can;
}

/* A promotion in progress can end either way. */
static bool leaves_production_here(const struct peer_status *peer)
{
    return peer->is_linked &&
           (peer->link.drill || peer->link.role == LINK_RESETTING || peer->link.role == LINK_STANDBY);
}

/* A peer that now follows another source may have been promoted first, and handed production over to it. */
static bool was_promoted(const struct cluster_link *link, const struct peer_status *peer)
{
    return !leaves_production_here(peer) &&
           peer->link.generation > MAX_OF(link->generation, link->tolerated_generation);
}

/* Returns whether it has changed `link`. */
static bool follow(struct cluster_link *link, const struct peer_status *peer)
{
    if (link->role == LINK_SOURCE && was_promoted(link, peer)) {
        link->role = LINK_DEMOTED;
        link->replaced_version = peer->link.version;
        link->tolerated_generation = peer->link.generation; /* takes effect after an override */
        CHECK(link_is_replaced(link));
        return true;
    }
    /* The version rejects a delayed answer from before the promotion. */
    if (!leaves_production_here(peer) || peer->link.version <= link->replaced_version ||
        (link->replaced_version == 0 && link->tolerated_generation == 0))
        return false;
    link->role = LINK_SOURCE;
    link->replaced_version = link->tolerated_generation = 0;
    return true;
}

int link_follow_promotion(struct server *s, struct cluster_link *link, const struct peer_status *peer)
{
    struct buf why = {0};
    int err = ERR_MISMATCH;

    for (unsigned i = 0; i < UPDATE_TRIES && err == ERR_MISMATCH && link_has_source_data(link); i++) {
        if (!can_store(s) || !follow(link, peer))
            return 0;
        err = link_update(s, link, SLICE_NONE, &why);
        buf_fini(&why);
        link_read(s, link); /* another node may have done the same */
    }
    if (err == 0 && link_is_replaced(link))
        diag_warn("the other cluster was promoted or follows another source; this cluster refuses writes",
                  "link=%s hint=\"gomsgctl why link\"", link->name);
    return err;
}

static void accept_writes(struct cluster_link *link, const void *arg)
{
    (void)arg;
    link->role = LINK_SOURCE;
    link->replaced_version = 0;
}

int link_override_promotion(struct server *s, struct buf *why)
{
    struct cluster_link link;

    link_read(s, &link);
    return link_is_replaced(&link) ? link_edit(s, LINK_DEMOTED, accept_writes, NULL, why) : 0;
}

void link_tolerate_generation(struct server *s, struct cluster_link *link, uint32_t generation)
{
    link->tolerated_generation = generation > link->generation && can_store(s) ? generation : 0;
}
