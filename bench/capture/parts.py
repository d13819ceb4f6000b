"""The parts of a model: families of keys, and kinds of requests with their words."""

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from statistics import fmean
from typing import NamedTuple

from fastpaxos_live.spec.commands import COMMANDS

from ..load.redis_benchmark import VALUE_BYTES
from ..load.workload import DIGITS, KEY, Request, Words
from ..load.workload_file import SUBSCRIBERS_MAX
from .asking import Stored
from .patterns import ID, PREFIX
from .trips import Sort

MEMBERS_MAX = 16  # that a collection is assumed to have, if the server has not told
FIELDS_MAX = 64  # of hashes that all have the same fields
USES_MIN = 3  # of each member of a single collection, on average, if it has only those
MEMBER_BYTES = 12  # if none was seen
LENGTH_MAX = 5000  # of each collection of a pattern with many keys
PADDING_MIN = 4  # bytes by which a key or a member must be too short before it is padded

CREATING = frozenset(
    "set setex psetex setnx mset msetnx msetex getset append incr incrby decr decrby incrbyfloat setbit setrange lpush "
    "rpush sadd zadd zincrby hset hmset hsetnx hincrby hincrbyfloat xadd pfadd geoadd".split()
)
DELETING = frozenset(("del", "unlink", "getdel"))
_DELETING_MEMBERS = frozenset("srem spop hdel zrem zpopmin zpopmax bzpopmin bzpopmax".split())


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
    databases: dict[str, int] = field(default_factory=dict)  # of each key
    member_sizes: list[int] = field(default_factory=list)
    field_sizes: dict[str, list[int]] = field(default_factory=lambda: defaultdict(list))  # of values, by their field
    groups: dict[str, int] = field(default_factory=dict)  # of a stream, with their numbers
    # What the server has told about some of its keys:
    present: float | None = None  # the share that exists
    length: int = 0  # of a collection
    stored_bytes: float | None = None  # of a value, an element or a member
    subscribers: int | None = None  # of each channel
    # What the requests do to its keys:
    share_left: float = 1.0  # that exists in a replay, where they are written and deleted at random
    is_trimmed: bool = False  # they grow only until others take their place
    outlives: bool = False  # they must not expire in a replay, since its misses are a share of their own

    @property
    def is_single(self) -> bool:
        """Whether it is one key."""
        return ID not in self.pattern

    @cached_property
    def draws_members(self) -> bool:
        """Whether it is a single collection whose members are drawn as keys are."""
        most = FIELDS_MAX if self.type == "hash" else MEMBERS_MAX
        are_few = len(self.members) <= most and self.members.total() >= USES_MIN * len(self.members)
        return self.is_single and not are_few

    @cached_property
    def fields(self) -> dict[str, int]:
        """The numbers of its fields, if it has hashes with a few of them."""
        names = dict.fromkeys(member for _, member in self.members)
        is_record = self.type == "hash" and len(names) <= FIELDS_MAX and not self.draws_members
        return {name: number for number, name in enumerate(names, 1)} if is_record else {}

    @cached_property
    def usual_fields(self) -> set[str]:
        """Those of `fields` that come again and again, so that they are no ids."""
        uses: Counter[str] = Counter()
        for (_, member), count in self.members.items():
            uses[member] += count
        return {name for name in self.fields if uses[name] >= USES_MIN}

    @property
    def is_absent(self) -> bool:
        """Whether its keys are only asked for, and do not exist."""
        return self.present == 0 and all(map(is_reading, self.commands))

    @property
    def is_brief(self) -> bool:
        """Whether many of its keys are deleted again."""
        return self.share_left < 0.9

    def draws(self) -> Counter[str] | Counter[tuple[str, str]]:
        """Return how often each of its keys was chosen, or each member of a single collection."""
        return self.members if self.draws_members else Counter() if self.is_single else self.uses

    def key(self, placeholder: str = KEY) -> str:
        """Return its keys, as the file has them."""
        return PREFIX + self.pattern.replace(ID, placeholder) + self.suffix

    @cached_property
    def key_padding(self) -> str:
        """The end of a key that makes it as long as the real ones."""
        missing = round(fmean(map(len, self.uses))) - len(self.key("0" * DIGITS))
        return f":__data:{missing - 1}__" if missing >= 2 * PADDING_MIN else ""

    @property
    def member_bytes(self) -> float:
        """The mean size of its members."""
        stored = self.stored_bytes if self.type in ("set", "zset", "geo") else None
        return self._seen_member_bytes if self.member_sizes else MEMBER_BYTES if stored is None else stored

    @cached_property
    def _seen_member_bytes(self) -> float:
        return fmean(self.member_sizes)

    def member_padding(self, written: int) -> str:
        """Return the end of a member of so many bytes that makes it as long as the real ones."""
        is_known = self.member_sizes or self.stored_bytes is not None
        missing = round(self.member_bytes) - written
        return f"__data:{missing}__" if is_known and missing >= PADDING_MIN else ""

    def members_of_each(self) -> int:
        """Return how many members each of its collections is assumed to have."""
        if self.fields or self.length:
            return max(len(self.fields), min(self.length, LENGTH_MAX))
        return max(1, min(MEMBERS_MAX, round(len(self.members) / len(self.uses))))

    def value_sizes(self) -> Sequence[float]:
        """Return sizes that stand for those of its values."""
        if self.stored_bytes is None or self.sizes and self.type != "string":
            return self.sizes or [VALUE_BYTES]
        is_alike = self.sizes and 0.75 < fmean(self.sizes) / max(1, self.stored_bytes) < 1.25
        return self.sizes if is_alike else [self.stored_bytes]

    def learn(self, found: Sequence[Stored]) -> None:
        """Take what the server has told about some of its keys."""
        if self.type == "channel":
            counts = [one.length for one in found if one.length is not None]
            self.subscribers = max(int(any(counts)), min(round(fmean(counts)), SUBSCRIBERS_MAX)) if counts else None
            return
        there = [one for one in found if one.type != "none"]
        self.present = len(there) / len(found) if found else None
        if not any(one.bytes or one.length is not None for one in there) or self.type in ("counter", "hll"):
            return
        total = fmean(one.bytes for one in there)
        if self.type == "string":
            self.stored_bytes = total
            return
        besides = fmean(one.overhead for one in there) + 8 * (self.type in ("zset", "geo", "stream"))
        if self.type == "hash":
            besides += besides / 2 + fmean(self.member_sizes or [MEMBER_BYTES])
        if lengths := [one.length for one in there if one.length is not None]:
            length = fmean(lengths)
        else:
            has_values = self.type in ("hash", "list", "stream")
            seen = self.sizes or [VALUE_BYTES] if has_values else self.member_sizes or [MEMBER_BYTES]
            length = total / (fmean(seen) + besides)
        self.length = max(1, round(length))
        self.stored_bytes = max(1.0, total / self.length - besides) if total else None


