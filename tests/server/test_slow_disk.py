"""The replica says if its disk is too slow for the lease."""

import asyncio
from typing import Any

import pytest

from fastpaxos_live.server import monitors
from fastpaxos_live.server.monitors import SlowDisk


class Replica:
    def __init__(self, sync_us: int) -> None:
        self.sync_us = sync_us

    def status(self) -> dict[str, int]:
        return {"disk_sync_us": self.sync_us}


@pytest.mark.parametrize(("sync_ms", "said"), [(40, []), (50, [{"sync_ms": 50.0, "lease_ms": 250}])])
def test_a_warning_for_a_slow_disk(monkeypatch: pytest.MonkeyPatch, sync_ms: int, said: list[dict[str, Any]]) -> None:
    logged: list[dict[str, Any]] = []

    class Log:
        def warning(self, event: str, **fields: Any) -> None:
            assert event == "the disk is slow for this lease"
            assert fields.pop("needs") == "[lease] replica_ms = 300"
            logged.append(fields)

    async def run() -> None:
        replica: Any = Replica(sync_ms * 1000)
        watch = SlowDisk(asyncio.get_running_loop(), replica, 250)
        watch.start()
        await asyncio.sleep(0.1)
        watch.stop()

    monkeypatch.setattr(monitors, "log", Log())
    monkeypatch.setattr(monitors, "FIRST_S", 0.0)
    monkeypatch.setattr(monitors, "AGAIN_S", 0.01)
    asyncio.run(run())
    assert logged == said
