"""`fastpaxos-live restore`: a new cell with the keys of a backup.

One replica is restored in its directory, whose old files are set aside.

For a whole cell, the copies get new directories. A single change, of `cell.toml`, makes them those of the cell. So an
interrupted restore has no effect, and the old data is removed last. `cell.toml.restored` names the directories that may
be removed because `cell.toml` does not name them.
"""

import json
import os
import re
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from itertools import count
from pathlib import Path
from typing import Annotated, NamedTuple

import typer

from .._select import load_core
from ..disk.datadir import DataDirError, Identity, check_owner
from ..disk.files import Directory, File
from ..disk.names import META, is_of_volume
from ..disk.removal import log_sets
from ..disk.snapshots import OF_DATABASES, Handle, cell_of, check_snapshot, keys_in
from ..disk.tools.restore import fill as fill_directory
from ..disk.tools.restore import restore_replica, restored_disks
from ..disk.tools.survey import EPOCHS, Left, survey_all
from ..peers.notes import RANDOM_BITS, is_restored
from ..server.access.secret import make_secret, read_secret
from ..server.config import (
    CellConfig,
    ConfigError,
    FsyncPolicy,
    ReplicaConfig,
    config_file_text,
    load_config,
    parse_config,
)
from ..server.files import OsDirectory
from ..text import escape
from .errors import CommandFailed
from .files import ReadFile, file_name, of_redis, read, unwinding
from .local import CONFIG, RESTORED, SECRET, config_text, is_empty, lock_directory, remove_unused, write
from .recover import DAY_S, identity_of, opened
from .replay import time_text
from .terminal import progress

PART_BYTES = 4 << 20
BACKUPS = 1 << 20  # generations that the backups restored on one day are spread over
GENERATION_MAX = 1 << 46
DATA = re.compile(r"""^([ \t]*data[ \t]*=[ \t]*)("([^"\\\n]|\\.)*"|'[^'\n]*')""", re.M)  # a comment may follow


class Backup(NamedTuple):
    """A backup that was checked, and how the operator wants it to be restored."""

    file: ReadFile
    cell_id: int
    handle: Handle
    discard_newer: bool
    generation: int | None  # as the command prints it


def restore(
    file: Annotated[Path, typer.Argument(
        metavar="FILE", parser=file_name, help="A backup, or a snapshot of a replica; - reads standard input.")],
    data: Annotated[Path | None, typer.Option(help="The cell's directory, for `up`; made if it is missing.")] = None,
    replicas: Annotated[int | None, typer.Option(min=1, max=9, help="How many; 3 for a new cell.")] = None,
    port: Annotated[
        int | None, typer.Option(min=1, max=63_000, help="Of the first replica; 7001 for a new cell.")
    ] = None,
    discard_newer: Annotated[
        bool, typer.Option("--discard-newer", help="Give up what the cell there has besides the backup.")
    ] = False,
    as_json: Annotated[bool, typer.Option("--json", help="Print JSON.")] = False,
    config: Annotated[Path | None, typer.Option(help="In place of --data: the cell's file, with --name.")] = None,
    name: Annotated[str | None, typer.Option(help="The one replica of that file to restore, for `serve`.")] = None,
    generation: Annotated[int | None, typer.Option(
        min=1, max=GENERATION_MAX, help="The number that `restore` printed for the cell's other replicas.")] = None,
) -> None:
    """Make a cell, or one replica of it, with the keys of a backup.

    With --data, `up --data DIR` starts it. If there is a cell already, it keeps its configuration, and all its data is
    replaced. For a cell on several machines, stop all replicas, and run it with --config and --name on each machine.
    """
    if (config is None) != (name is None) or (data is None) == (config is None):
        raise typer.BadParameter("give either --data, or --config and --name")
    one = None
    if config is not None and name is not None:
        cell = load_config(config)
        check_options(cell, replicas, port)
        one = cell.replica(name)
        data = one.data
    assert data is not None
    if os.path.exists(file / META):
        raise CommandFailed(f"{file} is a replica's directory: `fastpaxos-live replay DIR --save FILE` makes a backup")
    if any(os.path.exists(file / inside) for inside in ("dump.rdb", "appendonlydir", "appendonly.aof")):
        raise of_redis(str(file), "directory")
    with unwinding(), read(file) as source:
        cell_id = cell_of(source)
        handle = check_snapshot(source, cell_id, wanted=OF_DATABASES)
        backup = Backup(source, cell_id, handle, discard_newer, generation)
        made = restore_cell(backup, data, replicas, port) if one is None else restore_one(backup, cell, one)
        keys = keys_in(source, handle)
    said = {
        "data": str(data), "keys": keys, "instance": handle.instance, "time": time_text(handle.time_ms),
        "generation": made >> RANDOM_BITS,
    }  # fmt: skip
    if as_json:
        print(json.dumps(said, indent=2))
        return
    start = f"up --data {data}` starts the cell" if one is None else f"serve --config {config} --name {name}` starts it"
    print(escape(f"{data}: {keys} keys, as at {said['time']}; `fastpaxos-live {start}"))
    if one is not None and len(cell.replicas) > 1:
        print(f"This is generation {said['generation']}. Restore the others to the same one first (--generation).")


