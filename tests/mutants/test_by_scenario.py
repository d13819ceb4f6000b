"""Tempting mistakes that random runs seldom meet. Each is planted, and a scenario must find it."""

import os
import shutil
from unittest.mock import patch

import pytest
from tests.cell import test_cluster_identity as identity
from tests.cell import test_cluster_polls as polls
from tests.cell import test_failover as failover
from tests.cell import test_scrub as scrub
from tests.cell import test_settings as settings
from tests.cell import test_witness as witness
from tests.core.commands import test_changes as changes
from tests.core.log import test_protocol as protocol
from tests.core.log import test_tokens as tokens
from tests.core.replica import test_admission as admission
from tests.core.replica import test_blocking as blocking
from tests.core.replica import test_boost as boost
from tests.core.replica import test_clock_offset as clock_offset
from tests.core.replica import test_cluster as cluster
from tests.core.replica import test_confirmed_reads as confirmed
from tests.core.replica import test_deadlines as deadlines
from tests.core.replica import test_futile as futile
from tests.core.replica import test_long_steps as long_steps
from tests.core.replica import test_moves as moves
from tests.core.replica import test_primary_order as primary_order
from tests.core.replica import test_reads as reads
from tests.core.replica import test_resuming as resuming
from tests.core.replica import test_script_budgets as budgets
from tests.core.replica import test_script_neighbours as neighbours
from tests.core.replica import test_script_waits as waits
from tests.kit import cells, hand
from tests.pushes import test_pushes as pushes
from tests.server import test_exec_effects as effects

from fastpaxos_live.host.cluster import calls, source
from fastpaxos_live.mutants.core_mutant import PACKAGE, load_mutant
from fastpaxos_live.mutants.spec_mutant import changed_source
from fastpaxos_live.sim.runs.plans import PLANS
from fastpaxos_live.sim.runs.simulation import Simulation

APPLY = "reference/commands/apply"
BATCH = "reference/replica/batch"
DEADLINES = "reference/replica/deadlines"
FUTILE = "reference/replica/futile"
LATE_READ = reads.test_a_read_behind_a_write_in_flight_is_not_answered_without_a_lease
RESUMING = "reference/replica/resuming"
SCRIPTS = "reference/replica/scripts"
STEPS = "reference/commands/steps"
WORKSPACE = "reference/replica/workspace"


def a_clock_jumps_between_a_gift_and_its_answer(_):
    with patch.object(source, "Answer", lambda revision, time_ms: calls.Answer(revision, time_ms + 3_600_000)):
        outcome = Simulation(0, cells.load_core("cython"), 6.0, draw=PLANS["moves"]).run()
    if outcome.raised:
        pytest.fail(outcome.violation)
    assert outcome.violation is None


def a_write_with_an_effect_meets_the_assertion_of_the_core(core):
    try:
        futile.test_other_writes_take_the_log(core)
    except AssertionError as failure:
        assert "a futile write must change nothing" not in str(failure)


