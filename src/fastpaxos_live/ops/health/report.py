"""Judges a cell by the answers of its replicas."""

from collections.abc import Iterator, Sequence
from typing import Any

from ...host.tolerance import PROBLEM
from ...service.readiness import LOST, WAITS
from ..cluster.survey import databases_of
from ..remote.query import LEVELS, Info, Member, causes_of, find_master
from . import certificates, memory, notes, settings
from . import verdict as health
from .findings import NO_SERVICE, REPLICA, SILENCE, WEAKENED, Finding, finding_of

LAG_INSTANCES = 1000  # a replica that lags the master by more than this is a problem
TOLERATES, NO_MASTER = "tolerates", "no master"
LONG_SCRIPT = "runs a long script"
TWO_SECRETS = "the old secret still works, since its change is unfinished"
DATA_LOST = "too few replicas have kept their data to elect a master: see `fastpaxos-live recover --help`, or restore"
_DATA_DOUBTED = (  # one that is down may have been recovered, and then needs no majority
    "most replicas have lost their data: start those that are down; if still no master is elected, see "
    "`fastpaxos-live recover --help`, or restore"
)
COPYING = (
    "a copy from Redis is unfinished, so writes are refused and no key expires: `fastpaxos-live import` ends it with "
    "--cutover or --abandon")


def report(cell: str, members: Sequence[Member], infos: Sequence[Info | None]) -> dict[str, Any]:
    """Return the JSON of `status`: the cell, its replicas, and its problems."""
    answers = [info if info and not silence(cell, member, info) else None
               for member, info in zip(members, infos, strict=True)]  # fmt: skip
    # The cell does not count on a learner, so its troubles are only among the causes.
    voters = [(member, info) for member, info in zip(members, answers, strict=True) if member.is_voter]
    up = {member.name: info for member, info in voters if info}
    master = find_master([info for info in answers if info])
    causes = gather_causes(up, master)
    tolerated, configured = tolerance(master), (len(voters) - 1) // 2
    serves = master is not None and master.get("lease_held", True)
    reasons = [cause["text"] for cause in causes if cause["severity"] == PROBLEM]
    found = [
        finding_of(REPLICA if info else SILENCE, PROBLEM, said, [member.name])
        for member, info in zip(members, infos, strict=True)
        if member.is_voter and (said := silence(cell, member, info))]
    unanswering = None if master else _unanswering_master(members, answers)
    is_busy = bool(unanswering) and any(info.get("long_step") for info in infos if info)
    verdict = f"{unanswering} {LONG_SCRIPT}" if is_busy else (
        NO_MASTER if master is None else f"{master['replica']} has lost its lease" if not serves
        else f"{TOLERATES} {tolerated} of {configured} failures" if tolerated < configured else "")
    if verdict:
        said = f"{verdict}: {'; '.join(reasons)}" if reasons else verdict
        found.append(finding_of(WEAKENED if serves else NO_SERVICE, PROBLEM, said))
    else:
        found += [cause for cause in causes if cause["severity"] == PROBLEM]
    of_each = [problem for member, info in voters if info for problem in replica_problems(member, info, master)]
    seen = _of_kinds(PROBLEM, replica=of_each + id_problems(list(up.values()), master), no_link=link_problems(up))
    found += [one for one in seen if one["text"] not in reasons]
    problems = [one["text"] for one in found]
    rows = [replica_row(member, info, master) for member, info in zip(members, answers, strict=True)]
    if master and any(row["witness"] for row in rows):
        _add_lags_at_master(rows, master)
    hinted = _hinted(rows, [info for _, info in voters], [info for info in answers if info], master)
    of_hosts = master.get("host_failures_tolerated") if master else 0
    return {
        "cell": cell,
        "master": str(master["replica"]) if master else None,
        "master_not_answering": unanswering,
        "long_step": is_busy,
        "health": health.UNAVAILABLE if not serves else health.DEGRADED if problems else health.HEALTHY,
        "failures_tolerated": tolerated,
        "failures_configured": configured,
        "host_failures_tolerated": min(of_hosts, tolerated) if isinstance(of_hosts, int) else None,
        "level": max((row["level"] for row in rows if row["level"]), default=None),
        "settings": settings.summary(master),
        "problems": problems,
        "causes": causes,
        "hints": [one["text"] for one in hinted],
        "findings": found + hinted,
        "notes": notes.notes([info for info in answers if info], master),
        "replicas": rows,
    }


def _of_kinds(severity: str, **texts: list[str]) -> list[Finding]:
    return [finding_of(kind, severity, said) for kind, some in texts.items() for said in some]