def restore_one(backup: Backup, cell: CellConfig, replica: ReplicaConfig) -> int:
    """Restore one replica in its directory, and return the generation. Raises CommandFailed, ConfigError."""
    if cell.id != backup.cell_id:
        raise CommandFailed(
            f'{cell.path} has cell {cell.id:#x}, and the backup is of another one: set id = "{backup.cell_id:#018x}"')
    with opened(replica.data, changes=True, make=True) as directory:
        logs, unknown = logs_in(directory, cell, replica)
        weigh_logs(logs, unknown, backup)
        if cell.secret is not None:
            if replica.id == 1:  # the machines must not each make their own
                make_secret(cell.secret)
            read_secret(cell.secret)
        # A repetition on this machine must lead to the same generation as on the others.
        used = [left for left in logs if left.meta.lives or not is_restored(left.meta.generation)]
        generation = generation_after(used, backup)
        with copying(backup, 1) as copy:
            fill_directory(directory, *arguments(backup, cell, replica, copy, generation, logs))
    return generation


def restore_cell(backup: Backup, data: Path, replicas: int | None, port: int | None) -> int:
    """Restore all replicas of the cell of a directory, and return the generation. Raises CommandFailed, ConfigError."""
    with ExitStack() as stack:
        stack.callback(os.close, lock_directory(data))
        locks = stack.enter_context(ExitStack())
        path, before, logs = data / CONFIG, "", list[Left]()
        if path.exists():
            cell = load_config(path)
            check_options(cell, replicas, port)
            if cell.id != backup.cell_id:
                raise CommandFailed(
                    f"{data} has cell {cell.id:#x}, and the backup is of cell {backup.cell_id:#x}: choose another "
                    "--data")
            logs = weigh(cell, backup, locks)
            remove_unused(data)
            before = config_file_text(path)
            text = moved(cell, before)
        else:
            remove_unused(data)
            refuse_others(data)
            text = config_text(replicas or 3, port or 7001, FsyncPolicy("always"), backup.cell_id)
        generation = generation_after(logs, backup)
        try:
            write(data / RESTORED, text)
            fill(parse_config(text, path), backup, generation, logs)
            write(path, text)
            if before:
                write(data / RESTORED, before)  # only now are the old directories there to be removed
        except OSError as error:
            raise CommandFailed(f"{error.filename or data}: {error.strerror}") from None
        finally:
            locks.close()
            remove_unused(data, elsewhere=True)
    return generation


