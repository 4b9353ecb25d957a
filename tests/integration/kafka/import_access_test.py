#!/usr/bin/env python3
"""gomsgctl import kafka copies ACLs, SCRAM users and quotas. The source is a second node."""

import contextlib
import json
import site
import struct
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from access_clients import CLUSTER, DENY, GROUP, PASSWORD, PREFIXED, READ, Admin, Client, commit, pack, write
from admin_tools import ctl
from import_access import SMALL, acl, imported, quotas, redis_rights, scram_line, set_quota, user_names
from kafka_migration import Between, Move, once
from local_cluster import Cluster
from node import Node, eventually
from runner import run_tests, test
from sasl_clients import SaslKafka

ALL, DENIED = 2, 29
LOGIN = "--peer-user", "ada"


@contextlib.contextmanager
def source_and_target(*options):
    """The source has two topics with a record each. Only hr may read salaries."""
    with Node(*SMALL).start() as source, Node(*SMALL, *options).start() as target:
        Admin(source).user("ada", "administrator")
        k = Client(source, "ada")
        for topic in "salaries", "news":
            assert k.create_topic(topic, 1) == 0
            eventually(lambda topic=topic: write(k, topic) == 0)
        assert k.create_acls(acl("hr", "salaries")) == [0]
        yield source, k, target


def address(node):
    return f"127.0.0.1:{node.ports['kafka']}"


def reads(node, user, topic):
    code, _, records = Client(node, user).fetch(topic, 0, 0)
    assert code == DENIED or (code == 0 and records), code
    return code == 0


def acls(node):
    return sorted(
        (r["effect"], r["user"], r["resource"])
        for r in Admin(node)("acl list")
        if r["resource"].startswith(("topic:", "group:", "transactional-id:", "cluster"))
    )


@test
def acls_and_quotas_are_copied():
    with source_and_target() as (source, k, target):
        more = acl("hr", "hr-", kind=GROUP, pattern=PREFIXED), acl("ada", "kafka-cluster", ALL, kind=CLUSTER)
        assert k.create_acls(*more) == [0, 0] and commit(k, "hr-1", "salaries") == 0
        set_quota(k, [("user", "hr"), ("client-id", None)], "consumer_byte_rate", 1e6)
        set_quota(k, [("user", None)], "producer_byte_rate", 1)  # it would stall the import
        for name in "hr", "shop":
            Admin(target).user(name)
        where = "-s", f"127.0.0.1:{target.ports['resp']}"
        assert "temporary administrator" in imported(target, "kafka", address(source), *LOGIN, *where, code=1).said
        done = imported(target, "kafka", address(source), *LOGIN)
        assert done.access["copied"] == {"acls": 3, "quotas": 2} and done.access["state"] == "DIFFERS", done
        assert done.names("MISSING") == ["ada"] and "MISSING user ada: it needs a password" in done.said, done
        assert acls(target) == acls(source) and user_names(target) == ["guest", "hr", "shop"]
        assert [reads(target, user, "salaries") for user in ("hr", "shop", None)] == [True, False, False]
        assert reads(target, "shop", "news")
        Admin(target).user("root", "administrator")
        assert quotas(Client(target, "root")) == quotas(k) != []


@test
def changes_at_the_source_follow_and_a_rerun_finds_revoked_acls():
    with source_and_target() as (source, k, target):
        assert k.create_acls(acl("temp", "salaries"), acl("late", "salaries")) == [0, 0]
        with Move(target, "import", address(source), *LOGIN, env={"GOMSG_PEER_PASSWORD": PASSWORD}) as move:
            move.follows()
            assert k.delete_acls(*acl("temp", "salaries")) and k.create_acls(acl("hr", "news")) == [0]
            move.cut_over()
        assert acls(target) == acls(source)
        assert imported(target, "kafka", address(source), *LOGIN).access["copied"] == {}
        assert k.delete_acls(*acl("late", "salaries")) and write(k, "salaries") == 0
        said = imported(target, "kafka", address(source), *LOGIN, code=1).said
        assert "CONFLICT acl allow late read topic:salaries" in said, said
        Admin(target).user("hr")
        assert Client(target, "hr").fetch("salaries", 0, 0)[1] == 1


@test
def a_rerun_removes_the_account_of_a_killed_import():
    with source_and_target() as (source, k, target):
        assert k.create_acls(acl("ANONYMOUS", "salaries", ALL)) == [0]
        with Move(target, "import", address(source)) as move:
            move.follows()
        assert len(user_names(target)) == 2 and len(acls(target)) == 2
        text = ctl(target, "import", "kafka", address(source), "--once")
        assert text.splitlines()[-1].split() == ["access", "(ACLs)", "2", "2", "-", "-", "-", "DIFFERS"], text
        assert user_names(target) == ["guest"] and acls(target) == acls(source)


