"""Record what the manual of a release shows, in `data/manual.txt`. Run it with a built checkout of that release:

    PYTHONPATH=RELEASE/src:RELEASE .venv/bin/python tests/releases/manual.py RELEASE [RESULT.json ...]

It keeps each line of `interface.py` whose words the manual has. The results are those of the release's benchmarks; the
keys of other benchmarks come from the last record.
"""  # noqa: D400

import json
import re
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import interface

RECORD = Path(__file__).parent / "data/manual.txt"
WORD = re.compile(r"[\w-]+")


class Manual:
    """The README, the docs without the internals, the examples, and the files of `deploy`."""

    def __init__(self, root: Path) -> None:
        pages = [root / "README.md", root / "examples/README.md", *root.glob("docs/**/*.md")]
        prose = "\n".join(path.read_text() for path in pages if "internals" not in path.parts)
        files = [*root.glob("examples/*.py"), *filter(Path.is_file, root.glob("deploy/**/*"))]
        self.code = "\n".join([*re.findall(r"(?s)```.*?```|`[^`]+`", prose), *(path.read_text() for path in files)])
        self.table = (root / "docs/reference/python.md").read_text()
        self._words = {*WORD.findall(self.code), *re.findall(r"\w+", self.code)}
        self._any_words = {*WORD.findall(f"{prose} {self.code}".lower())}

    def python_names(self) -> Iterator[tuple[str, str]]:
        """Yield each module and name that the table of public names lists, or that a program imports."""
        rows = re.findall(r"^\| `(fastpaxos_live[\w.]*)` \|([^|]*)\|", self.table, re.M)
        imports = re.findall(r"^\s*from (fastpaxos_live[\w.]*) import (.*)", self.code, re.M)
        for module, names in rows + imports:
            is_all = names.strip() in ("all", "*")
            yield from ((module, name) for name in (interface.all_of(module) if is_all else WORD.findall(names)))

    def shows(self, line: str) -> bool:
        """Return whether it has all that a line of `interface.py` names."""
        kind, *words = line.removeprefix("cluster ").split()
        if kind == "python":  # the table promises each name with its arguments, but only the members that pages show
            return words[1].partition("(")[0].rpartition(".")[2] in self._words or "." not in words[1]
        if kind in ("command", "config"):  # the manual writes these in its prose, too
            return {*WORD.findall(words[0])} <= self._any_words
        if kind in ("route", "file"):
            return words[0] in self.code or words[0].startswith("chart/")
        if kind == "metric":  # a table may have the common beginning in its head
            return words[0] in self._words or words[0].removeprefix("fastpaxos_archive_") in self._words
        if kind == "variable":  # the manual gives the rule for the names of settings
            return True
        if kind == "flag":
            return {*WORD.findall(" ".join(words[1:]))} <= self._words
        named = words[-2] if kind == "default" else words[-1]
        return WORD.findall(named)[-1] in self._words


def main(release: str, *results: str) -> None:
    manual = Manual(Path(release))
    lines = {line for line in RECORD.read_text().splitlines() if line.startswith("bench ")}
    for path in results:
        lines.update(interface.result(json.loads(Path(path).read_text())))
    for module, name in manual.python_names():
        lines.update(interface.python(module, name))
    lines.update(interface.flags(), interface.settings(), interface.deployment(Path(release)))
    with tempfile.TemporaryDirectory() as name:
        lines.update(interface.answers(Path(name)), interface.cluster_answers(Path(name)))
    RECORD.write_text("".join(f"{line}\n" for line in sorted(lines) if manual.shows(line)))


if __name__ == "__main__":
    main(*sys.argv[1:])
