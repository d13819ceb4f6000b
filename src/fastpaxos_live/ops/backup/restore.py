"""Fills the directories of a new cell with the keys of a backup."""

import json
import os
import re
from collections.abc import Callable, Sequence
from contextlib import ExitStack, closing
from errno import EACCES, ENOTDIR
from itertools import count
from pathlib import Path
from typing import NamedTuple

from ...codec.users import Users
from ...config.cell import CellConfig, ConfigError, ReplicaConfig, config_file_text, load_config, parse_config
from ...config.environment import variable_of
from ...config.fsync import FsyncPolicy
from ...config.logged import OBEYS, OF_CELL, has_limit
from ...config.secret import cell_secret, make_secret
from ...config.settings import BY_NAME
from ...disk.datadir import DataDirError, Identity, lock, unknown_files
from ...disk.files import Directory, Readable
from ...disk.names import is_of_volume
from ...disk.removal import log_sets
from ...disk.snapshots import beside_users
from ...disk.tools.restore import RESTORE_ENTRIES, Restore, lock_empty, owner_of
from ...disk.tools.survey import MakeReplica, survey_all
from ...host.settings import settings_in
from ...server.files import OsDirectory
from .. import feedback
from ..errors import CommandFailed
from ..local.cell import (
    CONFIG,
    RESTORED,
    SECRET,
    cell_id_text,
    config_text,
    is_empty,
    lock_directory,
    remove_unused,
    write,
)
from .directories import identity_of, opened, replayer

DATA = re.compile(r"""^([ \t]*data[ \t]*=[ \t]*)("([^"\\\n]|\\.)*"|'[^'\n]*')""", re.M)  # a comment may follow


def settings_of(backup: Readable) -> tuple[dict[str, str], dict[str, str]]:
    """Return the settings in a verified backup that a restored cell inherits, and those that it ignores."""
    logged = settings_in(Users(dict(beside_users(backup)).get(b"users", b""), 0))
    names = [name for name in OF_CELL if name in logged and (name != "maxmemory" or has_limit(logged))]
    inherited = {name: logged[name] for name in names if not BY_NAME[name].use.is_for_operators}
    inherited |= {OBEYS: "no"} if logged.get(OBEYS) == "no" else {}
    return inherited, {name: logged[name] for name in names if name not in inherited}


class Destination(NamedTuple):
    """What a restore replaces: one replica of a cell, or the directory of `up`.

    Its checks need no backup, so they come before a long copy or replay. They change nothing, and raise CommandFailed
    and ConfigError.
    """

    data: Path
    cell: CellConfig | None  # None: a new one
    replica: ReplicaConfig | None = None

    @classmethod
    def in_directory(cls, data: Path, replicas: int | None, port: int | None) -> Destination:
        """Return the directory of `up`, whose cell must fit the options."""
        if not os.path.lexists(data):
            return cls(data, None)
        os.close(lock_directory(data))
        if (data / CONFIG).exists():
            check_options(cell := load_config(data / CONFIG), replicas, port)
            return cls(data, cell)
        if not (data / RESTORED).exists():  # or the restore first removes what an interrupted one has left
            refuse_others(data)
        return cls(data, None)

    def _visit(self, look: Callable[[Directory, Identity, MakeReplica], object]) -> None:
        if (cell := self.cell) is None:
            return
        for replica in [self.replica] if self.replica else cell.replicas:
            if os.path.exists(replica.data):
                with opened(replica.data) as directory:
                    if unknown_files(directory):
                        lock(directory)  # refuses, and names them
                    look(directory, identity_of(cell, replica), replayer(replica.witness))

    def check(self) -> None:
        """Fail if a directory is in use, is another replica's or can't be written, or if the secret is missing."""
        self._visit(lambda directory, identity, _: owner_of(directory, identity))
        nearest = next(path for path in (self.data.absolute(), *self.data.absolute().parents) if os.path.exists(path))
        if not nearest.is_dir() or not os.access(nearest, os.W_OK | os.X_OK):
            raise CommandFailed(f"{self.data}: {os.strerror(EACCES if nearest.is_dir() else ENOTDIR)}")
        cell, replica = self.cell, self.replica
        if cell and replica and cell.secret is not None and not _makes_secret(cell, replica):
            cell_secret(cell, new=False)

    def check_id(self, cell_id: int) -> None:
        """Fail if the backup is of another cell."""
        if (cell := self.cell) is None or cell.id == cell_id:
            return
        if self.replica is None:
            raise CommandFailed(
                f"{self.data} has cell {cell.id:#x}, and the backup is of cell {cell_id:#x}: choose another --data")
        wanted = cell_id_text(cell_id)
        if variable := variable_of("cell", "id"):
            raise CommandFailed(f"{variable} is cell {cell.id:#x}, and the backup is of another: set it to {wanted}")
        raise CommandFailed(f'{cell.path} has cell {cell.id:#x}, and the backup is of another one: set id = "{wanted}"')

    def check_older(self, instance: int) -> None:
        """Fail if a log goes beyond a backup that ends with that instance or earlier. This replays the logs."""
        def look(directory: Directory, identity: Identity, make: MakeReplica) -> None:
            if not any(log_sets(directory).values()):
                return
            logs, _ = survey_all(directory, make, owner_of(directory, identity))
            if (more := max((log.instances for log in logs), default=0) - instance) > RESTORE_ENTRIES:
                raise CommandFailed(
                    f"the cell has at least {more} more instances than the backup: --discard-newer gives them up")

        self._visit(look)

    def rehearse(self, job: Restore, other_members: bool) -> None:
        """Decide as the restore would, and write nothing. Also raises Refused."""
        if self.cell is not None:
            self._visit(job.examine)
            for replica in () if self.replica else self.cell.replicas:
                _note_if_empty(job, replica)
            _compare_members(job, self.cell, other_members)
        job.decide(whole_cell=self.replica is None)


