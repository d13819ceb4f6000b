"""The compiled core: the same names as `_reference`, and single steps and counts for tests and benchmarks."""

from typing import Any

from . import _api

LogMember: type[_api.LogMember]
Replica: type[_api.Replica]
Probe: Any  # as in `reference.api.probe`, which wheels lack
ForestProbe: Any
ROW_NAMES: tuple[str, ...]
MESSAGE_NAMES: tuple[str, ...]
SNAPSHOT_NAMES: tuple[str, ...]
DROP_NAMES: tuple[str, ...]

def bytes_handled() -> tuple[int, int]: ...
def xxh3_variants(data: bytes, start: int, seed: int) -> dict[str, int]: ...
