"""From the requests of a sample to those of a workload.

Nothing is copied but the names of commands and options, common words in keys, and rounded times and counts. A word
whose meaning has no rule here keeps its command out of the workload.
"""

import re
from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from itertools import product
from random import Random
from statistics import fmean, median_low

from fastpaxos_live.spec.syntax import Argument

from ..load.arguments import TOKEN
from ..load.generator import KINDS_MAX
from ..load.real import Counts
from ..load.workload import DIGITS, KEY, Keyspace, Words
from ..load.workload_file import NTH, VALUE_BYTES_MAX
from . import lives
from .asking import CHANNELS, Ask
from .calls import SERVER, UNFIT, Call, Seen, seen_in
from .parts import DELETING, LENGTH_MAX, Family, Kind, Slot
from .patterns import Patterns, fitted
from .traffic import TOO_LONG, TOO_MANY, WORD_BYTES_MAX, Traffic, Word
from .trips import Inferred, Reads

OTHER_KEY = "__other_key__"
ELEMENTS = 10  # of each list of a pattern with many keys, if the server has not told
BACKLOG = 1000  # ... and of a single list or stream
ASKED_KEYS = 24  # of each family
GROUPS_MAX = 8  # of streams; more share these
LIFETIME_S = 3600  # of keys that must not expire in a replay
KEPT = ":kept"  # the end of the keys that are read in place of those that are deleted
BLOCK_MS = 2  # a wait for data counts as latency, so it must stay below a usual aim; Redis 7.0 rounds 1 ms down to 0
FILL_BYTES_MAX = 256 << 20
COLLECTION_BYTES_MAX = 8 << 20  # one request writes it, and a cell on a small machine takes 16 MiB
KEY_BYTES = 100  # that a store needs besides a value, about
REQUEST_CHARACTERS_MAX = 12_000
DEPTH_MAX = 1000  # of a pipeline
DEPTHS_ALIKE = 1.5  # kinds whose pipelines differ by less than this factor share them
SCORE = "__int:1-1000000__"

# By the name of an argument in the table of commands.
_DATA = frozenset(("value", "element", "pivot"))
_MEMBERS = frozenset(("field", "member", "member1", "member2"))
_LIFETIMES = frozenset(("seconds", "milliseconds"))
_CONSTANTS = {
    "increment": "1", "decrement": "1", "float": "1", "integer": "1", "weight": "1", "bit": "1", "cursor": "0",
    "timeout": str(BLOCK_MS / 1000), "pattern": "*", "score": SCORE, "consumer": "consumer1",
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
    "hset hmset xadd pfadd geoadd expire pexpire expireat pexpireat watch publish spublish".split()
)
_ON_COUNTERS = frozenset("get getset getex getdel set setex psetex setnx mget".split())
_OF_GROUPS = frozenset("xreadgroup xack xackdel xnack xpending xclaim xautoclaim".split())
_REMOVING = frozenset("del unlink expire pexpire".split())
_SHORTENING = frozenset("lpop rpop blpop brpop lmove blmove rpoplpush brpoplpush lmpop blmpop lrem ltrim".split())
_RETURNING_ONE = frozenset("get getex getdel getset mget hget lindex lpop rpop lmove rpoplpush".split())
_RETURNING_ALL = frozenset("hgetall hvals smembers lrange zrange".split())


