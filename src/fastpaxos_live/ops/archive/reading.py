"""Finds the histories in an archive, and chooses one (docs/operate/restore.md, "Which history").

Without a time, a restore takes the history that began last, and says so. It warns if another one may still have been
running then, as beside a drill, or when a lost site returns. With a time, it takes the history that ran then. It does
not guess, but lists the histories and fails, in these cases:

* Without a time: clients wrote to another history after this one began, and after its last write. Elections, expiry and
  an archiver that merely runs don't count.
* Without a time: this history has another founding than the one before it, since `--new` has begun an empty cell with
  the same id. The archiver refuses such a cell, also after a gap.
* With a time: two histories ran then, or a later restore has given up the writes of that time, or a history lacks that
  time but was begun or written to last before it.
"""

import os
import re
import time
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from functools import cached_property

from ...disk.compaction import TIME_MAX
from ...disk.tools.replay import Moment
from ...peers.lineage import RANDOM_BITS
from ...spec.limits import INSTANCE_MAX
from .. import feedback
from ..errors import CommandFailed
from ..migrate.write.spread import targets_around
from ..migrate.write.target import Target
from ..remote.query import Info, answering
from ..undo.archive import master_of
from ..undo.history import History, Start
from ..words import time_text
from .generation import Generation, Note, numbers_in
from .objects import ID, Damaged, Missing, name_of
from .origins import began_in_archive, founded_ms, is_other_founding, last_founding
from .store import Store, is_url, open_store
from .writes import Written, last_write

CATCH_UP_S, POLL_S = 10.0, 0.25  # for the latest entries of a running cell
UNSEEN_MS = 35_000  # for which a cell may have run after the end of its history, which is marked every 30 s

_BELOW = re.compile(rf"(.*?)/({ID.pattern})(?:/({ID.pattern}))?/*")


def with_cure(troubles: Sequence[str]) -> list[str]:
    """Return these lines about objects, and advice if a later release may have written one of them."""
    is_unknown = any(re.search("this program (reads|can't apply)", line) for line in troubles)
    return [*troubles, *["If the cell has a later version than this program, use that version."] * is_unknown]


def is_archive(text: str) -> bool:
    """Return whether an argument is the URL of an archive, or a directory of one."""
    if is_url(text):
        return True
    with suppress(OSError), os.scandir(text) as found:
        return any(each.is_dir() and (ID.fullmatch(each.name) or each.name == "note") for each in found)
    return False


def _absolute(url: str) -> str:
    return url.strip() if is_url(url) or "://" in url else os.path.abspath(os.path.expanduser(url))


def is_whole_archive(url: str, store: Store) -> bool:
    """Return whether a URL names all of the store of its generations, and not one cell or history in it."""
    return open_store(_absolute(url)).url == store.url


def generations_at(url: str) -> list[Generation]:
    """Return the generations at a URL, which may end with the folder of a cell or of one generation.

    Raises CommandFailed if there is none, and InputError.
    """
    store = open_store(url := _absolute(url))
    found = [
        Generation(store, int(cell, 16), number)
        for cell in filter(ID.fullmatch, store.folders())
        for number in numbers_in(store, int(cell, 16))
    ]
    if not found and (below := _BELOW.fullmatch(url)):
        store = open_store(below[1])
        numbers = [number for number in numbers_in(store, int(below[2], 16)) if below[3] in (None, f"{number:016x}")]
        found = [Generation(store, int(below[2], 16), number) for number in numbers]
    if not found:
        raise CommandFailed(f"there is no archive at {url}")
    return found


def names_one_cell(url: str) -> bool:
    """Return whether the URL of an archive ends with the folder of a cell or of one generation."""
    return generations_at(url)[0].store.url != open_store(_absolute(url)).url


