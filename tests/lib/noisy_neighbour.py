"""One protocol is driven past its share of CPU, disk and memory while the other two run a checked load.

The nodes have default budgets, a small disk and, for the memory phase, a small node.memory_limit. Budgets are set
explicitly where no file system can be mounted, and under sanitizers, which distort resident memory.
"""

import contextlib
import itertools
import multiprocessing
import os
import re
import subprocess
import sys
import time
import traceback
from concurrent.futures import ThreadPoolExecutor

from local_cluster import QUEUE_PARTITIONS, SCALED_TIMERS, Cluster, healthy
from node import PATIENCE, SHORT, Node, eventually
from routed_clients import RoutedKafka, RoutedRedis
from wire import Amqp, Notified, Resp, RespError, batch

MIB = 1 << 20
DISK_MIB, MEMORY_MIB, EXPLICIT_MIB = 384, 160, 16
BLOCK = os.urandom(60_000)
BLOCKS_MAX = 2 * DISK_MIB * MIB // len(BLOCK)
SPREAD = 6  # keys, queues and topic partitions of a light load: enough to be led by every node
RESOURCES = ("cpu", "disk", "memory")


def enter_mount_namespace():
    """Runs the program again in a mount namespace of its own, if one can be made."""
    unshare = ["unshare", "-m" if os.getuid() == 0 else "-rm"]
    if not (SHORT or has_small_disks()) and subprocess.run([*unshare, "true"], capture_output=True).returncode == 0:
        os.execvpe("unshare", [*unshare, sys.executable, *sys.argv], dict(os.environ, GOMSG_SMALL_DISKS="1"))


def has_small_disks():
    return "GOMSG_SMALL_DISKS" in os.environ


@contextlib.contextmanager
def deployment(count):
    with contextlib.ExitStack() as stack:
        if count == 1:
            nodes = [stack.enter_context(Node())]
        else:
            cluster = stack.enter_context(Cluster(count, *SCALED_TIMERS, start=False))
            nodes = cluster.members
            for member in nodes:  # the default threads and partitions on two cores
                member.args += ["--node.threads=2", f"--cluster.total_partitions={QUEUE_PARTITIONS}"]
                member.args += [f"--cluster.replica_lag_max={10 * PATIENCE:.0f}s"] * SHORT  # sanitizers slow replicas
        for node in nodes if has_small_disks() else ():
            os.mkdir(node.data)
            subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={DISK_MIB}m,mode=700", "tmpfs", node.data], check=True)
            stack.callback(subprocess.run, ["umount", "--lazy", node.data], check=True)
            stack.callback(node.kill)
        if count == 1:
            nodes[0].start()
        else:
            cluster.form()
            healthy(cluster)
        yield nodes


def configure(nodes, option, value):
    for node in nodes:
        Resp(node.control).call("GOMSG", "config", "set", option, value)


def engine_metric(node, name, engine, resource):
    series = f'gomsg_engine_{name}{{engine="{engine}",resource="{resource}"}}'
    return int(re.search(re.escape(series) + r" (\d+)", node.http("/metrics"))[1])


def repeat_for(seconds, *actions):
    """Each action in a thread of its own."""
    end = time.monotonic() + seconds

    def loop(action):
        while time.monotonic() < end:
            action()

    with ThreadPoolExecutor(len(actions)) as pool:
        list(pool.map(loop, actions))


def until_refused(accepted):
    """Until 50 writes in a row are refused, which takes every leader."""
    refused = 0
    for i in range(20 * BLOCKS_MAX):
        refused = 0 if accepted(i) else refused + 1
        if refused == 50:
            return
    raise AssertionError("the writes were never refused")


# ---- the light loads: any error ends them, and all that they wrote is read back ----
class RedisLoad:
    def __init__(self, nodes, name):
        self.client, self.name = RoutedRedis(nodes), name

    def step(self, i):
        assert self.client.call("RPUSH", f"{self.name}:{i % SPREAD}", i) == i // SPREAD + 1

    def stored(self, index):
        return self.client.call("LRANGE", f"{self.name}:{index}", 0, -1)


