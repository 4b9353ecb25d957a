"""Details of search in which GoMsg follows Redis, although the Redis documentation does not state them."""

import site
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from node import Node
from runner import run_tests, test


def check_expressions(expected: dict[str, bytes]) -> None:
    with Node("--cluster.total_partitions=1") as node:
        node.start()
        r = node.resp()
        r.call("FT.CREATE", "i", "SCHEMA", "word", "TAG")
        r.call("HSET", "k", "word", "hello", "empty", "")
        for expression, value in expected.items():
            _, row = r.call("FT.AGGREGATE", "i", "*", "LOAD", 2, "word", "empty", "APPLY", expression, "AS", "x")
            assert row[-2:] == [b"x", value], (expression, row)


@test
def an_empty_string_converts_to_zero() -> None:
    check_expressions({"@empty + 2": b"2", "abs(@empty)": b"0", "@empty > -1": b"1", '@empty == "0"': b"0"})


@test
def a_substring_that_starts_before_the_text_is_empty() -> None:
    check_expressions({"substr(@word, -1000, 2)": b"", "substr(@word, -5, 2)": b"he"})


run_tests()
