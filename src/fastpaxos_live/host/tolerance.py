"""How many more failures the cell survives right now, and why not more (PML 6.3).

Fault tolerance masks faults: a cell of five runs well with a replica that never joined. So the number comes from what
the replicas have done lately, and not from the configuration. No decision of the protocol uses it.

Texts have no commas or equals signs, at which clients split the values of INFO. They stay the same while their cause
does, so that a watcher can print what has changed.

Replicas exchange facts once a second, and within a tenth of a second when something changes. Facts count for 3 s
(health.py). A replica also uses what a peer says of a third one, which was at most 3 s old when the peer said it. So
nothing that has been broken for 6 s is counted.

Voters and majority are those of the master's log, even at a follower that lags. While a change is in flight, the number
is that of the old voters. After `recover`, a replica is no voter until it is admitted again: with three of five back,
the majority is two, and the cell tolerates one failure.

Take the voters that answer the master, keep up, and say that their disk is fit. The cell tolerates k failures if, after
any k of them are removed, one of the rest has links to a majority, itself included. That suffices: such a replica
passes the pre-vote, and needs only its own links for promises and acknowledgements. A replica with fewer links fails
its pre-vote, and disturbs nobody. A master that survives has a link to each voter that counts. The rule errs low: a
voter that the master does not reach might serve another master, but it has fallen behind meanwhile.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from difflib import get_close_matches
from itertools import combinations
from statistics import median_low
from typing import NamedTuple

from msgspec.structs import replace

from ..peers.seats import Seat
from ..peers.wording import worded
from .facts import Facts, Refused, Reign
from .link_speed import SLOW_LINK, fast_successors

PROBLEM, WARNING, NOTE = "problem", "warning", "note"
"""A problem takes away a voter or a link. A warning is something else that should be put right. A note is harmless."""

CRASH_WAIT, CLOCK_WAIT = "crash_wait", "clock_wait"  # the kinds of causes that /readyz repeats

LEASE_SYNCS = 6  # a lease should last this many syncs, since each election needs several
CLOCK_APART_MS = 1000  # from here on a new master distrusts a wall clock
DRIFT_PPM_MAX = 10_000  # a sound clock is off by a hundredth of this, and the shortest lease margin is five times it
DAY_MS = 86_400_000

Link = tuple[int, int]
"""Two replicas, the lower id first."""


class Peer(NamedTuple):
    """What the replica that judges has seen of another one."""

    facts: Facts | None = None  # if they are fresh
    is_linked: bool = False  # both connections are open, as also to a frozen process
    is_known: bool = False  # it has been a part of the cell at some time
    seen_ms: int = 0  # the wall clock when it last showed life; 0: not since this process began
    ahead_ms: int = 0  # as in `PeerClock`
    drift_ppm: int = 0


class Evidence(NamedTuple):
    """All that one replica knows."""

    seats: Mapping[int, Seat]
    own: Facts
    peers: Mapping[int, Peer]  # all other seats
    started_ms: int = 0  # the wall clock when this process began
    awaited: Collection[int] = ()  # its disk is empty, and it refuses its peers until it has heard from these
    time_ahead_ms: int | None = None  # at the master: how far the cell's time is ahead of its wall clock
    witnesses: Collection[int] = ()


class Cause(NamedTuple):
    """One thing that is wrong, or worth knowing."""

    kind: str  # docs/operate/health.md lists them
    severity: str
    replicas: tuple[str, ...]  # that it concerns
    text: str
    remedy: str


class Assessment(NamedTuple):
    """The verdict of one replica."""

    tolerated: int | None  # failures of any replicas; None: it follows a master whose facts it lacks
    configured: int  # the failures that it would tolerate if all were well
    hosts_tolerated: int | None  # failures of whole machines; None: unknown
    causes: tuple[Cause, ...]  # the gravest first
    outage: str = ""  # while it has no master: who is missing, and what to run


def assess(evidence: Evidence) -> Assessment:
    """Return the number of failures that the cell tolerates, and all causes for concern."""
    judge = _Judge(evidence)
    causes = [*judge.majority(), *judge.replicas(), *judge.links(), *judge.strangers(), *judge.surroundings()]
    causes.sort(key=lambda cause: (PROBLEM, WARNING, NOTE).index(cause.severity))
    tolerated, hosts_tolerated = judge.numbers()
    return Assessment(tolerated, (len(judge.meant) - 1) // 2, hosts_tolerated, tuple(causes), judge.outage(causes))


def coarse(evidence: Evidence) -> Evidence:
    """Return the evidence with its running clocks as exact as a verdict needs them. Then it seldom changes."""
    own, ahead_ms = evidence.own, evidence.time_ahead_ms
    sync_us = own.sync_us if _has_slow_disk(own) else 0
    return evidence._replace(
        own=replace(own, wall_ms=own.wall_ms - own.wall_ms % 1000, clock_ms=0, sync_us=sync_us,
                    held_rate=min(own.held_rate, 1), saved=None, lags=None),
        time_ahead_ms=ahead_ms and round(ahead_ms, -2))


def _has_slow_disk(facts: Facts) -> bool:
    return LEASE_SYNCS * facts.sync_us > facts.lease_us > 0


def survived(
    units: Collection[Collection[int]], cut: Collection[Link], quorum: int, witnesses: Collection[int] = ()
) -> int:
    """Return how many of these groups of sound voters may fail, whichever they are; 0 also if too few are left now.

    The others must have a full replica that reaches a majority: it can be elected, and commit. Its followers need not
    reach each other. `cut` are the pairs that can't.
    """
    everyone = {id for unit in units for id in unit}

    def can_elect(left: set[int]) -> bool:
        full = left.difference(witnesses)
        if len(left) < quorum or not cut:
            return len(left) >= quorum and bool(full)
        return any(sum((min(one, other), max(one, other)) not in cut for other in left) >= quorum for one in full)

    for count in range(1, len(units) + 1):
        if not all(can_elect(everyone.difference(*failed)) for failed in combinations(units, count)):
            return count - 1
    return 0


def plain(text: str) -> str:
    """Return another process's text as one printable line that INFO can carry."""
    printable = text if text.isprintable() else "".join(c if c.isprintable() else "?" for c in text)
    return printable.replace(",", ";").replace("=", " ")


