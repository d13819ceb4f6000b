"""What several sections of INFO share."""

from collections.abc import Callable, Mapping

from ..fields import Field, Series
from ..view import View

UNKNOWN = "unknown"  # the value of a field that this replica can't know
AS_IN_REDIS = "As in Redis."
CONSTANT = "Constants, for Redis's monitors."


def constants(**values: object) -> list[Field]:
    def constant(name: str) -> Field:
        return Field(name, lambda _: values[name], CONSTANT, is_constant=True)

    return [constant(name) for name in values]


def by(label: str, name: str, values: Callable[[View], Mapping[str, float]]) -> Series:
    return Series(name, (label,), lambda v: {(key,): value for key, value in values(v).items()})


def names(view: View, ids: list[int]) -> str:
    return ",".join(replica.name for replica in view.cell.replicas if replica.id in ids)
