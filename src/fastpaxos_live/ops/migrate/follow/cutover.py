"""Ends a copy: the source takes no more writes, the cell has all that it took, and the cell's time runs again."""

import sqlite3
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from typing import Any

import redis

from ....text import escape
from ... import feedback
from ...errors import CommandFailed
from .cell import TAKEN
from .cells import ABANDON
from .copy import Copy
from .extras import bring_users, check_whole, mirror_libraries
from .source import Shard
from .steps import described
from .verify import Verifier, differing

CLOSE_S = 0.25  # the pause begins when catching up takes no longer than this
CLOSE_ATTEMPTS = 100  # to catch up that fast
AFTER_S = 2.0  # for the writes that have waited to show up, once a pause has run out
LEAST = "min-replicas-to-write"
FENCE = {LEAST: "99", "min-replicas-max-lag": "10"}  # the first has no effect if the second is 0
# Nothing shows whether that cutover was killed, or has succeeded with another cell.
STILL_FENCED = (
    f"goes on refusing writes, as an earlier cutover has left it. Unless that one succeeded, run CONFIG SET {LEAST} 0 "
    "there")
OF_EXPIRY = (b"select", b"del", b"unlink", b"hdel")  # what a master sends of its own accord


def cut_over(copy: Copy, pause_s: float, *, compares: bool, with_users: bool) -> None:
    """Do it, or leave the source as it was. Raises CommandFailed, RedisError."""
    source = copy.source
    copy.catch_up()
    copy.may_begin_anew = False  # that would take too long for a pause, and what was compared would be gone
    with ExitStack() as stack, ExitStack() as undo:
        try:
            verifier = Verifier(copy, stack)
            suspects = verifier.suspects() if compares else []
            if with_users and (users := bring_users(source, copy.cells, is_dry=False)):
                feedback.say(f"{len(users)} users were written: {escape(b', '.join(users))}")
            _come_close(copy)
            until = time.monotonic() + pause_s
            changed: dict[Shard, dict[str, str]] = {shard: {} for shard in source.shards}
            undo.callback(_reopen, copy, changed)
            for shard in source.shards:
                shard.client.execute_command("CLIENT", "PAUSE", round(1000 * pause_s), "WRITE")
            copy.catch_up(until)
            if suspects := verifier.still(suspects, until):
                raise differing(suspects) if time.monotonic() < until else TimeoutError
            if copy.with_libraries:
                check_whole(mirror_libraries(source, copy.cells))
            refusals = [_fence(shard, changed[shard]) for shard in source.shards]
            source.check_layout()
            copy.catch_up(until)
            copy.cells.check_layout()
            if time.monotonic() > until:
                raise TimeoutError
        except TimeoutError:
            raise CommandFailed(f"the pause of {pause_s:g} s was too short for a cutover; see --pause") from None
        except sqlite3.Error as error:
            raise CommandFailed(f"a temporary file (TMPDIR can name another place): {error}") from None
        _end_copy(copy)
        undo.pop_all()
    if compares:
        feedback.say("no difference")
    if refusal := next(filter(None, refusals), ""):
        try:
            _watch(copy, refusal, until)
        except (redis.RedisError, KeyboardInterrupt) as error:
            cause = str(error) or "interrupted"
            raise CommandFailed(f"the cutover is done, but later writes of the source are unknown: {cause}") from None
        return
    feedback.warn(f"writes were paused for {time.monotonic() - until + pause_s:.3f} s")
    for shard in source.shards:  # those that wait get their error
        _try(shard.client.execute_command, "CLIENT", "UNPAUSE")
    feedback.say("the cell has all writes, and the source now refuses more: point the clients at the cell")


def _end_copy(copy: Copy) -> None:
    try:
        try:
            copy.cells.end()
        except KeyboardInterrupt:  # the request may still take effect
            feedback.warn("it is too late to stop the cutover: waiting for the cell's last reply")
            copy.cells.end()
    except CommandFailed as error:
        if not copy.cells.is_partly_ended or str(error) == TAKEN:
            raise
        raise CommandFailed(
            f"{error}. All cells have all writes, but the copy has ended only in some: {ABANDON} ends it in the "
            "others") from None


