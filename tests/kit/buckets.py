"""A small S3 in memory, which fails as a test tells it to."""

import os
import re
import ssl
import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import count
from urllib.parse import parse_qsl, unquote, urlsplit

import pytest
from tests.kit.archives import KEY, SECRET

from fastpaxos_live.testing import HOST, free_ports

URL = "s3://bucket/shop"
PAGE = 1000
LOST, CLOSED = "lost", "closed"  # the request has no effect, and its connection stays silent, or ends
UNANSWERED, CUT = "unanswered", "cut"  # it takes effect, and its connection stays silent, or ends within the answer


def refusal(status, code, message=""):
    return status, f"<Error><Code>{code}</Code><Message>{message}</Message></Error>".encode(), {}


SLOW_DOWN = refusal(503, "SlowDown", "Please reduce your request rate.")


class Bucket(ThreadingHTTPServer):
    """It checks no signature. `fault` gets each request, and returns None, a `refusal`, or one of the four above."""

    request_queue_size = 256

    def __init__(self):
        super().__init__((HOST, *free_ports(1)), Request)
        self.objects, self.uploads, self.requests = {}, {}, []
        self.fault, self.lock, self._ids = lambda request: None, threading.Lock(), count()

    def handle_error(self, *_):
        """Say nothing of clients that have given up."""

    def answer(self, request):
        method, key, query = request.command, request.key, request.query
        if "list-type" in query:
            return 200, self._listing(query).encode(), {}
        if "uploads" in query or "uploadId" in query:
            return self._in_parts(request)
        if "delete" in query:
            [key] = re.findall("<Key>(.*?)</Key>", request.body.decode())
            self.objects.pop(key, None)
            return 200, f"<DeleteResult><Deleted><Key>{key}</Key></Deleted></DeleteResult>".encode(), {}
        if method == "DELETE":
            self.objects.pop(key, None)
            return 204, b"", {}
        if method == "PUT":
            if key in self.objects and "If-None-Match" in request.headers:
                return refusal(412, "PreconditionFailed")
            self.objects[key] = request.body
            return 200, b"", {}
        if (data := self.objects.get(key)) is None:
            return refusal(404, "NoSuchKey")
        if "Range" not in request.headers:
            return 200, data, {}
        first, last = map(int, re.findall(r"\d+", request.headers["Range"]))
        if not (part := data[first : last + 1]):
            return refusal(416, "InvalidRange")
        return 206, part, {"Content-Range": f"bytes {first}-{first + len(part) - 1}/{len(data)}"}

    def _listing(self, query):
        prefix, after = query.get("prefix", ""), query.get("continuation-token") or query.get("start-after", "")
        keys = sorted(key for key in self.objects if key.startswith(prefix) and key > after)
        below = [key for key in keys if "delimiter" in query and "/" in key[len(prefix) :]]
        keys = sorted({*keys} - {*below})
        rows = [
            f"<Contents><Key>{key}</Key><Size>{len(self.objects[key])}</Size>"
            "<LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
            for key in keys[:PAGE]
        ]
        for folder in {key[: key.index("/", len(prefix)) + 1] for key in below}:
            rows.append(f"<CommonPrefixes><Prefix>{folder}</Prefix></CommonPrefixes>")
        if len(keys) > PAGE:
            rows.append(f"<NextContinuationToken>{keys[PAGE - 1]}</NextContinuationToken>")
        return f"<ListBucketResult>{''.join(rows)}</ListBucketResult>"

    def _in_parts(self, request):
        if "uploads" in request.query:
            self.uploads[id := str(next(self._ids))] = {}
            return 200, f"<Result><UploadId>{id}</UploadId></Result>".encode(), {}
        if (parts := self.uploads.get(request.query["uploadId"])) is None:
            return refusal(404, "NoSuchUpload")
        if request.command == "PUT":
            parts[int(request.query["partNumber"])] = request.body
            return 200, b"", {}
        del self.uploads[request.query["uploadId"]]
        if request.command == "POST":
            self.objects[request.key] = b"".join(part for _, part in sorted(parts.items()))
        return 200, b'<Result><ETag>"1"</ETag></Result>', {}


class Request(BaseHTTPRequestHandler):
    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

    def log_message(self, *_):
        pass

    def serve(self):
        bucket, url = self.server, urlsplit(self.path)
        self.key, self.query = unquote(url.path).removeprefix("/bucket/"), dict(parse_qsl(url.query, True))
        self.body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        with bucket.lock:
            bucket.requests.append((self.command, self.key, self.query))
            fault = bucket.fault(self)
            answer = bucket.answer(self) if fault in (None, UNANSWERED, CUT) else fault
        self.close_connection = isinstance(fault, str)
        if fault in (LOST, UNANSWERED):
            self.rfile.read(1)
        if fault in (LOST, UNANSWERED, CLOSED):
            return
        status, data, headers = answer
        headers = headers | {"ETag": '"1"', "Last-Modified": "Thu, 01 Jan 2026 00:00:00 GMT"}
        headers |= {name: text for name, text in self.headers.items() if name.startswith("x-amz-checksum-")}
        self.send_response(status)
        for name, text in (headers | {"Content-Length": len(data)}).items():
            self.send_header(name, text)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(data[: len(data) // 2] if fault == CUT else data)

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = serve


@contextmanager
def bucket_in_memory(monkeypatch, certificate=None):
    """Yield a `Bucket`, with TLS if it gets a certificate. The environment leads there, and nowhere else."""
    pytest.importorskip("obstore")
    with Bucket() as bucket:
        if certificate is not None:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(certificate, certificate.with_suffix(".key"))
            bucket.socket = context.wrap_socket(bucket.socket, server_side=True)
        for name in [name for name in os.environ if name.startswith("AWS_") or name.lower().endswith("_proxy")]:
            monkeypatch.delenv(name)
        endpoint = f"{'https' if certificate else 'http'}://{HOST}:{bucket.server_port}"
        variables = {"ACCESS_KEY_ID": KEY, "SECRET_ACCESS_KEY": SECRET, "ENDPOINT_URL": endpoint, "ALLOW_HTTP": "true"}
        for name, value in (variables | {"REGION": "us-east-1"}).items():
            monkeypatch.setenv(f"AWS_{name}", value)
        threading.Thread(target=bucket.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield bucket
        finally:
            bucket.shutdown()
