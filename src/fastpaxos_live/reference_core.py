"""The reference core, from `reference/`, under the names that `_core` has."""

from .reference.api.member import LogMember
from .reference.api.replica import Replica

__all__ = ["LogMember", "Replica"]