class StoredHistory(History):
    """One generation of a cell in an archive. Its times are wall times, each by the clocks of its own moment."""

    def __init__(self, generation: Generation, notes: Sequence[Note]) -> None:
        self.generation, self.notes, self.url = generation, notes, generation.url
        self.name, self.cell_id = notes[-1].about.cell, generation.cell_id
        self.starts = [Start(self.url, generation, note.base) for note in notes]
        self.now_ms, self._troubles = time.time_ns() // 1_000_000, []
        head = notes[-1].head
        self.committed, self.latest_ms, self.offset_ms = head.last, head.time_ms, head.offset_ms
        self.entry_ms = head.time_ms  # of the last entry, while `latest_ms` may be that of a mark
        self.number = generation.generation  # the cell's own for its generation
        self.forked_from: StoredHistory | None = None  # the history before it, if that has the same number
        self.unusable: list[str] = []  # the URLs of later histories that have entries, but no base
        self.running: Target | None = None  # the cell
        self._find_end()

    def _find_end(self) -> None:
        generation = self.generation
        if firsts := generation.firsts(self.committed):
            self._reach(f"log/{name_of(firsts[-1])}", firsts[-1])
            self.entry_ms = self.latest_ms
        if ends := [name for name in generation.names("end") if re.fullmatch(r"[0-9]{20}\.[0-9]{20}", name)]:
            self._reach(f"end/{ends[-1]}", 0)

    def _reach(self, name: str, least: int) -> None:
        try:
            head, _ = self.generation.read(name, only_head=True)
        except Damaged as error:
            if least > self.committed:  # a replay to the end runs into it
                self.committed, self.latest_ms = least, self.now_ms
            elif not isinstance(error, Missing):  # the archiver replaces its marks of the end
                feedback.warn(f"{self.url}: {error}")
        else:
            if head.last >= self.committed:
                self.committed, self.offset_ms = head.last, head.offset_ms
                self.latest_ms = max(self.latest_ms, head.time_ms)

    @cached_property
    def _foundings(self) -> tuple[int, int]:
        return last_founding(self.generation, self.notes)

    @property
    def founding(self) -> int:
        """That of the cell at its end; 0: unknown."""
        return self._foundings[0]

    @property
    def replaced(self) -> int | None:
        """The last instance of another founding, if its folder begins with one."""
        if not (count := self._foundings[1]):
            return None
        last, following = (note.head.last for note in self.notes[count - 1 : count + 1])
        firsts = [first for first in self.generation.firsts(last) if first <= following]
        with suppress(Damaged):
            last = max([last, *(self.generation.span(first)[0].last for first in firsts[-1:])])
        return last

    @cached_property
    def began_ms(self) -> int:
        """The time of its founding, restore or recovery, or a moment later."""
        own = began_in_archive(self.generation, self.number, self.notes, self.founding, self.entry_ms)
        return own if (earlier := self.forked_from) is None else max(own, earlier.began_ms, earlier.entry_ms)

    def instance_near(self, moment: Moment) -> int:
        """Return the last instance of a moment, or a later one of the same object."""
        if moment.time_ms >= self.entry_ms:
            return min(moment.instance, self.committed)
        generation = self.generation
        base = max((note.head.last for note in self.notes if note.head.time_ms <= moment.time_ms), default=0)
        firsts = generation.firsts(base)
        with suppress(Damaged):
            at = bisect_right(firsts, moment.time_ms, key=lambda first: generation.head(first).time_ms)
            if at < len(firsts):
                return max(base, generation.head(firsts[at]).last)
        return self.committed

    def written(self, after_ms: int = 0, moment: Moment | None = None) -> Written:
        """Return the time of its last client's write up to a moment. For one up to `after_ms`, a bound may do."""
        moment = moment or Moment()
        if (time_ms := min(self.entry_ms, moment.time_ms)) <= after_ms:
            return Written(0, time_ms)
        return last_write(self.generation, self.notes, self.instance_near(moment), time_ms, after_ms)

    def is_of(self, master: Info) -> bool:
        """Return whether it is the latest history of that master's generation."""
        numbers = numbers_in(self.generation.store, self.cell_id)
        latest = {root: number for number, root in numbers.items() if root >> RANDOM_BITS == master.get("generation")}
        return self.generation.generation in latest.values()

    def reach_present(self) -> None:
        """Wait until it has all that the running cell has committed by now. Raises CommandFailed."""
        assert self.running is not None, "it comes from `of_running`"
        with closing(self.running) as cell:
            master = cell.at_master(lambda: master_of(cell))
        end, until = int(master["instance_committed"]), time.monotonic() + CATCH_UP_S
        if not self.is_of(master):
            return feedback.warn(
                f"cell {self.name} has begun another history since, so this ends at '{time_text(self.latest_ms)}'"
            )
        while self.committed < end:
            if time.monotonic() > until:
                raise CommandFailed(
                    f"the archive of cell {self.name} lacks the instances {self.committed + 1} to {end}: it reaches "
                    f"{self.reach_text}",
                    "Start the archiver, or give the range an end. Without --archive, `undo` reads the latest entries.",
                )
            time.sleep(POLL_S)
            self._find_end()

    @property
    def reach_text(self) -> str:
        """The moments that it has, for people."""
        first = f"'{time_text(self.earliest_ms)}'" if self.earliest_ms else "the beginning"
        return f"from {first} to '{time_text(self.latest_ms)}' (instances {self.oldest.instance} to {self.committed})"

    def has(self, moment: Moment) -> bool:
        is_late = self.committed < moment.instance < INSTANCE_MAX or self.latest_ms < moment.time_ms < TIME_MAX
        return not is_late and moment.has(self.oldest.instance, self.oldest.time_ms)

    def check_reach(self, moment: Moment) -> None:
        if not self.has(moment):
            raise self._too_early()

    def _too_early(self) -> CommandFailed:
        return CommandFailed(f"the archive of cell {self.name} lacks that moment: it reaches {self.reach_text}")

    def _unreached(self, next_ms: int, troubles: list[str]) -> CommandFailed:
        advice = f"; the next moment that it has is '{time_text(next_ms)}'" * bool(next_ms)
        more = "\n".join(with_cure(troubles))
        return CommandFailed(f"the archive of cell {self.name} does not lead there{advice}", more)

    def _passed_over(self, troubles: list[str]) -> None:
        for trouble in troubles:
            feedback.warn(f"{trouble}; an earlier base has served instead")


