"""The file with the cell's secret: 64 hex digits, the same on every replica's machine, not readable by other users.

After a change it has further lines (`peers/secret.py`).
The secret itself never appears in a setting, argument, log line or reply; only values derived from it do.
"""

import io
import os
import re
import secrets
import stat
from pathlib import Path

from ..disk.names import META
from ..peers.handshake import SECRET_BYTES
from ..peers.secret import Secret
from ..text import InputError, Stream
from ..text.hosts import is_loopback
from .cell import CellConfig, ConfigError
from .durable import write_file
from .logs import logger

TEXT_BYTES = 2 * SECRET_BYTES
FILE_BYTES_MAX = 1024  # with white space around the digits


def cell_secret(cell: CellConfig, *, new: bool) -> Secret | None:
    """Return the cell's secret, or None if it has none.

    For a new replica, create the file first if it is missing and `may_make_secret`. Raises ConfigError.
    """
    secret = _of_file(cell, new) if cell.secret_value is None else Secret.of(cell.secret_value)
    if secret is not None and secret.step is not None:
        logger().warning("the secret is being changed: two are accepted", last_step=secret.step)
    return secret


def _of_file(cell: CellConfig, new: bool) -> Secret | None:
    path = cell.secret
    if path is None:
        if (cell.password or cell.password_file) and not cell.insecure:
            raise ConfigError(
                "[cell] secret is not set, so any user of this machine could read and write all data at the peer port, "
                "without the password: add a secret, or set [cell] insecure = true or FASTPAXOS_INSECURE=true")
        logger().warning("[cell] secret is not set: any host that reaches the peer port may act as a replica")
        return None
    if new and may_make_secret(cell) and make_secret(path):
        is_local = all(is_loopback(replica.peer.host) for replica in cell.replicas)
        tell = logger().info if is_local else logger().warning  # other machines may have made their own
        tell("created the cell's secret: copy this file to every replica's machine", file=str(path))
    try:
        return read_secret(path)
    except ConfigError as error:
        text = without_digits(str(error).replace("[cell] secret", cell.secret_setting, 1), path)
        if not os.path.lexists(path):
            text += "; for a new cell, --new creates it" * may_make_secret(cell)
        raise ConfigError(text) from None


def without_digits(error: str, path: Path) -> str:
    """Return an error about the file, without a secret that was given as a part of its name."""
    if os.path.lexists(path):
        return error
    return re.sub(f"[0-9a-f]{{{TEXT_BYTES},}}|(?<=seed=)[0-9a-f]+", "***", error, flags=re.IGNORECASE)


def may_make_secret(cell: CellConfig) -> bool:
    """Return whether a missing secret is one that no machine has yet, as far as this one can tell.

    In a provisioned cell, `--new` says nothing about that: the file was not copied, or was lost with a disk.
    """
    if cell.is_provisioned or cell.is_managed:
        return False
    return not any(os.path.exists(replica.data / META) for replica in cell.replicas)


def read_secret(path: Path) -> Secret:
    """Return the secret that the file holds. Raises ConfigError."""
    text = read_private(path, "[cell] secret", "secret", FILE_BYTES_MAX)
    try:
        digits = "".join(Stream(io.BytesIO(text), str(path)).pieces()).strip()
    except InputError:
        digits = ""
    if len(text) > FILE_BYTES_MAX or (secret := Secret.parse(digits)) is None:
        more = ", except the lines that `fastpaxos-live secret` wrote, unchanged" * ("=" in digits[TEXT_BYTES:])
        raise ConfigError(f"[cell] secret: {path} must hold {TEXT_BYTES} hexadecimal digits and nothing else{more}")
    return secret


def read_private(path: Path, setting: str, what: str, bytes_max: int) -> bytes:
    """Return a file that other users must not read, up to one byte above the limit. Raises ConfigError."""
    try:
        file = os.open(path, os.O_RDONLY | os.O_CLOEXEC | os.O_NONBLOCK)  # opening a pipe would block forever
    except FileNotFoundError:
        raise ConfigError(
            f"{setting}: {path} is missing: copy it from another replica's machine, or from where `init` wrote it"
        ) from None
    except PermissionError as error:
        raise ConfigError(
            f"{setting}: {path}: {error.strerror} for user {os.geteuid()}: give the file to this user, or to one "
            "of its groups (in Kubernetes with fsGroup)"
        ) from None
    except OSError as error:
        raise ConfigError(f"{setting}: {path}: {error.strerror}") from None
    try:
        status = os.fstat(file)
        if not stat.S_ISREG(status.st_mode):
            raise ConfigError(f"{setting}: {path} is not a file")
        if is_open_to_others(status, {os.getegid(), *os.getgroups()}):
            mode = f"{stat.S_IMODE(status.st_mode):04o}"
            if not os.fstatvfs(file).f_flag & os.ST_RDONLY:
                raise ConfigError(f"{setting}: {path} is accessible to other users (mode {mode}): chmod 600 {path}")
            # Docker mounts secrets with 0444 and Kubernetes with 0644, for one container; chmod is impossible there.
            text = f"other users can access the cell's {what}: mount it with mode 0440"
            logger().warning(text, file=str(path), mode=mode)
        return os.read(file, bytes_max + 1)
    except OSError as error:
        raise ConfigError(f"{setting}: {path}: {error.strerror}") from None
    finally:
        os.close(file)


def is_open_to_others(status: os.stat_result, groups: set[int]) -> bool:
    """Return whether a file is accessible to unrelated users; `groups` are those of this process.

    A service that is not root gets its secrets through the group's bits. Kubernetes gives files to the pod's fsGroup,
    also those that the replica made on a volume. systemd leaves a credential with root and adds an ACL, whose mask
    shows as these bits.
    """
    shared = status.st_uid == 0 or status.st_gid in groups
    return bool(status.st_mode & (0o007 if shared else 0o077))


def make_secret(path: Path) -> bool:
    """Create the file durably if it is missing, and return whether this call did.

    It appears whole or not at all, also when several processes create it at once. Raises ConfigError.
    """
    if os.path.lexists(path):
        return False
    try:
        write_file(path, [secrets.token_hex(SECRET_BYTES).encode() + b"\n"], may_replace=False)
    except FileExistsError:
        return False
    except OSError as error:
        raise ConfigError(f"[cell] secret: {path}: {error.strerror}") from None
    return True
