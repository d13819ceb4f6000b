"""Which tests `make test` leaves to the part `rest` of `make test-long`, so that it stays quick as tests are added.

rest.txt lists them. To make that list again from the times of a run:

    rm -f build/times.jsonl && make test ARGS='-n 3 --ledger=build/times.jsonl'
    .venv/bin/python -m tests.kit.rest build/times.jsonl
"""

import re
import sys
from bisect import bisect
from collections import defaultdict
from pathlib import Path

from tests.kit import ROOT, ledger
from tests.kit.sampling import spread

LIST = ROOT / "tests/kit/rest.txt"
HEAD = "# Made by tests/kit/rest.py. `make test` runs only so many cases of these tests; CI runs the others after it.\n"
SHARE = 0.3  # of the time of all tests that are not long
# These stay, however slow: the planted bugs, the simulator's usual mix, the equal traces of both cores, the rights of
# users, and the main promises with real processes.
WHOLE = (
    "tests/mutants/",
    "tests/sim/test_sim.py::test_fresh_seeds",
    "tests/sim/test_sim.py::test_both_cores_",
    "tests/access/test_every_command.py",
    "tests/access/test_redis_rules.py::test_no_user_gains_a_power",
    "tests/access/test_processes.py::test_every_route_but_the_health_checks_needs_a_user_with_its_right",
    "tests/cell/test_failover.py::test_clients_of_followers_get_no_error_and_each_write_counts_once",
    "tests/cell/test_fsync.py::test_no_write_is_answered_while_two_of_three_disks_are_held",
    "tests/disk/test_log_mark.py::test_zeroes_in_an_acknowledged_write_are_noticed_after_a_kill",
)


def read():
    """Return how many cases stay of each test that is listed."""
    lines = [line.split() for line in LIST.read_text().splitlines() if not line.startswith("#")]
    return {test: int(count) for count, test in lines}


def left_out(cases, kept):
    """Return the tests and cases that `make test` leaves out, of these ids of cases by test. Each file keeps one."""
    found, files = [], defaultdict(list)
    for test, ids in cases.items():
        stay = spread(ids, count) if (count := kept.get(test, len(ids))) else set()
        files[test.partition("::")[0]] += [(case in stay, test, case) for case in ids]
    for rows in files.values():
        found += [(test, case) for stays, test, case in rows[not any(row[0] for row in rows) :] if not stays]
    return found


def divide(times, limit_s):
    """Return how many cases stay of each test. One case may take `limit_s`, and several together half of that.

    A file whose tests are all slower keeps a case of its quickest one.
    """
    mean = {test: max(sum(cases) / len(cases), 1e-3) for test, cases in times.items()}
    kept, files = {}, defaultdict(list)
    for test, cases in times.items():
        count = max(int(mean[test] <= limit_s), int(limit_s / 2 / mean[test]))
        kept[test] = len(cases) if test.startswith(WHOLE) else min(count, len(cases))
        files[test.partition("::")[0]].append(test)
    for tests in files.values():
        if not any(kept[test] for test in tests):
            kept[min(tests, key=mean.get)] = 1
    return kept


def share(times, kept):
    return sum(sum(cases) / len(cases) * kept[test] for test, cases in times.items()) / sum(map(sum, times.values()))


def exists(test):
    file, *_, name = test.split("::")
    return (ROOT / file).exists() and re.search(rf"\b{name}\b", (ROOT / file).read_text()) is not None


def main(ledgers):
    times = defaultdict(list)
    for case, entry in {case: entry for path in ledgers for case, entry in ledger.read(Path(path)).items()}.items():
        if exists(test := case.partition("[")[0]):
            times[test].append(entry["seconds"])
    if not times:
        sys.exit(__doc__)
    limit_s = bisect(range(1, 10_000), SHARE, key=lambda steps: share(times, divide(times, steps / 100))) / 100
    kept = divide(times, limit_s)
    LIST.write_text(HEAD + "".join(f"{kept[test]} {test}\n" for test in sorted(kept) if kept[test] < len(times[test])))
    tests, cases = sum(map(bool, kept.values())), sum(kept.values())
    print(f"{tests} of {len(kept)} tests stay, with {cases} cases and {share(times, kept):.0%} of the time")


if __name__ == "__main__":
    main(sys.argv[1:])
