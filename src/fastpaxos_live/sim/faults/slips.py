"""A clumsy operator, who runs the production tools on the wrong machines, with old backups, copies and files.

Each act begins with a healthy cell under load. The operator then does nothing but what an error message asks for.

* No replica whose disk the operator has left alone gives up its log, or ends.
* No machine of the cell acknowledges a write in another lineage, unless its directory was emptied: nothing on it could
  know better then.
* The cell becomes healthy again, with one master and every acknowledged write.

Only `_recover_cell`, `_restore_cell`, `_restore_twice` and `_mix_backups` say that the cell is to go on from another
log.

Each machine has its own `cell.toml`, and several lineages may run at once. The machines have sound disks, links and
clocks, and none of the other checks.
"""

from collections.abc import Callable, Iterable, Sequence
from contextlib import closing, suppress
from copy import deepcopy
from itertools import count
from typing import NamedTuple

from ...disk.datadir import read_meta
from ...disk.names import snapshot_name, snapshots
from ...disk.tools.recover import recover_cell
from ...disk.tools.restore import Refused, Restore
from ...disk.tools.survey import survey_all
from ...host import member_changes
from ...host.exits import AGAIN, Fatal, Installed, Outnumbered, Removed
from ...host.member_changes import Request
from ...host.runtime import Task
from ...peers.lineage import RANDOM_BITS, REFUSED, Dispute
from ...peers.seats import Seat
from ...spec.limits import REPLICAS_MAX
from ..cell.disk import Disk, SimFile
from ..cell.site import LEASE_US, SEGMENT_BYTES, File, Server, Site
from ..cell.world import World
from ..checks.invariants import Violation

STEP_US = LEASE_US // 2  # between two writes at each master, and between two looks at the cell
PATIENCE_US = 80 * LEASE_US
ADVICE_S = 2.0  # after which the operator reads a replica's log
ATTEMPTS_APART_US = 20_000_000  # between two restores: their epochs follow from the clock's seconds
WRITER, READER = 0, 1  # clients


class _Backup(NamedTuple):
    file: SimFile
    keys: list[bytes]  # that were acknowledged before it


