"""What follows from a `value_bytes_max` above 32 MiB: the election timeout, a joiner's settings, and hints."""

from pathlib import Path

import pytest
from tests.core.replica.test_large_values import solo_with

from fastpaxos_live.config.cell import CellConfig, ConfigError, parse_config
from fastpaxos_live.config.fsync import FsyncPolicy
from fastpaxos_live.ops.health.settings import of_large_values
from fastpaxos_live.ops.local.cell import config_text
from fastpaxos_live.testing import request

MIB = 1 << 20


def cell_with(most: int, more: str = "") -> CellConfig:
    text = config_text(3, 7001, FsyncPolicy("always"), cell_id=5)
    return parse_config(f"{text}\n[limits]\nvalue_bytes_max = {most}\n{more}", Path("/cells/test/cell.toml"))


def test_the_default_election_timeout_follows_the_limit() -> None:
    sizes = 32 * MIB, 32 * MIB + 1, 128 * MIB
    assert [cell_with(most).lease.election_timeout_ms for most in sizes] == [600, 2000, 2000]
    assert cell_with(128 * MIB, "[lease]\nelection_timeout_ms = 600").lease.election_timeout_ms == 600
    with pytest.raises(ConfigError, match="value_bytes_max"):
        cell_with(128 * MIB + 1)


def test_a_short_timeout_gets_a_hint() -> None:
    def info(name: str, timeout_ms: int) -> dict[str, object]:
        settings = f"value_bytes_max={128 * MIB},request_bytes_max={16 * MIB},election_timeout_ms={timeout_ms}"
        return {"replica": name, "settings_of_large_values": settings}

    assert not [*of_large_values([info("r1", 2000), info("r2", 3000)])]
    [hint] = of_large_values([info("r1", 2000), info("r2", 600)])
    assert hint.endswith("raise election_timeout_ms to 2000 at r2")


@pytest.mark.parametrize("count", [36, 48])
def test_a_transaction_has_all_replies_of_the_service_or_none(monkeypatch: pytest.MonkeyPatch, count: int) -> None:
    solo, reply = solo_with("cython", 40 * MIB), b"+%b\r\n" % (b"x" * MIB)
    solo.service.cell.config = cell_with(40 * MIB)

    async def run(*_: object) -> bytes:
        return reply

    monkeypatch.setattr(solo.service.dispatcher, "_execute_note", run)
    for words in [b"MULTI"], *[[b"INFO"]] * count:
        solo.send(request(*words))
    answer = solo.ask("EXEC")
    if count < 41:
        assert answer.startswith(b"*%d\r\n" % count) and answer.count(b"+") == count
    else:
        assert answer.startswith(b"-ERR a transaction has at most")
