"""Keeps the module paths and names of earlier releases importable. It imports nothing until a program uses one."""

import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from importlib import import_module
from importlib.machinery import ExtensionFileLoader, ModuleSpec, PathFinder, SourceFileLoader
from types import CodeType, ModuleType

# A module of a release, and the modules that have its names today. If it still exists, they have those that it lacks.
MOVED = {
    "check._mutants": "mutants._explore",
    "check.mutants": "mutants.scopes",
    "check.run": "mutants.model_check",
    "cli": "cli.application cli.all_commands",
    "cli.asking": "cli.query cli.status _former",
    "cli.bar": "cli.terminal",
    "cli.child": "cli.up",
    "cli.choices": "cli.sim",
    "cli.failure": "cli.errors",
    "cli.import_": "cli.import_ _former",
    "cli.local": "cli.local",
    "cli.restore": "cli.restore",
    "cli.signals": "cli.up",
    "cli.table": "cli.status cli.terminal",
    "db": "",
    "disk.beginning": "disk.compaction disk.reconstruct",
    "disk.datadir": "disk.datadir",
    "disk.evidence": "disk.memory_faults",
    "disk.inspection": "disk.tools.inspect",
    "disk.offline": "disk.groups disk.reconstruct",
    "disk.past": "disk.tools.replay",
    "disk.restoring": "disk.tools.restore",
    "disk.retention": "disk.compaction",
    "disk.salvage": "disk.tools.recover disk.tools.survey",
    "disk.snapshots": "disk.snapshots",
    "disk.storage": "disk.storage",
    "disk.verification": "disk.tools.verify",
    "log": "",
    "log.datadir": "disk.datadir",
    "log.files": "disk.files",
    "log.handshake": "peers.handshake",
    "log.recovery": "disk.recovery",
    "log.segments": "disk.segments spec.limits",
    "log.startup": "disk.startup",
    "log.storage": "disk.storage",
    "mutants.host_mutant": "mutants.core_mutant",
    "mutants.noticed": "mutants.model_check",
    "mutants.score": "mutants.score",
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
    "reference.db_growth": "reference.commands.bounds",
    "reference.db_keys": "reference.commands.keys reference.commands.databases",
    "reference.db_lcs": "reference.commands.strings",
    "reference.db_multiop": "reference.commands.multiop reference.commands.connection",
    "reference.db_ops": "codec.ops spec.operations codec.integer",
    "reference.db_range": "reference.commands.call",
    "reference.db_reply": "reference.commands.bounds",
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
    "reference.replica": "reference.replica.state reference.api.replica reference.replica.requests reference.log.paxos",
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
    "reference.replica_requests": "reference.replica.requests",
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
    "server.admin": "server.admin.http",
    "server.admin.download": "server.admin.http",
    "server.again": "host.exits",
    "server.cluster": "server.commands.cluster codec.slots spec.limits",
    "server.command_table": "spec.commands",
    "server.commands": "server.commands.dispatch server.commands.context server.commands.arguments "
    "server.commands.connection server.commands.introspection",
    "server.commands.client": "server.commands.context",
    "server.commands.connection": "server.commands.connection",
    "server.commands.hints": "server.commands.dispatch",
    "server.commands.info": "server.commands.info",
    "server.commands.samples": "server.commands.debug",
    "server.commands.server": "server.commands.debug",
    "server.commands.topology": "server.commands.cluster",
    "server.complaints": "server.logging",
    "server.config": "_former",
    "server.edge.interface": "server.edge.interface",
    "server.edges": "server.edge.interface",
    "server.faults": "host.faults host.exits",
    "server.full_memory": "server.monitors",
    "server.histories": "host.exits",
    "server.info": "server.commands.info",
    "server.lines": "text",
    "server.main": "host.exits",
    "server.noting": "host.rebuild",
    "server.pace": "host.throttle",
    "server.pins": "host.transfers",
    "server.plain": "server.edge.plain",
    "server.profile": "server.admin.profile",
    "server.read_pace": "host.throttle",
    "server.rebuild": "host.rebuild server.files",
    "server.removals": "host.removals",
    "server.reply": "server.commands.reply",
    "server.row_log": "server.logging",
    "server.rows": "server.logging",
    "server.saving": "host.saving",
    "server.settings": "server.commands.settings",
    "server.slow_disk": "server.monitors",
    "server.snapshot_files": "host.snapshot_files",
    "server.snapshots": "host.snapshots",
    "server.transfers": "host.transfers host.exits",
    "server.turns": "host.snapshots",
    "sim.campaign": "sim.runs.campaign",
    "sim.case": "sim.runs.case",
    "sim.cell.memory": "host.exits",
    "sim.cell.snapshots": "host.snapshots host.exits",
    "sim.check": "sim.checks.invariants",
    "sim.chosen": "sim.checks.invariants",
    "sim.clients": "sim.load.clients",
    "sim.disk": "sim.cell.disk",
    "sim.faults.aimed": "sim.faults.targeted",
    "sim.faults.disk": "sim.faults.disk",
    "sim.faults.lasting": "sim.faults.permanent",
    "sim.faults.network": "sim.faults.network",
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
    "sim.runs.case": "sim.runs.case",
    "sim.runs.plans": "sim.runs.plans",
    "sim.shrink": "sim.runs.shrink",
    "sim.spread": "sim.runs.workers",
    "sim.strength": "mutants.score",
    "sim.trace": "sim.checks.trace",
    "sim.witness": "sim.checks.history",
    "sim.world": "sim.runs.simulation sim.checks.outcome",
    "smc.mutate": "mutants.spec_mutant",
    "spec.formats": "spec.formats",
    "spec.mutants": "mutants.specification",
}
# For modules of MOVED: names of a release, and today's.
RENAMED = {
    "reference.face": {"Face": "LogInterface"},
    "reference.db_apply": {
        "is_due": "reads_expired", "is_left_time": "shows_time_left", "run_multiop_ro": "run_multiop",
    },
    "reference.db_scan": {"scan_bound": "bound_listing", "scan_is_due": "scan_reads_expired"},
    "reference.db_strings": {"run_setnx": "run_msetnx"},
    "reference.probe": {"MemoryProbe": "Probe", "SnapshotProbe": "Probe"},
    "reference.resp_bits": {name: f"encode_{name}" for name in ("bit", "bitcount", "bitfield", "bitop", "bitpos")},
    "reference.resp_databases": {name: f"encode_{name}" for name in ("copy", "move", "swapdb")},
    "reference.resp_dump": {"restore": "encode_restore"},
    "reference.resp_fast": {"Session": "Request"},
    "reference.resp_multiop": {"multiop": "encode_multiop"},
    "reference.resp_scan": {"scan": "encode_scan"},
    "reference.resp_session": {"managed": "encode_session", "once": "encode_session"},
    "reference.resp_values": {name: f"encode_{name}" for name in ("getrange", "incrbyfloat", "lcs", "setrange")},
    "cli.asking": {"progress": "rebuild_progress"},
    "cli.import_": {"NotNow": "TryAgain"},
    "cli.local": {"mend_directories": "repair_directories"},
    "cli.restore": {"weigh": "examine_cell"},
    "disk.beginning": {"next_begin": "next_compaction"},
    "disk.datadir": {"NoRoomToStart": "NoSpaceToStart", "disown": "require_rebuild"},
    "disk.past": {"Past": "PointInTime"},
    "disk.retention": {"Mark": "RecoveryPoint", "past_begins": "retention_start", "readable": "readable_snapshots"},
    "disk.salvage": {"Left": "FoundLog", "forgive": "excuse_crash"},
    "disk.snapshots": {"making_room": "freeing_space"},
    "disk.storage": {"NoRoom": "NoSpace"},
    "mutants.score": {"is_slip": "is_planting_error"},
    "reference.db_apply": {"run_multiop_ro": "run_multiop"},
    "reference.db_scan": {"scan_bound": "bound_listing"},
    "reference.db_strings": {"run_setnx": "run_msetnx"},
    "reference.face": {"Face": "LogInterface"},
    "reference.log_begin": {"HasBeginning": "PaxosLog"},
    "reference.log_frame": {
        "ASK": "PREVOTE", "ANSWER": "PREVOTE_REPLY", "BEAT": "HEARTBEAT", "ECHO": "HEARTBEAT_ACK", "REFUSE": "REJECT",
        "WHERE": "NACK",
    },
    "reference.log_group": {"Groups": "LogDisk"},
    "reference.log_history": {"HasHistory": "PaxosLog", "History": "Divergence", "extend_history": "extend_log_hash"},
    "reference.log_members": {"Life": "Member"},
    "reference.log_parts": {"HasParts": "PaxosLog", "Parts": "PendingFrames"},
    "reference.log_room": {"Rooms": "Space"},
    "reference.log_send": {"Sending": "Events"},
    "reference.log_stall": {"HasStall": "PaxosLog", "Stall": "LogDisk"},
    "reference.log_wire": {"Wire": "Link"},
    "reference.probe": {"MemoryProbe": "Probe", "SnapshotProbe": "Probe"},
    "reference.replica_clock": {"MasterClock": "Clock"},
    "reference.replica_keep": {"Keeping": "ClientLimits"},
    "reference.replica_memory": {"MemoryLimit": "Admission"},
    "reference.replica_progress": {"Turns": "Scheduler"},
    "reference.replica_reads": {"Reading": "Reads"},
    "reference.replica_transaction": {"fits": "has_arity", "frees": "is_reset"},
    "reference.replica_values": {"Values": "Batches"},
    "reference.resp_bits": {name: f"encode_{name}" for name in ("bit", "bitcount", "bitfield", "bitop", "bitpos")},
    "reference.resp_databases": {name: f"encode_{name}" for name in ("copy", "move", "swapdb")},
    "reference.resp_dump": {"restore": "encode_restore"},
    "reference.resp_fast": {"Session": "Request"},
    "reference.resp_multiop": {"multiop": "encode_multiop"},
    "reference.resp_scan": {"scan": "encode_scan"},
    "reference.resp_session": {"managed": "encode_session", "once": "encode_session"},
    "reference.resp_values": {name: f"encode_{name}" for name in ("getrange", "incrbyfloat", "lcs", "setrange")},
    "server.commands.connection": {"unwanted": "clients_to_kill"},
    "server.commands.info": {"shown_sum": "state_checksum"},
    "server.complaints": {"Complaints": "DisconnectLog", "Few": "RateLimit"},
    "server.edge.interface": {"SpanKeeper": "LeaseDurationWriter"},
    "server.faults": {"Faults": "MemoryFaults", "WrongMemory": "MemoryCorrupt", "WrongStart": "StateDiverged"},
    "server.histories": {"TwoHistories": "LogDiverged"},
    "server.lines": {"one_line": "escape"},
    "server.main": {"Disowned": "MustRebuild"},
    "server.noting": {"Noting": "keep_notes", "notes_of": "load_notes"},
    "server.pace": {"Pace": "Throttle"},
    "server.read_pace": {"ReadPace": "CatchUpThrottle"},
    "server.rebuild": {"Rebuild": "watch_rebuild", "tell_if_lost": "log_if_rebuilding"},
    "sim.case": {"troubles": "conditions"},
    "sim.cell.memory": {"WrongMemory": "MemoryCorrupt"},
    "sim.cell.snapshots": {"Replaced": "Installed"},
    "sim.faults.aimed": {
        "comeback": "master_returns", "inherit": "power_in_takeover", "starve": "withhold_entry",
        "usurp": "stale_master",
    },
    "sim.faults.disk": {"outvote": "rollback_election", "put_back": "disk_rollback"},
    "sim.faults.network": {
        "depose": "isolate_master", "exchange": "isolate_voter", "pair": "cut_link", "partial": "partial_partition",
        "relay": "double_failover", "sever": "disconnect_master",
    },
    "sim.faults.occasion": {"Occasion": "FaultContext"},
    "sim.judge.linear": {"Sights": "Observations"},
    "sim.judge.witness": {"Witness": "HistoryCheck"},
    "sim.linear": {"Sights": "Observations"},
    "sim.load.eager": {"EagerClient": "OpenLoopClient"},
    "sim.plan": {
        "relay_plan": "failover_plan", "aimed_plan": "targeted_plan", "doomed_plan": "majority_loss_plan",
        "pieces_plan": "fragments_plan", "usurp_plan": "stale_master_plan",
    },
    "sim.runs.case": {"troubles": "conditions"},
    "sim.runs.plans": {
        "polite_plan": "basic_plan", "relay_plan": "failover_plan", "aimed_plan": "targeted_plan",
        "doomed_plan": "majority_loss_plan", "pieces_plan": "fragments_plan", "usurp_plan": "stale_master_plan",
        "eager_plan": "open_loop_plan", "choke_plan": "backpressure_plan", "rotten_plan": "bit_rot_plan",
        "full_plan": "disk_full_plan", "sever_plan": "disconnect_plan", "images_plan": "vm_pause_plan",
        "backups_plan": "rollback_plan", "blocks_plan": "torn_blocks_plan", "ends_plan": "torn_tail_plan",
        "cuts_plan": "compaction_plan", "crammed_plan": "memory_full_plan", "crowd_plan": "large_cell_plan",
    },
    "sim.strength": {"Planted": "Mutant"},
    "sim.witness": {"Witness": "HistoryCheck"},
    "sim.world": {"World": "Simulation"},
    "spec.formats": {
        "HistoryRecord": "HashRecord", "HISTORY_BYTES": "HASH_RECORD_BYTES", "HISTORY_KNOWN": "HASH_KNOWN",
        "OF_LIFE": "OF_VOTERS", "WITH_SPAN": "WITH_LEASE", "FETCHED_GONE": "FETCHED_COMPACTED",
        "FETCHED_DIFFERS": "FETCHED_DIVERGED",
    },
}  # fmt: skip


