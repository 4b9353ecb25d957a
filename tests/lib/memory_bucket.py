"""An S3 service in the test's process, for faults and policies that real ones cannot be told to have."""

import contextlib
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, unquote, urlsplit

from buckets import NAME, environment


def error(status, code):
    return status, f"<Error><Code>{code}</Code></Error>".encode()


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def respond(self):
        bucket, url = self.server.bucket, urlsplit(self.path)
        self.body = self.rfile.read(int(self.headers.get("content-length", 0)))
        self.method, self.key = self.command, unquote(url.path).removeprefix(f"/{NAME}/")
        if "list-type" in url.query:
            self.method, self.key = "LIST", parse_qs(url.query).get("prefix", [""])[0]
        bucket.requests.append((self.method, self.key))
        status, body = bucket.intercept(self) or bucket.serve(self)
        self.send_response_only(status)
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_PUT = do_DELETE = respond  # noqa: N815


class MemoryBucket:
    """`intercept` may answer a request instead of `serve`. An object younger than `retention_s` is immutable."""

    def __init__(self):
        self.objects, self.written, self.requests = {}, {}, []
        self.intercept = lambda _: None
        self.retention_s = 0
        self.refusal = error(403, "RetentionPolicyNotMet")
        self.now = int(time.time())  # only tests advance it
        self.lock = threading.Lock()

    def keys(self, prefix):
        return sorted(key for key in list(self.objects) if key.startswith(prefix))

    def listing(self, prefix):
        rows = {}
        for key in self.keys(prefix):
            name, slash, _ = key.removeprefix(prefix).partition("/")
            written = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(self.written[key]))
            details = f"<Size>{len(self.objects[key])}</Size><LastModified>{written}</LastModified>"
            folder = f"<CommonPrefixes><Prefix>{prefix}{name}/</Prefix></CommonPrefixes>"
            rows[name + slash] = folder if slash else f"<Contents><Key>{key}</Key>{details}</Contents>"
        return f"<R><IsTruncated>false</IsTruncated>{''.join(rows.values())}</R>".encode()

    def serve(self, request):
        key = request.key
        with self.lock:
            if request.method == "LIST":
                return 200, self.listing(key)
            if request.method == "GET" and key not in self.objects:
                return error(404, "NoSuchKey")
            if request.method == "GET" and "range" in request.headers:
                first, last = map(int, request.headers["range"].removeprefix("bytes=").split("-"))
                return 206, self.objects[key][first : last + 1]
            if request.method == "GET":
                return 200, self.objects[key]
            if key in self.objects and self.now < self.written[key] + self.retention_s:
                return self.refusal
            if request.method == "PUT":
                self.objects[key], self.written[key] = request.body, self.now
            else:
                self.objects.pop(key, None)
            return 200, b""


@contextlib.contextmanager
def memory_bucket():
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.bucket = MemoryBucket()
        server.handle_error = lambda *_: None  # clients abandon requests
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            with environment(f"http://127.0.0.1:{server.server_port}"):
                yield server.bucket
        finally:
            server.shutdown()