def histories_at(url: str, warn: Callable[[str], None] | None = None) -> dict[int, list[StoredHistory]]:
    """Return the histories of each cell in an archive, by its id. Raises CommandFailed, InputError."""
    found, unusable, generations = defaultdict(list), [], generations_at(url)
    warn = warn or feedback.warn
    for generation in generations:
        notes, damages = generation.notes()
        for damage in damages:
            warn(f"{generation.url}: {damage}")
        if notes:
            found[generation.cell_id].append(StoredHistory(generation, notes))
            continue
        warn(f"{generation.url} is left out: it has no complete base")
        if generation.names("log"):
            unusable.append(generation)
    if not found:
        raise CommandFailed(f"the archive at {url.strip()} has no complete base yet")
    for histories in found.values():
        linked(histories)
    for generation in unusable:
        end_ms = _end_of_log(generation)
        for one in found.get(generation.cell_id, ()):
            if generations.index(generation) > generations.index(one.generation) or end_ms > one.began_ms:
                one.unusable.append(generation.url)
    return dict(found)


def _end_of_log(generation: Generation) -> int:
    with suppress(Damaged):
        return max((generation.head(first).time_ms for first in generation.firsts(0)[-1:]), default=0)
    return 0


def linked(histories: list[StoredHistory]) -> list[StoredHistory]:
    """Tell the histories of a cell, in the order of their folders, which of them are forks. Return them."""
    roots = numbers_in(histories[0].generation.store, histories[0].cell_id)
    for earlier, one in zip([None, *histories], histories, strict=False):
        one.number = roots.get(one.number, one.number)
        one.forked_from = earlier if earlier and earlier.number == one.number else None
    return histories


