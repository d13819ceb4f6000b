"""The lower layers of the compiled core: the same class as in `reference.api.probe`."""

from typing import Any

from .reference.api import probe

Probe: type[probe.Probe]
ForestProbe: Any

def xxh3_variants(data: bytes, start: int, seed: int) -> dict[str, int]: ...
