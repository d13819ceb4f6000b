"""The network between replicas: connections that break and stall, frames that get lost, partitions.

Each pair has two connections (channels), as in production. The lower id dials, and both ends have to prove their
identity. A replica dials the addresses in its roster, and reaches whichever machine listens there. Usually a channel is
a byte stream like TCP's: in order, cut at any byte, stalled while its direction is blocked, and broken now and then. In
a lossy run the protocol channel carries single frames that are lost, repeated, late and overtaken, even across a
reconnection. The other channel loses only catch-up frames, since forwarding relies on a stream.
"""

from collections import Counter, deque
from collections.abc import Callable, Collection
from typing import Protocol

from ...peers.handshake import CHANNELS, Handshake, Hello, Inquiry, Refused
from ...peers.lineage import REFUSED, Dispute
from ...peers.notes import Forgotten
from ...spec.formats import FETCH, FETCHED, LEARN
from ...spec.levels import LEVEL_MAX, LEVEL_MIN
from ..checks.excuses import Excuse
from ..checks.invariants import Violation
from ..checks.trace import Fields, frames_of
from .disk import Died
from .environment import Environment
from .handshake import Handshakes, Recording, feed_whole, judge, name_of, says_nonce_only, try_answer, try_call

# Over a slow link, the bytes of a hundredth of a second arrive at once, within these two bounds.
PACKET_BYTES = 1460
PIECE_BYTES = 16 << 10
DIAL_US = 20_000  # between two attempts to connect
INQUIRY_LEASES = 2  # between two calls of a lower id that does not call
HANDSHAKE_LEASES = 2  # after this time a handshake has failed

Piece = tuple[bytes, bool]
"""Bytes on their way, and whether they were damaged."""

Claim = tuple[Hello, bytes | None]
"""The identity that a process claims, and its key, or None for the cell's."""

Trap = Callable[[int, int, Fields, bytes], bool]
"""Called with each frame of a lossy network: sender, receiver, header, bytes. True drops the frame."""


class Connection:
    """One connection of two machines. `low` has dialled; unless that is an inquiry, it has the lower id."""

    __slots__ = (
        "low", "high", "channel", "counter", "greeting", "said", "closed", "lost", "damaged", "arrival", "queued",
        "held", "unread", "full", "most", "hellos", "programs", "needs", "ids", "dialled",
    )  # fmt: skip

    def __init__(
        self, low: int, high: int, channel: int, counter: int, greeting: dict[int, Handshake], most: int
    ) -> None:
        self.low = low
        self.high = high
        self.channel = channel
        self.counter = counter  # number of the caller's call
        self.greeting = greeting  # by receiver, until its end is open
        self.said: dict[int, list[bytes]] = {low: [], high: []}  # in the handshake, by sender
        self.closed = False
        self.lost = False  # closed so that data under way never arrives
        self.damaged = False  # bytes were changed on the way
        self.arrival = {low: 0, high: 0}  # by receiver: nothing may arrive earlier
        self.queued: dict[int, deque[Piece]] = {low: deque(), high: deque()}  # by receiver: waits for bandwidth
        self.held: dict[int, list[Piece]] = {low: [], high: []}  # by receiver: stalled
        self.unread = {low: 0, high: 0}  # by receiver: bytes that were sent, and that it has not taken
        self.most = most  # unread bytes at which it is full, like a socket
        self.full: set[int] = set()  # receivers whose sender waits for room
        self.hellos: dict[int, Hello | None] = {}  # by receiver: what the other end said of itself
        self.ids = {low: low, high: high}  # by end: the id of its replica
        self.dialled = high  # the id that the caller wants
        self.programs: dict[int, int] = {}  # by end: the highest level of its program
        self.needs: dict[int, int] = {}  # by end: the level that it needed when it was dialled

    def takes(self, receiver: int) -> bool:
        """Return whether more may be sent. If not, the sender is notified when there is room again."""
        if self.unread[receiver] < self.most:
            return True
        self.full.add(receiver)
        return False

    def other(self, replica: int) -> int:
        """Return the machine at the far end."""
        return self.low + self.high - replica

    def peer_of(self, machine: int) -> int:
        """Return the id of the replica at the far end."""
        return self.ids[self.low + self.high - machine]


