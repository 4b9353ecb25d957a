"""Permission patterns are PCRE (docs/security/authorization.md, "Patterns")."""

import site
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from access_clients import PASSWORD, Admin
from node import Node
from refusals import refusal
from runner import run_tests, test
from wire import Amqp


@test
def an_escaped_hyphen_in_brackets_is_a_hyphen():
    with Node().start() as node:
        admin = Admin(node)
        for user, pattern in ("ada", r"^[a-z0-9\-_]+$"), ("bob", r"^[^\-_]+$"):
            admin.user(user)
            admin("permission set", user, "/", pattern, pattern, pattern)
        Amqp(node.ports["amqp"], "ada", PASSWORD).declare("new-orders")
        assert "403" in refusal(Amqp(node.ports["amqp"], "bob", PASSWORD).declare, "new-orders")
        assert r"write \b" in refusal(admin, "permission set bob /", r"\<a\>", "", "")


@test
def doctor_lists_the_patterns_that_differ_in_posix():
    different = [r"^[^\-_]+$", r"[]a\.]", r"[[:digit:]\.]", "^a+?$", "a{2}+"]
    same = [r"^amq\.gen-.*", r"[a-z]\.", r"\[\.\]", r"[\w\-]", r"^(?!a)[\.]", r"a\*+", "^{username}$"]
    with Node().start() as node:
        admin = Admin(node)
        for number, pattern in enumerate(different + same):
            admin.user(f"u{number}")
            admin("permission set", f"u{number}", "/", pattern, pattern, pattern)
        rows = [row for row in admin("doctor") if row["check"] == "patterns"]
        assert sorted(row["finding"].split('"')[1] for row in rows) == sorted(different), rows
        assert {row["level"] for row in rows} == {"warn"} and all(row["advice"] for row in rows)


@test
def a_deny_rule_must_be_unambiguous_but_deletion_takes_any_pattern():
    with Node().start() as node:
        admin = Admin(node)
        for pattern, advice in (r"[\-_]", "omit the backslash"), ("a.*+b", "one quantifier"), (r"\<a", r"write \b"):
            assert advice in refusal(admin, "acl add --deny ada read", "queue:~" + pattern)
            assert "no such rule" in refusal(admin, "acl delete --deny ada read", "queue:~" + pattern)
        for rule in r"ada read queue:~[\/]", "--deny ada read queue:~[{,}]", r"--deny ada read queue:~^\w+\<x\>$":
            admin("acl add " + rule)
            admin("acl delete " + rule)


@test
def a_pattern_that_is_slow_to_compile_is_refused():
    wide, narrow = "(*UTF)(?i)[!-\U0010ffff]", "(*UTF)(?i)[\u0430-\u044f]"
    with Node().start() as node:
        admin = Admin(node)
        admin.user("ada")
        assert "too wide" in refusal(admin, "permission set ada /", wide, "", "")
        assert "too wide" in refusal(admin, "policy set / p", wide, '{"max-length":1}')
        admin("permission set ada /", narrow, "", "")
        admin("policy set / p", narrow, '{"max-length":1}')


if __name__ == "__main__":
    run_tests()
