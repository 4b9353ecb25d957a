#!/usr/bin/env python3
"""Search indexes in gomsgctl import and export."""

import contextlib
import site
import socket
import string
import threading
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from local_cluster import Cluster, healthy
from migration import Move
from node import Node, eventually
from redis_peer import Redis
from runner import run_tests, test
from wire import Resp, RespError

SMALL = "--node.threads=1", "--cluster.total_partitions=2"
BOOKS = "FT.CREATE books PREFIX 1 b: SCHEMA t TEXT"


def run(r, *commands):
    return [r.call(*command.split()) for command in commands][-1]


def definitions(r):
    infos = {name: r.call("FT.INFO", name) for name in r.call("FT._LIST")}
    return {name: (info[:8], sorted(r.call("FT.ALIASLIST", name))) for name, info in infos.items()}


def module_data(kind, *strings):
    alphabet = string.ascii_uppercase + string.ascii_lowercase + string.digits + "-_"
    module = sum(alphabet.index(c) << 58 - 6 * i for i, c in enumerate(kind))
    numbers = b"\x01\x07\x03" + bytes(4) + b"\x04" + bytes(8)
    fields = b"".join(bytes([5, len(s) + 1]) + s + b"\0" + numbers for s in strings)
    return b"\xf7\x81" + module.to_bytes(8, "big") + b"\x02\x01" + fields + b"\0"


def rdb(*items):
    return b"REDIS0012" + b"".join(items) + b"\xff" + bytes(8)


def book(key):
    return bytes([4, len(key)]) + key + b"\x01\x01t\x05hello"


def encode(value):
    if isinstance(value, RespError):
        return b"-%s\r\n" % str(value).encode()
    if isinstance(value, list):
        return b"*%d\r\n" % len(value) + b"".join(map(encode, value))
    if isinstance(value, int):
        return b":%d\r\n" % value
    if value in (b"OK", b"hash"):
        return b"+%s\r\n" % value
    return b"$-1\r\n" if value is None else b"$%d\r\n%s\r\n" % (len(value), value)


class MockRedis:
    """A proxy to a node. It adds PSYNC, lacks FT.ALIASLIST, and has fixed `replies` by command prefix."""

    def __init__(self, node, file):
        self.port, self.file, self.offset, self.replica = node.ports["resp"], file, 0, None
        self.replies = {b"FT.ALIASLIST": RespError("ERR unknown command")}
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.address = "127.0.0.1:%d" % self.listener.getsockname()[1]
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            threading.Thread(target=self.serve, args=self.listener.accept()[:1], daemon=True).start()

    def serve(self, client):
        with client, client.makefile("rb") as lines, contextlib.suppress(OSError):
            node = Resp(self.port)
            for line in lines:
                if line.startswith(b"PSYNC"):
                    self.replica = client
                    client.sendall(b"+FULLRESYNC id %d\r\n" % self.offset + encode(self.file)[:-2])
                    lines.read()
                    return
                words = [lines.read(int(lines.readline()[1:]) + 2)[:-2] for _ in range(int(line[1:]))]
                replies = {**self.replies, b"INFO replication": b"master_repl_offset:%d" % self.offset}
                fixed = [reply for prefix, reply in replies.items() if b" ".join(words).startswith(prefix)]
                client.sendall(encode((fixed or node.pipeline([words]))[0]))

    def replicate(self, *commands):
        data = b"".join(encode(command.encode().split()) for command in commands)
        self.offset += len(data)
        self.replica.sendall(data)


@contextlib.contextmanager
def two_nodes():
    with Node(*SMALL).start() as source, Node(*SMALL).start() as target:
        yield source, Resp(source.ports["resp"]), target, Resp(target.ports["resp"])


@test
def an_rdb_import_indexes_keys_and_names_skipped_definitions():
    with Node(*SMALL).start() as node:
        r, file = Resp(node.ports["resp"]), Path(node.root, "in.rdb")
        run(r, BOOKS)
        file.write_bytes(rdb(module_data("ft_index0"), module_data("scdtype00"), book(b"b:1")))
        Move(node, "import", "rdb", file).end()
        file.write_bytes(rdb(module_data("ft_index0", b"films", b"\xffalias"), module_data("othertype"), book(b"b:2")))
        move = Move(node, "import", "rdb", "--replace", file)
        move.end(1)
        assert r"films \xffalias" in move.said() and "of type othertype" in move.said(), move.said()
        assert run(r, "FT.SEARCH books hello")[0] == 2
        file.write_bytes(rdb(module_data("ft_index0", b"films")[:15]))
        Move(node, "import", "rdb", file).end(1)


