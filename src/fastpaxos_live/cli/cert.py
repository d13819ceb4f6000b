"""`fastpaxos-live cert`: certificates for replicas and clients, from the CA in a directory."""

import json
import os
import re
import sys
from itertools import takewhile
from pathlib import Path
from typing import Annotated

import typer

from ..config.settings import NAME
from ..ops.errors import CommandFailed
from ..ops.setup.authority import CA_DAYS, CA_KEY, DAYS, for_client, for_replica, new_authority, read_authority
from ..ops.setup.copies import with_copies
from ..server.tls.certificates import hosts_in
from ..text import InputError, escape, quoted
from ..text.hosts import parse_endpoint, split_list
from ..text.tls import CA


def cert(
    directory: Annotated[Path, typer.Argument(metavar="DIR", help="The directory of the CA, such as cell/tls.")],
    replicas: Annotated[list[str] | None, typer.Argument(
        metavar="[NAME=HOST,...]...", help="Each replica, and the hosts by which clients know it.")] = None,
    clients: Annotated[list[str] | None, typer.Option(
        "--client", metavar="NAME", help="Issue a client's certificate; repeatable.")] = None,
    new_ca: Annotated[bool, typer.Option("--new-ca", help="Make the CA first.")] = False,
    renew: Annotated[bool, typer.Option(
        "--renew", help="Replace certificates that exist, and keep their hosts; NAME is enough.")] = False,
    days: Annotated[int, typer.Option(min=1, max=CA_DAYS, help="How long they are valid.")] = DAYS,
    as_json: Annotated[bool, typer.Option("--json", help="Print JSON.")] = False,
    drop_hosts: Annotated[bool, typer.Option(
        "--drop-hosts", help="With --renew: keep only the hosts that are given.")] = False,
) -> None:
    """Issue TLS certificates for replicas and clients.

    It writes replica-NAME.crt or client-NAME.crt to DIR, each with its .key. A running replica notices new files.
    """
    if drop_hosts and not renew:
        raise InputError("--drop-hosts belongs to --renew")
    hosts = _renewed(directory, replicas or []) if renew and not drop_hosts else hosts_of(replicas or [])
    names = [checked(name) for name in dict.fromkeys(clients or [])]
    stems = [f"replica-{name}" for name in hosts] + [f"client-{name}" for name in names]
    written = [stem + end for stem in stems for end in (".crt", ".key")]
    if not stems and not new_ca:
        raise InputError("name a replica as NAME=HOST, or a client with --client NAME")
    if new_ca and (taken := existing(directory, [CA, CA_KEY])):
        raise CommandFailed(f"{taken} exists, and is never overwritten: leave out --new-ca, or choose another DIR")
    if not renew and (taken := existing(directory, written)):
        raise CommandFailed(f"{taken} exists: --renew replaces it")
    authority = new_authority() if new_ca else read_authority(directory)
    issued = [for_replica(authority, *each, days) for each in hosts.items()]
    issued += [for_client(authority, name, days) for name in names]
    before = {name: _hosts_of(directory, name) for name in hosts}
    files = authority.save(directory, "ca") if new_ca else []
    place = Path(os.path.abspath(directory))
    with with_copies(place.parent, [f"{place.name}/{name}" for name in written]) as copies:
        files += [path for stem, each in zip(stems, issued, strict=True) for path in each.save(directory, stem)]
    for name, old in before.items():
        if lost := ", ".join(sorted(old - _hosts_of(directory, name))):
            said = f"the certificate of {name} no longer has {lost}: if clients use that, renew it with all its hosts"
            print(escape(f"warning: {said}"), file=sys.stderr)
    until = min(each.certificate.not_valid_after_utc for each in (authority, *issued)).date()
    if as_json:
        print(json.dumps({"files": list(map(str, files)), "valid_until": str(until)}, indent=2))
    else:
        print(escape(f"Wrote {', '.join(path.name for path in files)} to {directory}, valid until {until}."))
        for folder in dict.fromkeys(copy.parent for copy in copies):
            print(escape(f"Updated the copies in {folder}."))


def _renewed(directory: Path, words: list[str]) -> dict[str, list[str]]:
    # Returns the given hosts and the present ones. A word without `=` is a host only behind NAME=HOST, and there a
    # replica's name could be either.
    parts = split_list(" ".join(words))
    names = [checked(name) for name in takewhile(lambda part: "=" not in part, parts)]
    if unknown := next((name for name in names if not _hosts_of(directory, name)), None):
        raise InputError(f"{directory} has no replica-{unknown}.crt whose hosts can be read: expected {unknown}=HOST")
    found = {name: list[str]() for name in names} | hosts_of(parts[len(names) :])
    for name, hosts in found.items():
        for host in hosts:
            if host != name and host in words and _hosts_of(directory, host):
                raise InputError(f"put {host} first to renew that replica, or write {name}={host} if it is a host")
        hosts += hosts_in(directory / f"replica-{name}.crt")
    return found


def _hosts_of(directory: Path, name: str) -> set[str]:
    return {host.lower() for host in hosts_in(directory / f"replica-{name}.crt")}


def checked(name: str) -> str:
    """Return the name of a replica or client. Raises InputError."""
    if not re.match(NAME, name):
        raise InputError(f"{quoted(name)}: a name has 1 to 64 letters, digits, `.`, `_`, `-`")
    return name


def hosts_of(words: list[str]) -> dict[str, list[str]]:
    """Return the hosts by replica. It takes the lists of `init`, and drops their ports. Raises InputError."""
    found: dict[str, list[str]] = {}
    hosts = None
    for part in split_list(" ".join(words)):
        name, equals, host = part.rpartition("=")
        if equals:
            hosts = found.setdefault(checked(name), [])
        if hosts is None or not host:
            raise InputError(f"{quoted(part)}: expected NAME=HOST for a replica, or --client NAME")
        hosts.append(parse_endpoint(host)[0])
    return found


def existing(directory: Path, names: list[str]) -> Path | None:
    """Return the first of these files that exists."""
    return next((directory / name for name in names if os.path.lexists(directory / name)), None)
