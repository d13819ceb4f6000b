"""`serve --join`: a new replica gets its settings from a running cell, and has itself named as a learner.

It checks all that it can before it changes the cell: its directory, its ports, the secret and the password. What the
cell told it stays in its directory, so later starts with the same command line ask nobody.
"""

import json
import os
import re
from collections.abc import Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from ...codec.frames import Member
from ...config.cell import CellConfig, ConfigError, parse_cell_id, parse_path, read_tables
from ...config.environment import (
    NO_FILE,
    OF_TOOLS,
    REPLICAS,
    VALUES_OF_FILES,
    load_settings,
    path_in,
    settings_of,
    variables,
)
from ...config.layout import PORT, Place, parse_places
from ...config.password import SETTING, password_at, read_password
from ...config.secret import cell_secret
from ...config.settings import NAME, ROLES
from ...disk.datadir import DataDirError, lock, read_fields, write_fields
from ...disk.names import JOINED, is_data
from ...host.member_changes import Request
from ...peers.handshake import FSYNC_CURE, FSYNC_LOGGED, Refused, handshake_key
from ...peers.seats import Membership, Seat, membership_of, seat_of
from ...server.files import OsDirectory
from ...server.listening import ANY_PORT, binding, facing
from ...server.peers.joining import hello_of
from ...server.sockets import error_text, is_in_use, local_endpoints, resolve
from ...server.tls.certificates import certificates_of, hosts_in, is_valid_for
from ...spec.formats import VOTER
from ...text import Address, parse_address, quoted
from ...text.hosts import parse_endpoint
from ...text.passwords import REQUIREPASS, password_in
from ...text.tls import CA, replica_files
from .. import feedback
from ..errors import CommandFailed

if TYPE_CHECKING:
    from .requests import Remote

PORTS_TRIED = 100  # from PORT on, if none is given
# The fields of `Told` that stay in the data directory. Earlier releases ignore a file with more or fewer.
KEPT = ("settings", "has_secret", "has_password", "replicas", "members")
_IN_ALL_CERTIFICATES = ("localhost", "127.0.0.1", "::1")


class Told(NamedTuple):
    """The reply to FPL.MEMBER CELL."""

    settings: dict[str, Any]  # the tables of a configuration, without the replicas
    has_secret: bool
    has_password: bool
    replicas: list[str]  # name and addresses of each
    members: dict[str, str]  # as `membership_lines`
    withheld: Sequence[str] = ()  # as in `config.inherited.Inherited`

    @property
    def known(self) -> Membership | None:
        return membership_of(dict(self.members))

    @property
    def seats(self) -> dict[str, Seat]:
        """The replicas by name; their ids are only their places."""
        seats = (seat_of(Member(id, VOTER, 1, 0, text.encode())) for id, text in enumerate(self.replicas, 1))
        return {seat.name: seat for seat in seats}


