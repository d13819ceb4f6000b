"""`fastpaxos-live secret`: the three steps in which a running cell changes its secret (`peers/secret.py`)."""

import json
import os
import stat
from enum import StrEnum
from pathlib import Path
from secrets import token_bytes
from tempfile import mkstemp
from typing import Annotated

import typer

from ..peers.handshake import SECRET_BYTES
from ..peers.secret import Secret
from ..server.access.secret import read_secret, without_digits
from ..text import InputError, escape
from .errors import CommandFailed
from .files import sync
from .init import PASSWORD_FILE


class Step(StrEnum):
    """What is done to the file."""

    BEGIN = "begin"
    SWITCH = "switch"
    FINISH = "finish"


_THEN = {Step.BEGIN: Step.SWITCH, Step.SWITCH: Step.FINISH}


def secret(
    step: Annotated[Step, typer.Argument(metavar="begin|switch|finish", help="The step, in this order.")],
    file: Annotated[Path, typer.Argument(metavar="FILE", help="The cell's secret, such as cell/secret.")],
    as_json: Annotated[bool, typer.Option("--json", help="Print JSON.")] = False,
) -> None:
    """Change the secret of a running cell, in three steps.

    Each step rewrites FILE. Copy that to all machines, and restart one replica after the other, before the next step.
    """
    if file.name == PASSWORD_FILE:  # it looks like a secret, and no replica would start after the step
        raise InputError(f"{file} is the cell's password, not its secret: `ACL SETUSER default` changes that")
    try:
        before = read_secret(file)
    except InputError as error:
        raise InputError(without_digits(str(error).removeprefix("[cell] secret: "), file)) from None
    after, then = after_step(before, step), _THEN.get(step)
    if after is not before:
        _replace(file, after.text())
    if as_json:
        print(json.dumps({"file": str(file), "changed": after is not before, "next_step": then}, indent=2))
        return
    done = f"{file} has had this step already." if after is before else f"Rewrote {file}."
    end = f"Then run `secret {then}`." if then else "Then the old secret opens nothing: `doctor` checks that."
    print(escape(f"{done} Copy it to all machines, and restart one replica after the other. {end}"))


def after_step(now: Secret, step: Step) -> Secret:
    """Return the secret after a step; the same object if that was its last step. Raises CommandFailed."""
    last = Step(now.step or Step.FINISH)
    if step is last and (step is not Step.FINISH or now.was_changed):
        return now
    if step is not (due := _THEN.get(last, Step.BEGIN)):
        raise CommandFailed(f"the next step for this file is `{due}`, not `{step}`")
    if step is Step.BEGIN:
        return Secret(now, now.seed, next=token_bytes(SECRET_BYTES))
    return Secret(now.next, now.seed, previous=bytes(now)) if now.next else Secret(now, now.seed)


def _replace(file: Path, text: str) -> None:
    # Whole or not at all, and readable by the same users as before, and never by others.
    path = file.resolve()  # a symbolic link stays one
    try:
        status = path.stat()
        descriptor, unfinished = mkstemp(prefix=f".{path.name}.", dir=path.parent)
        try:
            with os.fdopen(descriptor, "w") as out:
                out.write(text)
                out.flush()
                os.fchown(descriptor, status.st_uid, status.st_gid)
                os.fchmod(descriptor, stat.S_IMODE(status.st_mode))
                os.fsync(descriptor)
            os.replace(unfinished, path)
        finally:
            Path(unfinished).unlink(missing_ok=True)
        sync(path.parent)
    except OSError as error:
        raise CommandFailed(f"{file} can't be replaced: {error.strerror}") from None
