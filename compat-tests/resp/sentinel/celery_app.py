"""Celery through Sentinel. Late acknowledgement protects a job only after its BRPOP reply arrives."""

import os
import sys
import time

import steady
from celery import Celery

TIMEOUTS = {"socket_timeout": 2, "socket_connect_timeout": 2}
app = Celery("jobs", broker=";".join(f"sentinel://{host}:{port}/{steady.lanes[0]}" for host, port in steady.addresses))
app.conf.update(
    broker_connection_retry_on_startup=True,
    broker_transport_options={
        "master_name": steady.name,
        "sentinel_kwargs": TIMEOUTS,
        "visibility_timeout": 10,
        "unacked_mutex_expire": 10,
        **TIMEOUTS,
    },
    task_acks_late=True,
)


@app.task(name="note")
def note(n: int) -> None:
    os.write(1, b"ran %d\n" % n)  # Celery redirects sys.stdout to its log


def write(n: int) -> None:
    time.sleep(0.1)
    note.delay(n)


if sys.argv[-1] == "worker":
    app.worker_main(["worker", "--concurrency=1"])
else:
    steady.run(write, lambda count: ())
