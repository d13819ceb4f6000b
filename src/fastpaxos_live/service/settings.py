"""The values of the settings that are in force at one replica. The parts that a setting concerns subscribe to it.

Each setting is a row of config/settings.py, with a scope: the machine, the replica, or the cell. A row also has the
level from which on all releases know its key. A replica that joins inherits each setting that is not about the machine,
unless the cell's level is lower than that: it keeps them in its directory, which the previous release must still open.
It then names the variables of the settings that it lacks.
"""

from collections.abc import Callable, Collection, Mapping
from typing import Any

from ..config.cell import CellConfig, ReplicaConfig
from ..config.fsync import APPENDFSYNC
from ..config.logged import EVENTS, MAXMEMORY, OBEYS, OBEYS_GENERATION, OF_CELL, Row, evicts, has_limit
from ..config.redis_only import IMMUTABLE, OLD_NAMES, WITHOUT_EFFECT
from ..config.settings import BY_NAME
from ..config.values import choice, text_of
from ..host.pushes.keyspace import normalized
from ..host.settings import FSYNC_POLICY, logged_fsync, tried_in
from ..spec.limits import DATABASES_MAX
from .reply import CommandError

BUFFERS = "client-output-buffer-limit"
IS_IMMUTABLE = "can't set immutable config"

_RENAMED = frozenset(OLD_NAMES.values())


def cluster_values(is_standalone: bool) -> dict[str, str]:
    """Return the values of CONFIG GET by which a client may detect a cluster."""
    return dict.fromkeys(("cluster-enabled", "replica-read-only", "slave-read-only"), text_of(not is_standalone))


def _described(config: CellConfig, me: ReplicaConfig) -> dict[str, str]:
    # Returns the values of CONFIG GET that only describe the replica.
    return {
        "bind": me.client.host,
        **cluster_values(config.is_standalone),
        "databases": str(DATABASES_MAX),
        "dir": str(me.data),
        "port": str(me.client.port),
        "replicaof": "",
        "requirepass": "",
        "slaveof": "",
        "unixsocket": config.socket_of(me),
        "unixsocketperm": f"{config.unixsocketperm:o}" if config.unixsocket else "0",
    }


def _shown(name: str, value: str) -> str:
    return normalized(value) if name == EVENTS else value


