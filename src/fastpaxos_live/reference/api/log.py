"""The part of the driver's interface that belongs to the log; `interfaces.LogInterface` documents it."""

from collections.abc import Iterable

from ... import interfaces
from ...codec.frames import members_are_sound, members_decode, members_encode
from ...spec.drops import DROPS
from ...spec.formats import OF_DRIVER
from ...spec.levels import LEVEL_MEMBERS
from ...spec.limits import SNAPSHOT_PART_BYTES
from ..log.machines import MESSAGES, ROWS, SNAPSHOT
from ..log.paxos import PaxosLog


class LogInterface:
    """The reference implementation of `interfaces.LogInterface`."""

    log: PaxosLog

    def feed_log(self, data: bytes | memoryview) -> int:
        return self.log.replay(data)

    def begin_log(self, position: int, instance: int, history: int, members: bytes) -> None:
        if not members_are_sound(members):
            raise ValueError("members must be a log entry of the kind MEMBERS")
        self.log.begin(position, instance, history, members)

    def fits_snapshot(self, instance: int, history: int) -> bool:
        self.log.know_chosen(instance)
        return self.log.leads_to(instance, history)

    def delivered(self) -> int:
        return self.log.applied()

    def keeps(self, instance: int) -> bool:
        if instance > self.log.applied():
            raise ValueError("the instance must be applied")
        return self.log.keeps(instance)

    def needs_from(self, instance: int) -> int:
        return self.log.needs_from(instance)

    def commit_us(self) -> int:
        return self.log.commit_time()

    def relax_syncs(self, is_relaxed: bool) -> None:
        self.log.relax_syncs(is_relaxed)

    def note_crash(self, partners: Iterable[int], wait_us: int) -> None:
        self.log.note_crash(sum(1 << id for id in {*partners}), wait_us)

    def has_crashed(self) -> bool:
        return self.log.has_crashed()

    def is_caught_up(self) -> bool:
        return self.log.is_caught_up()

    def cut_log(self) -> None:
        self.log.cut()

    def skip_log(self, position: int) -> None:
        self.log.skip(position)

    def note_unlinked(self, is_unlinked: bool) -> None:
        self.log.note_unlinked(is_unlinked)

    def abstain(self, abstains: bool) -> None:
        self.log.abstain(abstains)

    def forget_log(self, instance: int, position: int, history: int = 0) -> None:
        if not self.log.compacted() <= instance <= self.log.applied():
            raise ValueError("the instance must be applied, and not compacted yet")
        self.log.compact(instance, position, history)

    def is_witness(self) -> bool:
        return self.log.is_witness()

    def leads_to(self, instance: int, history: int) -> bool | None:
        return self.log.leads_to(instance, history) if self.log.seek_hash(instance) else None

    def lacks(self) -> list[int]:
        return self.log.snapshot_sources()

    def reads_ahead(self) -> int:
        return self.log.reads_ahead()

    def drain_parts(self) -> list[interfaces.SnapshotFrame]:
        return self.log.drain_parts()

    def send_part(self, peer: int, type: int, instance: int, offset: int, size: int, part: bytes) -> bool:
        self.log.check(peer, 1)
        if type not in OF_DRIVER or len(part) > SNAPSHOT_PART_BYTES:
            raise ValueError("not a snapshot frame: wrong type, or too long")
        return self.log.offer(
            peer, 1, self.log.frame(type, instance=instance, extra=offset, sent=size, payload=part))

    def members(self) -> bytes:
        return self.log.members_entry()

    def members_instance(self) -> int:
        return self.log.members_instance()

    def change_members(self, members: bytes) -> int:
        records = members_decode(members)
        if not members_are_sound(members_encode(0, 0, records, LEVEL_MEMBERS, managed=True)):
            raise ValueError("members must have one valid record for each replica, in order")
        return self.log.change_members(records)

    def is_changing(self) -> bool:
        return self.log.is_changing()

    def peer_states(self) -> list[interfaces.PeerState]:
        return self.log.peer_states()

    def beyond(self) -> int:
        return self.log.unconfigured_members()

    def incarnation(self) -> int:
        return self.log.incarnation()

    def is_back(self) -> bool:
        return self.log.votes_durably()

    def highest(self) -> int:
        return self.log.highest()

    def newest(self) -> int:
        return self.log.newest()

    def stored(self) -> list[interfaces.PeerDisk]:
        return self.log.stored()

    def log_divergence(self) -> interfaces.Divergence:
        return self.log.diverged()

    def is_taken(self, peer: int, disk_id: int) -> bool:
        self.log.check(peer, 0)
        return self.log.is_taken(peer, disk_id)

    def meet_peer(self, peer: int, disk_id: int, begun: bool) -> None:
        self.log.check(peer, 0)
        self.log.meet(peer, disk_id, begun)

    def sub_lease_wait(self) -> int:
        return self.log.sub_lease_wait()

    def note_death(self, peer: int, wait_us: int) -> None:
        self.log.check(peer, 0)
        self.log.note_death(peer, wait_us)

    def open_peer(self, peer: int, channel: int) -> None:
        self.close_peer(peer, channel)
        self.log.open(peer, channel)

    def close_peer(self, peer: int, channel: int) -> None:
        self.log.check(peer, channel)
        self.log.close(peer, channel)

    def feed_peer(self, peer: int, channel: int, data: bytes) -> bool:
        self.log.check(peer, channel)
        return self.log.feed(peer, channel, data)

    def drain_peers(self) -> list[interfaces.Channel]:
        return self.log.outputs()

    def drain_peer(self, peer: int, channel: int) -> bytes:
        self.log.check(peer, channel)
        return self.log.output(peer, channel)

    def durable(self, position: int) -> None:
        self.log.durable(position)

    def drain_disk(self) -> interfaces.DiskWrite | None:
        return self.log.drain()

    def drain_reads(self) -> list[interfaces.DiskRead]:
        return self.log.reads()

    def limit_log(self, position: int, end: int = 0) -> None:
        self.log.limit(position, end)

    def read_done(self, position: int, data: bytes) -> int:
        return self.log.read_done(position, data)

    def lease_duration_wanted(self) -> int:
        return self.log.lease_duration_wanted()

    def lease_duration_stored(self, span_us: int) -> None:
        self.log.lease_duration_stored(span_us)

    def durable_position(self) -> int:
        return self.log.durable_position()

    def appended_position(self) -> int:
        return self.log.appended_position()

    def levels(self) -> interfaces.Levels:
        log = self.log
        peers = log.peer_levels()
        return interfaces.Levels(log.level(), log.level_needed(), log.level_supported(), peers)

    def meet_level(self, peer: int, level_max: int) -> None:
        self.log.check(peer, 0)
        self.log.meet_level(peer, level_max)

    def meet_witness(self, peer: int, is_witness: bool) -> None:
        self.log.check(peer, 0)
        self.log.meet_witness(peer, is_witness)

    def raise_level(self) -> list[int]:
        if not self.log.serving():
            raise ValueError("only the master raises the level")
        return self.log.raise_level()

    def level_wanted(self) -> int:
        return self.log.level_wanted()

    def level_stored(self, level: int) -> None:
        self.log.level_stored(level)

    def hand_over(self, to: int) -> int:
        return self.log.hand_over(to)

    def abort_hand_over(self) -> None:
        self.log.abort_hand_over()

    def hand_over_state(self) -> interfaces.HandOverState:
        return interfaces.HandOverState(self.log.hand_over_outcome(), self.log.master())

    def rows(self) -> dict[str, int]:
        return dict(zip(ROWS, self.log.taken(), strict=True))

    def drops(self) -> dict[str, int]:
        return dict(zip(DROPS, self.log.drops(), strict=True))

    def trace_rows(self, on: bool) -> None:
        self.log.trace(on)

    def drain_rows(self) -> list[interfaces.Transition]:
        return [
            interfaces.Transition(now, ROWS[row - 1], MESSAGES[type], {
                name: (old, new) for name, old, new in zip(SNAPSHOT, before, after, strict=True) if old != new
            })
            for now, row, type, before, after in self.log.transitions()
        ]  # fmt: skip
