#!/usr/bin/env python3
"""The console in Chromium; skipped without it (Debian: chromium chromium-driver python3-selenium).

--long          all forms; a move; a million keys and 100,000 queues, with the times until the pages are there
--shots=DIR     a busy cluster: every page at three widths and in both themes, as pictures
"""

import contextlib
import functools
import json
import os
import random
import shutil
import site
import struct
import sys
import threading
import time
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from admin_tools import admin
from amqp_cluster import amqp, formed
from console_fixtures import commit, fill, timed, user, visitor
from details_fixture import NAME, TOPIC, cluster_with_clients
from node import UNREACHABLE, Node, eventually
from reassignment_fixture import fill as fill_partitions
from reassignment_fixture import join, seeding
from runner import Skip, Test, run_and_exit, run_tests, test
from wire import Amqp, Kafka, Resp, batch

SYSTEM_PYTHON = "/usr/bin/python3"
try:
    from selenium import webdriver
    from selenium.webdriver.chrome.service import Service
    from selenium.webdriver.common.keys import Keys
except ImportError:
    if sys.executable != SYSTEM_PYTHON and os.path.exists(SYSTEM_PYTHON) and "GOMSG_TEST_AGAIN" not in os.environ:
        os.execve(SYSTEM_PYTHON, [SYSTEM_PYTHON, "-B", *sys.argv], {**os.environ, "GOMSG_TEST_AGAIN": "1"})
    webdriver = None

MARKUP = "<img src=x onerror=alert(1)>"


class NetworkChangedError(Exception):
    """Chromium drops its requests when the machine's interfaces change, as they do in tests of faults."""


