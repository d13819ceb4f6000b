"""`pubsub` of the clients, on real processes."""

import asyncio
from pathlib import Path

import pytest
import redis
from tests.cell.test_sessions import addresses

from fastpaxos_live.client import AsyncClient, Client
from fastpaxos_live.testing import WAIT_S, Cell


@pytest.mark.long
def test_subscribers_leave_a_dead_replica(tmp_path: Path) -> None:
    async def run(cell: Cell, client: Client) -> None:
        async with AsyncClient(*addresses(cell)) as other, other.pubsub() as second:
            with client.pubsub() as first:

                async def both_get(kind: str) -> None:
                    assert first.get_message(timeout=WAIT_S)["type"] == kind
                    assert (await second.get_message(timeout=WAIT_S))["type"] == kind

                first.subscribe("news")
                await second.subscribe("news")
                await both_get("subscribe")
                cell.kill(1)
                cell.master()
                await both_get("subscribe")
                client.publish("news", "hello")
                await both_get("message")

    with Cell(tmp_path, 3) as cell, Client(*addresses(cell)) as client:
        asyncio.run(run(cell, client))
        with client.pubsub() as late:
            late.subscribe("news")
            assert late.get_message(timeout=WAIT_S)["type"] == "subscribe"
        with Client(*addresses(cell), username="nobody", password="x", retry_timeout=float("inf")) as stranger:
            with pytest.raises(redis.AuthenticationError):
                stranger.pubsub().subscribe("news")
