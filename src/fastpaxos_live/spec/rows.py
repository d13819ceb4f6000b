"""What the row of a command can say of it. The rows are in commands.py and types/."""

from typing import NamedTuple

from .rights import CATEGORIES, KEY_CHANNEL, KEY_PATTERN, KEY_READ, KEY_VARIES, KEY_WRITE

READ = "readonly fast"
WRITE = "write denyoom fast"
DELETE = "write fast"
CONNECTION = "noscript loading stale fast"
DESCRIBING = "noscript loading stale"
ADMIN = "admin noscript loading stale"

# Tips for clients that spread requests over shards.
SUM = "request_policy:multi_shard response_policy:agg_sum"
ALL = "request_policy:all_shards response_policy:all_succeeded"
UNORDERED = "nondeterministic_output_order"
RANDOM = "nondeterministic_output"
EACH_NODE = "request_policy:all_nodes response_policy:all_succeeded"
BY_NODE = f"{RANDOM} request_policy:all_nodes response_policy:special"

TIMES = "EX seconds|PX milliseconds|EXAT unix-time-seconds|PXAT unix-time-milliseconds"

GROUP_CATEGORIES = {  # of the ACL
    "string": "@string", "bitmap": "@bitmap", "generic": "@keyspace", "scripting": "@scripting",
    "connection": "@connection", "transactions": "@transaction", "hash": "@hash", "set": "@set", "list": "@list",
    "sorted-set": "@sortedset", "stream": "@stream", "geo": "@geo", "hyperloglog": "@hyperloglog",
}  # fmt: skip
KEY_USES = {
    "access": KEY_READ, "insert": KEY_WRITE, "update": KEY_WRITE, "delete": KEY_WRITE, "variable_flags": KEY_VARIES}
CHANNELS = {  # the commands that need rights to channels: the position of the last one, and their use
    "publish": (1, KEY_CHANNEL), "spublish": (1, KEY_CHANNEL), "subscribe": (-1, KEY_CHANNEL),
    "ssubscribe": (-1, KEY_CHANNEL), "psubscribe": (-1, KEY_CHANNEL | KEY_PATTERN),
}  # fmt: skip

ALONE = 1  # in Core.flags of a command that Python answers: it is not allowed inside a transaction


class Core(NamedTuple):
    """How the core turns a request into an operation or a reply."""

    encoder: str  # "x" names `encode_x` in the reference core and `resp_x` in the compiled one
    opcode: int = 0  # 0: the encoder chooses it, or needs none
    flags: int = 0
    arg: int = 0  # of the operation; or the unit of its time in ms, or the sign of its number


class Command(NamedTuple):
    """One command, or one subcommand (then the name is "container|name"). The last fields are filled in below."""

    name: str
    syntax: str  # its arguments, as syntax.py reads them
    flags: str
    since: str  # the version of Redis that brought it; if Redis lacks it, ours, which begins with 0
    summary: str
    core: Core | None = None
    complexity: str = ""  # of a command on data; docs/reference/commands.md explains the letters
    key_flags: str = ""  # how it uses its first keys; after a |, how it uses the others
    acl: str | None = None  # categories in addition to those of the flags; None: that of its group
    tips: str = ""
    example: str = ""  # a request that succeeds, for tests and benchmarks; {k} is a key of the type of its group
    subcommands: tuple[Command, ...] = ()
    group: str = ""
    arity: int = 0  # how many arguments, the name included; a negative one is a minimum
    keys: tuple[int, int, int] = (0, 0, 0)  # first, last and step, counted from the name; last -1 is the last argument

    def is_of_redis(self) -> bool:
        """Return whether Redis has this command."""
        return not self.since.startswith("0.") and self.name not in ("delifeq", "sentinel")

    def fits(self, count: int) -> bool:
        """Check the number of arguments, the name included."""
        return count == self.arity if self.arity >= 0 else count >= -self.arity

    def dispatched(self) -> tuple[int, Core]:
        """Return the arity that the core checks, and how it encodes a request."""
        if self.core:
            return -1 if self.name == "exec" else self.arity, self.core  # EXEC ends a transaction in any case
        if "no_multi" in self.flags.split():
            return self.arity, Core("call", flags=ALONE)
        if self.name in ("acl", "client", "command", "pubsub"):  # Python knows which subcommands take long lists
            return -1, Core("subscribe")
        return -1, Core("call")  # Python checks the arity

    def key_positions(self, count: int) -> range:
        """Return the indexes of the keys in a request of `count` arguments."""
        first, last, step = self.keys
        if not first:
            return range(0)
        return range(first, (last if last > 0 else count + last) + 1, step)

    def has_movable_keys(self) -> bool:
        """Return whether only its operation tells which arguments are keys. Those of a script are declared."""
        return "movablekeys" in self.flags.split() and self.group != "scripting"

    def guarded(self) -> Command:
        """Return the command as rights see it: its `keys` are the keys or the channels that need one."""
        if self.name in CHANNELS:
            return self._replace(keys=(1, CHANNELS[self.name][0], 1))
        return self._replace(keys=(0, 0, 0)) if self.key_flags == "not_key" else self

    def key_uses(self) -> tuple[int, int]:
        """Return the rights that it needs to its first key, and to the others."""
        if self.name in CHANNELS:
            return CHANNELS[self.name][1], CHANNELS[self.name][1]
        uses = [sum({KEY_USES.get(flag, 0) for flag in flags.split()}) for flags in self.key_flags.split("|")]
        return uses[0], uses[-1]

    def categories(self) -> list[str]:
        """Return the ACL categories that Redis gives to this command."""
        flags = self.flags.split()
        named = ["@" + flag for flag in ("write", "admin", "pubsub", "blocking") if flag in flags]
        if "readonly" in flags and self.group != "scripting":
            named.append("@read")
        named.append("@fast" if "fast" in flags else "@slow")
        if "admin" in flags:
            named.append("@dangerous")
        return named + (GROUP_CATEGORIES.get(self.group, "") if self.acl is None else self.acl).split()

    def category_bits(self) -> int:
        """Return the same as a table of users has them."""
        return sum({1 << CATEGORIES.index(name[1:]) for name in self.categories()})

    def in_core(self) -> Command:
        """Return the command as far as the core answers it: for a container, like all its subcommands with `Core`."""
        return next((sub._replace(name=self.name) for sub in self.subcommands if sub.core), self)


def container(
    name: str, since: str, summary: str, *subcommands: Command, acl: str | None = None, tips: str = "",
    alone: bool = False, core: Core | None = None, help_since: str = "5.0.0", complexity: str = "",
) -> Command:
    """Return a command that has subcommands, HELP among them. `alone`: clients may also send it without one."""
    help_ = Command("help", "", "loading stale", help_since, "Lists the subcommands.", acl=acl or None)
    syntax, flags = ("[subcommand...]", "loading stale") if alone else ("subcommand...", "")
    subcommands = (*subcommands, help_)
    return Command(name, syntax, flags, since, summary, core, complexity, acl=acl, tips=tips, subcommands=subcommands)
