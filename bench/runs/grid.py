"""The coordinates of a sweep: settings, loads, and the names of their rows, such as `always,4K,50x16`."""

import re
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, replace
from itertools import product

from fastpaxos_live.config.cell import ConfigError, Limits, convert

from ..load import generator
from ..load.driver import OVERLAP_CLOSED
from ..load.redis_benchmark import VALUE_BYTES, Shape
from ..load.sizes import parse_size, short_size
from ..load.workload import Workload, filled, plain
from ..report import choice
from ..systems.contestants import CORES, keys_for
from ..systems.policies import fsync_of

DEFAULT = Limits()
LADDER = tuple(4096 << 2 * step for step in range(7))  # batch limits, from the least that a cell takes to the most
REQUESTS_LADDER = (1, 10, 100, 1000)
UNKNOWN_BYTES = 1 << 40  # that a program's load may have under way
SET_BYTES = 44  # that a SET of the generator takes in a batch, without its value


@dataclass(frozen=True)
class Setting:
    """The settings of a cell. `copy` counts the equal ones before it."""

    batch_bytes: int
    window: int
    fsync: str
    core: str = "compiled"
    copy: int = 0
    batch_requests: int = DEFAULT.batch_requests
    io_threads: int = DEFAULT.io_threads

    def limits(self) -> dict[str, int]:
        """Return the keys of `[limits]`."""
        return {key: getattr(self, key) for key in ("batch_bytes", "window", "batch_requests", "io_threads")}

    def check(self) -> None:
        """Raise ConfigError, one line, if a setting is invalid."""
        convert(self.limits(), Limits, "[limits]")
        fsync_of(self.fsync)

    def __str__(self) -> str:
        return f"{self.core}, {choice.setting_text(vars(self))}"


BASE = Setting(DEFAULT.batch_bytes, DEFAULT.window, "always")


