"""`fastpaxos-live status`: the cell as its replicas see it."""

import json
from collections.abc import Sequence
from contextlib import closing
from functools import partial
from itertools import combinations
from typing import Annotated, Any

import typer
from rich.cells import cell_len
from rich.console import Console, ConsoleOptions, Group, RenderResult
from rich.text import Text

from ..host.cluster.slots import count, slots_text
from ..host.tolerance import _CERTIFICATE_DAYS, NOTE, PROBLEM, WARNING, survived
from ..server.readiness import WAITS
from ..spec.cluster import SLOTS_OF_CLUSTER
from ..spec.levels import LEVEL_FACTS
from ..text import escape
from . import health, memory
from .choices import seconds_option
from .clusters.overview import SERVING, overview
from .clusters.survey import Reading, databases_of
from .errors import CommandFailed
from .query import FIRST_VERSION, LEVELS, Asker, Info, Member, Survey, causes_of, find_master
from .style import GAP, HINT, STYLES, Lines, bare_table, counted, counted_slots, labelled, remedy, size_text
from .terminal import number_text, output

DEFAULT = "127.0.0.1:7001,127.0.0.1:7002,127.0.0.1:7003"  # the default addresses of `up`
LAG_INSTANCES = 1000  # a replica that lags the master by more than this is a problem
TOLERATES, NO_MASTER = "tolerates", "no master"  # how two problems begin
LONG_SCRIPT = "runs a long script"
TWO_SECRETS = "the old secret still works, since its change is unfinished"  # how a hint begins
_SHOWN_DOWN = "down from here"  # how the hints about such a member begin
_CERTIFICATE = "the certificate of"  # how the hints about one that expires begin
_DATA_LOST = "too few replicas have kept their data to elect a master: see `fastpaxos-live recover --help`, or restore"
_DATA_DOUBTED = (  # one that is down may have been recovered, and then needs no majority
    "most replicas have lost their data: start those that are down; if still no master is elected, see "
    "`fastpaxos-live recover --help`, or restore"
)
# The causes that a replica knows of itself, also at a level at which it can't tell its peers.
FIRST_HAND = {
    "stopping", "disk_stalled", "disk_full", "disk_overdue", "rebuilding", "slow_disk", "diverged", "volatile",
    "starved", "disk_damaged", "disk_healed", "memory_short",
}  # fmt: skip

ADDRESS = typer.Argument(
    metavar="[HOST:PORT]",
    help="A replica's client address, a comma-separated list, or an admin address as http://HOST:PORT.",
)

_COPYING = (
    "a copy from Redis is unfinished, so no key expires: `fastpaxos-live import` ends it with --cutover or --abandon")

ROLE_STYLES = {"master": "bold green", "candidate": "yellow", "down": "bold red"}
AT_LEFT = ("name", "client", "role", "voting", "version", "cell", "state", "ranges", "master")
# A narrow terminal drops them in order.
OPTIONAL = ("seqno", "lease", "epoch", "committed", "voting", "applied", "ranges", "memory", "keys", "lag")
_UP = "up"  # the state of a replica against which nothing is known
_AWAY = ("missing", "silent", "never_heard", "misspelled", "refused")  # kinds of causes, as in page.js


