"""Kafka's share groups (KIP-932) on the wire. Forms are those of kafka_txn.py."""

import kafka_flexible
from kafka_txn import Reader, ask, encode
from wire import batch_values

GAP, ACCEPT, RELEASE, REJECT, RENEW = range(5)
ACKS = "[u[i[qq{b}]]]"


def beat(k, group, member, epoch=0, names=None):
    """(code, epoch, the indexes of its assignment, or None)"""
    form = ["ihssii", ("?", ["uI"])]
    _, code, _, _, epoch, _, told = kafka_flexible.ask(k, 76, 1, form, group, member, epoch, None, names)
    return code, epoch, told and {i for _, indexes in told[0] for i in indexes}


def describe(k, group):
    """(code, state, {member: {(topic, index)}})"""
    form = ["i", ["hsssiis", ["ssissS", (["usI"],)], "i"]]
    ((code, _, _, state, *_, members, _),) = kafka_flexible.ask(k, 77, 1, form, [group], b"\0")[1]
    return code, state, {m[0]: {(t, i) for _, t, ids in m[6][0] for i in ids} for m in members}


def configure(k, group, **settings):
    configs = [("share." + name.replace("_", "."), 0, str(value)) for name, value in settings.items()]
    return ask(k, 44, 1, "[bs[sbs]]b", ([(32, group, configs)], 0), "i[hsbs]")[1][0][0]


def topic_id(k, topic):
    return kafka_flexible.ask(k, 75, 0, ["i", ["hsub", ["hiiiIIIII"], "i"]], [(topic,)], 10, b"\xff")[1][0][2]


def offsets(k, group, topics=None):
    """The group's code, or {(topic, index): code or (start, lag)}."""
    form = ["i", ["s", ["su", ["iqiqhs"]], "hs"]]
    ((_, told, code, _),) = kafka_flexible.ask(k, 90, 1, form, [(group, topics)])[1]
    return code or {(t, p[0]): p[4] or (p[1], p[3]) for t, _, parts in told for p in parts}


def alter(k, group, topic, starts):
    _, code, _, told = ask(k, 91, 0, "s[s[iq]]", (group, [(topic, list(starts.items()))]), "ihs[su[ihs]]")
    return code or max(p[1] for p in told[0][2])


def forget(k, group, topic):
    _, code, _, told = ask(k, 92, 0, "s[s]", (group, [(topic,)]), "ihs[suhs]")
    return code or told[0][2]


def delete(k, group):
    return ask(k, 42, 2, "{s}", [[group]], "i[sh]")[1][0][1]


class Session:
    """Of one topic partition. An acknowledgement is (first, last, verdict...)."""

    def __init__(self, k, name, topic, index=0, group="g", version=2):
        self.k, self.name, self.topic, self.index, self.group, self.version = k, name, topic, index, group, version
        self.epoch, self.code, self.ack_code, self.values, self.leader = 0, 0, 0, {}, -1

    def send(self, api, form, fields, acks, epoch, forgotten=None):
        topics = [(self.topic, [(self.index, [(a[0], a[1], a[2:]) for a in acks])])]
        values = [self.group, self.name, self.epoch if epoch is None else epoch, *fields, topics]
        values += [forgotten] * (api == 78)
        self.k.request(api, self.version, b"\0" + encode("ssi" + form + ACKS + "[u{i}]" * (api == 78), values, True))

    def receive(self, head, fields, rest):
        """The partition's fields before its leader, and behind."""
        r, part = Reader(self.k.response()[1:], True), None
        self.code = [r.field(f) for f in head][1]
        for _ in range(r.length("i")):
            assert (r.field("u"), r.length("i")) == (self.topic, 1)
            part = [r.field(f) for f in fields]
            self.leader = r.fields("ii")[0]
            part += r.fields(rest)
            r.fields("")
        r.fields("[isis]")
        assert r.at == len(r.data)
        self.epoch += self.code == 0
        return part

    def ask_for(self, *acks, most=500, exact=False, wait=0, max_bytes=1 << 20, epoch=None, forgets=False):
        more = [exact, any(RENEW in a[2:] for a in acks)] * (self.version - 1)
        form, forgotten = "iiiii" + "b" * len(more), [(self.topic, [self.index])] * forgets
        self.send(78, form, [wait, 0, max_bytes, most, most, *more], acks, epoch, forgotten)

    def acquired(self):
        """[(first, last, delivery count)]"""
        part = self.receive("ihsi", "ihshs", "B[qqh]") or [0, 0, "", 0, "", b"", []]
        self.code, self.ack_code = self.code or part[1], part[3]
        runs = [tuple(run) for run in part[6]]
        self.values = {o: v for o, v in batch_values(part[5]) if any(a <= o <= b for a, b, _ in runs)}
        return runs

    def fetch(self, *acks, **how):
        self.ask_for(*acks, **how)
        return self.acquired()

    def send_acks(self, *acks, epoch=None):
        renews = [any(RENEW in a[2:] for a in acks)] * (self.version - 1)
        self.send(79, "b" * len(renews), renews, acks, epoch)

    def acknowledged(self):
        part = self.receive("ihs" + "i" * (self.version - 1), "ihs", "")
        return self.code or part[1]

    def ack(self, *acks, epoch=None):
        self.send_acks(*acks, epoch=epoch)
        return self.acknowledged()
