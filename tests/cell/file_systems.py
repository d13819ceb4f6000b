"""A cell under writes, removals of files and kills, on a file system of its own.

`test_file_systems.py` runs this in a private mount namespace, so the mount ends with the last process.
"""

import re
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from random import Random
from threading import Event

import redis

from fastpaxos_live.testing import Cell, wait_until

CANNOT_MOUNT = 77  # exit code
IMAGE_BYTES = 2 << 30  # sparse
LIMITS = {"segment_bytes": 256 << 10, "snapshot_log_bytes": 4 << 20}
VALUE = bytes(range(256)) * 128
FINDING = re.compile(r".*(is damaged|was damaged|was lost|are lost|no longer at its path|rebuilds from|FATAL).*")
HEALED = "the damage is healed"


def mount(kind: str, home: Path) -> Path:
    """Make an empty file system of that kind, and return where it is mounted."""
    (volume := home / "volume").mkdir()
    if kind == "overlay":
        for layer in "lower", "upper", "work":
            (home / layer).mkdir()
        (home / "lower/cell").mkdir()  # as in an image
        source, options = "overlay", f"lowerdir={home}/lower,upperdir={home}/upper,workdir={home}/work"
    else:
        source, options = str(home / "image"), "loop"
        with open(source, "wb") as image:
            image.truncate(IMAGE_BYTES)
        subprocess.run([f"mkfs.{kind}", "-q", source], check=True, stdout=subprocess.DEVNULL)
    subprocess.run(["mount", "-t", kind, "-o", options, source, volume], check=True)
    (home / "image").unlink(missing_ok=True)
    return volume


class Trial:
    """One client that counts, and the faults."""

    def __init__(self, cell: Cell, random: Random) -> None:
        self.cell, self.random = cell, random
        self.acknowledged = 0  # the highest count
        self.is_over = Event()
        self._read = {id: len(cell.log(id).read_text()) for id in cell.ids}  # characters of each log

    def write(self) -> None:
        while not self.is_over.wait(0.01):
            with suppress(redis.RedisError, OSError), self.cell.client(self.cell.ids[0]) as client:
                while not self.is_over.wait(0.005):
                    count = client.pipeline().set(f"key:{self.acknowledged % 20}", VALUE).incr("n").execute()[1]
                    assert count > self.acknowledged, f"the count fell from {self.acknowledged} to {count}"
                    self.acknowledged = count

    def news(self, id: int) -> str:
        return self.cell.log(id).read_text()[self._read[id] :]

    def serve(self, writer) -> None:
        """Let the log pass through several files, and the watch look at them. Nothing may be found."""
        cell, goal = self.cell, self.acknowledged + self.random.randrange(20, 60)
        looked = cell.info(1)["uptime_in_seconds"] + 1
        wait_until(
            lambda: writer.done() or (self.acknowledged > goal and cell.info(1)["uptime_in_seconds"] > looked), "writes"
        )
        assert not writer.done(), writer.result()
        for id in cell.ids:
            assert not (found := FINDING.search(self.news(id))), f"a false finding of r{id}: {found[0]}"

    def remove(self) -> None:
        """Remove the log, or all files, of some replicas, and wait until they have healed."""
        cell = self.cell
        ids = self.random.sample([*cell.ids], self.random.randint(1, len(cell.ids)))
        pattern = self.random.choice(["log.*", "*"])
        for id in ids:
            for path in [*cell.data(id).glob(pattern)]:
                path.unlink(missing_ok=True)
        for id in ids:
            wait_until(lambda id=id: HEALED in self.news(id), f"the cure of r{id}")
            looked = cell.info(id)["uptime_in_seconds"] + 1
            wait_until(lambda id=id, looked=looked: cell.info(id)["uptime_in_seconds"] > looked, "another look")
            wait_until(lambda id=id: "is damaged" not in self.news(id).rpartition(HEALED)[2], "the last cure")
            self._read[id] += len(self.news(id))

    def kill(self) -> None:
        """Kill all replicas, or one, and start them again."""
        cell = self.cell
        ids = self.random.choice([[*cell.ids], [self.random.choice([*cell.ids])]])
        cell.kill(*ids)
        least = self.acknowledged
        cell.start(*ids)
        assert int(wait_until(lambda: cell.client(cell.wait_ready()).get("n"), "the count")) >= least


def main(kind: str, home: Path, replicas: int, kills: int, seed: int) -> int:
    """Return the exit code."""
    try:
        volume = mount(kind, home)
    except subprocess.CalledProcessError:
        return CANNOT_MOUNT
    with Cell(volume / "cell", replicas, limits=LIMITS) as cell, ThreadPoolExecutor(1) as thread:
        cell.wait_counting()  # a founder that is late rebuilds
        trial = Trial(cell, Random(seed))
        writer = thread.submit(trial.write)
        try:
            for number in range(kills):
                trial.serve(writer)
                if number % 4 == 1:
                    trial.remove()
                trial.kill()
            trial.serve(writer)
        finally:
            trial.is_over.set()
        writer.result()
        assert not [*cell.directory.glob("r?/lost.*")], "no replica had to rebuild"
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1], Path(sys.argv[2]), *map(int, sys.argv[3:])))
