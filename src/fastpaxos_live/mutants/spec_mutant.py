"""Plants a bug in a specification (PML 6.3). The build imports this before anything is generated or installed."""

from dataclasses import dataclass
from pathlib import Path

from ..smc.ir import Unit
from ..smc.parse import parse


@dataclass(frozen=True, slots=True)
class SpecMutant:
    """A change of `old`, which occurs exactly once in the specification `file`, to `new`."""

    name: str
    file: str  # without .py
    old: str
    new: str

    def unit(self, files: list[Path]) -> Unit:
        """Return the changed specification without static checks.

        Raises ValueError if `old` does not occur exactly once, SpecError if the result is not a valid specification.
        """
        changed = next(path for path in files if path.stem == self.file)
        text = changed_source(changed, self.old, self.new)
        return parse(files, lambda path: text if path == changed else path.read_text())


def changed_source(path: Path, old: str, new: str) -> str:
    """Return the text of a file with `new` instead of `old`. Raises ValueError unless `old` occurs exactly once."""
    source = path.read_text(encoding="utf-8")
    if source.count(old) != 1:
        raise ValueError(f"{path.name} has {source.count(old)} times, not once: {old!r}")
    return source.replace(old, new)
