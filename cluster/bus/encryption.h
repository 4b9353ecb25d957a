/* How a connection between nodes is encrypted. A node dials with each method that it is configured for, in the
 * order of the enum, until a handshake succeeds.
 *
 * With a secret, plaintext is only for peers of a build that cannot encrypt. The hello states the build's level,
 * and the proof covers the hello, so nobody in between can make two newer nodes use plaintext. Any thread. */
#ifndef GM_CLUSTER_BUS_ENCRYPTION_H
#define GM_CLUSTER_BUS_ENCRYPTION_H

#include "cluster/bus/bus.h"
#include "cluster/bus/wire.h"
#include "io/listener.h"

enum bus_encryption {
    BUS_BY_CERTIFICATE,
    BUS_BY_SECRET,
    BUS_BY_FORMER_SECRET,
    BUS_PLAINTEXT,
    BUS_ENCRYPTIONS
};

void encryption_prepare_listener(struct bus *b, struct listener_options *o);
/* The first method from `from` on that this node may dial with, or BUS_ENCRYPTIONS. */
enum bus_encryption encryption_to_dial(struct bus *b, enum bus_encryption from);
struct tls *encryption_tls(const struct bus *b, enum bus_encryption method); /* NULL for plaintext */
bool encryption_is_required(struct bus *b, const struct hello *theirs);

#endif
