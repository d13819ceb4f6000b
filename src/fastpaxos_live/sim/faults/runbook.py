"""An operator who runs the production `recover`, `backup` and `restore`, as the manual describes them.

`recover` and `restore` work on copies of the disks, so the run goes on undisturbed. When it has passed its checks, a
second phase starts the cell on those copies (`runs.simulation.SecondPhase`).

Some runs have this operator, and all of the plan `runbook`.

* `recover` gets disks of which a majority is damaged or wiped. Each directory must yield at least its newest intact
  snapshot and the intact log after it, as judged without the tool's code. The log with the highest rank must have every
  write that any other has.
* `backup` runs under load. Its file must equal the model's state at its instance, with every write that was
  acknowledged before. The last backup is restored on each replica, which must refuse to discard newer writes unasked.
* The second phase has new clients and crashes. The history check continues from the recovered state, the epoch must be
  new, and stale replicas must rebuild.
"""

import json
from collections.abc import Generator, Iterator
from contextlib import closing, suppress
from copy import deepcopy
from dataclasses import replace
from itertools import count
from random import Random
from typing import TYPE_CHECKING

from ...codec.frames import members_decode, members_managed, value_header
from ...disk.datadir import DataDir, Identity, open_data_dir
from ...disk.files import UNFINISHED
from ...disk.names import LOCK, META, RESERVE, snapshot_name, snapshots
from ...disk.reconstruct import replay_config
from ...disk.segments import SEGMENT_HEADER_BYTES, file_name, file_number, pieces
from ...disk.snapshots import BadSnapshot, entries_in, load_snapshot
from ...disk.startup import REFUSALS, start_up
from ...disk.tools.backup import Master, Saving, SnapshotFailed, Unavailable, check_download, take_snapshot
from ...disk.tools.recover import recover_cell
from ...disk.tools.restore import Refused, Restore
from ...disk.tools.survey import FoundLog, survey_all
from ...interfaces import Config, Replica
from ...peers.seats import Membership, seat_of
from ...spec.formats import ACCEPT, HEADER_BYTES, LEARN
from ..cell.clock import WALL_MS
from ..cell.disk import PAGE, Died, Disk, SimFile, Trouble
from ..cell.machine import founder_seat
from ..cell.world import Backup, Restart, World
from ..checks.collections import contents
from ..checks.history import Log, applied_values
from ..checks.invariants import Violation
from ..checks.levels import check_files, stated_level
from ..checks.model import Model
from ..checks.requests import EPOCH_PLACE, place_of
from ..checks.trace import frames_of
from .context import Fault, FaultContext

if TYPE_CHECKING:
    from ..cell.node import Node

BOOT_ID = "after the outage"
OPERATIONS_MAX = 60  # on files, after which a recovery is interrupted


# --- damage, and what the files still prove
def damage_file(disk: Disk, random: Random) -> str:
    """Damage one file in one of the ways in which disks and operators do, and say how."""
    name = random.choice([name for name in sorted(disk.files) if name not in (LOCK, RESERVE)] or [LOCK])
    file = disk.files[name]
    used = len(file.data.rstrip(b"\0 "))
    spares_header = file_number(name) is not None and used > SEGMENT_HEADER_BYTES and random.random() < 0.8
    at = random.randrange(SEGMENT_HEADER_BYTES if spares_header else 0, used or 1)
    how = random.choice(("flip", "sector", "block", "zeros to the end", "garbage", "short", "gone", "unreadable"))
    size = {"sector": 512, "block": PAGE, "garbage": 512}.get(how, 1)
    begin, data = at - at % size, bytes(file.data)
    if how == "gone" or not data:
        disk.lose([name])
    elif how == "flip":
        file.flip(at, 1 << random.randrange(8))
    elif how == "unreadable":
        file.unreadable = at
    elif how == "short":
        file.damage(data[:at])
    elif how == "zeros to the end":
        file.damage(data[:at].ljust(len(data), b"\0"))
    else:
        filler = random.randbytes(size) if how == "garbage" else bytes(size)
        file.damage((data[:begin] + filler + data[begin + size :])[: len(data)])
    return f"{how} at {at} of {name}"


