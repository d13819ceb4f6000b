"""Bugs that let a restore, a copy or a repair give a slot two owners, or none that clients can find."""

from fastpaxos_live.mutants.core_mutant import Mutant


def _planted(name: str, module: str, old: str, new: str) -> Mutant:
    return Mutant(name, f"host/cluster/{module}", old, new, "repairs")


MUTANTS = (
    _planted("a suspended cell forgets who calls it", "agent", "master.note_caller(request.caller)", "pass"),
    _planted("a repair does not wait for callers", "agent", "self.reign.context.now() < self._listens_until", "False"),
    _planted("a cell ignores a rival claim", "polls", "is_outranked(map, news.cell.id, news.ranges)", "False"),
    _planted("a cell that was replaced goes on", "polls", "cell.id == map.own and cell.repair > map.repair", "False"),
    _planted("a repair takes a copy for its cell", "census", "        if is_twin:", "        if False:"),
    _planted("a cell takes a copy for its neighbour", "polls", "and not news.cell.is_like(cell):", "and False:"),
    _planted(
        "a drill of all cells is refused", "census",
        " and (place in called or not masters.isdisjoint(_places([twin])))", ""),
    _planted(
        "new addresses need a higher epoch", "polls", "for cell in cells if state.map.cell(cell.id))",
        "for cell in cells if (old := state.map.cell(cell.id)) and cell.epoch >= old.epoch)"),
    _planted("a repair deletes a rival's keys unasked", "repair", "if view.keys and (slots", "if False and (slots"),
)
