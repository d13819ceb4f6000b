"""Ends a copy: the source takes no more writes, the cell has all that it took, and the cell's time runs again.

1. Compare the keys, 500 at a time (verify.py). Those that differ, those that only the cell has, and all above 256 KiB
   are compared in pages, each at its own offset.
2. Fence the replicas with `min-replicas-to-write`. Fail if a former replica or master is a master, too.
3. Send CLIENT PAUSE WRITE to each master, and fence it. With Sentinels the pause lasts at most half a second: it holds
   up their PUBLISH, and their PINGs behind that.
4. Apply the rest, and fail if a replica has left its master. No key is compared here.
5. Remove the position, and end the pause.

A break of a link repeats step 1, and fails any later one. A failure before step 5 undoes the pause and the fences, as
do SIGINT, SIGTERM and SIGHUP, unless another process has the position: its cutover may rely on them.

A cutover marks itself in the owner of the position, so that the process from which it takes over waits. If it fails, it
*releases* the position, and that process takes it back, unless another cutover was faster.
"""

import sqlite3
import time
from collections.abc import Callable
from contextlib import ExitStack, closing

import redis

from ....text import escape
from ... import feedback
from ...errors import CommandFailed
from ..read.tally import NAMED_MAX, key_text
from .cell import TAKEN
from .cells import ABANDON
from .copy import Copy
from .extras import bring_users, check_whole, mirror_libraries
from .fence import Fence, Journal
from .steps import Anew, described
from .verify import Verifier

CLOSE_S = 0.25  # the pause begins when catching up takes no longer than this
CLOSE_ATTEMPTS = 100  # to catch up that fast
AFTER_S = 2.0  # for the writes that have waited to show up, once a pause has run out
ATTEMPTS = 4  # to compare, if the source or the cell fails over meanwhile
HELLO_S = 4.0  # in which Sentinels tell the old master of a replica that they have promoted
OF_EXPIRY = (b"select", b"del", b"unlink", b"hdel")  # what a master sends of its own accord


def cut_over(
    copy: Copy, pause_s: float, journal: Journal, *, compares: bool, with_users: bool,
    before_fence: Callable[[], None] = lambda: None,
) -> None:
    """Do it, or leave the source as it was. Raises CommandFailed, RedisError, Anew."""
    copy.may_recover = False  # another master would be neither compared nor fenced
    for left in reversed(range(ATTEMPTS)):
        try:
            _prepare(copy, compares, with_users)
            break
        except (redis.ConnectionError, redis.TimeoutError, Anew) as error:
            if not left:
                raise
            copy.recover(error)
    before_fence()
    with closing(Fence(copy.source, journal)) as fence, ExitStack() as undo:
        undo.callback(lambda: fence.undo(_obstacle(copy)))
        fence.fence_replicas()
        _check_no_other_master(copy)
        _come_close(copy)
        began = time.monotonic()
        try:
            refusal = fence.fence_masters(pause_s)
            _take_the_rest(copy, fence, began + pause_s)
        except TimeoutError:
            raise CommandFailed(f"the pause of {pause_s:g} s was too short for a cutover; see --pause") from None
        _end_copy(copy)
        undo.pop_all()
    if compares:
        feedback.say("no difference")
    if refusal:
        try:
            _watch(copy, refusal, began + pause_s)
            fence.check_replicas()
        except (redis.RedisError, Anew, KeyboardInterrupt) as error:
            cause = str(error) or "interrupted"
            raise CommandFailed(f"the cutover is done, but later writes of the source are unknown: {cause}") from None
        return
    feedback.warn(f"writes were paused for {time.monotonic() - began:.3f} s")
    fence.unpause()
    for line in fence.way_back():
        feedback.warn(line)
    feedback.say("the cell has all writes, and the source now refuses more: point the clients at the cell")


def _prepare(copy: Copy, compares: bool, with_users: bool) -> None:
    # Does all that takes long, while the source serves.
    copy.catch_up()
    _recopy(copy)
    if not copy.sieve.selection.is_all and not any(cell.count_keys() for cell in copy.cells.all):
        raise CommandFailed("no key is selected, so there was no cutover: check --match, --exclude and --db")
    if compares:
        try:
            with ExitStack() as stack:
                Verifier(copy, stack).check()
        except sqlite3.Error as error:
            raise CommandFailed(f"a temporary file (TMPDIR can name another place): {error}") from None
    if with_users and (users := bring_users(copy.source, copy.cells, is_dry=False)):
        feedback.say(f"{len(users)} users were written: {escape(b', '.join(users))}")
    # A server shows no sign of its Sentinels while they connect anew, as after a failover or its own restart.
    while time.monotonic() < copy.linked_at + HELLO_S and not copy.source.shards[0].slots:
        copy.advance()
    copy.catch_up()


def _recopy(copy: Copy) -> None:
    copy.recopier.run(at_once=True)
    if stuck := copy.recopier.stuck:
        raise CommandFailed(
            f"{len(stuck)} keys can't be copied, so there was no cutover: change or delete them at the source",
            "\n".join(f"  {key_text(*key)}: {stuck[key]}" for key in sorted(stuck)[:NAMED_MAX]))


def _check_no_other_master(copy: Copy) -> None:
    shard = copy.source.shards[0]
    if other := copy.source.family.rival(shard.id, shard.replicas()):
        raise CommandFailed(
            f"the cell follows {shard.url}, but {other} takes writes of its own, so there was no cutover",
            "If a failover is under way, run the command again after it. Otherwise name the right master, with "
            "--replace.")


def _take_the_rest(copy: Copy, fence: Fence, until: float) -> None:
    # No part of this takes longer with more data. Raises TimeoutError.
    copy.catch_up(until)
    while copy.sieve.stale and time.monotonic() < until:
        _recopy(copy)
    if copy.with_libraries:
        check_whole(mirror_libraries(copy.source, copy.cells))
    copy.source.check_layout()
    copy.catch_up(until)
    copy.cells.check_layout()
    fence.check_replicas()
    if copy.sieve.stale or time.monotonic() > until:
        raise TimeoutError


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


def _come_close(copy: Copy) -> None:
    for _ in range(CLOSE_ATTEMPTS):
        began = time.monotonic()
        copy.catch_up()
        if time.monotonic() - began <= CLOSE_S:
            return
    raise CommandFailed("the copy does not keep up with the source, so there was no cutover")


def _obstacle(copy: Copy) -> str:
    # Returns why the source must stay closed after a failure: the cell may serve by now.
    try:
        if copy.cells.is_partly_ended:
            return "the copy has ended in some cells"
        if any(cell.is_taken() for cell in copy.cells.all):
            return TAKEN
    except KeyboardInterrupt:
        return "it is not known whether the copy has ended"
    except redis.RedisError as error:
        feedback.warn(f"the cell does not say whether another cutover has succeeded: {error}")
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