def status(
    address: Annotated[str, ADDRESS] = DEFAULT,
    as_json: Annotated[bool, typer.Option("--json", help="Print JSON.")] = False,
    check: Annotated[
        bool, typer.Option("--check", help="Let the exit code say whether the cell serves with its full tolerance.")
    ] = False,
    wait: Annotated[float | None, seconds_option("Repeat --check until it passes, for at most this long.", 0)] = None,
    paxos: Annotated[
        bool, typer.Option("--paxos", help="Show sequence numbers, epochs, log positions and the lease in the table.")
    ] = False,
) -> None:
    """Show the replicas of a cell, how many failures it tolerates, and why not more.

    Exit code 1 means that no replica answered. With --check or --wait, 0 means that the cell serves and has no problem,
    3 that it serves but has one, and 1 that it does not serve. A narrow terminal gets fewer columns.

    For a cell in a cluster it also shows all cells. The exit code is still that of the one cell.
    """
    is_checked = check or wait is not None
    with closing(Asker()) as asker:
        cell = _Survey(asker, address)
        result = health.check(partial(look, cell), wait or 0) if is_checked else _surveyed(cell)
    result = cell.with_cluster(result)
    if as_json:
        print(json.dumps(result, indent=2))
    elif result["replicas"]:
        console = output()
        console.print(cell_table(result, paxos=paxos), soft_wrap=True)
        if "cluster" in result:
            console.print("", _cluster_table(result["cluster"]), soft_wrap=True)
    else:
        raise CommandFailed(result["problems"][0])
    if is_checked:
        raise typer.Exit(health.EXIT_CODES[result["health"]])


class _Survey(Survey):
    """Keeps its last answers, from which the other cells of a cluster are found."""

    _last: tuple[str, list[Member], list[Info | None]]

    def ask(self) -> tuple[str, list[Member], list[Info | None]]:
        self._last = super().ask()
        return self._last

    def with_cluster(self, result: dict[str, Any]) -> dict[str, Any]:
        """Return the last report, with the key `cluster` if the cell is in one or waits for one."""
        if not result["replicas"] or self._first is None:
            return result
        name, members, infos = self._last
        own = [info for info in infos if info and info["cell_id"] == self._first["cell_id"]]
        if not any("cluster_id" in info or "cluster_awaited" in info for info in own):
            return result
        reading = Reading(self._first["cell_id"], name, members, infos)
        return result | {"cluster": overview([reading], self._asker._login, report)}


def look(cell: Survey) -> dict[str, Any]:
    """Return a report of the cell, with no replicas if none has answered yet."""
    try:
        return _surveyed(cell)
    except CommandFailed as error:
        return report("", [], []) | {"cell": None, "failures_configured": None, "problems": [str(error)]}


def _surveyed(survey: Survey) -> dict[str, Any]:
    """Return `report` for a running cell, with all that is known of the members that it shows as down."""
    cell, members, infos = survey.ask()
    result = report(cell, members, infos)
    heard = next((str(info["heard"]) for info in infos if info and info["replica"] == result["master"]), "").split(",")
    for member, info, row in zip(members, infos, result["replicas"], strict=True):
        if row["role"] != "down":
            continue
        said = explained = silence(cell, member, info)
        if member in survey._older:
            explained = f"{member.name} ({member.client}) has the log from before the recovery or restore"
        elif refusal := survey._refusal(member):
            explained += f": {refusal}"
        result["problems"] = [explained if problem == said else problem for problem in result["problems"]]
        if not member.is_voter:
            result["hints"].append(f"{_SHOWN_DOWN}: {explained}; it is a learner, on which the cell does not count")
        elif member.name in heard:
            result["hints"].append(
                f"{_SHOWN_DOWN}: {result['master']} still hears {member.name}, so the tolerance counts it as up")
    if not any(infos) and (named := survey._ask_named()):
        result["hints"].append(
            f"{_SHOWN_DOWN}: {named['replica']} answers at the given address, but no member at the one that it lists. "
            "If their addresses have changed, tell the cell with `fastpaxos-live member move`")
    return result


