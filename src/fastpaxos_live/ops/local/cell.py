"""The directory of a local cell: its configuration, its secret, and a directory for each replica.

`cell.toml` exists once every replica's directory has been formatted. Until then it is a draft. So the next start
completes a first start that was interrupted, and no directory that belongs to a cell is ever formatted again.
"""

import fcntl
import os
import re
import secrets
import stat
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

import tomli_w

from ...config.cell import CellConfig, ConfigError, config_file_text, load_config, read_tables
from ...config.durable import sync, write_file
from ...config.fsync import FsyncPolicy
from ...config.layout import PORT, Place
from ...config.secret import make_secret
from ...disk.datadir import (
    DataDirError,
    Identity,
    check_owner,
    has_lost_unsynced,
    lock,
    open_data_dir,
    read_meta,
    require_rebuild,
)
from ...disk.files import LostState
from ...disk.names import META, is_of_volume
from ...disk.removal import remove_restored
from ...disk.tools.recover import excuse_crash
from ...server.files import OsDirectory, kernel_boot_id
from ...server.members import on_this_machine
from .. import feedback
from ..errors import CommandFailed

CONFIG = "cell.toml"
DRAFT = "cell.toml.new"
RESTORED = "cell.toml.restored"  # during a `restore` the configuration to come, and then the one before
SECRET = "secret"
HOST = "127.0.0.1"
CLUSTER = "cluster.toml"  # in place of all these: the directory has one for each cell of a cluster
CLUSTER_DRAFT = "cluster.toml.new"


def lock_directory(directory: Path) -> int:
    """Create the directory if needed, and lock it against every other `up`.

    The lock lasts as long as the returned descriptor is open. Raises CommandFailed.
    """
    try:
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        raise CommandFailed(f"another `up` or `restore` runs on {directory}") from None
    except OSError as error:
        raise CommandFailed(f"{directory}: {error.strerror}") from None
    return descriptor


def is_empty(directory: Path, *ignored: str) -> bool:
    """Return whether a directory has nothing but the files of its volume, and those that are `ignored`."""
    return all(is_of_volume(name) or name in ignored for name in os.listdir(directory))


def open_cell(
    directory: Path, replicas: int | None, port: int | None, fsync: FsyncPolicy | None, standalone: bool = False,
    witness: bool = False,
) -> CellConfig:
    """Return the cell of that directory, and create it on first use.

    None for an option keeps the cell's setting, or takes the default for a new cell. Raises ConfigError if the file
    can't be used or contradicts an option, and CommandFailed if the cell can't be created.
    """
    path = directory / CONFIG
    if not path.exists():
        create_cell(directory, replicas or 3, port or PORT, fsync or FsyncPolicy("always"), standalone, witness)
    cell = load_config(path)
    if witness and cell.full_replicas == cell.replicas:
        raise ConfigError(f"{path} has no witness: omit --witness, or add `witness = true` to one [[replica]]")
    if cell.is_provisioned and not any(os.path.exists(replica.data / META) for replica in cell.replicas):
        raise CommandFailed(
            f"{path} is for `serve`, and no replica has data here: run `fastpaxos-live serve --config {path} "
            "--name NAME --new` for each, or give `up` another --data")
    remove_unused(directory)
    if cell.secret is None:
        cell = add_secret(cell)
    repair_directories(cell)
    asked = {
        "--replicas": (replicas, len(cell.replicas)),
        "--port": (port, cell.replicas[0].client.port),
        "--fsync": (fsync, cell.fsync),
    }
    for option, (wanted, configured) in asked.items():
        if wanted is not None and wanted != configured:
            raise ConfigError(
                f"{path} was created with {option} {configured}, not {wanted}: "
                "omit the option, edit the file, or choose another --data"
            )
    return make_standalone(cell) if standalone and not cell.is_standalone else cell


def make_standalone(cell: CellConfig) -> CellConfig:
    """Add that setting to the file of a cell, such as a restored one. Raises ConfigError, OSError."""
    line, text = 'redirect = "standalone"', config_file_text(cell.path)
    if cell.cluster or "redirect" in read_tables(cell.path)["cell"] or (changed := _with_line(text, line)) == text:
        raise ConfigError(f"--standalone needs {line} in {cell.path}, and no `cluster`: edit it, or omit the option")
    write(cell.path, changed)
    feedback.say(f"added {line} to {cell.path}")
    return load_config(cell.path)


def _with_line(text: str, line: str) -> str:
    return re.sub(r"^\[cell\][ \t]*(#.*)?$", rf"\g<0>\n{line}", text, count=1, flags=re.M)


