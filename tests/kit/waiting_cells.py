"""Cells with `cluster = true`, which serve no keys until they are in a cluster."""

from contextlib import ExitStack, contextmanager

from fastpaxos_live.testing import Cell


class WaitingCell(Cell):
    """It is ready without a write."""

    def wait_ready(self):
        return self.master()


@contextmanager
def waiting_cells(folder, count, replicas=1, **settings):
    """Yield that many running ones, c1 and so on."""
    with ExitStack() as stack:
        yield [
            stack.enter_context(WaitingCell(
                folder / f"c{n}", replicas, settings={"name": f"c{n}", "id": 4710 + n, "cluster": True, **settings}))
            for n in range(1, count + 1)]