class Operator:
    """One cell, and all that its operator has left lying around. Every method raises Violation."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._site = Site(world)
        self._random = self._site.random
        self._cell: dict[str, Server] = {}  # the members by name
        self._learners: set[str] = set()
        self._lineage = (0, 0)  # of the cell; zeros while the operator begins a new one
        self._touched: set[Server] = set()  # their logs may go
        self._emptied: set[Server] = set()
        self._keys: list[bytes] = []  # that the cell has acknowledged
        self._writing: dict[object, bytes] = {}  # by host: the key that is under way
        self._is_idle = False  # the clients write nothing
        self._numbers = count(1)
        self._newest = 0  # generation that a restore was given, or a recovery has begun
        self._answer = b""  # to the reader
        self._files: list[File] = []
        self._backups: list[_Backup] = []
        self._copies: list[tuple[Server, Disk]] = []
        self._retired: list[Server] = []  # switched off, and still with their disks

    def run(self, acts: int) -> None:
        """Begin a cell, and do that many things to it."""
        random = self._random
        self._begin(random.choice((1, 1, 3)))
        choices = (
            self._resize, self._reuse_name, self._add_restored_learners, self._restore_minority, self._wipe_minority,
            self._drill, self._move_all, self._boot_retired, self._recover_cell, self._restore_cell,
            self._mix_backups, self._abandon_recovery, self._restore_copy, self._restore_twice)
        for number in range(acts):
            act = self._resize if len(self._voters()) == 1 else random.choice(choices)
            name = act.__name__.lstrip("_")
            self._keep_copies()
            self._world.count(f"slip_{name}")
            self._world.note_fault("slips", f"{number + 1}: {name}")
            try:
                act()
                self._check()
            except Violation as violation:
                raise Violation(f"the operator's act {number + 1}, {name}: {violation}") from None

    def _begin(self, replicas: int) -> None:
        file = tuple(self._site.new_seat(f"r{id}", id) for id in range(1, replicas + 1))
        self._cell = {seat.name: Server(self._site, seat, file, self._on_end, self._on_reply) for seat in file}
        self._write()
        self._start(self._cell.values())
        self._check()

    # --- the load and the checks
    def _write(self) -> None:
        for server in [*self._site.running.values()]:
            if server.is_serving and not self._is_idle and server.host not in self._writing:
                key = self._writing[server.host] = b"%d" % next(self._numbers)
                server.ask(WRITER, b"SET %b 1\r\n" % key)
        self._site.at(self._site.now + STEP_US, self._write)

    def _on_reply(self, server: Server, client: int, reply: bytes) -> None:
        if client == READER:
            self._answer = reply
            return
        key = self._writing.pop(server.host)
        if reply != b"+OK\r\n" or self._cell.get(server.name) is not server or not all(self._lineage):
            return
        if server.lineage() == self._lineage:
            self._keys.append(key)
        elif server not in self._emptied:
            raise Violation(f"{server.name} acknowledges writes as the master of a second cell")

    def _on_end(self, server: Server, verdict: Fatal) -> None:
        if self._cell.get(server.name) is not server or isinstance(verdict, Installed):
            return
        if server not in self._touched:
            raise Violation(f"{server.name} has a sound disk, and ends: {verdict}")
        if verdict.exit_code != AGAIN:  # its message asks for an empty directory, and mostly for --join
            self._empty(server)
            server.has_joined |= not isinstance(verdict, Outnumbered)

    def _master(self) -> Server | None:
        serving = [server for server in self._cell.values() if server.is_serving]
        return serving[0] if len(serving) == 1 else None

    def _follow_advice(self) -> None:
        for server in self._cell.values():
            if server.replica is not None and server in self._touched and self._knows_nobody(server):
                self._empty(server)
                server.has_joined = True
        self._start(
            server for server in self._cell.values()
            if server.replica is None and (server.has_joined or isinstance(server.verdict, Outnumbered)))

    def _knows_nobody(self, server: Server) -> bool:
        # Whether it has said for a long time that a recovered member must be put into its configuration.
        return any(
            each.reason.endswith(REFUSED[Dispute.RECOVERED]) and each.last_at - each.first_at > ADVICE_S
            and each.name in self._cell and self._cell[each.name].seat.peer not in map(_peer, server.file)
            for each in server.host.roster.refusals.recent()) and not server.links

    def _problem(self) -> str | None:
        self._follow_advice()
        if (master := self._master()) is None:
            return f"the masters are {[name for name, server in self._cell.items() if server.is_serving]}"
        if not all(lineage := master.lineage()) or all(self._lineage) and lineage != self._lineage:
            return f"{master.name} is the master of another cell"
        seats, peers = {seat.name: seat for seat in master.host.roster.seats.values()}, master.replica.peer_states()
        for name, server in self._cell.items():
            if server.replica is None or server.lineage() != lineage or name not in seats:
                return f"{name} is not with the cell: {server.verdict}"
            if not peers[seats[name].id].connected or peers[seats[name].id].disk_id != server.host.notes.disk_id:
                return f"{name} is not connected to the master"
            if server.replica.delivered() + 2 < master.replica.delivered() or not server.host.roster.is_applied:
                return f"{name} lags"
            if (known := server.host.roster.known) and known.generation != server.host.data_dir.meta.generation:
                return f"{name} keeps the members of another generation"
            votes = server.replica.incarnation() and server.host.data_dir.meta.incarnation
            if name not in self._learners and not votes:
                return f"{name} does not vote"
        return None

    def _await(self, missing: Callable[[], object]) -> None:
        until = self._site.now + PATIENCE_US
        while problem := missing():
            if self._site.now >= until:
                refusals = {
                    f"{name}: {each.reason}" for name, server in self._cell.items() if server.replica is not None
                    for each in server.host.roster.refusals.recent()}
                raise Violation(f"{problem}; refusals: {sorted(refusals)}")
            self._site.advance(STEP_US)

    def _healthy_master(self) -> Server:
        self._await(self._problem)
        master = self._master()
        assert master is not None
        return master

    def _check(self) -> None:
        self._lineage = self._healthy_master().lineage()
        self._touched.clear()
        self._emptied.clear()
        self._answer, keys = b"", [b"none", *self._keys]
        words = b"".join(b"$%d\r\n%b\r\n" % (len(word), word) for word in (b"EXISTS", *keys))

        def missing() -> str | None:
            if self._answer.startswith(b":"):
                return None
            self._healthy_master().ask(READER, b"*%d\r\n%b" % (1 + len(keys), words))
            return f"a read gets {self._answer!r}"

        self._await(missing)
        if lost := len(keys) - 1 - int(self._answer[1:]):
            raise Violation(f"{lost} of {len(keys) - 1} acknowledged writes are lost")

    # --- the operator's tools
    def _voters(self) -> list[Server]:
        return [server for name, server in self._cell.items() if name not in self._learners]

    def _file(self, servers: Iterable[Server]) -> File:
        return tuple(server.seat._replace(id=id) for id, server in enumerate(servers, 1))

    def _pause(self, *leases: float) -> None:
        self._site.advance(int(self._random.choice(leases) * LEASE_US))

    def _start(self, servers: Iterable[Server]) -> None:
        for server in [*servers]:
            if server.has_joined and not server.disk.files and server.told is None:
                self._join(server)
            else:
                server.start()

    def _join(self, server: Server) -> None:
        # As `serve --join` does: it has itself named by whichever master it finds, and else tries again later.
        master = next((each for each in self._cell.values() if each.is_serving), None)
        if master is None:
            return
        known = master.host.roster.known
        if known is None or not known.named(server.name):
            self._send(master, Request(add=(server.seat.text().decode(),)), [])
            return
        seats = (server.seat if seat.name == server.name else seat for seat in known.present().values())
        server.told, server.file = known, tuple(seat._replace(id=id) for id, seat in enumerate(seats, 1))
        server.disk.enter(make=True)
        server.start()

    def _send(self, master: Server, request: Request, done: list[bool]) -> None:
        async def ask() -> None:
            with suppress(member_changes.Refused):
                await member_changes.change(master.host.context, request)
                done.append(True)

        Task(master.runtime, ask)

    def _change(self, request: Request) -> None:
        done: list[bool] = []

        def missing() -> str | None:
            if not done and (master := self._master()) is not None:
                self._send(master, request._replace(force=True), done)
            return None if done else f"{request} is not carried out"

        self._await(missing)

    def _add(self, servers: Sequence[Server], *, promotes: bool) -> None:
        self._change(Request(add=tuple(server.seat.text().decode() for server in servers)))
        self._cell |= {server.name: server for server in servers}
        self._learners |= {server.name for server in servers}
        self._start(servers)
        self._await(self._problem)
        if promotes:
            self._change(Request(promote=tuple(server.name for server in servers)))
            self._learners -= {server.name for server in servers}

    def _remove(self, servers: Sequence[Server]) -> None:
        self._touched.update(servers)
        self._change(Request(remove=tuple(server.name for server in servers)))
        for server in servers:
            del self._cell[server.name]
            self._learners.discard(server.name)
        self._pause(0, 5)
        for server in servers:
            server.stop()

    def _newcomer(self, name: str = "") -> Server:
        seat = self._site.new_seat(name or f"n{next(self._numbers)}", 1)
        return Server(self._site, seat, (seat,), self._on_end, self._on_reply, has_joined=True)

    def _empty(self, server: Server) -> None:
        server.stop()
        server.disk, server.told = Disk("data"), None
        self._touched.add(server)
        self._emptied.add(server)

    def _keep_copies(self) -> None:
        server, keys = self._random.choice([*self._cell.values()]), [*self._keys]
        self._files.append(self._file(self._voters()))
        self._copies.append((server, deepcopy(server.disk)))
        master = self._healthy_master()
        instance = master.replica.delivered()
        master.saving.ask()
        self._await(lambda: max(snapshots(master.disk), default=0) < instance and "no backup")
        file = SimFile(Disk("backups"))
        file.damage(master.disk.files[snapshot_name(snapshots(master.disk)[0])].data)
        self._backups.append(_Backup(file, keys))

    def _restore(self, server: Server, file: File, backup: _Backup, generation: int, is_sure: bool = False) -> None:
        # Raises Refused.
        job = Restore(backup.file, server.wall_ms() / 1000, discard_newer=True, generation=generation)
        identity = server.identity._replace(replica_id=[seat.name for seat in file].index(server.name) + 1)
        with closing(server.disk) as disk:
            disk.enter(make=True)
            job.examine(disk, identity, self._site.new_replica)
            job.compare(file, other_members=is_sure)
            job.decide(whole_cell=False)
            job.write(disk, identity, range(1, len(file) + 1), "always", SEGMENT_BYTES)
        server.file, server.has_joined, server.told = file, False, None
        self._touched.add(server)

    def _generation(self) -> int:
        # For --generation: later than all so far.
        self._newest = max(self._newest, self._lineage[0] >> RANDOM_BITS, self._voters()[0].wall_ms()) + 1
        return self._newest

    def _recover(self, server: Server) -> None:
        server.disk.release()
        best, *others = survey_all(server.disk, self._site.new_replica)[0]
        recover_cell(server.disk, best, others, server.wall_ms() / 1000, self._random.getrandbits(64), server.boot_id())
        self._newest = max(self._newest, read_meta(server.disk).generation >> RANDOM_BITS)

    def _minority(self) -> list[Server]:
        voters = self._voters()
        if self._random.random() < 0.7:  # the oldest one has the oldest file
            voters[1:] = self._random.sample(voters[1:], len(voters) - 1)
        else:
            self._random.shuffle(voters)
        return voters[: max(1, (len(voters) - 1) // 2 - (self._random.random() < 0.3))]

    def _start_first(self, servers: Sequence[Server]) -> None:
        # The other machines serve meanwhile, or are down for a while, as when a site starts.
        others = [server for server in self._cell.values() if server not in servers] * (self._random.random() < 0.6)
        for server in others:
            server.stop()
        steps = self._random.choice((1, 40, 40))
        for step in range(steps):
            self._start(servers if 2 * step >= steps - 1 else servers[:1])
            self._site.advance(STEP_US)
        self._start(others)

    # --- acts
    def _resize(self) -> None:
        voters = self._voters()
        if len(voters) < 5:
            count = 4 if len(voters) == 1 and self._random.random() < 0.5 else 2
            self._add([self._newcomer() for _ in range(count)], promotes=True)
            return
        leaving = self._random.sample(voters, 2)
        if self._random.random() < 0.5:
            leaving[0].stop()
        self._remove(leaving)
        self._retired += leaving

    def _reuse_name(self) -> None:
        old, how = self._random.choice(self._voters()), self._random.choice(("add", "add", "move", "same machine"))
        if how != "same machine" or self._random.random() < 0.5:
            old.stop()
        new = self._newcomer(old.name)
        if how == "move":
            self._change(Request(move=(new.seat.text().decode(),)))
            self._cell[new.name] = new
        else:
            self._remove([old])
        if how == "same machine":
            self._change(Request(add=(old.seat.text().decode(),)))
            old.start(self._healthy_master().host.roster.known)
            self._add([old], promotes=True)
            return
        if how == "add":
            self._add([new], promotes=True)
        self._await(self._problem)
        new.stop()
        old.start()
        self._await(lambda: not isinstance(old.verdict, Removed) and f"the former {old.name} goes on")
        old.stop()
        new.start()

    def _add_restored_learners(self) -> None:
        voters = self._voters()
        new = [self._newcomer() for _ in range(min(len(voters) // 2 + 1, REPLICAS_MAX - len(self._cell)))]
        file, backup, generation = self._file([*voters, *new]), self._random.choice(self._backups), self._generation()
        for server in new:
            self._restore(server, file, backup, generation, is_sure=True)
        self._start(new)
        self._add(new, promotes=False)
        self._remove(new)

    def _restore_minority(self) -> None:
        servers, backup, generation = self._minority(), self._random.choice(self._backups), self._generation()
        files = [file for file in self._files if all(server.seat.peer in map(_peer, file) for server in servers)]
        file, is_emptied = self._random.choice([files[0], *files]), self._random.random() < 0.3
        is_managed, right = self._is_managed(), servers[0].file
        for server in servers:
            server.stop()
            if is_emptied and is_managed:
                self._empty(server)
            with suppress(Refused):
                self._restore(server, file, backup, generation)
        self._start_first(servers)
        for server in servers:
            if not is_managed and server.file != right:  # the others refuse it, and say that the members differ
                self._empty(server)
                server.file = right
                server.start()

    def _is_managed(self) -> bool:
        return any(server.replica is not None and server.host.roster.is_managed for server in self._cell.values())

    def _wipe_minority(self) -> None:
        servers = self._minority()
        for server in servers:
            self._empty(server)
        self._start_first(servers)

    def _drill(self) -> None:
        source, disk = self._random.choice(self._copies)
        copy = self._newcomer(source.name)
        copy.disk, copy.has_joined = deepcopy(disk), False
        places = self._random.choice(("none", "its own", "all"))  # that the operator changes in the file
        file = [
            copy.seat if seat.name == copy.name else self._site.new_seat(seat.name) if places == "all" else seat
            for seat in source.file]
        copy.file = source.file if places == "none" else tuple(s._replace(id=id) for id, s in enumerate(file, 1))
        self._recover(copy)
        copy.start()
        self._pause(3, 10)
        (victim, *_), empties = self._minority(), self._random.random() < 0.5
        self._empty(victim) if empties else victim.stop()
        if victim.name == copy.name:  # if the cell outranks the copy, that rebuilds, and may get the vacant seat
            self._touched.add(victim)
        self._pause(1, 6)
        self._start([victim])
        self._pause(10)
        copy.stop()

    def _restore_copy(self) -> None:
        # A drill with a backup, whose file still has the addresses of some live members.
        forgotten, backup = self._minority(), self._random.choice(self._backups)
        copies = {server: self._newcomer(server.name) for server in self._voters() if server not in forgotten}
        file = self._file(copies.get(server, server) for server in self._voters())
        generation = self._random.choice((1, self._generation()))  # it may be earlier than that of the cell
        for copy in copies.values():
            self._restore(copy, file, backup, generation, is_sure=True)
        self._start(copies.values())
        self._pause(3, 25)
        forgotten[0].stop()
        self._pause(0, 3)
        forgotten[0].start()
        self._pause(5)
        for copy in copies.values():
            copy.stop()

    def _move_all(self) -> None:
        is_managed, servers = self._is_managed(), [*self._cell.values()]
        for server in servers:
            server.stop()
            server.seat = self._site.new_seat(server.name)
        for server in servers:
            server.file = self._file(servers)
        self._start(servers)
        self._await(self._problem)
        if is_managed:
            self._change(Request(move=tuple(server.seat.text().decode() for server in servers)))

    def _boot_retired(self) -> None:
        if self._retired:
            server = self._retired.pop(self._random.randrange(len(self._retired)))
            server.start()
            self._pause(10)
            server.stop()

    def _recover_cell(self) -> None:
        survivor = self._healthy_master()
        for server in self._cell.values():
            server.stop()
        self._touched.update(server for server in self._cell.values() if server is not survivor)
        self._recover(survivor)
        self._lineage = (0, 0)
        survivor.start()
        self._lineage = survivor.lineage()
        self._pause(0, 5)
        self._start(self._cell.values())

    def _abandon_recovery(self) -> None:
        recovered, *_ = late = self._minority()
        others = [server for server in self._cell.values() if server not in late]
        for server in self._random.choice((late, late + others)):
            server.stop()
        self._recover(recovered)
        self._touched.update(late)
        self._go_on_with(others)
        self._start(late)
        self._await(lambda: not isinstance(recovered.verdict, Outnumbered) and f"{recovered.name} goes on")

    def _go_on_with(self, servers: Sequence[Server]) -> None:
        # They take writes, and may then compact their logs and restart, so that only their files can know of that.
        self._start(servers)
        self._await(lambda: self._master() is None and "no master")
        self._lineage, wanted = servers[0].lineage(), len(self._keys) + 4
        self._await(lambda: len(self._keys) < wanted and "no write is acknowledged")
        for _ in range(self._random.choice((0, 3))):
            for server in servers:
                server.saving.ask()
            self._pause(2)
        self._is_idle = True
        self._pause(0, 25)
        self._is_idle = False
        for server in servers if self._random.random() < 0.5 else ():
            server.stop()
            server.start()

    def _restore_cell(self) -> None:
        self._restore_all(self._random.choice(self._backups), {})
        self._start(self._cell.values())

    def _restore_twice(self) -> None:
        # The second attempt has the generation of the first, goes into emptied directories, and forgets some machines.
        backup, forgotten = self._random.choice(self._backups), self._minority()
        again = [server for server in self._cell.values() if server not in forgotten]
        generation = self._restore_all(backup, {})
        self._start(self._cell.values())
        self._await(self._problem)
        self._pause(0, 25)
        for server in self._cell.values():
            server.stop()
        self._site.advance(ATTEMPTS_APART_US)
        for server in again:
            server.disk = Disk("data")
            self._restore(server, server.file, backup, generation, is_sure=True)
        self._touched = {*forgotten}
        # Without notes of the first attempt, a forgotten machine would rightly take the others along with it.
        has_notes = all(len(server.host.data_dir.notes() or ()) == len(self._cell) - 1 for server in forgotten)
        if has_notes and self._random.random() < 0.5:
            self._start(forgotten)
        self._go_on_with(again)
        self._start(forgotten)

    def _restore_all(self, backup: _Backup, odd: dict[Server, _Backup]) -> int:
        file, generation = self._file(self._voters()), self._generation()
        for server in self._cell.values():
            server.stop()
            self._restore(server, file, odd.get(server, backup), generation, is_sure=True)
        self._touched = {*odd}
        self._keys, self._lineage = [*backup.keys], (0, 0)
        del self._retired[1:]  # a majority of the old voters would be the cell that the restore was not meant for
        return generation

    def _mix_backups(self) -> None:
        self._pause(1, 20)
        self._keep_copies()
        backup, *others = self._random.sample(self._backups, len(self._backups))
        odd = {server: self._random.choice(others) for server in self._minority()}
        self._restore_all(backup, odd)
        if self._random.random() < 0.5:
            self._start(odd)
        self._go_on_with([server for server in self._cell.values() if server not in odd])
        self._start(odd)


def _peer(seat: Seat) -> str:
    return seat.peer
