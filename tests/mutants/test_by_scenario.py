"""Tempting mistakes that random runs seldom meet. Each is planted, and a scenario must find it."""

import pytest
from tests.core.log import test_tokens as tokens
from tests.core.replica import test_blocking as blocking
from tests.core.replica import test_resuming as resuming
from tests.kit import hand

from fastpaxos_live.mutants.core_mutant import load_mutant

RESUMING = "reference/replica/_resuming"

# By name: the file, the right text, the wrong one, and the scenario.
MISTAKES = {
    "a master that is elected again goes on with old streams": (
        "reference/replica/requests", "self.admission.batches.opened <= client.stream._number and", "True and",
        resuming.test_a_master_that_is_elected_again_does_not_run_an_old_stream),
    "every unmarked write is sent again": (
        "reference/replica/_marks", "        _, read, kind = stream._kept[0]\n",
        "        _, read, kind = stream._kept[0]\n"
        "        if not read:\n"
        "            stream._keep(stream._kept[0])\n"
        "            stream.unanswered += 1\n",
        lambda core: resuming.test_a_refused_write_is_not_done_after_a_later_one(resuming.Failover(core).begin())),
    "PUBLISH is a read": (
        RESUMING, "kept.read and op_has(kept.read, PUBLISHES)", "False",
        lambda core: resuming.test_what_the_log_does_not_show_stays_unknown(core, [b"PUBLISH news 1"], b"")),
    "a stream goes on after a part of a reply": (
        RESUMING, " and not has_part)", ")", resuming.test_nothing_follows_a_part_of_a_reply),
    "the connection closes in place of -UNKNOWN": (
        "reference/replica/forward", "self.replies.fail_unknown(client, reason)", "self.replies.close(client, reason)",
        resuming.test_the_same_master_on_a_new_connection_decides_nothing),
    "the marks of an earlier process count": (
        RESUMING, "(settings.seed + self.clock.now) << 8 | settings.replica", "settings.replica",
        resuming.test_marks_of_an_earlier_process_are_not_taken_for_own_ones),
    "the number of a token comes from a PREVOTE": (
        "reference/log/arrival", "frame.type in (F.ACCEPT, F.HEARTBEAT):  # now", "frame.number:  # now",
        tokens.test_a_prevote_gives_a_token_no_number),
    "a token ends the grants of earlier masters": (
        "spec/acceptor", "max(a.bound, m.now + m.lease))", "m.now + m.lease)",
        tokens.test_the_token_of_one_master_leaves_the_grant_of_the_one_before),
    "a later HELLO proves a death": (
        "reference/log/paxos", "            self.peers[peer]._reign = 0  # it may be another process\n",
        "            self._note_death(peer, 0)\n", tokens.test_the_token_of_a_process_says_nothing_of_the_one_before),
    "a change during a fruitless try wakes nobody": (
        "reference/replica/waiters", "line.empty_at = max(line.empty_at, waiter.tried_at)", "line.empty_at = self.tick",
        lambda core: blocking.test_a_push_that_overtakes_a_fruitless_reply_is_not_missed(
            blocking.Queues(core).ready())),
}  # fmt: skip


@pytest.mark.sample(2)
@pytest.mark.parametrize("name", MISTAKES)
def test_the_scenario_finds_the_mistake(name, monkeypatch):
    module, right, wrong, scenario = MISTAKES[name]
    scenario("python")
    planted = load_mutant(right, wrong, module)
    monkeypatch.setattr(hand, "load_core", lambda core: planted)
    with pytest.raises(AssertionError) as failure:
        scenario("python")
    assert "/tests/" in str(failure.traceback[-1].path), "the planted text itself is wrong"
