"""An export as text, and a reader that takes only keys, say that they leave out the function libraries."""

from pathlib import Path

import pytest

from fastpaxos_live.cli.export import export
from fastpaxos_live.ops.migrate.read import files, server
from fastpaxos_live.ops.migrate.read.tally import LEFT_OUT, Tally
from fastpaxos_live.testing import HOST, Cell, request
from fastpaxos_live.text import parse_url

LIBRARY = b"#!lua name=lib\nredis.register_function('f', function() end)"
SET, LOAD = request(b"SET", b"k", b"v"), request(b"FUNCTION", b"LOAD", LIBRARY)
RECORD, PREAMBLE = b"\xf5" + bytes([len(LIBRARY)]) + LIBRARY, b"\xfa\x08aof-base\xc0\x01"


def dump(records: bytes) -> bytes:
    return b"REDIS0010" + records + b"\x00\x01k\x01v\xff" + bytes(8)


@pytest.mark.parametrize(("data", "has_libraries"), [
    (dump(b""), False), (dump(RECORD * 2), True), (dump(PREAMBLE + RECORD) + SET, True), (SET, False),
    (LOAD + SET, True), (LOAD + SET + request(b"FUNCTION", b"FLUSH"), False),
    (dump(RECORD.replace(b"lua name=lib", b'LUA NAME="l"')), True),
], ids=range(7))  # fmt: skip
def test_of_a_file(tmp_path: Path, data: bytes, has_libraries: bool) -> None:
    (tmp_path / "keys").write_bytes(data)
    tally = Tally(100)
    assert [entry.key for entry in files.entries(str(tmp_path / "keys"), tally)] == [b"k"]
    assert tally.notes == [LEFT_OUT] * has_libraries


@pytest.mark.long
def test_of_a_cell(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    with Cell(tmp_path, replicas=1) as cell:
        client, address = cell.client(cell.wait_ready()), f"{HOST}:{cell.ports[1]}"
        client.eval("redis.call('SET', 'k', 'v')", 0)
        for change, notes in ((("LOAD", LIBRARY), [LEFT_OUT]), (("DELETE", "lib"), [])):
            client.execute_command("FUNCTION", *change)
            export(address)
            out, err = capsys.readouterr()
            assert (len(out.splitlines()), err.splitlines()) == (1, notes)
            tally = Tally(100)
            assert len(list(server.entries(parse_url(f"redis://{address}"), tally))) == 1 and tally.notes == notes