def refuse_others(data: Path) -> None:
    """Raise CommandFailed if a directory without a cell has more than an interrupted restore leaves there."""
    for name in os.listdir(data):
        if not (name in (SECRET, RESTORED, f"{RESTORED}.part", f"{CONFIG}.part") or is_of_volume(name)):
            raise CommandFailed(f"{data} is neither empty nor the directory of a cell: it has {name}")


def moved(cell: CellConfig, text: str) -> str:
    """Return the text of the configuration with a new directory for each replica. Raises CommandFailed."""
    head, *tables = re.split(r"^(?=[ \t]*\[\[replica\]\])", text, flags=re.M)
    places = [replica.data.resolve() for replica in cell.replicas]  # a missing one must not become that of another
    for replica in cell.replicas:
        places.append(next_place(replica.data, places))
    places = places[len(cell.replicas) :]
    home = cell.path.absolute().parent
    for number, (replica, place) in enumerate(zip(cell.replicas[: len(tables)], places, strict=False)):
        path = place if replica.data.is_symlink() else replica.data.with_name(place.name)
        for start in (home, home.resolve()):
            if path.is_relative_to(start):
                path = path.relative_to(start)  # the cell's directory can be moved
        value = json.dumps(str(path).replace("$", "$$"), ensure_ascii=False).replace("\\", "\\\\")
        tables[number] = DATA.sub(rf"\g<1>{value}", tables[number], count=1)
    text = "".join((head, *tables))
    try:
        found = [replica.data.resolve() for replica in parse_config(text, cell.path).replicas]
    except ValueError:
        found = []
    if found != places:
        raise CommandFailed(f"{cell.path}: write `data` of each replica on a separate line")
    return text


def next_place(path: Path, taken: Sequence[Path]) -> Path:
    """Return a name that is free, next to a replica's directory: r1.2 for r1. Raises CommandFailed."""
    real = path.resolve()
    if real.is_mount():
        raise CommandFailed(f"{path} is a mount point: restore each replica in its place, with --config and --name")
    name = re.sub(r"\.\d+$", "", real.name)
    places = (real.with_name(f"{name}.{number}") for number in count(2))
    return next(place for place in places if place not in taken and not os.path.lexists(place))


def check_options(cell: CellConfig, replicas: int | None, port: int | None) -> None:
    """Raise ConfigError if the options contradict the configuration."""
    for option, wanted, there in (
        ("--replicas", replicas, len(cell.replicas)), ("--port", port, cell.replicas[0].client.port),
    ):
        if wanted is not None and wanted != there:
            raise ConfigError(f"{cell.path} was made with {option} {there}, not {wanted}")


def weigh(cell: CellConfig, backup: Backup, locks: ExitStack) -> list[Left]:
    """Lock the replicas' directories, and return their logs. Raises CommandFailed unless they may be replaced."""
    logs, unknown = list[Left](), ""
    for replica in cell.replicas:
        if not replica.data.exists() or is_empty(replica.data):
            unknown = f"{replica.data} is empty or missing, so what {replica.name} had is unknown"
            continue
        found, doubt = logs_in(locks.enter_context(opened(replica.data, changes=True, make=True)), cell, replica)
        logs, unknown = logs + found, doubt or unknown
    weigh_logs(logs, unknown, backup)
    return logs


def logs_in(directory: Directory, cell: CellConfig, replica: ReplicaConfig) -> tuple[list[Left], str]:
    """Return the logs in a replica's locked directory, and why it may have had more.

    Raises DataDirError if it is another replica's directory.
    """
    identity = identity_of(cell, replica)
    check_owner(directory, identity)
    if not any(log_sets(directory).values()):
        return [], ""
    logs, lost = survey_all(directory, load_core("cython").Replica, identity)
    doubts = [str(error) for _, error in lost]
    doubts += [f"{replica.data} may have had more: {left.damage}" for left in logs if left.damage]
    return logs, doubts[0] if doubts else ""