@dataclass(frozen=True)
class Join:
    """The command line of a replica that joins, or has joined."""

    cell: str  # client addresses
    name: str
    config: Path | None
    address: str | None
    environ: Mapping[str, str]

    def settings(self) -> tuple[CellConfig, Membership | None]:
        """Return the replica's configuration and its first members. Raises ConfigError and CommandFailed."""
        if not re.fullmatch(NAME, self.name) or not self.name.strip("."):
            raise ConfigError(f"--name {quoted(self.name)}: a name has 1 to 64 letters, digits, `.`, `_`, `-`")
        written = self._written()
        data = written.replica(self.name).data if written else self._data()
        with closing(OsDirectory(data)) as directory:
            kept = read_fields(directory, JOINED)
        if kept is not None and kept.pop("replica", None) == self.name and kept.keys() >= set(KEPT):
            told = Told(**{key: kept[key] for key in KEPT})
        else:
            told = self._first_start(written, data)
        return self._configured(told, written, self._own_seat(told, written)), told.known

    def _first_start(self, written: CellConfig | None, data: Path) -> Told:
        from ...client.login import ADVICE, NEEDS_TLS, Login, Trust  # late: redis-py would delay every restart
        from .requests import Remote

        login = Login.of_environment({name: self.environ[name] for name in OF_TOOLS if name in self.environ})
        if is_own := login.password is None:
            login = Login(password=self._password(), trust=login.trust)
        if login.trust is None and (files := self._tls_dir()) is not None:
            login = replace(login, trust=Trust.of_replica(files, self.name))
        try:
            with closing(Remote(self.cell, login)) as remote, closing(OsDirectory(data)) as directory:
                directory.enter(make=True)
                lock(directory)
                told = self._enter(remote, written, data, is_used=any(map(is_data, directory.names())))
                write_fields(directory, JOINED, {"replica": self.name, **{key: getattr(told, key) for key in KEPT}})
        except CommandFailed as error:
            text = str(error).replace(NEEDS_TLS, f"it needs TLS: {self._tls_advice()}")
            if is_own:  # one file then serves for the login, and for the replica
                text = text.replace(ADVICE, "name the cell's with --password-file")
            raise CommandFailed(text, error.more) from None
        except DataDirError as error:
            raise CommandFailed(str(error)) from None
        except OSError as error:
            raise CommandFailed(f"data directory {data}: {error.strerror}") from None
        return told

    def _written(self) -> CellConfig | None:
        # The configuration, if there is one that has this replica.
        if self.config is not None:
            rows = read_tables(self.config).get("replica")
            if not isinstance(rows, list) or not any(isinstance(r, dict) and r.get("name") == self.name for r in rows):
                return None
        elif REPLICAS not in variables(self.environ):
            return None
        if self.address is not None:
            raise ConfigError(f"--address: the configuration has the addresses of {self.name!r} already")
        return load_settings(self.config, self.name, self.environ)

    def _data(self) -> Path:
        if data := path_in(self.environ, "data"):
            return data
        raise ConfigError("--join needs --data DIR, the new replica's data directory")

    def _tls_dir(self) -> Path | None:
        table = read_tables(self.config).get("cell") if self.config else None
        text = table.get("tls_dir") if isinstance(table, dict) else None
        if (path := path_in(self.environ, "tls_dir")) is None and self.config and isinstance(text, str):
            return parse_path(text, "directory", "[cell] tls_dir", self.config.absolute().parent)
        return path

    def _tls_advice(self) -> str:
        return (
            f"add --tls-dir DIR, with the cell's {CA} and the two files that `fastpaxos-live cert CA_DIR "
            f"{self.name}=HOST` issues")

    def _certified_host(self, told: Told, found: str) -> str:
        # Clients check the certificate, so a host that it names is better than the address that was found.
        directory = self._tls_dir() or told.settings["cell"].get("tls_dir")
        hosts = hosts_in(replica_files(Path(directory), self.name)[0]) if directory else []
        if found in hosts:
            return found
        return next((host for host in hosts if host not in _IN_ALL_CERTIFICATES and _is_here(host)), found)

    def _password(self) -> bytes | None:
        # The one that this replica will demand, as far as that is known before the cell has answered.
        if (path := path_in(self.environ, "requirepass_file")) is not None:
            return password_at(path)
        if password := password_in(self.environ, REQUIREPASS):
            return password
        table = read_tables(self.config).get("cell") if self.config else None
        if self.config and isinstance(table, dict) and isinstance(text := table.get("requirepass_file"), str):
            return password_at(parse_path(text, "file", SETTING, self.config.absolute().parent))
        return None

    def _enter(self, remote: Remote, written: CellConfig | None, data: Path, *, is_used: bool) -> Told:
        # Returns what the cell tells once it has this replica.
        told = _ask(remote)
        own, present = self._own_seat(told, written), told.seats.get(self.name)
        if present is not None and present.text() != own.text():
            raise CommandFailed(
                f"{self.name} is a member already, at {present.client}: choose another --name, or change its "
                "addresses first (`fastpaxos-live member --help`)")
        if present is None and is_used:
            raise CommandFailed(
                f"{data} has the data of a replica, and {self.name} is no member of the cell: a new one needs an "
                "empty directory")
        cell = self._configured(told, written, own)
        _check_ports(cell, self.name)
        _check_peers(cell, told, self.name)
        if present is None:
            _check_certificate(cell, self.name)
            remote.change(Request(add=(own.text().decode(),)))
            _say(f"{self.name} is now a learner of cell {cell.name}, at {own.client}")
            if self.name not in (told := _ask(remote)).seats:
                raise CommandFailed(f"the cell does not list {self.name} yet, or any more: try again")
        return told

    def _own_seat(self, told: Told, written: CellConfig | None) -> Seat:
        if written is not None:
            return written.replica(self.name).seat()
        present = told.seats.get(self.name)
        try:
            host, port = parse_endpoint(self.address) if self.address is not None else (None, None)
        except ConfigError as error:
            raise ConfigError(f"--address: {error}") from None
        if present is not None and (client := parse_address(present.client)) == (host or client[0], port or client[1]):
            return present
        host = host or self._certified_host(told, _own_host(told))
        port = port or (parse_address(present.client).port if present else _free_port(told, host))
        (place,) = parse_places(f"{self.name}={Address(host, port)}")
        row = place.row()
        return Seat(0, self.name, row["client"], row["peer"], row["admin"])

    def _configured(self, told: Told, written: CellConfig | None, own: Seat) -> CellConfig:
        self._check_files(told)
        self._warn_of_withheld(told)
        cell = written or self._described(told, own)
        if cell.id != (cell_id := parse_cell_id(told.settings["cell"]["id"])):
            raise ConfigError(f"the configuration is for cell {cell.id:#x}, and --join names cell {cell_id:#x}")
        read_password(cell)  # the start would find a bad file only after the cell has changed
        return cell

    def _warn_of_withheld(self, told: Told) -> None:
        lacking = [each for each in told.withheld if each.partition("=")[0] not in self.environ]
        if lacking and not self.config:
            _say(f"this replica inherits no settings that need a higher level of the cell; give it {' '.join(lacking)}")

    def _check_files(self, told: Told) -> None:
        # Without --config the paths are those of another machine, which need not exist here.
        table = read_tables(self.config).get("cell") if self.config else told.settings["cell"]
        table, given = table if isinstance(table, dict) else {}, variables(self.environ)
        lacking = [
            what for what, key, is_needed in (
                ("secret", "secret", told.has_secret), ("password", "requirepass_file", told.has_password))
            if is_needed and VALUES_OF_FILES[key] not in given and not path_in(self.environ, key)
            and not (key in table and (self.config or os.path.lexists(table[key])))
        ]  # fmt: skip
        if lacking:
            raise ConfigError(
                f"the cell has a {' and a '.join(lacking)}, which this replica needs, too: copy from another replica's "
                f"machine, and add {' '.join(f'--{what}-file FILE' for what in lacking)}")
        if not self.config and "tls_dir" in table and not self._tls_dir() and not os.path.lexists(
                replica_files(Path(table["tls_dir"]), self.name)[0]):
            raise ConfigError(f"the cell has TLS: {self._tls_advice()}")

    def _described(self, told: Told, own: Seat) -> CellConfig:
        # The cell's settings, or those of the file, with the cell's replicas and this one.
        tables = read_tables(self.config) if self.config else json.loads(json.dumps(told.settings))
        if not self.config and tables.get("limits", {}).get("retention_s") == 0:
            del tables["limits"]["retention_s"]  # a cell tells its defaults, too; this one would turn off `undo_s`
        if not self.config and tables["cell"].get("reads") == "lease":
            del tables["cell"]["reads"]  # nobody has vouched for this machine's clocks
        tables["replica"] = [
            {"name": name, "data": str(NO_FILE / name), **{role: getattr(seat, role) for role in ROLES}}
            for name, seat in (told.seats | {self.name: own}).items()]
        cell = settings_of(tables, self.config, self.name, self.environ)
        return replace(cell, is_managed=True, secret_setting=cell.secret_setting if self.config else "--secret-file")


