"""Settings from the environment, over those of the file or without one.

The variable of a setting is FASTPAXOS_ and its key in capitals, with or without the name of its table in between. For
`[redis]` the table's name is needed. The keys of `[[replica]]` are those of the replica that is run, except for the
announced addresses: all replicas must agree on these, so each of their variables is a list for the whole cell.
"""

import os
import re
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

from ..peers.secret import Secret
from ..text import did_you_mean, parse_addresses, quoted
from ..text.passwords import PASSWORD, REQUIREPASS, USER, password_of
from ..text.tls import CA_FILE, CERT_FILE, KEY_FILE
from ..text.toml import value_of_text
from .cell import DIGITS, CellConfig, ConfigError, config_of, parse_path, parse_socket, read_tables
from .layout import parse_places
from .rows import PREFIX, Setting
from .settings import BY_NAME, ROLES, SETTINGS

CONFIG = "FASTPAXOS_CONFIG"
NAME = "FASTPAXOS_NAME"
REPLICAS = "FASTPAXOS_REPLICAS"
WITNESS = "FASTPAXOS_WITNESS"
TRUSTS_CLOCK = "FPL_TRUSTS_CLOCK"  # for the replicas of local cells, which don't wait for their clock after a boot
SECRET = "FASTPAXOS_SECRET"  # the digits themselves; as in most images, the name of their file is in ..._FILE
VALUES_OF_FILES = {"secret": SECRET, "requirepass_file": REQUIREPASS}  # these stand for the files of those keys
# Read by the commands, as their options. FASTPAXOS_CORE yields to the file, unlike the others.
OF_ANY_REPLICA = ("FASTPAXOS_CORE", "FASTPAXOS_LOG_LEVEL")
OF_ONE_REPLICA = (
    CONFIG, NAME, "FASTPAXOS_NEW", "FASTPAXOS_RESTART", "FASTPAXOS_LOG_FORMAT", "FASTPAXOS_JOIN", "FASTPAXOS_ADDRESS")
CELL = "FASTPAXOS_CELL"  # the address for tools that are given none
SUPERVISED = "FASTPAXOS_ARCHIVE_SUPERVISED"  # for units: after a rollback, the flag would keep `archive` from starting
OF_TOOLS = (CELL, SUPERVISED, USER, PASSWORD, f"{PASSWORD}_FILE", CA_FILE, CERT_FILE, KEY_FILE)
# What Kubernetes and Docker's links define for a service or container whose name begins with "fastpaxos".
LINKS = re.compile(r"_(SERVICE_HOST|SERVICE_PORT(_\w+)?|PORT(_\d+_(TCP|UDP|SCTP)(_\w+)?)?)\Z|\AFASTPAXOS_(\w+_)?ENV_")

NO_FILE = Path(os.devnull)
WITHOUT_FILE = {"name": "fastpaxos", "bootstrap": "all"}  # of `[cell]`

VARIABLES = {variable: setting for setting in SETTINGS for variable in setting.variables}
KNOWN = (*VARIABLES, REPLICAS, SECRET, REQUIREPASS, *OF_ANY_REPLICA, *OF_ONE_REPLICA, *OF_TOOLS)


def variables(environ: Mapping[str, str] = os.environ) -> dict[str, str]:
    """Return the known variables that have a value. An empty one is not set, as templates leave it."""
    # `docker run --env-file` keeps quotes, and a Secret of Kubernetes often ends with a newline.
    values = {name: re.sub(r"""\A(["'])(.*)\1\Z""", r"\2", environ.get(name, "").strip(), flags=re.S) for name in KNOWN}
    return {name: value.strip() for name, value in values.items() if value.strip()}


def variable_of(table: str, key: str) -> str | None:
    """Return the variable that sets a key, if one does."""
    settings = ((name, VARIABLES[name]) for name in variables() if name in VARIABLES)
    return next((name for name, setting in settings if (setting.table, setting.key) == (table, key)), None)


def path_in(environ: Mapping[str, str], key: str) -> Path | None:
    """Return the path that a variable gives for a key, if one does. Raises ConfigError."""
    for variable, value in variables(environ).items():
        if variable in VARIABLES and VARIABLES[variable].key == key:
            return parse_path(value, "directory" if key == "data" else "file", variable, Path.cwd())
    return None


def with_options(options: Mapping[str, Path | None], environ: Mapping[str, str] = os.environ) -> dict[str, str]:
    """Return the environment in which these paths, by the key of their setting, replace its variables."""
    given = {key: str(path).replace("$", "$$") for key, path in options.items() if path is not None}
    replaced = {name for name, setting in VARIABLES.items() if setting.key in given}
    replaced |= {name for key, name in VALUES_OF_FILES.items() if key in given}
    kept = {name: value for name, value in environ.items() if name not in replaced}
    return kept | {setting.variables[0]: given[setting.key] for setting in SETTINGS if setting.key in given}


def named_replica(config: Path | None, name: str | None) -> tuple[Path | None, str | None]:
    """Return the options --config and --name, with the variables for those that are not given."""
    given = variables()
    return config or (Path(given[CONFIG]) if CONFIG in given else None), name or given.get(NAME)