def repair_directories(cell: CellConfig) -> None:
    """Make sure that a majority of replicas has its data; the others rebuild from them.

    After a crash of the machine under a relaxed policy, each replica may have lost its last writes. Then the cell
    resumes from the newest log, as the policy allows. If a majority lost more, there may be no master, and an operator
    has to decide. Raises CommandFailed if no replica has its data.
    """
    states: dict[str, list[Path]] = {"sound": [], "crashed": [], "lost": []}
    places = {replica.data for replica in cell.replicas}
    for place in places:
        place.mkdir(mode=0o700, exist_ok=True)
    cell = on_this_machine(cell)
    if not places.issuperset(replica.data for replica in cell.voters):
        return  # the newest log may be that of a replica which has joined
    for replica in cell.voters:
        states[state_of(replica.data)].append(replica.data)
    if len(states["sound"]) >= cell.quorum or len(cell.replicas) == 1:
        return
    left = states["sound"] + states["crashed"]
    lost = f"lost state: {', '.join(map(str, states['lost']))}"
    if not left:
        # meta.json records the end of a rebuild late, and a part of the data must never pass for all of it.
        raise CommandFailed(f"{lost}; no replica has its data", "\n".join(
            f"{path} may have some of it, or all if its rebuild had just ended: see `fastpaxos-live recover {path}`"
            for path in states["lost"] if os.path.exists(path / META)))
    if len(left) < cell.quorum:
        feedback.say(f"{lost}. If no master appears, stop the cell and run `fastpaxos-live recover {left[0]}`")
        return
    from ..backup.directories import identity_of, opened  # late: it needs the core
    from ..backup.recover import describe, go_on, later_generation, survey_left  # late: it needs the core

    with ExitStack() as stack:
        directories = [stack.enter_context(opened(path, changes=True)) for path in left]
        owners = {replica.data: identity_of(cell, replica) for replica in cell.replicas}
        for path, directory in zip(left, directories, strict=True):
            check_owner(directory, owners[path])
        policy = read_meta(directories[-1]).fsync  # of one that has crashed; the file may have another
        logs, unreadable = [], []
        for directory in directories:
            try:
                if (log := survey_left(directory)) is not None:
                    logs.append((log, directory))
            except LostState as error:
                unreadable.append(str(error))
        if len(left) - len(unreadable) < cell.quorum:
            raise CommandFailed(f"too few logs can be read: {'; '.join(unreadable)}")
        if not logs:
            if states["lost"]:
                raise CommandFailed(f"{lost}; no other replica has any entry")
            generation = later_generation()
            for directory in directories:
                excuse_crash(directory, generation, kernel_boot_id())
            feedback.say(
                f"the machine crashed with fsync {policy}, and no log has an entry that can be read: "
                "the cell starts empty")
            return
        witnesses = {replica.name for replica in cell.replicas if replica.witness}
        newest, chosen = max(logs, key=lambda each: (each[0].rank, each[0].meta.replica not in witnesses))
        if newest.meta.replica in witnesses:
            raise CommandFailed(
                f"the machine crashed with fsync {policy}, and the witness {newest.meta.replica} has the newest log: "
                f"take `witness = true` out of {cell.path} for one start")
        go_on(chosen, newest)
        for directory in directories:
            if directory is not chosen:
                require_rebuild(directory)  # without the chosen one, the others could still be a majority
    described = describe(newest)
    feedback.say(
        f"the machine crashed with fsync {policy}: the cell resumes from the log of {described['replica']}, "
        f"up to {described['time']}")


def state_of(path: Path) -> str:
    """Return whether a data directory is "sound" as far as its meta.json says, "crashed" or "lost"."""
    directory = OsDirectory(path)
    try:
        directory.enter(make=False)
        meta = read_meta(directory)
    except (LostState, OSError):
        return "lost"
    except DataDirError as error:
        raise CommandFailed(str(error)) from None
    finally:
        directory.close()
    if not meta.incarnation:
        return "lost"
    return "crashed" if has_lost_unsynced(meta, kernel_boot_id()) else "sound"


def create_cell(
    directory: Path, replicas: int, port: int, fsync: FsyncPolicy, standalone: bool = False, witness: bool = False
) -> None:
    """Write the configuration, and format each replica's directory. Raises CommandFailed."""
    create_from(directory, config_text(replicas, port, fsync, standalone=standalone, witness=witness))


