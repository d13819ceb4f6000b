"""The requests in the lines of MONITOR: an exact count of each sort, and a sample whose memory has a bound."""

import codecs
import re
from collections import Counter
from dataclasses import dataclass, field
from hashlib import sha1
from itertools import compress
from random import Random
from typing import NamedTuple

from fastpaxos_live.spec.commands import COMMANDS

from .trips import Sort, Trips

LINE_BYTES_MAX = 8 << 20  # of a line that is read at all
SHORT_LINE_BYTES = 400  # such a line is split into words only if it stays in the sample
WORD_BYTES_MAX = 200  # of a longer word only the beginning and a digest are kept
REQUEST_WORDS_MAX = 2000
REQUEST_LINES_MAX = 200
SAMPLE_BYTES_MAX = 12 << 20
WORD_COST = 130  # bytes of memory besides its text, about; a line and a request cost as much
SORTS_MAX = 2000
OPEN_MAX = 1000  # transactions that have not ended
OPEN_BYTES_MAX = 16 << 20
CLIENTS_MAX = 10_000
REPEATS_MAX = 3  # of a key by a client, in a row; if it stays with that key for longer, it is taken to choose it again
PAUSE_MAX_S = 60.0  # a longer one, or a step back, is taken for the joint between two recordings
STEP_BACK_S = 0.1  # a shorter one is no joint
RECORDINGS_MAX = 10_000  # whose times are kept

OTHER = "other"  # any name that is not known: it may be the secret one of a renamed command
EVALS = frozenset(("eval", "eval_ro", "evalsha", "evalsha_ro", "fcall", "fcall_ro"))
TOO_LONG, TOO_MANY, INCOMPLETE = "too long", "too rare", "seen without their beginning or end"

_HEAD = re.compile(rb'(\d{1,12}\.\d{1,9}) \[(\d{1,9}) (.{1,200}?)\] (?="([^"]{0,40}))')
_HEAD_BYTES = 400
_FIRST_ARGUMENT = re.compile(rb'"\w{1,40}" "([^"]{0,400})"')
_WORD = re.compile(rb'"((?:[^"\\]++|\\x[0-9a-fA-F]{2}|\\[\\"nrtab])*+)"(?: |\Z)')
_CUT = re.compile(rb"\.\.\. \((\d{1,10}) more bytes\)\Z")  # as a cell ends a long argument
_MODULE = re.compile(rb"(?:json|ft|bf|cf|ts|cms|topk|tdigest|graph)\.[a-z]{2,16}")
_WAITING = frozenset(name for name, command in COMMANDS.items() if "blocking" in command.flags.split()) | {"watch"}
_NAMES = {spelled.encode(): name for name in COMMANDS for spelled in (name, name.upper())}


class Word(NamedTuple):
    """An argument."""

    text: str  # in Latin-1, which has a character for each byte
    size: int
    digest: str = ""  # SHA-1, by which scripts are called, if the text is only the beginning


Line = bytes | list[Word] | None  # as it came, or split; None: it is too long or damaged


def words_of(line: Line) -> list[Word] | None:
    """Return the words of a line, which begins with its first quote; None if it has no whole ones, or too many."""
    if not isinstance(line, bytes):
        return line
    words, at = [], 0
    while at < len(line) and len(words) <= REQUEST_WORDS_MAX:
        if not (found := _WORD.match(line, at)):
            return None
        data, at = codecs.escape_decode(found[1])[0] if b"\\" in found[1] else found[1], found.end()
        size = len(data)
        if data.endswith(b" more bytes)") and (cut := _CUT.search(data, max(0, size - 40))):
            size = cut.start() + int(cut[1])
        digest = sha1(data).hexdigest() if len(data) > WORD_BYTES_MAX else ""
        words.append(Word(data[:WORD_BYTES_MAX].decode("latin-1") + digest[:16], size, digest))
    return words if len(words) <= REQUEST_WORDS_MAX else None


class Sampled(NamedTuple):
    """A request of the sample."""

    lines: list[Line]
    is_repeat: bool  # it goes on with the key of its client's last request, as the SET after a GET does


@dataclass
class Stratum:
    """The requests of one sort. Each has the same chance to be in the sample."""

    count: int = 0
    chance: float = 1.0
    sample: list[Sampled] = field(default_factory=list)
    size: int = 0
    places: list[tuple[int, int]] = field(default_factory=list)  # of each of `sample`: its number, and its database


