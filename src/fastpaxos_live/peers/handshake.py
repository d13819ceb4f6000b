"""The handshake of a connection between replicas: each side identifies itself, and proves that it knows the secret.

    the caller                       the replica called
    CHALLENGE: its nonce     ->
                             <-      CHALLENGE: its nonce
    PROOF                    ->
                             <-      HELLO
    HELLO                    ->

Before the other side has proved that it knows the secret, a replica reveals nothing about itself: it sends a nonce, and
the caller its PROOF. A PROOF, and the end of each HELLO, is an HMAC with a key derived from the secret. It covers which
of the three messages this is, both nonces, and the message's content. So no message can be reflected, or replayed in
another handshake.

The side that dials numbers its connections, by process starts and then by calls. Of two connections for the same
channel, the one with the higher number is valid.

The lower id dials. Once the members were changed through the log, a HELLO states the newest ones that its sender knows,
and the other side adopts them before it judges the sender. So after any handshake both agree on who is who. A replica
also calls a lower id that does not call it: such an *inquiry* only exchanges the members, and ends with the handshake.

Replicas of different lineages (`lineage.py`) refuse each other, and adopt no members.

Two programs connect if each supports the level that the other one's disk needs, and neither serves below LEVEL_MIN.

The checksums of these frames have seed 0. A proof is HMAC-SHA256(key, use, caller's nonce, callee's nonce, text), with
the key of `secret.py`. `use` is one byte: 1 for PROOF, 2 for the callee's HELLO, 3 for the caller's. `text` is empty
for PROOF, and for HELLO the frame from byte 8 up to the proof. HELLO names both replicas, so a call can't be relayed to
a third.

HELLO's payload is lines of `key=value`: `name`, and all that safety depends on: `members`, `fsync`, `slots`,
`drift_permille` and `member_text`. Each side reports and refuses a different or missing value, and ignores unknown
keys. The other lines are:

* `fsync_logged`: the log has the policy of the cell, so `fsync` is not compared.
* `witness`: the sender is one, since that wall time. Of two that would be a majority, the later one ends.
* `founds_with`: the sender would found a cell with these members, if all had empty disks (`host/founding.py`).
* `generation`, `origin`, `founding` and `epoch`: the lineage of the sender's log.
* `written_ms`: a wall time after which it has taken no write.
* `process` and `lives=RUN:INSTANCE,...`: a random number of this run, and how far the disk got in its runs.
* `notes=REPLICA:DISK:RUN:PROCESS:INSTANCE,...`: how far the peers' disks had got, which shows rollbacks.
* `token_sha256` and `token_wait_us`: the hash of its token, and how long it waits for the end of a sub-lease.
* The lines of `members.json` (`seats.py`), with which `members` is not compared. `members_applied=1`
  says that the sender's own log has come that far.
* `level` (in force), `level_needed` and `level_max`. In a cell that began at level 3 or later, `level` is called
  `founded_level`.
* `roll_call=1`: the sender only asks which release the other one runs.
"""

from collections.abc import Callable, Mapping
from hashlib import sha256
from hmac import compare_digest, digest
from struct import Struct
from typing import NamedTuple, Protocol

from ..codec.frames import BadFrame, frame_decode, frame_encode
from ..interfaces import Levels
from ..spec.formats import (
    CHALLENGE,
    FIRST_FOUNDING,
    FIRST_GENERATION,
    FRAME_MAGIC,
    HEADER_BYTES,
    HELLO,
    PROOF,
    REMOVED,
    VERSION,
)
from ..spec.levels import LEVEL_MAX, LEVEL_MIN, RELEASES
from .lineage import LOST, OUTNUMBERED, REFUSED, RIVALS, Dispute, has_written_since, is_recovered
from .notes import Forgotten, Notes, Past, past_lines, past_of
from .refusals import Refusals
from .seats import LINES_BYTES_MAX, Membership, Seat, listing, membership_lines, membership_of
from .secret import Secret
from .tokens import Tokens
from .wording import new_flag, worded

