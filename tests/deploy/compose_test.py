"""Runs the output of `docker-compose config`, with real clients on the host and in the containers' network."""

import contextlib
import json
import os

import redis
from client_load import Endpoints, Load, check_clients
from container_network import ADDRESSES, WORK, Dns, PublishedPort, create_bridge, run
from container_runtime import ENTRYPOINT, Container, volume
from node import eventually
from runner import TOP, run_tests, test

PASSWORD = "the test's password"
ENVIRONMENT = {**os.environ, "GOMSG_PASSWORD": PASSWORD, "GOMSG_CLUSTER_SECRET": "the test's cluster secret"}


def mounts_of(project, service):
    for entry in service["volumes"]:
        source = volume(entry["source"]) if entry["type"] == "volume" else entry["source"]
        yield source, entry["target"], not entry.get("read_only")
    for name in (entry["source"] for entry in service["secrets"]):
        if not (WORK / name).exists():
            (WORK / name).write_text(ENVIRONMENT[project["secrets"][name]["environment"]])
        yield WORK / name, "/run/secrets/" + name, False


def stop(container):
    assert container.stop(60) == 0, container.name


def up(project, addresses, cleanup):
    records, health_checks = [], []
    for (name, service), address in zip(project["services"].items(), addresses):
        records += [(address, n) for n in [name, *(service["networks"]["default"] or {}).get("aliases", [])]]
        DNS.publish(records)
        mounts = list(mounts_of(project, service))
        container = Container([service["hostname"]], address, ENTRYPOINT, service["environment"], mounts)
        cleanup.callback(stop, container)
        health_checks.append((container, service["healthcheck"]["test"][1:]))
        for port in service["ports"]:
            target = address, port["target"]
            cleanup.callback(PublishedPort((port["host_ip"], int(port["published"])), lambda t=target: t).close)
    eventually(
        lambda: all(c.exec(*command).returncode == 0 for c, command in health_checks), 60, 0.5, retry=OSError
    )


@contextlib.contextmanager
def without_container_names():
    """The host cannot resolve them. Containers have their own resolv.conf."""
    run("mount", "--bind", "/dev/null", "/etc/resolv.conf")
    try:
        yield
    finally:
        run("umount", "/etc/resolv.conf")


@test(cases={"single_node": ("single-node.yaml",), "three_nodes": ("three-nodes.yaml",)})
def serves_host_and_containers(file):
    command = ["docker-compose", "--file", TOP / "conf/compose" / file, "config", "--format=json"]
    project = json.loads(run(*command, env=ENVIRONMENT))
    with contextlib.ExitStack() as containers:
        up(project, ADDRESSES, containers)
        with without_container_names():
            check_clients(Endpoints("127.0.0.1", PASSWORD))
        with contextlib.suppress(redis.AuthenticationError):
            raise AssertionError("no password is needed: %r" % redis.Redis("127.0.0.1").get("key"))
        with Load(Endpoints("gomsg", PASSWORD)):
            containers.close()
            up(project, ADDRESSES[1:], containers)  # each container gets the address of the next


if __name__ == "__main__":
    create_bridge()
    DNS = Dns("options ndots:0\n")
    run_tests()
