"""Keeps the module paths, names and keywords of earlier releases. It imports nothing until a program uses one."""

import sys
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import reduce, wraps
from importlib import import_module
from importlib.machinery import ExtensionFileLoader, ModuleSpec, PathFinder, SourceFileLoader
from types import CodeType, FunctionType, ModuleType
from typing import Any

# A module of a release, and the modules that have its names today. If it still exists, they have those that it lacks.
MOVED = {
    "_aliases": "_compat.aliases",
    "_former": "_compat.former",
    "_former_handlers": "_compat.handlers",
    "_former_import": "_compat.keyspace",
    "_former_service": "_compat.service",
    "_former_sim": "_compat.sim",
    "_probe": "_core",
    "_routing": "client.routing",
    "check._mutants": "mutants._explore",
    "check.mutants": "mutants.scopes",
    "check.run": "mutants.model_check",
    "cli": "cli.application cli.all_commands",
    "cli._cell_files": "ops.backup.cell_files",
    "cli._cells": "ops.cluster.layout",
    "cli._changes": "cli.output.changes",
    "cli._cluster": "ops.cluster",
    "cli._cluster.local": "ops.local.cluster",
    "cli._comparison": "ops.migrate.compare.comparison",
    "cli._copy_extras": "ops.migrate.write.extras",
    "cli._digests": "ops.migrate.compare.digests",
    "cli._flame": "ops.profile.flame",
    "cli._follow": "ops.migrate.follow",
    "cli._import_report": "ops.migrate.report",
    "cli._member_list": "ops.members.recorded",
    "cli._memory": "ops.health.memory",
    "cli._spread": "ops.migrate.write.spread",
    "cli._style": "cli.output.style ops.words ops.health.verdict",
    "cli._target": "ops.migrate.write.target",
    "cli.asking": "ops.remote.query cli.status ops.health.report ops.health.survey ops.health.summary "
    "cli.output.status",
    "cli.authority": "ops.setup.authority",
    "cli.backup": "ops.backup.fetch",
    "cli.bar": "cli.output.terminal ops.words",
    "cli.child": "cli.up ops.local.supervisor ops.local.replicas ops.local.child ops.local.signals",
    "cli.choices": "cli.sim",
    "cli.cluster": "ops.cluster.actions ops.cluster.call",
    "cli.compare": "ops.migrate.compare.sides",
    "cli.compound": "ops.migrate.compound",
    "cli.compound_json": "ops.migrate.compound_json",
    "cli.compound_requests": "ops.migrate.compound_requests",
    "cli.doctor": "ops.health.checks",
    "cli.entries": "ops.migrate.entries",
    "cli.errors": "ops.errors",
    "cli.export": "ops.migrate.export",
    "cli.failure": "cli.errors ops.errors",
    "cli.files": "ops.files",
    "cli.health": "ops.health.verdict ops.remote.retries",
    "cli.import_": "ops.migrate.write.target ops.remote.retries ops.migrate.read.source ops.migrate.write.keys "
    "ops.migrate.write.importer",
    "cli.init": "ops.setup.cell cli.output.instructions",
    "cli.join": "ops.members.join",
    "cli.libraries": "ops.migrate.libraries",
    "cli.local": "ops.local.cell",
    "cli.member": "ops.members.changes",
    "cli.member_requests": "ops.members.requests",
    "cli.pieces": "ops.migrate.write.pieces",
    "cli.profile": "ops.profile.counters ops.profile.measure ops.profile.sampling",
    "cli.query": "ops.remote.query",
    "cli.recover": "ops.backup.directories ops.backup.recover",
    "cli.replay": "ops.words ops.backup.replay",
    "cli.restore": "ops.backup.restore",
    "cli.secret": "ops.setup.secret",
    "cli.signals": "cli.up ops.local.supervisor ops.local.replicas ops.local.child ops.local.signals",
    "cli.sim_report": "cli.output.sim",
    "cli.snapshot": "ops.backup.snapshot",
    "cli.sources": "ops.migrate.read",
    "embed.progress": "disk.progress",
    "cli.sources.executor": "ops.migrate.read.executor",
    "cli.sources.files": "ops.migrate.read.files",
    "cli.sources.keyspace": "ops.migrate.read.keyspace",
    "cli.sources.paging": "ops.migrate.read.paging",
    "cli.sources.rdb": "ops.migrate.read.rdb",
    "cli.sources.records": "ops.migrate.read.records",
    "cli.sources.requests": "ops.migrate.read.requests",
    "cli.sources.server": "ops.migrate.read.server",
    "cli.sources.tally": "ops.migrate.read.tally",
    "cli.status": "ops.health.report ops.health.survey ops.health.summary cli.output.status",
    "cli.table": "cli.status ops.health.report ops.health.survey ops.health.summary cli.output.status "
    "cli.output.terminal ops.words",
    "cli.terminal": "cli.output.terminal ops.words",
    "cli.up": "ops.local.supervisor ops.local.replicas ops.local.child ops.local.signals",
    "cli.upgrade": "ops.upgrade",
    "cli.verify": "ops.backup.verify",
    "client": "client.cell client.seed client.attempts client.requests client.options client.connections "
    "client.pipelines client.former",
    "db": "",
    "disk.beginning": "disk.compaction disk.reconstruct",
    "disk.evidence": "disk.memory_faults",
    "disk.inspection": "disk.tools.inspect",
    "disk.offline": "disk.groups disk.reconstruct",
    "disk.past": "disk.tools.replay",
    "disk.restoring": "disk.tools.restore",
    "disk.retention": "disk.compaction",
    "disk.salvage": "disk.tools.recover disk.tools.survey",
    "disk.verification": "disk.tools.verify",
    "log": "",
    "log.datadir": "disk.datadir",
    "log.files": "disk.files",
    "log.handshake": "peers.handshake",
    "log.recovery": "disk.recovery",
    "log.segments": "disk.segments spec.limits",
    "log.startup": "disk.startup",
    "log.storage": "disk.storage",
    "login": "client.login",
    "mutants.host_mutant": "mutants.core_mutant",
    "mutants.noticed": "mutants.model_check",
    "reference.commands.bounds": "reference.commands.reply_bounds reference.commands.cost",
    "reference.commands.changes": "reference.commands.rehash",
    "reference.commands.members": "reference.commands.hashes_sets",
    "reference.commands.streams_words": "reference.commands.streams_args",
    "reference.crc64": "codec.crc64",
    "reference.db_apply": "reference.commands.apply codec.reply reference.commands.call codec.slots codec.ops "
    "reference.commands.multiop reference.commands.sessions",
    "reference.db_bits": "reference.commands.bits",
    "reference.db_call": "reference.commands.call",
    "reference.db_check": "reference.commands.apply codec.check",
    "reference.db_created": "reference.store.created",
    "reference.db_databases": "reference.store.databases",
    "reference.db_due": "reference.store.expiry",
    "reference.db_dump": "reference.commands.dump reference.commands.debug",
    "reference.db_fault": "reference.store.entry",
    "reference.db_fields": "reference.commands.bits",
    "reference.db_growth": "reference.commands.bounds reference.commands.reply_bounds",
    "reference.db_keys": "reference.commands.keys reference.commands.databases",
    "reference.db_lcs": "reference.commands.strings",
    "reference.db_multiop": "reference.commands.multiop reference.commands.connection",
    "reference.db_ops": "codec.ops spec.operations codec.integer",
    "reference.db_range": "reference.commands.call",
    "reference.db_reply": "reference.commands.reply_bounds reference.commands.bounds",
    "reference.db_scan": "reference.commands.scan",
    "reference.db_scrub": "reference.store.scrub",
    "reference.db_session": "reference.commands.sessions",
    "reference.db_snapshot": "reference.store.snapshot codec.chunks",
    "reference.db_store": "reference.store.store",
    "reference.db_strings": "reference.commands.strings reference.commands.debug",
    "reference.db_table": "reference.store.table",
    "reference.face": "reference.api.log",
    "reference.glob": "codec.glob",
    "reference.integer": "codec.integer",
    "reference.limits": "spec.limits",
    "reference.log_arrival": "reference.log.arrival",
    "reference.log_begin": "reference.log.paxos",
    "reference.log_catchup": "reference.log.catchup",
    "reference.log_disk": "reference.log.disk codec.frames",
    "reference.log_entries": "reference.log.entries",
    "reference.log_events": "reference.log.events",
    "reference.log_frame": "codec.frames spec.formats",
    "reference.log_group": "reference.log.events reference.log.disk",
    "reference.log_history": "reference.log.divergence reference.log.paxos codec.frames",
    "reference.log_machines": "reference.log.machines",
    "reference.log_members": "reference.log.members codec.frames",
    "reference.log_parts": "reference.log.pending reference.log.paxos",
    "reference.log_paxos": "reference.log.paxos reference.log.entries reference.log.events reference.log.peer "
    "reference.log.arrival reference.log.questions",
    "reference.log_replay": "reference.log.replay",
    "reference.log_room": "reference.log.space",
    "reference.log_send": "reference.log.events",
    "reference.log_stall": "reference.log.disk reference.log.paxos",
    "reference.log_timers": "reference.log.timers",
    "reference.log_wire": "reference.log.peer",
    "reference.member": "reference.api.member",
    "reference.probe": "reference.api.probe",
    "reference.rdb": "codec.rdb",
    "reference.real": "codec.real",
    "reference.replica": "reference.replica.state reference.api.replica reference.replica.requests "
    "reference.log.paxos reference.replica.admission",
    "reference.replica.pause": "reference.replica.handover",
    "reference.replica.postpone": "reference.replica.client_pause",
    "reference.replica.watch": "reference.replica.watched_keys",
    "reference.replica.watchers": "reference.replica.feed_readers",
    "reference.replica_client": "reference.replica.client",
    "reference.replica_clock": "reference.replica.clock",
    "reference.replica_compare": "reference.replica.compare",
    "reference.replica_connection": "reference.replica.connection",
    "reference.replica_counts": "reference.replica.counts",
    "reference.replica_face": "reference.api.replica",
    "reference.replica_forward": "reference.replica.forward",
    "reference.replica_keep": "reference.replica.admission",
    "reference.replica_memory": "reference.replica.admission",
    "reference.replica_progress": "reference.replica.client",
    "reference.replica_reads": "reference.replica.reads",
    "reference.replica_replies": "reference.replica.replies",
    "reference.replica_requests": "reference.replica.requests reference.replica.admission",
    "reference.replica_status": "reference.api.replica",
    "reference.replica_transaction": "reference.replica.transaction reference.replica.client",
    "reference.replica_values": "reference.replica.batch",
    "reference.reply": "codec.reply spec.errors",
    "reference.resp_bits": "reference.commands.bits",
    "reference.resp_databases": "reference.commands.databases reference.commands.keys",
    "reference.resp_debug": "reference.commands.debug",
    "reference.resp_dump": "reference.commands.dump",
    "reference.resp_fast": "reference.commands.dispatch reference.commands.request",
    "reference.resp_multiop": "reference.commands.multiop",
    "reference.resp_parse": "reference.commands.parse",
    "reference.resp_scan": "reference.commands.scan",
    "reference.resp_session": "reference.commands.sessions",
    "reference.resp_slot": "codec.slots",
    "reference.resp_values": "reference.commands.strings reference.commands.request",
    "server._edge": "server.edge._edge",
    "server.access": "",
    "server.access.changes": "_compat.service service.users.table server.loopback codec.users",
    "server.access.gate": "_compat.service service.users.gate service.users.acl_log config.logins",
    "server.access.password": "config.password",
    "server.access.secret": "config.secret",
    "server.access.users": "service.users.book config.logins",
    "server.admin": "server.admin.http",
    "server.admin.download": "server.admin.http",
    "server.again": "host.exits",
    "server.cluster": "service.topology codec.slots spec.limits",
    "server.command_table": "spec.commands",
    "server.commands": "_compat.service service.arguments service.commands.connection service.commands.client "
    "service.users.access service.commands.introspection service.lookup",
    "server.commands.access": "_compat.service service.users.access",
    "server.commands.arguments": "_compat.service service.arguments",
    "server.commands.cell_settings": "_compat.handlers _compat.service service.commands.config config.logged",
    "server.commands.client": "_compat.service service.clients host.runtime",
    "server.commands.client_lists": "_compat.service service.client_lists service.client_lines",
    "server.commands.cluster": "_compat.handlers service.topology codec.slots",
    "server.commands.cluster_calls": "_compat.handlers service.commands.cluster",
    "server.commands.connection": "_compat.handlers _compat.service service.commands.connection "
    "service.commands.client service.users.access",
    "server.commands.context": "_compat.service service.clients service.arguments host.runtime",
    "server.commands.copies": "_compat.service service.wait",
    "server.commands.debug": "_compat.handlers service.commands.debug",
    "server.commands.deferred": "_compat.service service.transactions",
    "server.commands.dispatch": "_compat.service service.lookup",
    "server.commands.failover": "_compat.handlers service.commands.failover",
    "server.commands.feed": "_compat.handlers service.commands.feed",
    "server.commands.hints": "_compat.service service.lookup",
    "server.commands.info": "_compat.service service.info.sections service.info.view service.info.fields server.system",
    "server.commands.introspection": "_compat.handlers service.commands.introspection",
    "server.commands.joining": "_compat.handlers service.commands.members",
    "server.commands.long_requests": "service.long_requests",
    "server.commands.members": "_compat.handlers service.commands.members",
    "server.commands.memory": "_compat.handlers service.commands.memory",
    "server.commands.modules": "_compat.handlers service.commands.modules",
    "server.commands.pubsub": "_compat.handlers _compat.service service.commands.pubsub",
    "server.commands.remote_clients": "_compat.service service.client_control service.peers",
    "server.commands.reply": "service.reply",
    "server.commands.samples": "service.commands.debug",
    "server.commands.scripting": "_compat.handlers service.commands.scripting",
    "server.commands.sentinel": "_compat.handlers _compat.service",
    "server.commands.server": "_compat.handlers service.commands.config service.commands.debug",
    "server.commands.settings": "_compat.service service.settings service.limits config.logged config.redis_only "
    "config.values",
    "server.commands.shutdown": "_compat.handlers service.commands.shutdown",
    "server.commands.steps": "_compat.service service.request",
    "server.commands.sync": "_compat.handlers service.commands.sync",
    "server.commands.tools": "_compat.handlers _compat.service service.commands.tools",
    "server.commands.topology": "service.topology",
    "server.commands.tracking": "_compat.handlers service.commands.tracking",
    "server.commands.upgrade": "_compat.handlers service.commands.upgrade",
    "server.commands.users": "_compat.handlers service.commands.users",
    "server.complaints": "server.logging service.rate_limit",
    "server.config": "config.cell",
    "server.dismissal": "host.dismissal",
    "server.dumps": "_compat.service service.commands.sync",
    "server.edges": "server.edge.interface",
    "server.environment": "config.environment",
    "server.faults": "host.faults host.exits",
    "server.full_memory": "server.monitors",
    "server.histories": "host.exits",
    "server.info": "_compat.service service.info.sections service.info.view service.info.fields server.system",
    "server.layout": "config.layout",
    "server.lines": "text",
    "server.logging": "service.rate_limit",
    "server.main": "host.exits",
    "server.memory": "config.memory",
    "server.noting": "host.rebuild",
    "server.pace": "host.throttle",
    "server.pins": "host.transfers",
    "server.plain": "server.edge.plain",
    "server.profile": "server.admin.profile",
    "server.read_pace": "host.throttle",
    "server.readiness": "service.readiness",
    "server.rebuild": "host.rebuild server.files",
    "server.removals": "host.removals",
    "server.reply": "service.reply",
    "server.row_log": "server.logging",
    "server.rows": "server.logging",
    "server.saving": "host.saving",
    "server.settings": "_compat.service config.settings service.settings service.limits config.redis_only "
    "config.values",
    "server.slow_disk": "server.monitors",
    "server.snapshot_files": "host.snapshot_files",
    "server.snapshots": "host.snapshots",
    "server.tools": "",
    "server.tools.monitor": "_compat.service service.tools.monitor",
    "server.tools.pause": "_compat.service service.tools.pause",
    "server.tools.requests": "service.tools.requests",
    "server.tools.slowlog": "_compat.service service.tools.slowlog",
    "server.tools.spikes": "_compat.service service.tools.spikes",
    "server.tools.timings": "service.tools.timings",
    "server.tools.tools": "_compat.service service.tools.tools",
    "server.transfers": "host.transfers host.exits",
    "server.turns": "host.snapshots",
    "sim.campaign": "sim.runs.campaign",
    "sim.case": "sim.runs.case",
    "sim.cell.memory": "host.exits",
    "sim.cell.pushes": "_compat.sim",
    "sim.cell.snapshots": "host.snapshots host.exits",
    "sim.check": "sim.checks.invariants",
    "sim.chosen": "sim.checks.invariants",
    "sim.clients": "sim.load.clients",
    "sim.disk": "sim.cell.disk",
    "sim.faults.aimed": "sim.faults.targeted",
    "sim.faults.lasting": "sim.faults.permanent",
    "sim.faults.occasion": "sim.faults.context",
    "sim.faults.unhandled": "sim.faults",
    "sim.handshake": "sim.cell.handshake",
    "sim.judge": "",
    "sim.judge.chosen": "sim.checks.invariants",
    "sim.judge.invariants": "sim.checks.invariants",
    "sim.judge.linear": "sim.checks.linear",
    "sim.judge.model": "sim.checks.model",
    "sim.judge.outcome": "sim.checks.outcome",
    "sim.judge.requests": "sim.checks.requests",
    "sim.judge.scans": "sim.checks.history",
    "sim.judge.trace": "sim.checks.trace",
    "sim.judge.witness": "sim.checks.history",
    "sim.linear": "sim.checks.linear",
    "sim.load.eager": "sim.load.open_loop",
    "sim.model": "sim.checks.model",
    "sim.mutants": "mutants.core_mutant",
    "sim.network": "sim.cell.network",
    "sim.node": "sim.cell.node sim.cell.replay",
    "sim.plan": "sim.runs.plans",
    "sim.planted": "mutants.bugs",
    "sim.requests": "sim.checks.requests",
    "sim.shrink": "sim.runs.shrink",
    "sim.spread": "sim.runs.workers",
    "sim.strength": "mutants.score",
    "sim.trace": "sim.checks.trace",
    "sim.witness": "sim.checks.history",
    "sim.world": "sim.runs.simulation sim.checks.outcome",
    "smc.mutate": "mutants.spec_mutant",
    "spec.mutants": "mutants.specification",
    "subscribers": "client.subscribers",
}
# By module of a release: its names, and today's. A row takes effect when a program imports that module.
#   "name": "today"             in the module's homes; "module:path" is elsewhere, and what is no string is the value
#   "Class.name": "today"       a method or an attribute; "module:path" is a method or a property to add
#   "function(name)": "today"   a keyword; also of "Class" and "Class.method"; "*": each function that takes it first
RENAMED: dict[str, dict[str, object]] = {
    "_core": {"Face": "LogInterface"},
    "_probe": {"MemoryProbe": "Probe", "SnapshotProbe": "Probe"},
    "check.connection": {"World.say": "reply", "Exploration.told": "path_to"},
    "cli.asking": {"progress": "rebuild_progress", "names": "_compat.former:names", "report": "_compat.former:report"},
    "cli.child": {
        "STEADY_S": "STABLE_S", "PAUSE_S": "BACKOFF_S", "PAUSE_MAX_S": "BACKOFF_MAX_S", "Child.due": "restart_at",
        "Child.is_due": "should_restart", "Child.trouble": "problem",
    },
    "cli.import_": {
        "NotNow": "NotYet", "from_lines": "_compat.former:from_lines", "from_redis": "_compat.former:from_redis",
        "GONE": "ops.migrate.read.server:GONE", "RETRY_S": "PATIENCE_S", "PASSING": "TRANSIENT", "PAUSE_S": 0.1,
        "TryAgain": "NotYet", "repeated": "_compat.former:repeated",
    },
    "cli.local": {"mend_directories": "repair_directories"},
    "cli.member_requests": {"Remote.repeat": "_compat.former:repeat"},
    "cli.profile": {"TIMEOUT_S": "ACCEPT_S", "ASKED_MIN": "REQUESTS_MIN"},
    "cli.recover": {"RANDOM_BITS": "peers.notes:RANDOM_BITS", "go_on(left)": "chosen", "describe(left)": "log"},
    "cli.replay": {
        "summarize(past)": "point", "show(past)": "point", "compare(past)": "point",
        "AGES": {"s": 1, "m": 60, "h": 3600, "d": 86400},
    },
    "cli.restore": {"weigh": "examine_cell", "PART_BYTES": "disk.tools.restore:COPY_BYTES"},
    "cli.snapshot": {
        "POLL_S": "disk.tools.backup:POLL_S", "ATTEMPTS": "disk.tools.backup:ATTEMPTS",
        "AGAIN_S": "disk.tools.backup:RETRY_S", "PATIENCE_S": "disk.tools.backup:TIMEOUT_S",
    },
    "cli.up": {
        "PATIENCE_S": "READY_S", "Supervisor.look": "poll", "Supervisor.mind": "supervise",
        "Supervisor.said": "printed", "Supervisor.say": "print_line", "Supervisor.say_changes": "print_changes",
    },
    "config.cell": {"_Cell": "config.settings:CellTable", "_Replica": "config.settings:ReplicaTable"},
    "disk.beginning": {"next_begin": "next_compaction"},
    "disk.datadir": {
        "NoRoomToStart": "NoSpaceToStart", "disown": "require_rebuild", "LIVES_MAX": "RUNS_MAX",
        "ASIDE": "disk.names:ASIDE", "DataDir(anew)": "rebuild_meta", "DataDir.count": "mark_voting",
        "DataDir.cut": "compact", "DataDir.disown": "require_rebuild", "DataDir.install(counts)": "votes",
        "DataDir.keep_span": "record_lease", "DataDir.lives": "runs", "DataDir.renew": "begin_rebuild",
    },
    "disk.files": {"LACKS": "EXHAUSTED", "PASSES": "TRANSIENT"},
    "disk.past": {"Past": "PointInTime", "write_snapshot(past)": "point"},
    "disk.retention": {
        "Mark": "RecoveryPoint", "past_begins": "retention_start", "readable": "readable_snapshots",
        "NOTHING": "NO_RETENTION", "past_begins(marks)": "points", "retained(marks)": "points",
    },
    "disk.salvage": {"Left": "FoundLog", "forgive": "excuse_crash", "salvage(left)": "log"},
    "disk.segments": {"SEGMENT_BYTES_MIN": 4096},
    "disk.snapshots": {"making_room": "freeing_space"},
    "disk.startup": {"Restarts.life": "incarnation"},
    "disk.storage": {"NoRoom": "NoSpace"},
    "ops.migrate.read.keyspace": {
        **{name: f"_compat.keyspace:{name}" for name in ("TIMES", "EXPIRES", "BIT_OPERATIONS")},
        **{f"Keyspace.run_{name}": f"_compat.keyspace:run_{name}" for name in (
            "append bitfield bitop copy decr decrby del delex getdel getset hsetex incr incrby incrbyfloat "
            "move mset msetex msetnx persist psetex rename renamenx set setbit setex setnx setrange unlink "
            "xadd").split()},
    },
    "embed.submissions": {"LIFE_BITS": "SESSION_BITS", "Submissions(life)": "session"},
    "log.segments": {"SEGMENT_BYTES_MIN": "disk.segments:SEGMENT_BYTES_MIN"},
    "mutants.score": {"is_slip": "is_planting_error", "Catch(slip)": "planting_error", "Catch.slip": "planting_error"},
    "peers.notes": {"Note(life)": "run", "Note.life": "run"},
    "reference.db_apply": {
        "run_multiop_ro": "run_multiop", "is_due": "reads_expired", "is_left_time": "shows_time_left",
        "ERR_OVERFLOW": "spec.errors:ERR_OVERFLOW",
    },
    "reference.db_call": {"Items": list[tuple[bytes, bytes]]},
    "reference.db_due": {
        "Mark": "Expiry", "Deadlines.add(mark)": "item", "Deadlines.has(mark)": "item",
        "Deadlines.remove(mark)": "item",
    },
    "reference.db_lcs": {"Pair": tuple[int, int]},
    "reference.db_scan": {"scan_bound": "_compat.former:scan_bound", "scan_is_due": "scan_reads_expired"},
    "reference.db_snapshot": {"Part(compare)": "verify"},
    "reference.db_store": {
        "Store.compare": "verify", "Store.created": "_shared.created.created", "Store.due": "newly_expired",
        "Store.remove_due": "remove_expired",
    },
    "reference.db_strings": {"run_setnx": "run_msetnx"},
    "reference.db_table": {"Shared.junk": "garbage"},
    "reference.face": {"Face": "LogInterface"},
    "reference.log_begin": {"HasBeginning": "PaxosLog"},
    "reference.log_entries": {"Place(history)": "hash", "Place.history": "hash"},
    "reference.log_events": {"Transition": tuple[int, int, int, tuple, tuple]},
    "reference.log_frame": {
        "ASK": "PREVOTE", "ANSWER": "PREVOTE_REPLY", "BEAT": "HEARTBEAT", "ECHO": "HEARTBEAT_ACK", "REFUSE": "REJECT",
        "WHERE": "NACK", "Frame(mark)": "commit", "frame_encode(mark)": "commit",
    },
    "reference.log_group": {"Groups": "LogDisk"},
    "reference.log_history": {
        "HasHistory": "PaxosLog", "History": "Divergence", "extend_history": "extend_log_hash",
        "extend_history(state)": "log_hash",
    },
    "reference.log_members": {"Life": "Member", "GONE_LEASES": "REPLACE_LEASES"},
    "reference.log_parts": {"HasParts": "PaxosLog", "Parts": "PendingFrames"},
    "reference.log_replay": {"group_is_sound(mark)": "commit", "group_is_sound(begins)": "compacted"},
    "reference.log_room": {"Rooms": "Space"},
    "reference.log_send": {"Sending": "Events"},
    "reference.log_stall": {"HasStall": "PaxosLog", "Stall": "LogDisk"},
    "reference.log_wire": {"Wire": "Link"},
    "reference.probe": {"MemoryProbe": "Probe", "SnapshotProbe": "Probe", "Probe.is_due": "reads_expired"},
    "reference.replica": {"CLOCK_BOUND_MS": "reference.replica.clock:CLOCK_BOUND_MS"},
    "reference.replica_client": {
        "UNTAKEN": "_api:UNTAKEN", "CROWDED": "_api:CROWDED", "HTTP": "_api:HTTP", "TLS": "_api:TLS",
    },
    "reference.replica_clock": {"MasterClock": "Clock"},
    "reference.replica_counts": {"Counts.look": "update_rate", "Counts.shown": "report"},
    "reference.replica_keep": {"Keeping": "ClientLimits"},
    "reference.replica_memory": {"MemoryLimit": "Admission"},
    "reference.replica_progress": {"Turns": "Scheduler"},
    "reference.replica_reads": {"Reading": "Reads"},
    "reference.replica_replies": {
        "CHANGED": "MASTER_CHANGED", "LATE": "TIMED_OUT", "NOT_TAKEN": "NOT_READ", "FULL": "DISK_FULL",
    },
    "reference.replica_requests": {"HOOK_BYTES": "reference.replica.replies:HOOK_BYTES"},
    "reference.replica_transaction": {"fits": "has_arity", "frees": "is_reset", "FORWARDED": b"FPL.EXEC"},
    "reference.replica_values": {"Values": "Batches"},
    "reference.reply": {"NONE": b"+none\r\n", "STRING": b"+string\r\n"},
    "reference.resp_bits": {
        "bit": "_compat.former:bit", "bitcount": "_compat.former:bitcount", "bitfield": "_compat.former:bitfield",
        "bitop": "_compat.former:bitop",
        "bitpos": "_compat.former:bitpos", "ERR_OFFSET": "_compat.former:ERR_OFFSET",
        "ERR_BIT": "_compat.former:ERR_BIT",
        "ERR_TYPE": "_compat.former:ERR_TYPE",
    },
    "reference.resp_databases": {
        "copy": "_compat.former:copy", "move": "_compat.former:move", "swapdb": "_compat.former:swapdb",
        "database_of": "_compat.former:database_of", "ERR_INDEX": "_compat.former:ERR_INDEX",
        "ERR_SAME": "_compat.former:ERR_SAME",
    },
    "reference.resp_dump": {"restore": "_compat.former:restore"},
    "reference.resp_fast": {
        "Session": "_compat.former:Session", "encode": "_compat.former:encode",
        "ERR_SYNTAX": "_compat.former:ERR_SYNTAX",
        "ERR_CALL": "_compat.former:ERR_CALL", "NAME_BYTES_MAX": "spec.sound:NAME_BYTES_MAX",
        "SHOWN_BYTES_MAX": "codec.reply:SHOWN_BYTES_MAX", "Command(shape)": "encode", "Command.shape": "encode",
        "ERR_DECREMENT": "_compat.former:ERR_DECREMENT", "ERR_NX": "_compat.former:ERR_NX",
        "ERR_GT": "_compat.former:ERR_GT",
        "DEPART": 11,
    },
    "reference.resp_multiop": {
        "multiop": "_compat.former:multiop", "ERR_INSIDE": "_compat.former:ERR_INSIDE",
        "ERR_PARTS": "_compat.former:ERR_PARTS",
        "Part": tuple[bytes, int],
    },
    "reference.resp_scan": {"scan": "_compat.former:scan"},
    "reference.resp_session": {
        "managed": "_compat.former:managed", "once": "_compat.former:once", "ERR_WITHIN": "_compat.former:ERR_WITHIN",
        "ERR_VARIES": "_compat.former:ERR_VARIES", "ERR_NUMBER": "_compat.former:ERR_NUMBER",
    },
    "reference.resp_values": {
        "getrange": "_compat.former:getrange", "incrbyfloat": "_compat.former:incrbyfloat", "lcs": "_compat.former:lcs",
        "setrange": "_compat.former:setrange", "Made": "_compat.former:Made", "ERR_SYNTAX": "_compat.former:ERR_SYNTAX",
        "ERR_INTEGER": "_compat.former:ERR_INTEGER", "ERR_TOO_LONG": "_compat.former:ERR_TOO_LONG",
    },
    "server.access.changes": {"POLL_S": 0.005, "POLLS_MAX": 400},
    "server.admin.http": {"STATUSES": "_compat.former:STATUSES"},
    "server.cluster": {"Cluster.shard_id": "_compat.former:shard_id"},
    "server.command_table": {"NO_KEYS": (0, 0, 0), "ONE_KEY": (1, 1, 1), "ALL_KEYS": (1, -1, 1), "PAIRS": (1, -1, 2)},
    "server.commands": {
        "glob": "_compat.former:glob", "lookup": "_compat.former:lookup",
        "key_specification": "_compat.former:key_specification",
        "check_user": "_compat.former:check_user",
    },
    "server.commands.client_lists": {"ASK": "service.peers:ASK_CLIENTS", "PAGE": "service.peers:CLIENTS"},
    "server.commands.connection": {"unwanted": "clients_to_kill", "check_user": "_compat.former:check_user"},
    "server.commands.context": {
        "LOOK_S": "POLL_S", "LOOKS_MAX": 20, "POLLS_MAX": 20, "Context.tell_core": "update_core",
        "Context.cluster": "_compat.former:cluster",
    },
    "server.commands.copies": {"QUESTION": "service.peers:ASK_COPIES", "ANSWER": "service.peers:COPIES"},
    "server.commands.info": {"shown_sum": "state_checksum", "GIVES_UP": "MAY_LOSE"},
    "server.commands.scripting": {
        "function_dump": "_compat.former:function_dump", "function_flush": "_compat.former:function_flush",
        "function_list": "_compat.former:function_list",
    },
    "server.commands.settings": {"Setting(first)": "initial", "Setting.first": "initial"},
    "server.complaints": {"Complaints": "DisconnectLog", "Few": "RateLimit", "Few.may_tell": "allows"},
    "server.config": {"DIGITS_MAX": 20},
    "server.dismissal": {
        "Dismissal": "_compat.former:Dismissal", "WITH_SENTINELS": "SENTINEL_SHARE", "OTHERWISE_S": 30.0,
    },
    "server.edge._edge": {"SpanKeeper": "MetaWriter"},
    "server.edge.interface": {
        "SpanKeeper": "MetaWriter", "SpanKeeper.look": "poll", "Hooks(keep_span)": "store_lease_duration",
        "Hooks(on_other_history)": "on_divergence", "Hooks(on_room)": "on_disk_full",
        "Hooks.keep_span": "store_lease_duration", "Hooks.on_other_history": "on_divergence",
        "Hooks.on_room": "on_disk_full",
    },
    "server.edge.plain": {"Edge.spans": "meta_writer"},
    "server.faults": {
        "Faults": "MemoryFaults", "WrongMemory": "MemoryCorrupt", "WrongStart": "StateDiverged",
        "CHECK_S": "_compat.former:LIMITS.vote_check_s", "KEEP_S": "_compat.former:LIMITS.evidence_s",
    },
    "server.histories": {"TwoHistories": "LogDiverged"},
    "server.info": {"GIVES_UP": "MAY_LOSE", "failures_tolerated": "_compat.former:failures_tolerated"},
    "server.lines": {"one_line": "escape"},
    "server.links": {"COMPLAINTS_MAX": "WARNINGS_MAX", "SPOILED": "BAD_FRAMES"},
    "server.main": {"Disowned": "MustRebuild", "STOP_S": "_compat.former:LIMITS.stop_s"},
    "server.noting": {"Noting": "keep_notes", "notes_of": "load_notes", "KEEP_S": "_compat.former:LIMITS.notes_s"},
    "server.pace": {
        "Pace": "_compat.former:Pace", "PAUSE": "DISK_SLEEP", "REST_S_MAX": "_compat.former:LIMITS.sleep_s_max",
        "EARNED": "CREDIT",
        "EARNED_S_MAX": "CREDIT_S_MAX",
    },
    "server.pins": {
        "Pins": "_compat.former:Pins", "PIN_S": "_compat.former:LIMITS.pin_s",
        "GROWN_BYTES": "_compat.former:LIMITS.pin_growth_bytes",
        "GROWN": "GROWTH",
    },
    "server.read_pace": {
        "ReadPace": "_compat.former:ReadPace", "REST_S_MAX": "READ_SLEEP_S_MAX", "APART": "READS_APART",
        "FASTER": "READS_FASTER",
    },
    "server.rebuild": {
        "Rebuild": "watch_rebuild", "tell_if_lost": "_compat.former:tell_if_lost",
        "CHECK_S": "_compat.former:LIMITS.vote_check_s",
        "PROGRESS_S": "_compat.former:LIMITS.progress_s",
    },
    "reference.commands.request": {"DEPART": 11, "NEWER": 12},
    "reference.replica.client": {
        "Client.untold": "unknowns_owed", "Client(untold)": "unknowns_owed",
        "Client.is_script": "needs", "Client(is_script)": "needs", "Client.is_postponed": "waits",
        "Client(is_postponed)": "waits",
    },
    "server.removals": {
        "retire": "_compat.former:retire", "free": "_compat.former:free",
        "STEP_BYTES": "_compat.former:LIMITS.free_step_bytes",
        "ROOM_BYTES": "_compat.former:LIMITS.free_at_once_bytes",
    },
    "server.settings": {"APPENDFSYNC": {"always": "always", "interval": "everysec", "never": "no"}},
    "server.snapshot_files": {
        "WAIT_S": "_compat.former:LIMITS.poll_s", "SLOW_S": "_compat.former:LIMITS.slow_step_s",
        "ROOM_S": "_compat.former:LIMITS.freed_s",
    },
    "server.snapshots": {
        "CHECK_S": "_compat.former:LIMITS.snapshot_check_s", "PAUSE": "host.throttle:LOOP_SLEEP",
        "STOP_S": "_compat.former:LIMITS.abandon_s", "RETRY_S": "_compat.former:LIMITS.retry_s",
        "SAME_S": "_compat.former:LIMITS.confirm_s",
    },
    "server.transfers": {
        "CHECK_S": "_compat.former:LIMITS.transfer_check_s", "ANSWER_S": "_compat.former:LIMITS.answer_s",
        "FULL_S": "_compat.former:LIMITS.transfer_retry_s", "PROGRESS_S": "_compat.former:LIMITS.progress_s",
        "STOP_S": "_compat.former:LIMITS.abandon_s",
    },
    "server.turns": {"REPEAT_S": "_compat.former:LIMITS.turn_repeat_s"},
    "sim.case": {
        "troubles": "conditions", "EASY": "HARMLESS", "EASY_AT_EACH": "HARMLESS_AT_EACH", "TROUBLES": "CONDITIONS",
    },
    "sim.cell.client_side": {"Serving.pushes": "service"},
    "sim.cell.handshake": {"Handshakes.lives": "processes"},
    "sim.cell.memory": {"WrongMemory": "MemoryCorrupt"},
    "sim.cell.node": {
        "Node.is_mute": "is_non_voting", "Node.is_of_this_life": "is_of_this_run", "Node.mute": "non_voting",
        "Node.pushes": "service",
        "Node.address": "_place.address", "Node.boot_offset": "_clock.boot_offset",
        "Node.clock_stopped": "_clock.stopped_at", "Node.drainable": "_client_side.drainable",
        "Node.in_turn": "_turns.in_turn", "Node.inbox": "_turns.inbox", "Node.is_dismissed": "_place.is_dismissed",
        "Node.last_wake": "_turns.last_wake", "Node.outbound": "_peer_side.outbound", "Node.rate": "_clock.rate",
        "Node.received": "_turns.received", "Node.resume_clock": "_clock.resume", "Node.scheduled": "_turns.scheduled",
        "Node.set_wall": "_clock.set_wall", "Node.spins": "_turns.spins", "Node.stall": "_turns.stall",
        "Node.stop_clock": "_clock.stop", "Node.stopped": "_client_side.stopped", "Node.true_us": "_clock.true_us",
        "Node.turn_us": "_turns.turn_us", "Node.undrained": "_client_side.undrained", "Node.wake_at": "_turns.wake_at",
        "Node.wall_ahead_ms": "_clock.wall_ahead_ms", "Node.wall_behind_ms": "_clock.wall_behind_ms",
        "Node.wall_offset_ms": "_clock.wall_offset_ms",
    },
    "sim.cell.replay": {"Replay.beyond": "made.beyond", "Replay.life": "made.incarnation"},
    "sim.cell.snapshots": {"Replaced": "Installed"},
    "sim.cell.writer": {"Writer.write_span": "write_lease_duration", "Writer.write_span(span)": "duration_us"},
    "sim.faults.aimed": {
        "comeback": "master_returns", "inherit": "power_in_takeover", "starve": "withhold_entry",
        "usurp": "stale_master", "*(o)": "ctx",
    },
    "sim.faults.disk": {"outvote": "rollback_election", "put_back": "disk_rollback", "*(o)": "ctx"},
    "sim.faults.lasting": {"LASTING": "PERMANENT", "draw_broken(sound)": "healthy", "draw_broken(room)": "most"},
    "sim.faults.memory": {"*(o)": "ctx"},
    "sim.faults.network": {
        "depose": "isolate_master", "exchange": "isolate_voter", "pair": "cut_link", "partial": "partial_partition",
        "relay": "double_failover", "sever": "disconnect_master", "*(o)": "ctx", "RELAY_US": "POLL_US",
    },
    "sim.faults.occasion": {"Occasion": "FaultContext"},
    "sim.faults.operator": {"*(o)": "ctx"},
    "sim.faults.peer": {"*(o)": "ctx"},
    "sim.faults.process": {"*(o)": "ctx"},
    "sim.faults.schedule": {"Schedule.happened": "world.happened"},
    "sim.faults.settings": {"TableWrite": "_compat.sim:TableWrite"},
    "sim.faults.unhandled": {"Unhandled(today)": "effect", "Unhandled.today": "effect"},
    "sim.judge.linear": {"Sights": "Observations", "Search.sights": "observations"},
    "sim.judge.witness": {"Witness": "HistoryCheck"},
    "sim.linear": {"Sights": "Observations", "Search.sights": "observations"},
    "sim.load.eager": {"EagerClient": "OpenLoopClient"},
    "sim.node": {
        "Node.durable": "writer.durable", "Node.read_at": "writer.read_at", "Node.syncing": "writer.syncing",
        "Node.vouched": "writer.vouched", "Node.writing": "writer.writing",
    },
    "sim.plan": {
        "relay_plan": "failover_plan", "aimed_plan": "targeted_plan", "doomed_plan": "majority_loss_plan",
        "pieces_plan": "fragments_plan", "usurp_plan": "stale_master_plan",
    },
    "sim.runs.case": {
        "troubles": "conditions", "EASY": "HARMLESS", "EASY_AT_EACH": "HARMLESS_AT_EACH", "TROUBLES": "CONDITIONS",
    },
    "sim.runs.plans": {
        "polite_plan": "basic_plan", "relay_plan": "failover_plan", "aimed_plan": "targeted_plan",
        "doomed_plan": "majority_loss_plan", "pieces_plan": "fragments_plan", "usurp_plan": "stale_master_plan",
        "eager_plan": "open_loop_plan", "choke_plan": "backpressure_plan", "rotten_plan": "bit_rot_plan",
        "full_plan": "disk_full_plan", "sever_plan": "disconnect_plan", "images_plan": "vm_pause_plan",
        "backups_plan": "rollback_plan", "blocks_plan": "torn_blocks_plan", "ends_plan": "torn_tail_plan",
        "cuts_plan": "compaction_plan", "crammed_plan": "memory_full_plan", "crowd_plan": "large_cell_plan",
        "APART": "NOT_IN_SWARM", "HARSH": "NOT_IN_BASIC", "POLITE_CELLS": "BASIC_CELLS",
    },
    "sim.strength": {"Planted": "Mutant"},
    "sim.witness": {"Witness": "HistoryCheck"},
    "sim.world": {"World": "Simulation"},
    "spec.formats": {
        "HistoryRecord": "HashRecord", "HISTORY_BYTES": "HASH_RECORD_BYTES", "HISTORY_KNOWN": "HASH_KNOWN",
        "OF_LIFE": "OF_VOTERS", "WITH_SPAN": "WITH_LEASE", "FETCHED_GONE": "FETCHED_COMPACTED",
        "FETCHED_DIFFERS": "FETCHED_DIVERGED", "Head.mark": "commit",
    },
}  # fmt: skip