CHANNELS = 2
NONCE_BYTES = 32
SECRET_BYTES = 32
COUNTER_SHIFT = 32  # connection numbers count the process's starts above this bit, its connections below
COUNTER_END = 1 << 63  # no directory is started that often; a larger number would lock out the real replica
TEXT_BYTES_MAX = 4096 + LINES_BYTES_MAX  # of a HELLO: its name, settings and disk state, and the newest members

FSYNC_CURE = "the files must agree; `fastpaxos-live config set ADDRESS fsync POLICY` changes a running cell"
FSYNC_LOGGED = "fsync_logged"  # in a HELLO: the log has the cell's policy, so the configured ones may differ
ROLL_CALL = "roll_call"  # in a HELLO: its sender only asks who runs which release (roll_call.py)

_MAC_BYTES = 32
_LEVEL_END = 1 << 16
_APPLIED = "members_applied"
_WITNESS = "witness"
_FOUNDS_WITH = "founds_with"
_SHORT_BYTES = HEADER_BYTES + 32  # a CHALLENGE or a PROOF
_TLS_ALERT, _TLS_HANDSHAKE = b"\x15\x03", b"\x16\x03"  # how such records begin
_NAMES = {CHALLENGE: "CHALLENGE", PROOF: "PROOF", HELLO: "HELLO"}
CALLER_PROOF, CALLED_HELLO, CALLER_HELLO = b"\1", b"\2", b"\3"  # the purpose of an HMAC

_START = Struct("<QIBBBBI")  # the frame header up to its length


class Refused(Exception):
    """The other side is not the expected replica; the text is one line that says why."""


class Inquiry(Refused):
    """The handshake only exchanged the members, as with a lower id or a removed replica. Nothing is wrong."""


class Seating(Protocol):
    """The part of `host.roster.Roster` that this module needs."""

    name: str
    known: Membership | None
    reachable: dict[int, Seat]
    is_applied: bool
    is_dismissed: bool
    refusals: Refusals
    witnesses: dict[str, int]
    founders: dict[str, tuple[str, ...]]

    def poll(self) -> None: ...
    def hear(self, peer: int, theirs: Membership, is_applied: bool) -> None: ...
    def meet(self, peer: int, epoch: int) -> None: ...
    def meet_witness(self, name: str, since_ms: int) -> None: ...
    def is_member_at(self, id: int, name: str, address: str) -> bool: ...
    def is_outnumbered(self, rival: Hello, kind: Dispute) -> bool: ...
    def is_durably_applied(self) -> bool: ...
    def is_outvoted(self, hello: Hello, kind: Dispute | None, is_found: bool) -> bool: ...
    def give_way(self, theirs: Membership | None) -> None: ...


def handshake_key(cell_id: int, secret: bytes | None) -> bytes:
    """Return the key of the cell's proofs. Without a secret it follows from the cell's id, and protects nothing."""
    if secret is None:
        return sha256(b"cell %d" % cell_id).digest()
    return Secret.of(secret).key


def table_hash_seed(cell_id: int, secret: bytes | None) -> int:
    """Return the seed of the table's hash, which is equal at all replicas.

    With a secret, clients that know the cell's id still can't choose keys that collide.
    """
    if secret is None:
        return cell_id
    return Secret.of(secret).seed


class Terms(NamedTuple):
    """The settings that two replicas must share to accept each other's connections."""

    cell_id: int
    names: tuple[str, ...]  # of the members in the configuration
    key: bytes
    settings: Mapping[str, str]  # other settings on which safety depends
    begins_with_all: bool = False  # a new cell needs all its replicas, not a majority; they need not agree on this
    other_key: bytes | None = None  # a caller may use this one instead, while the secret is changed

    def said(self) -> dict[str, str]:
        """Return the terms as a HELLO states them.

        The members are among them, since majorities of different lists of members need not overlap.
        """
        return {"members": ",".join(self.names), **self.settings}


