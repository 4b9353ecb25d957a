"""`gomsgctl import kafka` and `export kafka`, with a second gomsgd as the Kafka.

--long: more faults, and cuts where namespaces can be made. --real HOST:PORT: the tests of what is copied, in
both directions, against an Apache Kafka without topics (tests/bench/peers start kafka PORT).
"""

import contextlib
import random
import site
import sys
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
import rig
from access_clients import Client, i8
from admin_tools import admin
from kafka_migration import NOW, Between, Move, Record, Side, once
from kafka_records import nullable
from kafka_txn import Producer
from node import Node, eventually
from runner import LONG, run_tests, test
from sasl_clients import SaslKafka
from tls_nodes import Authority, secure_node
from wire import varint

REAL = sys.argv.pop(sys.argv.index("--real") + 1) if "--real" in sys.argv else None
WEEK, OF_TOPIC, BY_DEFAULT = "604800000", 1, 5
SMALL = ("--node.threads=1", "--cluster.total_partitions=2", "--log.cleaner_interval=20ms")


def address(node, listener="kafka"):
    return f"127.0.0.1:{node.ports[listener]}"


class Pair:
    """Records go from `source` to `target`, of which `node` is the one that gomsgctl takes for its own."""

    def __init__(self, node, peer, verb):
        host, port = peer.rsplit(":", 1)
        self.node, self.peer, self.verb, self.prefix = node, peer, verb, f"t{random.getrandbits(32):x}"
        sides = [Side([(host, int(port))]), Side([node.ports["kafka"]])]
        self.source, self.target = sides if verb == "import" else reversed(sides)

    def once(self, *words, code=0, back=False):
        verb = ("export" if self.verb == "import" else "import") if back else self.verb
        return once(self.node, verb, self.peer, "--topics", self.prefix + "*", *words, code=code)

    def move(self):
        return Move(self.node, self.verb, self.peer, "--topics", self.prefix + "*")


@contextlib.contextmanager
def nodes():
    with Node(*SMALL).start() as here, Node(*SMALL).start() as there:
        yield here, there


def in_both_directions(body):
    def test():
        with nodes() as (here, there):
            for verb in ("import", "export"):
                pair = Pair(here, REAL or address(there), verb)
                body(pair, pair.source, pair.target, pair.prefix)

    test.__name__ = body.__name__
    return test


def numbered(first, end, size=0):
    return [Record(b"k%d" % n, b"%d" % n + b"." * size) for n in range(first, end)]


@test
def a_retention_that_nobody_set_stays_a_default_if_the_target_has_the_same():
    with nodes() as (here, there):
        for topic, default, source in ("same", None, BY_DEFAULT), ("shorter", "1h", OF_TOPIC):
            Side([there.ports["kafka"]]).create(topic)
            if default:
                admin(here, "config", "set", "log.retention", default)
            once(here, "import", address(there), "--topics", topic)
            request = [(i8(2), topic, ["retention.ms"])], i8(0)
            ((*_, configs),) = Client(here).ask(32, 1, ["i", ["hsbs", ["ssbbb", ["ssb"]]]], *request)[1]
            assert (configs[0][1], configs[0][3]) == (WEEK, source), configs


@test
@in_both_directions
def records_and_settings_arrive_as_they_are(pair, source, target, topic):
    settings = {"retention.ms": "-1", "segment.ms": "123456789", "max.message.bytes": "3000"}
    headers = varint(2) + nullable(b"a") + nullable(None) + nullable(b"a") + nullable(b"\xff")
    odd = [Record(None, b"", 5), Record(b"", None, NOW + 9, headers), Record(b"\0", b"x", NOW - 9)]
    source.create(topic, 3, settings)
    source.put(topic, 0, odd)
    source.put(topic, 2, numbered(0, 300, 50), zipped=True)  # too long for one batch when it is unpacked
    source.put(topic, 2, [Record(b"long", b"z" * 100000)], zipped=True)
    source.create(topic + ".stamped", 1, {"message.timestamp.type": "LogAppendTime"})
    source.put(topic + ".stamped", 0, odd)
    source.create("other" + topic)
    source.commit("g" + topic, topic, 120, index=2)
    for total in (304, 305):
        rows, _ = pair.once()
        assert set(rows) == {topic, topic + ".stamped", "g" + topic}, rows
        assert (rows[topic]["source"], rows[topic]["target"], rows[topic]["offsets"]) == (total, total, "same")
        for name, index in ((topic, 0), (topic, 1), (topic, 2), (topic + ".stamped", 0)):
            assert target.read(name, index) == source.read(name, index), (name, index)
        eventually(lambda: target.settings(topic + ".stamped")["message.timestamp.type"] == "LogAppendTime")
        source.put(topic, 1, numbered(0, 1))
        source.put(topic + ".stamped", 0, odd)
    assert [r for _, r in target.read(topic)] == odd
    assert target.settings(topic).items() >= settings.items()
    assert target.offset("g" + topic, topic, 2) == (0, 120)


