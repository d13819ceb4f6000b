"""The roll call before a replica opens a directory that is below LEVEL_MIN.

Its next master will raise that cell, after which the release that wrote it can't run it. A replica can't tell by
itself whether all were stopped for that, or it was restarted alone by mistake. So it first exchanges HELLOs with its
peers, and changes no file until a majority runs this release, and none that answers an older one.
"""

from collections.abc import Iterable

from ..spec.levels import LEVEL_MAX
from .handshake import ROLL_CALL, Handshake, Hello, Inquiry, Terms, too_old_to_join
from .refusals import Refusals
from .seats import Seat
from .tokens import Tokens


class RollCall:
    """Takes the place of a `Greeter`, and accepts no connection.

    Its HELLO states no terms and nothing of its disk. So every release refuses it, and notes nothing about it.
    """

    def __init__(self, terms: Terms, own: Seat, seats: Iterable[Seat]) -> None:
        self.refusals = Refusals()
        self.older = ""  # why this replica must end
        self.tokens = Tokens()
        self._terms = terms
        self._hello = Hello(terms.cell_id, own.id, own.name, 0, {ROLL_CALL: "1"}, level_max=LEVEL_MAX)
        self._seats = {seat.id: seat for seat in seats}
        self._present = {own.id}
        # A peer with data has ended its own roll call. That is enough: it may know of a change of the members.
        self._is_decided = False

    def missing(self) -> list[Seat]:
        """Return the members that have not answered."""
        return [seat for id, seat in self._seats.items() if id not in self._present]

    def has_majority(self) -> bool:
        """Return whether enough have answered for the cell to be raised."""
        voters = {id for id, seat in self._seats.items() if seat.is_voter}
        return self._is_decided or 2 * len(voters & self._present) > len(voters)

    def call(self, peer: int, channel: int, counter: int, nonce: bytes) -> Handshake:
        """See `Greeter.call`."""
        return Handshake(self._terms.key, self._hello._replace(called=peer), nonce, calls=True)

    def answer(self, nonce: bytes) -> Handshake:
        """See `Greeter.answer`."""
        return Handshake(self._terms.key, self._hello, nonce, calls=False, other_key=self._terms.other_key)

    def inquires(self) -> bool:
        """See `Greeter.inquires`."""
        return True

    def doubts(self, peer: int) -> bool:
        """See `Greeter.doubts`."""
        return False

    def accept(self, hello: Hello, dialled: int | None = None, address: str = "") -> None:
        """Note a peer's HELLO. Always raises Inquiry."""
        seat = self._seats.get(hello.replica)
        is_member = seat is not None and seat.name == hello.name and hello.replica != self._hello.replica
        if hello.cell_id == self._terms.cell_id:
            if problem := too_old_to_join(hello):
                self.older = self.older or problem * is_member
            else:
                self._present |= {hello.replica} if is_member else set()
                self._is_decided |= hello.begun
        raise Inquiry("this replica only calls the roll")