@dataclass(frozen=True)
class Load:
    """The load on a cell: SETs, or the requests of a workload, or whatever a program sends."""

    value_bytes: int
    shape: Shape
    workload: Workload | None = None
    program: str = ""  # a command line
    rate: float = 0.0  # requests a second that are offered; 0: as many as the cell answers
    overlap: bool = False  # its requests overlap, even if those of its workload do not

    def __str__(self) -> str:
        if self.program:
            return "the program's load"
        name = f"{self.workload.name} " if self.workload and self.workload.name else ""
        others = replace(self.workload, shape=self.shape).other_depths if self.workload else ""
        return f"{name}{self.shape}{others}{' overlapping' * self.overlaps} of {self.value_bytes} B"

    @property
    def overlaps(self) -> bool:
        """Whether a client sends without waiting for its replies."""
        return self.overlap or bool(self.workload and self.workload.overlap)

    @property
    def requests_under_way(self) -> int:
        """The most requests that a batch can get."""
        if self.program:
            return UNKNOWN_BYTES
        return max(self.shape.clients * self.as_workload().depth_max, OVERLAP_CLOSED * self.overlaps)

    def round_trips(self) -> dict[str, list[int]]:
        """Return the numbers of the requests whose round trips are only "reading", and of those that are "writing".

        A closed loop has neither, since its latency is that of its own queue. Nor does a wait for data count.
        """
        workload = self.as_workload()
        found: dict[str, list[int]] = {}
        pipelines = workload.pipelines()
        for at, request in enumerate(workload.requests if self.rate else ()):
            together = pipelines[depth] if (depth := workload.depth_of(request)) > 1 else [request]
            if not any(one.may_block for one in together):
                found.setdefault("writing" if any(one.may_write for one in together) else "reading", []).append(at)
        return found

    def as_workload(self) -> Workload:
        """Return the workload with this load's shape, sizes and rate."""
        workload = self.workload or replace(plain(), keys=keys_for(self.value_bytes))
        workload = replace(workload, shape=self.shape, value_bytes=self.value_bytes)
        return filled(replace(workload, rate=self.rate, overlap=self.overlaps))

    @property
    def bytes_under_way(self) -> int:
        """The size of a batch with all its requests: the largest one that it can cause."""
        if self.program:
            return UNKNOWN_BYTES
        size = self.as_workload().longest_bytes() if self.workload else SET_BYTES + self.value_bytes
        return self.requests_under_way * size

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

    If nothing else says which limits to try, each load gets those in bytes that matter to it.
    """

    batch_bytes: Sequence[int]
    window: Sequence[int]
    fsync: Sequence[str]
    value_bytes: Sequence[int]
    shapes: Sequence[Shape]
    cores: Sequence[str] = ("compiled",)
    twice: bool = False
    batch_requests: Sequence[int] = ()  # besides that of `base`
    io_threads: Sequence[int] = ()
    ladders: int = 0  # so many of the heaviest loads get the limits of REQUESTS_LADDER that can cut their batches
    base: Setting = BASE  # has the value of each coordinate that is left out
    workload: Workload | None = None
    program: str = ""

    def settings(self, load: Load | None = None) -> list[Setting]:
        """Return the settings for that load, or for any."""
        loads = [load] if load else self.loads()
        base = self.base
        limits = self.batch_bytes or sorted({limit for one in loads for limit in self._limits(one)}, reverse=True)
        counts = dict.fromkeys((base.batch_requests, *self.batch_requests))
        others = list(product(limits, self.window or [base.window], counts, self.io_threads or [base.io_threads]))
        size, window, _, threads = next((one for one in others if one[0] == base.batch_bytes), others[0])
        others += [(size, window, count, threads) for count in self._ladder(loads) if count not in counts]
        seen: Counter[Setting] = Counter()
        settings = []
        for core in dict.fromkeys(self.cores):
            mine = [Setting(b, w, f, core, 0, r, t) for f, (b, w, r, t) in product(self.fsync, others)]
            for setting in mine[:1] * self.twice + mine:
                settings.append(replace(setting, copy=seen[setting]))
                seen[setting] += 1
        return settings

    def loads(self) -> list[Load]:
        """Return the loads."""
        if self.program:
            return [Load(0, Shape(0, 0), program=self.program)]
        rate = self.workload.rate if self.workload else 0.0
        sizes_and_shapes = product(self.value_bytes, self.shapes)
        return list(dict.fromkeys(Load(*each, self.workload, rate=rate) for each in sizes_and_shapes))

    def _limits(self, load: Load) -> list[int]:
        if not (self.ladders or self.batch_requests or self.io_threads or self.workload or self.program):
            return load.limits()
        larger = [limit for limit in load.limits() if limit > self.base.batch_bytes]
        return [self.base.batch_bytes, *(larger if self.ladders and not self.program else ())]

    def _ladder(self, loads: Sequence[Load]) -> list[int]:
        heaviest = sorted(self.loads(), key=lambda one: -one.requests_under_way)[: self.ladders]
        most = max((one.requests_under_way for one in loads if one in heaviest), default=0)
        return [count for count in reversed(REQUESTS_LADDER) if count < most]


def row_name(setting: Setting, load: Load) -> str:
    """Return the name of a row, which `parse_row` reads."""
    value = f":{short_size(load.value_bytes)}" * (load.value_bytes != VALUE_BYTES)
    words = [setting.fsync, short_size(setting.batch_bytes), *([] if load.program else [f"{load.shape}{value}"])]
    words += [f"requests={setting.batch_requests}"] * (setting.batch_requests != DEFAULT.batch_requests)
    words += [f"io-threads={setting.io_threads}"] * (setting.io_threads != DEFAULT.io_threads)
    words += [f"window={setting.window}"] * (setting.window != DEFAULT.window)
    return ",".join(words + [setting.core] * (setting.core != "compiled"))


def parse_row(text: str) -> tuple[Setting, Load]:
    """Return the row of that name. Its parts may have any order, and have defaults. Raises ConfigError."""
    setting, load = BASE, Load(VALUE_BYTES, Shape(50, 16))
    given: dict[str, str] = {}
    for word in map(str.strip, text.lower().split(",")):
        try:
            if found := re.fullmatch(r"(?:set[: ])?([1-9]\d{0,4}) ?x ?([1-9]\d{0,4})(?:(?::| of )(.+))?", word):
                part = "load"
                load = Load(parse_size(found[3]) if found[3] else VALUE_BYTES, Shape(int(found[1]), int(found[2])))
            elif found := re.fullmatch(r"window[ =]+(\d+)", word):
                part, setting = "window", replace(setting, window=int(found[1]))
            elif found := re.fullmatch(r"(?:batch[-_])?requests[ =]+(\d+)", word):
                part, setting = "limit in requests", replace(setting, batch_requests=int(found[1]))
            elif found := re.fullmatch(r"io[-_]threads[ =]+(\d+)", word):
                part, setting = "number of threads", replace(setting, io_threads=int(found[1]))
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
