"""Which requests of a model make new keys, and which ones miss, so that the replay's data grows as the real data does.

A replay draws its requests independently, from a fixed set of keys. That keeps its data bounded, and its reads hit. So
growth and misses are shares of their own: estimated from the order of the sample, and scaled to the server's counters.
"""

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from math import sqrt

from ..load.real import Counts
from .parts import Family, Kind

BASE_MIN = 20  # uses from which it follows how many keys are seen for the first time by chance
GROWTH_MIN = 10  # keys; fewer are noise


def _in_order(kinds: Sequence[Kind]) -> list[tuple[Kind, int]]:
    # Returns each instance as its kind and its number there.
    instances = ((kind, place) for kind in kinds for place in range(len(kind.places)))
    return sorted(instances, key=lambda pair: pair[0].places[pair[1]])


def _first_writes(kinds: Sequence[Kind]) -> Iterator[tuple[Kind, int, Family]]:
    # Yields the instances that are the first to write a key. Only they can have made it.
    written: set[tuple[Family, str]] = set()
    for kind, place in _in_order(kinds):
        for family, name in kind.drawn(place) - written:
            if family in kind.created:
                written.add((family, name))
                yield kind, place, family


def births(kinds: Sequence[Kind]) -> dict[tuple[Kind, Family], float]:
    """Return the share of a kind's requests that make a key of a family, or a member of a single collection.

    A write may be the first use of a key that had existed unseen. So only the second half of the sample counts, and
    only what exceeds the first uses by other requests; without those, what a shuffled sample would have.
    """
    order = _in_order(kinds)
    known: set[tuple[Family, str]] = set()
    uses, chosen, firsts = (Counter[tuple[Kind, Family]]() for _ in range(3))
    for position, (kind, place) in enumerate(order):
        for family, name in kind.drawn(place):
            if 2 * position >= len(order):
                uses[kind, family] += 1
                chosen[kind, family] += not kind.repeats[place]
                firsts[kind, family] += (family, name) not in known
            known.add((family, name))
    found = {}
    for kind, family in (pair for pair in uses if pair[1] in pair[0].created):
        others = [(one, family) for one in kinds if family not in one.created]
        if (base := sum(chosen[pair] for pair in others)) >= BASE_MIN:
            chance = sum(firsts[pair] for pair in others) / base
        else:
            counts = family.draws().values()
            chance = sum(0.5 ** max(1, count) for count in counts) / max(1, sum(counts) / 2)
        expected = min(1.0, chance) * chosen[kind, family]
        if chance < 0.9 and (excess := firsts[kind, family] - expected) > 2 + 3 * sqrt(expected * (1 - chance)):
            found[kind, family] = min(1.0, excess / (1 - chance) / uses[kind, family])
    return found


def set_growth(kinds: Sequence[Kind], born: dict[tuple[Kind, Family], float], real: Counts | None) -> None:
    """Give the kinds their shares of new keys: the births that no request deletes, and as many as the server added."""
    for (kind, family), share in born.items():
        all_born = sum(one.weight * of for (one, its), of in born.items() if its is family)
        deleted = sum(one.weight for one in kinds if family in one.deleted) if family.is_brief else 0
        kind.new_keys = max(kind.new_keys, share * max(0.0, 1 - deleted / all_born))
    if real is None or real.added_keys is None:
        return
    making = {kind: count for kind in kinds if (count := kind.created_keys())}
    # A deletion among keys that stay is one more key to make.
    wanted = real.added_keys + sum(kind.weight for kind in kinds for one in kind.deleted if _stays(one))
    wanted *= wanted >= GROWTH_MIN
    estimate = sum(kind.weight * kind.new_keys * count for kind, count in making.items())
    firsts = Counter(kind for kind, _, family in _first_writes(kinds) if _stays(family))
    room = {kind: max(0.0, min(1, n / making[kind] / len(kind.places)) - kind.new_keys) for kind, n in firsts.items()}
    all_room = sum(kind.weight * share * making[kind] for kind, share in room.items())
    for kind in making:
        if wanted <= estimate:
            kind.new_keys *= wanted / (estimate or 1)
        elif all_room:
            kind.new_keys += room.get(kind, 0) * min(1.0, (wanted - estimate) / all_room)


def _stays(family: Family) -> bool:
    return not family.is_single and not family.is_brief


def set_misses(kinds: Sequence[Kind], real: Counts | None) -> None:
    """Give the kinds that only read their keys the shares of misses that add up to the server's hit rate."""
    if real is None or real.hit_rate is None:
        return
    lookups = {kind: [*kind.lookups()] for kind in kinds}
    wanted = (1 - real.hit_rate) * sum(kind.weight * len(of) for kind, of in lookups.items())
    likely: dict[Kind, tuple[float, float]] = {}  # how likely it is the one that misses, and its lookups
    refills: dict[Family, float] = defaultdict(float)  # a cache writes the key that it has just missed
    for kind, place, family in _first_writes(kinds):
        refills[family] += kind.repeats[place] * kind.weight / len(kind.places)
    for kind, families in lookups.items():
        drawn = [family for family in families if not family.is_single and not family.is_absent]
        wanted -= kind.weight * (sum(family.is_absent for family in families) + kind.new_keys * len(drawn))
        if drawn and not kind.created and not kind.deleted:
            reads = sum(one.weight for one, of in lookups.items() if drawn[0] in of)
            absent = 0.0 if drawn[0] in refills or drawn[0].present is None else 1 - drawn[0].present
            likely[kind] = max(0.001, absent, min(1.0, refills.get(drawn[0], 0) / reads)), kind.weight * len(drawn)
    low, high = 0.0, 1000.0
    for _ in range(40):
        middle = (low + high) / 2
        is_short = sum(min(1.0, middle * chance) * weight for chance, weight in likely.values()) < wanted
        low, high = (middle, high) if is_short else (low, middle)
    for kind, (chance, _) in likely.items():
        kind.misses = min(1.0, low * chance)