class Hello(NamedTuple):
    """A replica's statement about itself and the connection."""

    cell_id: int
    replica: int
    name: str
    incarnation: int  # 0 if its disk is new and it does not vote yet, else 1
    settings: Mapping[str, str]
    channel: int = 0  # only the caller sets this field and the next two
    counter: int = 0  # grows with each connection it dials from this disk, also across restarts
    called: int = 0  # id of the replica it wants to reach
    disk_id: int = 0  # of its data directory
    begun: bool = False  # it has accepted something
    past: Past = Past()
    level: int = 1  # in force at the replica; `past` has the one that its disk needs
    level_max: int = 1  # of its program
    members: Membership | None = None  # the newest that it knows, if they were ever changed through the log
    is_applied: bool = False  # its own log has come as far as these, and that is durable
    witness_since_ms: int = 0  # when its process began, if it is a witness


class Handshake:
    """One side of the handshake on one connection: it takes received bytes, and returns bytes to send.

    `key` comes from `handshake_key`; `nonce` is random, and must never be used again. If a caller proves
    `other_key`, that is the key of this handshake.
    """

    def __init__(self, key: bytes, own: Hello, nonce: bytes, *, calls: bool, other_key: bytes | None = None) -> None:
        self.peer: Hello | None = None  # set at the end; the Greeter decides whether to accept it
        self.pending = bytearray()  # the bytes of an incomplete frame
        self._key = key
        self._other_key = other_key
        self._own = own
        self._nonce = nonce
        self._nonces = b""  # the caller's nonce and the other one, once both are known
        self._calls = calls
        self._expected = [CHALLENGE, HELLO] if calls else [CHALLENGE, PROOF, HELLO]
        self._length = HEADER_BYTES  # of the next frame, as far as it is known

    @property
    def wanted(self) -> int:
        """The number of bytes that may be fed now; 0: the handshake is over, and later bytes don't belong to it."""
        return self._length - len(self.pending) if self._expected else 0

    @property
    def proved(self) -> bool:
        """Whether the other side has proved that it knows the secret."""
        return len(self._expected) <= (0 if self._calls else 1)

    @property
    def is_proof_refused(self) -> bool:
        """Whether an end of the connection at this point means that the other side has another secret."""
        return self._calls and self._expected == [HELLO]

    def begin(self) -> bytes:
        """Return the first bytes to send, if any."""
        return short_frame(CHALLENGE, self._nonce) if self._calls else b""

    def feed(self, data: bytes) -> bytes:
        """Take received bytes, at most `wanted`, and return the bytes to send now, if any. Raises Refused."""
        assert len(data) <= self.wanted
        self.pending += data
        if len(self.pending) < self._length:
            return b""
        if self._length == HEADER_BYTES:
            self._length = self._frame_length()
            return b""
        take = {CHALLENGE: self._on_challenge, PROOF: self._on_proof, HELLO: self._on_hello}[self._expected[0]]
        answer = take(bytes(self.pending))
        self.pending, self._length = bytearray(), HEADER_BYTES
        del self._expected[0]
        return answer

    def end_text(self) -> str:
        """Return the probable reason why the other side closed the connection at this point."""
        if not self._calls:
            return "the connection was closed in the handshake"
        if self.pending.startswith(_TLS_ALERT):
            return "it demands TLS, and this replica has no [cell] tls_dir"
        if self._expected[:1] == [CHALLENGE]:
            return "it closed the connection without an answer: it is busy, or an older version of this program"
        return "it does not accept this replica's proof (it is of another cell, or has another secret file)"

    def _frame_length(self) -> int:
        # Checks the header of a frame before any more of it is read, and returns the frame's length.
        _, magic, version, kind, _, _, length = _START.unpack_from(self.pending)
        expected = self._expected[0]
        if magic != FRAME_MAGIC and self.pending.startswith(_TLS_HANDSHAKE):
            raise Refused("it uses TLS, and this replica has no [cell] tls_dir")
        if magic != FRAME_MAGIC:
            raise Refused("it does not speak the protocol of replicas")
        if version != VERSION:
            raise Refused(f"protocol version {version}, this program speaks {VERSION}")
        if kind == HELLO and expected == CHALLENGE:
            raise Refused("it runs an older version of this program: update it")
        longest = _SHORT_BYTES + (TEXT_BYTES_MAX if expected == HELLO else 0)
        if kind != expected or not _SHORT_BYTES <= length <= longest:
            raise Refused(f"it sent something other than a {_NAMES[expected]}")
        return int(length)

    def _on_challenge(self, frame: bytes) -> bytes:
        nonce = _short_payload(CHALLENGE, frame)
        self._nonces = self._nonce + nonce if self._calls else nonce + self._nonce
        if self._calls:
            return short_frame(PROOF, mac_of(self._key, CALLER_PROOF, self._nonces))
        return short_frame(CHALLENGE, self._nonce)

    def _on_proof(self, frame: bytes) -> bytes:
        proof = _short_payload(PROOF, frame)
        if self._other_key and compare_digest(proof, mac_of(self._other_key, CALLER_PROOF, self._nonces)):
            self._key = self._other_key
        self._verify(proof, CALLER_PROOF)
        return self._own_hello(CALLED_HELLO)

    def _on_hello(self, frame: bytes) -> bytes:
        # The caller answers before either side checks the other's identity, so that both sides can name the problem.
        text = _text_of(frame)
        self._verify(frame[-_MAC_BYTES:], CALLED_HELLO if self._calls else CALLER_HELLO, frame[8:-_MAC_BYTES])
        self.peer = _hello_of(frame, text)
        return self._own_hello(CALLER_HELLO) if self._calls else b""

    def _own_hello(self, use: bytes) -> bytes:
        return hello_frame(self._own, self._key, use, self._nonces)

    def _verify(self, mac: bytes, use: bytes, said: bytes = b"") -> None:
        if not compare_digest(mac, mac_of(self._key, use, self._nonces, said)):
            raise Refused("it does not know this cell's secret (it is of another cell, or has another secret file)")


