"""What a row of the table of settings (settings.py) says, besides its type, bounds, default and description."""

from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum
from typing import Any, Literal, NamedTuple, get_args, get_origin

from msgspec import Meta
from msgspec.structs import FieldInfo

from ..spec.levels import LEVEL_MIN
from ..text import InputError
from ..text.toml import value_of_text
from . import values

PREFIX = "FASTPAXOS_"  # of the variables


class Scope(Enum):
    """Where a setting holds."""

    MACHINE = "machine"  # the setting describes one machine, so a replica that joins does not inherit it
    REPLICA = "replica"  # a replica that joins inherits the setting; CONFIG SET changes one process
    CELL = "cell"  # a replica that joins inherits the setting; CONFIG SET logs a value for all replicas


OLD_KEYS = {
    "retention_s": "past_s",
    "retention_log_bytes": "past_log_bytes",
    "election_timeout_ms": "patience_ms",
    "heartbeat_ms": "beat_ms",
    "election_jitter_ms": "election_ms",
}
"""The keys under which stored files and variables may have these settings. They open in every release."""


class Machine(NamedTuple):
    """The facts from which a default is computed."""

    memory_bytes: int  # of the machine or container
    replicas: int  # of one cell that share the machine
    cells: int  # that share the machine


@dataclass(frozen=True, slots=True)
class Use:
    """How a setting is changed and passed on. A row without one is for the file, variables and `--join` only."""

    name: str = ""  # in CONFIG; a row of `[redis]` has its key as the default
    scope: Scope = Scope.REPLICA
    level: int = LEVEL_MIN  # from this level of a cell on, all its releases accept the key
    is_fixed: bool = False  # CONFIG only shows the setting
    is_for_operators: bool = False  # only FPL.CONFIG knows the setting, so that no application changes it unawares
    is_set_by_up: bool = False  # `up` chooses the value for a local cell, and ignores the variable
    parse: values.Parser | None = None  # for CONFIG SET; None: the type and the bounds of the row decide
    computed: Callable[[Machine], int] | None = None  # returns the value that 0 stands for
    attribute: str = ""  # of `CellConfig`, if a row of `[cell]` has another name there
    may_be_tried: bool = False  # a trial may change the setting, which leaves nothing behind when it ends


class Setting(NamedTuple):
    """A row of the table of settings."""

    table: str  # without brackets
    field: FieldInfo

    @property
    def key(self) -> str:
        """The name in the file."""
        return self.field.encode_name

    @property
    def keys(self) -> list[str]:
        """All names that a file may have for the setting, the usual one first."""
        return list(dict.fromkeys((self.key, OLD_KEYS.get(self.key, self.field.name))))

    @property
    def meta(self) -> Meta:
        """The bounds and the description."""
        return next(part for part in reversed(self.field.type.__metadata__) if isinstance(part, Meta))

    @property
    def use(self) -> Use:
        """How the setting is changed and passed on."""
        default = _OF_ONE_REPLICA if self.table == "replica" else _PLAIN
        return next((part for part in self.field.type.__metadata__ if isinstance(part, Use)), default)

    @property
    def name(self) -> str:
        """The name in CONFIG, or "" if CONFIG does not know the setting."""
        return self.use.name or (self.key if self.table == "redis" else "")

    @property
    def variables(self) -> list[str]:
        """The names of the setting's variable, the usual one first."""
        if (self.table, self.key) in (("replica", "name"), ("cell", "core")):
            return []  # these are options of the commands
        if self.table == "redis":  # names such as FASTPAXOS_TIMEOUT would say too little
            return [f"{PREFIX}redis_{self.field.name}".upper()]
        keys = ["secret_file"] if self.key == "secret" else self.keys
        tables = [f"{self.table}_"] if self.key in ("name", "id") else ["", f"{self.table}_"]
        return [f"{PREFIX}{table}{key}".upper() for table in tables for key in keys]

    def parse(self, value: str) -> str:
        """Return a value of CONFIG SET in the form that is stored. Raises ValueError with the reason."""
        if self.use.parse is not None:
            return self.use.parse(value)
        if self.table == "redis":
            return self._parser_of_redis()(value)
        try:
            return values.text_of(value_of_text(self.key, value, self.field.type))
        except InputError as error:
            raise ValueError(str(error)) from None

    def _parser_of_redis(self) -> values.Parser:
        kind: Any = self.field.type.__origin__
        if get_origin(kind) is Literal:
            return values.choice(*get_args(kind))
        if kind is int:
            return values.integer(int(self.meta.ge or 0), int(self.meta.le or 0))
        return values.flag if kind is bool else str


_PLAIN = Use()
_OF_ONE_REPLICA = Use(scope=Scope.MACHINE, is_set_by_up=True)
