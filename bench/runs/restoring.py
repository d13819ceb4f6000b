"""The time and memory of `restore` from a distant bucket, for a quiet cell: each write is an object of its own."""

import asyncio
import json
import os
import re
import subprocess
import time
from bisect import bisect_right
from contextlib import suppress
from importlib.util import find_spec
from itertools import islice, takewhile
from pathlib import Path
from urllib.parse import parse_qsl, unquote, urlsplit

import uvloop

from fastpaxos_live.ops.archive.objects import Kind, encode
from fastpaxos_live.ops.archive.reading import generations_at
from fastpaxos_live.testing import HOST, PROGRAM, Cell, Connection, request, wait_until

from ..load.errors import LoadError

DELAY_S = 0.03  # of each request
PAGE_NAMES = 1000  # of a listing, as at S3
VALUE_BYTES, DEPTH = 100, 500
PATIENCE_S, POLL_S = 600.0, 0.02


def archived(directory: Path, writes: int) -> dict[str, bytes]:
    """Return the objects of an archive as if each of these writes had come in a second of its own."""
    url = directory / "archive"
    cell = Cell(directory / "cell", 1, fsync="never", limits={"batch_requests": 1})
    with cell, Connection(cell.ports[1]) as link:
        with subprocess.Popen([*PROGRAM, "archive", cell.addresses(), str(url)], stderr=subprocess.DEVNULL) as archiver:
            try:
                wait_until(lambda: any(url.glob("*/*/note/[0-9]*")), "the first base", PATIENCE_S)
                for first in range(0, writes, DEPTH):
                    numbers = range(first, min(first + DEPTH, writes))
                    link.send(b"".join(request(b"SET", b"key:%012d" % each, bytes(VALUE_BYTES)) for each in numbers))
                    for _ in numbers:
                        link.reply()
            finally:
                archiver.terminate()
    [generation] = generations_at(str(url))
    note = generation.notes()[0][0]  # of the empty state: a later base would shorten the replay
    objects = {generation.path(note.head.name): generation.store.read(generation.path(note.head.name))}
    for first in generation.firsts(0):
        head, rest = generation.span(first)
        while rest.data:
            one, rest = rest.split(rest.first)
            own = head._replace(kind=Kind.LOG, first=one.first, last=one.last, before=one.before, after=one.after)
            objects[generation.path(own.name)] = encode(own, one.data)
    return objects


class _Bucket:
    """What a reader needs of S3, without signatures."""

    def __init__(self, objects: dict[str, bytes]) -> None:
        self._objects, self._names, self.requests = objects, sorted(objects), 0

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(asyncio.IncompleteReadError, ConnectionError):
            while True:
                status, body, more = self._answer((await reader.readuntil(b"\r\n\r\n")).decode())
                self.requests += 1
                await asyncio.sleep(DELAY_S)
                head = f"HTTP/1.1 {status} -\r\ncontent-length: {len(body)}\r\n{more}"
                writer.write(f'{head}etag: "1"\r\nlast-modified: Thu, 01 Jan 2026 00:00:00 GMT\r\n\r\n'.encode() + body)
        writer.close()

    def _answer(self, head: str) -> tuple[int, bytes, str]:
        url = urlsplit(head.split(maxsplit=2)[1])
        if url.query:
            return 200, self._listing(dict(parse_qsl(url.query))).encode(), ""
        if (data := self._objects.get(unquote(url.path).removeprefix("/bucket/"))) is None:
            return 404, b"<Error><Code>NoSuchKey</Code></Error>", ""
        if (wanted := re.search(r"bytes=(\d+)-(\d*)", head)) is None:
            return 200, data, ""
        part = data[(first := int(wanted[1])) : int(wanted[2] or len(data)) + 1]
        return 206, part, f"content-range: bytes {first}-{first + len(part) - 1}/{len(data)}\r\n"

    def _listing(self, query: dict[str, str]) -> str:
        prefix = query.get("prefix", "")
        at = bisect_right(self._names, query.get("continuation-token") or query.get("start-after") or prefix)
        names = takewhile(lambda name: name.startswith(prefix), islice(self._names, at, None))
        if "delimiter" in query:  # a reader asks that only where there are nothing but folders
            folders = {name[: name.index("/", len(prefix)) + 1] for name in names}
            rows = [f"<CommonPrefixes><Prefix>{name}</Prefix></CommonPrefixes>" for name in sorted(folders)]
        else:
            page = [*islice(names, PAGE_NAMES)]
            row = "<Contents><Key>{}</Key><Size>{}</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
            rows = [row.format(name, len(self._objects[name])) for name in page]
            rows += [f"<NextContinuationToken>{name}</NextContinuationToken>" for name in page[PAGE_NAMES - 1 :]]
        return f"<ListBucketResult>{''.join(rows)}</ListBucketResult>"


async def _restored(bucket: _Bucket, data: Path) -> tuple[int, float, float]:
    # Returns the keys, the seconds, and the peak memory in MiB.
    async with await asyncio.start_server(bucket.serve, HOST, 0, backlog=256) as server:
        env = {name: text for name, text in os.environ.items() if not re.match(r"AWS_|.*_proxy$", name, re.I)}
        env |= {"AWS_ACCESS_KEY_ID": "bench", "AWS_SECRET_ACCESS_KEY": "bench", "AWS_REGION": "us-east-1"}
        env |= {"AWS_ALLOW_HTTP": "true", "AWS_ENDPOINT_URL": f"http://{HOST}:{server.sockets[0].getsockname()[1]}"}
        words, began, peak = ("restore", "s3://bucket", "--data", str(data), "--json"), time.monotonic(), 0
        with subprocess.Popen([*PROGRAM, *words], env=env, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as tool:
            while tool.poll() is None:
                if time.monotonic() > began + PATIENCE_S:
                    tool.kill()
                status = Path(f"/proc/{tool.pid}/status").read_text()
                peak = max([peak, *map(int, re.findall(r"VmHWM:\s+(\d+)", status))])
                await asyncio.sleep(POLL_S)
            seconds, (said, error) = time.monotonic() - began, tool.communicate()
    if tool.returncode:
        raise LoadError(f"restore has failed: {error.decode().strip() or 'it took too long'}")
    return json.loads(said)["keys"], seconds, peak / 1024


def measure(directory: Path, writes: int) -> list[tuple[str, float, str]]:
    """Return the figures, each with its name and its unit; none without the extra `archive`. Raises LoadError."""
    if find_spec("obstore") is None:
        return []
    bucket = _Bucket(archived(directory, writes))
    before_s = _children_s()
    keys, seconds, peak = uvloop.run(_restored(bucket, directory / "restored"))
    if keys != writes or bucket.requests < writes:
        raise LoadError(f"restore has returned {keys} of {writes} keys, with {bucket.requests} requests")
    name = f"restore of {writes:,} objects from a bucket"
    spent_s = _children_s() - before_s
    return [
        (name, seconds, "s"),
        (f"{name}: its processor time", spent_s, "s"),
        (f"{name}: its peak memory", peak, "MiB"),
    ]


def _children_s() -> float:
    return (times := os.times()).children_user + times.children_system