def _ask(remote: Remote) -> Told:
    def attempt() -> dict[str, Any]:
        remote.members()
        reply: dict[str, Any] = json.loads(remote.send("FPL.MEMBER", "CELL"))
        return reply

    reply = remote.at_master(attempt)
    return Told(**{key: reply[key] for key in Told._fields if key in reply})


def _say(line: str) -> None:
    feedback.warn(f"fastpaxos-live: {line}")


def _own_host(told: Told) -> str:
    # This machine's address on the way to the others.
    for seat in told.seats.values():
        try:
            found = [facing(endpoint, ANY_PORT) for endpoint in resolve(parse_address(seat.peer).host, ANY_PORT)]
        except OSError:
            continue
        if own := next(filter(None, found), None):
            return str(own[1][0])
    raise CommandFailed("this machine finds no way to any replica's peer address; check the names and the network")


def _is_here(host: str) -> bool:
    try:
        return "*" not in host and bool(local_endpoints(Address(host, ANY_PORT)))
    except OSError:
        return False


def _check_certificate(cell: CellConfig, name: str) -> None:
    certificates, host = certificates_of(cell, name), cell.replica(name).client.host
    if certificates and not is_valid_for(certificates.contexts.calling, certificates.contexts.called, host):
        raise CommandFailed(
            f"the certificate of {name} lacks the host {host}, so clients would refuse it, and the cell is unchanged: "
            f"give one of its hosts as --address, or run `fastpaxos-live cert CA_DIR --renew {name}={host}`, "
            "with commas and the hosts that it must keep")


