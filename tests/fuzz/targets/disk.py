"""Targets for data on disk: write groups, and whole directories of a replica."""

import json
from functools import cache
from random import Random
from struct import pack_into

from tests.fuzz import reseal
from tests.fuzz.target import Mutate, Target, one_line
from tests.kit.hand import CELL_ID, WALL_MS, Cell, config
from xxhash import xxh64_hexdigest, xxh64_intdigest

from fastpaxos_live import _core, reference_core
from fastpaxos_live.disk.datadir import Identity, open_data_dir
from fastpaxos_live.disk.segments import SEGMENT_HEADER_BYTES
from fastpaxos_live.disk.startup import REFUSALS, start_up
from fastpaxos_live.disk.storage import NoSpace
from fastpaxos_live.interfaces import Replica
from fastpaxos_live.sim.cell.disk import Disk, SimFile

ME = 1
IDENTITY = Identity(CELL_ID, "cell", ME, "r1")
SEGMENT_BYTES = 1 << 16
START_US = 1_000_000


@cache
def log_of_a_cell() -> bytes:
    """Return the log of replica 1 after its cell served a few requests."""
    cell = Cell("cython").start()
    master = cell.master()
    for request in (b"SET a 1", b"INCR a", b"SET b x PX 100000", b"DEL a"):
        cell.ask(master, request)
    cell.settle()
    return cell.log(ME)


def cut(log: bytes) -> list[bytes]:
    """Return prefixes of the log that end at the borders of groups."""
    ends = [0]
    while ends[-1] < len(log):
        ends.append(ends[-1] + int.from_bytes(log[ends[-1] + 16 : ends[-1] + 20], "little"))
    return [log[:end] for end in ends[1::3]]


class Groups(Target):
    """A log of arbitrary bytes: both cores take the same part of it, and end in the same state."""

    name = "groups"

    def seeds(self) -> list[bytes]:
        return [*cut(log_of_a_cell())[:4], log_of_a_cell()]

    def change(self, random: Random, data: bytes, mutate: Mutate) -> bytes:
        out = bytearray(mutate(data))
        if random.random() < 0.9:
            reseal.groups(random, out, CELL_ID)
        return bytes(out)

    def check(self, data: bytes) -> None:
        pair: list[Replica] = [core.Replica(config(ME)) for core in (_core, reference_core)]
        taken = [made.feed_log(data) for made in pair]
        assert taken[0] == taken[1] <= len(data) and taken[0] % 64 == 0
        for made in pair:
            made.start(START_US, WALL_MS)
            made.turn(START_US, WALL_MS)
        states = [made.status() for made in pair]
        assert states[0] == states[1]


Files = dict[str, bytes]


def pack(files: Files) -> bytes:
    """Return the files as bytes: for each its name, its size, and its content without the zeros at the end."""
    out = bytearray()
    for name, data in files.items():
        text = data.rstrip(b"\0")
        out += b"%d %d %s\n%b\n" % (len(data), len(text), name.encode("latin-1"), text)
    return bytes(out)


def unpack(data: bytes) -> Files:
    files: Files = {}
    while data:
        line, _, data = data.partition(b"\n")
        size, length, name = line.split(b" ", 2)
        files[name.decode("latin-1")] = data[: int(length)].ljust(int(size), b"\0")
        data = data[int(length) + 1 :]
    return files


def seal_meta(data: bytes) -> bytes:
    """Return the data with a valid checksum, if it is JSON."""
    try:
        fields = json.loads(data)
        fields.pop("checksum")
        sealed = {**fields, "checksum": xxh64_hexdigest(json.dumps(fields, sort_keys=True).encode())}
        return json.dumps(sealed, indent=2).encode()
    except (ValueError, AttributeError, KeyError, TypeError, RecursionError):
        return data