def _try(request: Callable[..., Any], *words: str) -> None:
    with suppress(redis.RedisError):
        request(*words)


def _come_close(copy: Copy) -> None:
    for _ in range(CLOSE_ATTEMPTS):
        began = time.monotonic()
        copy.catch_up()
        if time.monotonic() - began <= CLOSE_S:
            return
    raise CommandFailed("the copy does not keep up with the source, so there was no cutover")


def _reopen(copy: Copy, changed: dict[Shard, dict[str, str]]) -> None:
    # Undoes the pause and the fence, unless the cell may serve by now.
    try:
        keeps = "the copy has ended in some cells" * copy.cells.is_partly_ended
        keeps = keeps or TAKEN * any(cell.is_taken() for cell in copy.cells.all)
    except KeyboardInterrupt:
        keeps = "it is not known whether the copy has ended"
    except redis.RedisError as error:
        keeps = ""
        feedback.warn(f"the cell does not say whether another cutover has succeeded: {error}")
    for shard, former in changed.items():
        opening = former | {LEAST: "0"} if former.get(LEAST) == FENCE[LEAST] else former  # an earlier cutover's fence
        undoing = "CONFIG SET " + " ".join(f"{name} {value}" for name, value in opening.items())
        if keeps:
            advice = f". Unless a cutover has succeeded, run {undoing} there" if former else " until its pause ends"
            feedback.warn(f"{keeps}, so {shard.url} goes on refusing writes{advice}")
            continue
        try:
            for name, value in former.items():
                shard.client.config_set(name, value)
            _try(shard.client.execute_command, "CLIENT", "UNPAUSE")
            feedback.warn(f"{shard.url} {STILL_FENCED if _is_fenced(shard) else 'takes writes again'}")
        except (redis.RedisError, KeyboardInterrupt) as error:  # the other shards must not stay closed in silence
            unless = "unless an earlier cutover has succeeded, " * (opening != former)
            advice = f"{unless}run {undoing} there" if former else "wait for the end of its pause"
            feedback.warn(f"{shard.url} may still refuse writes ({str(error) or 'interrupted'}): {advice}")


def _is_fenced(shard: Shard) -> bool:
    with suppress(redis.ResponseError):  # a source without CONFIG has no fence
        return shard.client.config_get(LEAST) == {LEAST: FENCE[LEAST]}
    return False


def _fence(shard: Shard, changed: dict[str, str]) -> str:
    # Makes a master refuse writes until it restarts: a pause ends by itself. Returns the error if it does not let us.
    # `changed` gets the former values. A change counts as made unless the reply denies it.
    name = ""
    try:
        former: Any = shard.client.config_get("min-replicas-*")
        for name, value in FENCE.items():
            changed[name] = former.get(name, "0")
            shard.client.config_set(name, value)
    except redis.ResponseError as error:
        changed.pop(name, None)
        return str(error)
    return ""


def _watch(copy: Copy, refusal: str, until: float) -> None:
    # The writes that wait go to the source alone when the pause ends, unless their clients have gone by then.
    feedback.warn(f"the source can't be made to refuse writes: {refusal}")
    feedback.say(
        f"the cell has all writes: point the clients at the cell within {until - time.monotonic():.0f} s, "
        "when the source's pause ends")
    deletions = 0
    while time.monotonic() < until + AFTER_S:
        copy.wait()
        for stream in copy.streams:
            while step := stream.peek():
                for words in step.words():
                    if words[0].lower() not in OF_EXPIRY:
                        raise CommandFailed(
                            f"the source has taken {described(words)} after the cutover, and the cell lacks it: "
                            "some client still writes there")
                    deletions += words[0].lower() != b"select"
                stream.drop(step)
    but = f" but {deletions} deletions, which look like those of expiry" * bool(deletions)
    feedback.say(f"the pause has ended, and the source has taken no write{but}")
