"""Passwords in files and variables. No error quotes one, nor a name that may be one."""

import os
from collections.abc import Mapping
from functools import cache

from .files import read_text
from .messages import InputError

USER = "FASTPAXOS_USER"  # of tools and clients
PASSWORD = "FASTPAXOS_PASSWORD"  # of that user; as in most images, the name of its file is in ..._FILE
REQUIREPASS = "FASTPAXOS_REQUIREPASS"  # that a replica demands of the default user
PASSWORD_BYTES_MAX = 1024


def password_of(text: str, where: str, bytes_max: int = PASSWORD_BYTES_MAX) -> bytes:
    """Return the password in a text, without the white space that editors and `echo` add. Raises InputError."""
    password = text.strip().encode("utf-8", "surrogateescape")
    if not password:
        raise InputError(f"{where} is empty: expected a password")
    if len(password.splitlines()) > 1 or len(password) > bytes_max:
        raise InputError(f"{where}: expected the password alone, in one line of at most {bytes_max} bytes")
    return password


def password_in(environ: Mapping[str, str], variable: str) -> bytes | None:
    """Return the password in a variable, or in the file that its twin with _FILE names. Raises InputError."""
    text, name = environ.get(variable, "").strip(), environ.get(f"{variable}_FILE", "").strip()
    if text and name:
        raise InputError(f"{variable} and {variable}_FILE are the same setting: set only one of them")
    if not name:
        return password_of(text, variable) if text else None
    path = os.path.expanduser(name.strip("\"'"))  # `docker run --env-file` keeps quotes
    if not os.path.exists(path):
        raise InputError(f"{variable}_FILE names no file that this user can reach; {variable} takes a password itself")
    text = read_text(path, 4 * PASSWORD_BYTES_MAX) if os.path.isfile(path) else _read_once(path)
    return password_of(text, path)


@cache
def _read_once(pipe: str) -> str:
    return read_text(pipe, 4 * PASSWORD_BYTES_MAX)


def is_quoted(password: bytes | None) -> bool:
    """Return whether a password has quotes around it, which someone may not have meant as a part of it."""
    return password is not None and len(password) > 2 and password[0] == password[-1] and password[0] in b"\"'"