# By name: the file, the right text, the wrong one, and the scenario.
MISTAKES = {
    "an outage does not end the wait for a batch": (
        DEADLINES, "self._replies.fail_unknown(client, self.reason_for(client))", "pass",
        lambda core: deadlines.test_each_request_is_answered_in_time(core, "master", "write", 0)),
    "an outage does not end the wait for a stream": (
        DEADLINES, "self._forwarding.end(client, self._reason())", "pass",
        lambda core: deadlines.test_each_request_is_answered_in_time(core, "follower", "write", 0)),
    "an outage does not end the wait for a master": (
        "reference/replica/admission", " or self.deadlines.is_cut_short(client, self.deadlines.heard_at)", "",
        deadlines.test_a_pipeline_waits_once_though_it_is_read_in_parts),
    "the time behind earlier requests does not count": (
        DEADLINES, "since = min(since, client.arrived_at)", "pass",
        lambda core: deadlines.test_the_time_in_a_pipeline_counts(core, "master")),
    "each failover is an outage": (
        DEADLINES, "min(self._log.give_up_us(), self._wait_us // 2)", "1",
        deadlines.test_an_old_request_outlasts_a_usual_failover),
    "a pause of the process counts as silence": (
        DEADLINES, "max(0, now - self._look_at - self._period_us)", "0 if self.heard_at else now",
        deadlines.test_a_replica_that_was_paused_first_looks_for_the_master),
    "a request waits anew in its batch": (
        BATCH, "if self.is_stalled and self.clock.now - since > limit", "if False",
        admission.test_a_read_waits_no_longer_than_a_write),
    "late notes run before the check of the lease": (
        "reference/replica/requests", "client.queue.is_withheld and client.sending == machine.SENDING_HELD", "False",
        effects.test_nothing_is_done_on_the_word_of_a_deposed_master),
    "an invalidation overtakes a reply that is withheld": (
        "reference/replica/replies", " or what and client.queue.is_withheld", "",
        lambda core: effects.test_an_invalidation_follows_the_reply_that_it_outdates(effects.opened(core, "master"))),
    "TIME travels as an echo": (
        "reference/replica/echoes", 'client.command == "time"', "False",
        lambda core: effects.test_time_is_read_when_the_requests_ahead_of_it_have_run(
            effects.opened(core, "follower"), "INCR n; TIME")),
    "a futile write raises the stamp": (
        APPLY, "    all.applies, changes = False,", "    all.shared.stamp += 1\n    all.applies, changes = False,",
        futile.test_a_futile_write_takes_no_version),
    "a futile write removes hidden keys": (
        APPLY, "    all.applies, changes = False,", "    all.of(0).step()\n    all.applies, changes = False,",
        futile.test_a_futile_write_removes_no_hidden_key),
    "SET XX counts as futile for a key that exists": (
        APPLY, "operation[17] & (FLAG_NX | FLAG_GET) == FLAG_NX", "operation[17] > 0 and not operation[17] & FLAG_GET",
        a_write_with_an_effect_meets_the_assertion_of_the_core),
    "the slot of a futile write is not tested": (
        FUTILE, " or self.admission.clustering.refusal(operation)", "",
        futile.test_a_poller_is_sent_to_the_owner_of_its_slot),
    "a futile write is answered before it is judged": (
        "reference/replica/admission", "        verdict = self._judge_write(client, bounds)\n",
        "        if self.answer_futile(client):\n            return True\n"
        "        verdict = self._judge_write(client, bounds)\n",
        futile.test_a_full_memory_refuses_a_lock_that_is_taken),
    "one follower of five confirms the reads that it forwards": (
        "spec/machines/confirmation", " and own.majority.holds({me} | {peer})", " and peer != me",
        confirmed.test_a_follower_of_five_does_not_confirm_alone),
    "a withdrawn transaction is repeated with its tests": (
        "reference/replica/held", " and not (is_exec(client) and _tests(client.data))", "",
        confirmed.test_a_transaction_that_watches_keys_is_not_repeated),
    "a blocking request times out after a try that nobody has confirmed": (
        "reference/replica/blocking", "if waiter.ending and client.sending == machine.SENDING_HELD:", "if False:",
        confirmed.test_a_pop_does_not_time_out_by_what_a_former_master_has),
    "the reply to a futile write misses the check of the lease": (
        FUTILE, '        self.replies.hold(client, before, b"")\n', "",
        futile.test_a_master_that_pauses_after_the_run_does_not_reply),
    "a lock that is just due looks taken": (
        FUTILE, " or reads_expired(self.dbs, operation, 0, self.clock.master_ms())", "",
        futile.test_a_lock_that_is_just_due_is_free),
    "a futile write overtakes the entries in flight": (
        FUTILE, "not scripts.is_drained() or ", "",
        futile.test_a_pop_does_not_overtake_a_push_whose_client_has_given_up),
    "a futile write overtakes the open batch": (
        FUTILE, "self.admission.batches.open.count or ", "", futile.test_a_push_and_a_pop_of_one_turn_take_one_entry),
    "a futile write is not counted among those of its connection": (
        FUTILE, "client.writes += 1", "pass", futile.test_a_pipeline_with_a_write_gets_an_error_before_its_end),
    "each forwarded write may be futile": (
        FUTILE, " and (not client.peer or client.needs & NEEDS_TRIES > 0)", "",
        futile.test_a_forwarded_pop_and_a_write_behind_it_outlast_their_master),
    "an early reader misses a key whose renewal is in flight": (
        WORKSPACE, "return self._has_seen_time or self._has_met_due", "return self._has_seen_time",
        lambda core: neighbours.test_a_reader_lists_a_lock_whose_renewal_is_in_flight(core, "KEYS *")),
    "an early reader passes the writes of its own pipeline": (
        SCRIPTS, " or not self._may_read(client):", ":",
        lambda core: waits.test_a_reader_follows_the_writes_of_its_own_pipeline(
            neighbours.with_scripts(core), "master")),
    "an early reader is answered without a majority": (
        SCRIPTS, '        self.admission.replies.hold(client, before, b"")\n', "",
        lambda core: neighbours.test_a_reader_waits_for_a_majority_only_under_quorum_reads(core, 1)),
    "a dropped run leaves its writes in the batch": (
        SCRIPTS, "        workspace.drop_writes()\n", "",
        lambda core: waits.test_a_reader_that_does_more_takes_the_log_once_and_from_then_on(
            neighbours.with_scripts(core), "INCR n")),
    "an early reader counts as progress of the log": (
        SCRIPTS, "        client.counts.reads += 1\n", "        self.admission.admitted_at = self.clock.now\n",
        budgets.test_an_early_reader_does_not_give_a_stuck_pipeline_another_timeout),
    "early readers cost their turn nothing": (
        SCRIPTS, "self.early_cost += workspace.cost", "pass", budgets.test_two_hundred_slow_readers_cause_no_election),
    "the slots are not tested again after the drain": (
        SCRIPTS, "self._can_show_from(workspace.shown) and ", "",
        neighbours.test_a_script_does_not_see_a_write_whose_slot_has_left_during_the_drain),
    "a script follows writes that the copies have not caught up with": (
        WORKSPACE, "        return is_done\n", "        return True\n",
        lambda core: waits.test_a_batch_that_the_copies_cannot_show_goes_ahead(core, ["RENAME big n"])),
    "an undo forgets the earlier writes of its batch": (
        WORKSPACE, "self._replay_from(self._base)", "pass",
        neighbours.test_undone_scripts_keep_the_writes_before_them_and_offer_nothing),
    "the copies stay those of a long step": (
        WORKSPACE, "        self.is_long = False\n", "",
        budgets.test_after_a_long_step_a_script_shares_the_entry_of_a_write_again),
    "a master begins its clock by the offset from before the entries that it inherits": (
        "reference/replica/state", "self.times.begin(walls, quorum,",
        "self.times.wall = self._wall_ms - self.dbs.shared.offset_ms; self.times.begin([self.times.wall], 1,",
        clock_offset.test_a_master_that_only_inherits_the_new_offset_keeps_a_lock),
    "moved slots wait for a clock that has jumped": (
        "host/cluster/target", "min(answer.time_ms + shift_ms, latest_ms)", "answer.time_ms + shift_ms",
        a_clock_jumps_between_a_gift_and_its_answer),
    "a master boosts without trying the disks": (
        "reference/log/questions", "self.clock.now > self.committed_at + 2 * self.settings.beat_us", "False",
        boost.test_an_idle_master_does_not_boost_into_hanging_disks),
    "a master leaves before another disk has written": (
        "reference/log/timers", "if moved >= members.quorum:", "if True:",
        protocol.test_a_master_stays_until_other_disks_have_written_during_its_write),
    "a master leaves though the other disks are as slow": (
        "reference/log/timers", " or self._are_others_slow():", ":",
        protocol.test_a_master_stays_when_the_other_disks_hang_a_little_later),
    "an epoch outlasts a batch of another one": (
        BATCH, "elif dbs.level >= LEVEL_PRIMARY_ORDER:", "elif False:",
        primary_order.test_a_write_has_no_effect_without_the_one_before_it),
    "a request that has ended a master is sent to the next": (
        RESUMING, "(stream.is_long or _may", "(_may",
        long_steps.test_a_request_whose_long_step_ended_its_master_is_not_sent_again),
    "what an older master left open ends a boost": (
        "spec/machines/boost", "b.newest > own.reign.number", "b.newest > 0",
        boost.test_what_an_older_master_left_open_ends_no_mastership),
    "a read behind a write in flight needs no lease": (
        BATCH, "hold=kind == LATE_READ_HOOK", "hold=False", lambda core: LATE_READ(core, "late acknowledgements")),
    "a deposed master answers the read behind its write": (
        BATCH, "elif not self.log.serving() and (kind == LATE_READ_HOOK or op_has(data, PUBLISHES)):",
        "elif not self.log.serving() and (kind := READ_HOOK) is None:",
        lambda core: LATE_READ(core, "the next master")),
    "a master that is elected again goes on with old streams": (
        "reference/replica/requests", "self.admission.batches.opened <= client.stream.number", "True",
        resuming.test_a_master_that_is_elected_again_does_not_run_an_old_stream),
    "every unmarked write is sent again": (
        "reference/replica/marks", "        _, read, kind, _ = stream.kept[0]\n",
        "        _, read, kind, _ = stream.kept[0]\n"
        "        if not read:\n"
        "            stream.keep(stream.kept[0])\n"
        "            stream.unanswered += 1\n",
        lambda core: resuming.test_a_refused_write_is_not_done_after_a_later_one(resuming.Failover(core).begin())),
    "PUBLISH is a read": (
        RESUMING, "op_has(kept.read, PUBLISHES)", "False",
        lambda core: resuming.test_what_the_log_does_not_show_stays_unknown(core, [b"PUBLISH news 1"], b"")),
    "a stream goes on after a part of a reply": (
        RESUMING, " and not has_part)", ")", resuming.test_nothing_follows_a_part_of_a_reply),
    "the connection closes in place of -UNKNOWN": (
        "reference/replica/forward", "self.replies.fail_unknown(client, reason)",
        "self.replies.end(client, False, reason)",
        resuming.test_the_same_master_on_a_new_connection_decides_nothing),
    "the marks of an earlier process count": (
        RESUMING, "(settings.seed + self.clock.now) << 8 | settings.replica", "settings.replica",
        resuming.test_marks_of_an_earlier_process_are_not_taken_for_own_ones),
    "the number of a token comes from a PREVOTE": (
        "reference/log/arrival", "channel and frame.type in (F.ACCEPT, F.HEARTBEAT):", "channel and frame.number:",
        tokens.test_a_prevote_gives_a_token_no_number),
    "a token ends the grants of earlier masters": (
        "spec/machines/acceptor", "max(a.bound, m.now + m.lease))", "m.now + m.lease)",
        tokens.test_the_token_of_one_master_leaves_the_grant_of_the_one_before),
    "a later HELLO proves a death": (
        "reference/log/paxos", "            self.peers[peer].reign = 0  # the peer may have restarted\n",
        "            self.note_death(peer, 0)\n", tokens.test_the_token_of_a_process_says_nothing_of_the_one_before),
    "a change during a fruitless try wakes nobody": (
        "reference/replica/waiters", "line.empty_at = max(line.empty_at, waiter.tried_at)", "line.empty_at = self.tick",
        lambda core: blocking.test_a_push_that_overtakes_a_fruitless_reply_is_not_missed(
            blocking.Queues(core).ready())),
    "the log alone orders the waiters": (
        "reference/replica/hints", "if self.clock.now < waiter.yields_until:", "if False:",
        lambda core: blocking.test_waiters_of_all_replicas_take_turns(blocking.Queues(core).ready(), "mmffo")),
    "a message overtakes the change of users before it": (
        "reference/replica/pushes", "if not self._held and revision <= self.users_revision():", "if True:",
        lambda core: pushes.test_a_message_waits_for_the_users_that_its_master_had(pushes.with_clients(core))),
    "the whole hash of a value that has gone stays in the sum": (
        "reference/store/store", "        self.excess -= entry.excess\n", "",
        changes.test_a_long_value_that_has_gone_leaves_nothing_in_the_sum),
    "a stream outlives a gift": (
        STEPS, "shared.cluster.break_export()", "pass",
        lambda core: moves.test_an_export_ends_with_a_change_that_its_writes_do_not_show(core, "gift")),
    "a restored cell serves at once": (
        "reference/store/databases", "record.epoch, PHASE_SWEEPING, 1)", "record.epoch, PHASE_SWEEPING, 0)",
        cluster.test_a_restored_cell_serves_no_keys_until_a_step_says_so),
    "a sweep skips expired keys": (
        "reference/store/store", "if which != FOREIGN_KEYS and store.visible(key)", "if store.visible(key)",
        cluster.test_a_sweep_also_takes_expired_keys_that_are_not_removed_yet),
    "a sweep deletes in any phase": (
        STEPS, "while cluster.record.phase == spec.PHASE_SWEEPING and at", "while at",
        cluster.test_a_sweep_takes_only_foreign_keys_and_only_in_its_phase),
    "a step ignores how many came before": (
        STEPS, "if step.steps != record.steps:", "if False:", cluster.test_a_step_counts_only_in_its_place),
}  # fmt: skip