class Slot(NamedTuple):
    """A word of a request: a text, or something that is known only from all requests of its kind."""

    text: str = ""
    family: Family | None = None  # of a key or a member
    what: str = ""  # "key", "member", "data", "lifetime" or "amount"
    number: int = 0  # the size of data, or the value of a number; for a command's name, that of its script
    member: str = ""  # as it was seen: a member, or the field of data. It never gets into a file.


@dataclass(eq=False)
class Kind:
    """Requests with the same commands, options and patterns."""

    script: str
    weight: float = 0.0
    instances: list[list[list[Slot]]] = field(default_factory=list)
    commands: list[Words] = field(default_factory=list)
    keyspace: str = ""
    places: list[int] = field(default_factory=list)  # of each instance in the traffic
    repeats: list[bool] = field(default_factory=list)  # whether each goes on with its client's last key
    script_bytes: list[int] = field(default_factory=list)  # of each one's EVAL or the like
    scripts: list[int] = field(default_factory=list)  # for each of `commands`: the number of its script, or 0
    new_keys: float = 0.0
    misses: float = 0.0
    reply_bytes: int = 0  # of a script
    sorts: dict[Sort, float] = field(default_factory=lambda: defaultdict(float))  # the parts of its weight
    pipeline: int = 1  # requests in each round trip that has it

    @property
    def may_write(self) -> bool:
        """Whether its request in the workload may enter the log."""
        return bool(self.script) or Request(tuple(self.commands)).may_write

    @property
    def subscribers(self) -> int:
        """How many get each of its messages; one, unless the server has told."""
        counts = [family.subscribers for family in self.families() if family.type == "channel"]
        return max((1 if count is None else count for count in counts), default=0)

    def names(self) -> list[str]:
        """Return the names of its commands, also those of its scripts."""
        scripts = {slots[0].number for slots in self.instances[0]} - {0}
        return ["evalsha"] * len(scripts) + [slots[0].text.lower() for slots in self.instances[0]]

    def families(self) -> list[Family]:
        """Return the families of its keys."""
        return [*dict.fromkeys(slot.family for slots in self.instances[0] for slot in slots if slot.family)]

    @cached_property
    def usual(self) -> list[list[Slot]]:
        """The request of median length."""
        return sorted(self.instances, key=lambda commands: sum(map(len, commands)))[len(self.instances) // 2]

    def keys(self) -> Iterator[tuple[str, Family]]:
        """Yield the family of each key of the usual request, after the name of its command."""
        for slots in self.usual:
            yield from ((slots[0].text.lower(), one.family) for one in slots if one.family and one.what == "key")

    def lookups(self) -> Iterator[Family]:
        """Yield the family of each key for which a server counts a hit or a miss."""
        return (family for name, family in self.keys() if is_reading(name) or name in ("getex", "getdel", "getset"))

    @cached_property
    def only_reads(self) -> bool:
        """Whether none of its commands changes a key."""
        return all(is_reading(name) for name, _ in self.keys())

    @cached_property
    def created(self) -> set[Family]:
        """The families whose drawn key or member it makes, if that is missing."""
        return {family for name, family in self.keys() if name in CREATING and family.draws()}

    def created_keys(self) -> int:
        """Return how many keys the usual request makes, if all are missing."""
        creating = (slots for slots in self.usual if slots[0].text.lower() in CREATING)
        keys = {(one.family, one.text) for slots in creating for one in slots if one.what == "key"}
        return sum(family in self.created and not family.is_single for family, _ in keys if family)

    @cached_property
    def deleted(self) -> set[Family]:
        """The families whose drawn key or member it removes."""
        drawn = ((name, family) for name, family in self.keys() if family.draws())
        return {family for name, family in drawn if name in (_DELETING_MEMBERS if family.is_single else DELETING)}

    def drawn(self, place: int) -> set[tuple[Family, str]]:
        """Return the keys of an instance, and the members of single collections."""
        slots = (slot for slots in self.instances[place] for slot in slots)
        return {
            (slot.family, slot.member or slot.text)
            for slot in slots
            if slot.family and (slot.family.draws_members if slot.what == "member" else not slot.family.is_single)
        }


def is_reading(name: str) -> bool:
    """Return whether a command only reads its keys."""
    command = COMMANDS[name]
    return all("readonly" in one.flags.split() for one in command.subcommands if one.keys[0]) and (
        bool(command.subcommands) or "readonly" in command.flags.split()
    )
