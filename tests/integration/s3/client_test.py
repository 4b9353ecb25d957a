#!/usr/bin/env python3
"""The S3 client's credentials, retries and diagnoses."""

import contextlib
import json
import os
import site
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from backups import ctl
from buckets import KEY_ID, NAME, SECRET, environment, seaweedfs
from kafka_records import EARLIEST_LOCAL
from kafka_txn import Brokers
from memory_bucket import memory_bucket
from node import Node, eventually
from runner import run_tests, test
from tiered_topics import NOTHING_LOCAL, Topic

URL = f"s3://{NAME}/p"
EMPTY = 200, "<R><IsTruncated>false</IsTruncated></R>"
MORE = 200, "<R><IsTruncated>true</IsTruncated><NextContinuationToken>a+/=</NextContinuationToken></R>"


def error(status, code):
    return status, f"<Error><Code>{code}</Code></Error>"


def role(name, year):
    keys = f"<AccessKeyId>{name}</AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>t{name}</SessionToken>"
    return 200, f"<R>{keys}<Expiration>{year}-01-01T00:00:00Z</Expiration></R>"


@contextlib.contextmanager
def scripted(*responses):
    """Repeats the last response; None closes the connection. Yields the requests."""
    requests = []

    class Handler(BaseHTTPRequestHandler):
        def respond(self):
            self.body = self.rfile.read(int(self.headers.get("content-length", 0))).decode(errors="replace")
            requests.append(self)
            if response := responses[min(len(requests), len(responses)) - 1]:
                self.send_response_only(response[0])
                self.send_header("location", "/elsewhere")
                self.end_headers()
                self.wfile.write(response[1].encode())

        do_GET = do_PUT = do_POST = do_DELETE = respond  # noqa: N815

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            with environment(f"http://127.0.0.1:{server.server_port}"):
                yield requests
        finally:
            server.shutdown()


def finding(node):
    return next(row["finding"] for row in node.ctl("doctor", check=False) if row["check"] == "bucket")


def probes(bucket):
    return [key for key in bucket.keys("") if "probe" in key]


def container_role(name, year):
    keys = {"AccessKeyId": name, "SecretAccessKey": "s", "Token": "t" + name, "Expiration": f"{year}-01-01T00:00:00Z"}
    return 200, json.dumps(keys)


def use_container_agent():
    """One mock is the agent, the bucket and the proxy. Only the agent's rule keeps 127.1 from the proxy."""
    uri = os.environ["AWS_ENDPOINT_URL"].replace("127.0.0.1", "127.1") + "/agent"
    os.environ.update(http_proxy=os.environ["AWS_ENDPOINT_URL"], no_proxy="", NO_PROXY="")
    os.environ.update(AWS_ACCESS_KEY_ID="", HOME=os.devnull, AWS_CONTAINER_CREDENTIALS_FULL_URI=uri)


def write_credentials(node, key_id, secret):
    path = Path(node.root, "credentials")
    path.write_text(f"[default]\naws_access_key_id = {key_id}\naws_secret_access_key = {secret}\n")
    return f"--s3.credentials_file={path}"


@test
def transient_failures_are_retried_until_the_deadline():
    with scripted(error(503, "SlowDown"), None, MORE, error(400, "Throttling"), EMPTY) as requests:
        assert ctl("backup", "list", URL) == []
        assert len(requests) == 5 and "?continuation-token=a%2B%2F%3D&" in requests[4].path
    with scripted(error(503, "SlowDown")):
        os.environ["GOMSG_S3_TIMEOUT"] = "100ms"
        assert f"LIST {URL}/manifests/" in ctl("backup", "list", URL, code=1)


@test
def an_error_with_the_status_200_is_retried():
    with scripted(error(200, "InternalError"), EMPTY) as requests:
        assert ctl("backup", "list", URL) == [] and len(requests) == 2
    with memory_bucket() as bucket, Node(f"--s3.bucket={NAME}").start() as node:
        failed = set()

        def fail_once(request):
            if request.method in failed or not request.key.endswith("/probe"):
                return None
            failed.add(request.method)
            return 200, b" \n<?xml version='1.0'?><Error><Code>InternalError</Code></Error>"

        bucket.intercept = fail_once
        assert "can be listed, written and read" in finding(node)
        assert failed == {"PUT", "GET", "DELETE"} and not probes(bucket)


