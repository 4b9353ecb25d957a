"""A reader of captured changes as docs/bridges/cdc.md describes them: it rebuilds the keys, and holds
each record against what came before it."""

import base64
import json
import struct

from wire import FetchError, unvarint

EMPTY = {"string": bytearray, "set": set}
JSON, BLOOM = "ReJSON-RL", "MBbloom--"


def records_of(data):
    """(offset, key, value) of uncompressed batches; None is null."""
    at = 0
    while at + 61 <= len(data):
        base, length = struct.unpack_from(">qi", data, at)
        if at + 12 + length > len(data):
            return
        p = at + 61
        for _ in range(struct.unpack_from(">i", data, at + 57)[0]):
            size, p = unvarint(data, p)
            delta, q = unvarint(data, unvarint(data, p + 1)[1])
            parts = []
            for _ in range(2):
                n, q = unvarint(data, q)
                parts.append(None if n < 0 else data[q : q + n])
                q += max(n, 0)
            yield base + delta, *parts
            p += size
        at += 12 + length


def id_of(text):
    return tuple(map(int, text.split("-")))


class Mirror:
    """keys: name -> [type, value, expires_at, times of fields]. Lists and streams are dicts.
    A document is {"root": value}, and a Bloom filter {sub-filter: [items, bytes]}."""

    def __init__(self, topic, partitions):
        self.topic, self.offsets = topic, [0] * partitions
        self.keys, self.changes, self.places = {}, [], {}
        self.pieces, self.names, self.deleted = {}, {}, set()
        self.strict = True  # the mirror has every key that is changed

    def poll(self, kafka_of):
        """Reads what is there; kafka_of(partition) is a connection to its leader."""
        for index in range(len(self.offsets)):
            while True:
                error, _, data = kafka_of(index).fetch(self.topic, index, self.offsets[index])
                if error != 0:
                    raise FetchError(error)
                fresh = [r for r in records_of(data) if r[0] >= self.offsets[index]]
                if not fresh:
                    break
                for offset, key, value in fresh:
                    self.offsets[index] = offset + 1
                    self.take(key, value)
        return self

    def take(self, record_key, text):
        if text is None:
            self.deleted.remove(record_key)
            return
        assert record_key not in self.deleted, "no tombstone"
        change = json.loads(text)
        self.changes.append(change)
        source, before, after = change["source"], change["before"], change["after"]
        place = source["offset"], source["ordinal"]
        assert place > self.places.get(record_key, (-1,)), ("twice or out of order", change)
        self.places[record_key] = place
        assert (after or before)["key"] == json.loads(record_key)["key"]
        held = self.keys.get(record_key)
        if self.strict and change["op"] != "r":
            assert (held is None) == (change["op"] == "c"), change
            if before and "value" in before:
                assert plain(self.whole(before)) == plain(held), (change, held)
        if after is None:
            self.keys.pop(record_key, None)
            self.deleted.add(record_key)
        elif "value" in after:
            self.keys[record_key] = self.whole(after)
        else:
            self.step_through(record_key, after, change["op"])

    def bytes_of(self, x, record_key=None):
        if isinstance(x, str):
            return x.encode()
        if "base64" in x:
            return base64.b64decode(x["base64"], validate=True)
        return b"".join(self.pieces[record_key].pop(0) for _ in range(x["pieces"]))

    def whole(self, image):
        kind, v, b = image["type"], image["value"], self.bytes_of

        def pairs(x):
            return x.items() if isinstance(x, dict) else x

        if kind == "string":
            value = bytearray(b(v))
        elif kind == "hash":
            value = {b(field): b(x) for field, x in pairs(v)}
        elif kind == "set":
            value = set(map(b, v))
        elif kind == "zset":
            value = {b(x["member"]): float(x["score"]) for x in v}
        elif kind == "list":
            value = dict(enumerate(map(b, v), image["first_index"]))
        elif kind == JSON:
            value = {"root": v}
        elif kind == BLOOM:
            value = {i: [x["items"], bytearray(b(x["value"]))] for i, x in enumerate(v)}
        else:
            value = {}
            for entry in v:
                flat = list(map(b, entry["fields"]))
                value[id_of(entry["id"])] = dict(enumerate(zip(flat[::2], flat[1::2])))
        assert length_of(kind, value) == image["length"], image
        times = {b(field): at for field, at in pairs(image.get("fields_expire_at", {}))}
        return [kind, value, image["expires_at"], times]

    def step_through(self, record_key, image, op):
        kind = image["type"]
        held = self.keys.setdefault(record_key, [kind, EMPTY.get(kind, dict)(), None, {}])
        for step in image["changes"]:
            for name in ("field", "member", "path", "value"):
                if name in step:
                    step = dict(step, **{name: self.bytes_of(step[name], record_key)})
            if step["do"] == "piece":
                self.pieces.setdefault(record_key, []).append(step["value"])
            elif step["do"] == "name":
                self.names[record_key] = step["value"]
            elif step["do"] == "clear":
                held[:] = [kind, EMPTY.get(kind, dict)(), None, {}]
            elif kind in (JSON, BLOOM):
                (edit_document if kind == JSON else edit_filter)(held[1], step)
            else:
                do_step(held, step)
        held[2] = image["expires_at"]
        if self.strict and op != "r" and not image.get("more"):
            assert length_of(kind, held[1]) == image["length"], image

    def state(self):
        """As state_of has it."""
        return {self.names.get(k) or self.bytes_of(json.loads(k)["key"]): plain(v) for k, v in self.keys.items()}


