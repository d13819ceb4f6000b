"""A replica's watch over its cell: it exchanges facts with its peers, has them assessed, and tells of the result.

Each frame has a stamp of its sender's clock, and echoes the last stamp from its receiver. Facts count for `facts_age_s`
from the time of that echo, by the receiver's own clock. So facts that were held up on their way are never taken for
fresh, and fresh ones prove that the link works in both directions. Nothing here touches the disk.
"""

from collections.abc import Callable
from dataclasses import dataclass
from functools import lru_cache

from msgspec.structs import replace

from ..codec.frames import members_decode
from ..disk.transfer import Part
from ..interfaces import Status
from ..peers.notes import Notes
from ..spec.errors import ERR_NO_MASTER
from ..spec.formats import FACTS, VOTER
from ..spec.limits import OUTAGE_BYTES_MAX
from .context import Context
from .crash import CrashRecord
from .dismissal import Dismissal
from .facts import (
    REFUSED_MAX,
    TEXT_MAX,
    Facts,
    Refused,
    Reign,
    Saved,
    Site,
    Wanted,
    decode_facts,
    encode_facts,
    follower_lags,
)
from .link_speed import LinkSpeed
from .peer_clock import PeerClock
from .sickness import Sickness
from .starvation import Starvation
from .timekeeper import Timekeeper
from .tolerance import PROBLEM, Assessment, Evidence, Peer, assess, coarse

DRIFT_PERIODS = 5  # over which the rate of a peer's clock is measured
STEADY_PERIODS = 2  # for which a number must hold before it is logged: an election or a restart is shorter
NO_MASTER = ERR_NO_MASTER[:-2] + b": "
LONG_AGO = -1 << 62