def mac_of(key: bytes, use: bytes, nonces: bytes, said: bytes = b"") -> bytes:
    """Return the HMAC that proves that its sender knows the key; `use` is its purpose."""
    return digest(key, use + nonces + said, "sha256")


def short_frame(kind: int, payload: bytes) -> bytes:
    """Return a CHALLENGE or a PROOF.

    All frames of the handshake have checksums with seed 0: the cell id appears only in HELLO, and is not needed to read
    them.
    """
    return frame_encode(0, kind, 0, 0, payload=payload)


def _short_payload(kind: int, frame: bytes) -> bytes:
    payload = frame[HEADER_BYTES:]
    if frame != short_frame(kind, payload):
        raise Refused(f"its {_NAMES[kind]} is damaged")
    return payload


def hello_frame(hello: Hello, key: bytes, use: bytes, nonces: bytes) -> bytes:
    """Return a HELLO, proof included."""
    said = {"name": hello.name, **hello.settings, **past_lines(hello.past), **membership_lines(hello.members)}
    if hello.is_applied:
        said[_APPLIED] = "1"
    if hello.witness_since_ms:
        said[_WITNESS] = str(hello.witness_since_ms)
    said[_level_key(hello.past)] = str(hello.level)
    said |= {"level_needed": str(hello.past.level), "level_max": str(hello.level_max)}
    lines = [f"{name}={value}" for name, value in said.items()]
    text = "\n".join(lines).encode()
    assert len(text) <= TEXT_BYTES_MAX

    def frame(mac: bytes) -> bytes:
        return frame_encode(
            0, HELLO, hello.replica, hello.incarnation, number=hello.called, instance=hello.counter,
            commit=hello.disk_id, sent=int(hello.begun), extra=hello.cell_id, flags=hello.channel, payload=text + mac,
        )  # fmt: skip

    return frame(mac_of(key, use, nonces, frame(bytes(_MAC_BYTES))[8:-_MAC_BYTES]))


def _level_key(past: Past) -> str:
    # The line with the level in force has two names, by whether the founding is known.
    return "founded_level" if past.founding > FIRST_FOUNDING else "level"


def _text_of(frame: bytes) -> str:
    # Operators see lines of this text, so it must not contain characters that move a terminal's cursor or end a line.
    try:
        text = frame_decode(0, frame, 0, len(frame)).payload[:-_MAC_BYTES].decode()
    except (BadFrame, UnicodeDecodeError):
        raise Refused("its HELLO is damaged") from None
    if not all(line.isprintable() for line in text.split("\n")):
        raise Refused("its HELLO is damaged")
    return text