@test
@in_both_directions
def groups_go_on_where_they_were_among_gaps(pair, source, target, topic):
    source.create(topic)
    source.put(topic, 0, numbered(0, 10))
    source.cut(topic, 0, 8)
    source.call(None, (10, 2, "sb", (topic, 1), "ihsisi"), lambda a: a[1:])
    one, other = Producer(source, topic), Producer(source, topic + "b")
    assert one.init() == other.init() == 0
    for n, commit in enumerate((True, False, True, False)):
        assert one.send(topic, 0, f"{'good' if commit else 'bad'}{n}") == other.send(topic, 0, f"other{n}") == 0
        assert one.end(commit) == 0
    with Move(pair.node, pair.verb, pair.peer, "--topics", topic, "--once") as move:
        move.until(lambda: target.latest(topic, 0, False) == 3)  # all in front of the open transaction
        assert other.end(True) == 0
        move.end()
    wanted = [b"8", b"9", b"good0", b"other0", b"other1", b"good2", b"other2", b"other3"]
    assert target.values(topic) == wanted
    end = source.latest(topic, 0, False)
    for offset in range(7, end + 1):
        source.commit(f"{topic}-{offset}", topic, offset)
    target.commit(f"{topic}-7", topic, 2)  # it has gone on there
    rows, _ = pair.once()  # a run that knows the gaps only from the journal
    assert rows[topic]["offsets"] == "shifted" and rows[topic]["target"] == len(wanted)
    for offset in range(8, end + 1):
        left = [v for v in source.values(topic, 0, offset) if not v.startswith(b"bad")]
        assert target.values(topic, 0, target.offset(f"{topic}-{offset}", topic)[1]) == left, offset
    assert target.offset(f"{topic}-7", topic) == (0, 2)


@test
@in_both_directions
def it_follows_until_the_cut_over_and_there_is_a_way_back(pair, source, target, topic):
    source.create(topic)
    source.put(topic, 0, numbered(0, 5))
    source.cut(topic, 0, 2)
    with pair.move() as move:
        move.follows()
        source.put(topic, 0, numbered(5, 8))
        move.until(lambda: target.latest(topic, 0, False) == 6)
        source.grow(topic, 2)
        source.create(topic + ".late")
        source.put(topic, 1, numbered(0, 2))
        source.put(topic + ".late", 0, numbered(0, 3))
        rows = move.cut_over()
    assert (rows[topic]["target"], rows[topic + ".late"]["target"]) == (8, 3), rows
    target.put(topic, 0, numbered(8, 11))
    target.commit("g" + topic, topic, 7)
    assert "3 records copied in this run" in pair.once(back=True)[1]
    assert source.offset("g" + topic, topic) == (0, 9)
    source.put(topic, 0, numbered(11, 12))
    assert "1 records copied in this run" in pair.once()[1]
    assert source.values(topic, 0, 2) == target.values(topic) == [r.value for r in numbered(2, 12)]


