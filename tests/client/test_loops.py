"""The asynchronous client and its event loops."""

import asyncio

from fastpaxos_live.client import AsyncClient
from fastpaxos_live.testing import HOST, Cell


def test_a_closed_async_client_works_in_another_loop(tmp_path):
    async def burst(client):
        async with client:
            return sorted(await asyncio.gather(*(client.incr("n") for _ in range(3))))

    with Cell(tmp_path, replicas=1, fsync="never") as cell:
        client = AsyncClient(f"{HOST}:{cell.ports[1]}", max_connections=1)
        assert [asyncio.run(burst(client)) for _ in range(2)] == [[1, 2, 3], [4, 5, 6]]