def by_beginning(histories: Sequence[StoredHistory]) -> list[StoredHistory]:
    """Return the histories of a cell, with the one that began last at the end."""
    return sorted(histories, key=lambda one: one.began_ms) if len(histories) > 1 else [*histories]


def dispute(histories: Sequence[StoredHistory]) -> str:
    """Return why the history that began last may not be the one that the application has used last, or ""."""
    *others, last = by_beginning(histories)
    if last.replaced is not None or others and is_other_founding(last.founding, others[-1].founding):
        return f"cell {last.name} was founded anew{_at(founded_ms(last.founding))}, without its earlier data"
    if later := [one for one in others if one.entry_ms > last.began_ms]:
        used_ms = max(last.began_ms, last.written(last.began_ms).least_ms)
        for one in later:
            if (written := one.written(used_ms)).most_ms > used_ms:
                verb = "has" if written.least_ms == written.most_ms else "may have"
                return f"{one.url} {verb} a write{_at(written.most_ms)}, after all of the history that began last"
    return ""


def _at(time_ms: int) -> str:
    return f" at '{time_text(time_ms)}'" * bool(time_ms)


def _listing(text: str, histories: Sequence[StoredHistory]) -> CommandFailed:
    lines = []
    for one in histories:
        if one.replaced is not None:
            lines.append(f"{one.url} --until {one.replaced}  the cell before it was founded anew")
        until = f" --until {one.committed}" * (one.replaced is not None)
        lines.append(f"{one.url}{until}  {one.reach_text}" + f", begun{_at(one.began_ms)}" * bool(one.began_ms))
    return CommandFailed(text, "\n".join(lines))


def chosen(histories: Sequence[StoredHistory], moment: Moment | None = None) -> StoredHistory:
    """Return the one history of a cell that has a moment; by default the one that began last. Raises CommandFailed."""
    if moment is None or moment == Moment():
        return _latest(histories)
    having = [one for one in histories if one.has(moment)]
    if len(having) == 1:
        found = _unrivalled(having[0], histories, moment)
        if found is not by_beginning(histories)[-1]:
            feedback.warn(f"only an earlier history has that moment, so this takes {found.url}")
        return found
    if len(histories) == 1:
        histories[0].check_reach(moment)
    if having and moment.time_ms < TIME_MAX and (ran := _running_at(having, moment)):
        _unrivalled(ran, histories, moment)
        feedback.warn(f"of {len(having)} histories with that moment, this takes the one that ran then: {ran.url}")
        return ran
    text = (
        "has that moment in several histories, since the cell was restored or recovered: name one of these URLs"
        if having
        else "lacks that moment. It has these histories"
    )
    raise _listing(f"the archive of cell {histories[0].name} {text}", having or histories)


def candidates(histories: Sequence[StoredHistory], moment: Moment) -> list[StoredHistory]:
    """Return in silence the history that `chosen` takes, or those that it lists, the latest first."""
    having = [one for one in reversed(by_beginning(histories)) if one.has(moment)]
    if moment == Moment():
        return having if len(having) > 1 and dispute(having) else having[:1]
    return [ran] if len(having) > 1 and (ran := _running_at(having, moment)) else having


def _unrivalled(found: StoredHistory, histories: Sequence[StoredHistory], moment: Moment) -> StoredHistory:
    """Return a history that has a time, unless one that lacks it was begun or written to later. Raises CommandFailed.

    An idle site that has returned has all times since its loss, and a restored cell all since its backup.
    """
    others = [one for one in histories if one.began_ms <= moment.time_ms < TIME_MAX and not one.has(moment)]
    used_ms = found.began_ms if others and found.began_ms <= moment.time_ms else 0
    if others := [one for one in others if max(one.began_ms, one.entry_ms) > used_ms]:
        used_ms = max(used_ms, found.written(used_ms, moment).most_ms)
    for one in others:
        if one.began_ms > used_ms or one.written(used_ms, moment).most_ms > used_ms:
            text = f"{one.url} was in use by then, but lacks that moment: name one of these, or another time"
            raise _listing(text, by_beginning(histories))
    return found


