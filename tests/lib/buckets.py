"""S3 servers on loopback: moto, and SeaweedFS, which checks signatures. Their tests need the tag "downloads"."""

import contextlib
import fcntl
import hashlib
import json
import os
import re
import shutil
import signal
import site
import subprocess
import sys
import tempfile
from pathlib import Path
from unittest import mock
from urllib.parse import quote

site.addsitedir(str(Path(__file__).resolve().parents[1] / "bench" / "compare"))
from install_packages import Packages
from node import BUILD, eventually, free_port
from peer_packages import conda_prefix
from runner import Skip

NAME, KEY_ID, SECRET = "bucket", "test-key", "test-secret"
PEERS = Path(BUILD).resolve() / "peers"


class Bucket:
    """Uses curl, so that it shares no code with the client under test."""

    def __init__(self, process, port):
        self.process, self.endpoint = process, f"http://127.0.0.1:{port}"

    def curl(self, body=b""):
        signing = "--aws-sigv4", "aws:amz:us-east-1:s3", "-u", f"{KEY_ID}:{SECRET}"
        digest = "x-amz-content-sha256: " + hashlib.sha256(body).hexdigest()
        return ["curl", "-fsS", "--noproxy", "*", "-m", "120", *signing, "-H", digest]

    def request(self, method, path, body=b"", *more):
        data = ("--data-binary", "@-", "-H", "content-type: application/octet-stream") if method == "PUT" else ()
        command = [*self.curl(body), "-X", method, *data, *more, f"{self.endpoint}/{NAME}{path}"]
        return subprocess.run(command, input=body, capture_output=True, check=True).stdout

    def objects(self, prefix=""):
        """Without the claims and manifests of tiered topics, unless the prefix selects them."""
        page = self.request("GET", "?list-type=2&prefix=" + quote(prefix, safe="")).decode()
        assert "<IsTruncated>false" in page
        keys = [key for key in re.findall("<Key>(.*?)</Key>", page) if not key.endswith("/")]
        return [key for key in keys if "tiering/" not in key[len(prefix) :]]

    def get(self, key):
        return self.request("GET", "/" + key)

    def put(self, key, body):
        self.request("PUT", "/" + key, body)

    def delete(self, key):
        self.request("DELETE", "/" + key)

    def corrupt(self, key):
        """Flips a bit, and returns the original."""
        data = self.get(key)
        self.put(key, data[:70] + bytes([data[70] ^ 1]) + data[71:])
        return data

    @contextlib.contextmanager
    def outage(self):
        """Requests hang, and take effect afterwards."""
        self.process.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self.process.send_signal(signal.SIGCONT)


@contextlib.contextmanager
def environment(endpoint):
    """Nodes and gomsgctl find this endpoint, and none of the user's."""
    kept = {name: value for name, value in os.environ.items() if not name.startswith(("AWS_", "GOMSG_S3_"))}
    ours = {"AWS_ENDPOINT_URL": endpoint, "AWS_ACCESS_KEY_ID": KEY_ID, "AWS_SECRET_ACCESS_KEY": SECRET}
    with mock.patch.dict(os.environ, kept | ours, clear=True):
        yield


@contextlib.contextmanager
def serving(command, port):
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        bucket = Bucket(process, port)
        try:
            eventually(lambda: bucket.request("PUT", "") is not None, 120, 0.2, retry=subprocess.CalledProcessError)
            with environment(bucket.endpoint):
                yield bucket
        finally:
            process.kill()


@contextlib.contextmanager
def installing():
    PEERS.mkdir(exist_ok=True)
    with (PEERS / "buckets.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def moto(port=None):
    pip = f'"{sys.executable}" -m venv --clear venv && venv/bin/pip install -q --no-deps --no-compile -r moto.txt'
    with installing():
        packages = Packages(str(Path(__file__).parent), str(PEERS / "moto"))
        assert packages.install("moto", sys.executable, ["sh", "-c", pip], ["moto.txt"]), "cannot install moto"
    port = port or free_port()
    return serving([PEERS / "moto/venv/bin/python", "-m", "moto.server", "-H", "127.0.0.1", "-p", str(port)], port)


@contextlib.contextmanager
def seaweedfs():
    if shutil.which("micromamba") is None:
        raise Skip("micromamba is not installed")
    with installing():
        weed = conda_prefix(PEERS, "seaweedfs") / "bin" / "weed"
    ports = {
        f"{part}.port{kind}": free_port() for part in ("master", "volume", "filer", "s3") for kind in ("", ".grpc")
    }
    identity = {"name": "test", "credentials": [{"accessKey": KEY_ID, "secretKey": SECRET}], "actions": ["Admin"]}
    with tempfile.TemporaryDirectory(prefix="gomsg-s3-") as folder:
        Path(folder, "s3.json").write_text(json.dumps({"identities": [identity]}))
        options = ports | {"dir": folder, "s3.config": f"{folder}/s3.json", "ip": "127.0.0.1", "ip.bind": "127.0.0.1"}
        options |= {"s3.localSocket": f"{folder}/s3.sock", "filer.localSocket": f"{folder}/filer.sock"}
        options |= {"s3.port.iceberg": 0, "master.telemetry": "false", "volume.max": 100}
        command = [weed, "-logtostderr", "server", "-s3", *(f"-{name}={value}" for name, value in options.items())]
        with serving(command, ports["s3.port"]) as bucket:
            yield bucket