def read_log(disk: Disk, position: int, size: int, segment_bytes: int) -> bytes:
    """Return that part of the log, up to the first file that is missing or block that is unreadable."""
    found = b""
    for number, offset, length in pieces(position, size, segment_bytes):
        file = disk.files.get(file_name(number))
        if file is None or offset // PAGE <= file.unreadable // PAGE <= (offset + length - 1) // PAGE:
            break
        found += file.data[offset : offset + length]
    return found


def _check_level(disk: Disk, segment_bytes: int) -> None:
    # Checks a directory that a tool has written.
    def groups(position: int) -> Iterator[bytes]:
        while length := int.from_bytes(read_log(disk, position, HEADER_BYTES, segment_bytes)[16:20], "little"):
            yield read_log(disk, position, length, segment_bytes)
            position += length

    begins = json.loads(disk.files[META].data)["begins"]["position"]
    check_files(disk.path, disk.files, disk.durable_files, groups(begins))


def _provable(node: Node, sound: Disk, damaged: Disk) -> int:
    # Returns up to which instance the newest sound snapshot and the sound log after it have the applied entries. It
    # trusts no checksum: sound means byte for byte as the replica wrote it.
    world, begins = node.world, json.loads(sound.files[META].data)["begins"]
    whole = {name: file.data for name, file in damaged.files.items() if file.unreadable < 0}
    names = {at: name for at in snapshots(sound) if (name := snapshot_name(at)) + UNFINISHED not in sound.files}
    last = max((at for at, name in names.items() if whole.get(name) == sound.files[name].data), default=0)
    if last < begins["instance"]:
        return 0
    written = {group[:HEADER_BYTES]: group for group in world.written[node.id]}
    position, size, checksums = begins["position"], world.plan.segment_bytes, dict[int, int]()
    while group := written.get(read_log(sound, position, HEADER_BYTES, size)):
        frames = group[HEADER_BYTES:]
        later = {
            fields[6]: int.from_bytes(frames[start + HEADER_BYTES :][:8], "little")
            for start, _, fields in frames_of(frames[: int.from_bytes(group[32:40], "little")])
            if fields[0] in (ACCEPT, LEARN) and fields[6] > last}
        is_needed = later or checksums or not last
        if read_log(damaged if is_needed else sound, position, len(group), size) != group:
            break
        checksums |= later
        position += len(group)
    while last + 1 in checksums and checksums[last + 1] == world.check.values.get(last + 1):
        last += 1
    return last


def _copy(node: Node, random: Random) -> Disk:
    # Returns the disk after a crash of the process or of the machine. One with earlier damage is replaced.
    if node.damage or node.is_non_voting():
        return Disk(node.disk.path)
    disk = deepcopy(node.disk, {id(node.disk.trouble): None})
    disk.trouble = None
    disk.release()
    if random.random() < 0.5:
        disk.power_cut(random)
    for name, file in list(disk.files.items()):  # the page cache is written back before an operator comes
        disk.put(name, bytes(file.data))
    disk.sync()
    return disk


# --- recover
def _open(node: Node, disk: Disk) -> DataDir:
    plan, replicas = node.world.plan, sum(each.is_member() for each in node.world.nodes[1:])
    return open_data_dir(
        disk, node.identity, new=False, replicas=replicas, fsync=plan.fsync, disk_id=node.id,
        segment_bytes=plan.segment_bytes)


def _can_vote(node: Node, disk: Disk) -> bool:
    # Starts the replica once, as its supervisor does before an operator comes.
    with suppress(*REFUSALS), closing(_open(node, disk)) as data_dir:
        _replay(node, data_dir)
        return not data_dir.lost
    return False


def _replay(node: Node, data_dir: DataDir) -> Replica:
    make, size = node.world.new_replica, Config(replicas=max(node.world.plan.replicas, node.replica_id))
    return start_up(data_dir, BOOT_ID, lambda _: make(replay_config(data_dir.meta) | size), load=load_snapshot).replica


def _members_in(node: Node, disk: Disk) -> Membership | None:
    # Returns the members of a recovered log, if they were ever changed.
    if "change_members" not in node.world.plan.faults:
        return None
    with closing(_open(node, deepcopy(disk))) as data_dir:
        replica = _replay(node, data_dir)
    seats = tuple(map(seat_of, members_decode(replica.members())))
    known = Membership(data_dir.meta.generation, replica.members_instance(), seats, node.world.plan.replicas)
    return known if members_managed(replica.members()) else None