@test
@in_both_directions
def foreign_records_are_refused_and_missing_ones_are_seen(pair, source, target, topic):
    source.create(topic, 2, {"segment.ms": "123456789"})
    source.put(topic, 0, numbered(0, 5))
    target.create(topic, 1)
    target.put(topic, 0, numbered(0, 5))
    assert "holds records that are not from" in pair.once(code=1)[1]
    assert target.settings(topic)["segment.ms"] != "123456789" and len(target.read(topic)) == 5
    target.delete(topic)
    target.create(topic, 3)
    assert "has 3 partitions, not 2" in pair.once(code=1)[1]
    target.delete(topic)
    with pair.move() as move:
        move.follows()
        target.put(topic, 1, numbered(0, 1))
        row = move.cut_over(code=1)[topic]
    assert (row["source"], row["target"], row["state"]) == (5, 6, "DIFFERS")
    assert "partition 1 holds records that are not from" in pair.once(code=1)[1]
    target.delete(topic)
    with pair.move() as move:
        move.follows()
        target.put(topic, 1, numbered(0, 1))
        source.put(topic, 1, numbered(1, 2))
        move.end(code=1)
    assert target.values(topic, 1) == [b"0"]
    target.delete(topic)
    pair.once()
    target.cut(topic, 0, 1)
    row = pair.once(code=1)[0][topic]
    assert (row["source"], row["target"]) == (6, 5) and row["source_checksum"] != row["target_checksum"]


@test
def a_compacted_topic_is_compared_by_its_last_records():
    with nodes() as (here, there):
        pair = Pair(here, address(there), "import")
        source, topic = pair.source, pair.prefix
        source.create(topic, 1, {"cleanup.policy": "compact", "segment.ms": "1", "min.cleanable.dirty.ratio": "0"})
        source.put(topic, 0, [*numbered(0, 20), *numbered(0, 10, 1), Record(b"k15", None)])
        eventually(lambda: source.put(topic, 0, numbered(0, 1)) or b"5" not in source.values(topic))
        offset = next(at for at, r in source.read(topic) if r.value == b"3.")
        source.commit("g", topic, offset)
        assert pair.once()[0][topic]["target"] == 19
        assert pair.target.values(topic, 0, pair.target.offset("g", topic)[1])[0] == b"3."
        eventually(lambda: source.put(topic, 0, numbered(10, 12, 2)) or b"10" not in source.values(topic))
        assert pair.once()[0][topic]["target"] == 19


@test
@in_both_directions
def records_without_a_key_do_not_hold_up_a_compacted_topic(pair, source, target, topic):
    source.create(topic, 1, {"min.compaction.lag.ms": "3600000"})
    source.put(topic, 0, [Record(None, b"a"), Record(b"k", b"b"), Record(None, b"c"), Record(b"l", b"d")])
    source.alter(topic, "cleanup.policy", "compact")
    source.commit("g" + topic, topic, 2)
    assert "its 2 records without a key are skipped" in pair.once()[1]
    assert target.values(topic) == [b"b", b"d"] and target.offset("g" + topic, topic) == (0, 1)


@test
def a_throttled_copy_is_killed_and_goes_on():
    with nodes() as (here, there):
        pair = Pair(here, address(there), "import")
        pair.source.create(pair.prefix)
        pair.source.put(pair.prefix, 0, numbered(0, 1000, 100))
        with Move(here, "import", pair.peer, "--rate", "200") as move:
            move.until(lambda: pair.target.latest(pair.prefix, 0, False))
        assert pair.target.latest(pair.prefix, 0, False) < 1000
        pair.once()
        assert pair.target.read(pair.prefix) == pair.source.read(pair.prefix)


@test
def a_batch_that_is_late_or_unanswered_comes_once():
    def carries_records(request):
        return request[:2] == b"\0\0" and b"__gomsg_move" not in request

    def hook(request, forward):
        if not carries_records(request) or not plan:
            return forward(request)
        what = plan.pop(0)
        if what == "keep":
            kept.append(request)
        elif what == "overtake":
            forward(kept[0])
            return forward(request)
        else:
            forward(request)
        return None

    with nodes() as (here, there):
        source, target = Side([here.ports["kafka"]]), Side([there.ports["kafka"]])
        plan, kept, between = [], [], Between(there.ports["kafka"], hook)
        source.create("t")
        source.put("t", 0, numbered(0, 3))
        plan += ["keep"] * 10000
        with Move(here, "export", between.address) as move:
            move.until(lambda: kept)
        source.put("t", 0, numbered(3, 5))
        plan[:] = ["overtake", "unanswered"]
        once(here, "export", between.address)
        assert not plan and target.read("t") == source.read("t")


