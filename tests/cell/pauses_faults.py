"""What happens to the cell of the service test: faults, and the work of an operator.

Each returns whether it took effect, by what the kernel or the replica shows: a disk that was full for a second, while
the log still had space in its file, has tested nothing.

* `kill`, `kill all` and `stop` send SIGKILL or SIGSTOP.
* `cut`, `cut one link` and `cut one way` lose packets between replicas, while clients still reach all. TCP must have
  retransmitted.
* With `slow link` a replica receives 200 kbit/s, and packets must have waited.
* `full disk` and `full disks` shrink the file system to what it holds, again and again, at one replica or a majority.
* For `hanging disk` and `slow disk`, a preloaded library delays writes and syncs. For `wrong clock`, one sets a wall
  clock up to 12 hours back, or a year ahead.

Throughout, the clocks for leases run 2.4 % fast on a third of the machines, and as much slow on another third.

The operator uses the command line for `hand-over`, `restart`, `wipe` (of one disk), `replace`, and `resize` (two voters
more, or fewer). In some changes of members, a replica stays broken until the change is done. With `upgrade`, the cell
begins as the last release, is upgraded replica by replica, and then gets users and TLS, all under load and faults.
"""

import asyncio
import json
import shutil
import signal
import time
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import NamedTuple

from bench.systems.disks import FOREVER_MS, LOGS, SNAPSHOTS, Call, Fault
from tests.cell.pauses_site import LOOK_S, Replica, Site, Stage
from tests.cell.pauses_transactions import APP_RULES

