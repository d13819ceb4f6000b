"""The production handshake of the replicas of a cell, and the attempts of processes that don't belong there.

Each process of a replica has its Greeter and numbers its calls. Nonces have their own source of randomness.
"""

from collections.abc import Mapping
from random import Random

from ...peers.handshake import (
    CALLED_HELLO,
    CALLER_HELLO,
    CALLER_PROOF,
    COUNTER_SHIFT,
    NONCE_BYTES,
    SECRET_BYTES,
    Greeter,
    Handshake,
    Hello,
    Refused,
    Terms,
    handshake_key,
    hello_frame,
    mac_of,
    short_frame,
)
from ...peers.notes import Notes
from ...spec.formats import CHALLENGE, PROOF
from ...spec.levels import LEVEL_MAX
from ..checks.invariants import Violation
from ..checks.trace import frames_of

Heard = dict[int, list[bytes]]
"""By replica: its messages in a handshake that succeeded."""


def name_of(replica: int) -> str:
    """Return the name of a replica in the configuration."""
    return f"r{replica}"


class Handshakes:
    """The handshakes of one cell, and the members that they admit."""

    def __init__(self, cell_id: int, replicas: int, settings: Mapping[str, str]) -> None:
        self._random = Random(f"{cell_id} handshakes")
        names = tuple(name_of(replica) for replica in range(1, replicas + 1))
        key = handshake_key(cell_id, self._random.randbytes(SECRET_BYTES))
        self.terms = Terms(cell_id, names, key, settings)
        self.greeters: dict[int, Greeter] = {}  # by replica, of its newest process
        self.counters: dict[int, int] = {}
        # By replica, of its newest process: incarnation and notes. Before the first one only strangers claim to be it.
        self.processes: dict[int, tuple[int, Notes]] = {}
        self.seats: dict[int, tuple[int, str]] = {}  # by machine: its id and name, unless it is a founder
        self.reused: set[int] = set()  # ids that have had more than one machine
        self.heard: dict[tuple[int, int, int], Heard] = {}  # by caller, called and channel: the newest

    def begin(self, replica: int, boots: int, incarnation: int, notes: Notes, greeter: Greeter | None = None) -> None:
        """Begin that process of `replica`, with the greeter of its host: its calls are newer than all before."""
        self.processes[replica] = incarnation, notes
        self.greeters[replica] = greeter or Greeter(self.terms, replica, incarnation, notes)
        self.counters[replica] = boots << COUNTER_SHIFT

    def call(self, low: int, high: int, channel: int) -> Handshake:
        """Begin a call of machine `low` to the replica with the id `high`."""
        self.counters[low] += 1
        return self.greeters[low].call(high, channel, self.counters[low], self._nonce())

    def answer(self, high: int) -> Handshake:
        """Begin the answer of `high` to a call."""
        return self.greeters[high].answer(self._nonce())

    def hello_of(self, replica: int) -> Hello:
        """Return the HELLO of a replica."""
        id, name = self.seats.get(replica, (replica, name_of(replica)))
        hello = Hello(self.terms.cell_id, id, name, 1, self.terms.said(), level_max=LEVEL_MAX)
        if replica not in self.processes:
            return hello
        incarnation, notes = self.processes[replica]
        return hello._replace(
            incarnation=incarnation, disk_id=notes.disk_id, past=notes.past(), level_max=notes.log.levels().supported)

    def impostor(self, hello: Hello, key: bytes | None = None) -> Impostor:
        """Return a process that claims to be `hello`; without a key it has the cell's."""
        return Impostor(hello, key or self.terms.key, self._nonce())

    def wrong_key(self, random: Random) -> bytes:
        """Return the key of a process that doesn't know the secret: random, or made from the cell id alone."""
        return handshake_key(self.terms.cell_id, random.choice((None, random.randbytes(SECRET_BYTES))))

    def _nonce(self) -> bytes:
        return self._random.randbytes(NONCE_BYTES)


class Impostor:
    """A process that speaks as a member would, and believes everything. It plays either side."""

    def __init__(self, hello: Hello, key: bytes, nonce: bytes) -> None:
        self._hello = hello
        self._key = key
        self._nonce = nonce
        self._nonces = b""
        self._calls = False

    def begin(self) -> bytes:
        """Make a call."""
        self._calls = True
        return short_frame(CHALLENGE, self._nonce)

    def reply(self, said: bytes) -> bytes:
        """Return the answer to a message of the other side."""
        (kind,) = {fields[0] for _, _, fields in frames_of(said)}
        if kind == CHALLENGE:
            nonce = said[-NONCE_BYTES:]
            self._nonces = self._nonce + nonce if self._calls else nonce + self._nonce
        if self._calls and kind == CHALLENGE:
            return short_frame(PROOF, mac_of(self._key, CALLER_PROOF, self._nonces))
        if kind == CHALLENGE:
            return short_frame(CHALLENGE, self._nonce)
        return hello_frame(self._hello, self._key, CALLER_HELLO if self._calls else CALLED_HELLO, self._nonces)


class Recording:
    """A process that repeats recorded messages, one after the other."""

    def __init__(self, pieces: list[bytes]) -> None:
        self._pieces = list(pieces)

    def begin(self) -> bytes:
        """Make a call."""
        return self.reply(b"")

    def reply(self, said: bytes) -> bytes:
        """Return the next message, whatever the other side said."""
        return self._pieces.pop(0) if self._pieces else b""


def feed_whole(handshake: Handshake, data: bytes) -> bytes:
    """Feed data that may contain more than the handshake wants at once, and return the answer.

    Raises Refused.
    """
    said = b""
    while data and handshake.wanted:
        piece, data = data[: handshake.wanted], data[handshake.wanted :]
        said += handshake.feed(piece)
    assert not data, "nothing may be sent after a handshake before it is over"
    return said


def says_nonce_only(said: bytes) -> bool:
    """Return whether a message contains nothing but a nonce, as it must until the other side has proved something."""
    return said in (b"", short_frame(CHALLENGE, said[-NONCE_BYTES:]))


def judge(greeter: Greeter, handshake: Handshake, dialled: int | None) -> None:
    """Check that the handshake leads to a member. Raises Refused."""
    if handshake.peer is None:
        raise Refused(handshake.end_text())
    greeter.accept(handshake.peer, dialled)


def try_call(greeter: Greeter, called: Handshake, other: Impostor | Recording) -> None:
    """Let a process make a call. Raises Refused, or Violation if it learns something before it proved anything."""
    said = other.begin()
    while said and called.wanted:
        answer = feed_whole(called, said)
        if not called.proved and not says_nonce_only(answer):
            raise Violation(f"{answer!r} is sent to a caller that proved nothing")
        said = other.reply(answer) if answer else b""
    judge(greeter, called, None)


def try_answer(greeter: Greeter, caller: Handshake, other: Impostor | Recording, dialled: int) -> None:
    """Let a process answer at the address of `dialled`. Raises Refused."""
    said = caller.begin()
    while said and caller.wanted:
        answer = other.reply(said)
        said = feed_whole(caller, answer) if answer else b""
    judge(greeter, caller, dialled)
