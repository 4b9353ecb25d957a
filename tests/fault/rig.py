"""Clusters whose nodes have addresses of their own, so that they can be disconnected.

    with fault_cluster(3, config={"kv.ack": "quorum"}) as cluster:
        cluster.start().wait_formed()
        cluster.net.cut(1, 2)

The nodes run in network namespaces (netns.py) when this machine can have them, else on loopback addresses, where nothing can be cut. Every node runs from the same
gomsg.yaml, as the manual promises; only node.name and node.data_dir, and on loopback the addresses, are its own.
"""
import netns
from local_cluster import Cluster
from runner import Skip


def need(what, why):
    """Skips the test unless `why`, the reason that this machine lacks a feature, is None."""
    if why is not None:
        raise Skip("%s: %s" % (what, why))


def network(count, loopback=None):
    """`loopback`: True, False for namespaces or a skip, None for namespaces where this machine has them."""
    why = None if loopback else netns.probe()
    if loopback is False:
        need("network namespaces", why)
    return netns.Loopback(count, why) if loopback or why else netns.Network(count)


def fault_cluster(count=3, config=None, loopback=None, spare=0, **options):
    """A Cluster that is not started yet, with addresses for `spare` further nodes."""
    return Cluster(count, start=False, net=network(count + spare, loopback), config=config, **options)