def _time_text(wall_ms: int, now_ms: int) -> str:
    minutes, seconds = divmod(wall_ms % DAY_MS // 1000, 60)
    days = (now_ms - wall_ms) // DAY_MS
    return f"{minutes // 60:02}:{minutes % 60:02}:{seconds:02} UTC" + (f" (over {24 * days} h ago)" if days > 0 else "")


def _groups(keys: Mapping[int, object]) -> list[list[int]]:
    # Returns the ids that have equal keys.
    groups: dict[object, list[int]] = {}
    for id, key in keys.items():
        groups.setdefault(key, []).append(id)
    return list(groups.values())


class _Judge:
    """The steps of `assess`, and what they share."""

    def __init__(self, evidence: Evidence) -> None:
        self.evidence = evidence
        self.seats, self.own, self.peers = evidence.seats, evidence.own, evidence.peers
        own = self.own
        self.facts = {id: peer.facts for id, peer in self.peers.items() if peer.facts} | {own.id: own}
        self.meant = [id for id, seat in self.seats.items() if seat.is_voter]
        self.address = self.seats[own.id].client if own.id in self.seats else ""
        self.master = self.facts.get(own.master)
        self.reign: Reign | None = self.master.reign if self.master else None
        self.refused = [*dict.fromkeys(each for facts in (own, *self.facts.values()) for each in facts.refused)]

    def _cause(self, kind: str, severity: str, ids: Iterable[int], text: str, remedy: str) -> Cause:
        # The first {} of the text is for the names.
        names = tuple(self._name(id) for id in ids)
        return Cause(kind, severity, names, plain(text.replace("{}", " and ".join(names), 1)), plain(remedy))

    def _name(self, id: int) -> str:
        return self.seats[id].name if id in self.seats else f"replica {id}"

    def _member(self, action: str, name: str) -> str:
        return f"`fastpaxos-live member {action} {self.address or 'HOST:PORT'} {name}`"

    # --- the numbers
    def _is_fit(self, id: int) -> bool:
        if id in self.facts:
            return self.facts[id].is_fit
        return self.master is not None and id in self.master.fit

    def _is_cut(self, one: int, other: int) -> bool:
        # The word of one end is enough, since it has heard an echo; but no end may deny it.
        said = [far in self.facts[near].hears for near, far in ((one, other), (other, one)) if near in self.facts]
        return not (said and all(said))

    def numbers(self) -> tuple[int | None, int | None]:
        """Return the failures tolerated of replicas, and of hosts."""
        reign, master = self.reign, self.master
        if reign is None or master is None:
            return (None, None) if self.own.master else (0, 0)
        if master.is_disk_full:  # it refuses writes
            return 0, 0
        sound = [id for id in reign.voters if id in reign.active and id not in reign.lagging and self._is_fit(id)]
        cut = {link for link in combinations(sorted(sound), 2) if self._is_cut(*link)}
        quorum = len(reign.voters) // 2 + 1
        hosts = {id: self.facts[id].site.host if id in self.facts else "" for id in sound}
        witnesses = self.evidence.witnesses
        of_hosts = survived(_groups(hosts), cut, quorum, witnesses) if all(hosts.values()) else None
        return survived([[id] for id in sound], cut, quorum, witnesses), of_hosts

    # --- what takes away a voter or a link
    def _is_present(self, id: int) -> bool:
        return id in self.facts or self.reign is not None and id in self.reign.active

    def _has_master(self) -> bool:
        reign = self.reign
        if reign is None:
            return self.own.master != 0
        return len({*reign.active} & {*reign.voters}) > len(reign.voters) // 2

    def _has_lost_majority(self) -> bool:
        # Too few have their data to elect the master that a rebuild needs. One that is missing may have been recovered.
        if not all(map(self._is_present, self.meant)):
            return False
        kept = [id for id in self.meant if id not in self.facts or not self.facts[id].is_rebuilding]
        return len(kept) <= len(self.meant) // 2 and not self._has_master() and not self.evidence.awaited

    def majority(self) -> Iterator[Cause]:
        if self._has_master():
            return
        if awaited := self.evidence.awaited:
            yield self._cause(
                "no_majority", PROBLEM, (),
                f"{self._name(self.own.id)} has no data and waits for {' and '.join(map(self._name, awaited))}",
                "start all replicas: a new cell begins only when each of them runs with " + worded("--new", "`new`"))
            return
        able = [id for id in self.meant if self._is_present(id) and not self._ailment(id)]
        if len(able) <= len(self.meant) // 2:
            # With a full disk a replica still votes, but can't fetch what it lacks.
            task = "write" if any(facts.is_disk_full for facts in self.facts.values()) else "vote"
            yield self._cause(
                "no_majority", PROBLEM, (),
                f"{self._name(self.own.id)} finds {len(able)} of {len(self.meant)} replicas able to {task} and needs "
                f"{len(self.meant) // 2 + 1}",
                "too few have kept their data: see `fastpaxos-live recover --help` or restore a backup"
                if self._has_lost_majority() else
                "bring back the others; if their data is lost for good see `fastpaxos-live recover --help`")
        elif waiting := [id for id in able if id in self.facts and self.facts[id].awaits_clock]:
            yield self._cause(
                CLOCK_WAIT, PROBLEM, waiting, "after a boot the election waits for a synchronised clock at {}",
                "wait: that ends a minute after the boot. If it always takes so long run a time service such as chrony")
        else:
            yield from self._crash_wait(able)

    def _crash_wait(self, able: Collection[int]) -> Iterator[Cause]:
        # A majority is there, so what holds up the election is the rule of spec/machines/crash.py.
        crashed = [self.facts[id] for id in able if id in self.facts and self.facts[id].partners]
        rebuilding = [id for id, facts in self.facts.items() if facts.is_rebuilding]
        named = [id for id in self.meant if any(id in facts.partners for facts in crashed)]
        if awaited := [id for id in named if id not in (*able, *rebuilding)]:
            yield self._cause(
                CRASH_WAIT, PROBLEM, awaited,
                f"after a crash the election waits for {{}} for up to {max(each.partners_s for each in crashed)} s",
                "bring it back if you can: it may have the last writes alone. After that time the others go on")

    def outage(self, causes: list[Cause]) -> str:
        problems = [cause.text for cause in causes if cause.severity == PROBLEM]
        if self._has_master() or not problems:
            return ""
        return "; ".join((*problems, f"run `fastpaxos-live doctor {self.address or 'HOST:PORT'}`"))

    def replicas(self) -> Iterator[Cause]:
        awaited = () if self._has_master() else self.evidence.awaited
        for id, seat in self.seats.items():
            if awaited and id not in (*awaited, self.own.id):
                continue  # it has called, and waits as well
            if seat.is_voter:
                found = self._absence(id) if not self._is_present(id) else self._ailment(id) or self._masters_word(id)
                yield from [found] if found else ()
            else:
                yield self._learner(id)

    def _learner(self, id: int) -> Cause:
        name = self._name(id)
        if trouble := self._absence(id) if not self._is_present(id) else self._ailment(id, votes=False):
            remedy = f"{trouble.remedy.partition('; if')[0]}; or run {self._member('remove', name)}"
            return trouble._replace(severity=WARNING, text=f"the learner {name}: {trouble.text}", remedy=remedy)
        state = "catches up" if id in self.facts and self.facts[id].is_behind else "keeps up"
        return self._cause(
            "learner", NOTE, [id], f"{{}} is a learner: it {state} and does not count",
            f"{self._member('promote', name)} makes it a voter")

    def _absence(self, id: int) -> Cause:
        seat, peer, now_ms = self.seats[id], self.peers[id], self.own.wall_ms
        if peer.seen_ms:
            verb = "silent" if peer.is_linked else "missing"
            kind, text = verb, f"{{}} has been {verb} since {_time_text(peer.seen_ms, now_ms)}"
        elif peer.is_known:
            began = _time_text(self.evidence.started_ms, now_ms)
            kind, text = "missing", f"{{}} has been missing since {self._name(self.own.id)} started at {began}"
        else:
            kind, text = "never_heard", "{} was never heard of"
        if alias := self._alias(seat):
            return self._cause(
                "misspelled", PROBLEM, [id], f"{text} (is {alias.name!r} the same replica?)",
                f"spell {seat.name!r} or {alias.name!r} alike in all configuration files and in --name; then restart "
                "the replicas whose file changed. One that is renamed needs an empty data directory")
        for each in self.refused:
            if each.name == seat.name or seat.peer and each.address == seat.peer:
                return self._cause(
                    "refused", PROBLEM, [id], f"{text} (the handshake fails: {each.reason})",
                    f"compare the configuration and the secret of {seat.name} with the others'; its log says more")
        action = "see whether its process or machine hangs" if kind == "silent" else f"start {seat.name}"
        otherwise = "; if it is gone for good see `fastpaxos-live member replace --help`" * self._has_master()
        remedy = f"{action} or check the network to {seat.peer or 'it'}{otherwise}"
        return self._cause(kind, PROBLEM, [id], text, remedy)

    def _unknown(self) -> list[Refused]:
        names = {seat.name for seat in self.seats.values()}
        return [each for each in self.refused if each.name and each.name not in names]

    def _alias(self, seat: Seat) -> Refused | None:
        # A stranger that knows the secret, and has this replica's address, its place in the list, or nearly its name.
        for each in self._unknown():
            is_alike = get_close_matches(each.name.lower(), [seat.name.lower()], cutoff=0.8)
            has_address = seat.peer and each.address == seat.peer
            if has_address or each.id == seat.id or is_alike and each.id not in self._absent():
                return each
        return None

    def _absent(self) -> list[int]:
        return [id for id in self.seats if not self._is_present(id)]

    def _ailment(self, id: int, *, votes: bool = True) -> Cause | None:
        # What a replica says against itself.
        if (facts := self.facts.get(id)) is None:
            return None
        ailments = (
            (facts.is_stopping, "stopping", "{} is stopping", "start it again"),
            (facts.lost_files, "disk_lost", f"{{}} has lost files and can't make them again: {facts.lost_files}",
             "free space if it lacks that. Else if the others are sound restart it with an empty directory; otherwise "
             "do not stop it: its memory may be the only copy. Then run `fastpaxos-live backup` and restore that"),
            (facts.is_disk_stalled, "disk_stalled", "the disk of {} is stalled", "check that device; replace it"),
            (facts.is_disk_full, "disk_full", "the disk of {} is full", "free space there or enlarge the volume"),
            (facts.is_disk_overdue, "disk_overdue", "the disk of {} needs more than a lease for a sync",
             "relieve or replace that disk; or raise [lease] replica_ms"),
            (facts.is_starved, "starved", "{} hardly gets a processor",
             "raise its processor quota; or relieve its machine; and see whether that swaps"),
            (facts.is_rebuilding and votes, "rebuilding", "{} is rebuilding",
             "waiting won't help: it needs a master; see `fastpaxos-live recover --help`"
             if facts.is_rebuilding and self._has_lost_majority() else
             "wait: it votes again once it has caught up with a master"),
        )  # fmt: skip
        return next((self._cause(kind, PROBLEM, [id], *texts) for applies, kind, *texts in ailments if applies), None)

    def _masters_word(self, id: int) -> Cause | None:
        reign, master = self.reign, self._name(self.own.master)
        if reign is None:
            return None
        if id not in reign.active or id not in reign.voters:
            return self._cause(
                "unheard", PROBLEM, [id], f"{master} gets no heartbeat replies from {{}}",
                "if that lasts check its process and the network between the two")
        partners = self.facts[id].partners if id in self.facts else ()
        if awaited := [self._name(other) for other in self.meant if other in partners and not self._is_present(other)]:
            return self._cause(
                "lagging", PROBLEM, [id],
                f"after a crash {{}} waits for {' and '.join(awaited)} for up to {self.facts[id].partners_s} s",
                "stop no other replica until then: a majority with this one needs one more")
        if id in reign.lagging or partners:
            return self._cause(
                "lagging", PROBLEM, [id], "{} lags", "wait while it catches up; if it does not check its disk and link")
        if not self._is_fit(id) and not (id in self.facts and self.facts[id].damage):  # `_wear` names that
            return self._cause(
                "unreported", PROBLEM, [id], f"{{}} answers {master} but has not reported good health lately",
                "if that lasts check whether its link is overloaded")
        return None

    def links(self) -> Iterator[Cause]:
        present = [id for id in sorted(self.meant) if self._is_present(id)]
        for link in combinations(present, 2):
            if self._is_cut(*link) and self.facts.keys() & link:
                addresses = " and ".join(self.seats[id].peer or self._name(id) for id in link)
                yield self._cause(
                    "no_link", PROBLEM, sorted(link, key=self._name), "{} are not connected",
                    f"open the network between {addresses}: they need each other once the master fails")
            elif any(far in self.facts[near].lossy for near, far in (link, link[::-1]) if near in self.facts):
                yield self._cause(
                    "lossy_link", PROBLEM, sorted(link, key=self._name), "packets between {} are lost",
                    "check the network between them and its MTU")
        for id, facts in sorted(self.facts.items()):
            has_given_way = any(rest.reason == SLOW_LINK for rest in facts.rests)
            if has_given_way or fast_successors(facts, self.facts):
                yield self._cause(
                    "slow_link", WARNING, [id], "the link of {} is much slower than the others'",
                    "check its speed and its load: as the master it makes reads wait behind large writes")

    # --- what else should be put right
    def strangers(self) -> Iterator[Cause]:
        explained = {alias.name for id in self._absent() if (alias := self._alias(self.seats[id]))}
        present = {seat.name for id, seat in self.seats.items() if self._is_present(id)}
        for name, each in {each.name: each for each in self.refused}.items():
            if name in present or name not in explained and each in self._unknown():
                yield self._cause(
                    "stranger", WARNING, (), f"a process named {name!r} at {each.address} is refused: {each.reason}",
                    "stop it or correct its configuration")

    def surroundings(self) -> Iterator[Cause]:
        voters = {id: self.facts[id] for id in self.meant if id in self.facts}
        if len(self.meant) % 2 == 0:
            size = len(self.meant)
            yield self._cause(
                "even_size", WARNING, (), f"{size} voters tolerate no more failures than {size - 1}",
                "add or remove one: see `fastpaxos-live member --help`")
        yield from self._placement(voters)
        versions = _groups({id: facts.site.version for id, facts in self.facts.items()})
        for ids in sorted(versions, key=len)[:-1]:
            yield self._cause(
                "version", WARNING, ids, f"the version of {{}} is {self.facts[ids[0]].site.version} unlike the others'",
                f"see `fastpaxos-live upgrade status {self.address or 'HOST:PORT'}`")
        for id, facts in sorted(self.facts.items()):
            if _has_slow_disk(facts) and len(self.meant) > 1:  # or none could take over
                yield self._cause(
                    "slow_disk", WARNING, [id], f"the lease of {{}} is shorter than {LEASE_SYNCS} syncs of its disk",
                    f"its last syncs took {facts.sync_us / 1000:.0f} ms each: raise [lease] replica_ms to at least "
                    f"{LEASE_SYNCS * facts.sync_us // 1000 + 1} or hand-overs may fail")
            if facts.has_diverged:
                yield self._cause(
                    "diverged", WARNING, [id], "the state of {} differs from a peer's",
                    "bring back all replicas so that a majority can decide; see the log of each")
            yield from self._wear(id, facts)
        yield from self._clocks()

    def _wear(self, id: int, facts: Facts) -> Iterator[Cause]:
        if facts.damage and not facts.lost_files:
            yield self._cause(
                "disk_damaged", PROBLEM, [id], f"the disk of {{}} has a damaged file: {facts.damage}",
                "it heals that with a snapshot; do not restart it before. If this lasts see its log")
        elif facts.healed and not facts.lost_files:
            yield self._cause(
                "disk_healed", NOTE, [id], "{} has healed a damaged file", "check that device: more may follow")
        if facts.is_moved:
            yield self._cause(
                "disk_moved", PROBLEM, [id], "the data directory of {} is no longer at its path, and takes no writes",
                "put it back, or change `data` in the configuration and restart that replica")
        if facts.store_bytes_max:
            yield self._cause(
                "memory_short", WARNING, [id], "{} has less memory left than its limit for data assumes",
                "give it more memory; a restart also ends the fragmentation")

    def _placement(self, voters: Mapping[int, Facts]) -> Iterator[Cause]:
        sites = {id: facts.site for id, facts in sorted(voters.items())}
        is_local = all(site.is_local for site in sites.values())  # for development: nobody expects more of it
        if is_local and self.own.site.is_local and len(self.meant) > 1:
            yield self._cause(
                "local", NOTE, (), "this is a local cell: it survives failures of processes but not of this machine",
                "for production put each replica on its own machine: see `fastpaxos-live init --help`")
        for ids in _groups({id: site.host for id, site in sites.items() if site.host and not is_local}):
            if len(ids) > 1:
                disks = {sites[id].disk for id in ids}
                what = "a host and a disk" if len(disks) == 1 and all(disks) else "a host"
                yield self._cause(
                    "shared_host", WARNING, ids, f"{{}} share {what} and would fail together",
                    "move all but one elsewhere: see `fastpaxos-live member replace --help`")
        for system in dict.fromkeys(site.volatile for site in sites.values() if site.volatile):
            yield self._cause(
                "volatile", NOTE if is_local else WARNING, [id for id in sites if sites[id].volatile == system],
                f"the data of {{}} is on {system} and would not outlast a reboot", "put the data directory on a disk")

    def _clocks(self) -> Iterator[Cause]:
        # The clock in the middle is taken to be right, so a replica also finds fault with its own.
        peers = {id: self.peers.get(id, Peer()) for id in sorted(self.facts)}
        middle_ms = median_low(peer.ahead_ms for peer in peers.values())
        middle_ppm = median_low(peer.drift_ppm for peer in peers.values())
        ahead_ms = self.evidence.time_ahead_ms
        if ahead_ms is not None and all(abs(ahead_ms - peer.ahead_ms) > 2 * CLOCK_APART_MS for peer in peers.values()):
            yield self._cause(
                "cell_time", WARNING, (), "the time of the cell is not that of any clock",
                f"it is off by {abs(ahead_ms - middle_ms) / 1000:.1f} s and follows a majority within seconds; "
                "unless the disk is full or an upgrade is unfinished")
        for id, peer in peers.items():
            if abs(ms := peer.ahead_ms - middle_ms) > CLOCK_APART_MS:
                side = "ahead of" if ms > 0 else "behind"
                yield self._cause(
                    "clock_offset", WARNING, [id], f"the clock of {{}} is {side} the rest",
                    f"it is off by {abs(ms) / 1000:.1f} s and keys expire by the master's clock: run NTP everywhere")
            if abs(ppm := peer.drift_ppm - middle_ppm) > DRIFT_PPM_MAX:
                yield self._cause(
                    "clock_drift", WARNING, [id], f"the clock of {{}} runs {'fast' if ppm > 0 else 'slow'}",
                    f"its rate is off by {abs(ppm) / 10_000:.1f} % and leases rest on it: check its clock source and "
                    "how fast NTP may slew; or set [cell] reads to \"quorum\"")