@test
def no_record_is_copied_if_the_acls_cannot_protect_it():
    with source_and_target() as (source, k, target):
        admin, words = Admin(target), ("kafka", address(source), *LOGIN)
        dry = imported(target, *words, "--dry-run")
        assert dry.access["copied"] == {"acls": 1} and "would copy acls 1" in dry.said and acls(target) == []
        admin("acl add * read topic:sal*")
        assert imported(target, *words, "--dry-run", code=1).names("CONFLICT") == ["allow * read topic:sal*"]
        imported(target, *words, code=1)
        admin("acl delete * read topic:sal*")
        admin("acl delete --deny * default topic:sal*")
        admin.call("ACL", "SETUSER", "hr", "on", ">other", "~hr:*", "+get")
        assert "CONFLICT user hr" in imported(target, *words, code=1).said
        assert k.create_acls(acl("ada", "kafka-cluster", ALL, kind=CLUSTER)) == [0]
        assert "CLUSTER_AUTHORIZATION_FAILED" in imported(target, *words[:2], code=1).said
        assert admin("topics") == [] and acls(target) == []
        assert imported(target, *words, "--skip-access").names("UNKNOWN") == ["--skip-access"]
        assert reads(target, None, "salaries") and acls(target) == []


def like_kafka(source, settings, change=lambda answer: answer):
    """Stands before the source, with these broker settings. `change` edits the answer to DescribeAcls."""

    def hook(request, forward):
        api = struct.unpack_from(">h", request)[0]
        if api == 32 and request[22] == 4:
            rows = [(name, b"\xff\xff" if v is None else v, b"\1\4\0", []) for name, v in settings.items()]
            return request[4:8] + pack(0, [(b"\0\0\xff\xff\4", "1", rows)])
        return change(forward(request)) if api == 29 else forward(request)

    return Between(source.ports["kafka"], hook).address


@test
def the_default_of_deny_is_kept():
    standard = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}
    hidden = standard | {"allow.everyone.if.no.acl.found": None, "super.users": None}
    with source_and_target() as (source, _, target):
        Admin(target).user("shop")
        assert imported(target, "kafka", like_kafka(source, standard), "--topics", "news").names("UNKNOWN") == []
        assert not reads(target, "shop", "news")
        for question in "read group:g", "write transactional-id:t", "alter-configs cluster":
            assert not Admin(target).allows("shop " + question)
        words = "kafka", like_kafka(source, hidden), "--topics", "news"
        assert imported(target, *words).names("UNKNOWN") == ["allow.everyone.if.no.acl.found", "super.users"]
        assert not reads(target, "shop", "news")
        assert "the export does not copy" in once(target, "export", address(source))[1]
        imported(target, *words, "--acl-default", "allow")
        assert reads(target, "shop", "news") and acls(target) == acls(source)
        assert "allow or deny" in imported(target, *words, "--acl-default", "open", code=2).said


@test
def acls_that_cannot_be_copied_keep_their_topics_closed():
    with source_and_target() as (source, k, target):
        assert k.delete_acls(*acl("hr", "salaries"))
        rules = acl("team", "salaries"), acl("guest", "salaries"), acl("team", "news", READ, DENY), acl("shop", "news")
        assert k.create_acls(*rules) == [0] * 4 and k.create_acls(acl("ANONYMOUS", "*", ALL)) == [0]
        groups = like_kafka(source, {}, lambda answer: answer.replace(b"User:team", b"Unit:team"))
        Admin(target).user("shop")
        missing = imported(target, "kafka", groups, "--acl-default", "allow").names("MISSING")
        assert [name.split()[1] for name in missing if " " in name] == ["Unit:team", "guest", "Unit:team"], missing
        assert not reads(target, "shop", "news") and not Admin(target).allows("guest read topic:salaries")


@test
def a_source_without_an_authorizer_stays_open():
    with source_and_target() as (source, _, target):
        disabled = like_kafka(source, {}, lambda answer: answer[:4] + pack(0, b"\0\x36\xff\xff", []))
        imported(target, "kafka", disabled, "--topics", "news")
        assert acls(target) == [] and reads(target, None, "news")


DENIES = "--kafka.allow_everyone_if_no_acl_found=false"