@test
def a_scan_import_recreates_all_options_in_a_cluster_and_can_be_repeated():
    with Node(*SMALL).start() as source, Cluster(3) as cluster:
        cluster.learn()
        healthy(cluster)
        target = cluster.members[0]
        old, new = Resp(source.ports["resp"]), Resp(target.ports["resp"])
        run(
            old,
            "FT.CREATE all PREFIX 2 b: a: FILTER @n>0 LANGUAGE german LANGUAGE_FIELD l SCORE 0.3 SCORE_FIELD s "
            "PAYLOAD_FIELD p NOFREQS STOPWORDS 1 und SCHEMA t AS type TEXT WEIGHT 2.5 NOSTEM SORTABLE "
            "weight TAG SEPARATOR ; CASESENSITIVE INDEXEMPTY n NUMERIC SORTABLE g GEO NOINDEX "
            "v VECTOR HNSW 8 TYPE FLOAT16 DIM 3 DISTANCE_METRIC IP M 7 INDEXMISSING",
            "FT.CREATE json ON JSON SCHEMA $.a AS a TAG $.v VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2",
            "FT.ALIASADD current all",
            *(f"HSET b:{i} t the n 1" for i in range(20)),
        )
        for _ in range(2):
            Move(target, "import", "redis", f"127.0.0.1:{source.ports['resp']}", "--scan", "--once").end()
            eventually(lambda: definitions(new) == definitions(old))
            assert run(new, "FT.SEARCH current the")[0] == 20


@test
def a_live_import_follows_index_commands():
    with two_nodes() as (source, old, target, new):
        run(old, BOOKS, "FT.ALIASADD current books", "HSET b:1 t hello", "HSET c:1 t hello")
        mock = MockRedis(source, rdb(module_data("ft_index0", b"books", b"t", b"current"), book(b"b:1"), book(b"c:1")))
        with Move(target, "import", "redis", mock.address) as move:
            move.wait_for("from now on")
            assert run(new, "FT.SEARCH current hello")[0] == 1
            for command, internal, arguments in (
                ("CREATE", "_CREATEIFNX", "more SCHEMA t TAG"),
                ("ALTER", "_ALTERIFNX", "books SCHEMA ADD n NUMERIC"),
                ("ALIASADD", "_ALIASADDIFNX", "next more"),
                ("ALIASUPDATE", "ALIASUPDATE", "next books"),
                ("ALIASDEL", "_ALIASDELIFX", "next"),
                ("DROPINDEX", "_DROPINDEXIFX", "more"),
            ):
                run(old, f"FT.{command} {arguments}")
                mock.replicate(*[f"FT.{internal} {arguments}"] * 2)
                eventually(lambda: definitions(new) == definitions(old), retry=RespError)
            run(new, "FT.CREATE own SCHEMA t TEXT")
            run(old, "FT.DROPINDEX books DD", "FT.CREATE books SCHEMA t TAG", "FT.ALIASADD current books")
            mock.file = rdb(book(b"c:1"))
            mock.replicate("FT._DROPINDEXIFX books DD")
            move.wait_for("from now on", 2)
            move.cut_over()
        assert run(new, "FT.SEARCH own hello NOCONTENT") == [1, b"c:1"]
        assert definitions(new)[b"books"] == definitions(old)[b"books"]


@test
def what_cannot_be_copied_is_named():
    def info(field):
        definition = [b"key_type", b"HASH", b"prefixes", [b""], b"indexes_all", b"false"]
        return [
            b"index_definition",
            definition,
            b"attributes",
            [b"identifier f attribute f type".split() + field.split()],
        ]

    with two_nodes() as (source, old, target, new):
        run(old, BOOKS)
        run(new, "FT.CREATE books SCHEMA other TAG")
        mock, before = MockRedis(source, rdb()), definitions(new)[b"books"]
        infos = {b"shape": info(b"GEOSHAPE coord_system FLAT"), b"old": info(b"VECTOR"), b"short": info(b"TEXT WEIGHT")}
        infos |= {b"svs": info(b"VECTOR algorithm SVS-VAMANA"), b"number": 7}
        infos[b"good"] = info(
            b"VECTOR algorithm HNSW data_type FLOAT32 dim 2 distance_metric L2 M 16 ef_construction 9 ef_runtime 50"
        )
        mock.replies |= {b"FT.INFO " + name: reply for name, reply in infos.items()}
        mock.replies |= {b"FT._LIST": [b"books", *infos], b"FT.SYNDUMP good": [b"word", [b"1"]]}
        with Move(target, "import", "redis", mock.address) as move:
            move.wait_for("from now on")
            mock.replicate("FT.DICTADD d word")
            move.cut_over(1)
        for name in ("books", "shape", "old", "short", "svs", "number"):
            assert move.said().count(f"gomsgctl: search index not copied: {name} (") == 1, move.said()
        for text in ("GEOSHAPE", "SVS-VAMANA", "FT.DICTADD", "synonyms of search index not copied: good"):
            assert text in move.said(), move.said()
        assert set(definitions(new)) == {b"books", b"good"} and definitions(new)[b"books"] == before
        for listing, text in (
            ([b"good"], "aliases of search index not copied: good"),
            (RespError("NOPERM"), "FT._LIST"),
        ):
            mock.replies[b"FT._LIST"] = listing
            move = Move(target, "import", "redis", mock.address, "--scan", "--once")
            move.end(1)
            assert text in move.said() and "different index" not in move.said(), move.said()


@test
def exports_name_the_indexes_that_they_omit():
    with Node(*SMALL).start() as node, Redis() as redis:
        run(Resp(node.ports["resp"]), BOOKS)
        for words in (("rdb", "out.rdb"), ("redis", "127.0.0.1:%d" % redis.sock.getpeername()[1], "--once")):
            move = Move(node, "export", *words)
            move.end()
            assert "search index not exported: books" in move.said(), move.said()
        eventually(lambda: "SYNC does not include search index" in Path(node.log_path).read_text())


if __name__ == "__main__":
    run_tests()