class Browser:
    def __init__(self, driver, node):
        self.driver, self.run = driver, driver.execute_script
        self.base = f"http://{getattr(node, 'host', '127.0.0.1')}:{node.ports['http']}/"

    def sees(self, *texts):
        def shown():
            text = self.run("return document.body.innerText")
            assert all(t in text for t in texts) and "Loading…" not in text, (texts, text)
            return text

        return eventually(shown, every=0.05, retry=AssertionError)

    def open(self, page, *texts):
        self.driver.get(self.base + "#/" + page)
        return self.sees(*texts)

    def press(self, *keys):
        webdriver.ActionChains(self.driver).send_keys(*keys).perform()

    def tab_to(self, text):
        """Presses Tab until the focus is on something that says so."""
        said = "const e = document.activeElement; return (e.labels?.[0]?.firstChild ?? e).textContent"
        for _ in range(60):
            self.press(Keys.TAB)
            if self.run(said) == text:
                return
        raise AssertionError(f"the keyboard does not reach {text}")

    def use(self, text):
        self.tab_to(text)
        self.press(Keys.ENTER)

    def click(self, text):
        """Clicks the first control with this text, in the dialog if one is open."""
        script = """const scope = document.querySelector('dialog') ?? document.querySelector('main');
            const e = [...scope.querySelectorAll('button, a, summary')].find(e => e.textContent === arguments[0]);
            e?.click(); return !!e"""
        eventually(lambda: self.run(script, text), every=0.05)

    def fill(self, **values):
        script = """const scope = document.querySelector('dialog') ?? document;
            for (const [name, value] of arguments[0]) {
              const e = scope.querySelector(`[name=${name}]`);
              e.value = value; e.dispatchEvent(new Event('change', {bubbles: true}));
            }"""
        self.run(script, list(values.items()))

    def submit(self, opener, label, **values):
        """Opens a dialog, fills it in, and waits until it has succeeded."""

        def closed():
            text = self.run("return document.querySelector('dialog')?.innerText")
            assert text is None, text
            return True

        self.click(opener)
        self.fill(**values)
        self.click(label)
        eventually(closed, every=0.05, retry=AssertionError)

    def log_in(self, name, password):
        self.sees("Password or token")
        self.press(name, Keys.TAB, password, Keys.ENTER)
        self.sees("Log out")

    def look(self, width, theme="light", height=900):
        metrics = {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": False}
        self.driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", metrics)
        features = [{"name": "prefers-color-scheme", "value": theme}]
        self.driver.execute_cdp_cmd("Emulation.setEmulatedMedia", {"features": features})

    def fits(self):
        return self.run("const e = document.documentElement; return e.scrollWidth <= e.clientWidth")


@contextlib.contextmanager
def browser(node):
    options = webdriver.ChromeOptions()
    options.binary_location = shutil.which("chromium")
    for flag in ("headless=new", "no-sandbox", "disable-gpu", "disable-dev-shm-usage", "hide-scrollbars"):
        options.add_argument("--" + flag)
    for flag in ("disable-background-networking", "disable-component-update", "no-proxy-server"):
        options.add_argument("--" + flag)
    options.add_argument("--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.*")
    options.set_capability("goog:loggingPrefs", {"browser": "SEVERE"})
    driver = webdriver.Chrome(service=Service(shutil.which("chromedriver")), options=options)
    try:
        yield Browser(driver, node)
    except Exception as failure:
        said = driver.get_log("browser")
        print("# the browser said:", said)
        if "ERR_NETWORK_CHANGED" in str(said):
            raise NetworkChangedError from failure
        raise
    else:
        errors = [line for line in driver.get_log("browser") if line["source"] != "network"]
        assert errors == [], errors
    finally:
        driver.quit()


def again_if_disturbed(test):
    @functools.wraps(test)
    def run():
        for _ in range(3):
            with contextlib.suppress(NetworkChangedError):
                return test()
        return test()

    return run


@test
@again_if_disturbed
def an_index_is_listed_and_queried():
    with Node().start() as node, browser(node) as b:
        r, long = Resp(node.ports["resp"]), "w" * 120
        vector = "VECTOR", "FLAT", 6, "DIM", 8, "DISTANCE_METRIC", "L2", "TYPE"
        fields = "title", "TEXT", long, "TAG", "v", *vector, "FLOAT32", "half", *vector, "FLOAT16"
        r.call("FT.CREATE", MARKUP + long, "PREFIX", 2, "doc:", long, "SCHEMA", *fields)
        vectors = "v", struct.pack("<8f", 0.1, *range(7)), "half", struct.pack("<8e", -1.5, *range(7))
        for i in range(12):
            r.call("HSET", f"doc:{i}{long * (i % 2)}", "title", f"word{i} {MARKUP}", long, b"\xff", *vectors)

        def sees(*texts):
            b.sees(*texts)
            for width in (360, 640, 1280):
                b.look(width)
                assert b.fits() and b.run("return document.querySelector('main img')") is None, texts

        b.open("indexes")
        sees(MARKUP, "12")
        b.click(MARKUP + long)
        sees("12 documents", "1 of 2", "[0.1, 0, 1, 2, 3, 4, …]", "[-1.5, 0, 1,", r"\xff", "@title")
        b.click("Next")
        sees("2 of 2")
        for query, shown in (("@nothing:x", "Unknown field"), ("word4", "1 document")):
            b.fill(query=query)
            b.click("Search")
            sees(shown)
        b.click("doc:4")
        b.sees("Expires in")


@test
@again_if_disturbed
def every_page_by_keyboard_on_a_narrow_screen():
    with Node().start() as node, browser(node) as b:
        r, k, root = Resp(node.ports["resp"]), Kafka(node.ports["kafka"]), user(node, "root", "administrator")
        r.call("HSET", b"odd:\xff\\\xe2\x80\xae" + b"w" * 80, MARKUP, b"\0\xfe")
        k.create_topic("orders", 1)
        k.produce("orders", 0, batch([MARKUP.encode()] * 77))
        commit(k, MARKUP, "orders", {0: 10})
        root("PUT", "/queues/%2F/work", {"durable": True})
        b.look(360)

        def sees(*texts):
            b.sees(*texts)
            assert b.fits() and b.run("return document.querySelector('main img')") is None, texts

        b.open("", "1 of 1 node up", "commands/s")
        b.open("nodes", "Partitions")
        b.open("keys", "odd:")
        b.use("odd:")
        name = r"odd:\xff\\\xe2\x80\xae" + "w" * 80
        sees(name)
        b.use(name)
        sees(MARKUP, r"\x00\xfe")
        b.open("groups")
        sees(MARKUP, "67")
        assert "New queue" not in b.open("queues", "work")
        b.open("topic?name=orders", "Log in to read messages")
        b.use("Log in")
        b.log_in("root", "s3cret")
        sees(MARKUP, "76")

        b.open("queue?name=work&vhost=/", "Bindings")
        b.use("Publish")
        b.tab_to("Body")
        b.press(MARKUP, Keys.TAB, Keys.ENTER)
        sees("Published.")
        b.use("Bind")
        b.press(Keys.TAB, "amq.topic", Keys.TAB, "eu.#", Keys.ENTER)
        sees("Bound.", "Unbind")
        b.run("document.querySelector('h1').focus()")
        b.use("Get messages")
        b.use("Get")
        sees(MARKUP)
        b.open("exchange?name=amq.topic&vhost=/", "eu.#")
        b.use("Unbind")
        b.use("Unbind")
        eventually(lambda: root.get("/exchanges/%2F/amq.topic/bindings/source") == [])
        b.open("keys", "New key")
        b.use("New key")
        b.press("note", Keys.TAB * 3, MARKUP, Keys.TAB * 3, Keys.ENTER)
        sees(MARKUP, "Delete key")
        assert r.call("GET", "note") == MARKUP.encode()
        b.open("users", "guest")
        b.press("/", "roo", Keys.ENTER)
        sees("1 user")

        admin(node, "config", "set", "security.trust_loopback", "false")
        b.run("document.querySelector('#account button:last-child').click()")
        assert "Overview" not in b.sees("Password or token")


@test
@again_if_disturbed
def details_of_a_cluster_with_long_names():
    with cluster_with_clients() as cluster, browser(cluster.nodes[1]) as b:

        def sees(*texts):
            b.sees(*texts)
            for width in (360, 1280):
                b.look(width)
                assert b.fits() and b.run("return document.querySelector('main img')") is None, texts

        b.open("acls")
        b.use("Log in")
        b.log_in("root", "s3cret")
        rule = {"user": "ada", "operations": "read", "resource": f"queue:{NAME} in x"}
        b.submit("New rule", "Create", effect="deny", **rule)
        sees(NAME + " in x in /")
        b.open("acls?resource=img", "1 rule")
        b.click("Check access")
        b.run("document.querySelector('.filter').remove()")  # its fields have the same names
        b.fill(**rule)
        b.click("Check")
        b.sees("denied no rule gives the user access")
        b.submit("Delete", "Delete")
        b.sees("No matching rules")
        b.open("clients")
        sees(NAME, "blocking command", "ANONYMOUS", "rig")
        assert "Internal" not in b.run("return document.querySelector('tbody').innerText")
        b.open("queue?name=" + NAME)
        sees("Replicas", "max-length-bytes", "30\xa0B", "Idle")
        b.open("topic-partitions?name=" + TOPIC)
        sees("3 partitions", NAME)
        b.click("Messages")
        b.sees("k59" + NAME)
        b.fill(time="2020-01-01T00:00")
        b.click("Show")
        b.sees("k0" + NAME)
        b.click("Newer")
        sees("v25", "v49")
        api = visitor(cluster.nodes[1])
        eventually(lambda: all(len(n["samples"]) > 2 for n in api.get("/console/history")["nodes"]), every=0.5)
        b.run("window.setTimeout = () => 0")  # no polling, so only the history can provide a rate
        b.open("")
        sees("commands/s")
        assert b.run("return document.querySelector('.chart.amqp polyline')")


@test("long")
@again_if_disturbed
def forms_change_what_they_say():
    with Node().start() as node, browser(node) as b:
        root = user(node, "root", "administrator")
        fill(node, 0, 60)
        b.open("exchanges", "requires a login")
        b.use("Log in")
        b.sees("Password or token")
        b.press("root", Keys.TAB, "wrong", Keys.ENTER)
        b.sees("Incorrect user name or password")
        b.use("Continue without logging in")
        b.use("Log in")
        b.log_in("root", "s3cret")
        b.use("New exchange")
        b.press(Keys.TAB, "a/b %", Keys.ENTER)
        b.sees("Outgoing bindings")
        assert root.get("/exchanges/%2F/a%2Fb%20%25")["type"] == "direct"

        b.open("queues", "60 queues")
        b.use("Next")
        b.sees("2 of 2")
        b.use("New queue")
        b.press(Keys.TAB, "contents", Keys.TAB * 3, "{", Keys.ENTER)
        b.sees("must be a JSON object")
        b.press('"x-max-length": 7}', Keys.ENTER)
        b.sees("x-max-length", "Purge")
        root.publish("%2F", "amq.default", "contents", "m")
        b.open("queue?vhost=/&name=.", "cannot request this name")  # its path would be that of "contents"
        b.use("Purge")
        b.use("Purge")
        b.press(Keys.ESCAPE)
        b.open("queue?vhost=/&name=contents", "x-max-length")
        b.use("Purge")
        b.use("Purge")
        eventually(lambda: root.get("/queues/%2F/contents")["messages"] == 0)
        eventually(lambda: b.run("return document.querySelector('dialog')") is None)
        b.use("Delete")
        b.use("Delete")
        b.sees("60 queues")

        b.open("users", "guest")
        b.use("New user")
        b.tab_to("Name")
        b.press("bob", Keys.TAB, "s3cret", Keys.ENTER)
        b.sees("No access to any virtual host")
        b.use("Grant access to a virtual host")
        b.use("Set")
        b.sees("Clear")
        assert root.get("/permissions/%2F/bob")["read"] == ".*"
        b.open("nodes", "Partitions")
        node.stop()
        b.sees("The node is not responding", "Partitions")
        node.start()
        eventually(lambda: "is not responding" not in b.sees("Partitions"), 60)


def edit_keys(b, r):
    for kind, add in (("hash", "Add field"), ("zset", "Add member"), ("stream", "Add entry"),
                      ("list", "Append item"), ("set", "Add member")):  # fmt: skip
        first, second = ({}, {}) if kind in ("list", "set") else ({"field": "1"}, {"field": "2"})
        b.open("keys", "New key")
        b.submit("New key", "Create", name="my:" + kind, type=kind, ttl="900", value=MARKUP, **first)
        b.sees(MARKUP)
        if kind in ("hash", "list", "zset"):
            b.submit("Edit", "Save", **{"field" if kind == "zset" else "value": "-7.5"})
            b.sees("-7.5")
        b.submit(add, "Add", value=r"\xfe", encoding="escaped", **second)
        b.sees(r"\xfe")
        b.submit("Remove", "Remove")
        eventually(lambda: b.sees().count("Remove") == 1)
        assert r.call("TTL", "my:" + kind) > 0
    for i, value in enumerate((bytes(range(256)), b"a\r\nb\\x41", "\n é\\x41\n".encode(), b"\xef\xbb\xbfa", b"")):
        r.call("SET", b"\xff%d" % i, value)
        b.open(rf"key?name=\xff{i}", rf"\xff{i}")
        b.submit("Edit", "Save")
        b.submit("Edit", "Save", encoding="base64")
        assert r.call("GET", b"\xff%d" % i) == value
    b.click("Edit")
    r.call("SET", b"\xff4", "x" * 70000)
    b.click("Save")
    b.sees("has changed")
    b.click("Cancel")
    b.click("Refresh")
    assert "Edit" not in b.sees("too large to edit")
    b.open(r"keys?match=\xff", "5 keys")
    b.submit("New key", "Create", name="doc", type="json", value='{"id": 9007199254740993}')
    b.submit("Edit", "Save")
    b.submit("Set path", "Save", path="$.a", value='"b,  c"')
    b.submit("Set TTL", "Save", ttl="900")
    assert r.call("JSON.GET", "doc") == b'{"id":9007199254740993,"a":"b,  c"}' and r.call("TTL", "doc") > 0
    b.submit("Delete key", "Cancel")
    b.submit("Delete key", "Delete key")
    assert r.call("EXISTS", "doc") == 0


def manage_topics(b, node):
    b.open("topics", "New topic")
    b.submit("New topic", "Create", name="orders", partitions="2", configs="retention.ms=777000000")
    b.submit("Produce", "Send", partition="1", key="k", value=MARKUP, headers="trace=a=b")
    b.sees("Messages of partition 1", MARKUP)
    b.click("Settings")
    b.sees("777000000")
    b.submit("Edit", "Save", value="888000000")
    b.sees("888000000")
    b.submit("Reset", "Reset")
    eventually(lambda: "888000000" not in b.sees())
    b.submit("Add partitions", "Add", partitions="3")
    Kafka(node.ports["kafka"]).produce("orders", 2, batch([b"a=b", b"other"] * 60))
    b.open("topic-search?name=orders&text=a=b", MARKUP)
    b.click("Continue search")
    b.sees("61 of 121 messages; search finished")
    for page, values, offsets in (
        ("groups", {"group": "g", "to": "latest"}, [0, 1, 120]),
        ("group?name=g", {"to": "time", "value": "2001-01-01T00:00"}, [0, 0, 0]),
    ):
        b.open(page, "Reset offsets")
        b.click("Reset offsets")
        b.fill(topic="orders", **values)
        b.click("Preview")
        b.submit("Reset", "Reset")
        assert [row["committed"] for row in admin(node, "groups", "lag", "g")] == offsets
    b.open("topic?name=orders", "Produce")
    b.submit("Delete", "Delete")
    assert "orders" not in b.sees("New topic")


def manage_rabbitmq(b, node, root):
    b.open("vhosts", "New virtual host")
    b.submit("New virtual host", "Create", name="a/b", description=MARKUP)
    b.open("vhosts?name=a/b", MARKUP, "1 virtual host")
    b.submit("Edit", "Save", type="quorum")
    assert root.get("/vhosts/a%2Fb")["default_queue_type"] == "quorum"
    b.open("policies", "Operator policies")
    for opener in ("New policy", "New operator policy"):
        b.submit(opener, "Create", name=MARKUP, vhost="a/b", pattern="^q", definition='{"max-length": 5}')
    b.submit("Edit", "Save", priority="3")
    b.click("Edit")
    b.fill(definition='{"max-length": 9007199254740993}')
    b.click("Save")
    eventually(lambda: "would round" in b.run("return document.querySelector('dialog').innerText"))
    b.click("Cancel")
    root("PUT", "/queues/a%2Fb/big", {"durable": True, "arguments": {"x-id": 2**53 + 1}})

    b.driver.execute_cdp_cmd("Browser.setDownloadBehavior", {"behavior": "allow", "downloadPath": str(node.root)})
    export = Path(node.root) / "definitions.json"
    b.open("definitions", "Export")
    b.click("Download")
    eventually(lambda: export.exists() and export.stat().st_size)
    b.open("vhosts?name=a/b", MARKUP)
    b.submit("Delete", "Delete")
    assert root.get("/policies") == []
    b.open("definitions", "Export")
    b.driver.find_element("name", "file").send_keys(str(export))
    b.submit("Upload", "Import")
    assert root.get("/policies")[0]["priority"] == 3
    assert root.get("/queues/a%2Fb/big")["arguments"]["x-id"] == 2**53 + 1
    b.open("policies", MARKUP)
    b.submit("Delete", "Delete")
    assert root.get("/policies") == [] and len(root.get("/operator-policies")) == 1

    client = Amqp(node.ports["amqp"])
    client.declare("work")
    client.publish("work", b"m")
    b.open("queue?name=work", "Queued messages\n1\nready", "published/s")
    b.click("Get messages")
    b.fill(ackmode="ack_requeue_false")
    b.submit("Get", "Remove")
    b.sees("routing key", "Ready\n0")
    b.open("connections", "guest", "1 connection")
    b.click("Channels")
    b.click(root.get("/channels")[0]["name"])
    b.sees("Heartbeat", "1 channel")
    b.submit("Close", "Close")
    assert b"CONNECTION_FORCED" in client.read_frame()[-1]


@test("long")
@again_if_disturbed
def messages_are_moved():
    with Node().start() as node, browser(node) as b:
        root = user(node, "root", "administrator")
        root("PUT", "/queues/%2F/dead", {"durable": True})
        root("PUT", "/queues/%2F/work", {"arguments": {"x-max-length": 1, "x-overflow": "reject-publish"}})
        for body in "12":
            root.publish("%2F", "amq.default", "dead", body)
        b.open("keys", "Prefix")
        b.use("Log in")
        b.log_in("root", "s3cret")
        b.open("queue?name=dead", "Move messages")
        b.click("Move messages")
        for target, answer in ("typo", "no queue with this name"), ("work", "Started"):
            b.fill(target=target)
            b.click("Move")
            b.sees(answer)
        b.open("shovels", "Move from dead", "blocked", "Federation links")
        b.submit("Delete", "Delete")
        eventually(lambda: [q["messages_ready"] for q in root.get("/queues")] == [1, 1])


@test("long")
@again_if_disturbed
def keys_topics_and_rabbitmq_objects_are_managed():
    with Node().start() as node, browser(node) as b:
        root = user(node, "root", "administrator")
        assert "New key" not in b.open("keys", "Prefix")
        b.use("Log in")
        b.log_in("root", "s3cret")
        edit_keys(b, Resp(node.ports["resp"]))
        manage_topics(b, node)
        manage_rabbitmq(b, node, root)


@test("long")
def pages_with_a_million_keys_and_100000_queues():
    with Node().start() as node, browser(node) as b:
        fill(node, 1000000, 100000)
        for page, text in (
            ("", "1,000,000"),
            ("keys", "1,000,000 keys"),
            ("keys?prefix=user:", "Continue scan"),
            ("queues", "100,000 queues"),
            ("queues?name=q9999", "11 queues"),
        ):
            timed(page or "overview", lambda page=page, text=text: b.open(page, text))
            assert b.run("return document.querySelectorAll('tr').length") < 300


def order(i):
    return json.dumps({"order": 48000 + i, "customer": f"c-{i * 7 % 90}", "total": i * 3.5, "lines": [1, 2]}).encode()


def furnish(cluster, api):
    commands = [("SET", f"session:{i:x}", "v", "EX", 9000) for i in range(900)]
    commands += [("HSET", f"user:{i}", "name", "Ada", "last order", order(i), "seal", b"\0\xfe") for i in range(240)]
    commands += [("SET", "settings", order(1), "EX", 5000), ("SET", b"blob\xff", bytes(range(256)))]
    commands += [("ZADD", "scores", i * 1.5, f"player-{i}") for i in range(12)]
    commands += [("XADD", "visits", "*", "page", f"/shop/{i}", "from", "eu") for i in range(12)]
    for topic in ("orders", "payments", "clicks.web"):
        cluster.nodes[1].kafka(20).create_topic(topic, 3)
    for queue in ("emails", "invoices", "thumbnails.retry"):
        api("PUT", f"/queues/%2F/{queue}", {"durable": True, "arguments": {"x-max-length": 10000}})
        api("POST", f"/bindings/%2F/e/amq.topic/q/{queue}", {"routing_key": f"eu.{queue}.#"})
    api("PUT", "/policies/%2F/retries", {"pattern": r"\.retry$", "definition": {"message-ttl": 30000}})
    for node in cluster.living():
        node.resp(20).pipeline(commands)
        k = node.kafka(20)
        for p in range(3):
            k.produce("orders", p, batch([order(i) for i in range(90)]))
        for i, group in enumerate(("billing", "analytics", "shipping")):
            commit(k, group, "orders", {0: 90 - 30 * i, 1: 88, 2: 80 - 9 * i})


def keep_busy(cluster, done):
    a, clients = amqp(cluster.nodes[1]), [(n.resp(20), n.kafka(20)) for n in cluster.living()]
    leader = next(k for _, k in clients if k.produce("payments", 0, batch([order(1)]))[0] == 0)
    while not done.wait(0.4):
        for r, _ in clients:
            r.pipeline([("GET", "settings")] * random.randrange(20, 90))
        leader.produce("payments", 0, batch([order(1)] * random.randrange(1, 9)))
        for i in range(random.randrange(3, 12)):
            a.publish("emails", order(i))
        a.get("emails", no_ack=True)


@test("long", "faults")
@again_if_disturbed
def a_move_is_no_trouble_and_a_dead_node_is_not_active():
    with formed(spare=1, cluster_total_partitions=8) as cluster, browser(cluster.nodes[1]) as b:
        fill_partitions(cluster, 4 << 20)
        cluster.nodes[1].ctl("cluster", "moves", "--throttle", "64KiB/s")
        join(cluster)
        eventually(lambda: seeding(cluster.nodes[1]), retry=UNREACHABLE)
        b.open("", "Healthy", "Moving: ", "8 of 8 partitions in sync")
        b.open("nodes", "seeding", "balance")
        for index in (2, 3, 4):
            cluster.nodes[index].kill()
        text = b.open("", "Needs attention", "no majority", "warning")
        assert text.rindex("\nproblem\n") < text.index("\nwarning\n"), text
        b.open("nodes", "unreachable")


def shoot(b, folder, name):
    for width in (360, 768, 1400):
        b.look(width)
        height = b.run("return document.documentElement.scrollHeight")
        assert b.fits(), (name, width)
        for theme in ("light", "dark"):
            b.look(width, theme, min(height, 2000))
            b.driver.save_screenshot(f"{folder}/{name}-{width}-{theme}.png")


@again_if_disturbed
def pictures():
    folder = next(a for a in sys.argv if a.startswith("--shots=")).split("=", 1)[1]
    pages = {name: name for name in ("nodes", "keys", "topics", "groups", "queues", "exchanges", "users")}
    pages |= {"hash": "key?name=user:7", "bytes": r"key?name=blob\xff", "stream": "key?name=visits"}
    pages |= {"topic": "topic?name=orders", "group": "group?name=shipping", "queue": "queue?name=emails"}
    pages |= {
        name: name for name in ("clients", "acls", "connections", "channels", "policies", "vhosts", "definitions")
    }
    pages |= {"search": "topic-search?name=orders&text=c-7", "settings": "topic-settings?name=orders"}
    dialogs = {"keys": "New key", "bytes": "Edit", "topic": "Produce", "policies": "Edit", "vhosts": "Delete"}
    with formed() as cluster, browser(cluster.nodes[1]) as b:
        furnish(cluster, visitor(cluster.nodes[1], "rig", "rig"))
        done = threading.Event()
        load = threading.Thread(target=keep_busy, args=(cluster, done), daemon=True)
        load.start()
        b.open("", "Overview")
        b.use("Log in")
        shoot(b, folder, "login")
        b.log_in("rig", "rig")
        time.sleep(30)  # for the charts
        shoot(b, folder, "overview")
        done.set()
        load.join()
        client = amqp(cluster.nodes[2])
        for name, page in pages.items():
            b.open(page)
            b.run("[...document.querySelectorAll('details')].slice(0, 2).forEach(d => d.open = true)")
            shoot(b, folder, name)
            if name in dialogs:
                b.click(dialogs[name])
                shoot(b, folder, name + "-dialog")
        client.close()
        cluster.nodes[3].kill()
        eventually(lambda: not cluster.nodes[1].ctl("cluster", "health", check=False)["healthy"], every=0.5)
        b.open("", "Needs attention")
        shoot(b, folder, "trouble")


@contextlib.contextmanager
def browser_installed():
    if webdriver is None or not (shutil.which("chromium") and shutil.which("chromedriver")):
        raise Skip("it needs the Debian packages chromium, chromium-driver and python3-selenium")
    yield


if __name__ == "__main__":
    if any(a.startswith("--shots=") for a in sys.argv):
        run_and_exit([Test("pictures", pictures, tags=("faults",))], browser_installed)
    run_tests(browser_installed)