class Directories(Target):
    """The directory of a replica with arbitrary content.

    The replica starts, or refuses with one line, the same on both cores. If it started once, it starts again and finds
    the same data.
    """

    name = "directories"
    tokens = (b"null", b"true", b"-1", b"0", b"1e9", b'""', b"[]", b"{}", b'"fsync"', b'"never"', b",")

    def seeds(self) -> list[bytes]:
        disk = Disk("d")
        data_dir = open_data_dir(
            disk, IDENTITY, new=True, fsync="always", disk_id=5, segment_bytes=SEGMENT_BYTES)
        started = start_up(data_dir, "boot", lambda incarnation: _core.Replica(config(ME, incarnation=incarnation)))
        data_dir.begin("always", "boot", 600_000, 0)
        started.storage.close()
        empty = {name: bytes(file.data) for name, file in disk.files.items()}
        first = next(name for name in empty if name.startswith("log."))
        logs = [empty[first][:SEGMENT_HEADER_BYTES] + log.ljust(SEGMENT_BYTES, b"\0") for log in cut(log_of_a_cell())]
        torn = logs[-1].rstrip(b"\0")[:-70].ljust(len(logs[-1]), b"\0")
        others = empty, {}, {**empty, "meta.json": b"[" * 3000}
        return [pack({**empty, first: log}) for log in (*logs[:3], logs[-1], torn)] + [*map(pack, others)]

    def change(self, random: Random, data: bytes, mutate: Mutate) -> bytes:
        files = unpack(data)
        for name in random.sample(sorted(files), min(len(files), random.choice((1, 1, 2)))):
            if random.random() < 0.1:
                self._rename(random, files, name)
            else:
                files[name] = self._changed(random, name, files[name], mutate)
        return pack(files)

    @staticmethod
    def _rename(random: Random, files: Files, name: str) -> None:
        content = files[name] if random.random() < 0.5 else files.pop(name)
        names = ("meta.json", "meta.json.new", "lock", "log.00000000", "log.00000001", "log.1", "log.00000001.new", "x")
        if random.random() < 0.7:
            files[random.choice(names)] = content

    @staticmethod
    def _changed(random: Random, name: str, data: bytes, mutate: Mutate) -> bytes:
        if name.startswith("log.") and len(data) > SEGMENT_HEADER_BYTES and random.random() < 0.9:
            head, text = data[:SEGMENT_HEADER_BYTES], data[SEGMENT_HEADER_BYTES:].rstrip(b"\0")
            if random.random() < 0.2:
                sealed = bytearray(mutate(head[:64]).ljust(SEGMENT_HEADER_BYTES, b"\0"))
                pack_into("<Q", sealed, 0, xxh64_intdigest(sealed[8:SEGMENT_HEADER_BYTES]))
                head = bytes(sealed[:SEGMENT_HEADER_BYTES])
            out = bytearray(mutate(text))
            if random.random() < 0.6:
                reseal.groups(random, out, CELL_ID)
            return head + bytes(out[:SEGMENT_BYTES]).ljust(SEGMENT_BYTES, b"\0")
        changed = mutate(data.rstrip(b"\0"))
        return seal_meta(changed) if name == "meta.json" and random.random() < 0.8 else changed

    def check(self, data: bytes) -> None:
        first = [self._start(unpack(data), core) for core in (_core, reference_core)]
        assert first[0][:2] == first[1][:2]
        _, found, files = first[0]
        if found is None:
            return
        again = self._start(files, _core)
        assert again[0] == "started" and again[1] is not None
        assert again[1][0] == found[0], "the log ends elsewhere at the next start"

    @staticmethod
    def _start(files: Files, core: object) -> tuple[str, tuple | None, Files]:  # type: ignore[type-arg]
        """Return "started" or the error, the recovered state, and the files of the directory afterwards."""
        disk = Disk("d", capacity=16 << 20)  # meta.json may ask for files of any size
        for name, content in files.items():
            disk.files[name] = SimFile(disk)
            disk.files[name].damage(content)
        try:
            data_dir = open_data_dir(disk, IDENTITY, new=False, fsync="always", disk_id=5)
            made = start_up(
                data_dir, "boot",
                lambda incarnation: core.Replica(config(ME, incarnation=incarnation)))  # type: ignore[attr-defined]
        except (*REFUSALS, NoSpace) as error:
            return f"{one_line(error, 20_000)}: {error}", None, {}
        made.replica.start(START_US, WALL_MS)
        kept = {name: bytes(file.data) for name, file in disk.files.items()}
        return "started", (made.found.position, made.replica.status(), made.found.tail), kept
