"""Addresses, sizes, durations and files as people type and save them."""

import bz2
import gzip
import io
import lzma
import tarfile

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from xopen import zstd

from fastpaxos_live.text import (
    InputError,
    escape,
    hide_passwords,
    parse_address,
    parse_addresses,
    parse_duration,
    parse_size,
    parse_url,
    read_text,
    unpacked,
)


@pytest.mark.parametrize(
    "text",
    [
        "a:1,[::1]:2", " a:1 , [::1]:2, ", "a:1 [::1]:2", "a:1,::1:2", "redis://a:1,[::1]:2", "REDIS://a:1,[::1]:2/0",
        "redis://a:1/,valkey://[::1]:2", "a:1\n[::1]:2\n",
    ],
)
def test_lists_of_addresses(text):
    assert parse_addresses(text) == [("a", 1), ("::1", 2)]


def test_a_url_has_defaults():
    assert parse_addresses("redis://a,[::1],:7") == [("a", 6379), ("::1", 6379), ("localhost", 7)]


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("http://a:1", "expected host:port, without `http://`"), ("rediss://a:1", "not rediss://"),
        ("redis://a:1/3", "without a database"), ("redis://:hush@a:1", "without a user or a password"),
        ("redis://a:1?password=hush", "without a database or options"), ("::1", "[host]:port"),
        ("fd00::1", "[host]:port"), ("a:1:2", "[host]:port"), ("7001", "such as 127.0.0.1:7001"),
        ("a:1,b:2", "not a list"), (",", "host:port"), ("a/b:1", "host:port"),
    ],
)
def test_a_wrong_address_gets_its_reason(text, words):
    with pytest.raises(InputError) as caught:
        parse_address(text)
    assert words in str(caught.value) and "hush" not in str(caught.value)


@pytest.mark.parametrize("password", ["pw", "p?w", "p/w", "p@w", "p#w", "p w", "p:w", "12?x", "12/x", "a@b?c", "a,b"])
def test_a_password_needs_no_escapes(password):
    text = f"valkey://me:{password}@h:1/2?socket_timeout=3"
    url = parse_url(text)
    assert url == ("redis", (("h", 1),), "", "me", password, 2, {"socket_timeout": "3"})
    assert hide_passwords(text) == "valkey://me:***@h:1/2?socket_timeout=3"
    assert f"{url} {url!r}" == "redis://h:1/2 Url('redis://h:1/2')"


def test_other_forms_of_urls():
    assert parse_url("redis://:p%40w@h").password == "p@w"
    assert parse_url("redis://h:1?password=a@b&db=4")[1:] == ((("h", 1),), "", None, "a@b", 4, {})
    assert parse_url("unix://:pw@/run/r.sock?db=1") == ("unix", (), "/run/r.sock", None, "pw", 1, {})


@settings(max_examples=150)
@given(
    st.sampled_from(["redis://:%s@h:1", "x://u:%s@h/0", "u:%s@h:1", "redis://h?password=%s", "redis:/:%s@h"]),
    st.lists(st.sampled_from([*"Ж:/?@#&=, \n1", "://", "?password="]), max_size=6).map("".join),
)
def test_no_part_of_a_password_is_shown(form, middle):
    text = form % f"Ж{middle}Ж"
    assert "Ж" not in hide_passwords(text)
    for parse in (parse_url, parse_addresses):
        try:
            parse(text)
        except InputError as error:
            assert "Ж" not in str(error)


def test_the_password_in_a_connection_string_of_dotnet_is_hidden():
    assert hide_passwords("h:1,password=word,ssl=True") == "h:1,password=***"


def test_text_without_a_password_stays():
    for text in ("redis://h:1/0", "[::1]:7001", "me@home.jsonl", "a/b"):
        assert hide_passwords(text) == text
    assert hide_passwords("redis://word@h") == "redis://***@h"


def test_escaping():
    assert escape("é\x1b[2J\x9b\u202e\n\udcff") == r"é\x1b[2J\x9b\u202e\n\udcff"
    assert escape(b"a\xff\x07\n", keep="\n") == "a\\xff\\x07\n"


def test_sizes():
    sizes = {"64MB": 64 << 20, "64 mib": 64 << 20, "64Mi": 64 << 20, "64m": 64 * 10**6, "1.5GB": 3 << 29, "1_000": 1000}
    assert {text: parse_size(text) for text in sizes} == sizes
    assert parse_size("0.5", "m") == 500_000


