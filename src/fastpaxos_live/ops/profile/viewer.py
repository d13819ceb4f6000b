"""Files in which to explore sampled stacks: a page with plotly's icicle chart, and a profile for speedscope."""

import json
import re
from collections import Counter
from collections.abc import Iterator, Sequence
from importlib.util import find_spec
from pathlib import Path
from typing import Any

from ..errors import CommandFailed
from .flame import COLOURS, Node

PAGE_SUFFIXES = (".html", ".htm")
SUFFIXES = (*PAGE_SUFFIXES, ".json")
FUNCTIONS_MAX = 12
_NAMELESS = re.compile(r"interpreter|event loop|other threads|\[.*|.*\.so(?:\.\d+)*")  # places, and files

Stack = tuple[tuple[str, str], ...]  # names and kinds, the caller first


def check_installed(file: Path) -> None:
    """Raise CommandFailed if a package is missing that `write` needs for this file."""
    if file.suffix.lower() in PAGE_SUFFIXES and find_spec("plotly") is None:
        raise CommandFailed("a flame graph as a page needs plotly (pip install 'fastpaxos-live[plots]')")


def write(file: Path, root: Node, title: str, notes: Sequence[str] = ()) -> None:
    """Write the page or the profile for speedscope, by the file's suffix. Raises CommandFailed."""
    is_page = file.suffix.lower() in PAGE_SUFFIXES
    text = page(root, title, notes) if is_page else json.dumps(speedscope(root, title))
    try:
        file.write_text(text, encoding="utf-8")
    except OSError as error:
        raise CommandFailed(f"can't write {file}: {error.strerror}") from None


def stacks(node: Node, callers: Stack = ()) -> Iterator[tuple[Stack, int]]:
    """Yield each stack in which samples ended, with their number."""
    if own := node.samples - sum(child.samples for child in node.children.values()):
        yield callers, own
    for key, child in node.children.items():
        yield from stacks(child, (*callers, key))


def _own_samples(root: Node) -> Counter[tuple[str, str]]:
    own: Counter[tuple[str, str]] = Counter()
    for stack, samples in stacks(root):
        own[stack[-1]] += samples
    return own


def functions(root: Node) -> list[dict[str, Any]]:
    """Return a row for each of the functions in which the most samples ended."""
    most = _own_samples(root).most_common(FUNCTIONS_MAX)
    return [{"function": name, "part": kind, "share": samples / root.samples} for (name, kind), samples in most]


def nameless_share(root: Node) -> float:
    """Return the share of the samples that did not end in a function with a name."""
    nameless = sum(samples for (name, _), samples in _own_samples(root).items() if _NAMELESS.fullmatch(name))
    return nameless / max(1, root.samples)


def speedscope(root: Node, title: str) -> dict[str, Any]:
    """Return a profile in speedscope's format. A frame's file is its kind, and the samples have no order in time."""
    weights = dict(stacks(root))
    frames: dict[tuple[str, str], int] = {}
    samples = [[frames.setdefault(key, len(frames)) for key in stack] for stack in weights]
    return {
        "$schema": "https://www.speedscope.app/file-format-schema.json",
        "name": title,
        "exporter": "fastpaxos-live",
        "shared": {"frames": [{"name": name, "file": kind} for name, kind in frames]},
        "profiles": [{
            "type": "sampled", "name": title, "unit": "none", "startValue": 0, "endValue": root.samples,
            "samples": samples, "weights": list(weights.values()),
        }],
    }  # fmt: skip


def page(root: Node, title: str, notes: Sequence[str] = ()) -> str:
    """Return a page that loads nothing else, with the profile for speedscope in it."""
    from plotly.offline import get_plotlyjs

    data = {"profile": speedscope(root, title), "notes": list(notes), "colours": COLOURS}
    literal = json.dumps(data).replace("<", "\\u003c")  # no name ends the script
    template = Path(__file__).with_suffix(".html").read_text(encoding="utf-8")
    return template.replace("<script></script>", f"<script>{get_plotlyjs()}</script><script>DATA = {literal}</script>")