@test
def an_object_that_contains_an_error_document_is_data():
    name, document = "00000001-20300101T000000Z", error(200, "InternalError")
    entry = f"<Contents><Key>p/manifests/{name}</Key><Size>{len(document[1])}</Size></Contents>"
    with scripted((200, f"<R><IsTruncated>false</IsTruncated>{entry}</R>"), document) as requests:
        assert [row["name"] for row in ctl("backup", "list", URL)] == [name] and len(requests) == 2


@test("slow")
def a_slow_answer_is_awaited_beyond_ten_seconds():
    with memory_bucket() as bucket:
        bucket.intercept = lambda _: time.sleep(13) if len(bucket.requests) == 1 else (503, b"")
        os.environ["GOMSG_S3_TIMEOUT"] = "60s"
        assert ctl("backup", "list", URL) == []


@test("slow")
def a_silent_connection_is_replaced_before_the_deadline():
    done = threading.Event()

    def ignore_the_first(_):
        if len(bucket.requests) == 1:
            done.wait()

    with memory_bucket() as bucket:
        bucket.intercept = ignore_the_first
        os.environ["GOMSG_S3_TIMEOUT"] = "9s"
        try:
            assert ctl("backup", "list", URL) == [] and len(bucket.requests) == 2
        finally:
            done.set()


@test
def other_failures_are_named_at_once():
    for response, text, count in (
        (error(403, "RequestTimeTooSkewed"), "the clock", 1),
        (error(404, "NoSuchBucket"), "the bucket does not exist", 1),
        ((307, ""), "HTTP status 307", 1),
        ((200, "<html></html>"), "is it an S3 endpoint?", 1),
        (MORE, "is it an S3 endpoint?", 2),
    ):
        with scripted(response) as requests:
            assert text in ctl("backup", "list", URL, code=1) and len(requests) == count
    with scripted(EMPTY) as requests:
        assert "bucket name" in ctl("backup", "list", "s3://a@b/", code=1)
        assert "prefix" in ctl("backup", "list", URL + "/../q", code=1)
        os.environ.update(AWS_ACCESS_KEY_ID="", HOME=os.devnull)
        assert "no credentials" in ctl("backup", "list", URL, code=1) and not requests


@test
def a_web_identity_is_renewed_when_it_expires():
    with scripted(role("old", 2000), MORE, role("new", 2200), (500, ""), EMPTY) as requests, Node() as node:
        Path(node.root, "token").write_text("a.b.c\n")
        os.environ.update(AWS_ACCESS_KEY_ID="", AWS_WEB_IDENTITY_TOKEN_FILE=node.root + "/token", AWS_ROLE_ARN="a:r")
        assert ctl("backup", "list", URL) == []
        assert requests[0].body.endswith("&RoleArn=a%3Ar&RoleSessionName=gomsg&WebIdentityToken=a.b.c")
        assert [r.headers["x-amz-security-token"] for r in requests] == [None, "told", None, "tnew", "tnew"]


@test
def container_credentials_are_renewed_when_they_expire():
    responses = (503, ""), container_role("old", 2000), MORE, container_role("new", 2200), (500, ""), EMPTY
    with scripted(*responses) as requests, Node() as node:
        use_container_agent()
        Path(node.root, "token").write_text("from file\n")
        os.environ["AWS_CONTAINER_AUTHORIZATION_TOKEN"] = "from variable"
        os.environ["AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"] = node.root + "/token"
        assert ctl("backup", "list", URL) == []
        assert [r.headers["x-amz-security-token"] for r in requests] == [None, None, "told", None, "tnew", "tnew"]
        assert {r.headers["authorization"] for r in requests if r.path == "/agent"} == {"from file"}


@test("slow")
def container_credentials_are_renewed_before_they_expire():
    def answer(request):
        if request.path != "/agent":
            tokens.append(request.headers["x-amz-security-token"])
            time.sleep(4.5 if len(tokens) == 1 else 0)
            return (503, b"") if len(tokens) == 1 else None
        expiry = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() + 8))
        keys = {"AccessKeyId": "a", "SecretAccessKey": "s", "Token": str(len(tokens)), "Expiration": expiry}
        return 200, json.dumps(keys).encode()

    tokens = []
    with memory_bucket() as bucket:
        bucket.intercept = answer
        use_container_agent()
        assert ctl("backup", "list", URL) == [] and tokens == ["0", "1"]