@test(cases={"plain": ("PLAIN",), "scram": ("SCRAM-SHA-512",)})
def the_target_may_require_a_login(mechanism):
    with source_and_target(f"--security.listeners=kafka trust_loopback=false mechanisms={mechanism}") as (s, _, target):
        assert imported(target, "kafka", address(s), *LOGIN).access["copied"] == {"acls": 1}
        assert user_names(target) == ["guest"]
        Admin(target).user("root", "administrator")
        assert imported(target, "kafka", address(s), *LOGIN, "-u", "root").access["copied"] == {}


@test
def a_target_that_denies_by_default_says_so():
    with source_and_target(DENIES, "--kafka.super_users=User:boss") as (source, _, target):
        imported(target, "kafka", address(source), *LOGIN, "--skip-access")
        done = imported(target, "kafka", address(source), *LOGIN)
        assert "kafka.allow_everyone_if_no_acl_found" in done.names("MISSING"), done
        admin = Admin(target)
        for user in "boss", "shop":
            admin.user(user)
            assert reads(target, user, "news") == admin.allows(user + " read topic:news") == (user == "boss")
        with Node(*SMALL).start() as third:
            Admin(third).user("shop")
            imported(third, "kafka", address(target), "--peer-user", "boss")
            assert not reads(third, "shop", "news")


@test
def verifiers_come_from_a_file():
    with source_and_target() as (source, _, target):
        for name in "hr", "known", "forgotten":
            assert SaslKafka(source.ports["kafka"]).alter(name, 1, PASSWORD) == 0
        Admin(target)("user add known other")
        file = Path(target.root, "verifiers")
        words = "kafka", address(source), *LOGIN, "--scram-file", file
        attributes = dict(pair.split("=", 1) for pair in scram_line("hr").split("=", 1)[1].split(","))
        data = {"name": "hr", "mechanism": 1, "salt": attributes["salt"], "iterations": 4096}
        data |= {"storedKey": attributes["stored_key"], "serverKey": attributes["server_key"]}
        record = "| offset: 3 payload: " + json.dumps({"type": "USER_SCRAM_CREDENTIAL_RECORD", "data": data})
        lines = [scram_line("hr", "old"), record + "\r\n", scram_line("known"), scram_line("deleted"), "# end\n"]
        file.write_text("".join(lines))
        done = imported(target, *words)
        assert done.names("MISSING") == ["ada", "forgotten"] and done.names("UNKNOWN") == ["known"], done
        assert user_names(target) == ["guest", "hr", "known"] and Client(target, "known").login != 0
        assert SaslKafka(target.ports["kafka"]).login("hr", PASSWORD, "SCRAM-SHA-256").fetch("salaries", 0, 0)[2]
        assert redis_rights(target.ports["resp"], "hr", PASSWORD) == [] and not Admin(target).allows("hr use vhost:/")
        assert imported(target, *words, "--replace-users").access["copied"] == {"users": 1}
        assert Client(target, "known").login == 0
        good = scram_line("hr")
        for bad in "hr secret", good.replace("4096", "1"), good.replace("256", "512"), "x" * 9000, "\0\n\0":
            file.write_text(good + bad)
            said = imported(target, *words, code=2).said
            assert "verifiers:2: " in said and "secret" not in said, said
        file.write_text("\u00a0" + good)
        assert "verifiers:1: the line contains a no-break space" in imported(target, *words, code=2).said


@test(cases={"verifiers_with_a_bom": ("utf-8-sig", "\n"), "verifiers_in_utf16": ("utf-16", "\r\n")})
def a_verifier_file_is_read_as_editors_save_it(encoding, newline):
    with source_and_target() as (source, _, target):
        for name in "billing", "shipping":
            assert SaslKafka(source.ports["kafka"]).alter(name, 1, PASSWORD) == 0
        file = Path(target.root, "verifiers")
        text = scram_line("billing") + "  # indented\n    " + scram_line("shipping").replace(" ", "\t")
        file.write_bytes(text.replace("\n", newline).encode(encoding))
        imported(target, "kafka", address(source), *LOGIN, "--scram-file", file)
        assert user_names(target) == ["billing", "guest", "shipping"]


@test("slow")
def thousands_of_acls_reach_a_cluster():
    with source_and_target() as (source, k, _), Cluster(3) as cluster:
        assert set(k.create_acls(*[acl(f"u{i % 700}", f"t{i}") for i in range(12000)])) == {0}
        first, last = cluster.nodes[1], cluster.nodes[3]
        assert imported(first, "kafka", address(source), *LOGIN).access["copied"] == {"acls": 12001}
        assert acls(last) == acls(source) and user_names(first) == ["guest"]


run_tests()
