"""What released builds left on disk opens whole: a node alone and three, stopped in order and killed.

Their backups restore whole, too.
"""

import contextlib
import site
import tarfile
import tempfile
import uuid
from pathlib import Path

HERE = Path(__file__).resolve().parent
site.addsitedir(str(Path(__file__).resolve().parents[1] / "lib"))
import sample_data_level_13
import sample_data_level_14
from admin_tools import admin
from archives import unpack
from backup_load import drain
from backups import ctl
from buckets import NAME, moto
from corruption import set_boot_id
from local_cluster import Cluster, healthy
from node import PATIENCE, Node, eventually
from node_stats_readers import MIB, info, snapshot_sizes
from noisy_neighbour import engine_metric
from redis_failover_client import UNKNOWN
from redis_failover_client import Client as KeyClient
from redis_mode import await_mode
from runner import run_tests, test
from sample_data import KEYS, RECORDS, check
from wire import Amqp

RELEASES = sorted(d for d in HERE.iterdir() if d.is_dir() and any(d.glob("*.tar.xz")))
FROM_LEVEL_13 = [r for r in RELEASES if r.name not in ("b3d4023", "level-6", "88918cd1")]
FROM_LEVEL_14 = [r for r in FROM_LEVEL_13 if r.name != "01db7d6a"]
WITH_BACKUPS = [r for r in RELEASES if r.name not in ("b3d4023", "level-6")]
SIZES = {"one": 1, "three": 3}


@contextlib.contextmanager
def extracted(release, name):
    with tempfile.TemporaryDirectory() as folder, tarfile.open(release / f"{name}.tar.xz") as archive:
        archive.extractall(folder)
        yield Path(folder)


def check_all(release, nodes, written_by):
    """Consumes the messages."""
    check(nodes)
    if release in FROM_LEVEL_13:
        sample_data_level_13.check(nodes)
    if release in FROM_LEVEL_14:
        sample_data_level_14.check(nodes, written_by)


@test("faults", cases={f"{r.name}_{name}": (r, name) for r in RELEASES for name in ("one-stopped", "one-killed")})
def opens_alone(release, name):
    with Node("--cluster.total_partitions=8") as node:
        unpack(release, name, [node])
        check_all(release, [node.start()], 1)
        assert "stopped=power-lost" not in node.log()
        node.kill()
        Node.start(node)  # what it was turned into opens, too


@test(cases={f"{r.name}_after_a_power_loss": (r,) for r in RELEASES})
def opens_after_a_power_loss(release):
    """The keys that follow the snapshot were not fsynced, so they may be lost."""
    with Node("--cluster.total_partitions=8") as node:
        unpack(release, "one-killed", [node])
        set_boot_id(node, uuid.uuid4().bytes)
        check([node.start()])
        assert "stopped=power-lost" in node.log()
        if release in FROM_LEVEL_13:
            sample_data_level_13.check_keys([node], "{snapshot}")
            sample_data_level_13.check_queues([node])
        if release in FROM_LEVEL_14:
            sample_data_level_14.check_definitions([node])


@test("faults", cases={f"{r.name}_{name}": (r, name) for r in RELEASES for name in ("three-stopped", "three-killed")})
def opens_in_three(release, name):
    with Cluster(3, "--kv.ack=quorum", start=False) as c:
        unpack(release, name, c.members)
        c.form()
        healthy(c)
        check_all(release, c.members, 3)
        if release in FROM_LEVEL_14:
            sample_data_level_14.check_moved_replicas(c)


@test("faults", cases={f"{r.name}_{name}": (r, name) for r in FROM_LEVEL_13 for name in sample_data_level_13.VARIANTS})
def opens_with_other_key_storage(release, name):
    with Cluster(3, "--kv.ack=quorum", start=False) as c:
        unpack(release, name, c.members)
        c.form()
        healthy(c)
        sample_data_level_13.VARIANTS[name][1](c.members)
        if name == "three-primary" and release in FROM_LEVEL_14:
            sample_data_level_14.check_primary(c.members)


@test(cases={f"{r.name}_{size}-backup": (r, size) for r in WITH_BACKUPS for size in SIZES})
def a_backup_restores(release, size):
    with extracted(release, f"{size}-backup") as folder, Node("--cluster.total_partitions=8") as node:
        ctl("backup", "verify", folder / "backup")
        ctl("restore", folder / "backup", node.data)
        node.start()
        if release in FROM_LEVEL_13:
            admin(node, "shovel", "enable", "mover")
        check_all(release, [node], SIZES[size])