def _hello_of(data: bytes, text: str) -> Hello:
    frame = frame_decode(0, data, 0, len(data))
    settings = {key: value for key, _, value in (line.partition("=") for line in text.split("\n"))}
    name, is_applied = settings.pop("name", ""), settings.pop(_APPLIED, "") == "1"
    try:
        past, members = past_of(settings), membership_of(settings)
        keys = _level_key(past), "level_needed", "level_max"
        level, needed, level_max = (int(settings.pop(key, "1")) for key in keys)
        witness_since_ms = int(settings.pop(_WITNESS, "0"))
    except ValueError:
        raise Refused("its HELLO is damaged") from None
    if not 1 <= level <= needed <= level_max < _LEVEL_END:
        raise Refused("its HELLO is damaged")
    return Hello(
        frame.extra, frame.sender, name, frame.incarnation, settings, frame.flags, frame.instance, frame.number,
        frame.commit, frame.sent != 0, past._replace(level=needed), level, level_max, members, is_applied,
        witness_since_ms,
    )


def _is_rival(notes: Notes, hello: Hello, kind: Dispute) -> bool:
    # Whether one of the two was recovered, and the other one has taken writes since.
    own, theirs = notes.past(), hello.past
    if kind is Dispute.RECOVERED:
        return has_written_since(own.written_ms, theirs.lineage, hello.begun)
    return kind is Dispute.ABANDONED and has_written_since(theirs.written_ms, own.lineage, notes.begun())


def too_old_to_join(hello: Hello) -> str:
    """Return why a peer keeps its cell below LEVEL_MIN, with both cures; "" if it does not."""
    is_held_back = hello.begun and hello.past.level < LEVEL_MIN and hello.level_max < LEVEL_MAX
    if hello.level_max >= LEVEL_MIN and not is_held_back:
        return ""
    return (
        f"{hello.name} runs release {RELEASES[hello.level_max]} at level {hello.past.level}, and this one serves only "
        f"from level {LEVEL_MIN} on: either finish the upgrade with {RELEASES[LEVEL_MIN]} first, or stop all replicas "
        "and start them with this release")


