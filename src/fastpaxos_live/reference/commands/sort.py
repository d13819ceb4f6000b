"""SORT and SORT_RO."""

from dataclasses import dataclass, field
from typing import Any, NamedTuple

from ...codec.collection import Collection
from ...codec.ops import Operation
from ...codec.reply import array, bulk, integer
from ...codec.score import parse_score
from ...spec.collections import TYPE_LIST, TYPE_NONE, TYPE_SET, TYPE_ZSET
from ...spec.errors import ADVICE_CLIENT, ERR_SYNTAX
from ...spec.events import EVENT_SORTSTORE
from ...spec.operations import READS
from ...spec.types import sort as spec
from ..store.store import Store
from .call import Call, Handled
from .collections import collection, field_named, store, string_named, type_at
from .options import Options
from .request import Encoded, Refused, Request, option_of

_TAKES = {b"LIMIT": 2, b"BY": 1, b"GET": 1, b"STORE": 1}  # arguments after an option


def _star_of(pattern: bytes) -> int:
    # Redis searches a pattern as a C string, which ends at a NUL.
    return pattern.partition(b"\0")[0].find(b"*")


def encode_sort(request: Request) -> Encoded:
    # Only the keys and the operation are found here. Errors are left to the run.
    args, at, store_at, first = request.args, 2, 0, b""
    while at + 1 < len(args):
        option = option_of(args[at])
        if option == b"STORE" and request.row.opcode == spec.OP_SORTSTORE:
            store_at = at
        elif option == b"GET" or option == b"BY" and _star_of(args[at + 1]) >= 0:
            first = first or option
        at += 1 + _TAKES.get(option, 0)
    flags = spec.SORT_GETS_FIRST if first == b"GET" else 0
    if store_at:
        opcode = spec.OP_SORTSTORE_BY if first else spec.OP_SORTSTORE
        return request.keyed(opcode, flags, store_at - 2, 1, 1, store_at + 1)
    return request.keyed(spec.OP_SORT_BY if first else spec.OP_SORT, flags, 0, 1, 1)


class _Pattern(NamedTuple):
    """What BY or GET looks up for a member."""

    is_member: bool  # it is "#"
    has_star: bool  # otherwise it finds nothing
    before: bytes  # of the key, around the member
    after: bytes
    field: bytes  # empty: the key has a string


def _pattern(text: bytes) -> _Pattern:
    star, searched = _star_of(text), text.partition(b"\0")[0]
    arrow = searched.find(b"->", star + 1)
    end = arrow if 0 <= arrow < len(searched) - 2 else len(text)
    return _Pattern(searched == b"#", star >= 0, text[:star], text[star + 1 : end], text[end + 2 :])


@dataclass
class _Sorting:
    """A request, and the work that it has done."""

    call: Call
    by: _Pattern | None = None
    gets: list[_Pattern] = field(default_factory=list)
    sorts: bool = True  # BY with a constant keeps the order
    is_alpha: bool = False
    is_descending: bool = False
    first: int = 0  # of the results, by LIMIT
    count: int = -1
    size: int = 0  # bytes so far

    def read_options(self) -> None:
        call, options = self.call, Options(self.call.words, 0)
        while options.left:
            stored = options.at != call.arg  # the last destination is a key, not a word
            if options.take(b"ASC"):
                self.is_descending = False
            elif options.take(b"DESC"):
                self.is_descending = True
            elif options.take(b"ALPHA"):
                self.is_alpha = True
            elif call.opcode not in READS and options.take(b"STORE", stored):
                options.skip(stored)
            elif options.take(b"LIMIT", 2):
                self.first, self.count = options.integer(), options.integer()
            elif options.take(b"BY", 1):
                self.by = _pattern(options.text())
                self.sorts &= self.by.has_star
            elif options.take(b"GET", 1):
                self.gets.append(_pattern(options.text()))
            else:
                raise Refused(ERR_SYNTAX)

    def open(self) -> Collection:
        """Read the request, and return its collection."""
        self.read_options()
        call, kind = self.call, type_at(self.call, 0)
        c = collection(call, 0, kind if kind in (TYPE_SET, TYPE_ZSET) else TYPE_LIST)
        if c.type == TYPE_SET and not self.sorts and (call.opcode not in READS or call.all.beneath is not None):
            self.sorts, self.is_alpha, self.by = True, True, None  # as in Redis, for STORE and in scripts
        self.first = min(max(self.first, 0), c.count)
        self.count = c.count - self.first if self.count < 0 else min(self.count, c.count - self.first)
        return c

    def steps(self, c: Collection) -> int:
        taken = c.count * (2 if self.by else 1) if self.sorts else self.count
        return taken + self.count * len(self.gets)

    def spend(self, size: int) -> None:
        self.size += size
        if self.size > spec.SORT_BYTES_MAX:
            raise Refused(self.call.advised(spec.ERR_SORT_STEPS, ADVICE_CLIENT))

    def look_up(self, pattern: _Pattern, member: bytes) -> bytes | None:
        value = member if pattern.is_member else None
        if pattern.has_star:
            key = pattern.before + member + pattern.after
            self.spend(len(key) + len(pattern.field))
            value = field_named(self.call, key, pattern.field) if pattern.field else string_named(self.call, key)
        self.spend(len(value or b""))
        return value

    def order(self, member: bytes) -> Any:
        weight = self.look_up(self.by, member) if self.by else member
        if self.is_alpha:  # ties keep their order
            return weight is not None, weight or b""
        text = (weight or b"").partition(b"\0")[0]
        score = parse_score(text.lstrip()) if text else 0.0
        if score is None:
            raise Refused(spec.ERR_SORT_SCORE)
        return score, member

    def results(self) -> list[bytes | None]:
        c = self.open()
        if self.steps(c) > spec.SORT_STEPS_MAX:
            raise Refused(self.call.advised(spec.ERR_SORT_STEPS, ADVICE_CLIENT))
        first, end = self.first, self.first + self.count
        if self.sorts:
            self.spend(c.total_bytes)
            members = sorted((one.member for one in c.walk()), key=self.order, reverse=self.is_descending)[first:end]
        else:
            is_reversed = self.is_descending and c.type != TYPE_SET
            records = c.slice(c.count - end, c.count - first)[::-1] if is_reversed else c.slice(first, end)
            members = [record.member for record in records]
            self.spend(sum(map(len, members)))
        found = [self.look_up(get, member) for member in members for get in self.gets]
        self.call.afford(spec.SORT_STEP_VISITS * self.steps(c), 0, self.size)  # only to count the work
        return found if self.gets else [*members]


def run_sort(call: Call) -> bytes:
    return array([call.null if value is None else bulk(value) for value in _Sorting(call).results()])


def run_sortstore(call: Call) -> bytes:
    results, made = _Sorting(call).results(), Collection(TYPE_LIST)
    for rank, value in enumerate(results):
        made.insert(rank, value or b"")
    call.changed(len(results) or type_at(call, 1) != TYPE_NONE)
    store(call, 1, made, EVENT_SORTSTORE)
    return integer(len(results))


def visits_sort(call: Call) -> int:
    sorting = _Sorting(call)
    return spec.SORT_STEP_VISITS * sorting.steps(sorting.open())


def handled_sort(op: Operation, lengths: list[int]) -> Handled:
    return Handled(spec.SORT_BYTES_MAX)


def cost_sort(store: Store, op: Operation, lengths: list[int], usual: int) -> int:
    return spec.SORT_COST
