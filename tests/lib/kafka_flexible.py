"""Kafka's flexible versions (KIP-482) by their fields, and the requests of groups that tests make so."""

import struct

from access_clients import WIDTHS, Client
from wire import unvarint

NONE = b"\0"  # a null string or array


def count(n):
    return bytes([n]) if n < 128 else bytes([n & 127 | 128]) + count(n >> 7)


def pack(*values):
    """str: a string; None: null; int: 32 bits; list: an array; tuple: a structure; bytes: as they are."""
    out = b""
    for v in values:
        if isinstance(v, (str, list)):
            out += count(len(v) + 1) + (v.encode() if isinstance(v, str) else pack(*v))
        elif isinstance(v, int):
            out += struct.pack(">i", v)
        else:
            out += pack(*v) + b"\0" if isinstance(v, tuple) else NONE if v is None else v
    return out


def read_count(data, at):
    zigzag, at = unvarint(data, at)
    return (zigzag << 1 if zigzag >= 0 else ~zigzag << 1 | 1) - 1, at


def read(form, data, at):
    """b h i q numbers, u a uuid, s a string, I and S arrays of numbers and strings, a list an array of
    structures, a tuple one structure, a tuple that begins with "?" one that may be null."""
    out = []
    for f in form:
        if isinstance(f, tuple):
            value, at = (None, at + 1) if f[0] == "?" and data[at] == 255 else read(f, data, at + (f[0] == "?"))
            at += value is not None
            out.append(value)
        elif isinstance(f, list) or f in ("I", "S"):
            n, at = read_count(data, at)
            out.append([])
            for _ in range(n):
                (item,), at = read([tuple(f)] if isinstance(f, list) else f.lower(), data, at)
                out[-1].append(item)
        elif len(f) > 1:
            more, at = read(f, data, at)
            out += more
        elif f in WIDTHS:
            out += struct.unpack_from(WIDTHS[f], data, at)
            at += struct.calcsize(WIDTHS[f])
        elif f != "?":
            n, at = (16, at) if f == "u" else read_count(data, at)
            out.append(None if n < 0 else data[at : at + n] if f == "u" else data[at : at + n].decode())
            at += max(n, 0)
    return out, at


def ask(k, api, version, form, *fields):
    k.request(api, version, b"\0" + pack(fields))
    return read(form, k.response(), 1)[0]


def heartbeat(k, group, member, epoch=0, names=None, regex=None, owned=None, instance=None, assignor=None):
    """(code, epoch, assignment as a set of (topic id, index), or None)"""
    joins = epoch == 0
    held = [] if joins else None if owned is None else [(t, [i]) for t, i in owned]
    fields = group, member, epoch, instance, None, 60000 if joins else -1, names, regex, assignor, held
    _, code, _, _, epoch, _, told = ask(k, 68, 1, ["ihssii", ("?", ["uI"])], *fields)
    return code, epoch, told and {(t, i) for t, indexes in told[0] for i in indexes}


def describe_group(k, group):
    """(code, state, {member: (epoch, type, {(topic, index)})})"""
    member = ["sssissSs", (["usI"],), (["usI"],), "b"]
    ((code, _, _, state, *_, members, _),) = ask(k, 69, 1, ["i", ["hsssiis", member, "i"]], [group], b"\0")[1]
    return code, state, {m[0]: (m[3], m[10], {(t, i) for _, t, ids in m[8][0] for i in ids}) for m in members}


def list_groups(k, states=(), types=()):
    return {g[0]: (g[2], g[3]) for g in ask(k, 16, 5, ["ih", ["ssss"]], list(states), list(types))[2]}


def describe_partitions(k, names, limit=2000, cursor=None):
    """([(code, name, [(index, leader, replicas, in sync)])], next cursor)"""
    form = ["i", ["hsub", ["hiiiIIIII"], "i"], ("?", "si")]
    _, topics, cursor = ask(k, 75, 0, form, [(n,) for n in names], limit, b"\1" + pack(cursor) if cursor else b"\xff")
    return [(t[0], t[1], [(p[1], p[2], p[4], p[5]) for p in t[4]]) for t in topics], cursor and tuple(cursor)


class At(Client):
    def __init__(self, port):
        super().__init__(type("Node", (), {"ports": {"kafka": port}}))
