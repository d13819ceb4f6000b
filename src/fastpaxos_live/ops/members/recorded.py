"""`member list` of a cell that is down, and the members as the tables of a configuration."""

from contextlib import closing
from pathlib import Path
from typing import Any

import tomli_w

from ...codec.frames import members_decode
from ...config.cell import parse_cell_id, read_tables
from ...config.settings import ROLES
from ...disk.datadir import DataDirError, read_meta
from ...disk.files import LostState
from ...disk.snapshots import cell_of, handle_in
from ...disk.tools.survey import survey
from ...host.roster import recall
from ...peers.seats import Seat, seat_of
from ...server.files import ReadOnlyDirectory
from ...spec.formats import REMOVED
from ...text import InputError, escape
from ..backup.directories import opened, replayer
from ..errors import CommandFailed
from ..files import read
from ..local.cell import cell_id_text
from .requests import View


def stored_view(path: Path) -> View:
    """Return the members in a backup or a data directory, with the keys of a replica's view. Raises CommandFailed."""
    if path.is_dir():
        cell_id, seats = _recorded(path) or _logged(path)
    else:
        with read(path) as file:
            cell_id = cell_of(file)
            seats = [*map(seat_of, members_decode(handle_in(file, cell_id).members))]
    # A replay has a place for each id that a cell may have.
    seats = [seat for seat in seats if seat.standing != REMOVED and (seat.name or seat.disk_id)]
    if not seats or not all(seat.name and seat.admin for seat in seats):
        raise CommandFailed(f"{path} lacks the addresses of members: try a later backup, or another data directory")
    rows = [
        {"id": seat.id, "name": seat.name, **{role: getattr(seat, role) for role in ROLES},
         "standing": "voter" if seat.is_voter else "learner", "connected": False, "silent": False, "behind": None}
        for seat in seats]
    return {
        "cell": cell_id_text(cell_id), "cell_id": f"{cell_id:x}", "replica": str(path), "master": None,
        "serving": False, "members": rows}


def _recorded(path: Path) -> tuple[int, list[Seat]] | None:
    # After a change of members, a small file has the newest ones that the replica has heard of. It needs no lock.
    try:
        with closing(ReadOnlyDirectory(path)) as directory:
            directory.enter(make=False)
            meta = read_meta(directory)
            recalled = recall(directory, meta.cell_id, meta.replica)
    except (DataDirError, LostState, OSError):
        return None  # `_logged` names the cause, or can do without meta.json
    return None if recalled is None else (meta.cell_id, [*recalled.known.seats])


def _logged(path: Path) -> tuple[int, list[Seat]]:
    with opened(path) as directory:
        log = survey(directory, replayer(is_witness=True))  # the members need no keys
    if log is None:
        raise CommandFailed(f"{path}: it has no log entries")
    return log.meta.cell_id, [*map(seat_of, members_decode(log.members))]


def toml_of(view: View, config: Path | None) -> str:
    """Return the `[[replica]]` tables, after the other settings of `config`. Raises CommandFailed, InputError."""
    tables, cell_id = read_tables(config) if config else {}, int(view["cell_id"], 16)
    rows = tables.pop("replica", [])
    written = {str(row.get("name")): row for row in rows if isinstance(row, dict)} if isinstance(rows, list) else {}
    if config is not None:
        if not isinstance(cell := tables.get("cell"), dict) or not isinstance(cell.get("id"), int | str):
            raise InputError(f"{config}: expected a table [cell] with an id")
        if (own := parse_cell_id(cell["id"])) != cell_id:
            raise CommandFailed(f"{config} has cell {own:#x}, and these members are of cell {cell_id:#x}")
    parts = [escape(f"# The members of cell {cell_id_text(cell_id)}, as {view['replica']} knows them.") + "\n"]
    parts += [tomli_w.dumps(tables)] if tables else []
    # A position in the file is an id, and the ids of a cell that never changed must stay.
    for member in sorted(view["members"], key=lambda row: row["id"]):
        name = member["name"]
        row: dict[str, Any] = written.get(name, {}) | {key: member[key] for key in ("name", *ROLES)}
        if member.get("witness", row.pop("witness", False)):  # stored members don't tell
            row["witness"] = True
        text = "[[replica]]\n" + tomli_w.dumps(row | {"data": row.get("data", f"data-{name}")})
        if "data" not in row:
            text = f"{text.rstrip()}  # a guess: only its machine knows\n"
        if member["standing"] == "learner":
            lines = ["A learner. With its table, a restore would make it a voter.", *text.splitlines()]
            text = "".join(f"# {line}\n" for line in lines)
        parts.append(text)
    return "\n".join(parts)
