/* A made-up network between the processes of a run (sched.h): TCP connections that deliver late, in
 * pieces, or not at all.
 *
 *   net.c         hosts, connections, what is on its way, cuts
 *   net_calls.c   the wrapped calls: sockets, epoll, poll, eventfd, signalfd, timerfd
 *
 * A host is a machine with one address, 10.0.0.<host>; 127.0.0.1 is the own one. What is sent stands
 * in the receiver's queue with the time at which it arrives. A cut loses nothing of an open
 * connection: TCP sends again, so all of it waits until the cut ends, or until the sender's
 * TCP_USER_TIMEOUT ends the connection. */
#ifndef GM_TESTS_SIM_OS_NET_H
#define GM_TESTS_SIM_OS_NET_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum { NET_HOSTS_MAX = 16 };

/* What a run needs of sched_options.shared_bytes. */
size_t net_shared_bytes(void);
/* After sched_begin. */
void net_begin(void);
/* The process runs on that host; before it runs. */
void net_place(int process, unsigned host);
/* What `from` sends to `to` does not arrive; the other direction is a call of its own. */
void net_cut(unsigned from, unsigned to, bool cut);
/* The same, and a firewall answers for `to`, as if nobody listened there (iptables' REJECT with a
 * reset). Ends with net_cut(from, to, false). */
void net_refuse(unsigned from, unsigned to);
/* Power: connections of a host that went down end without a word; before its processes are killed. */
void net_power(unsigned host, bool on);
/* Each packet takes between these; one in a hundred ten times as long. */
void net_delay(uint64_t least_ns, uint64_t most_ns);
/* A signal for signalfd(2). False if the process has no such descriptor. */
bool net_signal(int process, int signal);

#endif