@test("slow", cases={f"{r.name}_{size}-selective": (r, size) for r in WITH_BACKUPS for size in SIZES})
def objects_of_a_backup_restore_into_a_running_node(release, size):
    with extracted(release, f"{size}-backup") as folder, Node("--cluster.total_partitions=4").start() as node:
        at, backup = ("-d", node.data), folder / "backup"
        ctl(*at, "exchange", "create", "orders", "--type", "topic")
        assert ctl(*at, "topic", "restore", backup, "events")["records"] == 3 * RECORDS - 15
        assert ctl(*at, "queue", "restore", backup, "work")["bindings"] == 1
        assert drain(Amqp(node.ports["amqp"]), "work") == [b"order %d" % i for i in range(20, 60)]
        assert ctl(*at, "keys", "restore", backup, "string:*")["keys"] == KEYS
        ctl(*at, "keys", "restore", backup, "list")
        assert node.resp().call("LRANGE", "list", 0, -1) == [b"%d" % i for i in range(3, 400)]


@test(
    "slow",
    "faults",
    "downloads",
    cases={
        f"{r.name}_{size}-tiered{'_restored' * restored}": (r, size, restored)
        for r in FROM_LEVEL_14
        for size in SIZES
        for restored in (False, True)
    },
)
def reads_its_bucket(release, size, restored):
    name, option = f"{size}-tiered", f"--s3.bucket={NAME}"
    with extracted(release, name) as folder, moto() as bucket, contextlib.ExitStack() as stack:
        for path in filter(Path.is_file, (folder / "bucket").rglob("*")):
            bucket.put(str(path.relative_to(folder / "bucket")), path.read_bytes())
        if restored or size == "one":
            nodes = [stack.enter_context(Node("--cluster.total_partitions=8", option))]
            ctl("restore", folder / "backup", nodes[0].data) if restored else unpack(release, name, nodes)
            nodes[0].start()
        else:
            c = stack.enter_context(Cluster(3, "--kv.ack=quorum", option, start=False))
            unpack(release, name, nodes := c.members)
            c.form()
            healthy(c)
        check(nodes)
        sample_data_level_14.check_tiered(nodes)


@test("slow", "faults")
def shovels_from_before_the_upgrade_wait_to_be_enabled():
    with Cluster(3, start=False) as c:
        unpack(HERE / "88918cd1", "three-shovels", c.members)
        c.form()
        healthy(c)
        c.learn()
        node = c.members[0]
        client = Amqp(node.ports["amqp"])
        client.declare("from")
        client.publish("from", b"m")
        eventually(lambda: client.declare("from") == ("from", 1, 0))
        for noun in "federation", "shovel":
            assert f"gomsgctl {noun} enable" in str(admin(node, "doctor")) and client.declare("from")[1] == 1
            admin(node, noun, "enable", "old")
            eventually(lambda noun=noun: admin(node, noun, "list")[0]["state"] == "running", 60)
        eventually(lambda: client.declare("to")[1] == 1, 60)


@test("faults")
def an_upgraded_cluster_has_no_reserve_and_counts_replicas_in_maxmemory():
    with Cluster(3, "--node.memory_limit=65GiB", start=False) as c:
        unpack(HERE / "88918cd1", "three-stopped", c.members)
        c.form()
        healthy(c)
        node = c.members[0]
        eventually(
            lambda: (
                info(node, "used_memory_overhead")
                == info(node, "used_memory_startup") + info(node, "used_memory_replicas")
                > info(node, "used_memory_startup")
            )
        )
        assert engine_metric(node, "budget_bytes", "keys", "memory") >> 30 == 63


@test("slow", "faults")
def an_upgraded_cluster_keeps_the_fixed_snapshot_sizes():
    """New keys never trigger a proportional snapshot, and it would keep no log for replicas that are in sync."""

    def largest(member):
        return max(member.gomsg("partitions"), key=lambda p: p["log_bytes"])

    with Cluster(3, f"--cluster.failure_timeout={3 * PATIENCE:.0f}s", start=False) as c:
        unpack(HERE / "88918cd1", "three-stopped", c.members)
        c.form()
        healthy(c)
        client = KeyClient(c)
        for i in range(66):
            key = f"{{a}}{i}"
            while client.call(key, "SET", key, b"v" * MIB) is UNKNOWN:
                pass
        client.close()
        for member in c.members:
            eventually(lambda m=member: max(snapshot_sizes(m), default=0) > 32 * MIB, 60)
            assert largest(member)["log_bytes"] > 64 * MIB


@test("slow", "faults", cases={f"{r.name}_to_primary_mode": (r,) for r in RELEASES})
def moves_to_primary_mode(release):
    with Node("--cluster.total_partitions=8", "--resp.mode=primary") as node:
        unpack(release, "one-killed", [node])
        await_mode([node.start()], "primary")
        check([node])


assert RELEASES
run_tests()