DAY_S = 86_400
# Certificates begin a day before they are made. A clock that is further behind would only refuse all peers.
CLOCK_ERRORS_S = (-DAY_S // 2, -60, -3, 3, 60, DAY_S, 365 * DAY_S)
HANGING = tuple(Fault(files, Call.SYNC | Call.WRITE, delay_ms=FOREVER_MS) for files in ("*", LOGS, SNAPSHOTS))
SLOW_DISKS = tuple(Fault("*", Call.SYNC | Call.WRITE, delay_ms=delay) for delay in (20, 100, 400))
FILL_S, FILLER_BYTES = 5.0, 100_000
SPARE_MACHINES = 3  # two to grow, and one to replace
WITNESS_SHARE = 0.3  # of the replicas that join, as far as the cell has room
VOTERS_MIN = 3  # with fewer, one wrong clock may be a majority's


class Span:
    """How long a fault lasts: some seconds, or, if it `is_lasting`, until the operator has dealt with it."""

    def __init__(self, seconds: float, is_lasting: bool = False) -> None:
        self.seconds, self.is_lasting = seconds, is_lasting
        self.has_begun, self.is_over = asyncio.Event(), asyncio.Event()

    def __str__(self) -> str:
        return "lasting" if self.is_lasting else f"{self.seconds:.1f} s"

    async def wait(self, factor: float = 1.0) -> None:
        self.has_begun.set()
        await (self.is_over.wait() if self.is_lasting else asyncio.sleep(factor * self.seconds))


# --- faults
async def _shows(site: Site, replica: Replica, span: Span, is_so: Callable[[dict[str, str]], bool]) -> bool:
    """Wait for so long, and return whether INFO of the replica was as expected meanwhile."""
    async def look() -> None:
        while not ((info := await site.info(replica)) and is_so(info)):
            await asyncio.sleep(LOOK_S)

    looking = asyncio.create_task(look())
    await span.wait(2)
    if looking.cancel():
        return False
    looking.result()  # an exception is a bug in this harness, and no effect
    return True


async def kill(site: Site, victim: Replica, span: Span) -> bool:
    async with victim.power:
        code = await site.end(victim, signal.SIGKILL)
        await span.wait(0.5)
        if victim in site.replicas:
            site.start(victim)
    return code == -signal.SIGKILL


async def kill_all(site: Site, victim: Replica, span: Span) -> bool:
    return all(await asyncio.gather(*(kill(site, replica, span) for replica in site.replicas)))


async def stop(site: Site, victim: Replica, span: Span) -> bool:
    async with victim.power:
        if (process := victim.process) is None or process.poll() is not None:
            return False
        process.send_signal(signal.SIGSTOP)
        await span.wait()
        state = Path(f"/proc/{process.pid}/stat").read_text().rpartition(") ")[2][0]
        process.send_signal(signal.SIGCONT)
    return state == "T"


def _retransmitted(replicas: list[Replica]) -> int:
    """Return how many TCP segments the machines of these replicas have sent again."""
    total = 0
    for replica in replicas:
        if replica.process is not None and replica.process.poll() is None:
            lines = Path(f"/proc/{replica.process.pid}/net/snmp").read_text().splitlines()
            names, values = (line.split() for line in lines if line.startswith("Tcp:"))
            total += int(values[names.index("RetransSegs")])
    return total


async def _partition(site: Site, these: list[Replica], those: list[Replica], span: Span, is_mutual: bool) -> bool:
    """Drop the packets from these replicas to those. Clients still reach them all."""
    sides = [(these, those), (those, these)][: 1 + is_mutual]
    drops = [partial(one.machine.drop, [other.machine for other in others]) for side, others in sides for one in side]
    await asyncio.gather(*(drop(True) for drop in drops))
    before = {replica: _retransmitted([replica]) for replica in these + those}
    await span.wait()
    took_effect = any(_retransmitted([replica]) > count for replica, count in before.items())
    await asyncio.gather(*(drop(False) for drop in drops))
    return took_effect


async def cut(site: Site, victim: Replica, span: Span) -> bool:
    others = [replica for replica in site.replicas if replica is not victim]
    site.chooser.shuffle(others)
    with_it = 0 if span.is_lasting else site.chooser.randrange(len(site.replicas) // 2)
    return await _partition(site, [victim, *others[:with_it]], others[with_it:], span, True)


async def cut_one_link(site: Site, victim: Replica, span: Span) -> bool:
    other = site.chooser.choice([replica for replica in site.replicas if replica is not victim])
    return await _partition(site, [victim], [other], span, True)


async def cut_one_way(site: Site, victim: Replica, span: Span) -> bool:
    sides = [[victim], [replica for replica in site.replicas if replica is not victim]]
    site.chooser.shuffle(sides)
    return await _partition(site, *sides, span, False)


async def slow_link(site: Site, victim: Replica, span: Span) -> bool:
    await victim.machine.throttle(True)
    await span.wait(2)
    shown = await asyncio.create_subprocess_exec(
        "tc", "-json", "-statistics", "qdisc", "show", "dev", f"port{victim.machine.number}",
        stdout=asyncio.subprocess.PIPE)
    queues = json.loads((await shown.communicate())[0])
    await victim.machine.throttle(False)
    return any(queue["overlimits"] for queue in queues)


async def full_disk(site: Site, victim: Replica, span: Span) -> bool:
    """Take all free space, also what the replica frees. The span begins when it misses that; long values hasten it."""
    took_effect, until, waiting = False, site.now() + FILL_S, None
    while waiting is None or not waiting.done():
        await victim.machine.fill(True)
        if (await site.info(victim)).get("disk_full") == "1":
            took_effect = True
        else:
            await site.ask(site.chooser.choice(site.stores), b"SET", b"filler", bytes(FILLER_BYTES))
        if waiting is None and (took_effect or site.now() > until):
            waiting = asyncio.create_task(span.wait(2))
        await asyncio.sleep(LOOK_S)
    await victim.machine.fill(False)
    return took_effect


async def full_disks(site: Site, victim: Replica, span: Span) -> bool:
    found = await asyncio.gather(*(full_disk(site, replica, span) for replica in site.replicas))
    return sum(found) > len(found) // 2


async def _strike(faults: tuple[Fault, ...], site: Site, victim: Replica, span: Span) -> bool:
    disks, number = site.machines.disks, victim.machine.number
    assert disks is not None
    disks.strike(site.chooser.choice(faults), number)
    await asyncio.gather(span.wait(1.5), site.ask(victim, b"BGSAVE"))
    disks.release(number)
    return disks.struck(number) > 0


async def wrong_clock(site: Site, victim: Replica, span: Span) -> bool:
    clock = victim.machine.clock
    assert clock is not None
    clock[0] = error_s = site.chooser.choice(CLOCK_ERRORS_S)
    took_effect = await _shows(
        site, victim, span, lambda info: abs(int(info["server_time_usec"]) / 1e6 - error_s - time.time()) < 1)
    clock[0] = 0
    return took_effect


class Kind(NamedTuple):
    """A fault. Those of one round break different `things`; `needs` is a key of `Machines.missing`."""

    strike: Callable[[Site, Replica, Span], Awaitable[bool]]
    weight: int
    thing: str
    needs: str = ""


FAULTS = {
    "kill": Kind(kill, 4, "life"),
    "kill all": Kind(kill_all, 1, "life"),
    "stop": Kind(stop, 4, "time"),
    "cut": Kind(cut, 4, "links", "network"),
    "cut one link": Kind(cut_one_link, 2, "links", "network"),
    "cut one way": Kind(cut_one_way, 2, "links", "network"),
    "slow link": Kind(slow_link, 2, "bandwidth", "throttle"),
    "full disk": Kind(full_disk, 4, "space", "space"),
    "full disks": Kind(full_disks, 2, "space", "space"),
    "hanging disk": Kind(partial(_strike, HANGING), 4, "disk", "preload"),
    "slow disk": Kind(partial(_strike, SLOW_DISKS), 2, "disk", "preload"),
    "wrong clock": Kind(wrong_clock, 3, "clock", "preload"),
}
LASTING = ("kill", "stop", "cut", "full disk", "hanging disk", "slow disk")  # reasons to replace or remove a replica


# --- the operator
class Aim(NamedTuple):
    """How a piece of work tells its round that it begins, and with which replicas; and that it is done."""

    begin: Callable[[list[Replica]], None]
    end: Callable[[], None]


async def _restart(site: Site, replica: Replica, between: Callable[[], object] = lambda: None) -> bool:
    async with replica.power:
        code = await site.end(replica, signal.SIGTERM)
        if code not in (0, None, -signal.SIGTERM):  # Python takes a moment to install its handlers
            site.history.violation("dead replica", f"{replica.name} answered SIGTERM with code {code}")
        between()
        site.start(replica)
    return code == 0


async def restart(site: Site, victim: Replica, aim: Aim) -> bool:
    aim.begin([victim])
    return await _restart(site, victim)


async def wipe(site: Site, victim: Replica, aim: Aim) -> bool:
    def empty() -> None:
        shutil.rmtree(victim.data)
        victim.data.mkdir()

    aim.begin([victim])
    return await _restart(site, victim, empty)


async def witness(site: Site, victim: Replica, aim: Aim) -> bool:
    """Turn a replica into a witness. If the cell has all that it may have, turn one of those back first."""
    if not site.has_room_for_witness():
        former = site.chooser.choice([replica for replica in site.replicas if replica.is_witness])
        await _restart(site, former, partial(setattr, former, "is_witness", False))
        await site.until(lambda: site.ask(former, b"GET", b"canary"), f"the keys of {former.name}")
        site.counts["witnesses turned back"] += 1
    victim = site.chooser.choice(site.stores) if victim.is_witness else victim
    aim.begin([victim])
    return await _restart(site, victim, partial(setattr, victim, "is_witness", True))


async def hand_over(site: Site, victim: Replica, aim: Aim) -> bool:
    master = await site.master()
    successor = site.chooser.choice([replica for replica in site.stores if replica is not master])
    aim.begin([master, successor])
    await site.command("member", "transfer", site.addresses(), successor.name)
    return (await site.info(successor)).get("serving") == "1"


async def _change(site: Site, joining: int, leaving: list[Replica], aim: Aim) -> bool:
    new = [site.add() for _ in range(joining)]
    for replica in new:
        replica.is_witness = site.has_room_for_witness() and site.chooser.random() < WITNESS_SHARE
        site.start(replica)
    for replica in leaving:
        replica.is_leaving = True
    places = [f"{replica.name}={site.address(replica)}" for replica in new]
    names = [replica.name for replica in leaving]
    pairs = [word for pair in zip(names, places, strict=False) for word in pair]
    action, words = ("replace", pairs) if pairs else ("add", places) if new else ("remove", names)
    aim.begin(new + leaving)
    result = json.loads(await site.command("member", action, site.addresses(), *words, "--wait=30"))
    aim.end()

    async def have_left() -> bool:
        return all(replica.process is None and not replica.power.locked() for replica in leaving)

    await site.until(have_left, f"the end of {names}, which were removed")
    for replica in leaving:
        site.replicas.remove(replica)
        shutil.rmtree(replica.data)
    found = {row["name"]: row["standing"] for row in result["members"]}
    if found != {replica.name: "voter" for replica in site.replicas}:
        site.history.violation("wrong members", f"{found} after {action} {words}")
    return True


async def replace(site: Site, victim: Replica, aim: Aim) -> bool:
    return await _change(site, 1, [victim], aim)


async def resize(site: Site, victim: Replica, aim: Aim) -> bool:
    """Add two voters, or remove two: always from or to the first size."""
    if len(site.replicas) - 2 < max(VOTERS_MIN, len(site.machines.all) - SPARE_MACHINES):
        return await _change(site, 2, [], aim)
    other = site.chooser.choice([replica for replica in site.replicas if replica is not victim])
    return await _change(site, 0, [victim, other], aim)


Work = Callable[[Site, Replica, Aim], Awaitable[bool]]
WORKS: dict[str, tuple[Work, int]] = {
    "hand-over": (hand_over, 3), "restart": (restart, 1), "wipe": (wipe, 1), "replace": (replace, 3),
    "resize": (resize, 3), "witness": (witness, 2),
}  # fmt: skip


async def add_users(site: Site) -> None:
    """Make the users, and give `default` its password if the cell has begun without."""
    rules = {"app": [b"on", *APP_RULES], "guest": [b"on", b"+get"], "default": []}
    for user, words in rules.items():
        if user == "default":
            site.has_users = True  # first: the password ends anonymous connections
        line = b"ACL", b"SETUSER", user.encode(), b">" + site.passwords[user].encode(), *words

        async def set_user(line: tuple[bytes, ...] = line) -> object:
            return await site.ask(site.chooser.choice(site.replicas), *line)

        await site.until(set_user, f"the user {user}")


def upgrade(site: Site) -> list[tuple[str, Work]]:
    """Return the steps from the old release to TLS and users, as upgrade.md, security.md and tls.md have them."""
    async def advance(replica: Replica, stage: Stage, site: Site, victim: Replica, aim: Aim) -> bool:
        site.has_tls = stage is Stage.secure
        aim.begin([replica])
        await _restart(site, replica, partial(setattr, replica, "stage", stage))
        return True

    async def finish(site: Site, victim: Replica, aim: Aim) -> bool:
        aim.begin([])
        await site.command("upgrade", "finish", site.addresses())
        await add_users(site)
        return True

    def roll(name: str, stage: Stage) -> list[tuple[str, Work]]:
        order = site.chooser.sample(site.replicas, len(site.replicas))
        return [(name, partial(advance, replica, stage)) for replica in order]

    return [
        *roll("upgrade", Stage.new), ("upgrade finish", finish), *roll("allow TLS", Stage.tls_optional),
        *roll("demand TLS", Stage.secure),
    ]  # fmt: skip
