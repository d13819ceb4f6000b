"""From the requests of a sample to those of a workload.

Nothing is copied but the names of commands and options, common words in keys, and rounded times and counts. A word
whose meaning has no rule here keeps its command out of the workload.
"""

import re
from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, field
from statistics import fmean, median_low
from typing import NamedTuple

from fastpaxos_live.spec.syntax import Argument

from ..load.arguments import TOKEN
from ..load.generator import KINDS_MAX
from ..load.redis_benchmark import VALUE_BYTES
from ..load.workload import KEY, Keyspace, Words
from ..load.workload_file import VALUE_BYTES_MAX
from .calls import SERVER, UNFIT, Call, Seen, seen_in
from .patterns import ID, PREFIX, Patterns, fitted
from .traffic import TOO_LONG, TOO_MANY, Traffic, Word

OTHER_KEY = "__other_key__"
MEMBERS_MAX = 16  # of each collection of a pattern with many keys
ELEMENTS = 10  # of each of its lists and streams
BACKLOG = 1000  # of a single list or stream, so that its readers find something
BLOCK_MS = 2  # a wait for data counts as latency, so it must stay below a usual aim; Redis 7.0 rounds 1 ms down to 0
FILL_BYTES_MAX = 256 << 20
KEY_BYTES = 100  # that a store needs besides a value, about
REQUEST_CHARACTERS_MAX = 12_000
SCORE = "__int:1-1000000__"

# By the name of an argument in the table of commands.
_DATA = frozenset(("value", "element", "pivot"))
_MEMBERS = frozenset(("field", "member", "member1", "member2"))
_LIFETIMES = frozenset(("seconds", "milliseconds"))
_CONSTANTS = {
    "increment": "1", "decrement": "1", "float": "1", "integer": "1", "weight": "1", "bit": "1", "cursor": "0",
    "timeout": str(BLOCK_MS / 1000), "pattern": "*", "score": SCORE, "group": "group1", "consumer": "consumer1",
    "unix-time-seconds": "4000000000", "unix-time-milliseconds": "4000000000000", "digest": "0" * 16,
    "longitude": "13.__int:100-999__", "latitude": "52.__int:100-999__", "radius": "10", "width": "10", "height": "10",
}  # fmt: skip
_AMOUNTS = frozenset(
    "count start stop end min max index offset limit len rank num-matches min-idle-time ms threshold".split()
)
_EXACT = frozenset(("numkeys", "numfields", "numids"))  # the file shows them anyway
_SPECIAL = frozenset(("-inf", "+inf", "inf", "-", "+", "$", ">"))
_ONLY_WRITING = frozenset(
    "set setex psetex setnx mset msetnx msetex del unlink incr incrby decr decrby incrbyfloat lpush rpush sadd zadd "
    "hset hmset xadd pfadd geoadd expire pexpire expireat pexpireat watch".split()
)
_ON_COUNTERS = frozenset("get getset getex getdel set setex psetex setnx mget".split())
_OF_GROUPS = frozenset("xreadgroup xack xackdel xnack xpending xclaim xautoclaim".split())
_REMOVING = frozenset("del unlink expire pexpire".split())


@dataclass(eq=False)
class Family:
    """The keys of one pattern and type."""

    pattern: str
    type: str
    uses: Counter[str] = field(default_factory=Counter)  # how often a client chose each key, so without repeats
    members: Counter[tuple[str, str]] = field(default_factory=Counter)  # by key and member
    sizes: list[int] = field(default_factory=list)  # of the values that were written
    commands: set[str] = field(default_factory=set)
    suffix: str = ""  # if its pattern has several types

    @property
    def is_single(self) -> bool:
        """Whether it is one key. The members of such a collection are drawn as keys are."""
        return ID not in self.pattern

    def key(self, placeholder: str = KEY) -> str:
        """Return its keys, as the file has them."""
        return PREFIX + self.pattern.replace(ID, placeholder) + self.suffix

    def members_of_each(self) -> int:
        """Return how many members each of its collections is assumed to have."""
        if self.type == "hash" and len(fields := {member for _, member in self.members}) <= MEMBERS_MAX:
            return max(1, len(fields))
        return max(1, min(MEMBERS_MAX, round(len(self.members) / len(self.uses))))


