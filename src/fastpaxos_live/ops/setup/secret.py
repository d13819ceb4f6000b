"""The steps by which the file of a cell's secret changes."""

import stat
from enum import StrEnum
from pathlib import Path
from secrets import token_bytes

from ...config.durable import write_file
from ...peers.handshake import SECRET_BYTES
from ...peers.secret import Secret
from ..errors import CommandFailed


class Step(StrEnum):
    """What is done to the file."""

    BEGIN = "begin"
    SWITCH = "switch"
    FINISH = "finish"


THEN = {Step.BEGIN: Step.SWITCH, Step.SWITCH: Step.FINISH}


def after_step(now: Secret, step: Step) -> Secret:
    """Return the secret after a step; the same object if that was its last step. Raises CommandFailed."""
    last = Step(now.step or Step.FINISH)
    if step is last and (step is not Step.FINISH or now.was_changed):
        return now
    if step is not (due := THEN.get(last, Step.BEGIN)):
        raise CommandFailed(f"the next step for this file is `{due}`, not `{step}`")
    if step is Step.BEGIN:
        return Secret(now, now.seed, next=token_bytes(SECRET_BYTES))
    return Secret(now.next, now.seed, previous=bytes(now)) if now.next else Secret(now, now.seed)


def replace_file(file: Path, text: str) -> None:
    # Whole or not at all, and readable by the same users as before, and never by others.
    path = file.resolve()  # a symbolic link stays one
    try:
        status = path.stat()
        write_file(path, [text.encode()], stat.S_IMODE(status.st_mode), owner=(status.st_uid, status.st_gid))
    except OSError as error:
        raise CommandFailed(f"{file} can't be replaced: {error.strerror}") from None
