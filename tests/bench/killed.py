"""Benchmarks that a test kills."""

import sys
from pathlib import Path


def command_to_kill(directory: Path) -> list[str]:
    """Return `python -m bench` with its data in that directory. In build/, all later runs would name the remains."""
    code = (
        f"import pathlib, runpy, bench.report.results as results; results.DATA = pathlib.Path({str(directory)!r}); "
        "runpy.run_module('bench', run_name='__main__', alter_sys=True)"
    )
    return [sys.executable, "-c", code]
