"""A log for applications other than the store (PML figure 2): every member gets the same values in the same order.

The log knows no keys and no clients. The application that proposes a value seals it (`codec.frames.value_encode`).
"""

from ...codec.frames import Frame, members_are_sound, value_encode, value_hash, value_header, value_is_intact
from ...interfaces import ChosenEntry, Message
from ...spec.formats import EPOCH, HASH_XXH3, HEADER_BYTES, MEMBERS, NOOP, STREAM_DATA, VALUE_BYTES
from ...spec.levels import LEVEL_XXH3
from ...spec.limits import FLIGHT_BYTES_MAX, HEARD_BYTES_MAX, USUAL_FRAME_BYTES_MAX
from ..log.paxos import PaxosLog
from .log import LogInterface


class Member:
    """The layer above the log, which keeps chosen values and messages until they are drained."""

    def __init__(self, cell_id: int) -> None:
        self.cell_id = cell_id
        self.chosen: list[ChosenEntry] = []
        self.heard: list[Message] = []
        self.heard_bytes = 0
        self._opened = 0  # the number at which its last mastership began

    def deliver(self, instance: int, value: bytes) -> None:
        self.chosen.append(ChosenEntry(instance, value))

    def is_sound(self, value: bytes) -> bool:
        if not value_is_intact(self.cell_id, value):
            return False
        header = value_header(value)
        return members_are_sound(value) if header.kind == MEMBERS else header.kind <= NOOP

    def on_frame(self, peer: int, frame: Frame) -> bool:
        if frame.type != STREAM_DATA or self.heard_bytes > HEARD_BYTES_MAX:
            return False
        self.heard.append(Message(peer, frame.payload))
        self.heard_bytes += 16 + len(frame.payload)
        return True

    def on_role(self) -> None:
        pass

    def on_opening(self, walls: list[int], quorum: int) -> None:
        pass

    def gap_value(self, before: bytes) -> bytes:
        return value_encode(self.cell_id, 0, 0, 0, NOOP, b"")

    def _own_noop(self) -> bytes:
        # It names the mastership, since any other no-op ends the epoch.
        return value_encode(self.cell_id, 0, self._opened, 0, NOOP, b"")

    def epoch_value(self, number: int) -> bytes:
        self._opened = number
        return value_encode(self.cell_id, 0, 0, 0, EPOCH, number.to_bytes(8, "little"))

    def show_state(self) -> int:
        return 0  # only the program knows it

    def hear_state(self, master: int, hash: int) -> bool:
        return False

    def confirm_state(self, shown_at: int) -> None:
        pass


class LogMember(LogInterface):
    """The reference implementation of `interfaces.LogMember`."""

    def __init__(self, config: dict) -> None:
        self.host = Member(config["cell_id"])
        self.log = PaxosLog(config, self.host)
        self.window = config["window"]
        self.now = 0

    def start(self, boot_us: int, wall_ms: int) -> None:
        self.clock(boot_us, wall_ms)
        self.log.start()

    def clock(self, boot_us: int, wall_ms: int) -> None:
        self.now = max(self.now, boot_us)
        self.log.clock(self.now, wall_ms)

    def turn(self, boot_us: int, wall_ms: int) -> None:
        self.clock(boot_us, wall_ms)
        self.log.tick()
        if self.log.wants_value() and self._may(VALUE_BYTES):
            self.log.propose(self.host._own_noop())
        if self.log.awaits_quiet():  # what a member has sent to the old master, it sends again
            self.log.note_quiet(True)
        self.log.ask_majority()

    def wakeup(self) -> int:
        return max(self.now, self.log.wakeup())

    def _may(self, size: int) -> bool:
        # Whether the log takes a value of `size` bytes now.
        if not self.log.may_propose() or self.log.is_paused() or self.log.full(size - VALUE_BYTES):
            return False
        count, flying = self.log.in_flight()
        return count < self.window and (not count or flying + size <= FLIGHT_BYTES_MAX)

    def propose(self, value: bytes) -> bool:
        if HEADER_BYTES + len(value) > USUAL_FRAME_BYTES_MAX or not self.host.is_sound(value):
            raise ValueError("a value must have a header that fits it, and fit into a frame")
        if value_hash(value) == HASH_XXH3 and self.log.level() < LEVEL_XXH3:
            raise ValueError("a value must have a checksum of the level in force")
        if not self._may(len(value)):
            return False
        self.log.propose(value)
        return True

    def drain_values(self) -> list[ChosenEntry]:
        chosen, self.host.chosen = self.host.chosen, []
        return chosen

    def send(self, peer: int, data: bytes) -> bool:
        self.log.check(peer, 1)
        if HEADER_BYTES + len(data) > USUAL_FRAME_BYTES_MAX:
            raise ValueError("a message must fit into a frame")
        return self.log.offer(peer, 1, self.log.frame(STREAM_DATA, payload=data))

    def drain_heard(self) -> list[Message]:
        heard, self.host.heard, self.host.heard_bytes = self.host.heard, [], 0
        return heard

    def tell_commit(self) -> None:
        self.log.tick(nudge=True)

    def hold_entries(self, is_held: bool) -> None:
        self.log.hold_entries(is_held)

    def confirm(self) -> int:
        round = self.log.next_round()
        self.log.want_round()
        self.log.ask_majority()
        return round

    def is_confirmed(self, round: int) -> bool:
        return self.log.serving() and round <= self.log.confirmed_round()

    def master(self) -> int:
        return self.log.master()

    def chosen(self) -> int:
        return self.log.chosen()
