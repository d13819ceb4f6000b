"""A replication stream is cut into steps wherever its bytes happen to end."""

import pytest

from fastpaxos_live.ops.errors import CommandFailed
from fastpaxos_live.ops.migrate.entries import encoded
from fastpaxos_live.ops.migrate.follow import link
from fastpaxos_live.ops.migrate.follow.steps import COMMANDS_MAX, IDEMPOTENT, SCRIPT_WORDS_MAX, cut


def stream(text):
    return b"".join(encoded(line.encode().split(b" ")) for line in text.split("; "))


def steps_of(data, commands_max=COMMANDS_MAX, bytes_max=1 << 20):
    at, database, found = 0, 0, []
    while (step := cut(data, at, database, commands_max, bytes_max)).size:
        at, database = at + step.size, step.selected
        found.append("; ".join(b" ".join(words).decode() for words in step.words()))
    return found, at, database


def test_a_step_ends_only_between_transactions():
    parts = ["PING", "SELECT 3", "SET a \r\n*1\r\n$4\r\nEXEC", "multi; INCR b; SELECT 4; INCR c; exec", "DEL a"]
    ends = [len(stream("; ".join(parts[:count]))) for count in range(1, 6)]
    data = stream("; ".join(parts))
    for size in range(len(data) + 1):
        _, at, database = steps_of(data[:size])
        assert at == max(end for end in [0, *ends] if end <= size)
        assert database == (4 if at >= ends[3] else 3 if at >= ends[1] else 0)


def test_only_a_limit_divides_a_transaction():
    data = stream("DEL a; MULTI; DEL b; DEL c; DEL d; EXEC; DEL e")
    assert steps_of(data, 3)[0] == ["DEL a", "DEL b; DEL c; DEL d", "DEL e"]
    assert steps_of(data, 2)[0] == ["DEL a", "DEL b; DEL c", "DEL d", "DEL e"]
    assert [step for step in steps_of(data, bytes_max=1)[0] if step] == [f"DEL {key}" for key in "abcde"]
    wide = "DEL" + " k" * SCRIPT_WORDS_MAX
    assert steps_of(stream(f"MULTI; DEL a; {wide}; DEL b; EXEC"))[0] == ["DEL a", wide, "DEL b"]


def test_options_that_have_done_their_job_are_dropped():
    text = "XADD s KEEPREF IDMP p i MAXLEN = 5 LIMIT 9 1-1 limit 2; XTRIM s MINID 3 LIMIT 9; HSETEX h NX FIELDS 1 nx 1"
    assert steps_of(stream(text))[0] == ["XADD s MAXLEN = 5 1-1 limit 2; XTRIM s MINID 3; HSETEX h FIELDS 1 nx 1"]


@pytest.mark.parametrize("text", ["XADD s MAXLEN 9 IDMPAUTO p 1-1 f v", "XCFGSET s IDMP-MAXSIZE 9", "XADD s 1 idmp v"])
def test_an_idempotent_producer_is_noted(text):
    assert (IDEMPOTENT in cut(stream(text), 0, 0, 99, 9999).notes) == ("IDMP" in text)


@pytest.mark.parametrize(
    "data", [b"SET a 1\r\n", b"*0\r\n", b"*1\r\n$x\r\n", b"*2\r\n$1\r\na\r\n$-9\r\n", stream("SELECT")])
def test_a_malformed_stream_is_named(data):
    with pytest.raises(CommandFailed, match="malformed"):
        steps_of(data)


def test_a_spool_frees_what_was_read(monkeypatch):
    monkeypatch.setattr(link, "FILE_BYTES", 4)
    spool, read = link.Spool(), b""
    for size in range(12):
        spool.write(bytes([size]) * size)
        read += b"".join(iter(spool.read, b""))
        assert len(spool._files) <= 1
    spool.close()
    assert read == b"".join(bytes([size]) * size for size in range(12))