def report(cell: str, members: Sequence[Member], infos: Sequence[Info | None]) -> dict[str, Any]:
    """Return the JSON of `status`: the cell, its replicas, and its problems."""
    answers = [info if info and not silence(cell, member, info) else None
               for member, info in zip(members, infos, strict=True)]  # fmt: skip
    # The cell does not count on a learner, so its troubles are only among the causes.
    voters = [(member, info) for member, info in zip(members, answers, strict=True) if member.is_voter]
    up = {member.name: info for member, info in voters if info}
    master = find_master([info for info in answers if info])
    causes = gather_causes(up, master)
    tolerated, configured = tolerance(up, master, len(voters)) if master else 0, (len(voters) - 1) // 2
    serves = master is not None and master.get("lease_held", True)
    reasons = [cause["text"] for cause in causes if cause["severity"] == PROBLEM]
    problems = [
        said for member, info in zip(members, infos, strict=True)
        if member.is_voter and (said := silence(cell, member, info))
    ]  # fmt: skip
    unanswering = None if master else _unanswering_master(members, answers)
    is_busy = bool(unanswering) and any(info.get("long_step") for info in infos if info)
    verdict = f"{unanswering} {LONG_SCRIPT}" if is_busy else (
        NO_MASTER if master is None else f"{master['replica']} has lost its lease" if not serves
        else f"{TOLERATES} {tolerated} of {configured} failures" if tolerated < configured else "")
    problems += [f"{verdict}: {'; '.join(reasons)}" if reasons else verdict] if verdict else reasons
    seen = [problem for member, info in voters if info for problem in replica_problems(member, info, master)]
    seen += id_problems(list(up.values()), master) + link_problems(up)
    problems += [problem for problem in seen if problem not in reasons]
    rows = [replica_row(member, info, master) for member, info in zip(members, answers, strict=True)]
    of_memory = memory.nearly_full(master)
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
        "problems": problems,
        "causes": causes,
        "hints": [
            *hints(rows, has_master=master is not None), *loss_hints([info for _, info in voters], master),
            *secret_hints([info for info in answers if info]), *_certificate_hints([info for info in answers if info]),
            *[_COPYING] * bool(master and master.get("import_following")),
            *[f"{of_memory}: {memory.REMEDY}"] * bool(of_memory)],
        "replicas": rows,
    }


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
    if judge is None:
        return []
    causes = causes_of(judge)
    if judge.get("level", 1) < LEVEL_FACTS:
        causes += [
            cause for name, info in up.items() if info is not judge for cause in causes_of(info)
            if cause["kind"] in FIRST_HAND and cause["replicas"] == [name]
        ]  # fmt: skip
    return causes


