"""Celery over AMQP: app.py HOST PORT starts workers, sends tasks, and asserts what came of them."""

import json
import os
import signal
import socket
import subprocess
import sys
import tempfile
import time
import urllib.request
import uuid
from collections.abc import Callable
from typing import Any

if "KIND" not in os.environ:  # Celery is configured once a process
    ended = [subprocess.call([sys.executable, *sys.argv], env={**os.environ, "KIND": k}) for k in ("classic", "quorum")]
    sys.exit(1 if any(ended) else 0)

os.environ["BROKER"] = "amqp://guest:guest@%s:%s//" % (sys.argv[1], sys.argv[2])
os.environ["QUEUE"] = "q-" + uuid.uuid4().hex
HERE = os.path.dirname(os.path.abspath(__file__))

from celery import chain, group
from kombu import Queue
from tasks import DEAD, EXCHANGE, KIND, QUEUE, add, app, flaky, hangs_once, now, refused

LIMIT_S = 30
workers: list[subprocess.Popen[bytes]] = []


def start_worker() -> None:
    command = [sys.executable, "-m", "celery", "-A", "tasks", "worker", "-n", "w%s@here" % uuid.uuid4().hex]
    with open(os.path.join(HERE, "worker.log"), "ab") as log:
        argv = [*command, "-l", "info", "-c", "1"]
        workers.append(subprocess.Popen(argv, cwd=HERE, stdout=log, stderr=log, start_new_session=True))


def kill_worker() -> None:
    os.killpg(workers[-1].pid, signal.SIGKILL)
    workers.pop().wait()


def until(condition: Callable[[], object]) -> None:
    end = time.monotonic() + LIMIT_S
    while not condition():
        assert time.monotonic() < end, "waited in vain"
        time.sleep(0.05)


def ready(queue: str) -> int:
    with app.connection() as connection:
        return int(connection.default_channel.queue_declare(queue, passive=True).message_count)


def priorities() -> None:
    """Sent before the first worker runs. RabbitMQ 4.2 has two levels on quorum queues, so two are used."""
    sent = [(priority, now.apply_async(priority=priority)) for priority in (1, 1, 8, 1, 8)]
    start_worker()
    order = [priority for _, priority in sorted((r.get(timeout=LIMIT_S)[0], p) for p, r in sent)]
    assert order == [8, 8, 1, 1, 1], order


def results() -> None:
    assert group(add.s(i, 1) for i in range(20)).delay().get(timeout=LIMIT_S) == list(range(1, 21))
    assert chain(add.s(1, 2), add.s(3), add.s(4)).delay().get(timeout=LIMIT_S) == 10


def eta() -> None:
    """On classic queues the worker holds them, on quorum queues a chain of queues with dead letters."""
    sent = time.time()
    late, soon = now.apply_async(countdown=3), now.apply_async(countdown=1)
    (soon_at, _), (late_at, waited_in) = soon.get(timeout=LIMIT_S), late.get(timeout=LIMIT_S)
    assert sent + 1 <= soon_at < late_at and sent + 3 <= late_at, (sent, soon_at, late_at)
    assert waited_in == (["celery_delayed_0", "celery_delayed_1"] if KIND == "quorum" else []), waited_in


def a_delayed_task_without_a_queue_holds_up_no_other() -> None:
    """Only a worker binds a queue to the delaying exchanges."""
    now.apply_async(countdown=1, queue=Queue(QUEUE + "-idle", EXCHANGE, "idle"))
    assert now.apply_async(countdown=1).get(timeout=LIMIT_S)


def retries() -> None:
    assert flaky.delay(2).get(timeout=LIMIT_S) == 2


def rejections() -> None:
    with app.connection() as connection:
        DEAD(connection.default_channel).declare()
    refused.delay()
    until(lambda: ready(DEAD.name) == 1)


def remote_control() -> None:
    (answer,) = app.control.ping(timeout=LIMIT_S, limit=1)
    assert list(answer.values()) == [{"ok": "pong"}]


def flower() -> None:
    """It knows workers and tasks by their events, and the lengths of queues by the management API."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]

    def page(path: str) -> Any:
        try:
            with urllib.request.urlopen("http://127.0.0.1:%d/api/%s" % (port, path), timeout=LIMIT_S) as answer:
                return json.load(answer)
        except OSError:
            return {}

    login = os.environ.get("GOMSG_HTTP_LOGIN", "guest:guest")
    api = "--broker_api=http://%s@%s:%s/api/" % (login, sys.argv[1], os.environ["GOMSG_HTTP_PORT"])
    argv = [sys.executable, "-m", "celery", "-A", "tasks", "flower", "--address=127.0.0.1", "--port=%d" % port, api]
    env = {**os.environ, "FLOWER_UNAUTHENTICATED_API": "true"}
    with open(os.path.join(HERE, "flower.log"), "ab") as log:
        process = subprocess.Popen(argv, cwd=HERE, stdout=log, stderr=log, env=env)
    try:
        until(lambda: page("workers?refresh=true"))
        until(lambda: add.delay(1, 2).get(timeout=LIMIT_S) and page("tasks?state=SUCCESS"))
        until(lambda: [(q["name"], q.get("consumers")) for q in page("queues/length")["active_queues"]] == [(QUEUE, 1)])
    finally:
        process.kill()
        process.wait()


def comes_again(kill: Callable[[int], None]) -> None:
    with tempfile.TemporaryDirectory() as folder:
        path = os.path.join(folder, "pid")
        task = hangs_once.delay(path)
        until(lambda: os.path.islink(path))
        kill(int(os.readlink(path)))
        assert task.get(timeout=LIMIT_S) is True


def a_killed_process_of_the_pool() -> None:
    comes_again(lambda pid: os.kill(pid, signal.SIGKILL))


def a_killed_worker() -> None:
    def replace(_: int) -> None:
        kill_worker()
        start_worker()

    comes_again(replace)
    assert ready(QUEUE) == 0


def main() -> int:
    checks = [priorities, results, eta, retries, rejections, remote_control, a_killed_process_of_the_pool]
    if "GOMSG_HTTP_PORT" in os.environ:
        checks.append(flower)
    failed = 0
    try:
        for check in [*checks, a_killed_worker, a_delayed_task_without_a_queue_holds_up_no_other]:
            try:
                check()
                print("ok", KIND, check.__name__, flush=True)
            except Exception as error:
                failed += 1
                print("not ok %s %s\n    %r" % (KIND, check.__name__, error), flush=True)
    finally:
        while workers:
            kill_worker()
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
