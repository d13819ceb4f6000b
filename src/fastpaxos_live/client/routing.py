"""How a client finds the cells of a cluster, and which of them get a request (docs/develop/client.md).

`Client` repeats a request within one cell. It comes back here only if that cell has not executed it and never will,
or if it is a read. As there, the generators yield attempts.
"""

import random
import re
import time
from binascii import crc32
from collections.abc import Callable, Generator, Sequence
from contextlib import suppress
from itertools import chain, count
from typing import Any, NamedTuple, Protocol

import redis
from redis.crc import REDIS_CLUSTER_HASH_SLOTS as SLOTS
from redis.crc import key_slot
from redis.exceptions import ClusterDownError, MovedError, NoPermissionError

from ..multiop import split
from ..request_keys import first_key, full_name, parts, text_of
from ..text import InputError, parse_address
from ..watch import CursorLost

type Steps[T] = Generator[Any, Any, T]
Args = tuple[Any, ...]
Runs = tuple[tuple[int, int], ...]  # of slots: the first and the last

PAUSE_S = 0.02  # times the number of a request's setbacks so far, ...
PAUSE_S_MAX = 0.5  # ... up to this
TURN_MS = 50  # for which a watch waits at one cell, before it asks the others again
NAME_DIGITS = 10  # of a node's id, which stand for its cell in a cursor
SCAN_BITS = 64  # of one cell's cursor. Above them are the number of the cell, and a checksum of who has which slots
NODES = "CLUSTER", b"NODES"
NEEDS_NODES = "the cell is in a cluster, so this client needs CLUSTER NODES"

_LINE = re.compile(r"^([0-9a-f]{40}) (\S+)@\S+ (\S+) (\S+)(?: \S+){4}(.*)$", re.MULTILINE)
_REDIRECTION = re.compile(r"(?:GONE|MOVED) (\d+) ?(\S*)")
_CURSOR = re.compile(rf"([0-9a-f]{{{NAME_DIGITS}}})=([^,]+)")


def _first(replies: list[Any]) -> Any:
    return replies[0]


# These go to all cells. With each: how the replies become one. The first concern the keys that a cell has just then.
OF_ALL_KEYS: dict[str, Callable[[list[Any]], Any]] = {
    "dbsize": sum,
    "keys": lambda replies: [*chain(*replies)],
    "randomkey": lambda replies: random.choice([key for key in replies if key is not None] or [None]),
    "flushdb": _first,
    "flushall": _first,
}
OF_ALL_CELLS: dict[str, Callable[[list[Any]], Any]] = {
    **OF_ALL_KEYS,
    **dict.fromkeys(("script load", "script flush"), _first),
    **dict.fromkeys(("function load", "function delete", "function flush", "function restore"), _first),
    "script exists": lambda replies: [*map(min, zip(*replies, strict=True))],
    "waitaof": lambda replies: [*map(min, zip(*replies, strict=True))],
    "wait": min,
}
# One cell's reply to these would pass for that of the cluster. With each: the alternative.
OF_ONE_CELL = {
    **dict.fromkeys(
        ("acl setuser", "acl deluser", "acl load", "acl save", "config set", "config rewrite", "client pause",
         "client unpause", "fpl.stopchanges", "fpl.upgrade", "save", "bgsave", "bgrewriteaof"),
        "use `fastpaxos-live cluster call`"),
    **dict.fromkeys(
        ("pubsub channels", "pubsub numsub", "pubsub numpat", "pubsub shardchannels", "pubsub shardnumsub",
         "script kill", "function kill", "failover", "fpl.session", "fpl.member change"),
        "use redis.Redis for one replica"),
    **dict.fromkeys(("fpl.config set", "fpl.config reset", "fpl.config try"), "use `fastpaxos-live config`"),
    "fpl.epoch": "put it into a pipeline or MultiOp with a key of that cell",
}  # fmt: skip


class Shard(NamedTuple):
    """A cell, as CLUSTER NODES lists it."""

    nodes: dict[str, str]  # by address, the ids of its members
    master: str  # the address of the last known one
    slots: Runs
    is_source: bool  # that master has written the list


class Cell(Protocol):
    """What repeats requests at the replicas of one cell, and has the sessions there."""

    address: str
    addresses: tuple[str, ...]
    nodes: dict[str, str]

    def first(self, args: Args, plan: Any, now: float, pid: int) -> Any: ...
    def executed(self, args: Args, options: dict[str, Any], deadline: float, first: Any = None) -> Steps[Any]: ...
    def changes_here(self, args: Args, deadline: float) -> Steps[Any]: ...
    def listing(self, address: str, pause_s: float) -> Steps[str]: ...
    def is_unreached(self, address: str) -> bool: ...
    def ending(self) -> Any: ...