def weigh_logs(logs: list[Left], unknown: str, backup: Backup) -> None:
    """Raise CommandFailed if these logs have, or may have had, values that the backup lacks and must not be lost."""
    if backup.discard_newer:
        return
    handle = backup.handle
    logs = [left for left in logs if not is_only_restored(left, handle)]
    instances = max((left.instances for left in logs), default=0)
    if instances > handle.instance:  # whatever they are: the last one may be a write that was acknowledged
        seconds = max(0, max(left.time_ms for left in logs) - handle.time_ms) / 1000
        raise CommandFailed(
            f"the cell has {instances - handle.instance} more instances than the backup, from the {seconds:.0f} s "
            "after it: --discard-newer gives them up")
    if logs and max(left.epoch for left in logs) // EPOCHS != handle.epoch // EPOCHS:
        raise CommandFailed(
            "the backup is from before or after another `restore` or `recover`, so the cell may have values that it "
            "lacks: --discard-newer gives them up")
    if unknown:
        raise CommandFailed(f"{unknown}; if there is nothing newer, use --discard-newer")


def is_only_restored(left: Left, handle: Handle) -> bool:
    """Return whether a log has only this backup and the two values of a restore."""
    begins = left.meta.begins
    return (
        is_restored(left.meta.generation) and (begins.instance, begins.history) == (handle.instance, handle.history)
        and left.instances <= handle.instance + 2)


def generation_after(logs: list[Left], backup: Backup) -> int:
    """Return the generation of the restored cell, after those of these logs. Raises CommandFailed.

    Each machine that restores this backup on the same day (UTC) finds the same one. Its time is the end of that day, so
    that it is later than each recovery so far.
    """
    latest = max((left.meta.generation >> RANDOM_BITS for left in logs), default=0)
    if backup.generation is None:
        midnight = (int(time.time()) // DAY_S + 1) * DAY_S * 1000
        return max(midnight, latest + 1) + backup.handle.history % BACKUPS << RANDOM_BITS
    if backup.generation <= latest:
        raise CommandFailed(f"the cell has had generation {latest} already: give all replicas a higher --generation")
    return backup.generation << RANDOM_BITS


@contextmanager
def copying(backup: Backup, copies: int) -> Iterator[Callable[[File], None]]:
    """Yield a function that copies the backup to a file, and show the progress of that many copies."""
    with progress(size=True) as bar:
        task = bar.add_task("copies", total=backup.file.size * copies)

        def copy(file: File) -> None:
            for at in range(0, backup.file.size, PART_BYTES):
                part = backup.file.pread(PART_BYTES, at)
                file.pwrite(part, at)
                bar.advance(task, len(part))

        yield copy


def arguments(
    backup: Backup, cell: CellConfig, replica: ReplicaConfig, copy: Callable[[File], None], generation: int,
    logs: list[Left],
) -> tuple[Identity, dict[int, int], Handle, Callable[[File], None], int, int, str, int, int]:
    """Return the arguments of `restore_replica` after the directory. The epoch is later than those of these logs."""
    handle = backup.handle
    disks = restored_disks(handle, generation, [each.id for each in cell.replicas])
    # The backup may have been restored elsewhere, or before. The time makes the epochs of each restored cell its own.
    epoch = max(handle.epoch, int(time.time()) * EPOCHS, *(left.epoch for left in logs)) + EPOCHS
    return (
        identity_of(cell, replica), disks, handle, copy, generation, handle.epoch + EPOCHS, str(cell.fsync),
        cell.limits.segment_bytes, epoch)


def fill(cell: CellConfig, backup: Backup, generation: int, logs: list[Left]) -> None:
    """Make the directory of each replica. Raises CommandFailed."""
    if cell.secret is not None:
        make_secret(cell.secret)
    with copying(backup, len(cell.replicas)) as copy:
        for replica in cell.replicas:
            try:
                restore_replica(OsDirectory(replica.data), *arguments(backup, cell, replica, copy, generation, logs))
            except DataDirError as error:
                raise CommandFailed(str(error)) from None
            except OSError as error:
                raise CommandFailed(f"{replica.data}: {error.strerror}") from None