class Aliases:
    """Finds the modules of one package that have moved or lost names; `sys.meta_path` has it first."""

    def __init__(self, package: str, moved: Mapping[str, str], renamed: Mapping[str, Mapping[str, object]]) -> None:
        self._package = package
        self._homes = {f"{package}.{old}": [f"{package}.{new}" for new in text.split()] for old, text in moved.items()}
        self._renamed = {f"{package}.{old}": rows for old, rows in renamed.items()}

    def find_spec(self, name: str, path: Sequence[str] | None, target: object = None) -> ModuleSpec | None:
        if name not in self._homes and (plain := self._plain_path(name, path)):
            self._homes[name] = [plain]
        if name not in self._homes and name not in self._renamed:
            return None
        parent = name.rpartition(".")[0]
        is_gone = "._" in name or getattr(sys.modules.get(parent), "__name__", parent) != parent  # with its package
        spec = None if name in self._homes and is_gone else PathFinder.find_spec(name, path)
        # An earlier build may have left a library there, or a folder with nothing but bytecode, which has no origin.
        if name in self._homes and (not spec or not spec.origin or isinstance(spec.loader, ExtensionFileLoader)):
            is_package = any(old.startswith(f"{name}.") for old in self._homes)
            return ModuleSpec(name, _Gone(name, self), is_package=is_package)
        if spec and isinstance(spec.loader, SourceFileLoader | ExtensionFileLoader):
            execute = spec.loader.exec_module

            def exec_module(module: ModuleType) -> None:
                execute(module)
                self.complete(module, name)

            vars(spec.loader)["exec_module"] = exec_module
        return spec

    def _plain_path(self, name: str, path: Sequence[str] | None) -> str | None:
        """Return today's path of a module within a package, if that only lacks the underscores that it had in 0.3.0."""
        parent, _, last = name.rpartition(".")
        if "._" not in name or not parent.startswith(f"{self._package}.") or parent not in sys.modules:
            return None
        plain = f"{sys.modules[parent].__name__}.{last.removeprefix('_')}"
        spec = PathFinder.find_spec(plain, path)
        return plain if plain != name and spec and spec.origin else None

    def same_module(self, name: str) -> str | None:
        """Return today's path of a module that has only moved."""
        homes = self._homes[name]
        return homes[0] if len(homes) == 1 and not self._names(name) else None

    def _names(self, name: str) -> dict[str, object]:
        return {old: today for old, today in self._renamed.get(name, {}).items() if old.isidentifier()}

    def complete(self, module: ModuleType, name: str) -> None:
        """Give a module what the one with that name had."""
        if module.__name__ == name and (name in self._homes or self._names(name)):
            vars(module)["__getattr__"] = self._look_up(module)
        for row, today in self._renamed.get(name, {}).items():
            path, _, keyword = row.removesuffix(")").partition("(")
            if path == "*":
                for key in getattr(module, "__all__", list(vars(module))):
                    value = getattr(module, key)
                    if isinstance(value, FunctionType) and today in value.__code__.co_varnames[:1] and key[0] != "_":
                        _add_keyword(module, key, keyword, str(today))
                continue
            kind, _, attribute = path.rpartition(".")
            if keyword:
                _add_keyword(getattr(module, kind) if kind else module, attribute, keyword, str(today))
            elif kind:
                setattr(getattr(module, kind), attribute, _Attribute(self._package, str(today)))

    def _look_up(self, module: ModuleType) -> Callable[[str], object]:
        names = self._names(module.__name__)
        homes = [module.__name__, *self._homes.get(module.__name__, ())]

        def look_up(name: str) -> object:
            if name == "__all__":  # for `import *`
                found = set(names)
                for home in homes:
                    with suppress(ModuleNotFoundError):
                        found.update(vars(import_module(home)))
                return sorted(each for each in found if not each.startswith("_") and hasattr(module, each))
            today = names.get(name, name)
            if not isinstance(today, str):
                return today
            if ":" in today:
                with suppress(ModuleNotFoundError):  # wheels lack the probe
                    return _elsewhere(self._package, today)
            # `from . import part` asks the package before it imports the part.
            is_part = f"{module.__name__}.{name}" in self._homes or _has_part(module, name)
            if not name.startswith("_") and not is_part:
                for home in homes:
                    with suppress(ModuleNotFoundError, KeyError):  # wheels lack the planted bugs
                        return vars(import_module(home))[today]
            raise AttributeError(f"module {module.__name__!r} has no attribute {name!r}")

        return look_up