@test
def a_server_that_talks_nonsense_gets_an_error():
    def hook(request, forward):
        answer = forward(request)
        return spoil(answer) if request[1] == api else answer

    with nodes() as (here, there):
        source, between = Side([there.ports["kafka"]]), Between(there.ports["kafka"], hook)
        source.create("topic")
        source.put("topic", 0, [Record(b"k", b"the value")])
        for api, spoil, code, text in (  # noqa: B007
            (18, lambda a: a[:-1], 3, "not a valid ApiVersionsResponse"),
            (3, lambda a: a.replace(b"topic", b"to\x1b[c"), 1, "a name that Kafka does not allow"),
            (1, lambda a: a.replace(b"the value", b"the valve"), 1, "a batch is corrupt"),
        ):
            said = once(here, "import", between.address, code=code)[1]
            assert text in said and "\x1b" not in said, said
        assert Side([here.ports["kafka"]]).read("topic") == []
        assert "the same cluster" in once(here, "import", address(here), code=1)[1]
        assert "--rate must be a size" in once(here, "import", address(there), "--rate", "fast", code=2)[1]
        api, spoil = 2, lambda a: None
        hasty = ("import", between.address, "--timeout", "300ms")  # a stall as long ends it with another error
        eventually(lambda: "closed the connection" in once(here, *hasty, code=3)[1])


@test
def what_the_sums_do_not_cover_is_said():
    def hook(request, forward):
        if request[1] == 16 and late:  # the groups are listed when the copy has ended
            source.put("t", 0, late.pop())
        return spoil.get(request[1], bytes)(forward(request))

    def without_coordinator(answer):
        if next(looks, None) is None:
            return answer
        at = answer.index(b"a_consumer_offsets")
        return answer[:at] + b"_" + answer[at + 1 : at + 42] + b"\xff" * 4 + answer[at + 46 :]

    with nodes() as (here, there):
        source, target = Side([there.ports["kafka"]]), Side([here.ports["kafka"]])
        late, spoil, peer = [numbered(0, 1)], {}, Between(there.ports["kafka"], hook).address
        source.create("t", 1, {"retention.ms": "86400000"})
        source.put("t", 0, [Record(b"k", b"old", 1)] * 5 + numbered(0, 1))
        with Move(here, "import", peer) as move:
            assert move.cut_over(code=1)["t"]["state"] == "BEHIND"
        assert "finish that migration first" in once(here, "export", peer, code=1)[1]
        target.cut("t", 0, 5)  # as retention does with a segment of old records
        source.commit("slow", "t", 2)
        source.commit("tried", "t", 5)
        target.commit("tried", "t", 6)
        late.append(numbered(0, 1))
        said = once(here, "import", peer, "--topics", "t,typo")[1]
        for text in ("has deleted 5 records", "tried is ahead", "matches 'typo'", "records after the copy"):
            assert text in said, said
        assert target.offset("slow", "t") == (0, 5)
        spoil = {9: lambda a: a.replace(b"a note\0\0", b"a note\0\x1d")}
        assert "TOPIC_AUTHORIZATION_FAILED" in once(here, "import", peer, code=1)[1]
        source.create("a_consumer_offsets")
        spoil, looks = {3: without_coordinator}, iter(range(7))
        assert "slow" in once(here, "import", peer)[0]
        assert not list(looks), "it has not waited for the coordinator"
        source.create("s", 1, {"cleanup.policy": "compact"})
        target.create("s", 1, {"redis.stream": "true"})
        assert "cleanup.policy=compact was rejected" in once(here, "import", address(there), code=1)[1]


@test
def tls_and_logins():
    strict = "--security.trust_loopback=false"
    with Authority() as ca, secure_node(ca, strict).start() as there, Node(*SMALL).start() as here:
        admin(there, "user", "add", "a=b", "secret", "administrator")
        k = SaslKafka(there.ports["kafka"]).login("a=b", "secret")
        assert k.alter("a=b", 1, "secret") == k.alter("a=b", 2, "secret") == k.create_topic("t", 1) == 0
        peer, trust = address(there, "kafka_tls"), ("--peer-cacert", ca.file("ca.crt"))
        for mechanism in ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"):
            words = (*trust, "--peer-user", "a=b", "--peer-mechanism", mechanism)
            assert "t" in once(here, "import", peer, *words, env={"GOMSG_PEER_PASSWORD": "secret"})[0]
        said = once(here, "import", peer, *words, code=1, env={"GOMSG_PEER_PASSWORD": "wrong"})[1]
        assert "the login was refused" in said, said
        assert "the CA with --peer-cacert" in once(here, "import", peer, "--peer-tls", code=3)[1]
        assert "--peer-user" in once(here, "import", peer, *trust, code=3)[1]
        own = ("-s", address(there, "resp_tls"), "--cacert", ca.file("ca.crt"), "-u", "a=b")
        assert "t" in once(there, "export", address(here), *own, env={"GOMSG_PASSWORD": "secret"})[0]


