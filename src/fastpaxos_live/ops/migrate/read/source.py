"""Tells a file from a server, and opens either."""

import os
from collections.abc import Iterator
from functools import cached_property

from ....client.password import Password
from ....disk.snapshots import Entry
from ....text import STANDARD, InputError, Url, is_url, parse_addresses, parse_url, read_text
from ....text.passwords import password_of
from ..batch import Batch
from ..compound import Compound
from . import files, server
from .tally import Tally

PASSWORD_BYTES_MAX = 1 << 16  # of its file; a hosted Redis takes tokens that are longer than a cell's passwords


class PasswordFile(str):
    """The name of such a file, for a command that needs its password several times: it may be a pipe."""

    @cached_property
    def password(self) -> str:
        """Raises InputError."""
        return _password_at(self)


def batches_of(
    source: str, tally: Tally, password_file: str | None, one_node: bool
) -> Iterator[Batch | Entry | Compound]:
    """Yield the keys of a source. Raises InputError, CommandFailed."""
    if not is_url(source) and not is_address(source):
        yield from files.batches(source, tally)
    else:
        yield from tally.admitted(server.all_keys(url_of(source, password_file), tally, one_node))


def url_of(source: str, password_file: str | None) -> Url:
    url = parse_url(source if is_url(source) else f"redis://{source.strip()}")
    if password_file is not None:
        named = password_file if isinstance(password_file, PasswordFile) else PasswordFile(password_file)
        text = server.FromFile(named.password)
        # A pipe can be read only once.
        text.renewable = Password(
            text.encode(), lambda: _password_at(password_file).encode() if os.path.isfile(password_file) else None)
        url = url._replace(password=text)
    return url


def _password_at(file: str) -> str:
    return password_of(read_text(file, PASSWORD_BYTES_MAX), file, PASSWORD_BYTES_MAX).decode()


def is_address(source: str) -> bool:
    """Return whether a source is host:port, and no file."""
    try:
        return source != STANDARD and not os.path.lexists(source) and bool(parse_addresses(source))
    except InputError:
        return False
