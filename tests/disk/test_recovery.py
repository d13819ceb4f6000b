"""Replay, and the classification of the tail of a log."""

from struct import Struct

import pytest
from xxhash import xxh64_intdigest

from fastpaxos_live.codec.frames import BadFrame, frame_decode, frame_encode, frame_length, zero_sectors
from fastpaxos_live.disk import recovery
from fastpaxos_live.disk.groups import group_header
from fastpaxos_live.disk.recovery import LogCorrupt, recover
from fastpaxos_live.spec.formats import GROUP_MAGIC, HEADER_BYTES, LEARN

CELL, REPLICA = 0xFEED, 2
GROUP = Struct("<QIBBBBIHHQQQQQ")


def group(position, durable, *payloads, replica=REPLICA, cell=CELL):
    frames = b"".join(frame_encode(cell, LEARN, replica, 1, payload=p) for p in payloads)
    length = -(-(HEADER_BYTES + len(frames)) // 64) * 64
    zeros, sparse = zero_sectors(position, frames.ljust(length - HEADER_BYTES, b"\0"))
    body = GROUP.pack(
        0, GROUP_MAGIC, 1, zeros >> 16, replica, sparse, length, 1, zeros & 0xFFFF, position, len(frames), 0, durable, 0
    )[8:]
    header = xxh64_intdigest(body, cell).to_bytes(8, "little") + body
    return (header + frames).ljust(length, b"\0")


class Parser:
    """Consumes whole valid groups, as a replica does, and keeps the payloads."""

    def __init__(self):
        self.payloads = []
        self.position = 0

    def feed_log(self, data):
        at = 0
        while (size := self._group(data, at)) > 0:
            at += size
            self.position += size
        return at

    def _group(self, data, at):
        header = group_header(data, at, CELL)
        if header is None or header.position != self.position or at + header.length > len(data):
            return 0
        found, inside = [], at + HEADER_BYTES
        try:
            while inside < at + HEADER_BYTES + header.frames:
                length = frame_length(CELL, data, inside)
                found.append(frame_decode(CELL, data, inside, length).payload)
                inside += length
        except BadFrame:
            return 0
        self.payloads += found
        return header.length


def log(*groups):
    """Return a log of groups given as lists of payloads; each group says that everything before it was durable."""
    image = b""
    for payloads in groups:
        image += group(len(image), len(image), *payloads)
    return image


def run(image, end=None, progress=None):
    image = bytes(image).ljust(end or len(image) + 64, b"\0")  # a log never reaches the end of its last file
    parser = Parser()
    reads = []

    def read(position, size):
        assert position + size <= len(image)
        reads.append(position)
        return image[position : position + size]

    return recover(parser, read, len(image), CELL, REPLICA, progress), parser, reads


THREE = log([b"a" * 70, b"b"], [b"c" * 1000], [b"d" * 5000, b"e" * 300])
LAST = len(log([b"a" * 70, b"b"], [b"c" * 1000]))


def test_an_empty_log():
    assert run(b"", 1 << 16)[0] == (0, 0, "clean", 0)
    assert run(b"")[0] == (0, 0, "clean", 0)


def test_a_clean_log():
    found, parser, _ = run(THREE, len(THREE) + 12345)
    assert found == (len(THREE), len(THREE), "clean", LAST)
    assert [p[:1] for p in parser.payloads] == [b"a", b"b", b"c", b"d", b"e"]


@pytest.mark.parametrize("end", [len(THREE), LAST, LAST + 64, LAST + 1024])
def test_a_log_that_reaches_the_end_of_its_last_file_has_lost_one(end):
    with pytest.raises(LogCorrupt, match=f"lost state: replica 2 has the log up to position {end}, the next file is"):
        run(THREE[:end], end)


def test_groups_that_straddle_or_exceed_a_read(monkeypatch):
    monkeypatch.setattr(recovery, "CHUNK_BYTES", 128)
    found, parser, reads = run(THREE, len(THREE) + 4096)
    assert found == (len(THREE), len(THREE), "clean", LAST)
    assert len(parser.payloads) == 5
    assert len(reads) > 20


@pytest.mark.parametrize("cut", range(LAST // 512 * 512 + 512, len(THREE), 512))
def test_a_torn_last_group_is_cut_at_its_start(cut):
    torn = THREE[:cut]
    found, parser, _ = run(torn, len(THREE) + 4096)
    if not any(torn[LAST:]):
        assert found.tail == "clean"
    else:
        assert found.position == LAST
        assert found.dirty == len(torn.rstrip(b"\0"))
        assert found.tail == "torn"
    assert len(parser.payloads) == 3


@pytest.mark.parametrize("stride", [7, pytest.param(1, marks=pytest.mark.long)])
def test_each_bit_of_the_last_group_counts(stride):
    values = b"\0" * 1500 + b"\1" + b"\0" * 700 + b"\2\2"  # with sectors that a flipped bit clears, or hardly fills
    first = group(0, 0, b"a" * 100)
    image = first + group(len(first), len(first), values)
    end = len(first) + HEADER_BYTES + HEADER_BYTES + len(values)  # only a replica looks at the padding
    for bit in range(8 * len(first), 8 * end, stride):
        spoiled = bytearray(image)
        spoiled[bit // 8] ^= 1 << bit % 8
        with pytest.raises(LogCorrupt, match=f"^lost state: the last group of replica 2, at position {len(first)}, "):
            run(spoiled, len(image) + 4096)


def test_a_group_with_few_bits_set_is_torn_if_two_sectors_are_missing():
    """A single missing one may be damage, which is the worse mistake."""
    first = group(0, 0, b"a" * 100)
    image = first + group(len(first), len(first), (b"\1" + b"\0" * 511) * 20)
    for missing in ([1024], [1024, 5120], [512, 1024, 8192]):
        torn = bytearray(image)
        for at in missing:
            torn[at : at + 512] = bytes(512)
        if len(missing) > 1:
            assert run(torn, len(image) + 4096)[0].tail == "torn"
        else:
            with pytest.raises(LogCorrupt, match="^lost state: the last group"):
                run(torn, len(image) + 4096)


def test_zero_sectors_of_a_large_group():
    zeros, sparse = zero_sectors(0, bytes(70_000 * 512))
    assert zeros == 70_000 and not sparse


@pytest.mark.parametrize("payload", [b"x" * 4000, b"\0" * 1500 + b"y" * 1000 + b"\0" * 1500])
def test_a_group_without_some_of_its_sectors_is_torn(payload):
    first = group(0, 0, b"a" * 300)
    last = group(len(first), len(first), payload)
    image = first + last
    parts = [slice(max(at, len(first)), at + 512) for at in range(len(first) // 512 * 512, len(image), 512)]
    parts = [part for part in parts if any(image[part])]
    for kept in range((1 << len(parts)) - 1):
        torn = bytearray(image)
        for number, part in enumerate(parts):
            if not kept >> number & 1:
                torn[part] = bytes(len(torn[part]))
        found, _, _ = run(torn, len(image) + 4096)
        assert (found.position, found.tail) == (len(first), "torn" if kept else "clean")


def test_garbage_behind_a_clean_end_is_cut():
    image = THREE + bytes(1024) + b"garbage"
    found, _, _ = run(image, len(image) + 4096)
    assert found == (len(THREE), len(image), "torn", LAST)


@pytest.mark.parametrize("end", [len(THREE), LAST + 1024])
@pytest.mark.parametrize("distance", [0, 9, 64, 700, 5000, 3 << 20])
def test_a_bit_that_flips_where_nothing_was_written_does_no_harm(end, distance):
    """After a clean end, and after a torn group."""
    image = bytearray(THREE[:end].ljust(len(THREE) + distance + 1, b"\0"))
    image[-1] = 8
    found, parser, _ = run(image, len(image) + 4096)
    assert (found.dirty, found.tail) == (len(image), "torn")
    assert found.position == (LAST if end < len(THREE) else end)
    assert len(parser.payloads) == (5 if end == len(THREE) else 3)


@pytest.mark.parametrize("chunk", [128, 4 << 20])
@pytest.mark.parametrize("at", [0, 30, 70, 140, 200])
def test_a_later_group_that_calls_the_bad_bytes_durable_is_corruption(at, chunk, monkeypatch):
    monkeypatch.setattr(recovery, "CHUNK_BYTES", chunk)
    image = bytearray(THREE)
    image[at] ^= 1
    with pytest.raises(LogCorrupt) as error:
        run(image, len(image) + 4096)
    assert str(error.value).startswith("log corrupt at position 0 of replica 2: ")
    assert "a later group at" in str(error.value)
    assert "\n" not in str(error.value)


def test_zeros_in_the_middle_are_corruption():
    image = bytearray(THREE)
    first = len(log([b"a" * 70, b"b"]))
    image[first:LAST] = bytes(LAST - first)
    with pytest.raises(LogCorrupt, match=f"at position {first} "):
        run(image, len(image) + 4096)


def test_a_later_group_that_does_not_vouch_changes_nothing():
    first = group(0, 0, b"a")
    bad = bytearray(group(len(first), len(first), b"b"))
    bad[70] ^= 1
    unsure = group(len(first) + len(bad), len(first), b"c")
    with pytest.raises(LogCorrupt, match="^lost state: the last group"):
        run(first + bytes(bad) + unsure)


@pytest.mark.parametrize("change", [{"replica": 3}, {"cell": 1}])
def test_a_group_of_another_owner_says_nothing_about_durability(change):
    first = group(0, 0, b"a")
    stranger = group(len(first) + 64, len(first) + 64, b"b", **change)
    with pytest.raises(LogCorrupt, match="^lost state: the last group"):
        run(first + b"x".ljust(64, b"\0") + stranger)


def test_a_misplaced_group_says_nothing_about_durability():
    first = group(0, 0, b"a")
    elsewhere = group(len(first) + 2048, len(first) + 2048, b"b")
    found, _, _ = run(first + bytes(1024) + elsewhere)
    assert found == (len(first), len(first) + 1024 + len(elsewhere.rstrip(b"\0")), "torn", 0)


def test_progress_is_told():
    told = []
    run(THREE, progress=lambda *where: told.append(where))
    assert told[0] == (len(THREE), len(THREE) + 64)
