"""Keeps the module paths and names of earlier releases importable. It imports nothing until a program uses one."""

import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from importlib import import_module
from importlib.machinery import ExtensionFileLoader, ModuleSpec, PathFinder, SourceFileLoader
from types import CodeType, ModuleType

# A module of a release, and the modules that have its names today. If it still exists, they have those that it lacks.
MOVED = {
    "check.mutants": "mutants.scopes",
    "check._mutants": "mutants._explore",
    "check.run": "mutants.noticed",
    "cli": "cli.application cli.all_commands",
    "cli.asking": "_former",
    "cli.import_": "_former",
    "db": "",
    "log": "",
    "log.datadir": "disk.datadir",
    "log.files": "disk.files",
    "log.handshake": "peers.handshake",
    "log.recovery": "disk.recovery",
    "log.segments": "disk.segments spec.limits",
    "log.startup": "disk.startup",
    "log.storage": "disk.storage",
    "reference.db_apply": "reference.reply reference.db_call reference.resp_slot",
    "reference.db_ops": "spec.operations reference.integer",
    "reference.limits": "spec.limits",
    "reference.log_frame": "spec.formats",
    "reference.log_paxos": "reference.log_entries reference.log_group reference.log_wire reference.log_arrival",
    "reference.replica": "reference.replica_face reference.replica_requests reference.log_paxos",
    "server._edge": "server.edge._edge",
    "server.admin": "server.admin.http",
    "server.cluster": "server.commands.topology reference.resp_slot spec.limits",
    "server.command_table": "spec.commands",
    "server.commands": "server.commands.dispatch server.commands.context server.commands.arguments "
    "server.commands.connection server.commands.introspection",
    "server.config": "_former",
    "server.edges": "server.edge.interface",
    "server.info": "server.commands.info",
    "server.plain": "server.edge.plain",
    "server.profile": "server.admin.profile",
    "server.reply": "server.commands.reply",
    "server.rows": "server.row_log",
    "server.settings": "server.commands.settings",
    "sim.campaign": "sim.runs.campaign",
    "sim.case": "sim.runs.case",
    "sim.check": "sim.judge.invariants",
    "sim.chosen": "sim.judge.chosen",
    "sim.clients": "sim.load.clients",
    "sim.disk": "sim.cell.disk",
    "sim.handshake": "sim.cell.handshake",
    "sim.linear": "sim.judge.linear",
    "sim.model": "sim.judge.model",
    "sim.mutants": "mutants.core_mutant",
    "sim.network": "sim.cell.network",
    "sim.node": "sim.cell.node sim.cell.replay",
    "sim.plan": "sim.runs.plans",
    "sim.planted": "mutants.bugs",
    "sim.requests": "sim.judge.requests",
    "sim.shrink": "sim.runs.shrink",
    "sim.spread": "sim.runs.workers",
    "sim.strength": "mutants.score",
    "sim.trace": "sim.judge.trace",
    "sim.witness": "sim.judge.witness",
    "sim.world": "sim.runs.simulation sim.judge.outcome",
    "smc.mutate": "mutants.spec_mutant",
    "spec.mutants": "mutants.specification",
}
# For modules of MOVED: names of a release, and today's.
RENAMED = {
    "reference.log_frame": {
        "ASK": "PREVOTE", "ANSWER": "PREVOTE_REPLY", "BEAT": "HEARTBEAT", "ECHO": "HEARTBEAT_ACK", "REFUSE": "REJECT",
        "WHERE": "NACK",
    },
    "sim.strength": {"Planted": "Mutant"},
    "sim.world": {"World": "Simulation"},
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
