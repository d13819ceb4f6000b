"""Disks that lose power, fail, fill up or corrupt data, and files that an operator damages.

A replica whose disk lost something rebuilds, except in a cell of one, where it refuses to start. Only with
`Plan.doomed` may fewer than a majority be left.
"""

from collections.abc import Collection
from errno import EIO, ENOSPC
from functools import partial
from typing import TYPE_CHECKING

from ...disk.datadir import read_meta
from ...disk.names import LOCK
from ...disk.segments import SEGMENT_HEADER_BYTES, file_name, file_number, pieces
from ...disk.snapshots import snapshot_name, snapshots
from ...spec.formats import HEADER_BYTES
from ...spec.limits import SECTOR_BYTES
from ..cell.disk import Died
from ..cell.runtime import NOTES_US
from ..checks.invariants import Violation
from .context import Fault, FaultContext, both_ways

if TYPE_CHECKING:
    from ..cell.node import Node

CHANGES = ("write", "sync", "create", "rename", "unlink", "sync_directory")
STALL_US, STALL_LEASES = 1_000_000, 4  # a write that takes this long, whichever is longer, ends a mastership
END_LEASES = 2  # from such a stall until the mastership has ended
MOVE_LEASES = 30  # until another one has begun: elections may fail
FULL_STARTS = 3  # of a cell whose disks are full
FULL_LEASES = 12  # until each of them has led to a master
MEET_LEASES = 0.9  # within a lease after its start a replica meets the others, and promises nothing
OPERATIONS_MAX = 60  # of a start on a long log


def _damageable(ctx: FaultContext) -> Node | None:
    # Returns a replica whose disk may be damaged.
    node = ctx.target()
    return node if may_be_damaged(ctx, node) else None


def may_be_damaged(ctx: FaultContext, node: Node) -> bool:
    """Return whether the others are a majority without this replica, or need not be."""
    members = ctx.world.members
    has_log = not node.is_non_voting() or members.is_learner(node) and node.writer.durable > 0
    return not node.damage and has_log and (ctx.world.plan.doomed or members.may_lose(node))


def _victim(ctx: FaultContext) -> Node | None:
    # Returns a replica whose files can be damaged.
    node = _damageable(ctx)
    return node if node is not None and node.boots else None


def _maybe_crash(ctx: FaultContext, node: Node) -> None:
    # The damage is chosen by now; half of the time it happens while the replica is down.
    if node.replica is not None and ctx.random.random() < 0.5:
        node.crash()
        ctx.restart_later(node)


def _mark_damaged(ctx: FaultContext, node: Node, name: str) -> None:
    node.damage = ctx.name
    is_prepared = (file_number(name) or 0) * ctx.world.plan.segment_bytes >= node.writer.durable > 0
    if (name == "meta.json" or is_prepared) and node.replica is not None:
        node.sure = False  # a process that runs may write it again, whole


def _without_pending_error(ctx: FaultContext) -> Node | None:
    node = ctx.target()
    return node if node.disk.trouble is None and not node.refused else None


# --- power
def _cut_power(ctx: FaultContext, node: Node) -> None:
    was_running = node.replica is not None and not node.halted
    node.power_off()
    is_exposed = ctx.world.plan.fsync != "always" and node.boots and not node.damage
    if is_exposed and (was_running or not _has_stopped_cleanly(node)):
        node.damage = ctx.name  # it may have forgotten something, and knows it by the kernel's boot id
        node.sure = node.starts > 0  # only a disk that has seen a start has a boot id
    ctx.restart_later(node)


def _has_stopped_cleanly(node: Node) -> bool:
    # Then all was synced, and the replica must come back with it. Only the disk can say: a process may have died just
    # after it recorded its stop, or its start.
    if not node.starts:
        return False
    with node.disk.untroubled():
        return read_meta(node.disk).clean


def power(ctx: FaultContext) -> str | None:
    """Cut the power of one machine, or of all of them."""
    relaxed = ctx.world.plan.fsync != "always"
    if not relaxed and ctx.random.random() < 0.2:
        for node in ctx.nodes():
            ctx.soon(_cut_power, ctx, node)
        return "of all within 2 ms"
    victim = _damageable(ctx) if relaxed else ctx.target()
    if victim is None:
        return None
    _cut_power(ctx, victim)
    return f"of replica {victim.id}"


