#!/usr/bin/env python3
"""The S3 client's credentials, retries and diagnoses."""

import contextlib
import os
import site
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from backups import ctl
from buckets import KEY_ID, NAME, SECRET, environment, seaweedfs
from kafka_records import EARLIEST_LOCAL
from kafka_txn import Brokers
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
        deleted = eventually(lambda: [r.path for r in requests if r.command == "DELETE"], 60, 0.1)
        assert deleted[0] == next(r.path for r in requests if r.command == "PUT") and t.offset(EARLIEST_LOCAL) == 0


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
