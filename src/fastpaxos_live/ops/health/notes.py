"""What an operator should know of a cell although the cell is sound. A note changes no verdict or exit code."""

from collections.abc import Iterator, Sequence
from urllib.parse import unquote

from ...host.settings import ALWAYS, FSYNC_POLICY
from ...host.tolerance import NOTE
from ...spec.refusals import LIMITS
from ..remote.query import Info
from ..words import counted
from .findings import Finding, finding_of
from .settings import record_in

DURABILITY, RIGHTS, REFUSALS = "durability", "rights", "refusals"
RECENT_S = 86_400  # for which a refusal is worth a note


def notes(answers: Sequence[Info], master: Info | None) -> list[Finding]:
    """Return the notes for the INFO of the replicas that answer."""
    rights = _of_rights([master, *answers] if master else answers)
    return [*_of_durability(answers), *rights, *_of_refusals(answers)]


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


def _of_refusals(answers: Sequence[Info]) -> Iterator[Finding]:
    for limit in LIMITS:
        records = {str(info["replica"]): one for info in answers if (one := record_in(info, f"refusals_{limit.name}"))}
        ago_s = min((int(one["seconds_ago"]) for one in records.values()), default=RECENT_S)
        if ago_s < RECENT_S:
            times = counted(sum(int(one["count"]) for one in records.values()), "time")
            said = f"the limit {limit.name} has refused {limit.refused}: {times}, last {ago_s:,} s ago"
            yield finding_of(REFUSALS, NOTE, said, [*records]) | {"remedy": limit.remedy}
