"""Large requests for every row of the command, API, method and route tables, built from the rows alone."""

import functools
import re
import struct
from pathlib import Path

from kafka_flexible import count as uvarint
from wire import longstr, shortstr

SOURCE = Path(__file__).resolve().parents[2]


def table_rows(path, start, rest):
    """Fails if a row has a form that `rest` does not match, so that none is left out."""
    text = (SOURCE / path).read_text()
    rows = re.findall("^" + start + rest, text, re.M | re.S)
    assert rows and len(rows) == len(re.findall("^" + start, text, re.M)), path
    return rows


# ---- Redis ----

KEYS = {"key", "key1", "key2", "source", "src", "sourcekey"}
COUNTS = {"numkeys", "numfields", "numids"}
# Arguments that need a certain form. All others are arbitrary strings.
VALUES = {
    name: value
    for value, names in {
        "0": "start cursor index offset ttl min-idle-time threshold iterator numreplicas numlocal destination-db limit",
        "1": "score increment decrement longitude latitude db bit weight rank num-matches timeout milliseconds",
        "-2": "stop end",
        "3000000": "count seconds radius capacity len width height",
        "4102444800": "unix-time-seconds",
        "4102444800000": "unix-time-milliseconds",
        "-inf": "min",
        "+inf": "max",
        "$": "path",
        "u8": "encoding",
        "0.01": "error-rate error",
        "g": "group",
        "target": "destination destkey dst newkey",
        "return ARGV": "script",
        "127.0.0.1": "host ip",
    }.items()
    for name in names.split()
}


def bulk(word):
    word = word if isinstance(word, bytes) else str(word).encode()
    return b"$%d\r\n%s\r\n" % (len(word), word)


def parse_syntax(words):
    """A list of words, and of lists for the optional parts. It takes the first of several choices."""
    choices = [[]]
    for word in words:
        if word in "]>":
            break
        if word == "|":
            choices.append([])
        else:
            choices[-1] += [parse_syntax(words)] if word == "[" else parse_syntax(words) if word == "<" else [word]
    return choices[0]


@functools.lru_cache(maxsize=12)
def repeated(words, times):
    """Each # becomes a different number."""
    pieces = b"".join(bulk(w.replace("#", "#" * 7)) for w in words).split(b"#" * 7)
    return b"".join([(b"%d" % i).join(pieces) for i in range(1000001, 1000001 + times)])