class Model:
    """The requests, keys and data that stand for some traffic, and the commands that are left out."""

    def __init__(
        self, traffic: Traffic, allowed: Collection[str] = (), real: Counts | None = None, ask: Ask | None = None,
        stored_keys: int = 0, reads: Reads | None = None,
    ) -> None:  # fmt: skip
        """Take from a live server what it counted meanwhile, a way to ask for some keys, and how many it has."""
        self.left_out: Counter[tuple[str, str]] = Counter(traffic.skipped)  # by name and reason
        self.setup: list[Words] = []
        self.keyspaces: dict[str, Keyspace] = {}
        self.keys_seen: dict[str, int] = {}  # by keyspace
        self.is_shrunk = False  # it has fewer keys than it should, for FILL_BYTES_MAX
        self.stored_keys = stored_keys
        seen = list(seen_in(traffic, self.left_out))
        self._families = _families(seen, allowed)
        self.kinds = self._kinds(seen)
        self.families = [*dict.fromkeys(family for kind in self.kinds for family in kind.families())]
        for family in self.families:
            if ask and "spublish" not in family.commands:
                family.learn(ask(_asked_keys(family)))
        self._follow_lives(real)
        for kind in self.kinds:
            _write_commands(kind)
        self._size_replies(real)
        self._add_keyspaces()
        writing = {sort for kind in self.kinds if kind.may_write for sort in kind.sorts}
        trips = traffic.trips.inferred({sort for kind in self.kinds for sort in kind.sorts}, writing, reads)
        self.pipeline = _set_pipelines(self.kinds, trips)  # that of most requests
        requests = max(1, round(sum(kind.weight for kind in self.kinds)))
        self.has_counted_reads = reads is not None
        if real and trips.is_known:
            every, may_write = round(trips.each * requests), round(trips.writing * requests)
            real = replace(real, round_trips=every, writing_trips=may_write)
        self.real = real and replace(real, requests=requests)

    def _follow_lives(self, real: Counts | None) -> None:
        for family in self.families:
            made = sum(kind.weight for kind in self.kinds if family in kind.created)
            deleted = sum(kind.weight for kind in self.kinds if family in kind.deleted)
            family.share_left = made / (made + deleted) if deleted else 1.0
            is_read = any(kind.only_reads and family in kind.lookups() for kind in self.kinds)
            family.outlives = is_read and real is not None and real.hit_rate is not None
        born = lives.births(self.kinds)
        for _, family in born:
            if family.type == "list" and not family.commands & (_SHORTENING | DELETING):
                family.is_trimmed = True
                family.length = max(family.length, round(len(family.sizes) / len(family.uses))) // 2 + 1
        lives.set_growth(self.kinds, born, real)
        lives.set_misses(self.kinds, real)

    def _size_replies(self, real: Counts | None) -> None:
        # MONITOR shows no replies, so the scripts share the bytes that the other requests do not explain, each by as
        # much as its calls return.
        scripts = [kind for kind in self.kinds if kind.script == "source"]
        if scripts and real and real.bytes_out is not None:
            explained = sum(kind.weight * _reply_bytes(kind) for kind in self.kinds if kind not in scripts)
            share = (real.bytes_out - explained) / sum(kind.weight * _reply_bytes(kind) for kind in scripts)
            for kind in scripts:
                kind.reply_bytes = min(max(0, round(share * _reply_bytes(kind))), VALUE_BYTES_MAX // 2)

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
                names = [slots[0].text.lower() for slots in found if slots] + ["evalsha"] * (one.script == "source")
                self._leave_out(names, one.weight, UNFIT if one.script == "source" else SERVER)
        for detail in 2, 1, 0:  # other fields, and values of very different sizes, get own requests if there is room
            kinds: dict[object, Kind] = {}
            for one, commands in slotted:
                kind = kinds.setdefault((one.script, *(_outline(of, detail) for of in commands)), Kind(one.script))
                kind.weight += one.weight
                kind.sorts[one.sort] += one.weight
                kind.instances.append(commands)
                kind.places.append(one.at)
                kind.repeats.append(one.is_repeat)
                kind.script_bytes.append(one.script_bytes)
            if len(kinds) <= KINDS_MAX:
                break
        kept: list[Kind] = []
        for kind in sorted(kinds.values(), key=lambda kind: -kind.weight * len(kind.instances[0])):
            size = sum(len(word) + 4 for words in _commands(kind) for word in words) if len(kept) < KINDS_MAX else 0
            if 0 < size <= REQUEST_CHARACTERS_MAX:
                kept.append(kind)
            else:
                self._leave_out(kind.names(), kind.weight, TOO_LONG if size else TOO_MANY)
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
                slots.append(Slot(word.text.upper(), number=0 if slots else call.script))
            elif slot := _slot(call, tokens, word, meaning, families[0]):
                slots.append(slot._replace(member=slots[-1].member) if slot.what == "data" else slot)
            else:
                return []
        return slots

    def _add_keyspaces(self) -> None:
        # Patterns that occur in one request share its key, and so their keyspace.
        groups = {family: {family: None} for family in self.families}
        for kind in self.kinds:
            joined = {member: None for family in kind.families() if family.draws() for member in groups[family]}
            groups |= dict.fromkeys(joined, joined)
        spaces = {}
        for group in {id(group): [*group] for group in groups.values()}.values():
            name = self._add_group(group)
            spaces |= dict.fromkeys(group, name) if name else {}
        for kind in self.kinds:
            kind.keyspace = next((spaces[family] for family in kind.families() if family in spaces), "")
        self._shrink()

    def _add_group(self, group: Sequence[Family]) -> str:
        # Returns the name of the keyspace that the requests for these families draw from; "" if they draw nothing.
        largest = max(group, key=lambda family: len(family.draws()))
        uses = largest.draws()
        keys, zipf = fitted([max(1, count) for count in uses.values()])  # the sample may have only a key's repeat
        if largest.present:  # there are no more than the server has
            most = largest.length / max(largest.share_left, 0.1) if largest.is_single else self.stored_keys
            keys = min(keys, max(len(uses), round(most))) if most else keys
        fills: dict[int, list[Words]] = {keys: []} if uses else {}  # by the number of keys that they write
        for family in group:
            for count, commands in self._fills(family, keys):
                fills.setdefault(count, []).extend(commands)
        names = []
        for count, fill in fills.items():
            is_drawn = bool(uses) and count == keys
            if is_drawn or count and fill:
                names.append(name := _name(group[0], self.keyspaces))
                self.keyspaces[name] = Keyspace(name, count, zipf * is_drawn, tuple(fill))
                self.keys_seen[name] = len(uses) * is_drawn
        return names[0] if uses else ""

    def _fills(self, family: Family, keys: int) -> Iterator[tuple[int, list[Words]]]:
        # Yields commands that write a key of a family, or an element of a single collection, after how often they run.
        key = family.key() + family.key_padding
        groups = [f"group{number}" for number in sorted({*family.groups.values()})]
        begin = [("DEL", key), *(("XGROUP", "CREATE", key, one, "$", "MKSTREAM") for one in groups)] * bool(groups)
        self.setup += begin * family.is_single
        yield keys, begin * (not family.is_single)
        is_needed = family.present or family.is_brief or not family.commands <= _ONLY_WRITING
        if family.is_absent or not is_needed:
            return
        if not family.is_single:
            count = keys if not family.is_brief else round(keys * family.share_left)
            if family.is_brief and any(kind.only_reads and family in kind.lookups() for kind in self.kinds):
                yield keys, [_filling(family, key + KEPT)]
        elif family.present == 0:
            count = 0
        elif family.draws_members:
            count = min(family.length, LENGTH_MAX * 100) or round(keys * family.share_left)
        else:
            count = min(family.length, LENGTH_MAX * 10) or BACKLOG if family.type in ("list", "stream") else 1
        yield count, [_filling(family, key), *(("XGROUP", "SETID", key, one, "$") for one in groups)]

    def _shrink(self) -> None:
        def size(space: Keyspace) -> int:
            total = 0
            for line in map(" ".join, space.fill):
                once, times, rest = [*re.split(r"__times:(\d+)__", line), "0", ""][:3]
                for part, count in (once, 1), (rest, int(times)):
                    total += count * (sum(map(int, re.findall(r"__data:(?:\d+-)?(\d+)__", part))) + KEY_BYTES)
            return space.keys * total

        if (total := sum(map(size, self.keyspaces.values()))) > FILL_BYTES_MAX:
            self.is_shrunk = True
            for name, one in self.keyspaces.items():
                self.keyspaces[name] = Keyspace(name, max(1, one.keys * FILL_BYTES_MAX // total), one.zipf, one.fill)


def _set_pipelines(kinds: Sequence[Kind], inferred: Inferred) -> int:
    """Give the kinds the pipelines that take as many round trips as the real ones; return the most usual depth."""
    trips = {kind: sum(part / inferred.depths.get(sort, 1) for sort, part in kind.sorts.items()) for kind in kinds}
    groups: list[list[Kind]] = []
    least = 0.0
    for kind in sorted(kinds, key=lambda kind: kind.weight / trips[kind]):
        if (depth := kind.weight / trips[kind]) > DEPTHS_ALIKE * least:
            groups.append([])
            least = depth
        groups[-1].append(kind)
    weights: dict[int, float] = defaultdict(float)
    for group in groups:
        weight = sum(kind.weight for kind in group)
        pipeline = min(round(weight / sum(trips[kind] for kind in group)), DEPTH_MAX)
        weights[pipeline] += weight
        for kind in group:
            kind.pipeline = pipeline
    return max(weights, key=weights.__getitem__, default=1)


def _asked_keys(family: Family) -> list[tuple[int, str]]:
    # A key is asked for as often as it is drawn, since the hot ones decide the size of the replies.
    keys = [key for key in family.uses if len(key) <= WORD_BYTES_MAX]
    weights = [max(1, family.uses[key]) for key in keys]
    drawn = Random(0).choices(keys, weights, k=ASKED_KEYS) if len(keys) > 1 else keys
    return [(family.databases[key], key) for key in drawn]


def _filling(family: Family, key: str) -> Words:
    data, count = _data(family.value_sizes()), family.members_of_each()
    member = KEY + family.member_padding(DIGITS) if family.draws_members else _numbered(family, f"m{NTH}")
    if family.type == "list":
        count = 1 if family.is_single else min(family.length, LENGTH_MAX) or ELEMENTS
        data = _data(family.value_sizes(), "lrem" in family.commands)
    fitting = int(COLLECTION_BYTES_MAX // (1 + max(family.value_sizes()) + family.member_bytes))
    count = max(1, min(1 if family.draws_members else count, fitting))

    def each(*words: str) -> Words:
        return (f"__times:{count}__", *words) if count > 1 else tuple(word.replace(NTH, "1") for word in words)

    if family.fields:
        return "HSET", key, *_record(family, count)
    return {
        "string": ("SET", key, data),
        "counter": ("SET", key, "1"),
        "hash": ("HSET", key, *each(member, data)),
        "list": ("RPUSH", key, *each(data)),
        "set": ("SADD", key, *each(member)),
        "zset": ("ZADD", key, *each(SCORE, member)),
        "geo": ("GEOADD", key, *each(_CONSTANTS["longitude"], _CONSTANTS["latitude"], member)),
        "stream": ("XADD", key, "*", "m1", data),
        "hll": ("PFADD", key, *each(member)),
    }[family.type]


def _record(family: Family, count: int) -> Iterator[str]:
    # Yields the fields and values of a hash. Those that were not written share the rest of its bytes.
    written = {name: sizes for name in family.fields if (sizes := family.field_sizes.get(name))}
    others = family.value_sizes()
    if family.stored_bytes is not None and count > len(written):
        rest = family.stored_bytes * min(count, family.length) - sum(map(fmean, written.values()))
        others = [max(1, rest / (count - len(written)))]
    for name, number in family.fields.items():
        yield from (_numbered(family, f"m{number}"), _data(written.get(name, others)))
    if (more := count - len(family.fields)) > 0:
        yield from (f"__times:{more}__", _numbered(family, f"o{NTH}"), _data(others))


def _numbered(family: Family, member: str) -> str:
    return member + family.member_padding(1 + len(str(max(1, family.members_of_each() // 2))))


def _reply_bytes(kind: Kind) -> float:
    total = 5.0 * len(kind.usual)
    for name, family in kind.keys():
        total += kind.subscribers * (fmean(family.value_sizes()) + 50) if family.type == "channel" else 0
        value = fmean(family.value_sizes()) + 7 if family.type in ("string", "hash", "list") else 0
        whole = family.members_of_each() * (value + family.member_bytes + 6) if name in _RETURNING_ALL else 0
        total += (1 - kind.misses) * (not family.is_absent) * (value if name in _RETURNING_ONE else whole)
    return total


def _families(seen: Sequence[Seen], allowed: Collection[str]) -> dict[tuple[str, str], Family]:
    """Return the family of each key, by the name of a command that has it, and the key."""
    calls = [call for one in seen for call in one.calls]
    patterns = Patterns((key for call in calls for key in call.keys()), allowed).of
    of_key: dict[str, str] = {}
    of_pattern: dict[str, Counter[str]] = defaultdict(Counter)
    for call in calls:
        for key in call.keys() if call.type not in ("", "channel") else ():
            of_key[key] = "counter" if of_key.get(key) == "counter" and call.type == "string" else call.type
    # A short capture sees many counters only as they are set or read. Their pattern shows what they are.
    counting = {patterns[key] for key, kind in of_key.items() if kind == "counter"}
    texts = {key for call in calls if call.type == "string" and not _suits_counter(call) for key in call.keys()}
    for key, kind in of_key.items():
        if kind == "string" and patterns[key] in counting and key not in texts:
            of_key[key] = kind = "counter"
        of_pattern[patterns[key]][kind] += 1
    families: dict[tuple[str, str], Family] = {}
    groups: dict[str, int] = {}  # of all streams, since one request may read several
    found, named = {}, set()
    for call, request in ((call, one) for one in seen for call in one.calls):
        for key in call.keys():
            pattern, types = patterns[key], of_pattern[patterns[key]]
            kind = call.type or of_key.get(key) or max(types, key=types.__getitem__, default="string")
            if call.name in _ON_COUNTERS and of_key[key] == "counter":
                kind = "counter"
            if (pattern, kind) not in families:
                families[pattern, kind] = Family(pattern, kind, suffix=f":{kind}" * (pattern in named))
                named.add(pattern)
            found[call.name, key] = family = families[pattern, kind]
            family.uses[key] += not request.is_repeat
            family.databases[key] = CHANNELS if kind == "channel" else request.database
            family.commands.add(call.name)
        if keys := call.keys():
            _note_contents(call, [found[call.name, key] for key in keys], keys[0], groups)
    return found


def _suits_counter(call: Call) -> bool:
    values = (word.text for word, meaning in zip(call.words, call.meanings, strict=True) if meaning.name in _DATA)
    return call.name in _ON_COUNTERS and all(re.fullmatch(r"-?[0-9]{1,18}", text) for text in values)


def _note_contents(call: Call, families: Sequence[Family], key: str, groups: dict[str, int]) -> None:
    family, member = families[0], ""
    for word, meaning in zip(call.words, call.meanings, strict=True):
        if meaning.name in _MEMBERS or meaning.name == "element" and family.type == "hll":
            family.member_sizes.append(word.size)
            if family.type != "stream":
                family.members[key, member := word.text] += 1
        elif meaning.name in _DATA:
            family.sizes.append(word.size)
            family.field_sizes[member].append(word.size)
        elif meaning.name == "group":
            for one in families:
                one.groups[word.text] = groups.setdefault(word.text, 1 + len(groups) % GROUPS_MAX)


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
        return Slot("n" * is_counter or "m", family, "member", member=text)
    if name in _DATA:
        return Slot("__int:1-1000__") if family.type == "counter" else Slot(what="data", number=word.size)
    if name == "milliseconds" and family.type == "stream" and call.type:
        return Slot(str(BLOCK_MS))
    if name == "group":
        return Slot(f"group{family.groups[text]}")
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


def _outline(slots: Sequence[Slot], detail: int) -> tuple[object, ...]:
    # Requests with the same outlines are of one kind. It ignores how long a list of arguments is.
    marks = ((slot.what, slot.family) if slot.what else slot.text for slot in slots)
    size = max((slot.number for slot in slots if slot.what == "data"), default=0)
    usual = (slot.member for slot in slots if slot.family and slot.member in slot.family.usual_fields)
    fields = frozenset(usual) if detail > 1 else None
    return *dict.fromkeys(marks), slots[0].number, fields, detail and max(size, 64).bit_length() // 3


def _commands(kind: Kind) -> list[Words]:
    """Return the request of median length, with the sizes and numbers of all."""
    numbers: dict[tuple[int, str, str], list[int]] = defaultdict(list)

    def place(at: int, slot: Slot, family: Family | None) -> tuple[int, str, str]:
        if slot.what == "data":
            return at, slot.what, slot.member if family and family.fields else ""
        return at, slot.what, slot.text

    families = [next((slot.family for slot in slots if slot.family), None) for slots in kind.usual]
    for commands, (at, family) in product(kind.instances, enumerate(families)):
        for slot in commands[at]:
            if slot.what in ("data", "lifetime", "amount"):
                numbers[place(at, slot, family)].append(slot.number)
    firsts: dict[Family, str] = {}

    def text(at: int, slot: Slot, members: list[Slot]) -> str:
        if (family := slot.family or families[at]) is None or not slot.what:
            return slot.text
        if slot.what == "key":
            key = family.key(KEY if firsts.setdefault(family, slot.text) == slot.text else OTHER_KEY)
            return key + family.key_padding + KEPT * (kind.only_reads and family.is_brief and not family.is_single)
        if slot.what == "member":
            return _member(slot, next(place for place, one in enumerate(members) if one is slot), len(members))
        seen = numbers[place(at, slot, family)]
        if slot.what == "data":  # LREM must find the element that was pushed
            return _data(family.sizes, True) if "lrem" in family.commands else _data(seen)
        if slot.what == "lifetime":
            least = LIFETIME_S * (1000 if slot.text == "milliseconds" else 1) if family.outlives else 1
            ordered = sorted(max(least, _rounded(number)) for number in seen)
            low, high = ordered[len(ordered) // 10], ordered[-1 - len(ordered) // 10]
            return str(low) if low == high else f"__int:{low}-{high}__"
        return str(_rounded(median_low(seen))) if slot.what == "amount" else slot.text

    return [
        tuple(text(at, slot, members) for slot in slots)
        for at, slots in enumerate(kind.usual)
        for members in [[one for one in slots if one.what == "member"]]
    ]


def _write_commands(kind: Kind) -> None:
    for words, slots in zip(_commands(kind), kind.usual, strict=True):
        bounded = _bounded(words, next((slot.family for slot in slots if slot.family), None))
        kind.commands += bounded
        kind.scripts += [slots[0].number] * len(bounded)


def _bounded(words: Words, family: Family | None) -> list[Words]:
    """Return the commands that keep data as small as this one does in the traffic.

    A replay knows no id of a stream, so it removes all pending entries for an XACK, and the oldest ones for an XDEL.
    """
    if family is None:
        return [words]
    name, key, length = words[0], words[1], family.length
    confirming = ("XGROUP", "DELCONSUMER", key, *words[2:3], _CONSTANTS["consumer"])
    trimming = "XTRIM", key, "MAXLEN", str(max(length, BACKLOG // 10))
    if family.is_trimmed and name in ("LPUSH", "RPUSH"):
        return [words, ("LTRIM", key, *(("0", str(length - 1)) if name == "LPUSH" else (str(-length), "-1")))]
    removing = {"XACK": [confirming], "XACKDEL": [confirming, trimming], "XDEL": [trimming], "XDELEX": [trimming]}
    if name in ("XADD", "XTRIM") and "MINID" in words:
        return [words, trimming]
    return removing.get(name, [words])


def _member(slot: Slot, place: int, count: int) -> str:
    family = slot.family
    assert family is not None
    if family.draws_members:
        return slot.text.replace("m", "") + (OTHER_KEY if place else KEY) + family.member_padding(DIGITS)
    each = 1 if family.type == "stream" else family.members_of_each()
    number = family.fields.get(slot.member) or (place + 1 if count > 1 or each == 1 else f"__int:1-{each}__")
    return _numbered(family, f"{slot.text}{number}")


def _data(sizes: Sequence[float], is_constant: bool = False) -> str:
    # The widest range that has their mean, and stays between the smallest and the largest.
    mean = min(fmean(sizes), VALUE_BYTES_MAX // 2)
    reach = 0 if is_constant else max(0, min(mean - min(sizes), max(sizes) - mean))
    low, high = round(mean - reach), round(mean + reach)
    return f"__data:{round(mean)}__" if high - low <= mean / 10 else f"__data:{low}-{high}__"


def _rounded(number: int) -> int:
    # Two digits say enough, and are nobody's id. Usual times stay as they are.
    unit = next((unit for unit in (86_400, 3600, 60) if number % unit == 0 and abs(number) < 100 * unit), 1)
    return int(float(f"{number // unit:.2g}")) * unit
