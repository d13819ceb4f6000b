"""What an operator should know of a cell although somebody has chosen it. A note changes no verdict or exit code."""

from collections.abc import Iterator, Sequence
from urllib.parse import unquote

from ...host.settings import ALWAYS, FSYNC_POLICY
from ...host.tolerance import NOTE
from ..remote.query import Info
from .findings import Finding, finding_of
from .settings import record_in

DURABILITY, RIGHTS = "durability", "rights"


def notes(answers: Sequence[Info], master: Info | None) -> list[Finding]:
    """Return the notes for the INFO of the replicas that answer."""
    return [*_of_durability(answers), *_of_rights([master, *answers] if master else answers)]


def _of_durability(answers: Sequence[Info]) -> Iterator[Finding]:
    relaxed: dict[str, list[Info]] = {}
    for info in answers:
        if info.get("fsync", ALWAYS) != ALWAYS:
            relaxed.setdefault(info["fsync"], []).append(info)
    for policy, infos in relaxed.items():
        names = [str(info["replica"]) for info in infos]
        where = "" if len(infos) == len(answers) else f" at {', '.join(names)}"
        when = " for the time of a trial" if FSYNC_POLICY in record_in(infos[0], "settings_of_trial") else ""
        said = f"fsync is {policy!r}{where}{when}, so a crash of most machines may lose acknowledged writes"
        yield finding_of(DURABILITY, NOTE, said, names)


def _of_rights(answers: Sequence[Info]) -> Iterator[Finding]:
    # During an upgrade, only some replicas may have the field.
    listed = next(filter(None, (record_in(info, "users_without_backup") for info in answers)), {})
    for name in map(unquote, listed):
        said = f"the user {name} may read all data, but lacks `sync`, so `backup`, `export` and `undo` refuse it"
        yield finding_of(RIGHTS, NOTE, said) | {"remedy": f"if it needs them, run `ACL SETUSER {name} +acl|list`"}
