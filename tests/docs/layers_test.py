"""Includes follow the layers of ARCHITECTURE.md; calls in protocols/amqp follow session.h."""

import re
import site
import subprocess
import sys
from pathlib import Path

sys.dont_write_bytecode = True
TOP = Path(__file__).resolve().parents[2]
site.addsitedir(str(Path(__file__).resolve().parents[1] / "lib"))
from runner import run_tests, test

HEADER = TOP / "protocols" / "amqp" / "session.h"
ROW = re.compile(r"^ \*     [a-z]+   +([a-z_ ]+?)(?: \*/)?$", re.MULTILINE)
INCLUDE = re.compile(r'^\s*#\s*include "(.+?)"', re.MULTILINE)

# Lowest first. A layer may include the layers named here, and whatever those may include.
LAYERS = {
    "src/base": "",
    "src/config": "base",
    "src/metrics": "base",
    "src/sasl": "base",
    "src/s3": "config sasl",
    "src/io": "base",
    "src/log": "io",
    "src/rdb": "base",
    "src/kv": "log rdb",
    "src/search": "kv",
    "src/stream": "kv",
    "src/queue": "log",
    "src/partition": "stream queue",
    "cluster/bus": "io metrics",
    "cluster/wan": "bus",
    "cluster/raft": "base",
    "cluster/topology": "bus raft partition",
    "cluster/rpc": "topology",
    "cluster/search": "config rpc src/search",
    "cluster/replicate": "rpc wan",
    "cluster/member": "replicate",
    "cluster/bucket": "topology s3",
    "cluster/backup": "bucket",
    "cluster/login": "topology sasl",
    "protocols/resp": "config rdb replicate login cluster/search",
    "protocols/kafka": "config rpc login",
    "protocols/amqp": "rpc login",
    "protocols/http": "io",
    "src/server": "member backup resp kafka amqp http s3",
    "src/ctl": "rdb backup kafka amqp s3",
    "src": "server",
}
ENGINES = ("src/kv", "src/search", "src/stream", "src/queue")

# Each subfolder, with the headers and tables that other folders may include.
PUBLIC = {
    "src/search/vector": "vector_index",
    "cluster/topology/acl": "access audit passwords principal queue_sources topics_exposing_keys rule user_scope",
    "cluster/topology/events": "events",
    "cluster/topology/policy": "parameter policy policy_keys",
    "protocols/resp/acl": "acl acl_rules",
    "protocols/resp/admin": (
        "bgsave cmd_gomsg config_commit config_parameters latency maxmemory monitor pause metrics_counters "
        "topology_events write_blockers"
    ),
    "protocols/resp/forward": "forward",
    "protocols/resp/modules": "modules",
    "protocols/resp/primary": "primary replica_event_classes sentinel shared_parameters",
    "protocols/resp/replication": "migrate propagate rdb_serialize replica_feed role write_throttle",
    "protocols/resp/scripting": "busy_script debugger functions lua_sandbox nested_loop script",
    "protocols/resp/search": "search",
    "protocols/resp/streams": "topic_key topic_key_hooks",
    "protocols/kafka/admin": "dynamic_broker_configs group_configs topic_placement",
    "protocols/kafka/coordinator": "group_offsets_report internode_rpc_transport offsets_topic share txn",
    "protocols/kafka/messages": "",
    "protocols/amqp/backpressure": "alarm block_publisher body_memory",
    "protocols/amqp/client": "link",
    "protocols/amqp/deadletter": "death_headers header_trim letters",
    "protocols/amqp/exchanges": "event_exchange jms_selector plugins recent_history trace",
    "protocols/amqp/stats": "client_list events exchange_counters publish_counters rates sample_history",
    "protocols/amqp/streams": "stream stream_leader_call stream_message_convert",
    "src/ctl/bench": "bench",
    "src/ctl/client": "admin_client amqp http kafka kafka_cluster kafka_reader redis_cluster socket",
    "src/ctl/container": "container",
    "src/ctl/convert": "convert kafka rabbitmq redis text_file",
    "src/ctl/migrate": "migrate_common",
    "src/ctl/migrate/kafka": "kafka_migrate",
    "src/ctl/migrate/rabbitmq": "rabbitmq_migrate shovel",
    "src/ctl/migrate/redis": "key_writer live_migrate rdb_export rdb_import",
    "src/ctl/selective_restore": "selective_restore",
    "src/ctl/top": "top",
    # Lowest first.
    "src/server/common": "context json_table lost_partitions spool system_limits time_argument",
    "src/server/outbox": "outbox",
    "src/server/status": "kafka_groups node_history node_query status",
    "src/server/pops": "pops",
    "src/server/topic_to_keys": "sink",
    "src/server/cdc": "capture",
    "src/server/key_transfer": "key_transfer",
    "src/server/redis_mode": "layout",
    "src/server/split": "split",
    "src/server/topic_move": "topic_mover",
    "src/server/tiering": "tiering",
    "src/server/link": "link",
    "src/server/shovel": "shovel",
    "src/server/findings": "advice findings",
    "src/server/monitor": "monitor",
    "src/server/admin": "admin",
    "src/server/api": "api",
    "src/server/definitions": "definitions",
}
SERVER_ORDER = [name for name in PUBLIC if name.startswith("src/server/")] + ["src/server"]


