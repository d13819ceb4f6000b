"""Plays a dialogue in any world, real or simulated, and compares two outcomes. Nothing here does I/O."""

import re
from collections.abc import Coroutine
from itertools import zip_longest
from typing import NamedTuple, Protocol

from tests.proxy.dialogues import DATABASES, USERS, Administer, Await, Dialogue, Expect, HalfClose, Send, Step, encoded
from tests.redis_server.witness import printable

from fastpaxos_live.testing import request

# All that may differ between two outcomes: these parts of replies, ...
VARYING = {
    "the id in HELLO's reply": re.compile(rb"(?<=\$2\r\nid\r\n:)\d+"),
    "TIME's reply": re.compile(rb"(?<=\*2\r\n\$10\r\n)\d{10}\r\n\$\d\r\n\d+"),
}
# ... the counts of the proxy's own commands and of the observer's questions, ...
UNCOUNTED = (b"fpl.proxy", b"info")
# ... those of the commands that scripts call, but only once: a script that has so far only read runs twice when it
# first writes. The master forgets that at a change of the libraries, so with `stored_scripts` they are free, ...
CALLED = {*b"del dump exists get hgetall hincrby incr keys lrange pttl publish rpush sadd select spublish time".split()}
CALLED |= {b"type", b"xrange"}
# ... and all counts in the scene `revoked`, where a proxy tries the lost login again.

SHOWN_BYTES, SHOWN_STEPS = 600, 120
_STATS = re.compile(rb"cmdstat_(\S+?):(calls=\d+),\S*?(,rejected_calls=\d+,failed_calls=\d+)")
# Returns the final keys. A stream's DUMP has the times of its consumers.
_CONTENTS = b"""
local found = {}
for _, database in ipairs(ARGV) do
    redis.call('SELECT', database)
    for _, key in ipairs(redis.call('KEYS', '*')) do
        local is_stream = redis.call('TYPE', key).ok == 'stream'
        local value = is_stream and cjson.encode(redis.call('XRANGE', key, '-', '+')) or redis.call('DUMP', key)
        if #value > 100 then value = redis.sha1hex(value) end
        if redis.call('PTTL', key) >= 0 then value = '(expires) ' .. value end
        found[#found + 1] = database .. ':' .. key .. ' = ' .. value
    end
end
return table.concat(found, '\\n\\t\\n')
"""
_KEYS = request(b"EVAL_RO", _CONTENTS, b"0", *(b"%d" % database for database in DATABASES))


class World(Protocol):
    """The connections of a dialogue's clients, and the observer's direct one to the master."""

    async def send(self, client: int, data: bytes) -> None:
        """Connect if this client is new, and send. Ignore that the other side has closed."""

    async def half_close(self, client: int) -> None:
        """Likewise, but end the client's output."""

    async def receive(self, client: int) -> bytes:
        """Return some bytes, or none at the end of the connection. Raises TimeoutError."""

    async def observe(self, requests: list[bytes]) -> list[bytes]:
        """Return the master's replies to the user `default`. After a failover, all may be sent again."""

    async def pause(self, count: int) -> None:
        """Let others work, after a condition was false `count` times before. Raises TimeoutError."""


class Replies:
    """Divides a stream into whole replies and pushes. An attribute is a part of the value behind it."""

    def __init__(self) -> None:
        self.whole: list[bytes] = []
        self.rest = bytearray()
        self._at, self._missing = 0, 1  # where the next value of `rest` begins, and how many its reply still needs

    def feed(self, more: bytes) -> None:
        data, begin, at, missing = self.rest, 0, self._at, self._missing
        data += more
        while (end := data.find(b"\r\n", at)) >= 0:
            kind, after = data[at], end + 2
            if kind in b"$=!*~>%|" and (digits := data[at + 1 : end]).isdigit():
                count = int(digits)
                if kind in b"*~>":
                    missing += count
                elif kind in b"%|":
                    missing += 2 * count + (kind in b"|")
                elif (after := after + count + 2) > len(data):
                    break
            at, missing = after, missing - 1
            if not missing:
                self.whole.append(bytes(data[begin:at]))
                begin, missing = at, 1
        del data[:begin]
        self._at, self._missing = at - begin, missing


class Outcome(NamedTuple):
    replies: dict[int, list[bytes]]  # by client; the last one may be incomplete
    keys: dict[bytes, bytes]  # by database and name
    stats: dict[bytes, bytes] | None  # by command, if they were asked for
    stuck_at: int | None  # the step that did not end


async def prepare(world: World) -> None:
    """Make a new cell ready for dialogues."""
    await _administer(world, [*USERS, _KEYS, encoded("CONFIG SET maxmemory 0")])  # as dialogues leave it


async def take_stats(world: World) -> dict[bytes, bytes]:
    """Return the commandstats without their times, and reset them."""
    info, _ = await _administer(world, [encoded("INFO commandstats"), encoded("CONFIG RESETSTAT")])
    return {name: calls + rest for name, calls, rest in _STATS.findall(info) if not name.startswith(UNCOUNTED)}


async def take_keys(world: World, *first: bytes) -> dict[bytes, bytes]:
    """Return the keys of an outcome, after these requests."""
    *_, contents = await _administer(world, [*first, _KEYS])
    lines = contents.partition(b"\r\n")[2][:-2].split(b"\n\t\n")
    return dict(line.partition(b" = ")[::2] for line in lines if line)


