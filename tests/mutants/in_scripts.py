"""Bugs in when scripts run, in what they see, and in when their replies leave."""

from fastpaxos_live.mutants.core_mutant import Mutant


def _in(name: str, module: str, old: str, new: str) -> Mutant:
    return Mutant(name, module, old, new, "scripts")


WHEN = "reference/replica/scripts"

MUTANTS = (
    _in("run scripts while batches are in flight", WHEN, " and self.log.applied() == self.log.proposed()", ""),
    _in(
        "run scripts behind the writes of the open batch", WHEN, "RUNNING and (self.ran or batch.count):",
        "RUNNING and self.ran:"),
    _in("run scripts behind writes that the copies can't show", WHEN, "count == CAUGHT_UP_MAX or not", "False and"),
    _in("keep the writes of a reader's run that is dropped", WHEN, "        workspace.drop_writes()\n", ""),
    _in(
        "answer a reader at once although it has written", WHEN, " and has_only_read", ""),
    _in(
        "run a reader before the writes of its own pipeline", WHEN, "or not self._may_read(client):",
        "or client.marks or client.needs & NEEDS_LONG_STEP:"),
    _in("run scripts at the time of the last entry", WHEN, "self.clock.master_ms()", "self.clock.time_ms"),
    _in("test watched keys behind the writes of scripts", WHEN, " or batch.count and _watches(client)", ""),
    _in(
        "send the reply of a script whose batch is lost", "reference/replica/batch",
        "client.write(data if kind == LITERAL_HOOK else ERR_NOT_DONE[MASTER_CHANGED])",
        "client.write({LITERAL_HOOK: data, SCRIPT_HOOK: data[4:]}.get(kind, ERR_NOT_DONE[MASTER_CHANGED]))"),
    _in(
        "run a repeated script of a session again", "scripts/runner",
        "number > _RECORD.unpack_from(last)[0]", "number >= _RECORD.unpack_from(last)[0]"),
    _in(
        "copy a key again that a script has deleted", "reference/commands/scratch",
        "if key in self.seen[database]:\n            return 0",
        "if self.copies.of(database).peek(key):\n            return 0"),
    _in(
        "read a key in the store that a script has written", "reference/commands/scratch",
        "return not any(key in self.seen[database] for key, _ in items)", "return True"),
    _in("give all scripts of a millisecond the same TIME", WHEN, "self._last_us += 1", "pass"),
    _in("run scripts in a millisecond that is spent", WHEN, "self._is_spent(self._open().time_ms)", "False"),
    Mutant(
        "repeat the TIME of the last master", WHEN, "1000 * (shared.least_ms - SHOWN_AHEAD_MS) + 999", "0",
        "uncopied_clocks"),
    *(Mutant(*bug, "script_reads") for bug in (
        ("send the reply of a script that only reads without a lease check", WHEN,
         'self.admission.replies.hold(client, before, b"")', "self.admission.replies.clients.touch(client)"),
        ("answer a script as a read although a key is due", "reference/replica/workspace",
         " or self._has_met_due", ""),
        ("look for the due keys of a script at the time that hides them", "reference/replica/workspace",
         "seen_at(self._dbs, self._log_ms)", "seen_at(self._dbs, self.time_ms)"),
    )),
    *(Mutant(*bug, "long_steps") for bug in (
        ("keep the error of a run that is repeated in a long step", "scripts/runner",
         "(reply == _NEEDS_LONG_STEP or ", "("),
        ("resign after one's own long step", "spec/machines/reign",
         "max(own.election.announced, own.coordinator.resend)", "own.coordinator.resend"),
        ("end a long step before its entry is applied", "reference/replica/long_steps",
         "if is_applied or", "if True or"),
    )),
)
