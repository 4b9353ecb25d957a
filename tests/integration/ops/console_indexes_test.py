#!/usr/bin/env python3
"""The console's routes that list and query search indexes."""

import base64
import site
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from console_fixtures import visitor
from node import Node
from runner import run_tests, test
from wire import Resp

SMALL = "--node.threads=1", "--cluster.total_partitions=2"
SEARCH = "/console/index/search?name="


def names(page, member="name"):
    return [base64.b64decode(item[member]["base64"]) for item in page["items"]]


@test
def indexes_and_results_have_pages():
    with Node(*SMALL).start() as node:
        r, api = Resp(node.ports["resp"]), visitor(node)
        assert names(api.get("/console/indexes")) == []
        for i in range(26):
            r.call("FT.CREATE", f"i{i:02}", "PREFIX", 1, f"{i}:", "SCHEMA", "n", "NUMERIC")
            r.call("HSET", f"0:{i}", "n", i)
        assert names(api.get("/console/indexes?page=2")) == [b"i25"]
        assert [i["num_docs"] for i in api.get("/console/indexes?name=00")["items"]] == [26]
        pages = [api.get(f"{SEARCH}i00&query=@n:[1%2099]&page={n}") for n in (1, 2, 3, 4)]
        assert len({key for page in pages for key in names(page, "key")}) == pages[0]["filtered_count"] == 25
        r.call("HSET", "1:big", "n", 1, "blob", bytes(5 << 20))
        assert names(api.get(SEARCH + "i01&keys_only=1"), "key") == [b"1:big"]
        for rest, text in (("i01", "too large"), ("i00&query=(", "Syntax"), ("", "no such"), ("i00&page=0", "page")):
            assert text in api("GET", SEARCH + rest, status=400)["reason"]
        assert "error" in api.get("/console/index")


@test
def the_redis_acl_applies():
    with Node(*SMALL).start() as node:
        r = Resp(node.ports["resp"])
        for name in ("open", "secret"):
            r.call("FT.CREATE", name, "PREFIX", 1, name, "SCHEMA", "t", "TEXT")
            r.call("HSET", name + ":1", "t", "hello")
        r.call("ACL", "SETUSER", "reader", "on", ">s3cret", "%R~open*", "+@read")
        r.call("ACL", "SETUSER", "getter", "on", ">s3cret", "~*", "+get")
        r.call("ACL", "SETUSER", "default", "resetkeys", "~open*")
        for api in (visitor(node, "reader"), visitor(node)):
            assert names(api.get("/console/indexes")) == [b"open"]
            assert names(api.get(SEARCH + "open"), "key") == [b"open:1"]
            assert "NOPERM" in api("GET", SEARCH + "secret", status=401)["reason"]
            assert set(api.get("/console/index?name=secret")) == {"name", "error"}
        r.call("ACL", "SETUSER", "default", ">word")
        for api in (visitor(node, "getter"), visitor(node)):
            api("GET", SEARCH + "open", status=401)
            api("GET", "/console/indexes", status=401)


if __name__ == "__main__":
    run_tests()
