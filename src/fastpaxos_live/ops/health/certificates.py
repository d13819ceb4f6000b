"""Which replicas have a certificate that is due for renewal, or has expired."""

from collections.abc import Iterator, Sequence

from ..remote.query import Info
from ..words import counted

REMEDY = "renew it, see `fastpaxos-live cert --help`"


def due(infos: Sequence[Info]) -> Iterator[tuple[str, bool]]:
    """Yield a line for each of these replicas, and whether its certificate has expired."""
    for info in infos:
        days = info.get("tls_certificate_days_left")
        if isinstance(days, int) and info["tls_certificate_due"]:
            left = f"in {counted(days, 'day')}" if days else "within a day"
            when = "has expired" if days < 0 else f"expires {left}"
            yield f"the certificate of {info['replica']} or its CA {when}", days < 0
