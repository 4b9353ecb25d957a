"""The tasks that app.py sends. BROKER is the server's URL, QUEUE where they wait, KIND that queue's type."""

import os
import time

from celery import Celery, Task
from celery.exceptions import Reject
from kombu import Exchange, Queue

QUEUE, KIND = os.environ["QUEUE"], os.environ["KIND"]
EXCHANGE = Exchange(QUEUE, type="topic")  # native delayed delivery takes no direct one
DEAD = Queue(QUEUE + "-dead", Exchange(""), QUEUE + "-dead")
ARGUMENTS = {
    "x-queue-type": KIND,
    "x-dead-letter-exchange": "",
    "x-dead-letter-routing-key": DEAD.name,
    **({"x-max-priority": 9} if KIND == "classic" else {}),
}

app = Celery("tasks", broker=os.environ["BROKER"], backend="rpc://")
app.conf.update(
    broker_connection_retry_on_startup=True,
    broker_transport_options={"confirm_publish": True},
    task_acks_late=True,
    task_default_exchange=QUEUE,
    task_default_exchange_type="topic",
    task_default_queue=QUEUE,
    task_default_routing_key=QUEUE,
    task_queues=[Queue(QUEUE, EXCHANGE, QUEUE, queue_arguments=ARGUMENTS)],
    task_reject_on_worker_lost=True,
    worker_send_task_events=True,
)


@app.task
def add(x: int, y: int) -> int:
    return x + y


@app.task(bind=True)
def now(self: Task) -> tuple[float, list[str]]:
    """And the queues in which the server has kept it waiting."""
    return time.time(), [death["queue"] for death in getattr(self.request, "x-death", None) or []]


@app.task(bind=True, max_retries=5)
def flaky(self: Task, failures: int) -> int:
    if self.request.retries < failures:
        raise self.retry(countdown=1.5)
    return int(self.request.retries)


@app.task
def refused() -> None:
    raise Reject("on purpose", requeue=False)


@app.task(bind=True)
def hangs_once(self: Task, path: str) -> bool:
    """The first time it leaves its process id there, and waits to be killed."""
    if not os.path.islink(path):
        os.symlink(str(os.getpid()), path)
        time.sleep(60)
    return bool(self.request.delivery_info["redelivered"])