def sources() -> list[Path]:
    paths = (path for root in ("src", "cluster", "protocols") for path in (TOP / root).rglob("*"))
    return sorted(path.relative_to(TOP) for path in paths if path.suffix in (".c", ".h", ".def"))


def includes() -> list[tuple[Path, Path]]:
    """(file, a file of another folder that it includes)"""
    files = set(sources())
    pairs = []
    for user in sorted(files):
        for name in INCLUDE.findall((TOP / user).read_text()):
            header = Path(name) if Path(name) in files else Path("src", name)
            assert header in files, f"{user}: {name} is not a path from the top or from src"
            if header.parent != user.parent:
                pairs.append((user, header))
    return pairs


def layer_of(path: Path) -> str:
    return "/".join(path.parent.parts[:2])


@test
def every_folder_is_listed() -> None:
    difference = {str(path.parent) for path in sources()} ^ {*LAYERS, *PUBLIC}
    assert not difference, f"not listed, or without source files: {sorted(difference)}"


@test
def the_architecture_page_lists_the_layers_in_order() -> None:
    section = (TOP / "ARCHITECTURE.md").read_text().split("## Layers")[1].split("\n## ")[0]
    heads = " ".join(re.findall(r"^ *\* (`.+?`):", section, re.MULTILINE))
    listed = re.findall(r"`(.+?)`", heads)
    assert [name for name in listed if name not in PUBLIC] + ["src"] == list(LAYERS), listed
    assert [name for name in listed if name in PUBLIC] == SERVER_ORDER[:-1], listed


@test
def layers_include_only_lower_layers() -> None:
    allowed: dict[str, set[str]] = {}
    for layer, lower in LAYERS.items():
        allowed[layer] = allowed[Path(layer).name] = {layer}.union(*(allowed[name] for name in lower.split()))
    for user, header in includes():
        layer, other = layer_of(user), layer_of(header)
        assert other in allowed[layer], f"{user} includes {header}"
        assert layer not in ENGINES or other != "src/io", f"the engine {user} includes {header}"


@test
def server_folders_have_no_cycle() -> None:
    for user, header in includes():
        if layer_of(user) == layer_of(header) == "src/server":
            lower = SERVER_ORDER[: SERVER_ORDER.index(str(user.parent))]
            assert str(header.parent) in lower, f"{user} includes {header}"


@test
def only_public_headers_are_included_from_outside() -> None:
    for user, header in includes():
        if str(header.parent) not in LAYERS:
            assert header.stem in PUBLIC[str(header.parent)].split(), f"{user} includes {header}"


def archive() -> Path:
    """The library of the build in this folder, else of build/."""
    here = Path("libamqp.a")
    return here if here.exists() else TOP / "build" / "libamqp.a"


def calls(library: Path) -> list[tuple[str, str, str]]:
    """(file, symbol, the other file of the library that defines it)"""
    defined: dict[str, str] = {}
    wanted: list[tuple[str, str]] = []
    for line in subprocess.check_output(["nm", "-A", library], text=True).splitlines():
        name, kind, symbol = line.rsplit(maxsplit=2)
        member = name.split(".o:")[0].rsplit("-", 1)[1]
        if kind == "U":
            wanted.append((member, symbol))
        elif kind.isupper():
            defined[symbol] = member
    return [(user, symbol, defined[symbol]) for user, symbol in wanted if symbol in defined]


@test
def each_file_calls_those_before_it() -> None:
    order = " ".join(ROW.findall(HEADER.read_text())).split()
    files = {path.stem for path in HEADER.parent.rglob("*.c")}
    assert sorted(order) == sorted(files), sorted(files ^ set(order))
    for user, symbol, other in calls(archive()):
        assert order.index(other) < order.index(user), f"{user}.c calls {symbol} of {other}.c"


if __name__ == "__main__":
    run_tests()
