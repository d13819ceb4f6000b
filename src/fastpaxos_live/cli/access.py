"""How any tool reaches a cell: its default address, and the options --config, --password-file and --tls-dir.

These stand for the variables that `Login` reads, for as long as the command runs. An option wins over a variable, and
a variable over the cell's file.
"""

import os
import re
import shlex
import stat
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, nullcontext
from copy import copy
from functools import wraps
from inspect import Parameter, signature
from pathlib import Path
from typing import Annotated, Any, get_args

import typer

from ..client.login import Login, shared_logins
from ..config.cell import parse_path, read_tables
from ..config.environment import CELL, variables
from ..config.layout import LOCAL_ADDRESSES, LOCAL_DATA, PORT
from ..ops.errors import CommandFailed
from ..ops.remote.finding import address_behind, own_addresses
from ..ops.remote.query import taking_old_cells
from ..ops.remote.tunnel import through
from ..text import STANDARD, InputError
from ..text.addresses import parse_url
from ..text.passwords import PASSWORD, REQUIREPASS, USER, is_quoted
from ..text.tls import CA, CA_FILE, CERT_FILE, KEY_FILE, TLS_DIR
from .serve_early import at_home, cell_file

_PASSWORD_FILE = f"{PASSWORD}_FILE"
_HOST = re.compile(r"(?![0-9]+\Z)\w[\w.-]*|\[[0-9A-Fa-f:]+\]")
_ADDRESSES = re.compile(rf".*://.*|(?:.*,)?\s*(?:{_HOST.pattern})?:[0-9]+\s*")
_SAVING = ("backup", "archive")  # they also run before a cell below LEVEL_MIN is upgraded

_OPTIONS = {
    "config": "The cell's file, for its password, its CA, and its addresses if none is given.",
    "password_file": f"The file with the password. Default: {_PASSWORD_FILE}.",
    "tls_dir": f"The directory with {CA}, and with a certificate if the cell demands one. Default: {CA_FILE}.",
}
_given: list[str] = []  # those of these options that the present command has got


def given_options() -> list[str]:
    """Return the words with which a printed command reaches the cell as the present one has."""
    return [*_given]


def _words_of(option: str, path: Path) -> tuple[str, str]:
    return f"--{option.replace('_', '-')}", str(path)


def _is_archive(text: str) -> bool:
    from ..ops.archive.reading import is_archive  # late: few commands need its imports

    return is_archive(text)


def reach(address: str, config: Path | None, password_file: Path | None, tls_dir: Path | None) -> tuple[str, Login]:
    """Return the addresses and the login that an address and these options give. Raises InputError.

    This is for commands that have the options themselves. Without an address, those of the file count, or else none.
    """
    config, tables = _read_config(config)
    with _variables(_login_of(tables or {}, config, password_file, tls_dir)):
        login = Login.of_environment()
        if path := _socket_in(address):
            return str(address_behind(path)), login
    return _with_ports(address) if address or tables is None else _addresses_in(tables, config), login


def _read_config(path: Path | None) -> tuple[Path | None, dict[str, Any] | None]:
    config = cell_file(path)
    if config and (first := next(filter(os.path.exists, (config / "cell-1.toml", config / "cell-1")), None)):
        raise InputError(f"{config} is the directory of a cluster: give --config one cell, such as {first}")
    return config, read_tables(config) if config else None


