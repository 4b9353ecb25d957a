#!/usr/bin/env python3
"""The audit stream (docs/security/authorization.md): what it tells, where it goes, and what happens when it cannot."""

import json
import os
import signal
import site
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from access_clients import ALLOW, LITERAL, PASSWORD, READ, TOPIC, Admin, Client, Rabbit, redis, write
from local_cluster import Cluster, healthy
from node import Node, StartError, eventually
from node_stats_readers import audit_events, with_audit_file
from refusals import refusal
from runner import run_tests, test
from wire import Resp, batch_values

AUDIT = "__gomsg_audit"


def topic_lines(kafka, partitions):
    lines = []
    for index in range(partitions):
        code, _, data = kafka.fetch(AUDIT, index, 0)
        lines += [value for _, value in batch_values(data)] if code == 0 else []
    return lines


@test
def all_is_told_in_file_and_topic_but_no_password():
    node, path = with_audit_file("--audit.topic=true", "--cluster.total_partitions=2")
    with node.start():
        admin = Admin(node)
        admin.user("root", "administrator")
        admin("user add ada", "former-" + PASSWORD)
        admin("user password ada", PASSWORD)
        admin.call("ACL", "SETUSER", "ada", "+@all")
        admin("status")
        refusal(admin, "config set cluster.secret", PASSWORD)
        root, ada, r, rabbit = Client(node, "root"), Client(node, "ada"), redis(node, "ada"), Rabbit(node, "ada")
        assert root.create_topic("t", 1) == 0
        assert root.create_acls((TOPIC, "t", LITERAL, "User:bob", "::1", READ, ALLOW)) == [0]
        assert root.code(33, 0, "ii", [(b"\2", "t", [("retention.ms", "5")])], b"\0") == 0
        assert write(ada, "t") == 29
        rabbit.declare("q")
        rabbit.bind("q", "amq.topic", "k")
        r.call("ACL", "SETUSER", "eve", ">" + PASSWORD)
        r.call("CONFIG", "SET", "maxmemory", "1gb")
        admin("acl add --deny ada all key:*")
        assert refusal(r.call, "GET", b'"\n\xff\xc3\xa9')
        assert refusal(r.call, "GOMSG", "user", "password", "root", PASSWORD)
        assert refusal(r.call, "AUTH", "ada", "wrong-" + PASSWORD)
        assert refusal(rabbit.declare, "amq.x") and refusal(Rabbit, node, "root", "none")
        admin("permission clear ada /")
        assert refusal(Rabbit, node, "ada")
        assert refusal(r.call, "CONFIG", "SET", "requirepass", PASSWORD)
        admin("acl delete --deny ada all key:*")
        r.call("CONFIG", "SET", "requirepass", PASSWORD)
        expected = [
            "verb | ctl |  | user.add | root *** administrator | ok",
            "verb | ctl |  | user.add | ada *** | ok",
            "verb | ctl |  | user.password | ada *** | ok",
            "change | ctl | default | user-rules | user:ada on edited-initial sanitize-payload ~* &* +@all | ok",
            "verb | ctl |  | config.set | cluster.secret *** | failed",
            "login | kafka | root | PLAIN |  | ok",
            "login | kafka | ada | PLAIN |  | ok",
            "login | resp | ada | password |  | ok",
            "login | amqp | ada | PLAIN |  | ok",
            "change | kafka | root | topic-create | topic:t | ok",
            "change | kafka | root | rule-add | allow bob read topic:t from ::1 | ok",
            "change | kafka | root | topic-configs | topic:t retention.ms=5 | ok",
            "refusal | kafka | ada | write | topic:t | denied",
            "change | amqp | ada | queue-declare | queue:q in / | ok",
            "change | amqp | ada | bind | routing-key:k on amq.topic to queue:q in / | ok",
            "change | resp | ada | user-rules | user:eve off sanitize-payload resetchannels -@all | ok",
            "change | resp | ada | config-set | option:maxmemory=1gb | ok",
            "verb | ctl |  | acl.add | --deny ada all key:* | ok",
            'refusal | resp | ada | read | key:"\n\xffé | denied',
            "verb | resp | ada | user.password | root *** | denied",
            "login | resp | ada | password |  | denied",
            "login | amqp | root | PLAIN |  | ok",
            "verb | ctl |  | permission.clear | ada / | ok",
            "login | amqp | ada | PLAIN |  | ok",
            "refusal | amqp | ada | use | vhost:/ | denied",
            "refusal | resp | ada | alter | user:default | denied",
            "verb | ctl |  | acl.delete | --deny ada all key:* | ok",
            "change | resp | ada | config-set | option:requirepass | ok",
            "change | resp | ada | user-rules | user:default on sanitize-payload ~* &* +@all | ok",
        ]
        eventually(lambda: b"user:default on" in path.read_bytes())
        lines = path.read_bytes().splitlines()
        assert audit_events(lines) == expected, "\n".join(audit_events(lines))
        assert PASSWORD.encode() not in path.read_bytes()
        assert json.loads(lines[6])["peer"] == "%s:%d" % ada.sock.getsockname()
        assert path.stat().st_mode & 0o077 == 0
        eventually(lambda: topic_lines(root, 2) == lines)

        assert ada.fetch(AUDIT, 0, 0)[0] == 29 and AUDIT not in ada.topics()[0]
        admin("acl add ada all topic:*")
        assert ada.fetch(AUDIT, 0, 0)[0] == 0
        assert write(ada, AUDIT) == write(root, AUDIT) == ada.code(20, 1, "iis", [AUDIT], 5000) == 29

        path.rename(path.with_suffix(".old"))
        node.signal(signal.SIGHUP)
        eventually(lambda: b'"reload"' in path.read_bytes(), retry=FileNotFoundError)
        admin("shutdown")
        assert node.wait() == 0
        assert audit_events(path.read_bytes().splitlines())[-1] == "verb | ctl |  | shutdown |  | ok"


