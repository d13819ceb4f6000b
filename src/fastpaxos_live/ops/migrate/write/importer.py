"""The steps of an import before and after its keys."""


import redis

from ... import feedback
from ...errors import CommandFailed
from ...remote.query import answering
from ..read.tally import Tally
from ..report import Report
from .extras import copy_libraries, copy_users
from .spread import Spread, asking_all, spread_of
from .target import Target


def target_of(address: str, dry_run: bool) -> Target | Spread:
    named = Target(answering(address))
    target = spread_of(named) or named
    if any(cell.info.get("import_following") for cell in cells_of(target)) and not dry_run:
        raise CommandFailed("the cell has an unfinished copy, which this would spoil: see --cutover and --abandon")
    return target


def cells_of(target: Target | Spread | None) -> list[Target]:
    return [] if target is None else target.targets if isinstance(target, Spread) else [target]


def finish(count: int, tally: Tally, target: Target | Spread | None, dry_run: bool) -> Report:
    # Copies libraries and users after that many keys. Raises CommandFailed.
    extras = tally._extras
    try:
        if isinstance(target, Spread) and (extras.libraries or extras.users):
            target.survey()  # a cell may have been added
        ask = None if target is None or dry_run else asking_all(cells_of(target))
        report = Report(count, copy_libraries(extras, tally, ask), copy_users(extras, tally, ask), tally, dry_run)
    except (redis.RedisError, CommandFailed) as error:
        raise CommandFailed(f"{error}; {count} keys had been written, but not all libraries and users") from None
    for note in tally.notes:
        feedback.warn(note)
    return report
