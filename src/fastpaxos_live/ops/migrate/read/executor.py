"""Executes single requests of a file on collections, with the commands of the reference core."""

from itertools import takewhile

from ....codec.ops import DEADLINE_MAX, op_decode
from ....reference.commands.apply import run
from ....reference.commands.dispatch import encode
from ....reference.commands.dump_items import KINDS, NAMES, fill, items_of
from ....reference.commands.request import READ, WRITE
from ....reference.store import fields
from ....reference.store.collection import Collection
from ....reference.store.databases import Databases
from ....spec.events import EVENT_RESTORE
from ....spec.levels import LEVEL_MAX
from ....spec.limits import BULK_BYTES_MAX
from ..compound import Compound, Items, distinct
from .tally import now_ms


class Live:
    """A collection in the form that commands can change."""

    def __init__(self, collection: Collection) -> None:
        self.collection = collection
        self.type = NAMES[collection.type]

    def copy(self) -> Live:
        """Return another one with the same members."""
        return Live(self.collection.share())

    def items(self) -> Items:
        """Return its members."""
        return Items(items_of(self.collection))


class Executor:
    """A store that is empty between two requests."""

    def __init__(self, *, _is_logged: bool = False) -> None:
        self._is_logged = _is_logged
        self._all = Databases(0)
        self._all.level = LEVEL_MAX
        self._store = self._all.of(0)
        self._operation = b""
        self._time_ms = 0

    def prepare(self, request: list[bytes]) -> list[bytes]:
        """Return the keys of the next request. Raises ValueError with the server's error."""
        kind, data = encode(request, 2, BULK_BYTES_MAX)
        if kind not in (READ, WRITE):
            raise failure_of(data)
        # In a server's log, a field stays although its deadline has passed by now: HPERSIST may follow.
        self._operation, self._time_ms = data, 0 if self._is_logged and _has_absolute_deadline(request) else now_ms()
        return [*dict.fromkeys(key for key, _ in op_decode(data, 0).items)]

    def put(self, key: bytes, value: bytes | Live | Compound, expires: bool) -> None:
        """Give one of those keys its value. It does not expire here."""
        if isinstance(value, bytes):
            self._store.put(key, value, DEADLINE_MAX * expires)
            return
        collection = value.collection if isinstance(value, Live) else Collection(KINDS[value.type])
        if isinstance(value, Compound):
            fill(collection, distinct(value.type, value.items))
        self._store.put_collection(key, collection, DEADLINE_MAX * expires, EVENT_RESTORE)

    def execute(self) -> ValueError | None:
        """Execute the request, and return its error."""
        reply = bytearray()
        run(self._all, self._operation, 0, self._time_ms, 2, reply)
        return failure_of(reply) if reply.startswith(b"-") else None

    def take(self, key: bytes) -> tuple[bytes | Live | None, bool]:
        """Remove one of those keys; return its value, and whether it has kept its deadline."""
        collection, expires = self._store.peek_collection(key), self._store.deadline(key) > 0
        if collection is not None and fields.timed(collection):
            expires = fields.key_deadline(collection) > 0
        value = self._store.string(key) if collection is None else Live(collection)
        self._store.delete(key)
        return value, expires


def _has_absolute_deadline(request: list[bytes]) -> bool:
    name, options = request[0], takewhile(lambda word: word != b"fields", map(bytes.lower, request[2:]))
    if name in (b"hsetex", b"hgetex"):
        return not {b"exat", b"pxat"}.isdisjoint(options)
    return name in (b"hexpireat", b"hpexpireat")


def failure_of(reply: bytes | bytearray) -> ValueError:
    return ValueError(reply[1:].removeprefix(b"ERR ").strip().decode(errors="replace") or "it is no write")
