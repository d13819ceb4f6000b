"""The password that a replica demands of the default user: `requirepass`, from a file or a variable."""

import io
import os
from dataclasses import replace
from pathlib import Path

from ..text import InputError, Stream
from ..text.passwords import PASSWORD, PASSWORD_BYTES_MAX, REQUIREPASS, password_of
from .cell import CellConfig
from .logs import logger
from .secret import read_private

SETTING = "[cell] requirepass_file"
USUAL_NAME = "password"  # of that file, as `init` writes it


def read_password(cell: CellConfig) -> bytes | None:
    """Return the cell's password, or None if it has none. Raises ConfigError."""
    return cell.password if cell.password_file is None else password_at(cell.password_file)


def password_at(path: Path) -> bytes:
    """Return the password in a replica's file. Raises ConfigError."""
    try:
        data = read_private(path, SETTING, "password", 4 * PASSWORD_BYTES_MAX)
    except InputError as error:
        raise InputError(str(error).replace(str(path), str(_shown(path)))) from None
    try:
        text = "".join(Stream(io.BytesIO(data), str(path)).pieces())
    except InputError:
        raise InputError(f"{SETTING}: {path} is not text") from None
    return password_of(text, f"{SETTING}: {path}")


def _shown(path: Path) -> Path:
    # The password itself may have been given in the place of its file. Then it is the part that does not exist.
    if os.path.lexists(path) or path.name == USUAL_NAME:
        return path
    return next(filter(os.path.lexists, path.parents), Path()) / "***"


def with_password(cell: CellConfig) -> CellConfig:
    """Return the configuration with which a replica serves: its password is read. Raises ConfigError."""
    password = read_password(cell)
    if password is None and (os.environ.get(PASSWORD) or os.environ.get(f"{PASSWORD}_FILE")):
        text = f"this replica demands no password: {PASSWORD} is for tools and clients, {REQUIREPASS} sets one"
        logger().warning(text)
    return replace(cell, password=password)