class Aliases:
    """Finds the modules of one package that `moved` lists; `sys.meta_path` has it first."""

    def __init__(self, package: str, moved: Mapping[str, str], renamed: Mapping[str, Mapping[str, str]]) -> None:
        self._homes = {f"{package}.{old}": [f"{package}.{new}" for new in text.split()] for old, text in moved.items()}
        self._renamed = {f"{package}.{old}": names for old, names in renamed.items()}

    def find_spec(self, name: str, path: Sequence[str] | None, target: object = None) -> ModuleSpec | None:
        if name not in self._homes:
            return None
        spec = PathFinder.find_spec(name, path)
        # An earlier build may have left a library there, or a folder with nothing but bytecode, which has no origin.
        if spec is None or spec.origin is None or isinstance(spec.loader, ExtensionFileLoader):
            is_package = any(old.startswith(f"{name}.") for old in self._homes)
            return ModuleSpec(name, _Gone(name, self), is_package=is_package)
        if isinstance(spec.loader, SourceFileLoader):
            spec.loader = _Existing(name, spec.origin, self)
        return spec

    def same_module(self, name: str) -> str | None:
        """Return today's path of a module that has only moved."""
        homes = self._homes[name]
        return homes[0] if len(homes) == 1 and name not in self._renamed else None

    def complete(self, module: ModuleType) -> None:
        """Let the module look up the names that it lacks in their homes."""

        def look_up(name: str) -> object:
            if name == "__all__":  # for `import *`
                names = {*vars(module), *self._renamed.get(module.__name__, {})}
                for home in self._homes[module.__name__]:
                    with suppress(ModuleNotFoundError):
                        names.update(vars(import_module(home)))
                return sorted(each for each in names if not each.startswith("_") and hasattr(module, each))
            today = self._renamed.get(module.__name__, {}).get(name, name)
            # `from . import part` asks the package before it imports the part.
            if not name.startswith("_") and not _has_part(module, name):
                for home in self._homes[module.__name__]:
                    with suppress(ModuleNotFoundError, KeyError):  # wheels lack the planted bugs
                        return vars(import_module(home))[today]
            raise AttributeError(f"module {module.__name__!r} has no attribute {name!r}")

        vars(module)["__getattr__"] = look_up