def outage_error(outage: str) -> bytes:
    """Return the reply for `ReplicaDriver.explain_outage`. A long one loses its middle, and keeps what to run."""
    if not outage:
        return b""
    error = NO_MASTER + outage.encode("ascii", "backslashreplace") + b"\r\n"
    if len(error) < OUTAGE_BYTES_MAX:
        return error
    end = b"..." + error[error.rindex(b"; ") :][-OUTAGE_BYTES_MAX // 2 :]
    return error[: OUTAGE_BYTES_MAX - 1 - len(end)] + end


@lru_cache(maxsize=1)
def _voters_in(members: bytes) -> tuple[int, ...]:
    return tuple(each.replica for each in members_decode(members) if each.standing == VOTER)


@dataclass(slots=True)
class Contact:
    """The exchange with one peer. Times are those of this replica's `boot_us`."""

    name: str
    clock: PeerClock
    facts: Facts | None = None  # the last ones
    made_after: int = LONG_AGO  # they are no older than this
    stamp: int = 0  # that came with them
    stamp_at: int = 0  # when the stamp came
    replied_at: int = LONG_AGO  # when it last got an echo out of turn
    seen_ms: int = 0  # as in `tolerance.Peer`


class Health:
    """The watch of one process over a cell of the store."""

    def __init__(self, context: Context, notes: Notes, crash: CrashRecord) -> None:
        self.site = Site()  # the driver sets it
        self.is_stopping = False  # the driver sets it
        self.tells_lags = False  # the driver sets it, if its peers have pages that show them
        self.awaited: Callable[[], list[int]] = list  # as `peers.handshake.Greeter.awaited`
        self.processor_s: Callable[[], float] = context.now  # of the process; the driver sets it
        # The driver or the healer sets these fields of `Facts`.
        self.lossy: tuple[int, ...] = ()
        self.blocked: tuple[int, ...] = ()
        self.damage, self.healed, self.lost_files, self.is_moved = "", 0, "", False
        self.store_bytes_max = 0
        self.has_sentinels = False
        self.login = 0
        self.wanted: Wanted | None = None
        self.saved: Callable[[], Saved | None] = lambda: None
        self.on_wanted: Callable[[], None] = lambda: None  # a witness asks for a snapshot
        self.on_master_login: Callable[[int], None] = lambda login: None  # gets that field of the master, or 0
        self._starvation, self.timekeeper = Starvation(context.limits), Timekeeper(context)
        self._sickness, self._link_speed = Sickness(context), LinkSpeed(context)
        self._context = context
        self._replica = context.replica
        self._notes = notes
        self._crash = crash
        self._id = context.data_dir.meta.replica_id
        limits, runtime = context.limits, context.runtime
        self._period_us, self._age_us = int(limits.facts_s * 1e6), int(limits.facts_age_s * 1e6)
        self._process = runtime.random_id() >> 2  # added to each stamp, so that no echo fits another process
        self._started_ms = runtime.wall_ms()
        self._lease_us = 0
        self._contacts: dict[int, Contact] = {}
        self._position = self._wrote_at = 0  # the end of the log, and when it last moved
        self._told: tuple[Facts, list[int]] | None = None  # the steady facts last sent, and the links then
        self._told_at = LONG_AGO
        self._verdict: tuple[Evidence, Assessment] | None = None  # the last one, and on what it rests
        self._outage = ""
        self._blames_loss = False
        self._logged: int | None = None  # the number that the log has last stated, in this mastership
        self._number, self._number_at = 0, 0  # the present one, and since when

    def start(self, lease_us: int) -> None:
        """Begin to watch, for a replica that grants this lease."""
        self._lease_us = lease_us
        self._context.spawn(self._watch)

    def assessment(self) -> Assessment:
        """Return the verdict as of now."""
        status, now = self._replica.status(), self._context.runtime.boot_us()
        return self._assess(status, self._facts(status, now), now)

    def peer_facts(self) -> dict[int, Facts]:
        """Return the fresh facts of the peers."""
        return self._fresh(self._replica.status(), self._context.runtime.boot_us()) if self._contacts else {}

    def witnesses(self) -> frozenset[int]:
        """Return the members that are known to be witnesses."""
        return self._context.roster.witness_ids

    def is_sick(self, id: int) -> bool:
        """Return whether a peer would make a bad master."""
        facts = self.peer_facts().get(id)
        if facts is None:
            return False
        has_given_way = any(not rest.is_over for rest in facts.rests)  # it may be well only as a follower
        return has_given_way or not facts.is_fit or id in self.lossy or self._id in facts.lossy

    def is_blocked(self, id: int) -> bool:
        """Return whether the link to a peer is blocked in either direction. Then its facts are seldom fresh."""
        facts = contact.facts if (contact := self._contact(id)) else None
        return id in self.blocked or facts is not None and self._id in facts.blocked

    def on_channel(self, id: int) -> None:
        """Note a new connection for facts. On a blocked link they must go first, before a large frame stops it."""
        if id in self.blocked:
            now = self._context.runtime.boot_us()
            self._send(self._facts(self._replica.status(), now), [id], now)

    async def give_way(self) -> None:
        """Hand over at once, if this replica is the master and has a fit successor: its log is lost."""
        status, now = self._replica.status(), self._context.runtime.boot_us()
        await self._sickness.leave(self._facts(status, now), self._fresh(status, now))

    def explain_refusals(self) -> None:
        """Tell the replica whether lost files are the reason when its log, or that of its peers, takes no entry."""
        is_lost = bool(self.lost_files)
        if not is_lost and any(each.facts and each.facts.lost_files for each in self._contacts.values()):
            is_lost = not self._replica.status()["disk_full"] and any(f.lost_files for f in self.peer_facts().values())
        if is_lost != self._blames_loss:
            self._blames_loss = is_lost
            self._replica.note_disk_lost(is_lost)

    def lacks_space(self) -> bool:
        """Return whether full disks stop the cell's writes, or soon will: this replica's, or too many of the others."""
        status, seats = self._replica.status(), self._context.roster.seats
        voters = {id for id, seat in seats.items() if seat.is_voter}
        fresh = self._fresh(status, self._context.runtime.boot_us())
        full = voters & {id for id, facts in fresh.items() if facts.is_disk_full}
        with_space = voters & {self._id, *status["linked"]} - full
        return bool(status["disk_full"] or full and len(with_space) <= len(voters) // 2)

    async def _watch(self) -> None:
        context, dismissal = self._context, Dismissal(self._context)
        is_calm = False
        while not await context.stopping.wait(self._starvation.wait_s(context.now(), is_calm)):
            self._starvation.note(context.now(), self.processor_s())
            status, now = self._replica.status(), context.runtime.boot_us()
            self._observe(status, now)
            self.timekeeper.look(status, now)
            self._link_speed.measure(status, self._lease_us)
            facts, fresh = self._facts(status, now), self._fresh(status, now)
            if probed := self._link_speed.probe(facts, fresh):
                self._send(replace(facts, wants_echo=True), probed, context.runtime.boot_us())
            self._sickness.look(facts, fresh)
            self.explain_refusals()
            self.on_master_login(fresh[facts.master].login if facts.master in fresh else 0)
            dismissal.look(status, facts, fresh)
            # No peer waits for the facts of a sole member, and it has no successor.
            is_calm = len(context.roster.seats) == 1 and status["serving"] and self.timekeeper.is_settled()
            if (news := (facts.steady(), status["linked"])) == self._told and now < self._told_at + self._period_us:
                continue
            self._told, self._told_at = news, now
            self._send(facts, [id for id in status["linked"] if id in context.peers], now)
            self._publish(status, facts, now)

    # --- the facts of this replica
    def _observe(self, status: Status, now: int) -> None:
        if status["log_position"] != self._position:
            self._position, self._wrote_at = status["log_position"], now

    def _contact(self, id: int) -> Contact | None:
        seat, contact = self._context.roster.seats.get(id), self._contacts.get(id)
        if seat is None or id == self._id:
            return None
        if contact is None or contact.name != seat.name:  # an id may be used again
            contact = self._contacts[id] = Contact(seat.name, PeerClock(DRIFT_PERIODS * self._period_us))
        return contact

    def _is_fresh(self, contact: Contact, now: int) -> bool:
        return now < contact.made_after + self._age_us

    def _fresh(self, status: Status, now: int) -> dict[int, Facts]:
        contacts = ((id, self._contact(id)) for id in status["linked"])
        return {id: each.facts for id, each in contacts if each and each.facts and self._is_fresh(each, now)}

    def _facts(self, status: Status, now: int) -> Facts:
        fresh, reign = self._fresh(status, now), None
        partners, partners_s = self._crash.wait()
        if status["serving"]:
            reign = Reign(_voters_in(self._replica.members()), tuple(status["heard"]), tuple(status["lagging"]))
        return Facts(
            id=self._id, site=self.site, master=status["master"], reign=reign, hears=tuple(fresh),
            fit=tuple(id for id, facts in fresh.items() if facts.is_fit), refused=self._refused(),
            is_rebuilding=not status["incarnation"], is_behind=not status["caught_up"], is_stopping=self.is_stopping,
            is_disk_full=status["disk_full"], is_disk_stalled=status["disk_stalled_ms"] > 0,
            # The average moves only with writes: a slow spell must not count against an idle cell for ever.
            is_disk_overdue=status["disk_sync_us"] > self._lease_us and now < self._wrote_at + self._age_us,
            has_diverged=self._replica.checks()["doubted"] > 0, lease_us=self._lease_us, process=self._process,
            sync_us=status["disk_sync_us"], wall_ms=self._context.runtime.wall_ms(),
            clock_ms=self.timekeeper.clock_ms(now), clock_number=self.timekeeper.number,
            is_starved=self._starvation.is_starved, lossy=self.lossy, damage=self.damage, healed=self.healed,
            store_bytes_max=self.store_bytes_max, has_sentinels=self.has_sentinels, rests=self._sickness.rests(),
            login=self.login, blocked=self.blocked, lost_files=self.lost_files, is_moved=self.is_moved,
            partners=partners, partners_s=partners_s, held_rate=self._link_speed.held_rate,
            faster=self._link_speed.faster(), saved=self.saved() if self.witnesses() else None, wanted=self.wanted,
            founds_with=self._context.roster.founders.get(self._context.roster.name, ()),
            awaits_clock=self.timekeeper.awaits_clock,
            lags=follower_lags(status) if reign and self.tells_lags else None)

    def _refused(self) -> tuple[Refused, ...]:
        # Any host may knock at the port. Only one with the secret, or at a member's address, says anything of the cell.
        context = self._context
        if not (refusals := context.roster.refusals.recent()):
            return ()
        since, places = context.now() - context.limits.facts_age_s, {s.peer for s in context.roster.seats.values()}
        return tuple(
            Refused(each.name[:TEXT_MAX], each.id, each.address[:TEXT_MAX], each.reason[:TEXT_MAX])
            for each in sorted(refusals, key=lambda each: (not each.name, each.name, each.address))
            if each.last_at > since and (each.name or each.address in places)
        )[:REFUSED_MAX]  # fmt: skip

    # --- the exchange
    def _send(self, facts: Facts, peers: list[int], now: int) -> None:
        payload = encode_facts(facts)
        for id in peers:
            if contact := self._contact(id):  # a full channel loses the frame, and the next one follows
                held_us = now - contact.stamp_at if contact.stamp else 0
                self._replica.send_part(id, FACTS, self._process + now, contact.stamp, held_us, payload)
        if peers:
            self._context.touch()

    def on_frame(self, peer: int, part: Part) -> None:
        """Take a FACTS frame."""
        stamp, echo, held_us, payload = part
        contact, facts, runtime = self._contact(peer), decode_facts(payload), self._context.runtime
        if contact is None or facts is None or facts.id != peer:
            return
        now, made_after = runtime.boot_us(), echo - self._process
        was_fresh = self._is_fresh(contact, now)
        contact.facts, contact.stamp, contact.stamp_at = facts, stamp, now
        contact.made_after = made_after if echo and made_after <= now else LONG_AGO
        if is_fresh := self._is_fresh(contact, now):
            contact.seen_ms, round_trip_us = runtime.wall_ms(), now - made_after - held_us
            contact.clock.note(facts.process, (stamp, facts.wall_ms), (now, contact.seen_ms), round_trip_us)
            self.timekeeper.on_facts(facts, now, round_trip_us)
            self._link_speed.note_echo(peer, made_after, now - held_us)
        self._context.roster.founders[contact.name] = facts.founds_with
        self.has_sentinels |= facts.has_sentinels
        if facts.wanted is not None:
            self.on_wanted()
        # A new link needs an echo each way before it counts. The limit ends an exchange that is too slow for that.
        if facts.wants_echo or (not was_fresh if is_fresh else now >= contact.replied_at + self._period_us):
            contact.replied_at = now
            self._send(self._facts(self._replica.status(), now), [peer], now)

    # --- the result
    def _assess(self, status: Status, facts: Facts, now: int) -> Assessment:
        seats, fresh, met = self._context.roster.seats, self._fresh(status, now), self._notes.known()
        peers = {
            id: Peer(
                fresh.get(id), id in status["linked"], id in met or seats[id].disk_id != 0, contact.seen_ms,
                contact.clock.ahead_ms, contact.clock.drift_ppm)
            for id in seats if (contact := self._contact(id))
        }  # fmt: skip
        ahead_ms = facts.clock_ms + status["clock_offset_ms"] - facts.wall_ms if status["serving"] else None
        evidence = coarse(Evidence(
            dict(seats), facts, peers, self._started_ms, tuple(self.awaited()),
            ahead_ms if facts.clock_ms else None, self.witnesses()))
        if self._verdict is None or self._verdict[0] != evidence:
            self._verdict = evidence, assess(evidence)
        return self._verdict[1]

    def _publish(self, status: Status, facts: Facts, now: int) -> None:
        # Tells clients why there is no master, and at the master the log when the number changes.
        verdict = self._assess(status, facts, now) if status["serving"] or not status["master"] else None
        if (outage := verdict.outage if verdict else "") != self._outage:
            self._outage = outage
            self._replica.explain_outage(outage_error(outage))
        if verdict is None or not status["serving"]:
            self._logged = None
        elif self._logged is None or verdict.tolerated != self._number:
            self._logged = verdict.configured if self._logged is None else self._logged
            self._number, self._number_at = verdict.tolerated or 0, now
        elif self._number != self._logged and now >= self._number_at + STEADY_PERIODS * self._period_us:
            self._log(verdict, self._logged)
            self._logged = self._number

    def _log(self, verdict: Assessment, before: int) -> None:
        log, fields = self._context.log, {"before": before, "now": self._number, "configured": verdict.configured}
        causes = "; ".join(cause.text for cause in verdict.causes if cause.severity == PROBLEM)
        tell = log.warning if self._number < verdict.configured else log.info
        event = "the cell tolerates fewer failures" if self._number < before else "the cell tolerates more failures"
        tell(event, **fields, causes=causes)
