"""Changes of members as an operator asks for them (PML 5.4): which entry follows, when it is refused, and its outcome.

The log keeps any change safe. These rules keep the cell available: a change begins only if majorities of the old and
of the new voters are *fit*. A replica is fit if it has answered since the request came, and has all that was committed
then. That needs no threshold for "lately" or "nearly caught up", and holds at any rate of writes.

A request states a goal, so it may be repeated after a lost reply.
"""

from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple

from ..codec.frames import Member, members_decode, members_encode
from ..interfaces import PeerState
from ..peers.seats import seat_of
from ..peers.wording import worded
from ..spec.formats import CHANGE_ABSENT, LEARNER, REMOVED, VOTER
from ..spec.levels import LEVEL_MEMBERS
from ..spec.limits import MEMBER_TEXT_BYTES_MAX, REPLICAS_MAX
from .context import Context
from .founding import are_minority, reread_founding
from .handover import HandOverFailed, hand_over
from .runtime import sleep
from .witness import are_majority

FIT_COMMITS = 3  # for a replica to store what was committed when the request came
CHANGE_COMMITS = 12  # for the entries in flight, and the entries and promises of a change
_ROLES = ("client", "peer", "admin")


class Request(NamedTuple):
    """What the members are to become. A text is "name client peer admin"; a replacement promotes and removes."""

    add: tuple[str, ...] = ()  # texts of new learners
    move: tuple[str, ...] = ()  # new texts of members
    promote: tuple[str, ...] = ()  # names, like the next
    remove: tuple[str, ...] = ()
    force: bool = False  # allows an even number of voters, and new addresses for a majority
    dry_run: bool = False  # only check it, as if the new voters had caught up


class Outcome(NamedTuple):
    members: list[Member]  # after the change, with the removed ones
    changed: bool


class Refused(Exception):
    """A request was not carried out; the text is one line that says why."""

    is_transient = False


class NoSuchMember(Refused):
    """No member has that name."""

    def __init__(self, name: str, names: Sequence[str]) -> None:
        super().__init__(f"no member is called {name!r}")
        self.name, self.names = name, names


class NotYet(Refused):
    """The request may succeed if it is repeated, at whichever replica is master then."""

    is_transient = True


class Undecided(NotYet):
    """The entry was proposed, and may still be chosen."""


def name_of(member: Member) -> str:
    return seat_of(member).name


def voters_of(members: Sequence[Member]) -> set[int]:
    return {member.replica for member in members if member.standing == VOTER}


def next_members(present: Sequence[Member], request: Request, instance: int = 0) -> list[Member]:
    """Return the records that a request asks for; `present` if it is fulfilled already. Raises Refused.

    New members note that they were added after this `instance`.
    """
    for texts in (request.add + request.move, request.promote + request.remove, request.move + request.remove):
        names = [text.partition(" ")[0] for text in texts]
        if twice := next((name for name in names if names.count(name) > 1), None):
            raise Refused(f"{twice} is named twice")
    members = list(present)
    for text in request.add:
        _add(members, text.encode(), instance)
    for text in request.move:
        moved = _find(members, text.partition(" ")[0])
        _set(members, _with_text(moved, text.encode(), seat_of(moved).added))
    if request.add or request.move:  # with those that leave, since a learner runs beside the voter that it replaces
        _check_addresses(members)
    for name in request.promote:
        _set(members, _find(members, name)._replace(out=VOTER))
    for name in request.remove:
        _set(members, _find(members, name, may_be_removed=True)._replace(out=REMOVED))
    if not voters_of(members):
        raise Refused("a cell needs at least one voter")
    before, after = ({each.replica for each in some if each.is_voter} for some in (present, members))
    if after != before and len(after) % 2 == 0 and not request.force:
        raise Refused(
            f"{len(after)} voters tolerate no more failures than {len(after) - 1}, and need a larger majority: change "
            f"two at once{worded(', or use `member replace`; --force', '; force=True')} allows an even number")
    return members


def _set(members: list[Member], member: Member) -> None:
    members[member.replica - 1 : member.replica] = [member]


def _find(members: Sequence[Member], name: str, may_be_removed: bool = False) -> Member:
    found = min((each for each in members if name_of(each) == name), key=lambda each: each.standing, default=None)
    if found is None:
        raise NoSuchMember(name, [name_of(each) for each in members if each.standing != REMOVED])
    if found.standing == REMOVED and not may_be_removed:
        raise Refused(f"{name} was removed; {worded('`member add`', '`add`')} names it again")
    return found


def _with_text(member: Member, text: bytes, added: int) -> Member:
    member = member._replace(text=text)
    return member._replace(text=seat_of(member)._replace(added=added).record_text()) if added else member