class Network:
    """All links of a cell."""

    def __init__(self, world: Environment, replicas: int) -> None:
        self.world = world
        self.replicas = replicas
        self.handshakes = Handshakes(world.cell_id, replicas, {"fsync": world.plan.fsync})
        self.blocked: set[tuple[int, int]] = set()  # (sender, receiver)
        self.cut_for_good: set[tuple[int, int]] = set()  # of them, those that nothing unblocks
        self.unblocks: Counter[tuple[int, int]] = Counter()  # how often each pair was unblocked
        self.standing = world.plan.bandwidth  # bytes per second of each connection during the whole run; 0: enough
        self.bandwidth: dict[tuple[int, int], int] = {}  # of pairs that have less for a while
        self.strangers: dict[int, Claim] = {}  # replica -> the process that answers at its address instead
        self.live: dict[tuple[int, int, int], Connection] = {}
        self.started: set[int] = set()  # machines whose process listens
        self.redials: set[tuple[int, int, int]] = set()  # scheduled
        self.lossy = world.plan.lossy
        self.split = 0.0 if self.lossy else world.plan.split  # late single frames must not fall between two pieces
        self.corrupt = world.plan.corrupt
        self.trap: Trap | None = None
        self._random = world.random.random
        self._delay_low, high = world.plan.delay_us
        self._delay_span = high - self._delay_low
        self._delay_tail = world.plan.delay_tail

    def delay(self) -> int:
        """Draw the time that a message is on its way (us)."""
        delay = self._delay_low + int(self._random() * self._delay_span)
        if self._delay_tail and self.world.faulty and self._random() < self._delay_tail:
            delay += int(self._random() * 2 * self.world.plan.lease_us)
        return delay

    # --- connections
    def start(self, replica: int) -> None:
        """Connect a replica that has started."""
        node = self.world.nodes[replica]
        greeter = node.host.greeter(self.handshakes.terms._replace(begins_with_all=node.program.starts_as_new))
        if greeter is not None:
            node.watcher.begin(greeter.tokens)
        self.handshakes.begin(replica, node.starts, node.data_dir.meta.incarnation, node.notes, greeter)
        self.handshakes.seats[replica] = node.replica_id, node.name
        self.started.add(replica)
        for peer in sorted(self.started - {replica}):
            self._connect(peer, replica)
            self._connect(replica, peer)

    def connect(self, machine: int) -> None:
        """Make the calls that a machine's roster asks for."""
        for peer in sorted(self.started - {machine}):
            self._connect(machine, peer)

    def _connect(self, caller: int, called: int) -> None:
        node = self.world.nodes[caller]
        if node.calls(called) > node.replica_id:
            for channel in range(CHANNELS):
                self._dial(caller, called, channel)
        else:
            self._inquire_later(caller, called)

    def has_lost(self, machine: int, conn: Connection) -> None:
        """Note that a process has seen the end of a connection."""
        if machine == conn.high and not conn.channel:
            self._inquire_later(machine, conn.low)

    def _inquire_later(self, caller: int, called: int) -> None:
        if (caller, called, 0) not in self.redials and self.world.nodes[caller].calls(called):
            self.redials.add((caller, called, 0))
            self.world.after(INQUIRY_LEASES * self.world.plan.lease_us, self._dial_again, (caller, called, 0))

    def renumber(self, machine: int, number: int) -> None:
        """Give a machine that is down another number."""
        self.handshakes.reused.add(machine)
        self.handshakes.processes.pop(machine, None)
        self.handshakes.seats[number] = self.handshakes.seats.pop(machine, (machine, name_of(machine)))

    def stop(self, replica: int) -> None:
        """Close the connections of a replica that died.

        Data that it had sent may still arrive. Then its peers see the end, some of them late.
        """
        self.started.discard(replica)
        for key, conn in sorted(self.live.items()):
            if replica in key[:2]:
                self.close(conn, replica)

    def _dial(self, low: int, high: int, channel: int) -> None:
        world = self.world
        ends = world.nodes[low], world.nodes[high]
        if (low, high, channel) in self.live or not all(node.replica and not node.drain for node in ends):
            return  # connected, or the replica that is down dials when it starts
        dialled = ends[0].calls(high)
        is_inquiry, other = dialled < ends[0].replica_id, ends[0].peers.get((dialled, channel))
        if not dialled or is_inquiry and (channel or other is not None):
            return
        is_cut = (low, high) in self.blocked or (high, low) in self.blocked
        is_connected = other is not None and not other.closed  # to the machine that had this id before
        if is_cut or is_connected or is_inquiry and not self.handshakes.greeters[low].inquires():
            self._redial(low, high, channel)
            return
        call = self.handshakes.call(low, dialled, channel)
        if high in self.strangers:
            world.after(4 * self.delay(), self._answer_as_stranger, call, low, high, world.nodes[low].boots)
            self._redial(low, high, channel)
            return
        greeting = {low: call, high: self.handshakes.answer(high)}
        conn = Connection(low, high, channel, self.handshakes.counters[low], greeting, world.plan.send_bytes)
        for end, node in zip((low, high), ends, strict=True):
            conn.programs[end], conn.needs[end] = node.program.supported, node.program.needed
            conn.ids[end] = node.replica_id
        conn.dialled = dialled
        self.live[low, high, channel] = conn
        conn.arrival[high] = world.now + 2 * self.delay() + self.delay()  # connected, then the first frame
        self._say(conn, low, call.begin())
        world.after(HANDSHAKE_LEASES * world.plan.lease_us, self._give_up, conn)

    def _say(self, conn: Connection, sender: int, data: bytes) -> None:
        conn.said[sender].append(data)
        self._send_bytes(conn, conn.other(sender), data)

    def _redial(self, low: int, high: int, channel: int) -> None:
        key = low, high, channel
        if self.world.nodes[low].replica_id > self.world.nodes[high].replica_id:
            if low in self.started:
                self._inquire_later(low, high)
        elif key not in self.redials:
            self.redials.add(key)
            self.world.after(DIAL_US + self.delay(), self._dial_again, key)

    def _dial_again(self, key: tuple[int, int, int]) -> None:
        self.redials.remove(key)
        self._dial(*key)

    def _give_up(self, conn: Connection) -> None:
        if conn.greeting:
            self.close(conn)

    def _greet(self, conn: Connection, receiver: int, data: bytes, damaged: bool) -> None:
        # Takes a message of the handshake. The last one opens this end of the connection; a wrong one closes it.
        handshake, other = conn.greeting[receiver], conn.other(receiver)
        if conn.closed or not handshake.wanted:  # it was refused, and the other end has not noticed
            return
        try:
            answer = feed_whole(handshake, data)
            if damaged and not handshake.pending:
                raise Violation(f"replica {receiver} took a damaged frame of {other} for a good one")
            if not handshake.proved and receiver == conn.high and not says_nonce_only(answer):
                raise Violation(f"replica {receiver} sends {answer!r} to {other}, which has proved nothing")
            if answer:
                self._say(conn, receiver, answer)
            if handshake.wanted:
                return
            judge(self.handshakes.greeters[receiver], handshake, conn.dialled if receiver == conn.low else None)
        except Refused as error:
            is_inquiry = isinstance(error, Inquiry) and conn.ids[conn.low] > conn.dialled
            if not is_inquiry:
                if (excuse := self._excuse_for_refusal(conn, receiver)) is None:
                    raise Violation(f"replica {receiver} refuses replica {other}: {error}") from None
                self.world.outcome.excuses.add(excuse)
            self.world.after(2 * self.delay(), self._hang_up, conn, other)
            if receiver == conn.high and str(error).endswith(REFUSED[Dispute.RECOVERED]):
                self._look_for_recovery(receiver, other)
            return
        except Forgotten as error:
            self.close(conn)
            self.world.nodes[receiver].forget(str(error))
            return
        except OSError:  # it could not record the peer's generation
            self.close(conn)
            return
        except Died as error:
            self.world.nodes[receiver].fail(error)
            return
        program = self.world.nodes[receiver].program
        if (needed := max(program.needed, conn.needs[other])) > min(conn.programs.values()):
            raise Violation(f"replica {receiver} accepts {other}, though one needs level {needed} and one lacks it")
        program.met[other] = conn.programs[other]
        conn.hellos[receiver] = handshake.peer
        del conn.greeting[receiver]
        if not conn.greeting:
            self.handshakes.heard[conn.low, conn.high, conn.channel] = conn.said
        self.world.nodes[receiver].post(("open_peer", conn))

    def _look_for_recovery(self, doubter: int, recovered: int) -> None:
        node = self.world.nodes[doubter]
        if node.calls(recovered):
            self._dial(doubter, recovered, 0)
        elif self.world.members.has(node) and not node.machine.must_join:  # the refusal asks the operator for that
            node.machine.must_join = True
            node.fail(Refused("its operator tells it the members"))

    def _hang_up(self, conn: Connection, receiver: int) -> None:
        # As with a socket, what was sent arrives before the end: that HELLO tells the refused replica why.
        if not conn.closed and (conn.queued[receiver] or conn.arrival[receiver] >= self.world.now):
            self.world.at(max(conn.arrival[receiver], self.world.now + self.delay()) + 1, self._hang_up, conn, receiver)
        else:
            self.close(conn)

    def _excuse_for_refusal(self, conn: Connection, receiver: int) -> Excuse | None:
        node, other = self.world.nodes[receiver], self.world.nodes[conn.other(receiver)]
        if conn.damaged:
            return Excuse.DAMAGED_HANDSHAKE
        if other.damage or other.is_non_voting():
            return Excuse.DAMAGED_PEER  # the end of its last connection may not have been noticed, either
        if self.world.now < node.paused_until and node.replica.is_taken(other.replica_id, other.data_dir.meta.disk_id):
            return Excuse.DAMAGED_PEER  # the peer has rebuilt during the pause, which hides the end of that connection
        if node.data_dir.meta.generation < other.data_dir.meta.generation:
            return Excuse.RECOVERED_PEER
        if node.machine.was_removed or other.machine.was_removed:
            return Excuse.REMOVED_MEMBER
        if conn.dialled != conn.ids[conn.high] and self.world.members.changes:
            return Excuse.MEMBER_ADDED_AGAIN
        has_yet_to_rise = min(conn.programs.values()) < LEVEL_MAX and max(conn.needs.values()) < LEVEL_MIN
        if min(conn.programs.values()) < self.world.levels.allowed or has_yet_to_rise:
            return Excuse.OUTDATED_PROGRAM
        if node.damage and node.program.needed > conn.needs[other.id]:
            return Excuse.ABANDONED_LEVEL
        return Excuse.NEW_CELL if node.program.starts_as_new and not node.replica.highest() else None

    def _tells_apart(self, called: int, hello: Hello, key: bytes | None) -> bool:
        if key is None and hello.replica in self.handshakes.reused and not hello.name.endswith("x"):
            return False  # to a replica that lags, the former holder of an id is the present one
        # Only its number distinguishes a call with a member's identity, and only if there was a newer call.
        if key is not None or hello.replica >= called or hello != self._as_member(hello):
            return True
        if hello.disk_id != self.handshakes.hello_of(hello.replica).disk_id:
            return False  # of a disk that was replaced meanwhile
        conn = self.live.get((hello.replica, called, hello.channel))
        return conn is not None and called not in conn.greeting and conn.counter >= hello.counter

    def _as_member(self, hello: Hello) -> Hello:
        own = self.handshakes.hello_of(hello.replica)
        return own._replace(channel=hello.channel, counter=hello.counter, called=hello.called, past=hello.past,
            disk_id=hello.disk_id, incarnation=hello.incarnation, level_max=hello.level_max)

    def _answer_as_stranger(self, call: Handshake, low: int, dialled: int, boots: int) -> None:
        claim = self.strangers.get(dialled)
        node = self.world.nodes[low]
        if claim is None or node.replica is None or node.boots != boots:
            return
        try:
            try_answer(self.handshakes.greeters[low], call, self.handshakes.impostor(*claim), dialled)
        except Refused:
            self.world.count("refused_answer")
        else:
            raise Violation(f"replica {low} takes {claim} for replica {dialled}")

    def call_as_stranger(self, called: int, hello: Hello, key: bytes | None = None) -> None:
        """Let a process that is no member, or not this one, call replica `called`, which must refuse it."""
        if self.world.nodes[called].replica is None or not self._tells_apart(called, hello, key):
            return
        try:
            answer = self.handshakes.answer(called)
            try_call(self.handshakes.greeters[called], answer, self.handshakes.impostor(hello, key))
        except Refused:
            self.world.count("refused_call")
        else:
            raise Violation(f"replica {called} accepts the call of {hello}")

    def replay(self, low: int, high: int, channel: int) -> None:
        """Repeat the recorded messages of a channel's last handshake, to each of the two replicas."""
        heard, greeters = self.handshakes.heard.get((low, high, channel)), self.handshakes.greeters
        if heard is None:
            return
        if self.world.nodes[high].replica is not None:
            try:
                try_call(greeters[high], self.handshakes.answer(high), Recording(heard[low]))
            except Refused:
                self.world.count("refused_call")
            else:
                raise Violation(f"replica {high} accepts a call of {low} that was recorded")
        if self.world.nodes[low].replica is not None:
            try:
                try_answer(greeters[low], self.handshakes.call(low, high, channel), Recording(heard[high]), high)
            except Refused:
                self.world.count("refused_answer")
            else:
                raise Violation(f"replica {low} accepts an answer of {high} that was recorded")

    def close(self, conn: Connection, gone: int = 0) -> None:
        """Break the connection; `gone` is the end that died. Without one, data under way is lost."""
        world = self.world
        if conn.closed:
            return
        conn.closed = True
        waits = any(conn.held.values()) or any(conn.queued.values())
        conn.lost = not gone or waits  # nothing arrives after lost data
        del self.live[conn.low, conn.high, conn.channel]
        for end in (conn.low, conn.high):
            conn.held[end].clear()
            conn.queued[end].clear()
            if end != gone:
                notice = world.now + self.delay()
                if world.faulty and world.random.random() < 0.1:
                    notice += world.plan.lease_us
                world.at(max(notice, conn.arrival[end]), world.nodes[end].post, ("close_peer", conn))
        self._redial(conn.low, conn.high, conn.channel)

    # --- data
    def send(self, conn: Connection, sender: int, data: bytes) -> None:
        """Send whole frames from the end `sender`."""
        if self.lossy:
            self._send_lossy(conn, sender, conn.other(sender), data)
        else:
            self._send_bytes(conn, conn.other(sender), data)

    def _send_bytes(self, conn: Connection, receiver: int, data: bytes) -> None:
        if self.corrupt and self.world.faulty and not conn.damaged and self._random() < self.corrupt:
            self._send_damaged(conn, receiver, data)
        elif self.split and self._random() < self.split:
            cut = self.world.random.randrange(len(data) + 1)
            for piece in filter(None, (data[:cut], data[cut:])):
                self._send_stream(conn, receiver, piece, False)
        else:
            self._send_stream(conn, receiver, data, False)

    def _send_stream(self, conn: Connection, receiver: int, data: bytes, damaged: bool) -> None:
        if conn.closed:
            return
        conn.unread[receiver] += len(data)
        if self.standing or self.bandwidth and (conn.other(receiver), receiver) in self.bandwidth:
            queue = conn.queued[receiver]
            idle = not queue
            if damaged:  # the receiver can refuse it only if it sees all of it
                queue.append((data, damaged))
            else:
                size = min(max(PACKET_BYTES, self._rate(conn, receiver) // 100), PIECE_BYTES)
                queue.extend((data[at : at + size], False) for at in range(0, len(data), size))
            if idle:
                self._transmit(conn, receiver, queue)
            return
        self._travel(conn, receiver, data, damaged)

    def _travel(self, conn: Connection, receiver: int, data: bytes, damaged: bool) -> None:
        time = self.world.now + self.delay() + (self.world.plan.distance_us if conn.high == self.replicas else 0)
        if time < conn.arrival[receiver]:
            time = conn.arrival[receiver]
        conn.arrival[receiver] = time
        self.world.at(time, self._arrive, conn, receiver, data, damaged)

    def _transmit(self, conn: Connection, receiver: int, queue: deque[Piece]) -> None:
        # The first piece of the queue takes its time to leave.
        time = len(queue[0][0]) * 1_000_000 // self._rate(conn, receiver)
        self.world.after(time, self._transmitted, conn, receiver, queue)

    def _rate(self, conn: Connection, receiver: int) -> int:
        # Bytes per second.
        return self.bandwidth.get((conn.other(receiver), receiver), self.standing)

    def _transmitted(self, conn: Connection, receiver: int, queue: deque[Piece]) -> None:
        if conn.closed or queue is not conn.queued[receiver]:
            return  # broken, or there is enough bandwidth again
        self._travel(conn, receiver, *queue.popleft())
        if queue:
            self._transmit(conn, receiver, queue)

    def _arrive(self, conn: Connection, receiver: int, data: bytes, damaged: bool) -> None:
        if conn.lost:
            return
        sender = conn.other(receiver)
        if (conn.held[receiver] or self.blocked and (sender, receiver) in self.blocked) and not conn.closed:
            conn.held[receiver].append((data, damaged))
            return
        if receiver in conn.greeting:
            self.taken(conn, receiver, len(data))
            self._greet(conn, receiver, data, damaged)
        else:
            self.world.nodes[receiver].post(("feed_peer", conn, data, damaged))

    def taken(self, conn: Connection, receiver: int, size: int) -> None:
        """Free the room of `size` bytes that `receiver` has read.

        Data that waits in a paused process still takes up room.
        """
        conn.unread[receiver] -= size
        if conn.full and receiver in conn.full and conn.unread[receiver] < conn.most:
            conn.full.remove(receiver)
            self.world.nodes[conn.other(receiver)].has_room()

    def inject(self, conn: Connection, receiver: int, frame: bytes) -> None:
        """Append a frame that the other end did not write to its data: it must be refused."""
        conn.damaged = True
        self._send_stream(conn, receiver, frame, True)

    def _send_damaged(self, conn: Connection, receiver: int, data: bytes) -> None:
        random = self.world.random
        start, end, _ = random.choice(frames_of(data))
        at = random.randrange(start, end)
        damaged = bytearray(data)
        damaged[at] ^= 1 << random.randrange(8)
        conn.damaged = True
        self.world.count("corrupt")
        self._send_stream(conn, receiver, bytes(damaged), True)

    def _send_lossy(self, conn: Connection, sender: int, receiver: int, data: bytes) -> None:
        world, plan, random = self.world, self.world.plan, self.world.random
        for start, end, fields in frames_of(data):
            frame = data[start:end]
            if self.trap is not None and self.trap(sender, receiver, fields, frame):
                continue
            droppable = conn.channel == 0 or fields[0] in (FETCH, LEARN, FETCHED)
            if droppable and plan.loss and random.random() < plan.loss:
                world.count("loss")
            elif conn.channel:
                self._send_stream(conn, receiver, frame, False)
            else:
                world.after(self.delay(), self._arrive_lossy, sender, receiver, frame)
                if plan.repeat and random.random() < plan.repeat:
                    world.count("repeat")
                    world.after(2 * self.delay(), self._arrive_lossy, sender, receiver, frame)

    def repeat(self, sender: int, receiver: int, frame: bytes) -> None:
        """Deliver a frame that was sent before in a lossy network, whatever is cut by now."""
        if frame[13] not in (FETCH, LEARN):
            self.world.after(self.delay(), self.world.nodes[receiver].post, ("feed_frame", sender, frame))
        elif (conn := self.live.get((min(sender, receiver), max(sender, receiver), 1))) and not conn.greeting:
            self._send_stream(conn, receiver, frame, False)

    def _arrive_lossy(self, sender: int, receiver: int, frame: bytes) -> None:
        if (sender, receiver) not in self.blocked:
            self.world.nodes[receiver].post(("feed_frame", sender, frame))

    # --- faults
    def block(self, pairs: list[tuple[int, int]]) -> None:
        """Let nothing get from the first to the second of each pair; half of the connections break over it."""
        self.blocked.update(pairs)
        random = self.world.random
        for (low, high, _), conn in sorted(self.live.items()):
            if ((low, high) in self.blocked or (high, low) in self.blocked) and random.random() < 0.5:
                self.world.after(int(random.random() * self.world.plan.lease_us), self._break, conn)

    def _break(self, conn: Connection) -> None:
        if (conn.low, conn.high) in self.blocked or (conn.high, conn.low) in self.blocked:
            self.close(conn)

    def unblock(self, pairs: Collection[tuple[int, int]]) -> None:
        """Let the pairs talk again, except for those that are cut for good; stalled data arrives."""
        self.blocked.difference_update(pairs)
        self.unblocks.update(pairs)
        self.blocked |= self.cut_for_good
        for _, conn in sorted(self.live.items()):
            for receiver in (conn.low, conn.high):
                if (conn.other(receiver), receiver) not in self.blocked:
                    held, conn.held[receiver] = conn.held[receiver], []
                    for data, damaged in held:  # at once: nothing sent later may overtake it
                        self._arrive(conn, receiver, data, damaged)

    def hold_replies(self, receiver: int, time: int) -> None:
        """Let nothing new reach a machine over the second channel for that time (us), as if a packet were lost."""
        for conn in self.live.values():
            if conn.channel and receiver in conn.arrival:
                conn.arrival[receiver] = max(conn.arrival[receiver], self.world.now + time)

    def slow(self, pairs: Collection[tuple[int, int]], rate: int) -> None:
        """Limit each connection from the first to the second of each pair to `rate` bytes per second."""
        self.bandwidth.update(dict.fromkeys(pairs, min(rate, self.standing or rate)))

    def unslow(self, pairs: Collection[tuple[int, int]]) -> None:
        """Give the pairs their former bandwidth; where that is enough, queued data leaves at once."""
        for pair in pairs:
            self.bandwidth.pop(pair, None)
        if self.standing:
            return  # the queue goes on at that rate
        for _, conn in sorted(self.live.items()):
            for receiver in (conn.low, conn.high):
                if (conn.other(receiver), receiver) not in self.bandwidth:
                    queue, conn.queued[receiver] = conn.queued[receiver], deque()
                    for data, damaged in queue:
                        self._travel(conn, receiver, data, damaged)

    def heal(self, cut_for_good: Collection[tuple[int, int]] = ()) -> None:
        """Make the network reliable from now on, except between the pairs `cut_for_good`: there nothing arrives."""
        self.lossy = False
        self.cut_for_good.update(cut_for_good)
        self.block(list(cut_for_good))
        self.unblock(sorted(self.blocked))
        self.unslow(sorted(self.bandwidth))
        self.strangers.clear()


class Networked(Environment, Protocol):
    """A run with its network."""

    network: Network
