"""Creates, fills and inspects partition 0 of a tiered topic."""

from buckets import NAME
from kafka_admin import alter
from kafka_records import EARLIEST_LOCAL, LATEST, create
from kafka_txn import Consumer, ask
from node import eventually
from wire import batch

DEFAULT_GRACE = f"--s3.bucket={NAME}", "--cluster.total_partitions=4"
OPTIONS = *DEFAULT_GRACE, "--s3.deletion_grace=0"
NO_GRACE = {"s3.bucket": NAME, "s3.deletion_grace": "0"}
TIERED = {"remote.storage.enable": "true"}
NOTHING_LOCAL = TIERED | {"local.retention.ms": "1"}
TOPIC_RESOURCE, SET, INVALID_CONFIG = 2, 0, 40


class Topic:
    def __init__(self, brokers, name="t"):
        self.brokers, self.name = brokers, name

    def ask(self, request):
        return self.brokers.insist((self.name, 0), request)

    def create(self, configs):
        self.ask(lambda k: (0, create(k, self.name, configs)))
        return self

    def alter(self, configs):
        changes = [(name, SET, value) for name, value in configs.items()]
        return self.ask(lambda k: alter(k, self.name, *changes, kind=TOPIC_RESOURCE))[0]

    def produce(self, *values, **how):
        code, offset = self.ask(lambda k: k.produce(self.name, 0, batch([v.encode() for v in values], **how)))
        assert code == 0, code
        return offset

    def offset(self, at):
        request = (-1, 0, [(self.name, [(0, -1, at)])], 5000)
        code, _, offset, _ = self.ask(lambda k: ask(k, 2, 11, "ib[s[iiq]]i", request, "i[s[ihqqi]]")[1][0][1][0][1:])
        assert code == 0, code
        return offset

    def delete_before(self, offset):
        request = ([(self.name, [(0, offset)])], 30000)
        answer = self.ask(lambda k: ask(k, 21, 2, "[s[iq]]i", request, "i[s[iqh]]")[1][0][1][0][:0:-1])
        assert tuple(answer) == (0, offset), answer

    def await_offload(self, local_records=0):
        eventually(lambda: self.offset(LATEST) - self.offset(EARLIEST_LOCAL) <= local_records, 120, 0.1)

    def offload(self, *values, **how):
        """Makes one object of the values."""
        self.produce(*values, **how)
        self.await_offload()

    def read(self, offset=0):
        consumer, end = Consumer(self.name, 0, offset), self.brokers.latest(self.name, 0, True)

        def has_all():
            code, _ = self.ask(lambda k: consumer.poll(k, wait_ms=200))
            assert code == 0, code
            return consumer.offset >= end

        eventually(has_all, 120)
        return consumer.values