class Greeter:
    """Makes a replica's handshakes, decides which peers to accept, and remembers each channel's newest connection."""

    def __init__(
        self, terms: Terms, own: int, incarnation: int, notes: Notes | None = None,
        on_outdated: Callable[[str], None] = lambda text: None, roster: Seating | None = None,
        on_outnumbered: Callable[[str], None] = lambda text: None,
    ) -> None:
        """Start without connections; `own` is the id of this replica. Without notes, disks are not compared.

        `on_outdated` is called with one line if a peer shows that the cell has left this program's levels for good.
        `on_outnumbered` is called likewise if the cell goes on with rivals of this replica (`lineage.py`).
        Without a roster, the members are always those of the terms.
        """
        self.refusals = Refusals() if roster is None else roster.refusals
        self.is_fsync_logged: Callable[[], bool] = lambda: False  # the host sets it
        self.tokens = Tokens()
        self._roster = roster
        self._name = roster.name if roster is not None else terms.names[own - 1]
        self._on_outdated = on_outdated
        self._on_outnumbered = on_outnumbered
        self._terms = terms
        self._own = own
        self._incarnation = incarnation
        self._notes = notes
        self._counters: dict[tuple[int, int, int], int] = {}  # by replica, disk and channel
        self._doubted: set[int] = set()  # replicas in whose name a recovered process has called
        self._blank = {own}  # replicas that were started as new, and had nothing when they were last heard

    def call(self, peer: int, channel: int, counter: int, nonce: bytes) -> Handshake:
        """Return the handshake of a connection that this replica dials."""
        own = self._own_hello()._replace(channel=channel, counter=counter, called=peer)
        return Handshake(self._terms.key, own, nonce, calls=True)

    def answer(self, nonce: bytes) -> Handshake:
        """Return the handshake of a connection that another host dialled."""
        return Handshake(self._terms.key, self._own_hello(), nonce, calls=False, other_key=self._terms.other_key)

    def inquires(self) -> bool:
        """Return whether the members may have changed without this replica, so that it should call lower ids."""
        return self._notes is not None

    def doubts(self, peer: int) -> bool:
        """Return whether a caller's claim is to be checked at once, by a call of that replica."""
        return peer in self._doubted

    def _known(self) -> Membership | None:
        if self._roster is None:
            return None
        self._roster.poll()
        return self._roster.known

    def _seats(self) -> dict[int, Seat]:
        if self._known() is None or self._roster is None:
            return {id: Seat(id, name) for id, name in enumerate(self._terms.names, 1)}
        return self._roster.reachable

    def _own_hello(self) -> Hello:
        terms = self._terms
        lines = terms.said() | self.tokens.lines
        lines |= {FSYNC_LOGGED: "1"} if self.is_fsync_logged() else {}
        if self._roster is not None and (listed := self._roster.founders.get(self._name)):
            lines[_FOUNDS_WITH] = ",".join(listed)
        hello = Hello(terms.cell_id, self._own, self._name, self._incarnation, lines, members=self._known())
        if self._roster is not None and hello.members is not None:
            hello = hello._replace(is_applied=self._roster.is_durably_applied())
        if self._roster is not None:
            hello = hello._replace(witness_since_ms=self._roster.witnesses.get(self._name, 0))
        if self._notes is None:
            return hello
        notes, levels = self._notes, self._levels()
        # A disk that was started as new loses its vote when it meets a peer with data.
        votes = notes.votes() or self._incarnation > 0 and notes.log.incarnation() > 0
        return hello._replace(
            incarnation=int(votes), disk_id=notes.disk_id, begun=notes.begun(), past=notes.past(), level=levels.current,
            level_max=levels.supported)

    def _levels(self) -> Levels:
        return self._notes.log.levels() if self._notes is not None else Levels(1, 1, 1, [])

    def accept(self, hello: Hello, dialled: int | None = None, address: str = "") -> None:
        """Accept this connection as the newest of its channel, or raise Refused and add that to `refusals`.

        `dialled` is the id of the replica that this one dialled; None if the other side dialled. Raises Forgotten if
        the peer knows that this replica's disk has lost something.
        """
        self.refusals.clear(None, address)
        try:
            self._accept(hello, dialled, address)
        except Inquiry:
            raise
        except Refused as error:
            self.refusals.add(hello.name, hello.replica, address, str(error))
            raise
        self.refusals.clear(hello.name, address)

    def _accept(self, hello: Hello, dialled: int | None, address: str) -> None:
        if hello.cell_id != self._terms.cell_id:
            raise Refused(f"cell mismatch: got {hello.cell_id}, want {self._terms.cell_id}")
        if ROLL_CALL in hello.settings:
            raise Inquiry(f"{hello.name} only calls the roll")
        if self._notes is not None:
            self._check_lineage(self._notes, hello, dialled, address)
        if self._roster is not None and hello.members is not None:
            self._roster.hear(hello.replica, hello.members, hello.is_applied)
        seats = self._seats()
        self._check_identity(hello, seats)
        self._check_level(hello)
        self._check_settings(hello)
        if hello.replica > self._own if dialled is None else hello.replica == dialled < self._own:
            raise Inquiry(f"replica {hello.name} must wait to be called: the lower id calls")
        if self._notes is not None:
            self._notes.join_if_blank(hello.past)
            self._notes.check_own(self._own, hello.past)
            # One of them would adopt a generation later, and then hand its entries to a disk that is not in it.
            if hello.past.lives and not self._notes.past().generation:
                raise Inquiry(f"neither this replica nor {hello.name} has joined a generation yet")
        if dialled is None:
            self._check_call(hello)
        elif hello.replica != dialled:
            raise Refused(f"reached replica {hello.name}, want {seats[dialled].name if dialled in seats else dialled}")
        if self._notes is not None:
            if problem := self._notes.problem(hello.replica, hello.disk_id, hello.past):
                raise Refused(f"{hello.name}: {problem}")
            self._check_beginning(hello)
            self._notes.meet(hello.replica, hello.disk_id, hello.past)
            self._notes.log.meet_level(hello.replica, hello.level_max)
        if self._roster is not None:
            self._roster.meet(hello.replica, hello.past.epoch)
            self._roster.meet_witness(hello.name, hello.witness_since_ms)
            self._roster.founders[hello.name] = tuple(hello.settings.get(_FOUNDS_WITH, "").replace(",", " ").split())
        if dialled is None:
            self._counters[hello.replica, hello.disk_id, hello.channel] = hello.counter

    def _check_lineage(self, notes: Notes, hello: Hello, dialled: int | None, address: str) -> None:
        # Raises Forgotten if this replica must give up its log for the peer's, and Refused if each keeps its own.
        roster, past, known = self._roster, hello.past, self._known()
        kind = notes.dispute(past)
        if kind is None and notes.may_be_other_restore(self._own, hello.replica, hello.disk_id, past):
            kind = Dispute.OTHER_BACKUP
        is_founding_alone = len(self._terms.names) == 1 and not notes.begun()
        if kind is None and is_founding_alone and hello.begun and not self._lists_same_members(hello):
            kind = Dispute.FOUNDED_EARLIER  # it could not join that peer, and would begin a second cell
        # An empty disk that took a recovery from a caller would hand it on to the members that dial it.
        is_news = notes.may_adopt(past) and (known is None or known.generation != past.generation)
        must_adopt = kind is None and is_news and is_recovered(past.generation)
        if kind is not None or must_adopt:
            self._check_level(hello)
            # An old file with other members is how a second lineage comes about, so it must not hide one.
            self._check_settings(hello, with_members=must_adopt)
        is_found = dialled is not None and (roster is None or roster.is_member_at(dialled, hello.name, address))
        if is_found:
            self._doubted.discard(hello.replica)
        if must_adopt and is_found:
            notes.join_if_blank(past)
        elif must_adopt:
            kind = Dispute.RECOVERED
        if roster is None:
            notes.check_majority(hello.replica, hello.incarnation > 0 and hello.begun, past, len(self._terms.names))
        is_outvoted = roster is not None and roster.is_outvoted(hello, kind, is_found)
        if kind is None:
            return
        has_same_members = self._lists_same_members(hello)
        advice = "" if has_same_members else f"; the file must list {hello.settings.get('members')}"
        is_rival = _is_rival(notes, hello, kind)
        # One member is enough for a recovery, so it must not be that of a second cell with an old file.
        if is_outvoted or kind is Dispute.RECOVERED and not is_rival and is_found and has_same_members:
            if roster is not None:
                roster.give_way(hello.members)
            raise Forgotten(LOST[kind].format(new=new_flag()) + advice)
        self._check_settings(hello)
        if kind is Dispute.RECOVERED and hello.replica in self._seats():
            self._doubted.add(hello.replica)
        if is_rival:
            # Both count only the calls that the earlier lineage makes, since none of them reaches a drill.
            if is_found if kind is Dispute.RECOVERED else dialled is None and hello.called == self._own:
                self._count_rival(notes, hello, kind)
            raise Refused(f"{hello.name}: {RIVALS[kind]}")
        if not hello.begun and past.generation == FIRST_GENERATION and not past.founding:
            raise Refused(f"{hello.name} has a new disk, which must first adopt the generation of the cell")
        raise Refused(f"{hello.name}: {REFUSED[kind].format(new=new_flag())}")

    def _count_rival(self, notes: Notes, hello: Hello, kind: Dispute) -> None:
        # Ends a replica that would go on as a second cell. Raises Forgotten if it has only begun to copy that.
        if self._roster is None or not self._roster.is_outnumbered(hello, kind):
            return
        if kind is Dispute.ABANDONED and not (notes.begun() and notes.log.incarnation()):
            self._roster.give_way(hello.members)
            raise Forgotten("lost state: this disk was copying a recovered log, and the cell went on without that")
        self._on_outnumbered(OUTNUMBERED[kind])

    def _check_identity(self, hello: Hello, seats: Mapping[int, Seat]) -> None:
        own = None if self._roster is not None and self._roster.is_dismissed else seats.get(self._own)
        is_voter = hello.incarnation or hello.replica in seats and seats[hello.replica].is_voter
        is_needed = is_voter and not hello.is_applied
        if own is None or own.name != self._name or own.standing == REMOVED and not is_needed:
            raise Inquiry(f"this replica, {self._name}, is no member any more")
        if hello.replica not in seats or seats[hello.replica].name != hello.name:
            known = self._known()
            if known is not None and any(seat[:2] == (hello.replica, hello.name) for seat in known.seats):
                raise Inquiry(f"{hello.name} was removed")  # this replica's HELLO has told it so
            members = listing(seats.values())
            raise Refused(f"unknown replica {hello.name!r} (id {hello.replica}), expected one of [{members}]")
        if hello.replica == self._own:
            raise Refused(f"it is {hello.name}, as this replica: two run, or an address is wrong")
        if hello.incarnation > 1:
            raise Refused(f"{hello.name} begins with incarnation {hello.incarnation}, want 0 or 1")

    def _check_level(self, hello: Hello) -> None:
        own = self._levels()
        if hello.level_max < own.needed:
            raise Refused(
                f"{hello.name} runs a release that supports only level {hello.level_max}, and the cell was raised to "
                f"level {own.needed}, which can't be rolled back: run {RELEASES[own.needed]} or later there")
        if own.needed < LEVEL_MIN < own.supported and (problem := too_old_to_join(hello)):
            raise Refused(problem)
        if hello.past.level <= own.supported:
            return
        text = (
            f"{hello.name} has level {hello.past.level}, and this program supports only {own.supported}: a finished "
            "upgrade can't be rolled back; run the newer release")
        # An entry that is not chosen yet may never be, and another lineage may be an abandoned one.
        is_same_log = self._notes is not None and self._notes.past().lineage.is_like(hello.past.lineage)
        if hello.level > own.supported and is_same_log:
            self._on_outdated(text)
        raise Refused(text)

    def awaited(self) -> list[int]:
        """Return the replicas that this one must still hear from before it helps to begin a new cell."""
        notes = self._notes
        if not self._terms.begins_with_all or notes is None or notes.begun() or not notes.log.incarnation():
            return []
        return [id for id in range(1, len(self._terms.names) + 1) if id not in self._blank]

    def _check_beginning(self, hello: Hello) -> None:
        # A majority of blank disks may have been wiped, while a replica with the data is down. So a blank voter takes
        # only a peer with data, which makes it non-voting, until it has heard that no replica has any.
        if hello.begun:
            return
        if hello.incarnation:
            self._blank.add(hello.replica)
        if awaited := ", ".join(self._terms.names[id - 1] for id in self.awaited()):
            raise Refused(
                f"this replica has no data, and waits for {awaited}: a new cell begins when all its replicas "
                + worded("were started with --new", "run with `new`"))

    def _lists_same_members(self, hello: Hello) -> bool:
        # If a log has them, no configuration counts.
        return bool(hello.members or self._known()) or hello.settings.get("members") == self._terms.said()["members"]

    def _check_settings(self, hello: Hello, *, with_members: bool = True) -> None:
        # Further settings that the peer states belong to a later version.
        for key, want in self._terms.said().items():
            if key == "members" and (not with_members or self._lists_same_members(hello)):
                continue
            if key == "fsync" and (FSYNC_LOGGED in hello.settings or self.is_fsync_logged()):
                continue
            got = hello.settings.get(key)
            if got is None:
                raise Refused(f"{hello.name} does not state its {key} (here it is {want})")
            if got != want:
                cure = f"; {FSYNC_CURE}" if key == "fsync" else ""
                raise Refused(f"{key} mismatch: {hello.name} has {got}, this replica has {want}{cure}")

    def _check_call(self, hello: Hello) -> None:
        if hello.called != self._own:  # else a host at a dead replica's address could relay the call to this one
            raise Refused(f"{hello.name} called replica {hello.called}, this is {self._own}: an address is wrong")
        if hello.channel >= CHANNELS:
            raise Refused(f"unknown channel {hello.channel}")
        newest = self._counters.get((hello.replica, hello.disk_id, hello.channel), 0)
        if hello.counter >= COUNTER_END:
            raise Refused(f"connection {hello.counter} of {hello.name}: no directory was started so often")
        if hello.counter <= newest:
            raise Refused(
                f"connection {hello.counter} of {hello.name} is not newer than {newest}: "
                "a late one, or a copied or rolled-back data directory"
            )