def length_of(kind, value):
    if kind == JSON:
        return len(value["root"]) if isinstance(value["root"], (list, dict)) else 1
    return sum(items for items, _ in value.values()) if kind == BLOOM else len(value)


def merged(target, patch):
    if not isinstance(patch, dict):
        return patch
    target = target if isinstance(target, dict) else {}
    kept = {name: value for name, value in target.items() if name not in patch}
    return kept | {name: merged(target.get(name), value) for name, value in patch.items() if value is not None}


def edit_document(parent, step):
    *way, last = ["root", *json.loads(step["path"])]
    value = json.loads(step["value"])
    for name in way:
        parent = parent[name]
    if step["do"] == "delete":
        del parent[last]
    elif step["do"] == "insert":
        parent[last:last] = value
    elif step["do"] == "append":
        parent[last] += value
    elif step["do"] == "remove":
        for index, count in zip(value[-2::-2], value[::-2]):
            del parent[last][index : index + count]
    else:
        parent[last] = value if step["do"] == "put" else merged(parent[last], value)


def edit_filter(filters, step):
    if step["do"] == "create":
        filters[step["filter"]] = [step["items"], bytearray(step["bits"] // 8)]
    elif step["do"] == "put":
        filters[step["filter"]][1][step["offset"] : step["offset"] + len(step["value"])] = step["value"]
    else:
        filters[step["filter"]][0] = step["items"]
        for bit in step["positions"]:
            filters[step["filter"]][1][bit // 8] |= 1 << bit % 8


def do_step(held, step):
    kind, value, _, times = held
    name = step.get("field", step.get("member"))
    if step["do"] == "expire":
        times.pop(name, None)
        times.update({name: step["at"]} if step["at"] else {})
    elif step["do"] == "remove" and kind in ("list", "stream"):
        for k in [k for k in value if is_removed(k, step)]:
            del value[k]
    elif step["do"] == "remove":
        value.discard(name) if kind == "set" else value.pop(name, None)
        times.pop(name, None)
    elif kind == "string":
        value.extend(bytes(max(0, step["offset"] - len(value))))
        value[step["offset"] : step["offset"] + len(step["value"])] = step["value"]
    elif kind == "set":
        value.add(name)
    elif kind == "list":
        value[step["index"]] = step["value"]
    elif kind == "stream":
        value.setdefault(id_of(step["id"]), {})[step["index"]] = name, step["value"]
    else:
        value[name] = float(step["score"]) if kind == "zset" else step["value"]
        times.pop(name, None)


def is_removed(k, step):
    if "below" in step or "from" in step:
        return k < step["below"] if "below" in step else k >= step["from"]
    return k == id_of(step["id"]) if "id" in step else k <= id_of(step["through"])


def plain(held):
    kind, value, expires_at, times = held
    if kind == "list":
        value = [value[i] for i in sorted(value)]
    elif kind == "stream":
        value = [[b"%d-%d" % i, [x for n in sorted(value[i]) for x in value[i][n]]] for i in sorted(value)]
    return kind, value, expires_at, times


def filters_of(r, key, header):
    filters, iterator = {}, 1
    for i, (items,) in enumerate(struct.iter_unpack("<16xQ29x", header[20:])):
        iterator, data = r.call("BF.SCANDUMP", key, iterator)
        filters[i] = [items, data]
    return filters


def held_by(r, key):
    kind, times = r.call("TYPE", key).decode(), {}
    command = {
        "string": ("GET", key),
        "hash": ("HGETALL", key),
        "set": ("SMEMBERS", key),
        "zset": ("ZRANGE", key, 0, -1, "WITHSCORES"),
        "list": ("LRANGE", key, 0, -1),
        "stream": ("XRANGE", key, "-", "+"),
        JSON: ("JSON.GET", key),
        BLOOM: ("BF.SCANDUMP", key, 0),
    }[kind]
    value, at = r.pipeline([command, ("PEXPIRETIME", key)])
    if kind == "hash":
        value = dict(zip(value[::2], value[1::2]))
        times = {f: t for f, t in zip(value, r.call("HPEXPIRETIME", key, "FIELDS", len(value), *value)) if t > 0}
    elif kind == "zset":
        value = dict(zip(value[::2], map(float, value[1::2])))
    elif kind == JSON:
        value = {"root": json.loads(value)}
    elif kind == BLOOM:
        value = filters_of(r, key, value[1])
    return kind, set(value) if kind == "set" else value, at if at > 0 else None, times


def state_of(r, pattern):
    return {key: held_by(r, key) for key in r.call("KEYS", pattern)}


def any_command(rng, prefix):
    """A write of any type; many fail, which is no change."""

    def key(kind=""):
        return f"{prefix}{kind if kind and rng.random() < 0.9 else rng.choice('shlzex')}{rng.randrange(2)}"

    def word():
        return rng.choice([b"a", b"b", b"c", b"", b"7", b'"\\\n', b"\xff\0", "é".encode(), b"%d" % rng.randrange(30)])

    s, h, li, z, e, x = map(key, "shlzex")
    far, n, end = 4102444800000 + rng.randrange(9), rng.randrange(-3, 4), rng.choice(["LEFT", "RIGHT"])
    return rng.choice(
        [
            ("SET", s, word()), ("SET", s, word(), "PXAT", far), ("INCR", s), ("APPEND", s, word()),
            ("SETRANGE", s, n + 3, word()), ("SETBIT", s, 20 + n, 1), ("GETDEL", s), ("GETEX", s, "PERSIST"),
            ("MSET", s, word(), key("s"), word()), ("BITOP", "OR", s, key("s"), key("s")), ("SETNX", s, word()),
            ("HSET", h, word(), word(), word(), word()), ("HSET", h, word(), word()), ("HDEL", h, word(), word()),
            ("HINCRBY", h, word(), 1), ("HPEXPIREAT", h, far, "FIELDS", 2, word(), word()),
            ("HPERSIST", h, "FIELDS", 1, word()), ("HPEXPIREAT", h, 1, "FIELDS", 1, word()),
            ("LPUSH", li, word(), word()), ("RPUSH", li, word(), word(), word()), ("LPOP", li), ("RPOP", li, 2),
            ("LSET", li, n, word()), ("LREM", li, n, word()), ("LINSERT", li, "BEFORE", word(), word()),
            ("LTRIM", li, 1, -2), ("LMOVE", li, key("l"), end, "LEFT"), ("SORT", li, "ALPHA", "STORE", key("l")),
            ("ZADD", z, rng.choice([0.1, -3, "inf", 1e300, 1 / 3]), word(), n, word()), ("ZREM", z, word()),
            ("ZINCRBY", z, 0.7, word()), ("ZPOPMIN", z), ("ZUNIONSTORE", z, 2, key("z"), key("z")),
            ("ZREMRANGEBYRANK", z, 0, 1), ("SADD", e, word(), word()), ("SREM", e, word()), ("SPOP", e),
            ("SMOVE", e, key("e"), word()), ("SUNIONSTORE", e, key("e"), key("e")),
            ("XADD", x, "1-*", word(), word(), word(), word()), ("XADD", x, "MAXLEN", 4, "1-*", word(), word()),
            ("XDEL", x, f"1-{n + 3}"), ("XTRIM", x, "MAXLEN", 2), ("XGROUP", "CREATE", x, "g", 0, "MKSTREAM"),
            ("XREADGROUP", "GROUP", "g", "c", "STREAMS", x, ">"), ("DEL", key(), key()), ("RENAME", key(), key()),
            ("COPY", key(), key(), "REPLACE"), ("PEXPIREAT", key(), far), ("PERSIST", key()),
            ("EVAL", "redis.pcall('rpush', KEYS[1], 1) redis.pcall('lpush', KEYS[1], 2)", 1, li),
        ]
    )  # fmt: skip
