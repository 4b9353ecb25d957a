#!/usr/bin/env python3
"""Which writes a Redis reply waits for, and when it stops waiting."""

import site
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from held_replies import (
    LONG_TIMERS,
    answered,
    is_closed_without_reply,
    primary_cluster,
    primary_of,
    replicas_stopped,
    send,
    send_write,
)
from node import eventually
from resp_commands import client
from runner import run_tests, test

WRITES = ["SET changed new", "SET created new", "DEL deleted", "RENAME source target", "PEXPIRE expired 1"]
DEPENDENT_READS = [
    (["GET changed"], b"new"),
    (["GET created"], b"new"),
    (["EXISTS deleted"], 0),
    (["GET source"], None),
    (["GET target"], b"old"),
    (["GET expired"], None),
    (["MGET absent changed"], [None, b"new"]),
    (["MULTI", "GET absent", "GET changed", "EXEC"], [None, b"new"]),
    (["EVAL return(redis.call('get','changed')) 0"], b"new"),
    (["SORT_RO names BY nosort GET *"], [b"new"]),
    (["KEYS created"], [b"created"]),
    (["SETNX created other"], 0),
]
# Keys share the server's entries by hash, so a few of these may wait.
OTHER_KEYS = [f"other{i}" for i in range(8)]
INDEPENDENT_READS = [
    (["GET {}"], b"old"),
    (["EXISTS absent{}"], 0),
    (["MGET {} {}"], [b"old", b"old"]),
    (["MULTI", "GET {}", "STRLEN {}", "EXEC"], [b"old", 3]),
    (["EVAL return(redis.call('get',KEYS[1])) 1 {}"], b"old"),
]


@test("faults", cases={f"a_read_waits_only_for_its_own_keys_at_{ack}": (ack,) for ack in ("quorum", "synced")})
def a_read_waits_only_for_its_own_keys(ack):
    with primary_cluster(ack, **LONG_TIMERS) as cluster:
        primary = primary_of(cluster)
        keys = ["changed", "deleted", "source", "expired", *OTHER_KEYS]
        client(primary).pipeline([("RPUSH", "names", "changed"), *(("SET", key, "old") for key in keys)])
        with replicas_stopped(cluster, primary):
            writers = [send_write(primary, write) for write in WRITES]
            for commands, expected in INDEPENDENT_READS:
                readers = [send(primary, *(c.replace("{}", key) for c in commands)) for key in OTHER_KEYS]
                eventually(lambda readers=readers: len(answered(readers)) > len(readers) // 2, 10)
                assert all(c.reply() == expected for c in answered(readers)), commands
            assert b"db0:keys=" in client(primary).call("INFO")
            readers = [send(primary, *commands) for commands, _ in DEPENDENT_READS]
            assert not answered(writers + readers)
        assert [c.reply() for c in readers] == [expected for _, expected in DEPENDENT_READS]


@test("faults")
def a_read_waits_for_writes_that_do_not_name_its_key():
    with primary_cluster("quorum", **LONG_TIMERS) as cluster:
        primary = primary_of(cluster)
        for write in ("FLUSHALL", "SWAPDB 0 1"):
            client(primary).call("SET", "key", "old")
            with replicas_stopped(cluster, primary):
                writer = send_write(primary, write)
                reader = send(primary, "GET key")
                assert not answered([writer, reader]), write
            assert (writer.reply(), reader.reply()) == (b"OK", None)


@test("faults")
def a_held_reply_ends_with_the_lease():
    with primary_cluster("synced") as cluster:
        primary = primary_of(cluster)
        # The loss of the primary role disconnects only the clients that do not administer the cluster.
        writer = client(primary)
        writer.call("GOMSG", "status")
        with replicas_stopped(cluster, primary):
            writer.send(writer.encode("SET", "key", "new"))
            assert is_closed_without_reply(writer)


if __name__ == "__main__":
    run_tests()
