"""The settings that a replica which joins a cell inherits from a member (`serve --join`)."""

import shlex
from typing import Any, NamedTuple

from ..spec.levels import LEVEL_MIN
from .cell import CellConfig
from .rows import Scope, Setting
from .settings import SETTINGS
from .values import text_of


class Inherited(NamedTuple):
    """What a member tells a replica that joins."""

    tables: dict[str, dict[str, Any]]  # as in a file, without the replicas
    withheld: list[str]  # as VARIABLE=VALUE: the settings that differ from their default, and need a higher level


def inherited(config: CellConfig, level: int) -> Inherited:
    """Return the settings for a replica that joins a cell of this level.

    The replica keeps them in its directory. A release of that level may join, or take over the directory, and would
    refuse a key that it does not know.
    """
    found = Inherited({}, [])
    for setting in SETTINGS:
        if setting.use.scope is Scope.MACHINE or (value := _written(config, setting)) is None:
            continue
        if setting.use.level <= max(level, LEVEL_MIN):
            found.tables.setdefault(setting.table, {})[setting.key] = value
        elif value != setting.field.default:
            found.withheld.append(f"{setting.variables[0]}={shlex.quote(text_of(value))}")
    return found


def _written(config: CellConfig, setting: Setting) -> object:
    # Returns a value as a file has it, or None if the file would lack the key.
    value = config.value_of(setting)
    if setting.key == "id":
        return f"{value:#018x}"
    if setting.key.startswith("tls_") and config.tls_dir is None:
        return None
    return value if isinstance(value, int | str | None) else str(value)