def _add(members: list[Member], text: bytes, instance: int) -> None:
    new = _with_text(Member(len(members) + 1, LEARNER, 1, 0, text), text, instance)
    same = next((each for each in members if name_of(each) == name_of(new)), None)
    if same is not None and same.standing != REMOVED:
        if seat_of(same).text() != seat_of(new).text():
            seat = seat_of(same)
            move = worded("`member move`", "`move`")
            raise Refused(f"{seat.name} is a member already, at {seat.client}; {move} gives it new addresses")
        return
    # One record for a name. Otherwise an id is used again as late as possible: its removed process may still run.
    if same is None and new.replica > REPLICAS_MAX:
        same = next((each for each in members if each.standing == REMOVED), None)
        if same is None:
            raise Refused(f"a cell has at most {REPLICAS_MAX} members, learners included: remove one first")
    _set(members, new if same is None else same._replace(out=LEARNER, text=new.text))


def _check_addresses(members: Sequence[Member]) -> None:
    uses: dict[tuple[str, str], str] = {}
    for member in members:
        seat = seat_of(member)
        if len(member.text) > MEMBER_TEXT_BYTES_MAX:
            raise Refused(f"the name and addresses of {seat.name} are longer than {MEMBER_TEXT_BYTES_MAX} bytes")
        if member.standing == REMOVED:
            continue
        for role in ("peer",) if seat.client == seat.peer == seat.admin else _ROLES:  # `embed` has one address
            address, use = getattr(seat, role), f"the {role} address of {seat.name}"
            host, _, port = address.lower().rpartition(":")
            host = "localhost" if host in ("127.0.0.1", "[::1]") else host.removesuffix(".")
            if address and (other := uses.setdefault((host, port), use)) != use:
                raise Refused(f"{address} would be {other} and {use}")


def check_majorities(
    present: Sequence[Member], wanted: Sequence[Member], unfit: Mapping[int, str], request: Request,
    witnesses: Collection[int] = (),
) -> None:
    """Raise Refused unless the cell serves during and after a change. `unfit` says by id why a replica is not fit."""
    old, new = voters_of(present), voters_of(wanted)
    names = {member.replica: name_of(member) for member in wanted}
    if new != old and are_majority(witnesses, new):
        listed = " and ".join(names[id] for id in sorted(new) if id in witnesses)
        raise Refused(f"witnesses must be fewer than a majority, and of {len(new)} voters that would be {listed}")

    def shortfall(voters: Collection[int], reasons: Mapping[int, str]) -> str:
        lacking, quorum = sorted(id for id in voters if id in reasons), len(voters) // 2 + 1
        causes = " and ".join(f"{names[id]} {reasons[id]}" for id in lacking)
        return f"{quorum} of {len(voters)} voters must answer, but {causes}" * (len(voters) - len(lacking) < quorum)

    reasons = {id: reason for id, reason in unfit.items() if id in old}
    if text := shortfall(old, reasons):
        raise NotYet(f"the master has no majority: {text}")  # another one may have
    if text := shortfall(new, reasons):
        raise Refused(f"that would lose the majority: {text}")
    if len(new) > 1 and not request.force:  # a wrong address cuts a replica off, and only a majority can correct it
        moved = [id for id in old & new if seat_of(present[id - 1]).peer != seat_of(wanted[id - 1]).peer]
        if text := shortfall(new, dict.fromkeys(moved, "would move") | reasons):
            force = worded("--force", "force=True")
            raise Refused(f"that would lose the majority: {text}; move fewer at once, or use {force}")
    if request.dry_run:
        return
    if unnamed := [names[id] for id in sorted(new) if id > len(present) or present[id - 1].standing == REMOVED]:
        raise Refused(f"{' and '.join(unnamed)} must be added, and catch up, before a promotion")
    if late := [f"{names[id]} {unfit[id]}" for id in sorted(new - old) if id in unfit]:
        raise NotYet("; ".join(late))


async def change(context: Context, request: Request) -> Outcome:
    """Carry out a request at the master, and return once a majority of the new voters has answered. Raises Refused.

    A master that is to leave hands over instead, and raises NotYet. If no other full voter stays, it first promotes the
    new ones: that takes two entries.
    """
    own = context.data_dir.meta.replica_id
    if request.promote or request.remove:
        await reread_founding(context)
    present, wanted, successor = await _prepare(context, request)
    if (is_done := _is_done(context, request, present, wanted)) or request.dry_run:
        return Outcome(wanted, not is_done)
    if not successor:
        if own not in voters_of(wanted):
            _set(wanted, present[own - 1])
        await _propose(context, wanted)
        try:
            present, wanted, successor = await _prepare(context, request)
        except Refused as reason:
            raise Undecided(f"the change is not confirmed: {reason}") from None
        if _is_done(context, request, present, wanted):
            return Outcome(present, True)
    if not successor:
        raise NotYet("the change had no effect: the new voters did not answer in time, or another change came between")
    try:
        await hand_over(context, successor)
    except HandOverFailed as reason:
        raise NotYet(f"the master must hand over before it leaves: {reason}") from None
    raise NotYet(f"the master has handed over to {name_of(present[successor - 1])}, which can remove it")