def _hinted(
    rows: Sequence[dict[str, Any]], voters: Sequence[Info | None], answers: Sequence[Info], master: Info | None
) -> list[Finding]:
    full = [info for info in answers if not info.get("witness")]  # only a master's limits count
    found = _of_kinds(
        health.HINT, version=hints(rows, has_master=master is not None), no_majority=loss_hints(voters, master),
        secret=secret_hints(answers),
        unequal_files=[*settings.differences(full), *settings.of_large_values(full)])
    found += _of_certificates(answers)
    if master and master.get("import_following"):
        found.append(finding_of("import", health.HINT, COPYING))
    if said := memory.nearly_full(master):
        found.append(finding_of("memory", health.HINT, f"{said}: {memory.REMEDY}"))
    for info in answers:
        if info.get("founds_second_cell"):
            name = str(info["replica"])
            found.append(finding_of(
                "sole_founder", health.HINT,
                f"{name} runs with --new, and its file lists only a minority, which on empty disks would found a "
                "second cell: append the other voters to that file, as `member list --toml` prints them", [name]))
        if count := info.get("io_threads_suggested"):
            said = f"the loop of {info['replica']} is saturated while cores are idle"
            found.append(finding_of("saturated", health.HINT, f"{said}: send it `CONFIG SET io-threads {count}`"))
    return found


def _unanswering_master(members: Sequence[Member], answers: Sequence[Info | None]) -> str | None:
    """Return the member that does not answer while another follows it. It may be in a long step, or just have died."""
    followed = {info.get("master") for info in answers if info}
    return next(
        (member.name for member, info in zip(members, answers, strict=True) if not info and member.name in followed),
        None)


def silence(cell: str, member: Member, info: Info | None) -> str:
    """Return why that is no answer of this member, or ""."""
    if info is None:
        return f"{member.name} ({member.client}) does not answer"
    if (str(info["cell"]), str(info["replica"])) != (cell, member.name):
        return f"{member.client} is replica {info['replica']} of cell {info['cell']}, not {member.name} of {cell}"
    return ""


def gather_causes(up: dict[str, Info], master: Info | None) -> list[dict[str, Any]]:
    """Return the causes that the master knows, or else the replica with the most connections."""
    judge = master or max(up.values(), key=lambda info: info.get("connected_replicas", "").count(","), default=None)
    return causes_of(judge) if judge else []


def tolerance(master: Info | None) -> int:
    """Return the number of failures that the master says the cell tolerates."""
    stated = master["failures_tolerated"] if master else 0
    return stated if isinstance(stated, int) else 0


def id_problems(up: list[Info], master: Info | None) -> list[str]:
    """Return the replicas of other cells with the same name, as after `init` on several machines."""
    known = [info for info in (master, *up) if info and info["cell_id"] is not None]
    return [
        f"{info['replica']} has a different cell id than {known[0]['replica']}"
        for info in known if info["cell_id"] != known[0]["cell_id"]
    ]  # fmt: skip


def waits_to_begin(info: Info) -> bool:
    """Return whether a replica has no data, and refuses its peers until it has heard from all."""
    return str(info.get("not_ready_reason")).startswith(WAITS)


def missing_links(up: dict[str, Info]) -> set[tuple[str, str]]:
    """Return the pairs that are not connected, each in the order of their names."""
    up = {name: info for name, info in up.items() if not waits_to_begin(info)}
    return {
        (min(name, other), max(name, other))
        for name, info in up.items()
        if "connected_replicas" in info
        for other in up.keys() - info["connected_replicas"].split(",")
    }


def link_problems(up: dict[str, Info]) -> list[str]:
    """Return the missing connections. Two followers need theirs only once the master fails."""
    return [f"{one} and {other} are not connected" for one, other in sorted(missing_links(up))]


def hints(rows: Sequence[dict[str, Any]], *, has_master: bool) -> list[str]:
    """Return what an operator should know of an upgrade. These are no problems, which would hold it up."""
    up = [row for row in rows if row["version"]]
    address = up[0]["client"] if up else ""
    if len(versions := sorted({row["version"] for row in up})) > 1:
        return [f"the replicas run versions {', '.join(versions)}: see `fastpaxos-live upgrade status {address}`"]
    if has_master and len(up) == len(rows) and max(row["level_needed"] for row in up) < up[0]["level_supported"]:
        command = f"fastpaxos-live upgrade finish {address} --check-readers"
        return [f"the upgrade is not finished: run `{command}`, which ends rollback"]
    return []


def secret_hints(infos: Sequence[Info]) -> list[str]:
    """Return which replica is at which step of a change of the secret. One that was forgotten may still connect."""
    names: dict[str, list[str]] = {}
    for info in infos:
        names.setdefault(info.get("secret_step", ""), []).append(str(info["replica"]))
    if not any(names):
        return []
    steps = (f"{', '.join(some)}: {f'after `{step}`' if step else 'one secret'}" for step, some in names.items())
    return [f"{TWO_SECRETS} ({'; '.join(steps)}): restart each replica with the current file before the next step"]


