"""What limits have refused at one replica, for INFO and the log. Applications often hide such an error."""

from collections import Counter
from collections.abc import Mapping
from math import inf
from typing import Any

from ..spec.refusals import LIMITS

LINE_S = 60.0  # between two log lines about one limit


class Refusals:
    """The refusals by the name of their limit."""

    def __init__(self) -> None:
        self.counts: Counter[str] = Counter()  # since the start, or CONFIG RESETSTAT
        self.last_at: dict[str, float] = {}  # by the runtime's clock
        self._totals: dict[str, int] = {}  # as `follow` has last seen them
        self._untold: Counter[str] = Counter()
        self._told_at: dict[str, float] = {}

    def add(self, limit: str, now: float, count: int = 1) -> None:
        """Count refusals that no other part counts."""
        self.counts[limit] += count
        self._untold[limit] += count
        self.last_at[limit] = now

    def follow(self, totals: Mapping[str, int], now: float) -> None:
        """Take what another part has counted since the start."""
        for limit, total in totals.items():
            if (more := total - self._totals.get(limit, 0)) > 0:
                self._totals[limit] = total
                self.add(limit, now, more)

    def tell(self, log: Any, now: float) -> None:
        """Log the refusals since each limit's last line, unless that is recent."""
        for limit in LIMITS if self._untold else ():
            if limit.name in self._untold and now >= self._told_at.get(limit.name, -inf) + LINE_S:
                self._told_at[limit.name] = now
                count = self._untold.pop(limit.name)
                log.warning(f"a limit has refused {limit.refused}", limit=limit.name, count=count, hint=limit.remedy)