def _survey(node: Node, disk: Disk, provable: int, history: str) -> list[FoundLog]:
    logs = survey_all(disk, node.world.new_replica, node.identity)[0]
    if (found := logs[0].instances if logs else 0) < provable:
        raise Violation(f"recover finds {found} instances at replica {node.id}, whose files have {provable}: {history}")
    return logs


def _last_write(world: World, instances: int) -> int:
    # Returns the last of the first applied instances that has a write with an effect, or 0.
    checksums = {instance: world.check.values[instance] for instance in range(1, instances + 1)}
    model, last = Model(), 0
    for instance, value in enumerate(applied_values(world.written, checksums), 1):
        header = value_header(value)
        model.begin(header)
        model.note_lag(header, value)
        last = instance if model.operations(header, value) else last
    return last


def _interruption(random: Random) -> Trouble:
    operations, passes = count(), random.randrange(OPERATIONS_MAX)
    return lambda _: Died() if next(operations) >= passes else None


def recover(ctx: FaultContext) -> str | None:
    """Destroy or damage so many disks that no majority is left, and recover the log with the highest rank."""
    nodes, random = ctx.world.members.nodes(), ctx.random
    lost = random.sample(nodes, random.randint((len(nodes) + 1) // 2, len(nodes)))
    disks, found = {}, []
    for node in nodes:
        disk = sound = _copy(node, random)
        history, provable = "no damage", 0
        if sound.files:
            if node in lost:
                disk = deepcopy(sound)
                history = ", ".join(damage_file(disk, random) for _ in range(random.choice((1, 1, 2, 3))))
            provable = _provable(node, sound, disk)
        if node in lost and _can_vote(node, disk) and len(nodes) > 1:
            disk, provable = Disk(disk.path), 0
        if logs := _survey(node, disk, provable, history):
            found.append((node, logs, provable, history))
        disks[node.id] = disk
    if not found:
        return None
    node, logs, provable, history = max(found, key=lambda each: each[1][0].rank)
    # An operator takes longer than the clocks are apart. Or else a survivor would ask for the command to be repeated.
    written_ms = [log.time_ms + log.offset_ms + 1 for _, each, *_ in found for log in each]
    disk, best, now_s = disks[node.id], logs[0], max(WALL_MS + ctx.world.now // 1000, *written_ms) / 1000
    last_write = _last_write(ctx.world, max(each[2] for each in found))
    if best.instances < last_write:
        raise Violation(
            f"the log of replica {node.id} ({history}) has the highest rank and {best.instances} instances, but "
            f"another has the write of instance {last_write}")
    disk.trouble = _interruption(random) if random.random() < 0.3 else None
    try:
        recover_cell(disk, best, logs[1:], now_s, random.getrandbits(64), BOOT_ID)
    except Died:
        disk.trouble = None
        disk.power_cut(random)
        best, *others = _survey(node, disk, max(provable, 1), f"{history}, and an interrupted recovery")
        recover_cell(disk, best, others, now_s + 1, random.getrandbits(64), BOOT_ID)
    disk.trouble = None
    _check_level(disk, ctx.world.plan.segment_bytes)
    for other in (other for other in nodes if other is not node):
        try:
            _open(other, disks[other.id]).close()
        except REFUSALS:  # no file names its owner, so the operator empties it
            disks[other.id] = Disk(other.disk.path)
        if len(nodes) == 2 and stated_level(disks[other.id].files) > stated_level(disk.files):
            disks[other.id] = Disk(other.disk.path)  # a higher level yields only to a majority, and there is none
    kept = max(provable, last_write, best.meta.begins.instance)
    known = _members_in(node, disk)
    if known is not None or not ctx.world.members.changes:  # else its operator would have to find the founders again
        ctx.world.restart = Restart(
            ctx.name, disks, disks.keys() - {node.id}, kept, best.instances, best.time_ms, ctx.world.levels.allowed,
            known, known and {each.id: replace(each.machine) for each in nodes})
    return f"on copies: replica {node.id} ({history}) has {best.instances} instances"


# --- backup and restore
class _Source:
    """A `disk.tools.backup.Source` that reads what INFO shows."""

    def __init__(self, node: Node) -> None:
        self.name = node.identity.replica
        self._node = node

    def _answers(self, node: Node) -> bool:
        return node.replica is not None and node.world.now >= max(node.paused_until, node.stalled_until)

    def master(self) -> Master | None:
        world = self._node.world
        for node in world.nodes[1:]:
            if node.serving and self._answers(node):  # perhaps one that was replaced and does not know yet
                is_current = world.check.views[node.id].serving_until > world.now
                return Master(node.identity.replica, node.replica.status()["instance_committed"], is_current)
        return None

    def status(self) -> Saving | None:
        node = self._node
        if not self._answers(node):
            return None
        return Saving(node.replica.delivered(), node.saving.busy, not node.saving.failed, node.saving.instance)

    def schedule_snapshot(self) -> None:
        if self._answers(self._node):
            self._node.saving.ask()


def backup(ctx: FaultContext) -> str | None:
    """Take a backup from any replica, under load and among the other faults."""
    node = ctx.random.choice(ctx.world.members.nodes())
    if node.replica is None:
        return None
    _continue_backup(ctx, node, take_snapshot(_Source(node), lambda: ctx.world.now / 1e6), ctx.world.now)
    return f"from replica {node.id}"


def _continue_backup(ctx: FaultContext, node: Node, steps: Generator[float, None, int], began: int) -> None:
    try:
        ctx.world.after(int(next(steps) * 1e6), _continue_backup, ctx, node, steps, began)
    except (Unavailable, SnapshotFailed):
        ctx.world.count("backup_failed")
    except StopIteration as taken:
        file = SimFile(Disk("backups"))
        for instance in snapshots(node.disk)[:1]:  # the admin port serves the newest one
            file.damage(node.disk.files[snapshot_name(instance)].data)
        with suppress(BadSnapshot):
            instance = check_download(file, ctx.world.cell_id, taken.value).instance
            ctx.world.backups.append(Backup(ctx.name, began, instance, file))


def check_backup(world: World, backup: Backup, log: Log) -> None:
    """Check a backup against the model. The check of the history must have placed the requests in the log."""
    for request in world.history:
        if request.answered < backup.began and log.instance(request.place) > backup.instance:
            raise Violation(f"{backup.cause} ends with instance {backup.instance}, and lacks the earlier {request}")
    place = log.end(backup.instance)
    entries = {key: log.seen(key, place)[0] for key in log.states.keys() - {EPOCH_PLACE}}
    wanted = {key: (contents(entry[0]), *entry[1:]) for key, entry in entries.items() if entry}
    found = {
        place_of(entry.database, entry.key): (entry.collection or entry.value, entry.deadline, entry.version)
        for entry in entries_in(backup.file, world.cell_id, as_stored=True)}
    for key in sorted(found.keys() | wanted.keys()):
        if found.get(key) != wanted.get(key):
            raise Violation(
                f"{backup.cause} is not the state after instance {backup.instance}: it has {found.get(key)!r:.100} for "
                f"{key!r}, not {wanted.get(key)!r:.100}")


def restore(world: World, backup: Backup) -> Restart:
    """Restore each founder of the cell on its own machine, over its old files or on an empty disk."""
    random, plan, disks = Random(f"{world.seed} restore"), world.plan, {}
    for node in world.nodes[1 : plan.replicas + 1]:
        identity = Identity(world.cell_id, node.identity.cell, node.id, founder_seat(node.id).name)
        is_kept = random.random() < 0.5 and identity == node.identity
        disk = disks[node.id] = _copy(node, random) if is_kept else Disk(node.disk.path)
        has_more = bool(disk.files) and _provable(node, disk, disk) > backup.instance
        for discard_newer in (False, True):
            job = Restore(backup.file, WALL_MS // 1000 + random.randrange(600), discard_newer=discard_newer)
            job.examine(disk, identity, world.new_replica)
            with suppress(Refused):
                job.decide(whole_cell=False)
                break
        if has_more and not discard_newer:
            raise Violation(f"restore of {backup.cause} discards newer writes of replica {node.id} unasked")
        job.write(disk, identity, range(1, plan.replicas + 1), plan.fsync, plan.segment_bytes)
        disk.power_cut(random)
        _check_level(disk, plan.segment_bytes)
    return Restart(
        f"the restore of {backup.cause}", disks, set(), backup.instance, backup.instance, job.handle.time_ms,
        world.levels.level_after(backup.instance))


KINDS: tuple[Fault, ...] = (recover, backup)