def misspelled_variables(environ: Mapping[str, str] = os.environ) -> list[str]:
    """Return a warning for each variable that looks like one of ours and is not. None quotes a value."""
    warnings = []
    for name in sorted(environ):
        if name.upper().startswith(PREFIX) and name not in KNOWN and not LINKS.search(name):
            hint = did_you_mean(name[len(PREFIX) :], [each.removeprefix(PREFIX) for each in KNOWN])
            hint = hint.replace("'", f"'{PREFIX}", 1) if hint.endswith("?") else ""
            in_redis = name[len(PREFIX) :].lower().removeprefix("redis_").replace("_", "-")
            if setting := BY_NAME.get(in_redis):
                hint = f"; did you mean '{setting.variables[0]}'?"
            warnings.append(f"the variable {quoted(name)} is not a setting, and is ignored{hint}")
    return warnings


def local_environment(environ: Mapping[str, str] = os.environ) -> dict[str, str]:
    """Return the environment for all replicas of a local cell: without what describes one replica, or another cell."""
    return {name: value for name, value in environ.items() if name not in KNOWN or _fits_any_cell(name)}


def ignored_by_up(environ: Mapping[str, str] = os.environ) -> list[str]:
    """Return a warning for each variable that has no effect on a local cell."""
    dropped = [name for name in variables(environ) if not _fits_any_cell(name) and name not in OF_TOOLS]
    return [f"{name} is ignored: it is for `serve`" for name in dropped] + misspelled_variables(environ)


def _fits_any_cell(name: str) -> bool:
    setting = VARIABLES.get(name)
    return name in OF_ANY_REPLICA if setting is None else not setting.use.is_set_by_up


def load_settings(path: Path | None, name: str, environ: Mapping[str, str] = os.environ) -> CellConfig:
    """Return the configuration for the replica `name`: that of the file, if there is one, and of the variables.

    Raises ConfigError, also if there is no such replica.
    """
    if path is None:
        _require(variables(environ))
    return settings_of({"cell": dict(WITHOUT_FILE)} if path is None else read_tables(path), path, name, environ)


def settings_of(tables: dict[str, Any], path: Path | None, name: str, environ: Mapping[str, str]) -> CellConfig:
    """Return the configuration in these tables, which come from that file, under the variables. Raises ConfigError."""
    overlay = _Overlay(tables, name, variables(environ))
    secret, password = overlay.take_secret(environ), overlay.take_password(environ)
    empty = [name for name in KNOWN if name.endswith("TLS_DIR") and name in environ]
    if empty and isinstance(table := tables.get("cell"), dict) and "tls_dir" not in table:
        raise ConfigError(f"{empty[0]} is empty: give it a value, or unset it to run without TLS")
    try:
        cell = config_of(tables, path or NO_FILE, secret, password)
    except ConfigError as error:
        raise ConfigError(overlay.explain(str(error), path)) from None
    cell.replica(name)
    return replace(cell, secret_setting=overlay.source_of(cell.secret_setting))


def _require(given: dict[str, str]) -> None:
    keys = {VARIABLES[name].key for name in given if name in VARIABLES}
    needed = {REPLICAS: REPLICAS in given, "FASTPAXOS_CELL_ID": "id" in keys, "FASTPAXOS_DATA": "data" in keys}
    if missing := [name for name, is_set in needed.items() if not is_set]:
        raise ConfigError(f"give the cell's file with --config, or set {', '.join(missing)}")