async def play(dialogue: Dialogue, world: World, *, with_stats: bool = False) -> Outcome:
    """Empty the cell, and play the dialogue. The caller closes the clients' connections afterwards.

    The statistics cost as much as a short dialogue, so it pays to call `take_stats` around many.
    """
    await _administer(world, [encoded("FLUSHALL"), *dialogue.setup, *[encoded("CONFIG RESETSTAT")] * with_stats])
    streams, stuck_at = {client: Replies() for client in dialogue.causes}, None
    for number, step in enumerate(dialogue.steps):
        try:
            await _take(step, world, streams)
        except TimeoutError:
            stuck_at = number
            break
    stats = await take_stats(world) if with_stats else None
    keys = await take_keys(world, *dialogue.cleanup * (stuck_at is not None))
    replies = {client: one.whole + [bytes(one.rest)] * bool(one.rest) for client, one in streams.items()}
    return Outcome(replies, keys, stats, stuck_at)


async def _take(step: Step, world: World, streams: dict[int, Replies]) -> None:
    match step:
        case Send(client, data):
            await world.send(client, data)
        case Expect(client, total):
            stream = streams[client]
            while (total is None or len(stream.whole) < total) and (data := await world.receive(client)):
                stream.feed(data)
        case HalfClose(client):
            await world.half_close(client)
        case Administer(data):
            await _administer(world, [data])
        case Await(field, count):
            tries = 0
            while True:
                [info] = await world.observe([encoded("INFO clients")])
                found = int(re.search(rb"\n%b:(\d+)" % field, info)[1])
                if found >= count if count else not found:
                    break
                await world.pause(tries)
                tries += 1


async def _administer(world: World, requests: list[bytes]) -> list[bytes]:
    replies = await world.observe(requests)
    assert not any(reply.startswith(b"-") for reply in replies), (requests, replies)
    return replies


def finish[T](coroutine: Coroutine[None, None, T]) -> T:
    """Return the result of a coroutine in a world whose methods block, and so never suspend it."""
    try:
        coroutine.send(None)
    except StopIteration as stop:
        return stop.value
    raise AssertionError("this world needs an event loop")


def difference(dialogue: Dialogue, direct: Outcome, other: Outcome, *, is_first: bool = True) -> str | None:
    """Return the first difference that is not allowed, in words. `is_first` if the dialogue is new to the cell."""
    if direct.stuck_at is not None:
        return f"the direct run is stuck at step {direct.stuck_at}, so the dialogue is wrong"
    stuck = "" if other.stuck_at is None else f"stuck at step {other.stuck_at}; "
    for client, causes in dialogue.causes.items():
        for number, (one, two) in enumerate(zip_longest(direct.replies[client], other.replies[client])):
            if one != two and (one is None or two is None or _masked(one) != _masked(two)):
                cause = _short(causes[number]) if number < len(causes) else "its last bytes"
                return _contrast(f"{stuck}reply {number} of client {client}, to {cause}", one, two)
    if stuck:
        return f"{stuck}the replies are equal"
    if names := unequal(direct.keys, other.keys):
        return _contrast(f"key {printable(name := min(names))}", direct.keys.get(name), other.keys.get(name))
    if dialogue.has_equal_stats and direct.stats is not None and other.stats is not None:
        is_free = is_first or "stored_scripts" in dialogue.scenes
        if names := unequal(direct.stats, other.stats) - (CALLED if is_free else set()):
            return _contrast(f"cmdstat_{printable(name := min(names))}", direct.stats.get(name), other.stats.get(name))
    return None


def unequal(one: dict[bytes, bytes], other: dict[bytes, bytes]) -> set[bytes]:
    return {name for name, _ in one.items() ^ other.items()}


def _masked(reply: bytes) -> bytes:
    for pattern in VARYING.values():
        reply = pattern.sub(b"", reply)
    return reply


def _contrast(what: str, direct: bytes | None, other: bytes | None) -> str:
    same = next((at for at, pair in enumerate(zip(direct or b"", other or b"", strict=False)) if len({*pair}) > 1), 0)
    at = max(0, same - SHOWN_BYTES // 2)
    one, two = ("nothing" if data is None else printable(data[at : at + SHOWN_BYTES]) for data in (direct, other))
    return f"{what}{f', from byte {at}' if at else ''}:\n  direct: {one}\n  other:  {two}"


def _short(data: bytes) -> str:
    """Return requests without their framing."""
    text = re.sub(rb"\r\n\$\d+\r\n", b" ", re.sub(rb"(?:^|\r\n)\*\d+\r\n\$\d+\r\n", b"; ", data[: 5 * SHOWN_BYTES]))
    text = text.removeprefix(b"; ").removesuffix(b"\r\n")
    return printable(text[:SHOWN_BYTES]) + (f"... ({len(data)} bytes)" if len(text) > SHOWN_BYTES else "")


def described(dialogue: Dialogue) -> str:
    """Return the dialogue, shortened."""
    lines = [f"seed {dialogue.seed}{', locked' * dialogue.is_locked}: {', '.join(dialogue.scenes)}"]
    lines += [f"     observer: {_short(data)}" for data in dialogue.setup]
    for number, step in enumerate(dialogue.steps[:SHOWN_STEPS]):
        match step:
            case Send(client, data):
                text = f"client {client}: {_short(data)}"
            case Expect(client, total):
                text = f"client {client} awaits {'the end' if total is None else f'reply {total - 1}'}"
            case HalfClose(client):
                text = f"client {client} half-closes"
            case Administer(data):
                text = f"observer: {_short(data)}"
            case Await(field, count):
                text = f"observer awaits {field.decode()}:{count}"
        lines.append(f"{number:4} {text}")
    return "\n".join(lines + [f"     ... ({len(dialogue.steps)} steps)"] * (len(dialogue.steps) > SHOWN_STEPS))
