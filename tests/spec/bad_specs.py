"""The specifications of tests/data/smc/bad.txt."""

import re

from tests.kit import ROOT

_, *_parts = re.split(r"^== (.+)\n", (ROOT / "tests/data/smc/bad.txt").read_text(), flags=re.M)
_ENTRIES = {name: text.rstrip() for name, text in zip(_parts[::2], _parts[1::2], strict=True)}

BAD = {
    name: re.sub(r"^<\w+>$", lambda piece: _ENTRIES[piece[0]], text, flags=re.M) + "\n"
    for name, text in _ENTRIES.items() if not name.startswith("<")
}  # fmt: skip
