"""The table of INFO: each field with its value, its description and its metrics.

The reply, /metrics and info.md are all made from SECTIONS. A metric that redis_exporter has too bears its name, and the
others begin with `fastpaxos_`.
"""

from ..view import View
from .cell import cell_section
from .clients import clients_section
from .cluster import cluster_section
from .memory import keyspace_section, memory_section
from .persistence import persistence_section
from .replica import replica_section
from .replication import replication_section
from .server import cpu_section, modules_section, server_section
from .stats import commandstats_section, errorstats_section, latencystats_section, stats_section

SECTIONS = {
    section.title.lower(): section
    for section in (
        server_section,
        clients_section,
        memory_section,
        persistence_section,
        stats_section,
        replication_section,
        cpu_section,
        modules_section,
        commandstats_section,
        errorstats_section,
        latencystats_section,
        cluster_section,
        keyspace_section,
        cell_section,
        replica_section,
    )
}
ALL = {"all", "everything"}
NOT_BY_DEFAULT = {"commandstats", "latencystats"}


def info_text(view: View, sections: list[str]) -> str:
    """Return the reply to INFO; no sections, or "default", means all except NOT_BY_DEFAULT."""
    wanted = set(sections)
    if wanted & ALL:
        wanted |= SECTIONS.keys()
    elif not wanted or "default" in wanted:
        wanted |= SECTIONS.keys() - NOT_BY_DEFAULT
    parts = []
    for name, section in SECTIONS.items():
        if name in wanted:
            parts.append(section.text(view))
    return "\r\n".join(parts)
