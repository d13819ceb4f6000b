"""To whom a sick master hands over."""

import pytest
from msgspec.structs import replace

from fastpaxos_live.host.facts import Facts, Reign
from fastpaxos_live.host.limits import HostLimits
from fastpaxos_live.host.sickness import _successor
from fastpaxos_live.host.starvation import Starvation

THREE, FIVE = (1, 2, 3), (1, 2, 3, 4, 5)
CASES = {  # the master's view, its fit peers, the peers that hear only the master, and the successor
    "both are fit": (Reign(THREE, THREE), (2, 3), (), 2),
    "another disk is full": (Reign(THREE, THREE), (3,), (), 0),
    "one lags": (Reign(THREE, THREE, (2,)), (2, 3), (), 0),
    "one rebuilds": (Reign(THREE, (1, 2)), (2, 3), (), 0),
    "a learner makes no majority": (Reign(THREE, FIVE), (2, 4), (), 0),
    "they don't hear each other": (Reign(THREE, THREE), (2, 3), (2, 3), 0),
    "three of five suffice": (Reign(FIVE, FIVE), (2, 3, 4, 5), (2,), 3),
    "it is no master": (None, (2, 3), (), 0),
}


@pytest.mark.parametrize(("reign", "fit", "apart", "successor"), CASES.values(), ids=CASES)
def test_the_successor_has_a_fit_majority(reign, fit, apart, successor):
    peers = {id: Facts(id, hears=(1,) if id in apart else tuple({*FIVE} - {id, *apart})) for id in fit}
    peers = {id: replace(facts, is_rebuilding=bool(reign) and id not in reign.active) for id, facts in peers.items()}
    assert _successor(Facts(1, reign=reign, fit=fit), peers, frozenset()) == successor
    assert _successor(Facts(1, reign=reign, fit=fit), peers, frozenset([successor])) != successor or not successor


def test_a_calm_watch_has_few_timers_until_one_is_late():
    starvation, now, waits = Starvation(HostLimits()), 0.0, []
    for late_s in [0] * 6 + [0.1] * 6:
        waits.append(starvation.wait_s(now, is_calm=True))
        now += waits[-1] + late_s
        starvation.note(now, 0)
    assert sum(waits[:6]) > 5 and max(waits[7:]) < 0.2 and starvation.is_starved