def with_access(name: str, command: Callable[..., None]) -> Callable[..., None]:
    """Return the command with these options. One that it has already keeps its meaning."""
    own = signature(command).parameters
    place = {"export": "source", "compare": "second"}.get(name, "address")
    added = [option for option in _OPTIONS if option not in own]

    @wraps(command)
    def run(**given: Any) -> None:
        options = {option: given.pop(option) for option in added}
        config, tables = _read_config(options["config"] if "config" in options else given["config"])
        if "config" in own:
            given["config"] = config
        if given[place] is not None and _shift(name, given):
            given[place] = None
        if name == "backup" and given["file"] is None:
            raise InputError("Missing argument 'FILE'.")
        _given[:] = [word for option in options if options[option] for word in _words_of(option, options[option])]
        if name == "deletions" and given[place] is not None and _is_archive(given[place]):
            return command(**given)
        if name in ("export", "member") and _is_stored(given[place] or ""):
            return command(**given)  # this machine may have no password and no CA yet
        if given[place] is None and tables is not None and not (given.get("abandon") and _is_bare(given["source"])):
            given[place] = _addresses_in(tables, config)
        access = _login_of(tables or {}, config, options.get("password_file"), options["tls_dir"])
        with _variables(access), shared_logins(), taking_old_cells() if name in _SAVING else nullcontext():
            try:
                given[place] = _address(name, given, given[place])
                with through(_gateways(name, given, place)):
                    return command(**given)
            except CommandFailed as error:
                if re.search("wrong user or password|401 Unauth", str(error)) and is_quoted(
                        Login.of_environment().password):
                    raise CommandFailed(f"{error}; the quotes around the password count as a part of it") from None
                if config is None and re.search("it needs (a password|TLS)", str(error)):
                    error.args = (f"{error}; --config with the cell's file also provides that",)
                raise

    def optional(each: Parameter) -> Parameter:
        if each.name not in (place, "file"):
            return each
        kind, argument = get_args(each.annotation)
        if each.name == place and name != "cluster":
            argument = copy(argument)  # commands share it
            argument.help += f" Default: {CELL}, or the local cell at port {PORT}."
            argument.metavar = f"[{argument.metavar.strip('[]')}]"
        return each.replace(default=None, annotation=Annotated[kind | None, argument])

    parameters = [optional(each) for each in own.values()] + [
        Parameter(option, Parameter.KEYWORD_ONLY, default=None, annotation=Annotated[
            Path | None, typer.Option(metavar="DIR" if option == "tls_dir" else "FILE", help=_OPTIONS[option])])
        for option in added]
    run.__signature__ = signature(command).replace(parameters=parameters)  # type: ignore[attr-defined]
    run.__annotations__ = {each.name: each.annotation for each in parameters}
    return run


def _address(name: str, given: Mapping[str, Any], text: str | None) -> str | None:
    # Returns what the command gets for the address that was typed, or left out.
    if text is None and (text := _default(name, given)) is None:
        return None
    if not (name == "compare" and given["second"]) and (path := _socket_in(text)):  # that reads any server's socket
        return str(address_behind(path))
    return _with_ports(text) if _only_looks(name, given) else text


def _gateways(name: str, given: Mapping[str, Any], place: str) -> str:
    # Returns the arguments that name replicas. A URL for `compare` may be of any server, with a login of its own.
    if name == "compare":
        return ",".join(filter(_is_bare, (given["first"], given["second"])))
    has_cells = name == "cluster" and given["action"] in ("add", "repair")
    return ",".join([given[place] or "", *filter(_is_bare, (given["words"] or ()) if has_cells else ())])


def _default(name: str, given: Mapping[str, Any]) -> str | None:
    if name == "cluster":  # its address says which cell gains or loses slots
        raise InputError("give the cell's address as HOST:PORT, or --config")
    if name == "import" and (given["abandon"] or _is_bare(given["source"])):
        return None  # the one address may be that of the cell
    if named := variables().get(CELL):
        return named if _socket_in(named) else _with_ports(named)
    if name == "import" and given["dry_run"]:
        return None
    only_reads = name in ("backup", "export", "compare", "deletions", "archive")
    if only_reads or given.get("dry_run") or _only_looks(name, given):
        return LOCAL_ADDRESSES
    # On a server, or at the end of a tunnel, the cell at these ports may be one that nobody meant to change.
    for file in (LOCAL_DATA / "cell.toml", LOCAL_DATA / "cell-1/cell.toml"):
        if os.path.exists(file) and (found := own_addresses(file, LOCAL_ADDRESSES)):
            return found
    raise InputError(
        f"give the cell's address as HOST:PORT{' before the names' * bool(given.get('names'))}, or --config, or set "
        f"{CELL}: by default `{name}` changes only the cell of ./{LOCAL_DATA}, at port {PORT}"
        f"{'; --dry-run needs no cell' * (name == 'import')}")


def _is_bare(text: str) -> bool:
    return "/" not in text and _ADDRESSES.fullmatch(text) is not None


def _socket_in(text: str) -> str:
    # Returns the path if an address is that of a Unix socket.
    if text.strip().lower().startswith("unix://"):
        if (url := parse_url(text)).user or url.password or url.database or url.options:
            raise InputError(f"{url}: expected the path of a socket, without a user, a password or options")
        return url.path
    return text if os.path.exists(text) and stat.S_ISSOCK(os.stat(text).st_mode) else ""


def is_file(text: str) -> bool:
    """Return whether an argument that may be an address names a file or a directory."""
    return text == STANDARD or os.path.exists(text)