def _is_done(context: Context, request: Request, present: list[Member], wanted: list[Member]) -> bool:
    # Until the cell is managed, the master's configuration may have a new address that those of the others lack.
    return wanted == present and (context.roster.is_managed or not request.move)


def members_in_force(context: Context) -> list[Member]:
    """Return the records of the last members entry. Until the cell is managed, its texts are the configuration's."""
    members, roster = members_decode(context.replica.members()), context.roster
    if roster.is_managed:
        return members
    return [each._replace(text=seat.text()) if (seat := roster.seats.get(each.replica)) else each for each in members]


async def _prepare(context: Context, request: Request) -> tuple[list[Member], list[Member], int]:
    # Waits until enough replicas are fit. Returns the members, the wanted ones, and the successor if the master leaves.
    replica, own = context.replica, context.data_dir.meta.replica_id
    status, since_us = replica.status(), context.runtime.boot_us()
    deadline = context.now() + max(context.limits.fit_s, status["lease_us_left"] / 1e6)  # more than a heartbeat
    deadline += context.commits_s(FIT_COMMITS)
    while True:
        context.roster.poll()
        _check_master(context)
        present, is_last = members_in_force(context), context.now() >= deadline
        wanted, peers = next_members(present, request, replica.delivered()), replica.peer_states()
        committed = status["instance_committed"]
        unfit = {
            each.replica: reason for each in present if each.replica != own
            and (reason := why_unfit(peers[each.replica], each.standing == VOTER, since_us, committed))
        }  # fmt: skip
        try:
            _check_founders(context, present, wanted)  # a peer's list may be about to follow an edit of its file
            check_majorities(present, wanted, unfit, request, context.roster.witness_ids)
        except Refused:
            if is_last:
                raise
        else:
            staying = voters_of(present) & voters_of(wanted) - context.roster.witness_ids
            if own in staying or not staying:
                return present, wanted, 0
            if (fit := staying - unfit.keys()) or is_last:
                return present, wanted, min(fit, key=lambda id: (-peers[id].commit, id), default=0)
        await sleep(context.limits.fit_poll_s)


def why_unfit(peer: PeerState, is_voter: bool, since_us: int, committed: int) -> str:
    """Return why a replica is not fit for a request that came at that time and commit index, or ""."""
    reasons = (
        (not peer.connected, "is not connected"),
        (peer.answered_us < since_us, "does not answer"),
        (is_voter and peer.voted_us < since_us, "does not vote yet"),
        (peer.commit < committed, f"is {committed - peer.commit} instances behind"),
    )
    return next((reason for applies, reason in reasons if applies), "")


def _check_master(context: Context) -> None:
    if not context.replica.glance().serving:
        master = context.roster.seats.get(context.replica.status()["master"])
        where = f"it is {master.name} at {master.client}" if master else "there is none now"
        raise NotYet(f"only the master changes the members; {where}")


def _check_founders(context: Context, present: Sequence[Member], wanted: Sequence[Member]) -> None:
    # A cell that has such a founder already may still change, so that it can replace a lost machine.
    roster, own, peers = context.roster, context.data_dir.meta.replica_id, context.replica.peer_states()
    after = list(wanted)
    if not voters_of(present) & voters_of(wanted) - roster.witness_ids:  # the master stays for the first entry
        _set(after, present[own - 1])
    for seat in roster.seats.values():
        listed = roster.founders.get(seat.name, ()) if peers[seat.id].connected else ()
        if are_minority(listed, map(seat_of, after)) and not are_minority(listed, map(seat_of, present)):
            new = worded("--new", "`new`")
            listing_them = worded(
                "append a [[replica]] table for each new voter to its file",
                "restart it with a list that has the new voters")
            raise Refused(
                f"{seat.name} runs with {new}, and lists only {' and '.join(listed)}: that would be no majority, and "
                "with empty directories would found a second cell. First add the new voters as learners, then "
                f"{listing_them}, and then promote them. Or start it without {new}")


async def _propose(context: Context, members: list[Member]) -> None:
    # Returns when the log has ended the change, with or without effect.
    replica = context.replica
    if reason := replica.change_members(members_encode(0, 0, members, LEVEL_MEMBERS, managed=True)):
        raise NotYet("a new voter has just disconnected" if reason == CHANGE_ABSENT else "another change is under way")
    context.touch()
    deadline = context.now() + context.limits.change_s + context.commits_s(CHANGE_COMMITS)
    while replica.is_changing():
        if context.now() >= deadline:
            raise Undecided("the change is not confirmed: a majority has not acknowledged it yet")
        await sleep(context.limits.fit_poll_s)