def create_from(directory: Path, text: str) -> None:
    try:
        draft = directory / DRAFT
        if not draft.exists():
            if (directory / RESTORED).exists():
                raise CommandFailed(f"a `restore` of {directory} was interrupted: repeat it")
            if not is_empty(directory, f"{DRAFT}.part"):
                raise CommandFailed(f"{directory} is neither empty nor the directory of a cell")
            write(draft, text)
        cell = load_config(draft)
        if cell.secret is not None:
            make_secret(cell.secret)
        for replica in cell.replicas:
            if not (replica.data / META).exists():
                identity = Identity(cell.id, cell.name, replica.id, replica.name)
                disk = secrets.randbits(64)
                directory_of = OsDirectory(replica.data)
                open_data_dir(directory_of, identity, new=True, fsync=str(cell.fsync), disk_id=disk).close()
        draft.rename(directory / CONFIG)
        sync(directory)
    except OSError as error:
        raise CommandFailed(f"{error.filename or directory}: {error.strerror}") from None
    except DataDirError as error:
        raise CommandFailed(str(error)) from None


def config_text(
    replicas: int, port: int, fsync: FsyncPolicy, cell_id: int = 0, standalone: bool = False, witness: bool = False
) -> str:
    """Return the configuration of a new cell, with a random id if none is given."""
    settings = {"name": "local", "id": cell_id_text(cell_id), "fsync": str(fsync)}
    return config_with(replicas, port, settings | ({"redirect": "standalone"} if standalone else {}), witness)


def config_with(replicas: int, port: int, settings: dict[str, Any], witness: bool = False) -> str:
    cell = settings | {"secret": SECRET}
    members: list[dict[str, Any]] = [
        Place(f"r{i + 1}", HOST, port + i).row() | {"data": f"r{i + 1}"} for i in range(replicas)]
    members[-1] |= {"witness": True} if witness else {}
    comment = "# A local cell, created by `fastpaxos-live up`. Stop it before you edit this file.\n"
    return comment + tomli_w.dumps({"cell": cell, "replica": members})


def cell_id_text(cell_id: int = 0) -> str:
    """Return a cell's id as its file has it, or a random one."""
    return f"{cell_id or secrets.randbelow((1 << 64) - 1) + 1:#018x}"


def remove_unused(directory: Path, *, elsewhere: bool = False) -> None:
    """Remove the directories that only `cell.toml.restored` names, and say which ones can't be removed.

    They are the new ones of an interrupted restore, or those that a complete one has replaced. Only that process may
    remove them `elsewhere`: if this directory is a copy, another cell may use them by now.
    """
    path, other = directory / CONFIG, directory / RESTORED
    if not other.exists():
        return
    used = {replica.data.resolve() for replica in load_config(path).replicas} if path.exists() else set()
    unused = load_config(other)
    for replica in unused.replicas:
        place = replica.data.resolve()
        if place in used or not (elsewhere or place.is_relative_to(directory.resolve())):
            continue
        try:
            if replica.data.exists():
                remove_directory(place, Identity(unused.id, unused.name, replica.id, replica.name))
            if replica.data.is_symlink():
                replica.data.unlink()
        except (OSError, DataDirError) as error:
            reason = getattr(error, "strerror", None) or error
            feedback.warn(f"{replica.data} is not used any more, and can't be removed: {reason}")
    if path.exists():  # otherwise `up` should say that the restore is not complete
        other.unlink()


def remove_directory(path: Path, owner: Identity) -> None:
    """Remove that replica's directory. Raises DataDirError if it is in use or has other files, and OSError."""
    with closing(OsDirectory(path)) as directory:
        directory.enter(make=False)
        lock(directory)
        check_owner(directory, owner)
        remove_restored(directory)
    path.rmdir()


def add_secret(cell: CellConfig) -> CellConfig:
    """Give a cell of an earlier version a secret. This is safe here, since all of its replicas are about to start.

    A file without a line "[cell]" stays as it is. Raises CommandFailed, or ConfigError.
    """
    text = config_file_text(cell.path)
    changed = _with_line(text, f'secret = "{SECRET}"')
    if changed == text:
        return cell
    try:
        make_secret(cell.path.absolute().parent / SECRET)
        write(cell.path, changed)
    except OSError as error:
        raise CommandFailed(f"{error.filename or cell.path}: {error.strerror}") from None
    return load_config(cell.path)


def write(path: Path, content: str) -> None:
    """Write a file atomically and durably."""
    path = path.resolve()  # a symbolic link stays one
    mode = stat.S_IMODE(path.stat().st_mode) if path.exists() else None
    write_file(path, [content.encode()], mode, draft_name=f"{path.name}.part")
