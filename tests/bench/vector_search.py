#!/usr/bin/env python3
"""Compares the CPU time and recall of an HNSW index with hnswlib's, at equal parameters.

    vector_search.py [--vectors 100000] [--dims 128 768] [--ef 64]

It needs numpy and hnswlib. Run it in a build directory. The server's time is that of the whole process, with
storing and logging the keys, less that of requests of the same size that do nothing. Both sides take turns.
"""

import argparse
import site
import statistics
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import hnswlib
import numpy as np

sys.dont_write_bytecode = True
site.addsitedir(str(Path(__file__).resolve().parents[1] / "lib"))
from node import Node
from wire import Resp

K, M, EF_CONSTRUCTION = 10, 16, 200
CLUSTERS, QUERIES, ROUNDS, INSERT_STEPS, PIPELINE = 250, 1000, 5, 10, 100
Commands = Sequence[tuple[Any, ...]]


def clustered(count: int, dim: int) -> Any:
    rng = np.random.default_rng(dim)
    centers = rng.standard_normal((CLUSTERS, dim), dtype=np.float32)
    return centers[rng.integers(CLUSTERS, size=count)] + rng.standard_normal((count, dim), dtype=np.float32)


def recall(found: Any, truth: Any) -> float:
    return statistics.mean(len(set(a) & set(b)) / K for a, b in zip(found, truth, strict=True))


class Server:
    def __init__(self, node: Node) -> None:
        self.redis = Resp(node.ports["resp"])
        self.tasks = Path(f"/proc/{node.pid}/task")

    def cpu_seconds(self) -> float:
        return sum(int(path.read_text().split()[0]) for path in self.tasks.glob("*/schedstat")) / 1e9

    def pending(self) -> int:
        info = self.redis.call("FT.INFO", "i")
        return int(info[info.index(b"vectors_pending") + 1])

    def run(self, commands: Commands, depth: int) -> tuple[float, list[Any]]:
        before = self.cpu_seconds()
        replies = [r for i in range(0, len(commands), depth) for r in self.redis.pipeline(commands[i : i + depth])]
        while commands[0][0] == "HSET" and self.pending():
            time.sleep(0.3)
        return self.cpu_seconds() - before, replies

    def without_network(self, commands: Commands, depth: int) -> tuple[float, list[Any]]:
        seconds, replies = self.run(commands, depth)
        return seconds - self.run([("STRLEN", command[-1]) for command in commands], depth)[0], replies


def report(what: str, count: int, ours: float, theirs: float, more: str = "") -> None:
    print(
        f"{what}: {ours / count * 1e6:.0f} us, hnswlib {theirs / count * 1e6:.0f} us, ratio {ours / theirs:.2f}{more}",
        flush=True,
    )


def insert(server: Server, peer: Any, data: Any) -> None:
    ours = theirs = 0.0
    for ids in np.array_split(np.arange(len(data)), INSERT_STEPS):
        ours += server.without_network([("HSET", int(i), "v", data[i].tobytes()) for i in ids], PIPELINE)[0]
        part, before = data[ids], time.thread_time()
        peer.add_items(part, ids, num_threads=1)
        theirs += time.thread_time() - before
    report(f"{data.shape[1]} dimensions, insert", len(data), ours, theirs)


def query(server: Server, peer: Any, queries: Any, truth: Any, ef: int) -> None:
    search = (
        "FT.SEARCH",
        "i",
        f"*=>[KNN {K} @v $v EF_RUNTIME {ef}]",
        "RETURN",
        1,
        "__v_score",
        "DIALECT",
        2,
        "PARAMS",
        2,
        "v",
    )
    ours, theirs = [], []
    peer.set_ef(ef)
    for _ in range(ROUNDS):
        seconds, replies = server.without_network([(*search, q.tobytes()) for q in queries], 1)
        ours.append(seconds)
        before = time.thread_time()
        labels, _ = peer.knn_query(queries, K, num_threads=1)
        theirs.append(time.thread_time() - before)
    recalls = f"; recall {recall([map(int, r[1::2]) for r in replies], truth):.3f}, hnswlib {recall(labels, truth):.3f}"
    report(
        f"{queries.shape[1]} dimensions, query at ef {ef}",
        QUERIES,
        statistics.median(ours),
        statistics.median(theirs),
        recalls,
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--vectors", type=int, default=100000)
    parser.add_argument("--dims", type=int, nargs="+", default=[128, 768])
    parser.add_argument("--ef", type=int, nargs="+", default=[64])
    args = parser.parse_args()
    for dim in args.dims:
        queries, data = np.split(clustered(QUERIES + args.vectors, dim), [QUERIES])
        truth = np.argpartition((data * data).sum(axis=1) - 2 * queries @ data.T, K)[:, :K].tolist()
        peer = hnswlib.Index("l2", dim)
        peer.init_index(len(data), M=M, ef_construction=EF_CONSTRUCTION)
        with Node() as node:
            server = Server(node.start())
            options = f"TYPE FLOAT32 DIM {dim} DISTANCE_METRIC L2 M {M} EF_CONSTRUCTION {EF_CONSTRUCTION}"
            server.redis.call(*f"FT.CREATE i SCHEMA v VECTOR HNSW 10 {options}".split())
            insert(server, peer, data)
            for ef in args.ef:
                query(server, peer, queries, truth, ef)


if __name__ == "__main__":
    main()