@dataclass
class _Open:
    """A request of several lines: a transaction from its WATCH on, or a script with its calls."""

    names: list[str] = field(default_factory=list)
    lines: list[Line] = field(default_factory=list)
    size: int = 0
    is_queuing: bool = False  # its MULTI has come


class Traffic:
    """Takes lines one at a time, fast enough for a busy server."""

    def __init__(self) -> None:
        self.strata: dict[Sort, Stratum] = {}
        self.skipped: Counter[tuple[str, str]] = Counter()  # commands that are in no stratum, by name and reason
        self.clients: set[bytes] = set()
        self.commands = 0
        self.last_s = 0.0  # the server's time in the last line
        self.span_s = 0.0  # the time that the recordings cover, once they have ended
        self.steps_back = 0
        self.lines_of: Counter[bytes] = Counter()  # by client
        self.waiting: set[bytes] = set()  # clients that block or watch, so that they can't be shared
        self.trips = Trips()
        self._recordings: list[list[float]] = []  # their first and last times
        self._database = 0
        self._random = Random(0)
        self._size = self._open_size = 0
        self._transactions: dict[bytes, _Open] = {}
        self._last_keys: dict[bytes, tuple[bytes, int]] = {}  # by client, with the number of repeats
        self._script: _Open | None = None  # gets the calls that follow
        self._is_alone = False  # that script is in no transaction

    def take(self, line: bytes, is_whole: bool = True) -> bool:
        """Take a line without its end, or only the beginning of one. Return whether it is one of MONITOR."""
        if not (head := _HEAD.search(line, 0, _HEAD_BYTES)) or is_whole and not line.endswith(b'"'):
            return False
        stamp, database, client, spelled = head.groups()
        self._note_time(float(stamp))
        self.commands += 1
        name = _NAMES.get(spelled) or _name_of(spelled)
        body = line[head.end() :] if is_whole else None
        if client == b"lua":
            self._add_call(name, body)
            self.trips.add_call(self.last_s)
            return True
        if self._script:
            self._end_script()
        self.trips.add_line(client, self.last_s)
        if len(self.clients) < CLIENTS_MAX:
            self.clients.add(client)
            self.lines_of[client] += 1
            if name in _WAITING:
                self.waiting.add(client)
        self._database = int(database)
        begun = self._transactions.get(client) if self._transactions else None
        if name in ("multi", "watch") or begun and (begun.is_queuing or name == "unwatch"):
            self._add_to_transaction(client, name, body)
        elif name in EVALS:
            self._script, self._is_alone = _Open(), True
            self._extend(self._script, name, body)
        elif name in ("exec", "discard"):
            self.skipped[name, INCOMPLETE] += 1
        else:
            self._add((name,), [body], self._is_repeat(client, body))
        return True

    def end(self) -> None:
        """Take note that no more lines come."""
        self._end_script()
        for client in list(self._transactions):
            self._drop(self._close(self._transactions.pop(client)), INCOMPLETE)
        self.span_s, covered_s = 0.0, 0.0
        for first_s, last_s in sorted(self._recordings):  # those of two servers may have the same times
            self.span_s += max(0.0, last_s - max(first_s, covered_s))
            covered_s = max(covered_s, last_s)

    def _note_time(self, now_s: float) -> None:
        step_s, self.last_s = now_s - self.last_s, now_s
        self.steps_back += step_s <= -STEP_BACK_S
        if self._recordings and -STEP_BACK_S < step_s < PAUSE_MAX_S or len(self._recordings) >= RECORDINGS_MAX:
            self._recordings[-1][1] = max(self._recordings[-1][1], now_s)
        else:
            self._recordings.append([now_s, now_s])

    def _is_repeat(self, client: bytes, body: bytes | None) -> bool:
        # The first argument stands for the key, since a split into words would take too long.
        if client not in self.clients or not (found := _FIRST_ARGUMENT.match(body or b"")):
            return False
        last, repeats = self._last_keys.get(client, (None, 0))
        repeats = repeats + 1 if found[1] == last and repeats < REPEATS_MAX else 0
        self._last_keys[client] = found[1], repeats
        return repeats > 0

    def _add_call(self, name: str, body: bytes | None) -> None:
        if self._script is None:
            self.skipped[name, INCOMPLETE] += 1
        else:
            self._extend(self._script, f" {name}", body)

    def _end_script(self) -> None:
        script, self._script = self._script, None
        if script and self._is_alone:
            self._add(tuple(self._close(script).names), script.lines)

    def _add_to_transaction(self, client: bytes, name: str, body: bytes | None) -> None:
        # A WATCH that is replayed without its end would abort other transactions, which then cost the server nothing.
        self.trips.mark_transaction()
        begun = self._transactions.get(client)
        if begun is None or begun.is_queuing and name in ("multi", "watch"):
            if begun or len(self._transactions) >= OPEN_MAX:
                stale = client if begun else next(iter(self._transactions))
                self._drop(self._close(self._transactions.pop(stale)), INCOMPLETE)
            self._transactions[client] = _Open()
        self._extend(transaction := self._transactions[client], name, body)
        transaction.is_queuing |= name == "multi"
        if name in EVALS:
            self._script, self._is_alone = transaction, False
        elif name in (("exec", "discard") if transaction.is_queuing else ("unwatch",)):
            self._add(tuple(self._close(self._transactions.pop(client)).names), transaction.lines)

    def _extend(self, request: _Open, name: str, body: bytes | None) -> None:
        if len(request.names) >= REQUEST_LINES_MAX:
            self.skipped[name.strip(), TOO_LONG] += 1
            request.lines[-1] = None
            return
        line = _compact(body) if self._open_size < OPEN_BYTES_MAX else None
        request.names.append(name)
        request.lines.append(line)
        request.size += (size := _cost([line]))
        self._open_size += size

    def _close(self, request: _Open) -> _Open:
        self._open_size -= request.size
        return request

    def _drop(self, request: _Open, why: str) -> None:
        self.skipped.update((name.strip(), why) for name in request.names)

    def _add(self, sort: Sort, lines: list[Line], is_repeat: bool = False) -> None:
        if (stratum := self.strata.get(sort)) is None:
            if len(self.strata) >= SORTS_MAX and len(sort) > 1:
                self._drop(_Open([*sort]), TOO_MANY)
                return
            stratum = self.strata[sort] = Stratum()
        stratum.count += 1
        self.trips.end_request(sort)
        if stratum.chance == 1 or self._random.random() < stratum.chance:
            stratum.sample.append(Sampled(lines := [*map(_compact, lines)], is_repeat))
            stratum.places.append((self.commands, self._database))
            stratum.size += (size := _cost(lines))
            self._size += size
            while self._size > SAMPLE_BYTES_MAX:
                self._halve(max(self.strata.values(), key=lambda one: one.size))

    def _halve(self, stratum: Stratum) -> None:
        self._size -= stratum.size
        stratum.chance /= 2
        stays = [self._random.random() < 0.5 for _ in stratum.sample]
        stratum.sample, stratum.places = [*compress(stratum.sample, stays)], [*compress(stratum.places, stays)]
        stratum.size = sum(_cost(one.lines) for one in stratum.sample)
        self._size += stratum.size