# --- damage
def rot(ctx: FaultContext) -> str | None:
    """Flip a bit in any file, or where the log is read next, or make a part of the log unreadable."""
    node = _victim(ctx)
    if node is None:
        return None
    where = ctx.random.choice(("meta", "header", "log", "log", "free"))
    if where == "meta":
        return _flip(ctx, node, "meta.json", ctx.random.randrange(node.disk.size("meta.json")), harms=True)
    size, logs, begins = ctx.world.plan.segment_bytes, _logs(node), node.data_dir.meta.begins.position
    if where == "header" and logs:
        return _flip(ctx, node, ctx.random.choice(logs), ctx.random.randrange(SEGMENT_HEADER_BYTES), harms=True)
    free = (begins // size + len(logs)) * size - node.writer.durable
    if where == "free" and free > 0:
        at = node.writer.durable + ctx.random.randrange(free)
    elif where == "log" and node.writer.durable > begins:
        at = begins + ctx.random.randrange(node.writer.durable - begins)
    else:
        return None
    number, inside = divmod(at, size)
    begin = SEGMENT_HEADER_BYTES + inside - inside % SECTOR_BYTES
    if where == "free" and any(node.disk.files[file_name(number)].data[begin : begin + SECTOR_BYTES]):
        return None  # a group is being written there
    kind = ctx.random.random() if at < node.writer.durable else 1
    if kind < 0.2:
        _maybe_crash(ctx, node)
        _mark_damaged(ctx, node, file_name(number))
        node.disk.files[file_name(number)].unreadable = SEGMENT_HEADER_BYTES + inside
        return f"replica {node.id}, byte {inside} of {file_name(number)} can't be read"
    if kind < 0.6:
        node.writer.before_read = partial(_rot_at_read, ctx, node)
        return f"replica {node.id}, where it reads next"
    return _flip(ctx, node, file_name(number), SEGMENT_HEADER_BYTES + inside, harms=at < node.writer.durable)


def _logs(node: Node) -> list[str]:
    # Returns the names of the log's files. Older ones may still be there.
    first = node.data_dir.meta.begins.position // node.world.plan.segment_bytes
    numbers = [number for number in map(file_number, node.disk.names()) if number is not None and number >= first]
    return [file_name(number) for number in sorted(numbers)]


def _flip(ctx: FaultContext, node: Node, name: str, at: int, harms: bool) -> str:
    _maybe_crash(ctx, node)
    bit = ctx.random.randrange(8)
    node.disk.files[name].flip(at, 1 << bit)
    if harms:
        _mark_damaged(ctx, node, name)
    return f"replica {node.id}, bit {bit} of byte {at} of {name}, {'' if harms else 'un'}used"


def _rot_at_read(ctx: FaultContext, node: Node, position: int) -> None:
    # Another replica asks for this part of the log.
    if not ctx.world.faulty:
        return  # scheduled before the faults ended
    number, inside = divmod(position + ctx.random.randrange(HEADER_BYTES), ctx.world.plan.segment_bytes)
    if may_be_damaged(ctx, node):
        node.disk.files[file_name(number)].flip(SEGMENT_HEADER_BYTES + inside, 1 << ctx.random.randrange(8))
        _mark_damaged(ctx, node, file_name(number))


def rot_end(ctx: FaultContext) -> str | None:
    """Kill a replica and flip a bit of its last group, which a crash could have cut short as well."""
    node = _victim(ctx)
    if node is None or node.replica is None or not node.writer.durable:
        return None
    node.crash()
    _lose_mark(node)
    at = ctx.random.randrange(node.writer.vouched, node.writer.durable)
    number, inside = divmod(at, ctx.world.plan.segment_bytes)
    node.disk.files[file_name(number)].flip(SEGMENT_HEADER_BYTES + inside, 1 << ctx.random.randrange(8))
    _mark_damaged(ctx, node, file_name(number))
    ctx.restart_later(node)
    return f"replica {node.id}, byte {inside} of {file_name(number)}"


def _lose_mark(node: Node) -> None:
    # As after the run of a release without marks. The mark would show the damage before the rules that a fault aims at.
    node.disk.files[LOCK].damage(b"")


def zero_end(ctx: FaultContext) -> str | None:
    """Stop a replica cleanly, and zero its log from the last group that it knew to be durable."""
    node = _victim(ctx)
    if node is None or node.replica is None or node.halted or node.drain:
        return None
    node.stop(partial(_zero_end, ctx, node, node.boots))
    return f"replica {node.id}"


def _zero_end(ctx: FaultContext, node: Node, boots: int) -> None:
    world, meta, position = ctx.world, node.data_dir.meta, node.writer.vouched_told
    is_stopped = node.boots == boots and meta.clean and meta.end > 0
    if world.faulty and is_stopped and position >= meta.begins.position and may_be_damaged(ctx, node):
        node.damage, node.sure = ctx.name, True
        _lose_mark(node)
        for number, offset, length in pieces(position, node.writer.durable - position, world.plan.segment_bytes):
            file = node.disk.files[file_name(number)]
            file.damage(file.data[:offset] + bytes(length) + file.data[offset + length :])
    world.after(ctx.leases(0.01, 1) if world.faulty else 1000, node.start)


def rot_snapshot(ctx: FaultContext) -> str | None:
    """Flip a bit in a snapshot, or cut it short.

    The next start uses an older one. Without one it needs all of the log, which may be gone.
    """
    node = ctx.target()
    known = snapshots(node.disk)
    if not known:
        return None
    if _may_rely_on(node, known):
        if not may_be_damaged(ctx, node):
            return None
        node.damage, node.sure = ctx.name, False
    name = snapshot_name(ctx.random.choice(known))
    file = node.disk.files[name]
    if not file.data:
        return None
    at = ctx.random.randrange(len(file.data))
    if ctx.random.random() < 0.3:
        file.damage(bytes(file.data[:at]))
        return f"replica {node.id}, {name} ends at byte {at}"
    file.flip(at, 1 << ctx.random.randrange(8))
    return f"replica {node.id}, byte {at} of {name}"


def _may_rely_on(node: Node, known: Collection[int]) -> bool:
    # Returns whether the log is compacted up to one of these snapshots, or may be before they are read again. That
    # follows as soon as there are enough of them; where space is short, one is enough.
    plan = node.world.plan
    if node.data_dir.meta.begins.instance or len(known) >= plan.snapshots_kept or plan.disk_bytes:
        return True
    return node.replica is not None and (node.saving.busy or node.host.transfers.is_disk_full)


def lost_file(ctx: FaultContext) -> str | None:
    """Remove a file; a process that has it open does not notice."""
    found = _file(ctx)
    if found is None:
        return None
    node, name = found
    _maybe_crash(ctx, node)
    number = file_number(name)
    _mark_damaged(ctx, node, name)
    if number and number * ctx.world.plan.segment_bytes >= node.writer.durable:
        node.sure = False  # it may be made again
    node.disk.lose([name])
    return f"replica {node.id}, {name}"


def emptied_file(ctx: FaultContext) -> str | None:
    """Truncate a file to nothing."""
    found = _file(ctx)
    if found is None:
        return None
    node, name = found
    _maybe_crash(ctx, node)
    _mark_damaged(ctx, node, name)
    node.disk.files[name].damage(b"")
    return f"replica {node.id}, {name}"


def _file(ctx: FaultContext) -> tuple[Node, str] | None:
    node = _victim(ctx)
    if node is None:
        return None
    newest = file_name(max(0, node.writer.durable - 1) // ctx.world.plan.segment_bytes)
    return node, ctx.random.choice([*_logs(node), "meta.json", newest, newest])


def emptied_dir(ctx: FaultContext) -> str | None:
    """Remove everything in the directory, as when an empty disk is mounted over it."""
    node = _victim(ctx)
    if node is None:
        return None
    _maybe_crash(ctx, node)
    _mark_damaged(ctx, node, "" if node.writer.durable else "meta.json")
    node.disk.lose(node.disk.names())
    return f"replica {node.id}"


def wipe(ctx: FaultContext, node: Node) -> None:
    """Kill a replica, and empty its directory."""
    node.crash()
    node.damage, node.sure = ctx.name, True
    node.disk.lose(node.disk.names())


def disk_rollback(ctx: FaultContext) -> str | None:
    """Copy a replica's directory, and put back all of it later, or only meta.json, or the log.

    The others run meanwhile, and know more of that disk.
    """
    node = _victim(ctx)
    if node is None or len(ctx.voters()) < 3:
        return None
    what, wait = ctx.random.choice(("directory", "meta.json", "log")), ctx.leases(2, 10)
    files = {
        name: bytes(file.data) for name, file in node.disk.files.items()
        if what == "directory" or what == ("meta.json" if name == "meta.json" else "log")
    }  # fmt: skip
    ctx.world.after(wait, _restore_copy, ctx, node, files, node.data_dir.meta.disk_id)
    return f"replica {node.id}, {what}, after {wait} us"


def _restore_copy(ctx: FaultContext, node: Node, files: dict[str, bytes], disk_id: int) -> None:
    world = ctx.world
    is_noticed = _is_healthy(ctx) and not world.network.blocked and node in ctx.voters()
    if world.faulty and is_noticed and node.data_dir.meta.disk_id == disk_id and may_be_damaged(ctx, node):
        _roll_back(ctx, node, files)
        ctx.restart_later(node)


def _is_healthy(ctx: FaultContext) -> bool:
    return all(node.replica is not None and not node.is_non_voting() and not node.damage for node in ctx.voters())


def _roll_back(ctx: FaultContext, node: Node, files: dict[str, bytes]) -> None:
    node.crash()
    node.roll_back(files)
    node.damage, node.sure = ctx.name, False


def rollback_election(ctx: FaultContext) -> str | None:
    """Put a replica's directory back, and let it meet those that know more, and then elect a master without them.

    A minority lags until then. Those that know more restart, so that they need their notes.
    """
    master, most = ctx.master(), len(ctx.voters()) // 2
    if master is None or not most or not _is_healthy(ctx) or ctx.world.network.blocked:
        return None
    others = [other for other in ctx.voters() if other is not master]
    ctx.random.shuffle(others)
    node, lagging, knowing = others[0], others[1 : most + 1], [master, *others[most + 1 :]]
    files = {name: bytes(file.data) for name, file in node.disk.files.items()}
    wait, meet, alone = NOTES_US + ctx.leases(2, 4), int(MEET_LEASES * ctx.world.plan.lease_us), ctx.leases(6, 10)
    ctx.cut([pair for other in lagging for pair in both_ways(other, [node])], wait)
    ctx.cut([pair for other in lagging for pair in both_ways(other, knowing)], wait + meet + alone)
    ctx.world.after(wait, _roll_back_now, ctx, node, knowing, files, node.replica.highest())
    ctx.world.after(wait + meet, ctx.cut, both_ways(node, knowing), alone)
    return f"replica {node.id}, after {wait} us, together with {[other.id for other in lagging]}"


def _roll_back_now(
    ctx: FaultContext, node: Node, knowing: list[Node], files: dict[str, bytes], highest: int
) -> None:
    # What the others have learned since they wrote their notes is lost with them.
    known = [(other.data_dir.notes() or {}).get(node.id) for other in knowing]
    is_known = any(note and note[-1] > highest for note in known) and {node, *knowing} <= {*ctx.voters()}
    if ctx.world.faulty and _is_healthy(ctx) and is_known and may_be_damaged(ctx, node):
        _roll_back(ctx, node, files)
        for other in (node, *knowing):
            other.crash()
            ctx.soon(other.start)


def old_file(ctx: FaultContext) -> str | None:
    """Put back an older copy of a file of the log that later groups say was complete."""
    found = _file(ctx)
    if found is None:
        return None
    node, name = found
    number = file_number(name)
    size = ctx.world.plan.segment_bytes
    if number is None or (number + 1) * size > node.writer.vouched:
        return None
    _maybe_crash(ctx, node)
    keep = SEGMENT_HEADER_BYTES + ctx.random.randrange(0, size, 64)
    file = node.disk.files[name]
    if any(file.data[keep:]):
        node.damage = ctx.name
    file.damage(file.data[:keep].ljust(len(file.data), b"\0"))
    return f"replica {node.id}, {name} as it was with {keep} bytes"


# --- operations that fail
def fails_once(node: Node, operations: Collection[str], error: Exception, passes: int) -> None:
    """Let an operation with one of these names fail after `passes` that succeed; without names, any of a start."""
    def trouble(name: str) -> Exception | None:
        nonlocal passes
        if name not in operations if operations else node.replica is not None:
            return None
        passes -= 1
        if passes >= 0:
            return None
        node.disk.trouble = None
        return error

    node.disk.trouble = trouble


def write_error(ctx: FaultContext) -> str | None:
    """Let a write fail: the process ends at once."""
    node = _without_pending_error(ctx)
    if node is None:
        return None
    fails_once(node, ["write"], OSError(EIO, "Input/output error"), ctx.random.choice((0, 0, 1, 2)))
    return f"replica {node.id}"


def sync_error(ctx: FaultContext) -> str | None:
    """Let a sync fail: the kernel forgets the data that it should have written. The power may go a little later."""
    node = _without_pending_error(ctx)
    if node is None:
        return None
    fails_once(node, ["sync"], OSError(EIO, "Input/output error"), ctx.random.choice((0, 0, 1, 2)))
    if ctx.world.plan.fsync == "always" and ctx.random.random() < 0.7:
        ctx.world.after(ctx.leases(0.5, 4), _cut_power_later, ctx, node)
    return f"replica {node.id}"


def _cut_power_later(ctx: FaultContext, node: Node) -> None:
    if ctx.world.faulty:
        _cut_power(ctx, node)


def disk_full(ctx: FaultContext) -> str | None:
    """Let the disk be full for a while: no file can be made."""
    node = _without_pending_error(ctx)
    if node is None:
        return None
    world = ctx.world
    until = world.now + ctx.leases(1, 8)

    def trouble(name: str) -> Exception | None:
        if world.now >= until:
            node.disk.trouble = None
            return None
        return OSError(ENOSPC, "No space left on device") if name == "create" else None

    node.disk.trouble = trouble
    return f"replica {node.id} until {until} us"


def all_full(ctx: FaultContext) -> str | None:
    """Fill up all disks until the faults end, and restart the whole cell several times.

    No log gets another file. After each restart the cell must have a master, for which each log has a reserve.
    """
    if any(node.replica is None or node.disk.trouble is not None for node in ctx.nodes()):
        return None
    for node in ctx.nodes():
        node.disk.trouble = partial(_no_space, node)
    ctx.world.after(ctx.leases(8, 12), _start_all, ctx, FULL_STARTS)
    return f"until {ctx.world.heal_at} us"


def _no_space(node: Node, operation: str) -> Exception | None:
    # At a start the file `reserve` frees space for meta.json.
    return OSError(ENOSPC, "No space left on device") if operation == "create" and node.replica is not None else None


def _start_all(ctx: FaultContext, times: int) -> None:
    world = ctx.world
    if not world.faulty or not times:
        return
    for node in ctx.nodes():
        node.crash()
        world.count("crash")
        world.after(ctx.leases(0.01, 0.4), node.start)
    world.after(FULL_LEASES * world.plan.lease_us, _has_master, ctx, times - 1)


def _has_master(ctx: FaultContext, times: int) -> None:
    if ctx.world.faulty and ctx.master() is None:
        raise Violation(f"there is no master {FULL_LEASES} leases after the cell was started on full disks")
    _start_all(ctx, times)


def disk_hang(ctx: FaultContext) -> str:
    """Hang the disks of one replica, of a majority or of all: for a while no operation ends, and none fails."""
    world, plan = ctx.world, ctx.world.plan
    who = ctx.random.choice(("one", "one", "one", "one", "majority", "all"))
    nodes = ctx.nodes()
    ctx.random.shuffle(nodes)
    nodes = [ctx.target()] if who == "one" else nodes[: plan.replicas // 2 + 1] if who == "majority" else nodes
    time = ctx.random.choice((ctx.leases(0.5, 4), ctx.leases(4, 30), plan.answer_us + ctx.leases(2, 10)))
    until = min(world.now + time, world.heal_at)
    master, calm = ctx.master(), all(world.now >= node.disk_hangs_until for node in ctx.nodes())
    for node in nodes:
        node.hang_disk(until)
    if len(nodes) > plan.replicas // 2 and master is not None and calm and set(plan.faults) == {"disk_hang"}:
        world.after(master.lease_us, _watch_master, ctx, master, until)
    if who == "one" and nodes[0].serving and plan.replicas > 2 and set(plan.faults) == {"disk_hang"}:
        world.at(world.now, _must_move, ctx, nodes[0], until)
    return f"of {sorted(node.id for node in nodes)} until {until} us"


def _must_move(ctx: FaultContext, node: Node, until: int) -> None:
    # The others can write, and all replicas can talk: a master that waits for its disk leaves the mastership to one of
    # them. A master that writes nothing need not.
    world = ctx.world
    if not _only_that(ctx, node) or world.now >= until:
        return
    if not node.serving:
        world.after(MOVE_LEASES * world.plan.lease_us_max, _moved, ctx, node)
        return
    since = max(node.writer.writing_since, node.disk_hung_at)
    # An entry that waits for a long step looks like one that waits for slow disks, which excuses four times as long.
    excused_us = 4 * (world.plan.busy_us + node.lease_us)
    stall_us = max(STALL_US, STALL_LEASES * node.lease_us, 2 * node.writer.slow_us, excused_us)
    due = since + stall_us + node.writer.long_us + END_LEASES * node.lease_us
    if node.writer.writing is not None and world.now > due:
        raise Violation(f"replica {node.id} is master, though its disk hangs since {since / 1e6:.6f} and others' don't")
    world.after(node.lease_us, _must_move, ctx, node, until)


def _watch_master(ctx: FaultContext, node: Node, until: int) -> None:
    # A boost that was under way when the disks stopped can't be taken back. No later one may begin.
    status = node.replica.status()
    if node.serving and status["promised"] == status["sequence_number"]:
        ctx.world.at(until, _must_stay, ctx, node, ctx.world.check.views[node.id].reigns)


def _must_stay(ctx: FaultContext, node: Node, epoch: int | None) -> None:
    # No majority can write without this disk, so no other replica could do better, and reads go on.
    if ctx.world.check.views[node.id].reigns != epoch:
        raise Violation(f"replica {node.id} left the mastership of epoch {epoch}, though no majority could write")


def _moved(ctx: FaultContext, node: Node) -> None:
    if ctx.world.faulty and _only_that(ctx, node) and ctx.master() is None:
        raise Violation(f"there is no master, though only the disk of replica {node.id} hangs")


def _only_that(ctx: FaultContext, node: Node) -> bool:
    # Had every other disk stopped hanging when this one began to?
    return all(other.disk_hangs_until <= node.disk_hung_at for other in ctx.others(node))


def crash_writing(ctx: FaultContext) -> str | None:
    """Kill a process in one of its next operations on files."""
    node = _without_pending_error(ctx)
    if node is None or node.replica is None:
        return None
    passes = ctx.random.randrange(8)
    fails_once(node, CHANGES, Died(), passes)
    return f"replica {node.id} after {passes} operations"


def crash_starting(ctx: FaultContext) -> str | None:
    """Kill a replica several times while it starts, sometimes with a loss of power."""
    node = _without_pending_error(ctx)
    if node is None or node.replica is None:
        return None
    node.crash()
    times = ctx.random.randint(1, 5)
    start_and_die(ctx, node, times)
    return f"replica {node.id}, {times} times"


def start_and_die(ctx: FaultContext, node: Node, times: int) -> None:
    """Start a replica, which dies in that many of its starts."""
    if node.replica is not None or not ctx.world.faulty:
        return
    if times:
        fails_once(node, (), Died(), ctx.random.randrange(OPERATIONS_MAX))
    node.start()
    if node.replica is None and ctx.world.plan.fsync == "always" and ctx.random.random() < 0.3:
        node.power_off()
    ctx.world.after(ctx.leases(0.01, 0.4), start_and_die, ctx, node, times - 1)


DAMAGE: tuple[Fault, ...] = (rot, lost_file, emptied_file, emptied_dir, old_file)
KINDS: tuple[Fault, ...] = (
    power, *DAMAGE, rot_end, zero_end, rot_snapshot, disk_rollback, rollback_election, write_error, sync_error,
    disk_full, all_full, disk_hang, crash_writing, crash_starting,
)  # fmt: skip