def test_durations():
    durations = {"1s": 1000, "250": 250, "1h 30m": 5_400_000, "0.1 S": 100, "2 days": 172_800_000, "500us": 0.5}
    assert {text: parse_duration(text, "ms") for text in durations} == durations


@pytest.mark.parametrize("parse", [parse_size, parse_duration])
@pytest.mark.parametrize("text", ["", "-1", "1,5m", "m", "1x", "1e3", "nan", "٣m", "1m5", "9" * 5000])
def test_wrong_amounts(parse, text):
    with pytest.raises(InputError, match="expected a form such as"):
        parse(text)


TEXT = "a = é\r\n\u2028\U0001f600\nend"


class Drops(io.BytesIO):
    """A pipe that delivers a byte at a time."""

    def read1(self, size=-1):
        return super().read1(1)


@pytest.mark.parametrize("pack", [bytes, gzip.compress, bz2.compress, lzma.compress, zstd.compress])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16-le", "utf-16-be"])
def test_a_text_is_the_same_however_it_is_saved(tmp_path, encoding, pack):
    data = pack(("\ufeff" * ("16" in encoding) + TEXT).encode(encoding))
    (tmp_path / "f").write_bytes(data)
    assert read_text(tmp_path / "f", 1000) == TEXT
    assert "".join(unpacked(Drops(data), "f").pieces()) == TEXT


def zstd_with_sum(data):
    return zstd.compress(data, options={zstd.CompressionParameter.checksum_flag: 1})


@pytest.mark.parametrize("pack", [gzip.compress, bz2.compress, lzma.compress, zstd_with_sum])
@pytest.mark.parametrize("kind", [io.BytesIO, Drops])
def test_joined_streams_are_read_whole_or_refused(pack, kind):
    first, second = b"first\n" * 30_000, bytes(range(256))
    assert unpacked(kind(pack(first) + pack(b"") + pack(second)), "f").read() == first + second
    head, tail = pack(first), pack(second)
    flipped = (tail[:at] + bytes([tail[at] ^ 4]) + tail[at + 1 :] for at in (0, 3, 5, 40, len(tail) - 1))
    for rest in *flipped, tail[:1], tail[:-1], b"more\n", bytes(4) + b"more\n":
        try:
            assert unpacked(kind(head + rest), "f").read() == first + second  # no sum covers some bytes of a head
        except InputError as error:
            assert "compressed data" in str(error)


@pytest.mark.parametrize(
    ("data", "content"),
    [
        (lzma.compress(b"a") + bytes(4) + lzma.compress(b"b") + bytes(1 << 17), b"ab"),
        (bz2.compress(b"a") + bytes(3) + bz2.compress(b"b") + bytes(1 << 17), b"ab"),
        (b"\x50\x2a\x4d\x18\x04\0\0\0size" + zstd.compress(b"ab"), b"ab"),
        ("BZh9,größe\n".encode(),) * 2,
    ],
    ids=["padded xz", "padded bzip2", "pzstd", "text"],
)
def test_unusual_files_are_read(data, content):
    assert unpacked(io.BytesIO(data), "f").read() == content


@pytest.mark.parametrize(
    ("data", "words"),
    [
        (b"a\r\nb\n\xe9\n", "line 3: this is not UTF-8"), (gzip.compress(b"a" * 99)[:-9], "cut short"),
        (gzip.compress(b"a")[:-8] + bytes(8), "damaged"), ("ab".encode("utf-16")[:-1], "UTF-16"),
        (b"\x04\x22\x4d\x18", "lz4"), (b"PK\x03\x04", "zip"), (tarfile.TarInfo("a").tobuf(), "tar"),
        (gzip.compress(bytes(1 << 20)), "longer than 1000 bytes"),
        *((pack(bytes(range(256)))[:-9], "cut short") for pack in (bz2.compress, lzma.compress, zstd.compress)),
        *(("ab".encode(encoding), "iconv") for encoding in ("utf-16-le", "utf-16-be", "utf-32", "utf-32-be")),
    ],
    ids=range(15),
)
def test_a_file_that_is_no_text_gets_its_reason(tmp_path, data, words):
    (tmp_path / "f").write_bytes(data)
    with pytest.raises(InputError, match=words):
        read_text(tmp_path / "f", 1000)
