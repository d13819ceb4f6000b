"""Changes the members or the master of a running cell."""

from collections.abc import Sequence
from typing import Any

from ...config.settings import ROLES
from ...host.member_changes import Request
from ...text import InputError, did_you_mean, parse_address, quoted
from ...text.tls import CA
from .. import feedback
from ..errors import CommandFailed
from .requests import PATIENCE_S, NotYet, Remote, View

Row = dict[str, Any]

NEAR_INSTANCES = 1000  # a learner that is this close is worth proposing; the master decides whether it has caught up
TRANSFER_MS = 10_000  # for a successor to get ready, as after its start


def check_replacement(old: str, new: str, rows: Sequence[Row], view: View) -> None:
    """Raise InputError for a pair that can't be meant as one. `rows` has the addresses of both."""
    if old == new:
        raise InputError(f"to keep the name {old}, give it the new machine's address with `member move`")
    leaving = next((row for row in view["members"] if row["name"] == old), None)
    if leaving is None:
        return
    if any(row["name"] == new and row["client"] == leaving["client"] for row in rows):
        raise InputError(
            f"{old} is at {leaving['client']}. A new machine with that address needs no change: start it as {old} on "
            "an empty directory")
    # An even number may be the middle of a replacement of all voters, which the same command must complete.
    if new in (voters := voters_in(view)) and len(voters) % 2:
        raise InputError(f"{new} is a voter already, and can't replace {old}: expected pairs, as in OLD NEW OLD NEW")


def change(cell: Remote, request: Request, wait_s: float) -> View:
    """Carry out a request: first the learners, then, once they have caught up, the voters. Raises CommandFailed."""
    patience_s = min(wait_s, PATIENCE_S)
    if request.dry_run or not request.promote:
        return cell.change(request, patience_s)
    cell.change(request._replace(dry_run=True), patience_s)  # what is refused in the end must not leave learners
    view = cell.change(Request(add=request.add), patience_s) if request.add else cell.at_master(cell.master, patience_s)
    for step in join_steps(view, [row for row in learners(view, request) if not row["connected"]]):
        feedback.warn(step)

    def attempt() -> View:
        late = [text for row in learners(cell.master(), request) if (text := lateness(cell, row))]
        if late:
            raise NotYet("; ".join(late))
        return cell.change(request._replace(add=()), patience_s)

    try:
        return cell.at_master(attempt, wait_s)
    except NotYet as reason:
        raise CommandFailed(f"{reason}. Repeat the command to go on; `member remove` takes learners out") from None


def learners(view: View, request: Request) -> list[Row]:
    return [row for row in view["members"] if row["name"] in request.promote and row["standing"] == "learner"]


def lateness(cell: Remote, row: Row) -> str:
    """Return why a learner can't vote yet, or ""."""
    if not row["connected"]:
        return f"{row['name']} is not connected at {row['peer']}"
    if row["behind"] is None or row["silent"]:
        return f"{row['name']} does not answer"
    if row["behind"] <= NEAR_INSTANCES:
        return ""
    reason = cell.why_not_ready(row["client"])  # the master sees no progress during a snapshot, or on a full disk
    own = f" ({reason})" if reason and "instances behind" not in reason else ""
    return f"{row['name']} is {row['behind']} instances behind{own}"


def transfer(cell: Remote, name: str | None, dry_run: bool) -> View:
    """Pass the mastership to that voter, or to any other. Raises CommandFailed."""
    first = cell.at_master(cell.master)
    members = {row["name"]: row for row in first["members"]}
    if name is not None and name not in members:
        raise CommandFailed(f"no member is called {quoted(name)}{did_you_mean(name, list(members))}")
    if name == first["master"]:
        return first
    chosen = [row for row in members.values() if name in (None, row["name"]) and row["name"] != first["master"]]
    if not (voters := [row for row in chosen if row["standing"] == "voter" and row["connected"]]):
        raise CommandFailed(f"{name} is not a connected voter" if name else "no other voter is connected")
    if all(row.get("witness") for row in voters):
        raise CommandFailed(f"{voters[0]['name']} is a witness, which never leads")
    if dry_run:
        return first | {"changed": True, "master": name}  # without a name, the master chooses at the last moment
    to = () if name is None else ("TO", *parse_address(members[name]["client"]))
    is_sent = False

    def attempt() -> View:
        nonlocal is_sent
        view = cell.master()
        if view["master"] == name or name is None and view["master"] != first["master"]:
            return view | {"changed": True}
        info = cell.send("INFO", "replication")
        if info["master_failover_state"] == "no-failover":
            if is_sent and info["failover_error"]:
                raise CommandFailed(f"{view['master']} is still the master: {info['failover_error']}")
            cell.send("FAILOVER", *to, "TIMEOUT", TRANSFER_MS)
            is_sent = True
        raise NotYet(f"{view['master']} is still the master")

    return cell.at_master(attempt)


def rows_of(view: View) -> dict[str, tuple[str, ...]]:
    """Return all that a change can alter, by name."""
    return {row["name"]: (row["standing"], *(row[role] for role in ROLES)) for row in view["members"]}


def voters_in(view: View) -> list[str]:
    return [row["name"] for row in view["members"] if row["standing"] == "voter"]


def client_of(view: View) -> str:
    """Return the address at which a further command reaches the cell: the master's, if it stays."""
    best = min(view["members"], key=lambda row: (row["name"] != view["master"], row["standing"] != "voter"))
    return str(best["client"])


def join_steps(view: View, rows: Sequence[Row]) -> list[str]:
    files = "".join(f" --{what}-file FILE" for what in ("secret", "password") if view[f"has_{what}"])
    steps = []
    if rows and view["has_tls"]:
        files += " --tls-dir DIR"
        hosts = " ".join(f"{row['name']}={host_text(row)}" for row in rows)
        steps.append(
            f"a new replica needs a certificate: `fastpaxos-live cert CA_DIR {hosts}`; copy {CA} and its two files to "
            "DIR on its machine")
    return steps + [
        f"unless {row['name']} runs, start it on {parse_address(row['peer']).host}: `fastpaxos-live serve --join "
        f"{client_of(view)} --name {row['name']} --data DIRECTORY{files}`"
        for row in rows
    ]  # fmt: skip


def host_text(row: Row) -> str:
    return str(row["client"]).rpartition(":")[0]