def _latest(histories: Sequence[StoredHistory]) -> StoredHistory:
    *others, last = ordered = by_beginning(histories)
    if why := dispute(ordered):
        raise _listing(f"{why}: name one of these", ordered)
    if others:
        feedback.warn(
            f"of {len(ordered)} histories, this takes the one that began last{_at(last.began_ms)}: {last.url}"
        )
    for one in others:
        if one.latest_ms + UNSEEN_MS > last.began_ms:
            verb = "was" if one.latest_ms > last.began_ms else "may have been"
            feedback.warn(
                f"warning: another history {verb} running after that. If your application has used it, name its URL: "
                f"{one.url}  {one.reach_text}"
            )
    return last


def _running_at(having: Sequence[StoredHistory], moment: Moment) -> StoredHistory | None:
    # A history that began later has the time only from its backup or log, and counts if it has given up writes.
    begun = [one for one in having if one.began_ms <= moment.time_ms]
    if len(begun) > 1:
        return None
    written = {one: one.written(moment=moment).most_ms for one in having}
    found = begun[0] if begun else max(having, key=written.__getitem__)
    return found if written[found] <= min(written.values()) else None


def searched(histories: Sequence[StoredHistory], wanted: StoredHistory | None = None) -> StoredHistory:
    """Return that history, by default the one that began last, and warn that a search leaves out the others."""
    wanted = wanted or by_beginning(histories)[-1]
    for other in (one for one in histories if one is not wanted):
        which = "an earlier" if other.began_ms <= wanted.began_ms else "a later"
        feedback.warn(f"{which} history is not searched: {other.url}, {other.reach_text}")
    return wanted


def _of_cell(histories: Sequence[StoredHistory], cell: Target, moment: Moment | None) -> StoredHistory:
    # Returns the history of a running cell, or an earlier one for a moment before it.
    ordered = by_beginning(histories)
    own = next((one for one in reversed(ordered) if one.is_of(cell.info)), None)
    if own is None:
        found = searched(histories) if moment is None else chosen(histories, moment)
        feedback.warn(f"warning: cell {found.name} has begun a history that is not there, so this reads {found.url}")
        return found
    if moment is None:
        return searched(histories, own)
    earlier = [one for one in ordered[: ordered.index(own)] if one.has(moment)]
    if earlier and not moment.has(own.oldest.instance, own.oldest.time_ms):
        found = chosen(earlier, moment)
        feedback.warn(f"the history of the running cell begins later, so this reads {found.url}")
        return found
    for one in earlier if moment.time_ms < own.began_ms else ():
        if one.written(moment=moment).most_ms > own.written(moment=moment).most_ms:
            feedback.warn(f"warning: a restore has given up writes of that time; --archive {one.url} has them")
    return own


def of_running(url: str, address: str, moment: Moment | None, one_cell: bool = False) -> list[StoredHistory]:
    """Return the archived history of a running cell, and those of the others in its cluster. Raises CommandFailed."""
    found = histories_at(url)
    with closing(Target(answering(address))) as named:
        cells = [named, *([] if one_cell else targets_around(named))]
    by_id = {int(cell.info["cell_id"], 16): cell for cell in cells}
    if lacking := [cell.info["cell"] for id, cell in by_id.items() if id not in found]:
        names = ", ".join(f"{each[-1].name} (id {id:#x})" for id, each in found.items())
        raise CommandFailed(
            f"the archive at {url.strip()} has nothing of cell {lacking[0]}, only of {names}",
            "Give the address of the archived cell. If that one is gone, `restore` it, and `import` from it.",
        )
    histories = [_of_cell(found[id], cell, moment) for id, cell in by_id.items()]
    for history in histories:
        history.running = by_id[history.cell_id]
    histories[0].address = named.given[0]
    return histories
