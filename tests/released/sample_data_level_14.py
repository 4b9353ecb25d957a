"""The stored state of feature level 14. Directories from that level on hold it besides the earlier sample data."""

import json
import site
from pathlib import Path
from typing import Any

site.addsitedir(str(Path(__file__).resolve().parents[1] / "lib"))
import search_documents
from backup_load import brokers
from kafka_records import EARLIEST, EARLIEST_LOCAL
from kafka_txn import Producer
from node import eventually
from sample_data import redis
from sample_data_level_13 import primary_of
from search_documents import document, found, pairs, vector
from tiered_topics import NOTHING_LOCAL, Topic
from topic_admin import Admin
from wire import Resp

LIBRARY = "#!lua name={0}\nredis.register_function('{0}', function(keys, args) return args[1] .. '!' end)"
JSON_SCHEMA = (
    "ON JSON PREFIX 1 j: SCHEMA $.n AS n NUMERIC SORTABLE $.tags[*] AS tag TAG $.text AS text TEXT "
    "$.v AS v VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2"
)
DOCUMENTS = 24
DELETED = 5
MOVED_REPLICAS = [[3, 1]]
MOVED_RECORDS = ["before the move", "after the move"]
TRIMMED = 2  # within the first batch, which a fetch returns whole
TIERED_RECORDS = [f"remote {i}" for i in range(9)]


class Routed:
    """Sends each command to the node that serves it."""

    def __init__(self, nodes: list[Any]) -> None:
        self.nodes = nodes

    def call(self, *command: Any) -> Any:
        return redis(self.nodes, *command)


def fill_documents(r: Routed, numbers: range) -> None:
    for n in numbers:
        value = {"n": n, "tags": ["all", f"t{n % 3}"], "text": "running dogs" if n % 2 else "cats", "v": [n, 0]}
        r.call("JSON.SET", f"j:{n}", "$", json.dumps(value))
        r.call(*document(n))


def check_search(r: Routed) -> None:
    """The indexes are rebuilt in the background."""
    numbers = [n for n in range(DOCUMENTS) if n != DELETED]
    for index in "i", "json":
        eventually(lambda index=index: pairs(r.call("FT.INFO", index))[b"num_docs"] == len(numbers), 60)
    search_documents.assert_has(r, numbers)
    assert found(r, "dog @tag:{t0} @n:[(3 +inf]", index="alias") == [9, 15, 21]
    assert found(r, "*=>[KNN 2 @v $v]", "PARAMS", 2, "v", vector(DELETED), index="alias") == [4, 6]
    assert found(r, "@tag:{all}", index="json") == numbers


def check_definitions(nodes: list[Any]) -> None:
    """These are in the topology, so no power loss affects them."""
    assert sorted(redis(nodes, "FT._LIST")) == [b"i", b"json"]
    assert [pairs(library)[b"library_name"] for library in redis(nodes, "FUNCTION", "LIST")] == [b"kept"]
    assert redis(nodes, "FCALL", "kept", 0, "called") == b"called!"


def fill(nodes: list[Any]) -> None:
    """Call before sample_data_level_13.fill, which takes a snapshot."""
    r = Routed(nodes)
    search_documents.create(r)
    search_documents.create(r, "dropped")
    r.call("FT.DROPINDEX", "dropped")
    r.call("FT.CREATE", "json", *JSON_SCHEMA.split())
    r.call("FT.ALIASADD", "alias", "json")
    fill_documents(r, range(DOCUMENTS // 2))
    for name in "kept", "deleted":
        r.call("FUNCTION", "LOAD", LIBRARY.format(name))
    r.call("FUNCTION", "DELETE", "deleted")
    if len(nodes) == 1:
        swap_databases(nodes[0].resp(), 3, 4)


def fill_log(nodes: list[Any]) -> None:
    """Call after the snapshot."""
    r = Routed(nodes)
    fill_documents(r, range(DOCUMENTS // 2, DOCUMENTS))
    for prefix in "d", "j":
        r.call("DEL", f"{prefix}:{DELETED}")
    if len(nodes) == 1:
        swap_databases(nodes[0].resp(), 5, 6)


def check(nodes: list[Any], written_by: int) -> None:
    """`written_by` is the number of nodes that wrote the data. A cluster in cluster mode has no SWAPDB."""
    check_definitions(nodes)
    check_search(Routed(nodes))
    if written_by == 1:
        check_swapped(nodes[0].resp(), 3, 4)
        check_swapped(nodes[0].resp(), 5, 6)
    else:
        assert Topic(brokers(nodes), "reassigned").read() == MOVED_RECORDS


# ---- SWAPDB ----


def swap_databases(c: Resp, a: int, b: int) -> None:
    """Writes before and after the swap."""
    commands = [("SELECT", a), ("SET", "before", a), ("SWAPDB", a, b), ("SET", "after", a)]
    assert c.pipeline(commands) == [b"OK"] * len(commands)


def check_swapped(c: Resp, a: int, b: int) -> None:
    for db, values in (a, [None, b"%d" % a]), (b, [b"%d" % a, None]):
        assert c.pipeline([("SELECT", db), ("MGET", "before", "after")]) == [b"OK", values]


def fill_primary(nodes: list[Any]) -> None:
    swap_databases(primary_of(nodes), 3, 100)


def check_primary(nodes: list[Any]) -> None:
    check_swapped(primary_of(nodes), 3, 100)


# ---- a topic partition whose log is in the directory of its former partition ----


def move_topic(cluster: Any) -> None:
    a = Admin(cluster)
    assert a.create("reassigned", 1) == 0
    topic = Topic(brokers(cluster.members), "reassigned")
    topic.produce(MOVED_RECORDS[0])
    assert a.reassign({"reassigned": MOVED_REPLICAS}) == {0}
    a.await_plan({"reassigned": MOVED_REPLICAS})
    topic.produce(MOVED_RECORDS[1])


def check_moved_replicas(cluster: Any) -> None:
    assert Admin(cluster).replicas("reassigned") == MOVED_REPLICAS


# ---- a tiered topic; the nodes need a bucket ----


def fill_tiered(nodes: list[Any]) -> None:
    """Several objects, with an aborted transaction and a trimmed start. No record stays on disk."""
    topic = Topic(brokers(nodes), "tiered").create(NOTHING_LOCAL | {"retention.ms": "-1"})
    topic.offload(*TIERED_RECORDS[:3])
    topic.offload(*TIERED_RECORDS[3:6])
    producer = Producer(topic.brokers, "tiering")
    assert producer.init() == producer.send("tiered", 0, "aborted") == producer.end(False) == 0
    topic.offload(*TIERED_RECORDS[6:])
    topic.delete_before(TRIMMED)


def check_tiered(nodes: list[Any]) -> None:
    """The old objects are read, and a new one follows them."""
    topic = Topic(brokers(nodes), "tiered")
    assert topic.offset(EARLIEST) == TRIMMED and topic.offset(EARLIEST_LOCAL) > len(TIERED_RECORDS)
    assert topic.read(TRIMMED) == TIERED_RECORDS
    topic.offload("new")
    assert topic.read(TRIMMED) == [*TIERED_RECORDS, "new"]
