"""rq: app.py HOST PORT enqueues jobs, lets workers run them, and asserts what came of them."""

import os
import subprocess
import sys
import time
import uuid
from datetime import timedelta

import jobs
import redis
from rq import Queue, Retry
from rq.job import Job

HOST, PORT = sys.argv[1:3]
HERE = os.path.dirname(os.path.abspath(__file__))
LIMIT_S = 40
server = redis.Redis(HOST, int(PORT))


def queue(name: str = "q") -> Queue:
    return Queue("%s-%s" % (name, uuid.uuid4().hex), connection=server)


def work(*queues: Queue, workers: int = 1) -> None:
    """Workers that run until the queues are empty, and what was scheduled, too."""
    url = "redis://%s:%s" % (HOST, PORT)
    command = [os.path.join(os.path.dirname(sys.executable), "rq"), "worker", "--burst", "--with-scheduler", "-u", url]
    with open(os.path.join(HERE, "worker.log"), "ab") as log:
        running = [
            subprocess.Popen([*command, *[q.name for q in queues]], cwd=HERE, stdout=log, stderr=log)
            for _ in range(workers)
        ]
        for process in running:
            assert process.wait(LIMIT_S) == 0


def results() -> None:
    q = queue()
    sent = q.enqueue_many([Queue.prepare_data(jobs.square, (n,), result_ttl=60) for n in range(12)])
    assert len(q) == 12
    work(q, workers=2)
    assert [job.return_value() for job in sent] == [n * n for n in range(12)]
    assert (len(q), q.finished_job_registry.count, q.failed_job_registry.count) == (0, 12, 0)


def order() -> None:
    """The queue named first goes first; at_front goes before what waits."""
    high, low, key = queue("high"), queue("low"), "list-" + uuid.uuid4().hex
    meta = {"list": key}
    low.enqueue(jobs.note, "low", meta=meta)
    high.enqueue(jobs.note, "second", meta=meta)
    high.enqueue(jobs.note, "third", meta=meta)
    high.enqueue(jobs.note, "first", meta=meta, at_front=True)
    work(high, low)
    assert server.lrange(key, 0, -1) == [b"first", b"second", b"third", b"low"]
    server.delete(key)


def dependencies() -> None:
    q, key = queue(), "list-" + uuid.uuid4().hex
    parents = [q.enqueue(jobs.square, n) for n in range(3)]
    child = q.enqueue(jobs.note, "child", meta={"list": key}, depends_on=parents)
    assert (child.get_status(), q.deferred_job_registry.count) == ("deferred", 1)
    work(q)
    assert child.get_status() == "finished" and server.lrange(key, 0, -1) == [b"child"]
    assert child.return_value() >= max(p.latest_result().created_at.timestamp() for p in parents) - 0.001
    server.delete(key)


def retries() -> None:
    q = queue()
    saved = q.enqueue(jobs.fails_until, 3, retry=Retry(max=3))
    lost = q.enqueue(jobs.fails_until, 9, retry=Retry(max=2))
    work(q)
    assert saved.return_value() == 3
    assert lost.get_status() == "failed" and "attempt 3" in lost.latest_result().exc_string
    assert q.failed_job_registry.get_job_ids() == [lost.id]
    assert q.failed_job_registry.requeue(lost.id).id == lost.id and q.job_ids == [lost.id]


def scheduled() -> None:
    q, key = queue(), "list-" + uuid.uuid4().hex
    sent = time.time()
    job = q.enqueue_in(timedelta(seconds=2), jobs.note, "late", meta={"list": key})  # rq cuts it to a whole second
    assert q.scheduled_job_registry.get_job_ids() == [job.id] and len(q) == 0
    while job.get_status() != "finished":
        assert time.time() - sent < LIMIT_S, job.get_status()
        work(q)
        time.sleep(0.1)
    assert job.return_value() - sent >= 1 and server.lrange(key, 0, -1) == [b"late"]
    server.delete(key)


def expiry() -> None:
    q = queue()
    job = q.enqueue(jobs.square, 5, result_ttl=1)
    work(q)
    end = time.monotonic() + LIMIT_S
    while Job.exists(job.id, server):
        assert time.monotonic() < end, "the job outlives its result_ttl"
        time.sleep(0.1)


def main() -> int:
    failed = 0
    for check in (results, order, dependencies, retries, scheduled, expiry):
        try:
            check()
            print("ok", check.__name__, flush=True)
        except Exception as error:
            failed += 1
            print("not ok %s\n    %r" % (check.__name__, error), flush=True)
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