class Unserved(Exception):
    """A cell does not serve a request for now, which may go to another one. The argument is the error for the user."""


def shards_of(listing: str) -> list[Shard]:
    """Return the cells in a reply to CLUSTER NODES. That of the replica which has replied comes first."""
    lines, shards = _LINE.findall(listing), []
    for master, address, flags, _, slots in lines:
        if "master" in flags.split(","):
            nodes = {str(parse_address(place)): id for id, place, _, of, _ in lines if master in (id, of)}
            runs = tuple((int(run.partition("-")[0]), int(run.rpartition("-")[2])) for run in slots.split())
            shards.append(Shard(nodes, str(parse_address(address)), runs, "myself" in flags))
    return shards


def lacks_map(shards: list[Shard]) -> bool:
    """Return whether a list is from a cell that waits for its cluster: it is new, or has lost its data."""
    return len(shards) == 1 and not shards[0].slots


def spans_cells(words: Sequence[Any]) -> bool:
    """Return whether a single cell's reply to this request would be wrong in a cluster."""
    return bool(_spanning(words))


def _spanning(words: Sequence[Any]) -> str:
    # Returns the name of the first such command. Within a MultiOp, FPL.EPOCH is that of the cell with its keys.
    for part in parts(words):
        name = full_name(part)
        if name == "scan" or name in OF_ALL_CELLS or name in OF_ONE_CELL and (name != "fpl.epoch" or part is words):
            return name
    return ""


