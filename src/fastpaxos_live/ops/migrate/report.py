"""What `import` prints: what it has written, and what it has left out."""

from collections.abc import Iterator
from typing import Any, NamedTuple

from ...text import escape
from .entries import key_fields
from .gaps import Gaps
from .read.extras import LIBRARY, USER, Loss
from .read.tally import PASSED, Tally, key_text

PLURALS = {LIBRARY: "libraries", USER: "users"}


class Forecast(NamedTuple):
    """What a dry run has found besides the keys."""

    memory: int  # about the bytes that they need
    overwritten: int  # keys of the cell
    settings: dict[str, str]  # of the source, which the cell lacks
    obstacles: list[str]  # why the import would fail

    def fields(self) -> dict[str, Any]:
        return {
            "memory_bytes": self.memory, "would_overwrite": self.overwritten, "left_out_settings": self.settings,
            "obstacles": self.obstacles}

    def lines(self) -> Iterator[str]:
        if self.memory >= 1 << 20:
            yield f"the keys need about {self.memory / 2**20:.1f} MiB of memory at each replica"
        if self.overwritten:
            yield f"{self.overwritten} keys of the cell would be overwritten"
        yield from (f"left out, the setting {name}: {escape(value)}" for name, value in self.settings.items())


class Report(NamedTuple):
    """The result of an import."""

    keys: int
    libraries: list[bytes]
    users: list[bytes]
    tally: Tally
    is_dry: bool
    forecast: Forecast | None = None
    evicted: int = 0  # keys, by the cells meanwhile
    gaps: Gaps | None = None

    def fields(self) -> dict[str, Any]:
        """Return it as an object for JSON."""
        return {
            **({"written": 0, "would_write": self.keys} if self.is_dry else {"written": self.keys}),
            "left_out": self.tally.left,
            "left_out_keys": [
                {**key_fields(key), "database": database, "cause": cause, **({"module": module} if module else {})}
                for cause, named in sorted(self.tally.named.items()) for database, key, module in named],
            **({"needs_value_bytes_max": self.tally.needed} if self.tally.needed else {}),
            "libraries": [*map(escape, self.libraries)],
            "users": [*map(escape, self.users)],
            "left_out_other": [
                {"kind": kind, "name": None if name is None else escape(name), "cause": cause}
                for kind, name, cause in self.tally.extras.losses],
            **({} if self.tally.selection.is_all else {"not_selected": self.tally.excluded}),
            **(self.forecast.fields() if self.forecast else {}),
            **(self.gaps.fields() if self.gaps else {}),
        }  # fmt: skip

    def lines(self) -> Iterator[str]:
        """Yield it as text."""
        verb = "would be written" if self.is_dry else "were written"
        yield f"{self.keys} keys {verb}"
        for kind, names in (LIBRARY, self.libraries), (USER, self.users):
            if names:
                yield f"{len(names)} {PLURALS[kind]} {verb}: {escape(b', '.join(names))}"
        if self.tally.excluded:
            yield f"not selected: {self.tally.excluded}"
        for cause, count in sorted(self.tally.left.items()):
            yield f"left out, {escape(cause)}: {count}"
            named = self.tally.named.get(cause, [])
            for database, key, module in named:
                yield f"  {key_text(database, key)}{f' ({escape(module)})' if module else ''}"
            if 0 < len(named) < count:
                yield f"  and {count - len(named)} more"
        if advice := self.tally.advice():
            yield advice
        for loss in self.tally.extras.losses:
            yield f"left out, {_subject(loss)}: {escape(loss.cause)}"
        if self.forecast:
            yield from self.forecast.lines()

    def warning(self) -> str:
        """Return a line about what only a strict import fails for, or ""."""
        subjects = ", ".join(sorted({*map(_subject, self.tally.extras.tolerated)}))
        return subjects and f"warning: not copied: {subjects}"

    def failure(self, needs_all_databases: bool) -> str:
        """Return the error for a partial copy, or "" if it is complete. The argument is --strict."""
        tally, extras = self.tally, self.tally.extras
        losses = [loss for loss in extras.losses if needs_all_databases or loss not in extras.tolerated]
        keys = tally.left.total() - tally.left[PASSED] - (0 if needs_all_databases else tally.unselected)
        parts, options = [f"{keys} keys"] if keys else [], ["--allow-partial"]
        for kind, option in (LIBRARY, "--no-functions"), (USER, "--no-users"):
            if names := [loss.name for loss in losses if loss.kind == kind]:
                parts.append(f"{'the' if None in names else len(names)} {PLURALS[kind]}")
                options.append(option)
        verb = "would be" if self.is_dry else "were"
        return f"{' and '.join(parts)} {verb} left out; see {', '.join(options)}" if parts else ""


def _subject(loss: Loss) -> str:
    return f"all {PLURALS[loss.kind]}" if loss.name is None else f"the {loss.kind} {escape(loss.name)}"