def _has_part(module: ModuleType, name: str) -> bool:
    return PathFinder.find_spec(f"{module.__name__}.{name}", vars(module).get("__path__", [])) is not None


def _elsewhere(package: str, name: str) -> Any:
    module, _, path = name.partition(":")
    return reduce(getattr, path.split("."), import_module(f"{package}.{module}"))


class _Attribute:
    """The former name of a method or an attribute."""

    def __init__(self, package: str, today: str) -> None:
        self._package = package
        self._today = today

    def __get__(self, instance: object, kind: type) -> object:
        if ":" in self._today:
            return _elsewhere(self._package, self._today).__get__(instance, kind)
        if instance is None:
            return getattr(kind, self._today, self)
        return reduce(getattr, self._today.split("."), instance)

    def __set__(self, instance: object, value: object) -> None:
        *path, name = self._today.split(".")
        setattr(reduce(getattr, path, instance), name, value)


def _add_keyword(owner: object, name: str, old: str, today: str) -> None:
    """Let a function, a method or a constructor take an argument under its former keyword, too."""
    function = getattr(owner, name)
    if isinstance(function, type):
        owner, name = function, "__new__" if issubclass(function, tuple) else "__init__"
        function = getattr(owner, name)
    if not hasattr(function, "former_keywords"):
        keywords: dict[str, str] = {}

        @wraps(function)
        def call(*args: object, **given: object) -> object:
            for former in keywords.keys() & given.keys() if given else ():
                if keywords[former] in given:
                    raise TypeError(f"{former!r} and {keywords[former]!r} name the same argument")
                given[keywords[former]] = given.pop(former)
            return function(*args, **given)

        vars(call)["former_keywords"] = keywords
        setattr(owner, name, staticmethod(call) if name == "__new__" else call)
    getattr(owner, name).former_keywords[old] = today


class _Gone(SourceFileLoader):
    def __init__(self, name: str, aliases: Aliases) -> None:
        super().__init__(name, "")
        self._aliases = aliases

    def exec_module(self, module: ModuleType) -> None:
        if today := self._aliases.same_module(self.name):
            module = sys.modules[self.name] = import_module(today)  # the import system returns this entry
        self._aliases.complete(module, self.name)

    def get_code(self, fullname: str) -> CodeType:
        """Return the program for `python -m`."""
        today = self._aliases.same_module(fullname)
        text = f"import runpy; runpy.run_module({today!r}, run_name='__main__', alter_sys=True)" if today else ""
        return compile(text, fullname, "exec")


def install(package: str, moved: Mapping[str, str], renamed: Mapping[str, Mapping[str, object]]) -> None:
    """Make the old paths and names of a package importable."""
    sys.meta_path.insert(0, Aliases(package, moved, renamed))
