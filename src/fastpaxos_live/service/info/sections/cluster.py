"""The section Cluster of INFO."""

from ....host.cluster.slots import Slots, count, slots_text
from ....host.cluster.state import PHASES, Cell
from ....spec.cluster import PHASE_IDLE, PHASE_LOADING, PHASE_READY
from ..fields import Field, Fields, Section, Series
from ..view import View
from .common import AS_IN_REDIS


def _cluster_checksums(view: View) -> dict[tuple[str, ...], int]:
    return {(view.cluster.map.cluster, of): total for of, total in view.shared().items()} if view.cluster else {}


def _spaced(slots: Slots) -> str:
    return slots_text(slots).replace(",", " ")


def _other_cells(view: View) -> Fields:
    return {
        f"cluster_cell{number}": (
            f"id={cell.id:#018x},name={cell.name},slots={_spaced(view.slots[cell.id])},"
            f"clients={' '.join(member.client for member in cell.members)},"
            f"silent={int(cell.id in view.silent_cells)}"
        )
        for number, cell in enumerate(view.cluster.map.cells if view.cluster else (), 1)
    }


def _cell_record(cell: Cell) -> str:
    return f"id={cell.id:#018x},name={cell.name},clients={' '.join(member.client for member in cell.members)}"


def _callers(view: View) -> Fields:
    return {f"cluster_caller{number}": _cell_record(cell) for number, cell in enumerate(view.callers, 1)}


def _rival(view: View) -> str | None:
    return _cell_record(view.cluster.map.rival) if view.cluster and view.cluster.map.rival else None


def _move(view: View) -> str | None:
    if view.cluster and view.cluster.phase in (PHASE_LOADING, PHASE_READY) and (move := view.cluster.map.move):
        return f"source={move.source:#018x},slots={_spaced(move.slots)}"
    return None


cluster_section = Section(
    "Cluster",
    Field("cluster_enabled", lambda v: int(not v.is_standalone), AS_IN_REDIS),
    Field(
        "cluster_awaited",
        lambda v: int(v.cluster is None) if v.needs_map else None,
        "1 while the cell waits to be put into a cluster, and so serves no keys. It is shown only with `[cell] "
        "cluster = true`, or if another cell counts this one in its cluster.",
        metric="fastpaxos_cluster_awaited",
    ),
    Field(
        "cluster_id",
        lambda v: v.cluster and v.cluster.map.cluster,
        "The id of the cell's [cluster](../operate/cluster.md). A single cell lacks this field and the next ones.",
        series=(Series("fastpaxos_cluster_checksum", ("cluster_id", "of"), _cluster_checksums),),
    ),
    Field(
        "cluster_cells",
        lambda v: v.cluster and 1 + len(v.cluster.map.cells),
        "How many cells this one knows, itself included.",
        metric="fastpaxos_cluster_cells",
    ),
    Field(
        "cluster_cells_silent",
        lambda v: v.cluster and len(v.silent_cells),
        "How many other cells don't answer the master.",
        metric="fastpaxos_cluster_cells_silent",
    ),
    Field(
        "cluster_slots_owned",
        lambda v: v.cluster and count(v.slots[v.cluster.map.own]),
        "How many slots this cell owns.",
        metric="fastpaxos_cluster_slots",
    ),
    Field(
        "cluster_slot_ranges",
        lambda v: v.cluster and _spaced(v.slots[v.cluster.map.own]),
        "The ranges of slots that this cell owns, with spaces between them.",
    ),
    Field(
        "cluster_cellN",
        _other_cells,
        "One field for each other cell, with its `id`, `name`, `slots`, and the addresses for `clients`, of which "
        "the first is its last known master. `silent` is 1 if it does not answer; a follower shows that a few "
        "seconds later.",
    ),
    Field(
        "cluster_phase",
        lambda v: v.cluster and PHASES[v.cluster.phase],
        "The cell's part in a move of slots. The target is `loading`, then `ready`. A cell is `sweeping` while it "
        "deletes the keys of slots that it does not own. Otherwise it is `idle`.",
    ),
    Field(
        "cluster_moving",
        lambda v: v.cluster and int(v.cluster.phase != PHASE_IDLE),
        "1 unless `cluster_phase` is `idle`.",
        metric="fastpaxos_cluster_moving",
    ),
    Field("cluster_move", _move, "At the target of a move: the id of its `source`, and its `slots`."),
    Field(
        "cluster_sending",
        lambda v: v.cluster and int(v.is_moving and v.cluster.phase == PHASE_IDLE),
        "1 at the master of a cell while another one copies keys from it.",
        metric="fastpaxos_cluster_sending",
    ),
    Field(
        "cluster_suspended",
        lambda v: v.cluster and int(v.cluster.is_suspended),
        "1 while the cell serves no keys and waits for `cluster repair`: after a restore, a recovery, or another "
        "cell's claim to its slots.",
        metric="fastpaxos_cluster_suspended",
    ),
    Field(
        "cluster_rival",
        _rival,
        "The `id`, `name` and `clients` of the cell whose later claim to slots has suspended this one.",
    ),
    Field(
        "cluster_callerN",
        _callers,
        "At the master of a suspended cell, the `id`, `name` and `clients` of each cell that contacts it.",
    ),
)