class KafkaLoad:
    def __init__(self, nodes, name):
        self.client, self.name = RoutedKafka(nodes), name
        self.client.create_topic(name, SPREAD)

    def step(self, i):
        index = i % SPREAD
        assert (code := self.client.produce(self.name, index, batch([b"%d" % i]))) == 0, code
        assert (code := self.client.commit(f"{self.name}-{index}", self.name, [index], i // SPREAD)) == 0, code

    def stored(self, index):
        return [value for _, value in self.client.connection((self.name, index)).read_all(self.name, index)]


class AmqpLoad:
    def __init__(self, nodes, name):
        self.client, self.name = Notified(nodes[0].ports["amqp"]), name
        self.received = [[] for _ in range(SPREAD)]
        self.client.confirm_select()
        for index in range(SPREAD):
            self.client.declare(f"{name}-{index}", durable=index % 2 == 0)
            self.client.consume(f"{name}-{index}")

    def step(self, i):
        self.client.publish(f"{self.name}-{i % SPREAD}", b"%d" % i)
        while not self.client.confirms:
            assert self.client.step()[:2] != (10, 60), "connection.blocked"
        assert self.client.confirmed()[0], "basic.nack"
        tag, _, body = self.client.delivery()
        self.client.ack(tag)
        self.received[i % SPREAD].append(body)

    def stored(self, index):
        return self.received[index]


def run_load(kind, nodes, name, pipe):
    """Sends None when it is warm, and when told to stop its latencies; or the text of a failure."""
    try:
        load, latencies = kind(nodes, name), []
        for i in itertools.count():
            if i == SPREAD:
                pipe.send(None)
            if i >= 2 * SPREAD and pipe.poll(0.005):
                break
            begin = time.monotonic()
            load.step(i)
            latencies.append(time.monotonic() - begin)
        for index in range(SPREAD):
            assert load.stored(index) == [b"%d" % k for k in range(index, i, SPREAD)], f"{name} {index} lost data"
        pipe.send(latencies[SPREAD:])
    except Exception:
        pipe.send(traceback.format_exc())


def receive(pipe):
    assert pipe.poll(60 * PATIENCE), "a light load hangs"
    answer = pipe.recv()
    assert not isinstance(answer, str), answer
    return answer


@contextlib.contextmanager
def light_loads(nodes, protocols, name):
    """Yields a dictionary that has each protocol's latencies afterwards."""
    latencies, pipes = {}, {}
    with contextlib.ExitStack() as stack:
        for protocol in protocols:
            pipes[protocol], theirs = multiprocessing.Pipe()
            arguments = (LOADS[protocol], nodes, f"{protocol}-{name}", theirs)
            process = multiprocessing.get_context("fork").Process(target=run_load, args=arguments)
            process.start()
            stack.callback(process.join)
            stack.callback(process.kill)
            receive(pipes[protocol])
        yield latencies
        for protocol, pipe in pipes.items():
            with contextlib.suppress(OSError):  # it has failed, and has said why
                pipe.send("stop")
            latencies[protocol] = receive(pipe)


# ---- the noise ----
class RedisNoise:
    engine, section = "keys", "kv"
    SCRIPT = "redis.call('INCR', KEYS[1] .. ':computed') for i = 1, 5e7 do end"

    def __init__(self, nodes):
        self.nodes, self.client = nodes, RoutedRedis(nodes)

    def cpu(self, seconds):
        tags = itertools.count()
        repeat_for(seconds, lambda: self.client.call("EVAL", self.SCRIPT, 1, f"{{{next(tags)}}}"))

    def fill(self, refusal):
        def accepted(i):
            try:
                self.client.call("SET", f"noise:{i}", BLOCK)
            except RespError as e:
                assert str(e).startswith(refusal), e
                return False
            return True

        until_refused(accepted)

    def disk(self):
        self.fill("MISCONF")

    def memory(self):
        self.fill("OOM")

    def release_disk(self):
        self.client.on_each_node("FLUSHALL")


class KafkaNoise:
    engine, section = "topics", "kafka"

    def __init__(self, nodes):
        self.nodes, self.client = nodes, RoutedKafka(nodes)

    def cpu(self, seconds):
        """Records that have to be validated one by one, and are then dropped as duplicates."""
        self.client.create_topic("noise-cpu", 2)
        data, other = batch([b"x"] * 20000, producer=(1, 0, 0)), RoutedKafka(self.nodes)

        def produce(client, index):
            assert client.produce("noise-cpu", index, data, acks=1) == 0

        repeat_for(seconds, lambda: produce(self.client, 0), lambda: produce(other, 1))

    def disk(self):
        self.client.create_topic("noise", SPREAD)
        data = batch([BLOCK] * 4)
        until_refused(lambda i: {0: True, 56: False}[self.client.produce("noise", i % SPREAD, data)])

    def memory(self):
        self.client.create_topic("noise-offsets", 50)
        codes = {0: True, 15: False}
        until_refused(lambda i: codes[self.client.commit(f"noise-{i}", "noise-offsets", range(50), 0, "m" * 4000)])

    def release_disk(self):
        self.client.delete_topic("noise")


class AmqpNoise:
    engine, section = "queues", "amqp"

    def __init__(self, nodes):
        self.nodes, self.publisher = nodes, None

    def cpu(self, seconds):
        def flood(node, queue):
            client = Amqp(node.ports["amqp"])
            client.declare(queue, durable=False)
            messages = client.publish_bytes(queue, b"x", persistent=False) * 5000
            return lambda: (client.send(messages), client.purge(queue))

        repeat_for(seconds, flood(self.nodes[0], "noise-a"), flood(self.nodes[-1], "noise-b"))

    def connect(self, queue, durable):
        self.publisher = Notified(self.nodes[0].ports["amqp"])
        self.publisher.declare(queue, durable=durable)
        self.publisher.confirm_select()

    def disk(self):
        self.connect("noise", durable=True)
        for _ in range(BLOCKS_MAX // 2):
            self.publisher.publish("noise", BLOCK * 2)
            if self.publisher.step()[:2] == (10, 60):
                return
            assert self.publisher.confirmed()[0], "basic.nack"
        raise AssertionError("never blocked")

    def memory(self):
        """A backlog above the limit is paged out, so all of it is confirmed without a consumer."""
        self.connect("noise-transient", durable=False)
        for _ in range((2 * EXPLICIT_MIB if SHORT else MEMORY_MIB * 5 // 4) * MIB // len(BLOCK) // 2):
            self.publisher.publish("noise-transient", BLOCK * 2, persistent=False)
            assert self.publisher.confirmed()[0], "basic.nack"

    def release_disk(self):
        assert Amqp(self.nodes[-1].ports["amqp"]).purge("noise") > 0
        assert self.publisher.confirmed()[0], "the publish that was blocked is dropped"


LOADS = {"redis": RedisLoad, "kafka": KafkaLoad, "amqp": AmqpLoad}
NOISES = {"redis": RedisNoise, "kafka": KafkaNoise, "amqp": AmqpNoise}


def run(count, noisy, seconds, separate=False):
    """{"quiet" or a resource: {protocol: latencies}}. Each state is held for `seconds`.

    With `separate` the light loads get nodes of their own, which share only the machine with the noise.
    """
    others, results = [p for p in LOADS if p != noisy], {}
    with deployment(count) as nodes, deployment(count) if separate else contextlib.nullcontext(nodes) as measured:
        noise = NOISES[noisy](nodes)

        def released(resource):
            return all(engine_metric(n, "used_bytes", noise.engine, resource) < DISK_MIB * MIB // 4 for n in nodes)

        with light_loads(measured, others, "quiet") as results["quiet"]:
            time.sleep(seconds)
        with light_loads(measured, others, "cpu") as results["cpu"]:
            noise.cpu(seconds)

        if not has_small_disks():
            configure(nodes, f"{noise.section}.disk_budget", 3 * EXPLICIT_MIB * MIB)
        with light_loads(measured, others, "disk") as results["disk"]:
            noise.disk()
            time.sleep(seconds)
            noise.release_disk()
            eventually(lambda: released("disk") and released("memory"), 60, every=0.2)
        configure(nodes, f"{noise.section}.disk_budget", 0)

        if SHORT:
            configure(nodes, f"{noise.section}.memory_budget", EXPLICIT_MIB * MIB)
        else:
            configure(nodes, "node.memory_limit", MEMORY_MIB * MIB)
            eventually(lambda: all(n.metric("rabbitmq_alarms_memory_used_watermark") == 0 for n in nodes))
        with light_loads(measured, others, "memory") as results["memory"]:
            noise.memory()
            time.sleep(seconds)
    return results
