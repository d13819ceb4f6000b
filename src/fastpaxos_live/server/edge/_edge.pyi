from collections.abc import Callable

from . import interface

Edge: Callable[..., interface.Edge]  # takes the arguments of `plain.Edge`
MEASURE_NAMES: tuple[str, ...]

def bucket_of(value: int) -> int: ...