# The same for the code around the core, with scenarios on real processes.
LOCK = "    if ctypes.CDLL(None).pthread_mutex_lock("
LOOK_AT_PARENT = '''
    def look():
        while open(f"/proc/{__import__('os').getppid()}/stat").read().rpartition(")")[2].split()[0] != "T":
            time.sleep(0.01)
        at = SLOTS_AT[shared[INDEX_AT]]
        send(*marshal.loads(shared[at : at + SLOT_BYTES]))
    __import__("threading").Thread(target=look, daemon=True).start()
'''
IN_PROGRAMS = {
    "a lost cell continues the versions of the others": (
        "host/cluster/plans", "stamp_at(epoch, view.stamp, epoch - view.epoch)", "view.stamp",
        identity.test_the_other_cells_get_ahead_of_the_versions_of_a_lost_one),
    "only the repaired cells raise their versions": (
        "host/cluster/repair", ", least_stamp=stamp, epoch=epoch))", "))",
        identity.test_the_other_cells_get_ahead_of_the_versions_of_a_lost_one),
    "a new master does not ask what another cell has got of its predecessor": (
        "host/cluster/polls", "and (poll.epoch, poll.serial) < self._inherited", "and False",
        polls.test_a_message_that_dies_with_its_master_closes_the_subscribers_of_other_cells),
    "a poll confirms messages that only its master has": (
        "host/cluster/polls", "own.id if reign.replica.message_state().confirmed >= relayed else 0", "own.id",
        polls.test_a_fetched_message_that_dies_with_its_master_closes_the_subscribers_of_that_cell),
    "a snapshot heals the log without a record of its new beginning": (
        "host/snapshot_files", "await self._begin_after(handles[kept[-1]], self._undo.keep)", "pass",
        lambda folder: scrub.test_two_damaged_logs_do_not_stop_the_cell(folder, "cython")),
    "the watcher takes a stopped master for dead": (
        "server/peers/watcher_program", LOCK, LOOK_AT_PARENT + LOCK, failover.test_nothing_else_proves_a_death),
    "a witness keeps its log for the slowest store": (
        "host/copies", "return min((offer", "return None if len(self._offers()) < 2 else min((offer",
        lambda folder: witness.test_logs_are_compacted_while_the_other_store_is_away(folder.parent)),
    "the memory limit is taken only with eviction": (
        "config/logged", "HAS_MAXMEMORY in logged or evicts(logged)", "evicts(logged)",
        settings.test_the_memory_limit_of_a_follower_is_that_of_the_cell),
}  # fmt: skip