class Settings:
    """Has the value of each setting as a text: from the configuration, the cell's log, or a CONFIG SET here."""

    def __init__(self, config: CellConfig, me: ReplicaConfig, memory_limit: int, log: Any) -> None:
        """`memory_limit` is the `maxmemory` with which the core has started."""
        self.values = _described(config, me)  # as CONFIG GET shows them
        self.logged_rows: tuple[Row, ...] = ()  # the rows whose source is "cell"
        self.file_rows: tuple[Row, ...] = ()  # those in force that `[redis]` changes, and the limit for its policy
        self.trial_rows: tuple[Row, ...] = ()  # the settings that a trial has put into force
        self._log = log
        self._quorum = config.quorum
        self._configured = {name: text_of(config.value_of(setting)) for name, setting in BY_NAME.items()}
        self._configured[MAXMEMORY] = str(memory_limit)
        self._stored: dict[str, str] = {}
        self._logged: dict[str, str] = {}  # the values in the log that hold here
        self._tried: dict[str, str] = {}  # the values of the trial in the log
        self._replaced: dict[str, str] = {}  # the values that return when the trial ends
        self._subscribers: list[tuple[frozenset[str], Callable[[], None]]] = []
        self._checks: dict[str, Callable[[str], None]] = {"min-replicas-to-write": self._check_followers}
        self.change({name: inert.default for name, inert in WITHOUT_EFFECT.items()} | self._configured)

    def __getitem__(self, name: str) -> str:
        return self._stored[name]

    def number(self, name: str) -> int:
        """Return the value of a setting that is a whole number."""
        return int(self._stored[name])

    def is_logged(self, name: str) -> bool:
        """Return whether the value of a setting comes from the cell's log."""
        return name in self._logged

    def subscribe(self, apply: Callable[[], None], *names: str, at_once: bool = True) -> None:
        """Call `apply` after each change of one of these settings, and with `at_once` also now."""
        self._subscribers.append((frozenset(names), apply))
        if at_once:
            apply()

    def restrict(self, name: str, check: Callable[[str], None]) -> None:
        """Let `check` refuse a well-formed value of a setting, by raising ValueError with the reason."""
        self._checks[name] = check

    def rows(self) -> list[Row]:
        """Return the settings that a change sets for the whole cell, as they are without a trial."""
        return [self._row(name) for name in OF_CELL]

    def _row(self, name: str) -> Row:
        setting = BY_NAME[name]
        value = _shown(name, self._replaced.get(name, self._stored[name]))
        own = _shown(name, self._configured[name])
        if name in self._logged:
            return Row(name, value, "cell", own)
        is_default = setting.table == "redis" and own == text_of(setting.field.default)
        return Row(name, value, "default" if is_default else "file", own)

    def _must_agree(self, name: str) -> bool:
        return BY_NAME[name].table == "redis" or name == MAXMEMORY and evicts(self._stored)

    # --- new values
    def parse(self, name: str, value: str) -> str:
        """Return a new value of a setting in the form that is stored. Raises ValueError with the reason."""
        if name == "appendfsync":
            return self._parse_appendfsync(value)
        if name == BUFFERS:  # the classes that are not named keep their limits
            value = f"{self._stored[BUFFERS]} {value}"
        parsed = (BY_NAME[name].parse if name in BY_NAME else WITHOUT_EFFECT[name].parse)(value)
        if name in self._checks:
            self._checks[name](parsed)
        return parsed

    def _parse_appendfsync(self, value: str) -> str:
        # Where the setting is ignored, it may only promise less than the cell does.
        word = choice("everysec", "always", "no")(value)
        by_safety = list(APPENDFSYNC.values())
        if self._stored[OBEYS] == "no" and by_safety.index(word) < by_safety.index(self.values["appendfsync"]):
            raise ValueError(IS_IMMUTABLE)
        return word

    def _check_followers(self, value: str) -> None:
        # A write always needs a majority, so any number up to that holds.
        if int(value) >= self._quorum:
            raise ValueError(IS_IMMUTABLE)

    def parse_all(self, pairs: list[tuple[str, str]]) -> dict[str, str]:
        """Return the new values of a CONFIG SET by today's names. Raises CommandError, with Redis's texts."""
        seen = set()
        for word, _ in pairs:
            if word.lower() in IMMUTABLE:
                raise _refused(word, IS_IMMUTABLE)
            if word.lower() not in self.values:
                raise CommandError(f"ERR Unknown option or number of arguments for CONFIG SET - '{word}'")
            if word.lower() in seen:
                raise _refused(word, "duplicate parameter")
            seen.add(word.lower())
        changed = {}
        for word, value in pairs:
            name = OLD_NAMES.get(word.lower(), word.lower())
            try:
                if _is_changeable(name):
                    changed[name] = self.parse(name, value)
                elif self.values[name] != value:
                    raise ValueError(IS_IMMUTABLE)
            except ValueError as error:
                raise _refused(word.lower(), str(error)) from None
        return changed

    def change(self, changed: Mapping[str, str]) -> None:
        """Put parsed values into force at this replica. They outlast a trial."""
        for name in changed:
            self._replaced.pop(name, None)
        self._put(changed)

    def _put(self, changed: Mapping[str, str]) -> None:
        self._stored.update(changed)
        for name, value in changed.items():
            if name not in BY_NAME or not BY_NAME[name].use.is_for_operators:
                self.values[name] = _shown(name, value)
        self.values["appendfsync"] = APPENDFSYNC[self._stored[FSYNC_POLICY].partition(":")[0]]
        if not _RENAMED.isdisjoint(changed):
            self.values.update({old: self.values[name] for old, name in OLD_NAMES.items()})
        if not changed or any(name in OF_CELL for name in changed):  # without any, only a source has changed
            self.logged_rows = tuple(self._row(name) for name in OF_CELL if name in self._logged)
            self.file_rows = tuple(row for row in self.rows() if row.source == "file" and self._must_agree(row.name))
        self.trial_rows = tuple(Row(name, self._stored[name], "trial", own) for name, own in self._replaced.items())
        for names, apply in self._subscribers:
            if not names.isdisjoint(changed):
                apply()

    def take_logged(self, logged: Mapping[str, str], generation: int) -> None:
        """Put the settings of the log into force, in a cell of that generation. A later release may log more names."""
        before = self._logged
        known = {name: logged[name] for name in OF_CELL if name in logged and name != FSYNC_POLICY}
        if policy := logged_fsync(logged, self._configured[FSYNC_POLICY], generation):
            known[FSYNC_POLICY] = policy
        if known.get(OBEYS) == "yes" and logged.get(OBEYS_GENERATION) != str(generation):
            del known[OBEYS]  # a backup must not bring it into another cell
        self._logged = {name: value for name, value in known.items() if has_limit(logged) or name != MAXMEMORY}
        changed = {name: value for name, value in self._logged.items() if before.get(name) != value}
        changed |= {name: self._configured[name] for name in before if name not in self._logged}
        if changed or self._logged != before:
            self.change(changed)
        for name, value in changed.items():
            self._log.info("a setting of the cell has changed", name=name, value=value)
        self._take_trial(tried_in(logged, generation), changed)

    def _take_trial(self, tried: dict[str, str], changed: Collection[str]) -> None:
        # A value that is tried is put into force only once, so that a later CONFIG SET of this replica wins. But a
        # replica that starts or lags gets the lasting values in `changed` together with a later trial.
        begun = {name: value for name, value in tried.items() if name in changed or self._tried.get(name) != value}
        begun = {name: value for name, value in begun.items() if name in BY_NAME}
        ended = {name: self._replaced.pop(name) for name in list(self._replaced) if name not in tried}
        for name in begun:
            self._replaced.setdefault(name, self._stored[name])
        if tried != self._tried:
            self._log.info("a trial of settings has begun" if tried else "the trial of settings has ended", **tried)
        self._tried = tried
        if begun or ended:
            self._put(begun | ended)


def _is_changeable(name: str) -> bool:
    return not BY_NAME[name].use.is_fixed if name in BY_NAME else name in WITHOUT_EFFECT or name == "appendfsync"


def _refused(name: str, why: str) -> CommandError:
    return CommandError(f"ERR CONFIG SET failed (possibly related to argument '{name}') - {why}")