def _has_part(module: ModuleType, name: str) -> bool:
    return PathFinder.find_spec(f"{module.__name__}.{name}", vars(module).get("__path__", [])) is not None


class _Existing(SourceFileLoader):
    def __init__(self, name: str, path: str, aliases: Aliases) -> None:
        super().__init__(name, path)
        self._aliases = aliases

    def exec_module(self, module: ModuleType) -> None:
        super().exec_module(module)
        self._aliases.complete(module)


class _Gone(SourceFileLoader):
    def __init__(self, name: str, aliases: Aliases) -> None:
        super().__init__(name, "")
        self._aliases = aliases

    def exec_module(self, module: ModuleType) -> None:
        if today := self._aliases.same_module(module.__name__):
            sys.modules[module.__name__] = import_module(today)  # the import system returns this entry
        else:
            self._aliases.complete(module)

    def get_code(self, fullname: str) -> CodeType:
        """Return the program for `python -m`."""
        today = self._aliases.same_module(fullname)
        text = f"import runpy; runpy.run_module({today!r}, run_name='__main__', alter_sys=True)" if today else ""
        return compile(text, fullname, "exec")


def install(package: str, moved: Mapping[str, str], renamed: Mapping[str, Mapping[str, str]]) -> None:
    """Make the old paths and names of a package importable."""
    sys.meta_path.insert(0, Aliases(package, moved, renamed))