class Router:
    """The cells that one client knows. Threads share it without a lock: a wrong owner only costs a redirection."""

    def __init__(self, single: Cell, make: Callable[[tuple[str, ...]], Cell], encode: Callable[[Any], Any]) -> None:
        self.is_active = False  # it has seen a cluster. Until then `single` gets all requests
        self._single, self._make, self._encode = single, make, encode
        self._seeds = single.addresses
        self._cells: dict[str, Cell] = {}  # by the ids of their members
        self._layout: dict[Cell, Runs] = {}  # the cells that have slots, in the order of these
        self._owners: list[Cell | None] = []  # by slot
        self._first = self.near = single  # the cell that has answered first; that for requests without keys
        self._turns = count()

    def cells(self) -> list[Cell]:
        """Return all that may have sessions."""
        return [self._single, *dict.fromkeys([*self._cells.values()])]

    def learn(self, shards: list[Shard]) -> None:
        """Take the members and the slots from a list."""
        if len(shards) < (1 if self.is_active else 2) or lacks_map(shards):
            return
        cells = [self._known(shard) for shard in shards]
        owners: list[Cell | None] = [None] * SLOTS
        for cell, shard in zip(cells, shards, strict=True):
            for first, last in shard.slots:
                owners[first : last + 1] = [cell] * (last + 1 - first)
        ordered = sorted(zip(cells, shards, strict=True), key=lambda pair: pair[1].slots)
        self._owners, self._layout = owners, {cell: shard.slots for cell, shard in ordered if shard.slots}
        if not self.is_active:
            self._first = self.near = cells[0]
        if self.near not in self._layout:  # it would publish only to its own subscribers
            self.near = next(iter(self._layout), cells[0])
        self.is_active = True

    def _known(self, shard: Shard) -> Cell:
        ids = sorted(shard.nodes.values())
        cell = next((self._cells[id] for id in ids if id in self._cells), None)
        cell = cell or self._cells.setdefault(ids[0], self._make((*shard.nodes,)))  # another thread may be faster
        if cell.address not in cell.nodes or cell.address not in shard.nodes:
            cell.address = shard.master
        cell.nodes, cell.addresses = shard.nodes, (*shard.nodes,)
        self._cells.update(dict.fromkeys(ids, cell))
        return cell

    def _recover(self, error: Exception, setbacks: int, deadline: float, address: str = "") -> Steps[None]:
        # Asks a replica who has the slots now: by default the next of all, since a whole cell may have been stopped.
        if time.monotonic() >= deadline:
            raise error from None
        if not address:
            cells = [*self._layout]
            addresses = [*dict.fromkeys(chain(
                (cell.address for cell in cells), self._seeds, *(cell.addresses for cell in cells)))]
            failed = {one for one in addresses for cell in (self._single, *cells) if cell.is_unreached(one)}
            addresses = [one for one in addresses if one not in failed] or addresses
            address = addresses[next(self._turns) % len(addresses)]
        try:
            self.learn(shards_of((yield from self._single.listing(address, min(setbacks * PAUSE_S, PAUSE_S_MAX)))))
        except NoPermissionError as denied:
            raise NoPermissionError(f"{NEEDS_NODES}: {denied}") from None
        except (redis.RedisError, InputError):
            pass

    def _slot(self, args: Args) -> int | None:
        key = first_key(split(args))
        return None if key is None else key_slot(bytes(self._encode(key)))

    def ask(self, args: Args, options: dict[str, Any], deadline: float) -> Steps[Any]:
        """Return the reply to a request that does not block."""
        if not self.is_active:
            return (yield from self.send(lambda: args, options, deadline))
        words = split(args)
        name = full_name(words)
        if name in OF_ALL_CELLS:
            return OF_ALL_CELLS[name]((yield from self._everywhere(args, options, deadline, name in OF_ALL_KEYS)))
        if name == "scan" and len(words) > 1 and text_of(words[1]).isdecimal():
            return (yield from self._scan(words, options, deadline))
        if name == "fpl.cursor":
            return (yield from self.changes(("FPL.CHANGES", ""), deadline))[0]
        if name == "fpl.changes" and len(words) > 1:
            return (yield from self.changes(words, deadline))
        if name != "scan" and (refusal := self.refusal(words)):
            raise redis.RedisError(refusal)
        return (yield from self.send(lambda: args, options, deadline))

    def refusal(self, words: Args) -> str:
        """Return the error if one cell's reply to this request would pass for that of the cluster, else nothing."""
        name = len(self._layout) > 1 and _spanning(words)
        if not name:
            return ""
        text = f"{name.upper()} would reach only one cell of the cluster"
        return f"{text}: {OF_ONE_CELL[name]}" if name in OF_ONE_CELL else f"{text} in a transaction: send it alone"

    def cell_of(self, args: Args) -> Cell:
        """Return the cell that has the request's slot, as far as known."""
        if not self.is_active:
            return self._single
        slot = self._slot(args)
        return slot is not None and self._owners[slot] or self.near

    def send(
        self, request: Callable[[], Args], options: dict[str, Any], deadline: float, first: Any = None
    ) -> Steps[Any]:
        """Return the reply of the cell that has the request's slot. Each cell gets what `request` returns then."""
        setbacks = 0
        while True:
            args = request()
            cell = first.cell if first else self.cell_of(args)
            try:
                return (yield from cell.executed(args, options, deadline, first))
            except Unserved as unserved:
                yield from self._recover(unserved.args[0], setbacks, deadline)
                if self._slot(args) is None and cell is self.near and (others := [*self._layout.keys() - {cell}]):
                    self.near = random.choice(others)
            except redis.ResponseError as error:
                found = _REDIRECTION.fullmatch(f"MOVED {error}" if isinstance(error, MovedError) else str(error))
                if not found or int(found[1]) != self._slot(args):  # a script may reply with any error
                    raise
                owner = found[2] and str(parse_address(found[2]))
                yield from self._recover(error, setbacks, deadline, cell.address if owner and setbacks < 2 else "")
                for other in self._layout:  # the list may be a follower's, which is behind
                    if owner in other.nodes:
                        self._owners[int(found[1])] = other
            setbacks, first = setbacks + 1, None

    # --- requests for all cells. Only a cell's own word about its slots is certain, so each is asked before and after
    def _confirm(self, cell: Cell, slots: Runs, deadline: float) -> Steps[None]:
        # Raises Unserved unless the cell has exactly these slots.
        shards = shards_of(text_of((yield from cell.executed(NODES, {}, deadline))))
        if not shards[0].is_source and not cell.is_unreached(shards[0].master):  # a follower may be behind
            cell.address = shards[0].master
            shards = shards_of(text_of((yield from cell.executed(NODES, {}, deadline))))
        self.learn(shards)
        if shards[0].slots != slots:
            raise Unserved(ClusterDownError("the cells do not agree on who has which slots"))

    def _whole_layout(self) -> dict[Cell, Runs]:
        layout = self._layout
        if sum(last + 1 - first for runs in layout.values() for first, last in runs) < SLOTS:
            raise Unserved(ClusterDownError("no cell is known for some slots"))
        return layout

    def _everywhere(self, args: Args, options: dict[str, Any], deadline: float, of_keys: bool) -> Steps[list[Any]]:
        # Returns the replies of all cells. If it is `of_keys`, a cell whose slots change meanwhile is asked again.
        replies: dict[Cell, Any] = {}
        held: dict[Cell, Runs] = {}  # the slots for which these hold
        setbacks = 0
        while True:
            try:
                layout = self._whole_layout()
                left = [cell for cell in layout if (held.get(cell) != layout[cell] if of_keys else cell not in replies)]
                if not left:
                    return [replies[cell] for cell in layout]
                cell = left[0]
                held.pop(cell, None)
                yield from self._confirm(cell, layout[cell], deadline)
                replies[cell] = yield from cell.executed(args, options, deadline)
                if of_keys:
                    yield from self._confirm(cell, layout[cell], deadline)
                    held[cell] = layout[cell]
            except Unserved as unserved:
                yield from self._recover(unserved.args[0], setbacks, deadline)
                setbacks += 1

    def _scan(self, words: Args, options: dict[str, Any], deadline: float) -> Steps[tuple[int, Any]]:
        # Scans one cell after the other. If slots have moved it begins again: SCAN may repeat keys, but not miss any.
        setbacks = 0
        while True:
            try:
                layout = self._whole_layout()
                checksum = crc32(repr([(_name(cell), runs) for cell, runs in layout.items()]).encode()) | 1
                place, cursor = divmod(int(text_of(words[1])), 1 << SCAN_BITS)
                if not 0 <= (number := place - checksum * SLOTS) < len(layout):
                    number = cursor = 0
                cell = [*layout][number]
                yield from self._confirm(cell, layout[cell], deadline)
                cursor, keys = yield from cell.executed((words[0], cursor, *words[2:]), options, deadline)
                yield from self._confirm(cell, layout[cell], deadline)
            except Unserved as unserved:
                yield from self._recover(unserved.args[0], setbacks, deadline)
                setbacks += 1
                continue
            number += not int(cursor)
            return (checksum * SLOTS + number) << SCAN_BITS | int(cursor) if number < len(layout) else 0, keys

    # --- watches. The cursor of a cluster is NAME=CURSOR,NAME=CURSOR with those of its cells, the next to ask first
    def changes(self, words: Args, deadline: float) -> Steps[Any]:
        """Return the reply to FPL.CHANGES, with the changes of one cell."""
        given, setbacks = text_of(words[1]), 0
        cursors: dict[str, str] = dict(_CURSOR.findall(given))
        if not self.is_active:
            if cursors:
                raise CursorLost("NOHISTORY this cursor is of a cluster, but the cell is a single one")
            return (yield from self._single.changes_here(words, deadline))
        if given and not cursors:  # from before the cell was in a cluster
            cursors = {_name(self._first): given}
        while True:
            try:
                return (yield from self._changes(cursors, words, deadline))
            except Unserved as unserved:
                yield from self._recover(unserved.args[0], setbacks, deadline)
                setbacks += 1

    def _named(self, name: str) -> Cell | None:
        return next((cell for id, cell in [*self._cells.items()] if id.startswith(name)), None)

    def _changes(self, cursors: dict[str, str], words: Args, deadline: float) -> Steps[Any]:
        layout, cursors = self._whole_layout(), dict(cursors)
        cells = {name: self._named(name) for name in cursors}
        if new := [cell for cell in layout if cell not in cells.values()]:
            for cell in new:
                cursors[_name(cell)] = text_of((yield from cell.executed(("FPL.CURSOR",), {}, deadline)))
            return _reply(cursors, None)
        options = dict(zip((text_of(word).upper() for word in words[2::2]), words[3::2], strict=False))
        block = options.pop("BLOCK", None)
        turns: list[tuple[str, Args]] = [(name, ()) for name in cursors]
        if block is not None:
            if len(cursors) > 1 and text_of(block).isdecimal():
                block = min(int(block) or TURN_MS, TURN_MS)
            turns.append((turns[0][0], ("BLOCK", block)))
        for name, wait in turns:
            request, found = (words[0], cursors.pop(name), *chain(*options.items()), *wait), []
            if (owner := cells[name]) is not None:
                with suppress(*(() if owner in layout else (Unserved, CursorLost))):  # it may have been stopped
                    cursor, found = yield from owner.changes_here(request, deadline)
            if not found and owner not in layout:
                return _reply(cursors, None)
            changes = [(*change, _joined(cursors | {name: text_of(at)})) for *change, at in found]
            cursors[name] = text_of(cursor)
            if changes:
                return _reply(cursors, changes)
        return _reply(cursors, [])


def _name(cell: Cell) -> str:
    return min(cell.nodes.values())[:NAME_DIGITS]


def _joined(cursors: dict[str, str]) -> str:
    return ",".join(f"{name}={cursor}" for name, cursor in cursors.items())


def _reply(cursors: dict[str, str], changes: list[Any] | None) -> list[Any]:
    # None: a cell has come or gone, and the watch lacks a part of its history.
    cursor = _joined(cursors)
    return [cursor, [("slots", None, 0, cursor)] if changes is None else changes]
