"""All that `fastpaxos-live check` explores, as a test for each scope."""

import math

import pytest

from fastpaxos_live.check.run import explore
from fastpaxos_live.check.scopes import ONE_CONNECTION, SCOPES

# With another number, the protocol or the model has changed.
STATES = {
    "two in flight, marks": 368_535, "one to three": 209_461, "lease and a removal": 1713, "add or remove": 243_258,
    "a change taken over": 47_770, "a lost promise": 826_538, "boost": 541_234, "a snapshot": 3_261_808,
    "held reads": 799_453,
}  # fmt: skip
assert STATES.keys() <= {scope.name for scope in SCOPES}


@pytest.mark.long
@pytest.mark.parametrize("scope", SCOPES, ids=lambda scope: scope.name)
def test_a_scope_has_no_violation(scope, record_property):
    found = explore(scope, math.inf)  # at a low priority, beside other tests, it can take any time
    record_property("states", found.states)
    assert found.violation == "", found.chart
    assert found.complete or scope.bounded and found.finished
    assert found.states == STATES[scope.name] if scope.name in STATES else found.states > 200
    if scope == ONE_CONNECTION:
        assert [row for row, taken in found.rows.items() if not taken] == []
