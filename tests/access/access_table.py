"""The recorded answers of the real servers, in the files answers/SERVER.txt.

A line "= LETTER RIGHTS" defines a letter. The other lines have a configuration's name, a digest of its files and
clients, and one letter for each client of access_probes.clients_of, with a space between listeners.
"""

import hashlib
import itertools
import string
from pathlib import Path

from access_configurations import Configuration
from access_probes import clients_of

FOLDER = Path(__file__).parent / "answers"
PEERS = {"redis": ("redis", "valkey"), "kafka": ("kafka",), "rabbitmq": ("rabbitmq",)}
Rows = dict[str, tuple[str, list[list[str]]]]  # name: digest, and the answers on each listener


def digest(c: Configuration) -> str:
    return hashlib.sha256(repr((c.files, clients_of(c.listeners))).encode()).hexdigest()[:8]


def read(peer: str) -> Rows:
    path, legend, rows = FOLDER / f"{peer}.txt", {".": ""}, {}
    for line in path.read_text().splitlines() if path.exists() else ():
        first, second, *rest = line.split()
        if first == "=":
            legend[second] = " ".join(rest)
        elif first != "#":
            rows[first] = second, [[legend[letter] for letter in listener] for listener in rest]
    return rows


def write(peer: str, version: str, rows: Rows) -> None:
    found = sorted({answer for _, listeners in rows.values() for answer in itertools.chain(*listeners)} - {""})
    letters = dict(zip(found, string.ascii_letters))
    text = f"# {version}; written by tests/access/record. A dot is a refused client.\n"
    text += "".join(f"= {letter} {answer}\n" for answer, letter in letters.items())
    for name, (checksum, listeners) in sorted(rows.items()):
        codes = " ".join("".join(letters.get(answer, ".") for answer in listener) for listener in listeners)
        text += f"{name} {checksum} {codes}\n"
    (FOLDER / f"{peer}.txt").write_text(text)


def recorded(peer: str, c: Configuration) -> list[str]:
    checksum, listeners = read(peer).get(c.name, ("", []))
    assert checksum == digest(c), f"{c.key} has changed; run tests/access/record {peer}"
    return list(itertools.chain(*listeners))