def hurt(cluster, fault):
    """Yields while a node is away."""
    node = random.choice(cluster.living())
    if fault == "handover":
        for partition in range(4):
            node.ctl("cluster", "transfer-leader", partition)
        return
    if fault == "cut":
        cluster.net.link(node.index, False)
    else:
        node.kill()
    yield
    if fault == "cut":
        cluster.net.link(node.index, True)
    else:
        node.start()
    cluster.wait_formed(60)


@test("slow", "long-form", "faults")
def nothing_is_lost_or_doubled_under_faults():
    """Into a cluster of three and out of it again, at the same time; throttled, so that both are under way."""
    config = {"cluster.total_partitions": 4, "node.threads": 1}
    with rig.fault_cluster(3, config, loopback=None if LONG else True) as cluster, nodes() as (first, last):
        cluster.start().wait_formed()
        own = cluster.nodes[1]
        source, target = Side([first.ports["kafka"]]), Side([last.ports["kafka"]])
        source.create("t", 4)
        words = ("--rate", "200KiB", "--timeout", "12")
        middle = f"{own.host}:{own.ports['kafka']}"
        starts = [lambda: Move(first, "export", middle, *words), lambda: Move(last, "import", middle, *words)]
        faults = ["gomsgctl", "handover", "kill", "alone"]
        faults = (faults + ["cut"] * (not cluster.loopback)) * 5 if LONG else faults
        written = 0

        def write():
            nonlocal written
            for index in range(4):
                source.put("t", index, numbered(written, written + 100, 50))
            written += 100

        def arrived(count):
            moves[0].until(lambda: True)
            return all(target.latest("t", index, False) >= count for index in range(4))

        with contextlib.ExitStack() as stack:
            moves = [stack.enter_context(starts[0]())]
            moves[0].follows()
            moves.append(stack.enter_context(starts[1]()))
            for fault in faults:
                moves[1].follows()
                write()
                moves[1].until(lambda: target.latest("t", 0, False) > written - 100)
                write()
                if fault == "gomsgctl":
                    for move in moves:
                        move.process.kill()
                    moves = [stack.enter_context(start()) for start in starts]
                elif fault == "alone":
                    first.restart()
                    last.restart()
                else:
                    for _ in hurt(cluster, fault):
                        write()
                        if LONG:
                            moves[1].until(lambda: arrived(written))
            for move in moves:
                assert move.cut_over()["t"]["target"] == 4 * written
        for index in range(4):
            assert target.read("t", index) == list(enumerate(numbered(0, written, 50)))


@test("slow", "faults")
def a_migration_that_starts_at_a_node_without_a_majority_uses_the_others():
    config = {"cluster.total_partitions": 4, "node.threads": 1}
    with rig.fault_cluster(3, config, loopback=False) as cluster, nodes() as (first, _):
        cluster.start().wait_formed()
        Side([first.ports["kafka"]]).create("t", 1)
        for own in cluster.living():
            cluster.wait_healthy()
            before = own.log().count("cannot reach a majority")
            cluster.net.split([own.index], [n.index for n in cluster.living() if n is not own], reject=True)
            eventually(lambda own=own, before=before: own.log().count("cannot reach a majority") > before)
            with Move(first, "export", f"{own.host}:{own.ports['kafka']}", "--once", "--topics", "t") as move:
                assert "t" in move.end()
            cluster.net.heal()


@test
@in_both_directions
def the_timestamp_limit_of_kafka_3_is_copied(pair, source, target, topic):
    limit = {"message.timestamp.difference.max.ms": "60000"}
    source.create(topic, 1, limit)
    pair.once()
    assert target.settings(topic).items() >= limit.items()


if __name__ == "__main__":
    run_tests()