class _Overlay:
    """Puts the values of variables into the tables of a file, and remembers which came from where."""

    def __init__(self, tables: dict[str, Any], name: str, given: dict[str, str]) -> None:
        """Raise ConfigError for a variable that is wrong by itself. Errors of the file are left to `config_of`."""
        self._tables = tables
        self._name = name
        self._given = given
        self._sources: dict[str, str] = {}  # variables, by the place that an error names
        if REPLICAS in given:
            self._put_replicas()
        for setting in SETTINGS:
            names = [each for each in setting.variables if each in given]
            if other := next((each for each in names if given[each] != given[names[0]]), None):
                raise ConfigError(f"{names[0]} and {other} are the same setting: set only one of them")
            if names:
                self._put(setting, names[0])

    def _rows(self) -> list[dict[str, Any]]:
        rows = self._tables.get("replica")
        return rows if isinstance(rows, list) and all(isinstance(row, dict) for row in rows) else []

    def _put_replicas(self) -> None:
        try:
            places = parse_places(self._given[REPLICAS])
        except ConfigError as error:
            raise ConfigError(f"{REPLICAS}: {error}") from None
        names = [place.name for place in places]
        if self._name not in names:
            raise ConfigError(f"{REPLICAS}: no replica is called {self._name!r}{did_you_mean(self._name, names)}")
        written = {str(row.get("name")): row for row in self._rows()}
        rows = [written.get(place.name, {}) | place.row() for place in places]
        for row in rows:
            if row["name"] != self._name:
                row.setdefault("data", str(NO_FILE / row["name"]))  # unknown here, and never opened
        self._tables["replica"] = rows

    def _put(self, setting: Setting, variable: str) -> None:
        text, key, rows = self._given[variable], setting.key, self._rows()
        if key in ("data", "secret", "requirepass_file", "tls_dir", "tls_cert_file", "tls_key_file"):
            if key == "secret" and re.fullmatch(DIGITS, text) and not os.path.lexists(text):
                raise ConfigError(f"{variable} names a file, and does not hold the secret: {SECRET} does")
            what = "directory" if key in ("data", "tls_dir") else "file"
            text = str(parse_path(text, what, variable, Path("/" if text[0] == "/" else os.getcwd())))
            text = text.replace("$", "$$")  # it is expanded already
        elif key == "unixsocket":
            text = str(parse_socket(text, Path.cwd(), variable)).replace("$", "$$")
        try:
            if setting.table == "replica" and key in ROLES:
                self._put_addresses(key, variable)
                return
            value = value_of_text(key, text.lower() if key == "fsync" else text, setting.field.type)
        except ConfigError as error:
            raise ConfigError(f"{variable}: {error}") from None
        if setting.table == "replica":
            tables = {f"[[replica]] {n}": row for n, row in enumerate(rows, 1) if row.get("name") == self._name}
        else:
            tables = {f"[{setting.table}]": self._tables.setdefault(setting.table, {})}
        for where, table in tables.items():
            if isinstance(table, dict):
                table.pop(setting.keys[-1], None)
                table[key] = value
                self._sources[f"{where} {key}"] = variable

    def _put_addresses(self, role: str, variable: str) -> None:
        addresses, rows = parse_addresses(self._given[variable]), self._rows()
        if rows and len(addresses) != len(rows):
            raise ConfigError(
                f"expected {len(rows)} addresses, one for each replica in their order, not {len(addresses)}; "
                f"{PREFIX}LISTEN_{role.upper()} says where this one listens")
        for row, address in zip(rows, addresses, strict=False):
            row[role] = str(address)
        self._sources[f"[[replica]] {role}"] = variable

    def take_secret(self, environ: Mapping[str, str]) -> bytes | None:
        """Return the secret if a variable has it, and then drop the name of its file. Raises ConfigError."""
        cell = self._tables.get("cell")
        if SECRET not in self._given:
            empty = [name for name in KNOWN if "SECRET" in name and name in environ]
            if empty and isinstance(cell, dict) and "secret" not in cell:  # a template's gap must not open the cell
                raise ConfigError(f"{empty[0]} is empty: give it a value, or unset it to run without a secret")
            return None
        if other := self._sources.get("[cell] secret"):
            raise ConfigError(f"{SECRET} and {other} are the same setting: set only one of them")
        if (secret := Secret.parse(self._given[SECRET])) is None:
            raise ConfigError(
                f"{SECRET} must hold 64 hexadecimal digits, as from `openssl rand -hex 32`; {SECRET}_FILE names a file")
        if isinstance(cell, dict):
            cell.pop("secret", None)
        return secret

    def take_password(self, environ: Mapping[str, str]) -> bytes | None:
        """Return the password if a variable has it, and then drop the name of its file. Raises ConfigError.

        The password keeps its quotes, since they may be a part of it.
        """
        cell = self._tables.get("cell")
        if not environ.get(REQUIREPASS, "").strip():
            empty = [name for name in KNOWN if "REQUIREPASS" in name and name in environ]
            if empty and isinstance(cell, dict) and "requirepass_file" not in cell:
                raise ConfigError(f"{empty[0]} is empty: give it a value, or unset it to run without a password")
            return None
        if other := self._sources.get("[cell] requirepass_file"):
            raise ConfigError(f"{REQUIREPASS} and {other} are the same setting: set only one of them")
        if isinstance(cell, dict):
            cell.pop("requirepass_file", None)
        return password_of(environ[REQUIREPASS], REQUIREPASS)

    def source_of(self, place: str) -> str:
        """Return the variable that replaced a key of the file, or else that key."""
        return self._sources.get(place, place)

    def explain(self, error: str, path: Path | None) -> str:
        """Return an error about the tables with the variables, or the file, that it is about."""
        if path is None:
            error = re.sub(r'\[cell\] (\w+) = "?([^\s"]+)"?', lambda m: f"{PREFIX}{m[1].upper()}={m[2]}", error)
        for place, variable in self._sources.items():
            if error.startswith(f"{place}:"):
                return variable + error.removeprefix(place)
        involved = [variable for place, variable in self._sources.items() if _is_about(error, place.split()[-1])]
        if REPLICAS in self._given and not involved and any(_is_about(error, key) for key in ("addresses", *ROLES)):
            involved = [REPLICAS]
        sources = [str(path)] * (path is not None) + involved
        return f"{' with '.join(sources) or 'the environment'}: {error}"


def _is_about(error: str, key: str) -> bool:
    return re.search(rf"\b{'is open' if key.startswith('listen') else key}\b", error) is not None
