"""Celery with its broker and results in database 0: a producer, or a worker after `worker QUEUE` (see run)."""

import sys
import time
from collections.abc import Iterator

import steady
from celery import Celery

HOST, PORT = steady.addresses[0]
URL = f"redis://jobs:secret@{HOST}:{PORT}/0"
DRAIN_S = 150  # Celery takes up to two minutes to redeliver an interrupted job
app = Celery("jobs", broker=URL, backend=URL)
app.conf.update(
    broker_connection_retry_on_startup=True,
    broker_transport_options={"visibility_timeout": 10, "unacked_mutex_expire": 10},
    result_backend_always_retry=True,
    task_acks_late=True,
)


@app.task(name="double")
def double(n: int) -> int:
    return 2 * n


def write(n: int) -> None:
    time.sleep(0.05)
    double.apply_async((n,), task_id=f"job-{n}", queue=steady.lanes[n % len(steady.lanes)])


def read(count: int) -> Iterator[int]:
    deadline = time.monotonic() + DRAIN_S
    pending = set(range(count))
    while pending and time.monotonic() < deadline:
        done = {n for n in pending if app.backend.get_result(f"job-{n}") == 2 * n}
        pending -= done
        yield from done
        time.sleep(0.2)


if sys.argv[-2] == "worker":
    queue = sys.argv[-1]
    app.worker_main(["worker", "--pool=solo", "--without-mingle", "--queues", queue, "--hostname", queue])
else:
    steady.run(write, read)