class RedisCommand:
    def __init__(self, row, port):
        strings = re.findall(r'"((?:[^"\\]|\\.)*)"', row[1])
        self.words = ([row[1].split(", ")[1].replace("JSON_", "JSON.")] if row[0] else []) + [strings[0].upper()]
        self.name, self.group, self.writes = " ".join(self.words), strings[2], "CMD_WRITE" in row[1]
        self.row = row[1]
        self.syntax = parse_syntax(iter(re.findall(r"[][<>|]|[^][<>| ]+", strings[-2])))
        self.values = {**VALUES, "port": str(port), "cluster-bus-port": str(port)}
        if self.group == "stream":
            self.values.update(start="-", end="+")
        if "LEX" in self.name:
            self.values.update(min="-", max="+")
        if "CMD_BLOCKING" in row[1] and self.writes:
            self.values.update(timeout="0.001")

    def is_string(self, word):
        return word.islower() and word not in self.values and word not in COUNTS

    def encode(self, parts, times=0, long=(None, b""), further_keys="#"):
        """`parts` has words, and tuples of words that repeat. `long` is the position and value of one word."""
        out, argc = [bulk(w) for w in self.words], len(self.words)
        for i, part in enumerate(parts):
            if isinstance(part, tuple):
                words = (
                    further_keys if w in KEYS else "#" if self.is_string(w) else self.values.get(w, w) for w in part
                )
                out.append(repeated(tuple(words), times))
                argc += len(part) * times
                continue
            if i == long[0]:
                word = long[1]
            elif part in COUNTS:
                word = 1 + times
            elif self.is_string(part):
                word = "stored" if part in KEYS else "*" if part == "pattern" else "1000000"
            else:
                word = self.values.get(part, part)
            out.append(bulk(word))
            argc += 1
        return b"".join([b"*%d\r\n" % argc, *out])

    def forms(self):
        """Its required arguments alone, and with each optional part."""

        def flatten(parts, wanted):
            for part in parts:
                if isinstance(part, str):
                    yield from [part] * (part != "...")
                elif part[-1:] == ["..."]:
                    yield tuple(flatten(part, None))
                elif part is wanted:
                    yield from flatten(part, None)

        options = [p for p in self.syntax if isinstance(p, list) and p[-1:] != ["..."]]
        return [list(flatten(self.syntax, option)) for option in [None, *options]]

    def on_stored_value(self):
        """Short requests for the key "stored"."""
        for parts in self.forms():
            yield f"{self.name} {parts}", self.encode(parts)
            if not self.writes and any(isinstance(p, tuple) and KEYS & set(p) for p in parts):
                yield f"{self.name} {parts}, repeated", self.encode(parts, 3, further_keys="stored")

    def on_many_keys(self, count):
        """Requests that name the keys from 1000001 on, if the command takes several."""
        for parts in self.forms():
            takes_many = any(isinstance(p, tuple) and KEYS & set(p) for p in parts)
            yield f"{self.name} {parts}", self.encode(parts, count * takes_many)

    def with_large_arguments(self, size):
        seen, text = set(), b'"' + b"x" * size + b'"'  # valid as JSON too
        for parts in self.forms():
            for i, part in enumerate(parts):
                if part not in seen and isinstance(part, tuple):
                    yield f"{self.name} with many {part}", self.encode(parts, size // 20 // len(part))
                elif part not in seen and self.is_string(part):
                    yield f"{self.name} with a long {part}", self.encode(parts, long=(i, text))
                seen.add(part)


def redis_commands(port):
    """Commands that name another server get this port on the loopback address."""
    rows = table_rows("protocols/resp/commands.def", r"(SUB)?COMMAND\(", r'(.*?")\)$')
    return [RedisCommand(row, port) for row in rows]


# ---- Kafka ----

WIDTHS = {"BOOL": 1, "I8": 1, "I16": 2, "U16": 2, "I32": 4, "U32": 4, "I64": 8, "F64": 8, "UUID": 16}


class KafkaRequest:
    """Its names are all "stored". One array or byte string is large, and other arrays may be null."""

    def __init__(self, key, version, name):
        self.key, self.version, self.name = key, version, name
        text = (SOURCE / f"protocols/kafka/messages/{name}.c").read_text()
        self.tables = dict(re.findall(r"kafka_field (\w+)\[\] = \{(.*?)\};", text, re.S))
        flexible, self.top = re.search(r'Request",\s*(\w+),\s*(\w+)', text).groups()
        self.flexible = self.since(flexible)

    def since(self, version):
        return version.isdigit() and self.version >= int(version)

    def fields(self, table):
        for macro, arguments in re.findall(r"KAFKA_(FIELD|ARRAY|STRUCT|NULLABLE)\((.*?)\)", self.tables[table], re.S):
            name, *a = re.split(r",\s*", arguments)
            arity, kind, first, last, null, inner = {
                "FIELD": ["ONE", *a, "", ""],
                "ARRAY": ["ARRAY", *a[:3], "", a[-1]],
                "STRUCT": ["ONE", "STRUCT", *a[:2], "", a[-1]],
                "NULLABLE": a,
            }[macro]
            if self.since(first) and (not last.isdigit() or self.version <= int(last)):
                yield name.strip('"'), arity == "ARRAY", kind, self.since(null), inner

    def large_fields(self, table):
        for name, is_array, kind, _, inner in self.fields(table):
            if is_array or kind in ("BYTES", "RECORDS"):
                yield (name,)
            if kind == "STRUCT":
                yield from ((name, *path) for path in self.large_fields(inner))

    def length(self, n, form=">i"):
        return uvarint(n + 1) if self.flexible else struct.pack(form, n)

    @staticmethod
    def number(name):
        if re.search("Generation|ReplicaId|LeaderEpoch|Acks|Timestamp", name):
            return -1
        return (
            1 << 30 if re.search("MaxBytes|Limit", name) else {"ResourceType": 2, "SessionTimeoutMs": 6000}.get(name, 0)
        )

    def structure(self, table, path, size):
        out = b""
        for name, is_array, kind, nullable, inner in self.fields(table):
            on_path, is_large = path[:1] == (name,), path == (name,)
            if kind == "STRUCT":
                item = b"\1" * (nullable and not is_array) + self.structure(inner, path[1:] if on_path else (), size)
            elif kind == "STRING":
                text = b"" if name == "MemberId" else b"stored"
                item = self.length(-1, ">h") if nullable and "Id" in name else self.length(len(text), ">h") + text
            elif kind in WIDTHS:
                item = self.number(name).to_bytes(WIDTHS[kind], "big", signed=True)
            else:
                item = self.length(size * is_large) + bytes(size * is_large)
            times = size // (len(item) + 64) if is_large else -1 if nullable and not on_path else 1
            out += self.length(times) + item * times if is_array else item
        return out + b"\0" * self.flexible

    def requests(self, size):
        for path in [(), *self.large_fields(self.top)]:
            body = struct.pack(">hhih", self.key, self.version, 1, 0) + b"\0" * self.flexible
            yield f"{self.name} v{self.version} {path}", longstr(body + self.structure(self.top, path, size))


def kafka_requests(size):
    for key, first, last, name in table_rows("protocols/kafka/apis.def", r"X\(", r"\w+, (\d+), (\d+), (\d+), (\w+)"):
        for version in sorted({int(first), int(last)}):
            yield from KafkaRequest(int(key), version, name).requests(size)


# ---- AMQP, HTTP and subcommands ----


def amqp_methods():
    """(name, class, method, fields) of what a client may send."""
    rows = table_rows(
        "protocols/amqp/methods.def", r"(?:CLIENT|BOTH)\(", r"(\w+), (\d+), (\w+), (\d+), \d,(.*?[ )])\)$"
    )
    return [(f"{r[0]}.{r[2]}", int(r[1]), int(r[3]), re.findall(r"F\((\w+), (\w+)\)", r[4])) for r in rows]


def amqp_arguments(name, fields, number, size):
    """Tables and long strings have `size` bytes. Each `number` names another new object."""
    names = {"type": "direct", "routing_key": "stored"}
    if not name.endswith(("declare", "delete")):
        names.update(queue="stored", exchange="amq.direct", source="amq.direct", destination="amq.fanout")
    out, previous = b"", None
    for kind, field in fields:
        if kind == "shortstr":
            out += shortstr(names.get(field, f"name{number}"))
        elif kind in ("table", "longstr"):
            out += longstr(shortstr(f"field{number}") + b"S" + longstr(b"x" * size))
        elif (kind, previous) != ("bit", "bit"):
            out += bytes({"bit": 1, "octet": 1, "u16": 2, "u32": 4, "u64": 8}[kind])
        previous = kind
    return out


def http_routes():
    """(method, path) with the default virtual host, and "stored" for all other names."""
    for method, path in table_rows("src/server/api/routes.def", r"ROUTE\(", r'(\w+), "([^"#]+)'):
        query = "?page=1" if path.startswith("/console/") else ""
        yield method, "/api" + re.sub(r":\w+", "stored", path.replace(":vhost", "%2F")) + query


def read_only_subcommands():
    for words, least, changes in table_rows("src/server/admin.c", r'    \{\{"', r'(.*?)"\}, (\d+), \d+, (\w+)'):
        if changes == "false":
            yield words.split('", "') + (["stored"] * int(least) + ["20"])[1:]
