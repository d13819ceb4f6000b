"""The coordinates of a sweep: settings, loads, and the names of their rows, such as `always,4K,50x16`."""

import re
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, replace
from itertools import product

from fastpaxos_live.config.cell import ConfigError, Limits, convert, parse_fsync

from ..load import generator
from ..load.redis_benchmark import VALUE_BYTES, Shape
from ..report import choice
from ..systems.contestants import CORES, keys_for

DEFAULT = Limits()
LADDER = tuple(4096 << 2 * step for step in range(7))  # batch limits, from the least that a cell takes to the most
SET_BYTES = 44  # that a SET of the generator takes in a batch, without its value


@dataclass(frozen=True)
class Setting:
    """The settings of a cell. `copy` counts the equal ones before it."""

    batch_bytes: int
    window: int
    fsync: str
    core: str = "compiled"
    copy: int = 0

    def check(self) -> None:
        """Raise ConfigError, one line, if a setting is invalid."""
        convert({"batch_bytes": self.batch_bytes, "window": self.window}, Limits, "[limits]")
        parse_fsync(self.fsync)

    def __str__(self) -> str:
        return f"{self.core}, {choice.setting_text(vars(self))}"


@dataclass(frozen=True)
class Load:
    """The load on a cell."""

    value_bytes: int
    shape: Shape

    def __str__(self) -> str:
        return f"{self.shape} of {self.value_bytes} B"

    @property
    def bytes_under_way(self) -> int:
        """The size of a batch with all its requests: the largest one that it can cause."""
        return self.shape.clients * self.shape.depth * (SET_BYTES + self.value_bytes)

    def limits(self) -> list[int]:
        """Return the batch limits to try: those that can cut its batches short, the next one, and the default."""
        # A batch that is below its limit takes one more operation of any size.
        cutting = sum(limit <= self.bytes_under_way - SET_BYTES - self.value_bytes for limit in LADDER)
        return sorted({*LADDER[: cutting + bool(cutting)], DEFAULT.batch_bytes}, reverse=True)

    def generated(self) -> generator.Load:
        """Return it as the generator takes it."""
        return generator.Load(self.shape, value_bytes=self.value_bytes, keys=keys_for(self.value_bytes))


@dataclass(frozen=True)
class Grid:
    """The points to measure: all values of each coordinate. With `twice`, each core's first setting is repeated.

    Without `batch_bytes`, each load gets the limits that matter to it.
    """

    batch_bytes: Sequence[int]
    window: Sequence[int]
    fsync: Sequence[str]
    value_bytes: Sequence[int]
    shapes: Sequence[Shape]
    cores: Sequence[str] = ("compiled",)
    twice: bool = False

    def settings(self, load: Load | None = None) -> list[Setting]:
        """Return the settings for that load, or for any."""
        loads = [load] if load else self.loads()
        limits = self.batch_bytes or sorted({limit for one in loads for limit in one.limits()}, reverse=True)
        seen: Counter[Setting] = Counter()
        settings = []
        for core in dict.fromkeys(self.cores):
            mine = [Setting(b, w, f, core) for f, b, w in product(self.fsync, limits, self.window)]
            for setting in mine[:1] * self.twice + mine:
                settings.append(replace(setting, copy=seen[setting]))
                seen[setting] += 1
        return settings

    def loads(self) -> list[Load]:
        """Return the loads."""
        return list(dict.fromkeys(Load(*each) for each in product(self.value_bytes, self.shapes)))


def parse_size(text: str) -> int:
    """Return the bytes of a size; K is 1024, as in the loads of `peers` and `cost`. Raises ValueError."""
    found = re.fullmatch(r"\+?(\d{1,18}(?:_\d{1,18})*)\s*(?:([km])(?:i?b)?|b?)", text.strip().lower())
    if found is None:
        raise ValueError(f"{text!r}: expected a size such as 100, 4K or 1MiB")
    return int(found[1]) << {None: 0, "k": 10, "m": 20}[found[2]]


def _short_size(size: int) -> str:
    return str(size) if size % 1024 or not size else f"{size >> 10}K" if size % (1 << 20) else f"{size >> 20}M"


def row_name(setting: Setting, load: Load) -> str:
    """Return the name of a row, which `parse_row` reads."""
    value = f":{_short_size(load.value_bytes)}" * (load.value_bytes != VALUE_BYTES)
    words = [setting.fsync, _short_size(setting.batch_bytes), f"{load.shape}{value}"]
    words += [f"window={setting.window}"] * (setting.window != DEFAULT.window)
    return ",".join(words + [setting.core] * (setting.core != "compiled"))


def parse_row(text: str) -> tuple[Setting, Load]:
    """Return the row of that name. Its parts may have any order, and have defaults. Raises ConfigError."""
    setting, load = Setting(DEFAULT.batch_bytes, DEFAULT.window, "always"), Load(VALUE_BYTES, Shape(50, 16))
    given: dict[str, str] = {}
    for word in map(str.strip, text.lower().split(",")):
        try:
            if found := re.fullmatch(r"(?:set[: ])?([1-9]\d{0,4}) ?x ?([1-9]\d{0,4})(?:(?::| of )(.+))?", word):
                part = "load"
                load = Load(parse_size(found[3]) if found[3] else VALUE_BYTES, Shape(int(found[1]), int(found[2])))
            elif found := re.fullmatch(r"window[ =]+(\d+)", word):
                part, setting = "window", replace(setting, window=int(found[1]))
            elif word in CORES:
                part, setting = "core", replace(setting, core=word)
            elif word.startswith(("always", "interval", "everysec", "never")):
                part, setting = "policy", replace(setting, fsync=word)
            else:
                part, setting = "batch limit", replace(setting, batch_bytes=parse_size(word))
        except ValueError:
            raise ConfigError(
                f"{word!r} is no part of a row: expected a policy, a batch limit and a load, such as always,4K,50x16"
            ) from None
        if given.setdefault(part, word) != word:
            hint = "; the size of values follows the load, as in 50x16:4K" * (part == "batch limit")
            raise ConfigError(f"a row has one {part}, not {given[part]!r} and {word!r}{hint}")
    setting.check()
    return setting, load
