"""Checks every object of an archive, and that the log leads from each base to the state of the next."""

import re
import time
from dataclasses import dataclass, field

from ...disk.reconstruct import Damage
from ...disk.tools.past import BadBase, Gap
from ...disk.tools.replay import Moment
from ...host.cluster.state import Map
from .. import feedback
from ..undo.history import Start
from ..words import time_text
from .generation import Generation, Note
from .objects import BASES, HEAD_BYTES, ID, NUMBER, Damaged, Missing, name_of
from .reading import UNSEEN_MS, StoredHistory, dispute, generations_at, histories_at, is_whole_archive, linked
from .wholeness import Lacks, lacks_at_end, map_in

ATTEMPTS = 3
SETTLE_S = 3.0  # for an archiver to store both sides of a move or a repair

_NAMES = {"log": NUMBER, "note": NUMBER, BASES: NUMBER, "end": re.compile(rf"{NUMBER.pattern}\.{NUMBER.pattern}")}


@dataclass
class Findings:
    """What `verify` says of an archive."""

    files: int = 0
    size: int = 0
    instances: int = 0
    damages: list[Damage] = field(default_factory=list)  # the file is a URL
    remarks: list[str] = field(default_factory=list)
    histories: list[StoredHistory] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    maps: list[tuple[str, Map | None]] = field(default_factory=list)  # by the URL of a history, at its end


def of_archive(url: str, one_cell: bool = False) -> Findings:
    """Check an archive, and unless `one_cell` that it has all of a cluster. Raises CommandFailed, InputError.

    This needs the memory of a replica.
    """
    found, generations = Findings(), generations_at(url)
    store = generations[0].store
    for folder in "", *{f"{one.cell_id:016x}" for one in generations}:
        strangers = [*store.names(folder), *(name for name in store.folders(folder) if not ID.fullmatch(name))]
        found.remarks += [f"{store.url}/{f'{folder}/{name}'.lstrip('/')} is no part of it" for name in strangers]
    for generation in generations:
        one = _checked(generation)
        for name, value in vars(one).items():
            setattr(found, name, getattr(found, name) + value)
    for cell_id in dict.fromkeys(one.cell_id for one in found.histories):
        histories = linked([one for one in found.histories if one.cell_id == cell_id])
        if why := dispute(histories):
            found.warnings.append(f"`restore` needs the URL of one history, or --until: {why}")
    if not one_cell and not found.damages and any(map for _, map in found.maps):
        if not is_whole_archive(url, store):
            found.warnings.append(f"this is a part of a cluster's archive: `verify {store.url}` checks all of it")
        else:
            _check_cluster(store.url, found)
    return found


def _check_cluster(url: str, found: Findings) -> None:
    # The cells were replayed one after the other, while slots may have moved. So a flaw counts only if it lasts.
    known, flaws, ends = dict(found.maps), None, {one.url: one.committed for one in found.histories}
    for _ in range(ATTEMPTS):
        lacks = lacks_at_end(histories := histories_at(url, lambda line: None), known)
        if not lacks.flaws or lacks.flaws == flaws:
            break
        if max(one.latest_ms for each in histories.values() for one in each) > 1000 * time.time() - UNSEEN_MS:
            time.sleep(SETTLE_S)
        now = {one.url: one.committed for each in histories_at(url, lambda line: None).values() for one in each}
        known, flaws = {url: map for url, map in known.items() if now.get(url) == ends[url]}, lacks.flaws
    else:
        lacks = Lacks(
            [], lacks.doubts + [f"the cluster has changed at each look; at the last, {one}" for one in flaws or ()]
        )
    advice = ". If the archive is meant to have only some cells, add --one-cell"
    found.damages += [Damage(url, 0, flaw + advice * ("it has nothing of" in flaw)) for flaw in lacks.flaws]
    found.warnings += lacks.doubts


def _checked(generation: Generation) -> Findings:
    # Begins again if retention has removed a base meanwhile: what went with it is no damage.
    for _ in range(ATTEMPTS):
        found, before = Findings(), {*generation.names("note")}
        _Check(generation, found).run()
        if not found.damages or before <= {*generation.names("note")}:
            break
    return found


