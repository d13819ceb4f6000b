"""The words of the specification language, so that every tool can read a specification as a Python module.

The compiler parses such a file and never runs it. docs/internals/specification.md explains each word.
"""

from typing import Any

__all__ = [
    "ALL", "NOBODY", "OTHERS", "Bool", "Instance", "Map", "Number", "Replica", "Replicas", "Span", "Time", "become",
    "durable", "effect", "event", "exceeding", "ignore", "kth", "lazy", "least", "machine", "message", "otherwise",
    "own", "persist", "pure", "quorum", "record", "reply", "send", "setting", "spans", "terminal", "when",
]  # fmt: skip


def _word(*_: Any, **__: Any) -> Any:
    """Do nothing: a placeholder for words of the language."""


class _Generic:
    def __class_getitem__(cls, _: Any) -> Any:
        return Any


class Map(_Generic):
    """Map[Replica, T], or Map[Instance, T] for the open instances; the value of a missing key is 0."""


class durable(_Generic):
    """Storage that survives a crash; a row that assigns it must persist, and its messages must wait for that."""


class lazy(_Generic):
    """Storage that is written when convenient; a crash may bring back an older value."""


class setting(_Generic):
    """A constant of the replica, set by the host."""


Number = Instance = Replica = Replicas = Time = Bool = Span = Any
machine = message = event = record = effect = pure = spans = _word
when = become = send = reply = persist = ignore = terminal = quorum = kth = least = exceeding = _word
ALL: Any = None
OTHERS: Any = None
NOBODY: Any = None
otherwise: Any = None
own: Any = None