def _makes_secret(cell: CellConfig, replica: ReplicaConfig) -> bool:
    return replica.id == 1 and not cell.is_provisioned  # the machines must not each make their own


def restore_one(job: Restore, size: int, cell: CellConfig, replica: ReplicaConfig, other_members: bool = False) -> None:
    """Restore one replica in its directory, from a backup of `size` bytes. Raises CommandFailed, ConfigError."""
    Destination(replica.data, cell, replica).check_id(job.cell_id)
    with opened(replica.data, changes=True, make=True) as directory:
        job.examine(directory, identity_of(cell, replica), replayer(replica.witness))
        _compare_members(job, cell, other_members)
        job.decide(whole_cell=False)
        if cell.secret is not None:
            if _makes_secret(cell, replica):
                make_secret(cell.secret)
            cell_secret(cell, new=False)
        write_replica(job, size, cell, replica, directory)


def _compare_members(job: Restore, cell: CellConfig, other_members: bool) -> None:
    for difference in job.compare([replica.seat() for replica in cell.replicas], other_members=other_members):
        feedback.warn(f"fastpaxos-live: {difference}")


def restore_cell(
    job: Restore, size: int, data: Path, replicas: int | None, port: int | None, other_members: bool = False
) -> None:
    """Restore all replicas of the cell in a directory. Raises CommandFailed, ConfigError."""
    with ExitStack() as stack:
        stack.callback(os.close, lock_directory(data))
        locks = stack.enter_context(ExitStack())
        path, before = data / CONFIG, ""
        if path.exists():
            cell = load_config(path)
            check_options(cell, replicas, port)
            Destination(data, cell).check_id(job.cell_id)
            examine_cell(job, cell, locks)
            _compare_members(job, cell, other_members)
            before = config_file_text(path)
        job.decide(whole_cell=True)
        remove_unused(data)
        if before:
            text = moved(cell, before)
        else:
            refuse_others(data)
            text = config_text(replicas or 3, port or 7001, FsyncPolicy("always"), job.cell_id)
        try:
            write(data / RESTORED, text)
            fill(job, size, parse_config(text, path))
            write(path, text)
            if before:
                write(data / RESTORED, before)  # only now may the old directories be removed
        except OSError as error:
            raise CommandFailed(f"{error.filename or data}: {error.strerror}") from None
        finally:
            locks.close()
            remove_unused(data, elsewhere=True)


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


def examine_cell(job: Restore, cell: CellConfig, locks: ExitStack) -> None:
    """Lock the directories of all replicas, and show them to the restore. Raises CommandFailed."""
    for replica in cell.replicas:
        if not _note_if_empty(job, replica):
            directory = locks.enter_context(opened(replica.data, changes=True, make=True))
            job.examine(directory, identity_of(cell, replica), replayer(replica.witness))


def _note_if_empty(job: Restore, replica: ReplicaConfig) -> bool:
    if is_lost := not replica.data.exists() or is_empty(replica.data):
        job.doubt = f"{replica.data} is empty or missing, so what {replica.name} had is unknown"
    return is_lost


def fill(job: Restore, size: int, cell: CellConfig) -> None:
    """Make the directory of each replica. Raises CommandFailed."""
    if cell.secret is not None:
        make_secret(cell.secret)
    for replica in cell.replicas:
        try:
            with closing(OsDirectory(replica.data)) as directory:
                lock_empty(directory)
                write_replica(job, size, cell, replica, directory)
        except DataDirError as error:
            raise CommandFailed(str(error)) from None
        except OSError as error:
            raise CommandFailed(f"{replica.data}: {error.strerror}") from None


def write_replica(job: Restore, size: int, cell: CellConfig, replica: ReplicaConfig, directory: Directory) -> None:
    """Fill the locked directory of a replica, with a progress bar."""
    with feedback.progress(size=True) as bar:
        task = bar.add_task(replica.name, total=size)
        job.write(
            directory, identity_of(cell, replica), [each.id for each in cell.replicas], str(cell.fsync),
            cell.limits.segment_bytes, lambda copied: bar.advance(task, copied))
