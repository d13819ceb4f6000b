"""The rules for who may allocate memory in the compiled core."""

import re

from tests.kit import ROOT

CORE = ROOT / "src/fastpaxos_live/core"
CODE = {f"{path.parent.name}/{path.stem}": re.sub(r"#.*", "", path.read_text()) for path in CORE.rglob("*.pyx")}


def callers(function):
    return {name for name, code in CODE.items() if re.search(rf"\b(?:{function})\(", code)}


def test_only_one_file_calls_the_allocator():
    """So each failed allocation is logged."""
    assert callers("malloc|calloc|realloc|madvise") == {"base/memory"}
    assert callers("abort") == {"base/expect"}


def test_entries_and_tables_get_their_memory_as_blocks():
    """So it is counted, and the memory of deleted values is returned first."""
    store = {"store/entry", "store/edit", "store/table", "store/store", "commands/bits", "commands/keys"}
    assert store <= set(CODE)
    assert not store & callers(r"free|memory_\w+")