class Slot(NamedTuple):
    """A word of a request: a text, or something that is known only from all requests of its kind."""

    text: str = ""
    family: Family | None = None  # of a key or a member
    what: str = ""  # "key", "member", "data", "lifetime" or "amount"
    number: int = 0  # the size of data, or the value of a number


@dataclass
class Kind:
    """Requests with the same commands, options and patterns."""

    script: str
    weight: float = 0.0
    instances: list[list[list[Slot]]] = field(default_factory=list)
    commands: list[Words] = field(default_factory=list)
    keyspace: str = ""

    def names(self) -> list[str]:
        """Return the names of its commands, also that of a script."""
        return ["evalsha"] * (self.script == "source") + [slots[0].text.lower() for slots in self.instances[0]]

    def families(self) -> list[Family]:
        """Return the families of its keys."""
        return [*dict.fromkeys(slot.family for slots in self.instances[0] for slot in slots if slot.family)]


class Model:
    """The requests, keys and data that stand for some traffic, and the commands that are left out."""

    def __init__(self, traffic: Traffic, allowed: Collection[str] = ()) -> None:
        self.left_out: Counter[tuple[str, str]] = Counter(traffic.skipped)  # by name and reason
        self.setup: list[Words] = []
        self.keyspaces: dict[str, Keyspace] = {}
        self.keys_seen: dict[str, int] = {}  # by keyspace
        self.is_shrunk = False  # it has fewer keys than it should, for FILL_BYTES_MAX
        seen = list(seen_in(traffic, self.left_out))
        self._families = _families(seen, allowed)
        self.kinds = self._kinds(seen)
        self._add_keyspaces()

    def _leave_out(self, names: Sequence[str], weight: float, why: str) -> None:
        for name in names:
            self.left_out[name, why] += weight  # type: ignore[assignment]

    def _kinds(self, seen: Sequence[Seen]) -> list[Kind]:
        slotted = []
        for one in seen:
            found = [self._slots(call) for call in one.calls]
            self._leave_out([call.name for call, of in zip(one.calls, found, strict=True) if not of], one.weight, UNFIT)
            if any(slot.family for slots in found for slot in slots):
                slotted.append((one, [slots for slots in found if slots]))
            else:  # only the brackets of a transaction remain, or a script whose calls are all left out
                self._leave_out([slots[0].text.lower() for slots in found if slots], one.weight, SERVER)
                self._leave_out(["evalsha"] * (one.script == "source"), one.weight, UNFIT)
        for by_size in True, False:  # values of very different sizes get their own requests, as far as there is room
            kinds: dict[object, Kind] = {}
            for one, commands in slotted:
                kind = kinds.setdefault((one.script, *(_outline(of, by_size) for of in commands)), Kind(one.script))
                kind.weight += one.weight
                kind.instances.append(commands)
            if len(kinds) <= KINDS_MAX:
                break
        kept: list[Kind] = []
        for kind in sorted(kinds.values(), key=lambda kind: -kind.weight * len(kind.instances[0])):
            kind.commands = _commands(kind) if len(kept) < KINDS_MAX else []
            if 0 < sum(len(word) + 4 for words in kind.commands for word in words) <= REQUEST_CHARACTERS_MAX:
                kept.append(kind)
            else:
                self._leave_out(kind.names(), kind.weight, TOO_LONG if kind.commands else TOO_MANY)
        return kept

    def _slots(self, call: Call) -> list[Slot]:
        # Returns nothing if a word has no rule.
        families = [self._families[call.name, key] for key in call.keys()]
        if call.name in _REMOVING and any(family.commands & _OF_GROUPS for family in families):
            return []  # the group would go with its stream
        slots, keys, tokens = [], iter(families), call.tokens()
        for word, meaning in zip(call.words, call.meanings, strict=True):
            if meaning.type == "key":
                slots.append(Slot(word.text, next(keys), "key"))
            elif meaning is TOKEN:
                slots.append(Slot(word.text.upper()))
            elif slot := _slot(call, tokens, word, meaning, families[0]):
                slots.append(slot)
            else:
                return []
        return slots

    def _add_keyspaces(self) -> None:
        # Patterns that occur in one request share its key, and so their keyspace.
        groups = {family: {family: None} for kind in self.kinds for family in kind.families()}
        for kind in self.kinds:
            drawn = [family for family in kind.families() if not family.is_single or family.members]
            joined = {member: None for family in drawn for member in groups[family]}
            groups |= dict.fromkeys(joined, joined)
        spaces = {}
        for group in {id(group): [*group] for group in groups.values()}.values():
            uses = max((_drawn(family) for family in group), key=len)
            counts = [max(1, count) for count in uses.values()]  # the sample may have only the repeat of a key
            keys, zipf = fitted(counts) if uses else (BACKLOG if group[0].type in ("list", "stream") else 1, 0)
            fill = tuple(words for family in group for words in self._fill(family))
            if uses or fill:
                name = _name(group[0], self.keyspaces)
                self.keyspaces[name], self.keys_seen[name] = Keyspace(name, keys, zipf, fill), len(uses)
                spaces |= dict.fromkeys(group, name) if uses else {}
        for kind in self.kinds:
            kind.keyspace = next((spaces[family] for family in kind.families() if family in spaces), "")
        self._shrink()

    def _fill(self, family: Family) -> Iterator[Words]:
        # Yields the commands that write one key of a family, or one member of a single collection.
        key, has_group = family.key(), bool(family.commands & _OF_GROUPS)
        if has_group:
            begin = [("DEL", key), ("XGROUP", "CREATE", key, _CONSTANTS["group"], "$", "MKSTREAM")]
            self.setup += begin * family.is_single
            yield from begin * (not family.is_single)
        if family.commands <= _ONLY_WRITING:
            return
        data = _data(family.sizes or [VALUE_BYTES])
        members = [KEY] if family.is_single else [f"m{at + 1}" for at in range(family.members_of_each())]
        repeats = 1 if family.is_single else ELEMENTS
        place = _CONSTANTS["longitude"], _CONSTANTS["latitude"]
        yield from {
            "string": [("SET", key, data)],
            "counter": [("SET", key, "1")],
            "hash": [("HSET", key, *(word for member in members for word in (member, data)))],
            "list": [("RPUSH", key, *[data] * repeats)],
            "set": [("SADD", key, *members)],
            "zset": [("ZADD", key, *(word for member in members for word in (SCORE, member)))],
            "geo": [("GEOADD", key, *(word for member in members for word in (*place, member)))],
            "stream": [("XADD", key, "*", "m1", data)],
            "hll": [("PFADD", key, *members)],
        }[family.type]

    def _shrink(self) -> None:
        def size(space: Keyspace) -> int:
            sizes = re.findall(r"__data:(?:\d+-)?(\d+)__", " ".join(word for words in space.fill for word in words))
            return space.keys * (sum(map(int, sizes)) + KEY_BYTES * len(space.fill))

        if (total := sum(map(size, self.keyspaces.values()))) > FILL_BYTES_MAX:
            self.is_shrunk = True
            for name, one in self.keyspaces.items():
                self.keyspaces[name] = Keyspace(name, max(1, one.keys * FILL_BYTES_MAX // total), one.zipf, one.fill)


def _families(seen: Sequence[Seen], allowed: Collection[str]) -> dict[tuple[str, str], Family]:
    """Return the family of each key, by the name of a command that has it, and the key."""
    calls = [call for one in seen for call in one.calls]
    patterns = Patterns((key for call in calls for key in call.keys()), allowed).of
    of_key: dict[str, str] = {}
    of_pattern: dict[str, Counter[str]] = defaultdict(Counter)
    for call in calls:
        for key in call.keys() if call.type else ():
            of_key[key] = "counter" if of_key.get(key) == "counter" and call.type == "string" else call.type
    # A short capture sees many counters only as they are set or read. Their pattern shows what they are.
    counting = {patterns[key] for key, kind in of_key.items() if kind == "counter"}
    texts = {key for call in calls if call.type == "string" and not _suits_counter(call) for key in call.keys()}
    for key, kind in of_key.items():
        if kind == "string" and patterns[key] in counting and key not in texts:
            of_key[key] = kind = "counter"
        of_pattern[patterns[key]][kind] += 1
    families: dict[tuple[str, str], Family] = {}
    found, named = {}, set()
    for call, is_repeat in ((call, one.is_repeat) for one in seen for call in one.calls):
        for key in call.keys():
            pattern, types = patterns[key], of_pattern[patterns[key]]
            kind = call.type or of_key.get(key) or max(types, key=types.__getitem__, default="string")
            if call.name in _ON_COUNTERS and of_key[key] == "counter":
                kind = "counter"
            if (pattern, kind) not in families:
                families[pattern, kind] = Family(pattern, kind, suffix=f":{kind}" * (pattern in named))
                named.add(pattern)
            found[call.name, key] = family = families[pattern, kind]
            family.uses[key] += not is_repeat
            family.commands.add(call.name)
        if keys := call.keys():
            _note_contents(call, found[call.name, keys[0]], keys[0])
    return found


def _suits_counter(call: Call) -> bool:
    values = (word.text for word, meaning in zip(call.words, call.meanings, strict=True) if meaning.name in _DATA)
    return call.name in _ON_COUNTERS and all(re.fullmatch(r"-?[0-9]{1,18}", text) for text in values)


def _note_contents(call: Call, family: Family, key: str) -> None:
    for word, meaning in zip(call.words, call.meanings, strict=True):
        if meaning.name in _MEMBERS and family.type != "stream" or meaning.name == "element" and family.type == "hll":
            family.members[key, word.text] += 1
        elif meaning.name in _DATA:
            family.sizes.append(word.size)


def _drawn(family: Family) -> Counter[str] | Counter[tuple[str, str]]:
    return family.members if family.is_single else family.uses


def _name(family: Family, taken: Collection[str]) -> str:
    name = "-".join(re.findall("[a-z0-9]+", family.pattern)[:5]) or "keys"
    return next(one for one in (name, *(f"{name}-{n}" for n in range(2, len(taken) + 3))) if one not in taken)


def _slot(call: Call, tokens: set[str], word: Word, meaning: Argument, family: Family) -> Slot | None:
    name, text = meaning.name, word.text
    if name in _EXACT:
        return Slot(str(int(text)), what="count")
    if meaning.type == "integer" and name == "value":  # a bit, or a field of bits
        return Slot("1")
    if name == "encoding":
        return Slot(text) if re.fullmatch(r"[iu]\d\d?", text) else None
    if name in _MEMBERS or name == "element" and family.type == "hll":
        is_counter = call.name.startswith("hincr")  # it must not meet a field with data
        return Slot("n" * is_counter or "m", family, "member")
    if name in _DATA:
        return Slot("__int:1-1000__") if family.type == "counter" else Slot(what="data", number=word.size)
    if name == "milliseconds" and family.type == "stream" and call.type:
        return Slot(str(BLOCK_MS))
    if name in _CONSTANTS:
        return Slot(_CONSTANTS[name])
    if bound := _bound(call, tokens, name, text):
        return Slot(bound)
    if name in _LIFETIMES | _AMOUNTS and re.fullmatch(r"-?[0-9]{1,18}", text):
        return Slot(name, what="lifetime" if name in _LIFETIMES else "amount", number=int(text))
    return None


def _bound(call: Call, tokens: set[str], name: str, text: str) -> str:
    # Returns the end of a range of scores, members or ids; "" for any other word.
    is_by_lex = "lex" in call.name or "BYLEX" in tokens
    is_of_scores = call.type == "zset" and (
        name in ("min", "max") and call.name != "zrangestore" or "BYSCORE" in tokens
    )
    if call.type == "stream" and (name in ("id", "start", "end") or name == "threshold" and "MINID" in tokens):
        if text in _SPECIAL and name != "threshold":
            return text
        is_paged = "COUNT" in tokens or call.name == "xpending"
        ends = {"start": "-", "end": "+"} if is_paged else {}
        return {"xadd": "*", "xread": "$"}.get(call.name, "0-1") if name == "id" else ends.get(name, "0-1")
    if name not in ("min", "max", "start", "stop") or not (is_by_lex or is_of_scores):
        return ""
    if text.lower() in _SPECIAL:
        return text.lower()
    is_lower = (name in ("min", "start")) != ("REV" in tokens)
    return "[m1" if is_by_lex else "0" if is_lower else "1000"  # a thousandth of the scores


def _outline(slots: Sequence[Slot], by_size: bool) -> tuple[object, ...]:
    # Requests with the same outlines are of one kind. It ignores how long a list of arguments is.
    marks = ((slot.what, slot.family) if slot.what else slot.text for slot in slots)
    size = max((slot.number for slot in slots if slot.what == "data"), default=0)
    return *dict.fromkeys(marks), by_size and max(size, 64).bit_length() // 3


def _commands(kind: Kind) -> list[Words]:
    """Return the request of median length, with the sizes and numbers of all."""
    usual = sorted(kind.instances, key=lambda commands: sum(map(len, commands)))[len(kind.instances) // 2]
    numbers: dict[tuple[int, str, str], list[int]] = defaultdict(list)
    for commands in kind.instances:
        for at, slots in enumerate(commands):
            for slot in slots:
                numbers[at, slot.what, slot.text if slot.what in ("lifetime", "amount") else ""].append(slot.number)
    firsts: dict[Family, str] = {}

    def text(at: int, slot: Slot, members: list[Slot]) -> str:
        if slot.what == "key":
            assert slot.family is not None
            return slot.family.key(KEY if firsts.setdefault(slot.family, slot.text) == slot.text else OTHER_KEY)
        if slot.what == "member":
            return _member(slot, next(place for place, one in enumerate(members) if one is slot), len(members))
        if slot.what == "data":
            return _data(numbers[at, "data", ""])
        if slot.what == "lifetime":
            ordered = sorted(max(1, _rounded(number)) for number in numbers[at, slot.what, slot.text])
            low, high = ordered[len(ordered) // 10], ordered[-1 - len(ordered) // 10]
            return str(low) if low == high else f"__int:{low}-{high}__"
        return str(_rounded(median_low(numbers[at, slot.what, slot.text]))) if slot.what == "amount" else slot.text

    return [
        tuple(text(at, slot, [one for one in slots if one.what == "member"]) for slot in slots)
        for at, slots in enumerate(usual)
    ]


def _member(slot: Slot, place: int, count: int) -> str:
    assert slot.family is not None
    if slot.family.is_single and slot.family.type != "stream":
        return slot.text.replace("m", "") + (OTHER_KEY if place else KEY)
    each = slot.family.members_of_each()
    return f"{slot.text}{place + 1}" if count > 1 or each == 1 else f"{slot.text}__int:1-{each}__"


def _data(sizes: Sequence[int]) -> str:
    # The widest range that has their mean, and stays between the smallest and the largest.
    mean = min(fmean(sizes), VALUE_BYTES_MAX // 2)
    reach = max(0, min(mean - min(sizes), max(sizes) - mean))
    low, high = round(mean - reach), round(mean + reach)
    return f"__data:{round(mean)}__" if high - low <= mean / 10 else f"__data:{low}-{high}__"


def _rounded(number: int) -> int:
    # Two digits say enough, and are nobody's id. Usual times stay as they are.
    unit = next((unit for unit in (86_400, 3600, 60) if number % unit == 0 and abs(number) < 100 * unit), 1)
    return int(float(f"{number // unit:.2g}")) * unit
