"""Bugs in the history of changes, and in FPL.CHANGES."""

from fastpaxos_live.mutants.core_mutant import Mutant


def _in(file: str, name: str, old: str, new: str) -> Mutant:
    return Mutant(name, f"reference/{file}", old, new, "feed")


MUTANTS = (
    _in(
        "store/feed", "a history reaches back beyond the loaded snapshot",
        "self.history, self.floor = history, self.end()", "self.history = history"),
    _in(
        "store/feed", "drop changes without raising the floor",
        "self.floor = max(self.floor, _position(chunk.changes[-1]))", "pass"),
    _in(
        "store/feed", "number the changes through all entries",
        "self.instance, self.number, self.write = instance, 0, None", "self.instance, self.write = instance, None"),
    _in(
        "store/feed", "skip the rest of an entry after a cursor",
        "bisect_right(self._chunks[at].changes, position, key=_position)",
        "bisect_right(self._chunks[at].changes, (position[0], 1 << 32 if position[1] else 0), key=_position)"),
    _in(
        "store/databases", "a history goes on after a restore",
        "self.end_history()  # its cursors may stand for changes that are lost", "pass"),
    _in(
        "store/databases", "a snapshot does not bring its history",
        'self.shared.feed.resume(int.from_bytes(history[:8], "little"))', "pass"),
    _in(
        "store/store", "remove an expired key without an event",
        "self.shared.feed.add(EVENT_EXPIRED, self.number, key)", "pass"),
    _in(
        "replica/feed_readers", "answer a cursor that this replica has not reached",
        "is_behind = feed.end() < watcher.position", "is_behind = False"),
    _in(
        "replica/feed_readers", "take a history that is yet to begin here for another one",
        " and (not is_behind or history < self.shared.time_ms):", ":"),
)