def _free_port(told: Told, host: str) -> int:
    taken = {getattr(seat, role) for seat in told.seats.values() for role in ROLES}
    for port in range(PORT, PORT + PORTS_TRIED):
        places = [Place("", host, port).row()[role] for role in ROLES]
        if taken.isdisjoint(places) and not any(is_in_use(parse_address(place)) for place in places):
            return port
    raise CommandFailed(f"no port from {PORT} on is free: choose one with --address HOST:PORT")


def _check_ports(cell: CellConfig, name: str) -> None:
    me = cell.replica(name)
    for role in ROLES:
        try:
            endpoints = binding(cell, me, role).endpoints()
        except OSError as error:
            raise CommandFailed(error.strerror or str(error)) from None
        if any(is_in_use(place) for _, place in endpoints):
            raise CommandFailed(f"can't listen on {getattr(me, role)}: it is in use. Does {name} run already?")


def _check_peers(cell: CellConfig, told: Told, name: str) -> None:
    # One replica must answer at its peer address, and agree about the secret and the fsync policy.
    has_secret = cell.secret is not None or cell.secret_value is not None
    key, troubles = handshake_key(cell.id, cell_secret(cell, new=False) if has_secret else None), []
    certificates = certificates_of(cell, name)
    for seat in told.seats.values():
        if seat.name == name:
            continue
        try:
            said = hello_of(parse_address(seat.peer), key, certificates).settings
        except (OSError, Refused) as error:
            reason = error_text(error) if isinstance(error, OSError) else error
            troubles.append(f"{seat.name} at {seat.peer}: {reason}")
            continue
        if (theirs := said.get("fsync")) != str(cell.fsync) and FSYNC_LOGGED not in said:
            mismatch = f"fsync mismatch: {seat.name} has {theirs}, this replica has {cell.fsync}"
            raise CommandFailed(f"{mismatch}; {FSYNC_CURE}")
        return
    if troubles:
        raise CommandFailed(f"{name} can't join, and the cell is unchanged: {'; '.join(troubles)}")