@test
def failures_of_container_credentials_are_named_at_once():
    for token, response, text, count in (
        ("t", (401, ""), "HTTP status 401", 1),
        ("t", (200, "{}"), "the response has no credentials", 1),
        ("t", (307, ""), "HTTP status 307", 1),
        ("t\nother: header", EMPTY, "line break", 0),
    ):
        with scripted(response) as requests:
            use_container_agent()
            os.environ["AWS_CONTAINER_AUTHORIZATION_TOKEN"] = token
            assert text in ctl("backup", "list", URL, code=1)
            assert [r.headers["authorization"] for r in requests] == [token] * count


@test("slow")
def doctor_accepts_an_immutable_bucket_but_not_a_missing_permission():
    with memory_bucket() as bucket, Node(f"--s3.bucket={NAME}") as node:
        bucket.retention_s = 3600
        for _ in range(2):
            assert "can be listed, written and read" in finding(node.start())
            node.stop()
        assert len(probes(bucket)) == 1
        bucket.retention_s = 0
        bucket.intercept = lambda request: (403, b"") if request.method == "DELETE" else None
        assert "DELETE" in finding(node.start())


@test("slow")
def uploads_wait_for_the_throttle_without_timing_out():
    def large_objects():
        return [body for body in list(bucket.objects.values()) if len(body) > 100000]

    options = f"--s3.bucket={NAME}", "--s3.upload_rate=1", "--s3.timeout=2s"
    with memory_bucket() as bucket, Node(*options).start() as node:
        t = Topic(Brokers([node.ports["kafka"]])).create(NOTHING_LOCAL)
        t.offload("small")
        t.produce("x" * 200000)
        time.sleep(4)
        assert not large_objects() and t.offset(EARLIEST_LOCAL) == 1
        node.ctl("config", "set", "s3.upload_rate", "1MiB")
        t.await_offload()
        assert len(large_objects()) == 1 and "GET s3://" not in node.log() and "PUT s3://" not in node.log()
        node.ctl("config", "set", "s3.upload_rate", "1")
        t.produce("x" * 200000)
        time.sleep(2)  # the node must stop while an upload waits


@test
def a_node_rereads_its_credentials_and_requests_encryption():
    with scripted(EMPTY) as requests, Node(f"--s3.bucket={NAME}", "--s3.encryption=alias/k") as node:
        node.args.append(write_credentials(node, "first", "s"))
        node.start()
        write_credentials(node, "second", "s")
        assert "not the requested range" in finding(node)
        headers = next(r.headers for r in requests if r.command == "PUT")
        assert "Credential=second/" in headers["authorization"]
        assert headers["x-amz-server-side-encryption-aws-kms-key-id"] == "alias/k"


@test("slow")
def an_upload_that_cannot_be_read_back_is_deleted():
    with scripted(EMPTY) as requests, Node(f"--s3.bucket={NAME}").start() as node:
        t = Topic(Brokers([node.ports["kafka"]])).create(NOTHING_LOCAL)
        t.produce("x")

        def objects(command):
            return [r.path for r in requests if r.command == command and "/topics/" in r.path]

        deleted = eventually(lambda: objects("DELETE"), 60, 0.1)
        assert deleted[0] == objects("PUT")[0] and t.offset(EARLIEST_LOCAL) == 0


@test("long", "downloads")
def doctor_names_a_wrong_key_or_bucket():
    with seaweedfs():
        for bucket, key_id, secret, text in (
            (NAME, KEY_ID, SECRET, "can be listed, written and read"),
            (NAME, "other", SECRET, "the access key id is wrong"),
            (NAME, KEY_ID, "other", "the secret access key is wrong"),
            ("other", KEY_ID, SECRET, "the bucket does not exist"),
        ):
            with Node(f"--s3.bucket={bucket}") as node:
                node.args.append(write_credentials(node, key_id, secret))
                assert text in (found := finding(node.start())), found


if __name__ == "__main__":
    run_tests()