def _of_certificates(infos: Sequence[Info]) -> Iterator[Finding]:
    for said, has_expired in certificates.due(infos):
        yield finding_of("certificate" if has_expired else "renewal", health.HINT, f"{said}: {certificates.REMEDY}")


def loss_hints(infos: Sequence[Info | None], master: Info | None) -> list[str]:
    """Return the way out if so many replicas rebuild that the others, running or not, are no majority."""
    rebuilding = sum(not info["incarnation"] for info in infos if info)
    if master is not None or not infos or len(infos) - rebuilding > len(infos) // 2:
        return []
    return [DATA_LOST if all(info is not None for info in infos) else _DATA_DOUBTED]


def replica_problems(member: Member, info: Info, master: Info | None) -> list[str]:
    problems = []
    if info.get("clients_full"):
        problems.append(f"{member.name} has reached its client limit (`clients_max`)")
    if not info["incarnation"]:
        problems.append(f"{member.name} is rebuilding, and does not vote yet{rebuild_progress(info, master)}")
    elif not info["voting"]:
        problems.append(f"{member.name} does not vote yet")
    if master:
        lag = master["instance_committed"] - info["instance_applied"]
        if lag > LAG_INSTANCES:
            problems.append(f"{member.name} lags by {lag} instances")
        if member.name not in master["active_replicas"].split(","):
            problems.append(f"{master['replica']} gets no heartbeat replies from {member.name}")
    if str(info.get("not_ready_reason")).startswith(LOST):
        problems.append(f"{member.name} is not ready: {info['not_ready_reason']}")
    elif info.get("disk_stalled_ms"):
        problems.append(f"the disk of {member.name} is stalled")
    elif info.get("disk_full"):
        problems.append(f"the disk of {member.name} is full")
    if waits_to_begin(info) or master and not problems and info.get("not_ready_reason"):
        problems.append(f"{member.name} is not ready: {info['not_ready_reason']}")
    elif master and not problems and info is not master and info.get("master", master["replica"]) != master["replica"]:
        problems.append(f"{member.name} does not follow {master['replica']}")
    return problems


def rebuild_progress(info: Info, master: Info | None) -> str:
    """Return how far a rebuilding replica has caught up, and how long the rest may take."""
    applied = info["instance_applied"]
    if master is None or not 0 < applied < master["instance_committed"] or info["uptime_in_seconds"] is None:
        return ""
    left = master["instance_committed"] - applied
    return f": {100 * applied // (applied + left)} %, {info['uptime_in_seconds'] * left // applied + 1} s left"


def _add_lags_at_master(rows: list[dict[str, Any]], master: Info) -> None:
    # With a witness, a failover waits for the full follower. One that is behind answers late, or not at all.
    lags = dict(each.rpartition("=")[::2] for each in str(master.get("follower_lag", "")).split(","))
    for row in rows:
        if lag := lags.get(row["name"]):
            row["lag"] = max(row["lag"] or 0, int(lag))


def replica_row(member: Member, info: Info | None, master: Info | None) -> dict[str, Any]:
    row: dict[str, Any] = {
        "name": member.name,
        "client": str(member.client),
        "peer": member.peer,
        "admin": member.admin,
        "standing": member.standing,
        "witness": bool(info.get("witness")) if info else member.is_witness,
        "copy_age_s": None,
    }
    if info is None:
        keys = ("sequence_number", "epoch", "instance_committed", "instance_applied", "keys", "used_memory", "lag")
        nothing = dict.fromkeys((*keys, "lease_ms_left", "operations", "version", *LEVELS))
        return {**row, "pid": None, "role": "down", "voting": False, "ready": False, **nothing}
    role = info["replica_role"]
    if role == "master" and info is not master:
        role = "candidate" if not info["serving"] else "replica"
    if row["witness"] and info.get("snapshot_instance"):
        row["copy_age_s"] = max(0, info["server_time_usec"] // 1_000_000 - info["rdb_last_save_time"])
    has_keys = "used_memory" in info and not row["witness"]  # a replica at its client limit tells neither
    return {
        **row,
        "pid": info["process_id"],
        "role": role,
        "voting": bool(info["voting"]),
        "ready": bool(info["voting"]) and not info.get("not_ready_reason"),
        "keys": sum(int(database["keys"]) for database in databases_of(info)) if has_keys else None,
        "used_memory": info.get("used_memory"),
        "lag": max(0, master["instance_committed"] - info["instance_applied"]) if master else None,
        "sequence_number": info["sequence_number"],
        "epoch": info["epoch"],
        "instance_committed": info["instance_committed"],
        "instance_applied": info["instance_applied"],
        "lease_ms_left": info["lease_ms_left"],
        "operations": info["operations_applied"] + info["reads_answered"],
        "version": str(info["fastpaxos_version"]),
        **{name: info[name] for name in LEVELS},
    }
