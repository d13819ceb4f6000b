"""The flame graph of a replica's loop, from the stacks that py-spy has sampled in all threads.

py-spy's own picture is mostly threads that sleep, and the frames that have started the process.
"""

import re
from bisect import bisect
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from html import escape
from itertools import accumulate, dropwhile

ROW = 18  # pixels
HEAD_ROWS = 4
COLOURS = {"core": "#f4a261", "server": "#e9c46a", "Python": "#a7d3a6", "system": "#a9c9e8"}
PYTHON_CODE, OTHER_THREADS, INTERPRETER = ((name, "Python") for name in ("Python code", "other threads", "interpreter"))

_FRAME = re.compile(r"(?P<name>.*?)(?: \((?P<file>[^()]*?)(?::\d+)?\))?", re.DOTALL)
_DECORATION = re.compile(r"^_core_|\.(?:part|isra|constprop|cold|lto_priv)\b.*")  # of Cython and GCC
_PLUMBING = re.compile(r"Py_X?DECREF|0x[0-9a-f]+")


@dataclass(slots=True)
class Node:
    """A function as called from its parents. Its children are keyed by name and kind."""

    samples: int = 0
    children: defaultdict[tuple[str, str], Node] = field(default_factory=lambda: defaultdict(Node))

    def add(self, stack: Iterable[tuple[str, str]], samples: int) -> None:
        """Count samples of a stack below this function."""
        node = self
        node.samples += samples
        for key in stack:
            node = node.children[key]
            node.samples += samples

    def depth(self) -> int:
        return max((1 + child.depth() for child in self.children.values()), default=0)


def fold(raw: str, root: Node | None = None) -> tuple[Node, int]:
    """Return the tree of the loop's work, added to `root`, and the samples in which it waited.

    `raw` is of `py-spy record --threads`.
    """
    root, waits = root or Node(), 0
    for line in raw.splitlines():
        stack, _, count = line.rpartition(" ")
        thread, *frames = stack.split(";")
        if not thread.endswith("MainThread") or not frames or not count.isdecimal():
            continue
        if any(frame.startswith("epoll_") for frame in frames):  # in newer C libraries it is not the last
            waits += int(count)
        else:
            root.add(_work(frames), int(count))
    return root, waits


def name_python(root: Node, raw: str) -> None:
    """Divide the samples that perf has taken in Python's code among its functions, in the shares that py-spy has seen.

    `raw` is of `py-spy record --threads --gil`, from the same time.
    """
    seen: dict[tuple[str, str], Counter[tuple[tuple[str, str], ...]]] = defaultdict(Counter)
    for line in raw.splitlines():
        stack, _, count = line.rpartition(" ")
        thread, *frames = stack.split(";")
        if thread.endswith("MainThread"):  # without a frame of this package, the loop itself holds the GIL
            place, named = PYTHON_CODE, [*_work(frames)][1:]
        else:
            own = list(dropwhile(lambda frame: "(fastpaxos_live/" not in frame, frames))
            place, named = OTHER_THREADS, [*_named(own or frames[-1:])]
        if named and count.isdecimal():
            seen[place][*named] += int(count)
    for place, stacks in seen.items():
        if (node := root.children.get(place)) and (unnamed := node.children.get(INTERPRETER)):
            count_of_all = unnamed.samples - sum(child.samples for child in unnamed.children.values())
            ordered, unnamed.samples = sorted(stacks), unnamed.samples - count_of_all
            ends = [*accumulate(map(stacks.__getitem__, ordered))]
            node.samples -= count_of_all
            for nth in range(count_of_all):
                node.add(ordered[bisect(ends, (nth + 0.5) * ends[-1] / count_of_all)], 1)
            if not unnamed.samples:
                del node.children[INTERPRETER]


def _work(frames: list[str]) -> Iterator[tuple[str, str]]:
    # The edge's rounds, or else whatever of this package the event loop has called.
    rounds = [at for at, frame in enumerate(frames) if "_take_rounds " in frame]
    if rounds:
        yield "compiled loop", "server"
        frames = frames[rounds[-1] + 1 :]
    else:
        yield "event loop", "Python"
        started = next((at for at, frame in enumerate(frames) if "(asyncio/runners.py" in frame), len(frames))
        frames = list(dropwhile(lambda frame: "(fastpaxos_live/" not in frame, frames[started:]))
    yield from _named(frames)


def _named(frames: list[str]) -> Iterator[tuple[str, str]]:
    for frame in frames:
        match = _FRAME.fullmatch(frame)
        if match and not _PLUMBING.fullmatch(match["name"]):
            yield _DECORATION.sub("", match["name"]), _kind(match["name"], match["file"] or "")


def _kind(name: str, file: str) -> str:
    if file.endswith(".py") or file.startswith("<"):
        return "Python"
    if name.startswith("_core_") or re.search(r"\b(_core|_lua)\b", file):
        return "core"
    return "server" if "_edge" in file else "system"


def draw(root: Node, waits: int, writer: Mapping[str, float]) -> str:
    """Return an SVG file as wide as its window. `writer` has the shares of the time for what the log writer does."""
    worked = f"The loop worked in {root.samples:,} of {root.samples + waits:,} samples."
    parts = [
        _text(0, f"{worked} Callers are above. Point at a bar for its share."),
        _text(1, "Colours:"),
        *(_bar(at * 0.06, 0.05, 1, kind, kind, kind) for at, kind in enumerate(COLOURS, 1)),
        *_bars(root, 0.0, HEAD_ROWS - 1, root.samples),
    ]
    rows = HEAD_ROWS + root.depth()
    if writer:
        parts.append(_text(rows, "The log writer's thread, by its own counters, over the whole time:"))
        left = 0.0
        for name, share in writer.items():
            parts.append(_bar(left, share, rows + 1, f"{name}: {share:.0%}", "system", f"{name}: {share:.1%}"))
            left += share
        rows += 2
    head = f'<svg xmlns="http://www.w3.org/2000/svg" width="100%" height="{ROW * rows}" style="font: 12px sans-serif">'
    return "\n".join([head, '<rect width="100%" height="100%" fill="white"/>', *parts, "</svg>\n"])


def _bars(node: Node, left: float, row: int, total: int) -> Iterator[str]:
    for (name, kind), child in sorted(node.children.items(), key=lambda item: -item[1].samples):
        share = child.samples / total
        yield _bar(left, share, row, name, kind, f"{name}: {share:.1%} of the work, {child.samples:,} samples")
        yield from _bars(child, left, row + 1, total)
        left += share


def _bar(left: float, share: float, row: int, label: str, kind: str, title: str) -> str:
    # An inner picture clips its text.
    return (
        f'<svg x="{left:.3%}" y="{row * ROW}" width="{share:.3%}" height="{ROW}"><title>{escape(title)}</title>'
        f'<rect width="100%" height="100%" fill="{COLOURS[kind]}" stroke="white"/>{_text(0, label)}</svg>'
    )


def _text(row: int, text: str) -> str:
    return f'<text x="3" y="{row * ROW + 13}">{escape(text)}</text>'