def test_every_mistake_can_be_planted():
    for module, right, wrong, _ in (MISTAKES | IN_PROGRAMS).values():
        compile(changed_source(PACKAGE / f"{module}.py", right, wrong), module, "exec")


@pytest.mark.long(but=2)
@pytest.mark.parametrize("name", MISTAKES)
def test_the_scenario_finds_the_mistake(name, monkeypatch):
    module, right, wrong, scenario = MISTAKES[name]
    scenario("python")
    planted = load_mutant(right, wrong, module)
    for kit in cells, hand:
        monkeypatch.setattr(kit, "load_core", lambda core: planted)
    with pytest.raises(AssertionError) as failure:
        scenario("python")
    assert "/tests/" in str(failure.traceback[-1].path), "the planted text itself is wrong"


@pytest.mark.long
@pytest.mark.parametrize("name", IN_PROGRAMS)
def test_real_processes_show_the_mistake(name, tmp_path, monkeypatch):
    module, right, wrong, scenario = IN_PROGRAMS[name]
    copy = tmp_path / "src" / PACKAGE.name
    shutil.copytree(PACKAGE, copy, copy_function=os.symlink, ignore=shutil.ignore_patterns("__pycache__"))
    (copy / f"{module}.py").unlink()
    (copy / f"{module}.py").write_text(changed_source(PACKAGE / f"{module}.py", right, wrong))
    monkeypatch.setenv("PYTHONPATH", str(copy.parent))
    with pytest.raises(AssertionError) as failure:
        scenario(tmp_path / "cell")
    assert "/tests/" in str(failure.traceback[-1].path), "the planted text itself is wrong"