def _is_stored(text: str) -> bool:
    """Return whether an argument that may be an address names a backup, a directory or an archive."""
    return is_file(text) and not _socket_in(text) or "://" in text and _is_archive(text)


def _only_looks(name: str, given: Mapping[str, Any]) -> bool:
    # Only these get a default port: `member remove r3 r4` would take r3 for the address.
    return name in ("status", "doctor", "profile", "snapshot") or given.get("step") == "status" or (
        given.get("action") in ("list", "get"))


def _with_ports(text: str) -> str:
    return ",".join(f"{part.strip()}:{PORT}" if _HOST.fullmatch(part.strip()) else part for part in text.split(","))


def _shift(name: str, given: dict[str, Any]) -> bool:
    # Gives the word in the place of an address that was left out to the next argument. Returns whether it did.
    if not (word := given.get("address", "")) or _socket_in(word):
        return False
    if name == "archive" and given["url"] is None and not _is_bare(word):
        given["url"] = word
        return True
    if name == "backup" and given["file"] is None and not _ADDRESSES.fullmatch(word):
        from ..ops.files import file_name  # late: few commands need its imports

        given["file"] = file_name(word)
        return True
    # Members are often named after their hosts, so in `remove db1 db4` the first may be meant as the address.
    takes_names = name == "config" or name == "member" and given["action"] not in ("list", "remove", "replace")
    if takes_names and ("=" in word or ":" not in word):
        given["names"] = [word, *(given["names"] or [])]
        return True
    return False


def _addresses_in(tables: Mapping[str, Any], config: Path | None) -> str:
    rows = tables.get("replica")
    found = [row.get("client") for row in rows if isinstance(row, dict)] if isinstance(rows, list) else []
    if not found or not all(isinstance(each, str) for each in found):
        raise InputError(f"{config}: expected [[replica]] tables, each with `client`; or give an address")
    return ",".join(map(str, found))


def _login_of(
    tables: Mapping[str, Any], config: Path | None, password_file: Path | None, tls_dir: Path | None
) -> dict[str, str]:
    # Returns the variables for the options. An empty one counts as not set.
    def configured(key: str, what: str, *variables: str) -> Path | None:
        text = cell.get(key) if isinstance(cell := tables.get("cell"), dict) else None
        if config is None or not isinstance(text, str) or any(os.environ.get(each, "").strip() for each in variables):
            return None
        return parse_path(text, what, f"{config}: [cell] {key}", config.absolute().parent)

    found: dict[str, str] = {}
    passwords = (USER, PASSWORD, _PASSWORD_FILE, REQUIREPASS, f"{REQUIREPASS}_FILE")
    if file := at_home(password_file) or configured("requirepass_file", "file", *passwords):
        if not os.path.exists(file):  # its name may be the password itself
            source = "--password-file" if password_file else f"{config}: [cell] requirepass_file"
            raise InputError(f"{source} names no file that this user can reach")
        found |= {PASSWORD: "", _PASSWORD_FILE: str(file)}
    if directory := at_home(tls_dir) or configured("tls_dir", "directory", CA_FILE, TLS_DIR):
        if os.path.isfile(directory):
            raise InputError(f"{directory} is a file: --tls-dir names the directory that has {CA}")
        found[CA_FILE] = str(directory / CA)
        own = [each for pattern in ("client-*.crt", "tls.crt", "replica-*.crt") for each in sorted(
            directory.glob(pattern)) if os.access(each.with_suffix(".key"), os.R_OK)]
        if own and not os.environ.get(CERT_FILE, "").strip():
            found[CERT_FILE] = str(own[0])
    return found


@contextmanager
def _variables(values: Mapping[str, str]) -> Iterator[None]:
    before = {name: os.environ.get(name) for name in values}
    os.environ.update(values)
    try:
        yield
    finally:
        for name, value in before.items():
            if value is None:
                del os.environ[name]
            else:
                os.environ[name] = value


def program() -> str:
    """Return how a printed command begins, so that it reaches the cell as this one has. It never has a password."""
    values = {name: os.environ.get(name, "").strip() for name in (USER, _PASSWORD_FILE, CA_FILE, CERT_FILE, KEY_FILE)}
    lasting = {name: value for name, value in values.items() if value and (name == USER or os.path.isfile(value))}
    return "".join(f"{name}={shlex.quote(value)} " for name, value in lasting.items()) + "fastpaxos-live"
