"""The cost of Python code as a count."""

import sys
from types import FrameType
from typing import Any


class Steps:
    """Counts the steps of Python's machine inside the `with` block: the cost of a handler, on any computer."""

    def __init__(self) -> None:
        self.count = 0

    def __enter__(self) -> Steps:
        sys.settrace(self._trace)
        return self

    def __exit__(self, *error: object) -> None:
        sys.settrace(None)

    def _trace(self, frame: FrameType, event: str, arg: object) -> Any:
        frame.f_trace_opcodes, frame.f_trace_lines = True, False
        self.count += event == "opcode"
        return self._trace