def _name_of(spelled: bytes) -> str:
    lower = spelled.lower()
    return _NAMES.get(lower) or (lower.decode() if _MODULE.fullmatch(lower) else OTHER)


def _compact(line: Line) -> Line:
    return words_of(line) if isinstance(line, bytes) and len(line) > SHORT_LINE_BYTES else line


def _cost(lines: list[Line]) -> int:
    size = WORD_COST
    for line in lines:
        size += sum(len(word.text) + WORD_COST for word in line) if isinstance(line, list) else len(line or b"")
        size += WORD_COST
    return size


class Lines:
    """Feeds a Traffic from pieces of any size, and counts the lines that are not MONITOR's."""

    def __init__(self, traffic: Traffic) -> None:
        self.count = self.strange = self.first_strange = 0
        self._traffic = traffic
        self._begun: list[bytes] = []
        self._begun_bytes = 0

    def feed(self, data: bytes) -> None:
        """Take the next bytes."""
        *ended, rest = data.split(b"\n")
        if ended and self._begun:
            is_whole = self._begun_bytes <= LINE_BYTES_MAX
            self._take(b"".join([*self._begun, ended.pop(0)]), is_whole)
            self._begun, self._begun_bytes = [], 0
        for line in ended:
            self._take(line, True)
        if rest:
            self._begun_bytes += len(rest)
            self._begun = [*self._begun, rest] if self._begun_bytes <= LINE_BYTES_MAX else (self._begun or [rest])[:1]

    def _take(self, line: bytes, is_whole: bool) -> None:
        self.count += 1
        line = line.rstrip()
        if not self._traffic.take(line, is_whole) and line not in (b"", b"OK", b"+OK"):
            self.strange += 1
            self.first_strange = self.first_strange or self.count