@test
def a_file_that_takes_nothing_holds_nobody_up():
    node, path = with_audit_file()
    os.mkfifo(path)
    pipe = os.open(path, os.O_RDONLY | os.O_NONBLOCK)
    with node.start():
        Admin(node)("acl add --deny * all key:*")
        r, text = Resp(node.ports["resp"]), bytearray()
        for _ in range(100):  # each line has 12 KB
            assert all("NOPERM" in str(e) for e in r.pipeline([("GET", "\1" * 2000)] * 10))
        eventually(lambda: node.metric("gomsg_audit_lines_total") == 1001)
        eventually(lambda: node.metric("gomsg_audit_dropped_total") > 0)
        eventually(lambda: "audit records were dropped" in node.log())

        def all_is_accounted_for():
            while more := os.read(pipe, 1 << 20):
                text.extend(more)
                if text.endswith(b"}\n") and b'"dropped"' in text[-200:]:
                    return True
            return False

        eventually(all_is_accounted_for, timeout=60, every=0.002, retry=BlockingIOError)
        told = [json.loads(line) for line in text.splitlines()]
        dropped = sum(e.get("count", 0) for e in told)
        assert dropped == node.metric("gomsg_audit_dropped_total")
        assert dropped + sum(e["event"] != "dropped" for e in told) == 1001
    os.close(pipe)


@test
def it_is_off_unless_asked_for_and_a_bad_file_stops_the_start():
    with Node().start() as node:
        Admin(node).user("root", "administrator")
        assert Client(node, "root").topics()[0] == {} and node.metric("gomsg_audit_lines_total") == 0
        node.stop()
        node.args.append(f"--audit.file={node.root}/missing/audit.jsonl")
        try:
            node.start()
        except StartError as e:
            assert "option=audit.file" in str(e)
        assert not node.alive()


@test("slow")
def every_node_writes_the_topic(formed=3):
    with Cluster(3, "--audit.topic=true", f"--cluster.total_partitions={formed}") as cluster:
        healthy(cluster)
        admin = Admin(cluster.members[0])
        admin.user("root", "administrator")

        def nodes_heard_of():
            readers = [Client(member, "root") for member in cluster.members]
            return {json.loads(line)["node"] for reader in readers for line in topic_lines(reader, 3)}

        eventually(lambda: len(nodes_heard_of()) == formed, every=0.1)
        for partition in range(formed):  # leaves only added partitions for the other nodes
            admin(f"cluster transfer-leader {partition} {partition + 1}")
        admin("config set cluster.total_partitions 3")
        eventually(lambda: len(nodes_heard_of()) == 3, every=0.1)


@test("slow")
def the_leader_of_an_added_partition_writes_the_topic():
    every_node_writes_the_topic(formed=2)


if __name__ == "__main__":
    run_tests()