class _Check:
    def __init__(self, generation: Generation, found: Findings) -> None:
        self._generation, self._found = generation, found
        self._said: set[str] = set()
        self._oldest = 0  # the instance of the first base: retention may be removing the log before it

    def _damage(self, text: object) -> None:
        if str(text) not in self._said:
            self._said.add(str(text))
            self._found.damages.append(Damage(self._generation.url, 0, str(text)))

    def _remark(self, text: str) -> None:
        self._found.remarks.append(f"{self._generation.url}: {text}")

    def run(self) -> None:
        generation = self._generation
        notes, damages = generation.notes()
        history = StoredHistory(generation, notes) if notes else None  # before the listing: an archiver may go on
        names = self._listed()
        for damage in damages:
            self._damage(damage)
        for name in sorted({*names[BASES]} - {*names["note"]}):
            self._remark(f"{BASES}/{name} has no note, so it is not used; an archiver may be writing it")
        self._oldest = notes[0].head.last if notes else 0
        self._check_log(names["log"])
        self._check_ends(names["end"])
        if history is None:
            (self._damage if names["log"] else self._remark)("it has no complete base")
            return
        self._found.histories.append(history)
        self._found.instances += history.committed - history.oldest.instance
        self._found.size += sum(note.about.size for note in notes)
        replayed = None
        for note, following in zip(notes, [*notes[1:], None], strict=True):
            replayed = self._replay(note, replayed, following, history)

    def _listed(self) -> dict[str, list[str]]:
        generation, names = self._generation, {}
        strangers = [*generation.store.names(generation.folder)]
        strangers += [name for name in generation.store.folders(generation.folder) if name not in _NAMES]
        for folder, pattern in _NAMES.items():
            listed = generation.names(folder)
            names[folder] = [*filter(pattern.fullmatch, listed)]
            strangers += [f"{folder}/{name}" for name in listed if not pattern.fullmatch(name)]
        for name in strangers:
            self._remark(f"{name} is no part of it")
        self._found.files += sum(map(len, names.values()))
        return names

    def _check_log(self, names: list[str]) -> None:
        # A replay ends at the first damage, and this names all.
        with feedback.progress() as bar:
            task = bar.add_task("the log", total=len(names))
            for name, result in zip(names, self._generation.fetch_spans(map(int, names)), strict=True):
                try:
                    self._found.size += HEAD_BYTES + len(result.result()[1].data)
                except Damaged as error:
                    if not isinstance(error, Missing) or int(name) > self._oldest:
                        self._damage(error)
                bar.advance(task, 1)

    def _check_ends(self, names: list[str]) -> None:
        for name in names:
            try:
                self._generation.read(f"end/{name}")
            except Missing:  # the archiver replaces its marks
                pass
            except Damaged as error:
                self._damage(error)

    def _is_missed(self, after: int, following: Note) -> bool:
        """Return whether the archiver never had the entries from there up to a base, and no object was lost."""
        later = (first for first in self._generation.firsts(after) if after < first <= following.head.last)
        return following.about.follows_gap and not any(later)

    def _replay(self, note: Note, replayed: int | None, following: Note | None, history: StoredHistory) -> int | None:
        """Replay from a base up to the next one, or to the end, and return the sum of the state there.

        `replayed` is that sum from the base before. The sum in a base's header won't do: it depends on the secret.
        """
        last, state = following.head.last if following else history.committed, None
        try:
            with feedback.progress(size=True) as bar:
                state = Start(history.url, self._generation, note.base).replay(bar)
                if (state.handle.history if state.handle else 0) != note.head.after:
                    raise BadBase(f"{note.base.name} is foreign: it is of another history")
                if replayed not in (None, state.replica.status()["state_sum"]):
                    self._damage(f"{note.base.name} has another state than the log before it leads to")
                if not state.advance_to(Moment(last)):
                    raise Missing(f"log/{name_of(state.instance + 1)} is missing, with the instances up to {last}")
                if following and not state.replica.fits_snapshot(last, following.head.after):
                    raise Damaged(f"{following.base.name} is foreign: it is of another history")
        except Gap as error:
            if following and state and isinstance(error, Missing) and self._is_missed(state.instance, following):
                times = f"{time_text(state.time_ms)} to {time_text(following.head.time_ms)}"
                self._remark(f"the archiver has missed the instances {state.instance + 1} to {last}, from {times}")
            else:
                self._damage(error)
            return None
        if following is None:
            self._found.maps.append((history.url, map_in(state)))
        return state.replica.status()["state_sum"]