def tolerance(up: dict[str, Info], master: Info, voters: int) -> int:
    """Return the master's number. At level 1 it knows neither its followers' disks nor their links, which INFO has."""
    stated = master["failures_tolerated"] if isinstance(master["failures_tolerated"], int) else 0
    if master.get("level", 1) >= LEVEL_FACTS:
        return stated
    names = sorted({*master["heard"].split(",")} - {*master.get("lagging", "").split(",")})
    sound = [name for name in names if not any(up.get(name, {}).get(key) for key in ("disk_full", "disk_stalled_ms"))]
    lacking = missing_links(up)
    cut = [(one, other) for one, other in combinations(range(len(sound)), 2) if (sound[one], sound[other]) in lacking]
    return min(stated, survived([[at] for at in range(len(sound))], cut, master.get("quorum", voters // 2 + 1)))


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
        return [f"the upgrade is not finished: run `fastpaxos-live upgrade finish {address}`, which ends rollback"]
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


def _certificate_hints(infos: Sequence[Info]) -> list[str]:
    """Return the certificates that expire soon, from the same day on as the log does."""
    found = []
    for info in infos:
        if isinstance(days := info.get("tls_certificate_days_left"), int) and days < _CERTIFICATE_DAYS:
            left = f"in {counted(days, 'day')}" if days else "within a day"
            when = "has expired" if days < 0 else f"expires {left}"
            found.append(
                f"{_CERTIFICATE} {info['replica']} or its CA {when}: renew it, see `fastpaxos-live cert --help`")
    return found


def loss_hints(infos: Sequence[Info | None], master: Info | None) -> list[str]:
    """Return the way out if so many replicas rebuild that the others, running or not, are no majority."""
    rebuilding = sum(not info.get("incarnation", 1) for info in infos if info)
    if master is not None or not infos or len(infos) - rebuilding > len(infos) // 2:
        return []
    return [_DATA_LOST if all(info is not None for info in infos) else _DATA_DOUBTED]


def replica_problems(member: Member, info: Info, master: Info | None) -> list[str]:
    problems = []
    if info.get("clients_full"):
        problems.append(f"{member.name} has reached its client limit (`clients_max`)")
    if not info.get("incarnation", 1):  # the first release has no such field
        problems.append(f"{member.name} is rebuilding, and does not vote yet{rebuild_progress(info, master)}")
    elif not info["voting"]:
        problems.append(f"{member.name} does not vote yet")
    if master:
        lag = master["instance_committed"] - info["instance_applied"]
        if lag > LAG_INSTANCES:
            problems.append(f"{member.name} lags by {lag} instances")
        if member.name not in master["heard"].split(","):
            problems.append(f"{master['replica']} gets no heartbeat replies from {member.name}")
    if info.get("disk_stalled_ms"):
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


def replica_row(member: Member, info: Info | None, master: Info | None) -> dict[str, Any]:
    row: dict[str, Any] = {
        "name": member.name,
        "client": str(member.client),
        "peer": member.peer,
        "admin": member.admin,
        "standing": member.standing,
    }
    if info is None:
        keys = ("sequence_number", "epoch", "instance_committed", "instance_applied", "keys", "used_memory", "lag")
        nothing = dict.fromkeys((*keys, "lease_ms_left", "operations", "version", *LEVELS))
        return {**row, "pid": None, "role": "down", "voting": False, "ready": False, **nothing}
    role = info["replica_role"]
    if role == "master" and info is not master:
        role = "candidate" if not info["serving"] else "replica"
    return {
        **row,
        "pid": info["process_id"],
        "role": role,
        "voting": bool(info["voting"]),
        "ready": bool(info["voting"]) and not info.get("not_ready_reason"),
        # The answer of a replica at its client limit has neither keys nor memory.
        "keys": sum(int(database["keys"]) for database in databases_of(info)) if "used_memory" in info else None,
        "used_memory": info.get("used_memory"),
        "lag": max(0, master["instance_committed"] - info["instance_applied"]) if master else None,
        "sequence_number": info["sequence_number"],
        "epoch": info["epoch"],
        "instance_committed": info["instance_committed"],
        "instance_applied": info["instance_applied"],
        "lease_ms_left": info["lease_ms_left"],
        "operations": info["operations_applied"] + info["reads_answered"],
        "version": str(info.get("fastpaxos_version", FIRST_VERSION)),
        **{name: info.get(name, 1) for name in LEVELS},  # a replica that states none knows only level 1
    }


class Columns:
    """A table that leaves out whole columns to fit the width of a console, and never a part of a value."""

    def __init__(self, columns: dict[str, list[Text]]) -> None:
        self._columns = columns

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        widths = {
            heading: max(cell_len(str(cell)) for cell in (heading, *cells)) for heading, cells in self._columns.items()
        }
        for heading in OPTIONAL:
            if heading in widths and sum(widths.values()) + GAP * (len(widths) - 1) > options.max_width:
                del widths[heading]
        table = bare_table()
        for heading in widths:
            table.add_column(heading, justify="left" if heading in AT_LEFT else "right", overflow="fold")
        for cells in zip(*(self._columns[heading] for heading in widths), strict=True):
            table.add_row(*cells)
        yield table


def title(report: dict[str, Any]) -> str:
    """Return the first line. It tells of hosts only where fewer of them may fail than of the replicas."""
    tolerated, of_hosts = report["failures_tolerated"], report.get("host_failures_tolerated")
    return (
        f"cell {report['cell']}: master {report['master'] or 'none'}, "
        f"tolerates {tolerated} of {report['failures_configured']} failures"
        + (f" of processes, {of_hosts} of hosts" if of_hosts is not None and of_hosts < tolerated else "")
    )


def _verdict(report: dict[str, Any]) -> str:
    """Return what the cell's `health` means right now. `up` prints this alone, so it has its reason."""
    voters = [row for row in report["replicas"] if row["standing"] != "learner"]
    up, tolerated = sum(row["role"] != "down" for row in voters), report["failures_tolerated"]
    things = "replicas" if len(voters) == len(report["replicas"]) else "voters"
    if up < len(voters):
        who = f"{up} of {len(voters)} {things} {'is' if up == 1 else 'are'} up"
    else:
        who = {1: f"the only {things[:-1]} is up", 2: f"both {things} are up"}.get(up, f"all {up} {things} are up")
    if report["health"] == health.HEALTHY:
        return f"{who}, and {tolerated or 'none'} may fail"
    if report["health"] == health.UNAVAILABLE:
        return f"{who}{';' if up < len(voters) else ', but'} {_outage(report)}" if up else _nobody(report)
    if up == len(voters):
        who += f", but {_first_problem(report) or report['master'] + ' does not count on all of them'}"
    if _lacks_space(report, voters):
        return f"{who}; writes are refused, or soon will be"
    if tolerated == report["failures_configured"] > 0:
        return f"{who}; the cell serves"  # the master may still count on one that is down
    return f"{who}; " + (f"{tolerated} more may fail" if tolerated else "the next failure may stop the cell")


def _lacks_space(report: dict[str, Any], voters: Sequence[dict[str, Any]]) -> bool:
    full = {name for cause in report["causes"] if cause["kind"] == "disk_full" for name in cause["replicas"]}
    up = {row["name"] for row in voters if row["role"] != "down"}
    return report["master"] in full or bool(up & full) and len(up - full) <= len(voters) // 2


def _nobody(report: dict[str, Any]) -> str:
    return "no voter answers" if any(row["role"] != "down" for row in report["replicas"]) else "no replica answers"


def _first_problem(report: dict[str, Any]) -> str:
    return next((one["text"] for one in _findings(report) if one["severity"] == PROBLEM), "")


def _outage(report: dict[str, Any]) -> str:
    """Return why a cell with voters that answer does not serve."""
    if report["master"]:
        return f"{report['master']} has lost its lease"
    if name := report.get("master_not_answering"):
        return f"{name} {LONG_SCRIPT}" if report.get("long_step") else f"the master {name} does not answer"
    if _DATA_LOST in report["hints"]:
        return "too few have kept their data to elect a master"
    why = _first_problem(report) if all(row["role"] != "down" for row in report["replicas"]) else ""
    return "the cell has no master" + (f": {why}" if why else "")


def _finding(kind: str, severity: str, said: str, replicas: Sequence[str] = ()) -> dict[str, Any]:
    return {"kind": kind, "severity": severity, "replicas": list(replicas), "text": said, "remedy": ""}


def _says_more(problem: str, cause: str) -> bool:
    return problem.startswith((f"{cause},", f"{cause} by "))


def _findings(report: dict[str, Any]) -> list[dict[str, Any]]:
    """Return the report's problems, causes and hints in the form of causes, the gravest first, and each fact once."""
    causes = [dict(cause) for cause in report.get("causes", ()) if cause["kind"] != "version"]  # a hint says that
    told = {cause["text"] for cause in causes}
    verdicts: tuple[str, ...] = (TOLERATES, NO_MASTER, f"{report['master']} has lost its lease")
    verdicts += (f"{report.get('master_not_answering')} {LONG_SCRIPT}",)
    silences = {f"{row['name']} ({row['client']}) does not answer": row["name"] for row in report["replicas"]}
    away = {name: cause for cause in causes if cause["kind"] in _AWAY for name in cause["replicas"]}
    others = []
    for problem in report["problems"]:
        name = silences.get(problem)
        if name in away and away[name]["text"].startswith(f"{name} "):
            away[name]["text"] = f"{problem}, and{away[name]['text'].removeprefix(name)}"
        elif short := next((one for one in causes if _says_more(problem, one["text"])), None):
            short["text"] = problem  # the same fact, with its figures
        elif problem not in told and not problem.startswith(verdicts):
            others.append(_finding("replica", PROBLEM, problem, [name] if name else []))
    found = [*causes, *others, *(_finding(HINT, HINT, hint) for hint in report.get("hints", ()))]
    return sorted(found, key=lambda one: {PROBLEM: 0, WARNING: 1, NOTE: 2}.get(one["severity"], 3))


def advice(causes: Sequence[dict[str, Any]]) -> list[Text]:
    """Return a line for each cause, and one for its remedy unless it is harmless."""
    return [
        line for cause in causes
        for line in (labelled(cause["severity"], cause["text"]), *remedy(cause["remedy"] * (cause["severity"] != NOTE)))
    ]  # fmt: skip


def cell_table(report: dict[str, Any], rates: dict[str, float] | None = None, *, paxos: bool = False) -> Group:
    """Return the result of `report` for people; `rates` are operations/s by replica name."""
    return _cell_view(report, _findings(report), rates, paxos=paxos)


def _cell_view(
    report: dict[str, Any], findings: Sequence[dict[str, Any]], rates: dict[str, float] | None, *, paxos: bool = False
) -> Group:
    columns: dict[str, list[Text]] = {}
    # Just after a replica's end, the others know only that their links to it are down.
    down = {row["name"] for row in report["replicas"] if row["role"] == "down"}
    causes = [one for one in report.get("causes", ()) if one["kind"] in _AWAY or down.isdisjoint(one["replicas"])]
    for row in report["replicas"]:
        values = {"name": row["name"], "client": row["client"], "role": _role(row)}
        values |= _paxos_values(row) if paxos else _values(row, causes)
        if rates is not None:
            values["op/s"] = f"{rates[row['name']]:,.0f}" if row["name"] in rates else None
        styles = {"role": ROLE_STYLES.get(row["role"], ""), "state": "" if values.get("state") == _UP else "yellow"}
        for heading, value in values.items():
            columns.setdefault(heading, []).append(Text(text(value), styles.get(heading, "")))
    return _view(title(report), columns, [labelled(report["health"], _verdict(report)), *advice(findings)])


def _view(heading: str, columns: dict[str, list[Text]], lines: Sequence[Text]) -> Group:
    return Group(Lines(Text(text(heading))), Columns(columns), Lines(*lines))


def _role(row: dict[str, Any]) -> str:
    # JSON has `replica` for both.
    return row["role"] if row["role"] != "replica" else "learner" if row.get("standing") == "learner" else "follower"


def _state(row: dict[str, Any], causes: Sequence[dict[str, Any]]) -> str:
    # As `stateOf` in page.js.
    for cause in causes:
        if row["name"] in cause["replicas"] and (cause["severity"] == PROBLEM or cause["kind"] in _AWAY):
            return str(cause["kind"]).replace("_", " ")
    if row["role"] == "down":
        return "no answer"
    return _UP if row["ready"] or row["standing"] == "learner" else "not ready"


def _values(row: dict[str, Any], causes: Sequence[dict[str, Any]]) -> dict[str, object]:
    lag = None if row["lag"] is None else f"{row['lag']:,}"
    return {"state": _state(row, causes), **_data_values(row), "lag": lag}


def _data_values(row: dict[str, Any]) -> dict[str, object]:
    if row["keys"] is None:
        return {"keys": None, "memory": None}
    return {"keys": f"{row['keys']:,}", "memory": size_text(row["used_memory"])}


def _paxos_values(row: dict[str, Any]) -> dict[str, object]:
    return {
        "seqno": number_text(row["sequence_number"]),
        "epoch": row["epoch"],
        "committed": row["instance_committed"],
        "applied": row["instance_applied"],
        "lease": f"{row['lease_ms_left']}ms" if row["lease_ms_left"] else None,
        "voting": "yes" if row["voting"] else "no",
    }


def text(value: object) -> str:
    """Return a value for a terminal. It may be anything that the other end of a connection sent."""
    return "-" if value is None else escape(str(value))


def _cluster_verdict(cluster: dict[str, Any]) -> tuple[str, str]:
    """Return the cluster's health, and what it means. Unlike that in JSON, it counts the given cell's problems, too."""
    cells = cluster["cells"]
    if cluster["health"] == health.UNAVAILABLE:
        lost = SLOTS_OF_CLUSTER - cluster["slots_served"]
        return health.UNAVAILABLE, f"{lost} of the slots are not served" if lost else "a cell does not serve"
    if weak := [row for row in cells if row["problems"] or row["state"] != SERVING]:
        first = f"{weak[0]['name']}: " * (len(weak) > 1) + (weak[0]["problems"] or [weak[0]["state"]])[0]
        names = ", ".join(row["name"] for row in weak)
        return health.DEGRADED, f"the cluster serves, with a problem in {names} ({first})"
    if cluster["problems"]:
        return health.DEGRADED, f"the cluster serves, with a problem ({cluster['problems'][0]})"
    who = {1: "the only cell serves", 2: "both cells serve"}.get(len(cells), f"all {len(cells)} cells serve")
    tolerated = min(row["failures_tolerated"] for row in cells)
    return health.HEALTHY, who + (f", and {counted(tolerated, 'replica')} of each may fail" if tolerated else "")


def _cluster_table(cluster: dict[str, Any], findings: Sequence[dict[str, Any]] | None = None) -> Group:
    """Return the result of `overview` for people, with these findings in place of its causes."""
    columns: dict[str, list[Text]] = {}
    for row in cluster["cells"]:
        for heading, value in _cell_values(row).items():
            style = STYLES.get(str(value), "bold red") if heading == "state" else ""
            columns.setdefault(heading, []).append(Text(text(value), style))
    lines = [labelled(*_cluster_verdict(cluster))]
    for one in cluster["causes"] if findings is None else findings:
        lines += [labelled(one["severity"], one["text"]), *remedy(one["remedy"])]
    lines += [labelled("move", line) for row in cluster["cells"] if (line := _activity(row))]
    served = f"{counted(len(cluster['cells']), 'cell')}, {cluster['slots_served']} of {SLOTS_OF_CLUSTER} slots served"
    return _view(f"cluster {cluster['id'] or 'none'}: {served}", columns, lines)


def _cell_values(row: dict[str, Any]) -> dict[str, object]:
    state = row["state"] if row["state"] != SERVING else health.DEGRADED if row["problems"] else health.HEALTHY
    return {
        "cell": row["name"], "state": state, "slots": row["slot_count"], "ranges": slots_text(row["slots"], 2),
        **_data_values(row), "master": row["master"], "client": row["address"],
        "tolerates": f"{row['failures_tolerated']} of {row['failures_configured']}" if row["master"] else None,
    }  # fmt: skip


def _activity(row: dict[str, Any]) -> str:
    if move := row["move"]:
        verb = "copies" if row["phase"] == "loading" else "has copied, and waits for,"
        done = "" if move["keys"] is None else f": {counted(move['keys'], 'key')} and {size_text(move['bytes'])} so far"
        slots = f"{counted_slots(count(move['slots']))} ({slots_text(move['slots'], 4)})"
        return f"{row['name']} {verb} {slots} from {move['source']}{done}"
    if row["phase"] == "sweeping":
        return f"{row['name']} deletes keys of other cells"
    return f"{row['name']} sends keys to another cell" if row["sending"] else ""
