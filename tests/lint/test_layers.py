"""The rules for layers: what may import what, where I/O may happen, and that the two cores mirror each other."""

import ast
import re
import subprocess
import sys
from collections.abc import Collection, Iterable, Iterator
from importlib import import_module
from pathlib import Path

import pytest
from tests.kit import ROOT

from fastpaxos_live import _core, interfaces, reference_core
from fastpaxos_live.reference.log import machines
from fastpaxos_live.reference.log.paxos import PaxosLog
from fastpaxos_live.spec import CONNECTION, MOVE, SPECS, operations, types

PACKAGE = ROOT / "src/fastpaxos_live"
CORE = PACKAGE / "core"
REFERENCE = PACKAGE / "reference"
GENERATED = PACKAGE / "generated"  # made by the build from files that keep the rules

FUNCTION_MAX = 70

# The packages and modules of the project that each may import; the others may import all.
BOTTOM = {"interfaces", "_core", "cores", "codec", "spec"}
MAY_IMPORT = {
    "interfaces": {"interfaces"},
    "cores": set(),
    "reference_core": {"reference"},
    "generated": set(),
    "spec": {"smc", "spec"},
    "check": {"check", "host", "smc", "spec"},
    "mutants": {"cores", "check", "mutants", "reference", "sim", "smc", "spec"},
    "generate": {"mutants", "smc", "spec"},
    "smc": {"smc"},
    "codec": {"codec", "spec"},
    "reference": {"interfaces", "codec", "generated", "reference", "scripts", "spec"},
    "scripts": {"codec", "scripts", "spec"},
    "disk": BOTTOM | {"disk", "peers"},
    "peers": BOTTOM | {"peers"},
    "host": BOTTOM | {"disk", "generated", "host", "peers"},
    "config": BOTTOM | {"config", "disk", "peers", "text"},
    "service": BOTTOM | {"config", "disk", "host", "peers", "scripts", "service", "text", "__init__"},
    "ops": BOTTOM | {"client", "config", "disk", "host", "ops", "peers", "scripts", "server", "text", "__init__"}
    | {"busy_machine", "multiop", "proxy", "service", "testing"},
    "cli": BOTTOM | {"check", "cli", "client", "config", "disk", "host", "ops", "peers", "server", "sim", "text"}
    | {"busy_machine", "mutants", "proxy", "smc", "__init__"},
    "server": BOTTOM | {"config", "disk", "host", "peers", "scripts", "server", "service", "text", "__init__"},
    "sim": BOTTOM | {"config", "disk", "host", "mutants", "peers", "service", "sim", "smc", "spec", "text", "__init__"}
    | {"proxy", "reference"},
    "proxy": {"codec", "host", "nearest", "proxy", "request_kinds", "spec", "text"},
    "request_kinds": {"request_keys", "spec"},
    "client": {"request_keys", "request_kinds", "client", "codec", "multiop", "nearest", "spec", "text", "watch"},
    "request_keys": {"spec"},
    "text": {"text"},
    "multiop": {"request_keys"},
    "watch": set(),
    "nearest": set(),
    "testing": set(),
}
BELOW_SERVER = (
    "interfaces", "reference_core", "cores", "generated", "spec", "codec", "reference", "disk", "peers", "host",
    "service", "proxy")
OUTSIDE_WORLD = {
    "asyncio", "datetime", "multiprocessing", "os", "platform", "random", "resource", "secrets", "select", "selectors",
    "socket", "ssl", "structlog", "subprocess", "threading", "time", "uvloop",
}  # fmt: skip
READS_ENVIRONMENT = {"cores"}  # chooses the core by FASTPAXOS_CORE
C_LIBRARY = {"libc.stdint", "libc.stdio", "libc.stdlib", "libc.string"}
NO_IO = "from posix.mman cimport MADV_DONTNEED, MADV_HUGEPAGE, MADV_NOHUGEPAGE, madvise\n"  # as free() does, too
RESIDENT = "from posix.mman cimport mincore\n"  # which pages of its own heap a server has
NO_CALL = "from posix.unistd cimport _SC_PAGESIZE, sysconf\n"  # the C library has that without asking the kernel
AT_THE_END = (  # a time limit for the last line of a process
    "from libc.signal cimport SIGALRM, signal as set_signal_handler\nfrom posix.unistd cimport alarm\n")
EXACT_MATH = re.compile(r"from libc.math cimport ((fabs|isinf|isnan|sqrt)(, )?)+\n")  # the same on every machine
C_HEADERS = {"sanitizer/asan_interface.h", "stdint.h", "stddef.h", "stdio.h", "stdlib.h", "string.h"}
C_HEADERS |= {"immintrin.h", "arm_neon.h"}  # vector instructions
C_HEADERS |= {"malloc.h"}  # the settings of the allocator
# Files that only one core has. Python has all of core/base built in.
C_ONLY = {
    "replica/runner", "replica/direct",  # a short way around scripts/runner.py
    "replica/notice",  # the reference has `interfaces.Notice`
    "commands/named", "commands/partial",  # Python has sets, and shares its strings
    "store/typed",  # the reference has this in store/entry and store/store
    "commands/args",  # ... and this in commands/call and commands/request
    "api/ports", "log/stopwatch",  # for compiled edges
    "api/counts",  # for benchmarks
    "api/losses", "api/replayer", "api/executor", "store/salvage",  # for tools, which always use the compiled core
    "commands/streams_arrays",  # the part of streams_fields that the tools include
    "api/deferred",  # the reference has this in replica/transaction
    "replica/invariants",  # of debugging builds
    "api/heap", "store/block", "store/edit",  # Python manages its own memory
    "store/tree", "store/tree_change", "store/tree_check", "store/tree_node", "store/tree_pack",  # and has no tree
    "store/bulk",  # the reference adds members one by one
    "api/collection_probe",
    "store/field_expiry", "store/moved",  # as store/typed, parts of store.py there
}  # fmt: skip
PYTHON_ONLY = {"log/machines", "replica/connection"}  # the compiled core includes the generated files itself
PYTHON_ONLY |= {"api/replica"}  # its twin is _core.pyx
PYTHON_ONLY |= {"codec/stamps"}  # the tools share this; the compiled core has its part in store/databases
PYTHON_ONLY |= {"codec/words"}  # the compiled core has this in commands/args
PYTHON_ONLY |= {"commands/groups", "codec/chunks"}  # the build links its groups, and its store reads chunks in place
PYTHON_ONLY |= {"codec/rdb_items", "codec/rdb_write"}  # `import` shares these; in C they are in commands/dump_items
# Files of the compiled core whose twins are in codec/, since the tools read these formats.
FORMATS = {"store/collection", "store/fields", "store/pieces"}
FORMATS |= {"commands/dump_items", "commands/streams_fields", "commands/streams_records"}
# The folders of the reference core that each may import.
BELOW = {
    "log": set(), "store": set(), "commands": {"store"}, "replica": {"log", "store", "commands"},
    "api": {"log", "store", "commands", "replica"},
}  # fmt: skip
CORE_FILES = sorted(CORE.glob("*/*.pyx"))


def sources(*suffixes: str) -> list[Path]:
    return sorted(
        path
        for folder in ("src", "tests", "bench")
        for path in (ROOT / folder).rglob("*")
        if path.suffix in suffixes and GENERATED not in path.parents
    )


def name_of(path: Path) -> str:
    """Return the package or module of the project that a file belongs to, as in MAY_IMPORT."""
    return path.relative_to(PACKAGE).parts[0].partition(".")[0]


def imports(path: Path) -> Iterator[tuple[str, str]]:
    """Yield ("ours", name) or ("other", top module) for each import of a file, also inside functions."""
    package = ["fastpaxos_live", *path.relative_to(PACKAGE).parts[:-1]]
    for node in ast.walk(ast.parse(path.read_text())):
        names = []
        if isinstance(node, ast.Import):
            names = [alias.name.split(".") for alias in node.names]
        elif isinstance(node, ast.ImportFrom):
            base = package[: len(package) - node.level + 1] if node.level else []
            base = base + (node.module.split(".") if node.module else [])
            names = [[*base, alias.name] for alias in node.names]
        for name in names:
            if name[0] != "fastpaxos_live":
                yield "other", name[0]
            else:
                known = len(name) > 1 and not name[1].startswith("__version")
                yield "ours", name[1] if known else "__init__"


@pytest.mark.parametrize("path", [*SPECS, *CONNECTION, *MOVE], ids=lambda path: str(path.stem))
def test_specifications_have_one_statement_a_line(path: Path) -> None:
    """One statement a line; only a definition has its result on the line of its name."""
    lines = path.read_text().splitlines()
    starts = [node.lineno for node in ast.walk(ast.parse("\n".join(lines))) if isinstance(node, ast.stmt)]
    crowded = {number for number in starts if starts.count(number) > 1}
    assert [line for number, line in enumerate(lines, 1) if number in crowded and ": return " not in line] == []


def python_functions(path: Path) -> Iterator[tuple[str, int]]:
    for node in ast.walk(ast.parse(path.read_text())):
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            yield node.name, (node.end_lineno or node.lineno) - node.lineno + 1


def cython_functions(path: Path) -> Iterator[tuple[str, int]]:
    """By indentation: from the line that defines a function to the last one that is deeper."""
    name, indent, start, last = "", -1, 0, 0
    for number, line in enumerate(path.read_text().splitlines(), 1):
        if not line.strip():
            continue
        depth = len(line) - len(line.lstrip())
        if name and depth <= indent and not line.lstrip().startswith(")"):
            yield name, last - start + 1
            name = ""
        found = re.match(r"\s*(?:def|cp?def(?! class))\b[^=]*?(\w+)\(", line)
        if not name and found:
            name, indent, start = found[1], depth, number
        last = number
    if name:
        yield name, last - start + 1


def test_length_of_functions() -> None:
    long = [
        f"{path.relative_to(ROOT)}: {name} has {lines} lines"
        for suffixes, functions in (
            ((".py",), python_functions),
            ((".pyx", ".pxi"), cython_functions),
        )
        for path in sources(*suffixes)
        for name, lines in functions(path)
        if lines > FUNCTION_MAX
    ]
    assert long == []


def test_imports_run_down() -> None:
    wrong = [
        f"{path.relative_to(ROOT)} imports {name}"
        for path in sorted(PACKAGE.rglob("*.py"))
        if (allowed := MAY_IMPORT.get(name_of(path))) is not None
        for kind, name in imports(path)
        if kind == "ours" and name not in allowed
    ]
    assert wrong == []


def test_the_product_does_not_import_the_reference() -> None:
    names = {("ours", "reference"), ("ours", "reference_core")}
    paths = [path for path in PACKAGE.rglob("*.py") if names & {*imports(path)}]
    compiled = re.compile(r"^ *from [\w.]*\breference", re.M)
    paths += [path for path in PACKAGE.rglob("*.p[xy][xi]") if compiled.search(path.read_text())]
    assert set(map(name_of, paths)) == {"reference", "reference_core", "sim", "mutants"}


def test_commands_reach_no_server_by_themselves() -> None:
    assert [path for path in (PACKAGE / "cli").rglob("*.py") if ("other", "redis") in imports(path)] == []


def test_operations_neither_parse_arguments_nor_print() -> None:
    terminal = re.compile(r"\btyper\b|\brich\.(?!filesize)|from rich import|\bprint\(|sys\.std(out|err)")
    assert [path for path in (PACKAGE / "ops").rglob("*.py") if terminal.search(path.read_text())] == []


def modules() -> dict[str, ast.Module]:
    """Return the syntax tree of each module of the project by its dotted name."""
    found = {}
    for folder, root in ((PACKAGE, PACKAGE.parent), (ROOT / "bench", ROOT)):
        for path in folder.rglob("*.py"):
            if GENERATED not in path.parents:
                parts = path.relative_to(root).with_suffix("").parts
                found[".".join(parts[:-1] if parts[-1] == "__init__" else parts)] = ast.parse(path.read_text())
    return found


def imported(name: str, nodes: Iterable[ast.AST], known: Collection[str]) -> set[str]:
    """Return the known modules that this module imports in these nodes; all imports of the project are relative."""
    found = set()
    is_package = any(other.startswith(f"{name}.") for other in known)
    package = name.split(".") if is_package else name.split(".")[:-1]
    for node in nodes:
        if isinstance(node, ast.ImportFrom) and node.level:
            base = ".".join([*package[: len(package) - node.level + 1], *([node.module] if node.module else [])])
            found |= {f"{base}.{alias.name}" if f"{base}.{alias.name}" in known else base for alias in node.names}
    return found & set(known)


def circles(graph: dict[str, set[str]]) -> set[str]:
    """Return the modules that import themselves through others."""
    def reached(name: str) -> set[str]:
        seen: set[str] = set()
        waiting = [name]
        while waiting:
            new = graph[waiting.pop()] - seen
            seen |= new
            waiting += new
        return seen

    return {name for name in graph if name in reached(name)}


def test_no_imports_go_in_circles() -> None:
    """Also none that only a type checker sees."""
    trees = modules()
    assert circles({name: imported(name, ast.walk(tree), trees) - {name} for name, tree in trees.items()}) == set()


def test_what_wheels_are_without_is_imported_when_it_is_asked_for() -> None:
    tree = ast.parse((ROOT / "setup.py").read_text())
    workshop = next(
        ast.literal_eval(node.value)
        for node in tree.body
        if isinstance(node, ast.Assign) and ast.unparse(node.targets[0]) == "WORKSHOP"
    )
    program = f"""
import pkgutil, sys
from importlib import import_module
for name in {sorted(workshop)}:
    sys.modules[name] = None
for module in pkgutil.walk_packages(import_module("fastpaxos_live").__path__, "fastpaxos_live."):
    if module.name not in {sorted(workshop)} and not module.name.endswith("__main__") and ".spec." not in module.name:
        import_module(module.name)
"""
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    gone = [name for name in workshop if not list(PACKAGE.parent.glob(name.replace(".", "/") + "*"))]
    assert gone == []


def test_nothing_below_the_server_touches_the_outside() -> None:
    wrong = []
    for path in sorted(PACKAGE.rglob("*.py")):
        name = name_of(path)
        if name not in BELOW_SERVER:
            continue
        forbidden = OUTSIDE_WORLD - ({"os"} if name in READS_ENVIRONMENT else set())
        wrong += [f"{path}: {module}" for kind, module in imports(path) if module in forbidden]
        wrong += [
            f"{path}: open()"
            for node in ast.walk(ast.parse(path.read_text()))
            if isinstance(node, ast.Call) and getattr(node.func, "id", "") == "open"
        ]
    assert wrong == []


def foreign_privates(code: str) -> list[str]:
    """Return the underscored names that this code takes from another object or module."""
    found = []
    for node in ast.walk(ast.parse(code)):
        if isinstance(node, ast.Attribute) and ast.unparse(node.value) not in ("self", "cls"):
            found.append(node.attr)
        elif isinstance(node, ast.ImportFrom):
            found += [alias.name for alias in node.names]
    of_tuples = ("_replace", "_asdict", "_fields", "_make")
    return [name for name in found if name.startswith("_") and not name.startswith("__") and name not in of_tuples]


def test_the_service_and_the_configuration_use_only_public_members() -> None:
    assert foreign_privates("from a import _b\nself._c._d(self._e)") == ["_b", "_d"]
    paths = [path for folder in ("service", "config") for path in sorted((PACKAGE / folder).rglob("*.py"))]
    assert [(path.name, name) for path in paths for name in foreign_privates(path.read_text())] == []


def test_the_simulator_has_no_sockets_threads_or_loops() -> None:
    forbidden = {"asyncio", "uvloop", "socket", "select", "ssl", "threading"}
    wrong = [
        f"{path.name}: {module}"
        for path in sorted((PACKAGE / "sim").rglob("*.py"))
        for kind, module in imports(path)
        if module in forbidden
    ]
    assert wrong == []


def test_the_simulator_drives_the_product_as_it_is() -> None:
    """No subclass of a product's class in it, and nothing of the product's is replaced."""
    wrong = []
    for path in sorted((PACKAGE / "sim").rglob("*.py")):
        tree = ast.parse(path.read_text())
        product = {
            alias.asname or alias.name
            for node in ast.walk(tree)
            if isinstance(node, ast.ImportFrom) and node.level == 3
            for alias in node.names
        }
        for node in ast.walk(tree):
            if isinstance(node, ast.ClassDef):
                bases = {root_name(base) for base in node.bases}
                wrong += [f"{path.name}: class {node.name}({base})" for base in bases & product]
            targets = node.targets if isinstance(node, ast.Assign) else []
            patched = {root_name(target) for target in targets if isinstance(target, ast.Attribute)}
            wrong += [f"{path.name}: assigns to an attribute of {name}" for name in patched & product]
            if isinstance(node, ast.Call) and root_name(node.func) == "setattr":
                wrong.append(f"{path.name}: setattr")
    assert wrong == []


def root_name(node: ast.expr) -> str:
    """Return the `a` of `a.b.c`."""
    while isinstance(node, ast.Attribute):
        node = node.value
    return node.id if isinstance(node, ast.Name) else ""


def test_the_core_makes_no_system_call() -> None:
    for path in [PACKAGE / "_core.pyx", GENERATED / "machines.pxi", *CORE.rglob("*.p*")]:
        text = path.read_text().replace(NO_IO, "").replace(RESIDENT, "").replace(NO_CALL, "").replace(AT_THE_END, "")
        text = EXACT_MATH.sub("", text).replace("cimport cython\n", "")  # directives
        modules = re.findall(r"^\s*(?:from\s+([\w.]+)\s+cimport|cimport\s+([\w.]+))", text, re.M)
        assert {a or b for a, b in modules} <= C_LIBRARY, path
        headers = re.findall(r"^\s*(?:cdef extern from|#include) [\"<](.+)[\">]", text, re.M)
        assert set(headers) <= C_HEADERS, path
        assert not re.search(r"^\s*(from|import) (?!libc)\w", text, re.M), path


def included(path: Path) -> Iterator[Path]:
    """Yield the files that a file includes, directly or through others."""
    for name in re.findall(r'^include "(.+)"', path.read_text(), re.M):
        file = (path.parent / name).resolve()
        yield file
        yield from included(file)


def test_every_file_of_the_core_is_included_once() -> None:
    files = {*CORE.rglob("*.p*"), *GENERATED.glob("*.pxi")}
    assert sorted(included(PACKAGE / "_core.pyx")) == sorted(files - {GENERATED / "mutants.pxi"})


def test_the_map_of_the_hot_path_has_no_gap() -> None:
    code = "\n".join(re.sub("#.*", "", path.read_text()) for path in PACKAGE.rglob("*.p[xy][xi]"))

    def body(name: str) -> str:
        definitions = re.findall(rf"^(( *)c?def [^=\n]*\b{name}\(.*\n(?:\2[ )].*\n|\n)+)", code, re.M)
        assert definitions, name
        return "".join(text for text, _ in definitions)

    last = {}  # by indentation
    lines = re.findall(r"^( +)(\w+(?: ~?> \w+)+)", (PACKAGE / "_core.pyx").read_text().split('"""')[1], re.M)
    for indent, chain in lines:
        words = [last[len(indent) - 2], ">", *chain.split()] if last else chain.split()
        for caller, arrow, name in zip(words[::2], words[1::2], words[2::2], strict=False):
            assert body(name) and (arrow == "~>" or re.search(rf"\b{name}\(", body(caller))), (caller, name)
        last[len(indent)] = words[-1]
    assert len(lines) > 15


def test_no_function_of_compiled_code_is_dead() -> None:
    """A compiler does not warn about unused inline functions."""
    files = [*sources(".pyx", ".pxd", ".pxi"), *GENERATED.glob("*.pxi")]
    texts = {path: re.sub(r"#.*", "", path.read_text()) for path in files}
    everything = "\n".join(text for path, text in texts.items() if path.suffix != ".pxd")
    words: dict[str, int] = {}
    for word in re.findall(r"\w+", everything):
        words[word] = words.get(word, 0) + 1
    dead = [
        f"{path.relative_to(ROOT)}: {name}"
        for path, text in texts.items()
        if GENERATED not in path.parents
        for name in re.findall(r"^\s*cdef (?!class|struct|enum|extern)[^=\n]*?(\w+)\(", text, re.M)
        if words.get(name, 0) < 2
    ]
    assert dead == []


def part_of(path: Path) -> str:
    part = f"{path.parent.name}/{path.stem}"
    return f"codec/{path.stem}" if part in FORMATS else part


def test_core_and_reference_mirror_each_other() -> None:
    core = {part_of(path) for path in CORE_FILES if path.parent.name != "base"}
    python = {part_of(path) for path in [*REFERENCE.glob("*/*[!_].py"), *PACKAGE.glob("codec/*[!_].py")]}
    assert (core - python, python - core) == (C_ONLY, PYTHON_ONLY)


def test_modules_within_packages_have_plain_names() -> None:
    paths = [path.relative_to(root) for root in (PACKAGE, ROOT / "bench") for path in root.glob("*/**/*.py")]
    stand_ins = {"_explore.py"}  # for the extension of that name, until it is compiled
    assert [path for path in paths if re.search(r"/_[a-z]", str(path)) and path.name not in stand_ins] == []


def enums(path: Path) -> dict[str, int]:
    """Return the constants of all C enums in a file of the core."""
    constants: dict[str, int] = {}
    value, inside = -1, False
    for line in path.read_text().splitlines():
        code = line.partition("#")[0].rstrip()
        if code and not code.startswith(" "):
            inside, value = code.startswith("cdef enum"), -1
        elif code and inside:
            name, _, given = code.strip().partition(" = ")
            value = eval(given, vars(operations) | types.DEFINED | constants) if given else value + 1
            constants[name] = value
    return constants


def constants(module: object) -> dict[str, int]:
    return {name: value for name, value in vars(module).items() if name.isupper() and type(value) is int}


def test_constants_are_the_same_in_both_cores() -> None:
    for path in CORE_FILES:
        if path.parent.name != "base" and part_of(path) not in C_ONLY:
            package = "fastpaxos_live" if part_of(path).startswith("codec/") else "fastpaxos_live.reference"
            compiled, named = enums(path), constants(import_module(f"{package}.{part_of(path).replace('/', '.')}"))
            assert [name for name in compiled.keys() & named.keys() if compiled[name] != named[name]] == [], path


def test_the_machines_have_the_same_names_in_both_cores() -> None:
    assert _core.ROW_NAMES == machines.ROWS
    assert _core.MESSAGE_NAMES == machines.MESSAGES
    assert _core.SNAPSHOT_NAMES == machines.SNAPSHOT


def test_layers_within_the_reference() -> None:
    for folder, below in BELOW.items():
        for path in (REFERENCE / folder).glob("*.py"):
            assert set(re.findall(r"^ *from \.\.(\w+)", path.read_text(), re.M)) <= below, path


def upward(layer: str, code: str) -> list[str]:
    """Names of other layers that code of this one must not know."""
    forbidden = {
        "log": r"\b(?:db|resp|replica|client|batch)_\w+",
        "store": r"\b(?:log|paxos|disk|resp|replica|client|batch)_\w+",
        "commands": r"\b(?:log|paxos|disk|replica|client|batch)_\w+",
    }
    pattern = forbidden.get(layer)
    return re.findall(pattern, re.sub(r'#.*|"[^"]*"', "", code)) if pattern else []


def test_layers_within_the_core() -> None:
    assert [(part_of(path), name) for path in CORE_FILES for name in upward(path.parent.name, path.read_text())] == []


def test_an_upward_call_is_seen() -> None:
    assert upward("log", "    client_resume(replica, c)") == ["client_resume"]
    assert upward("log", "    log.host.deliver(log.host.self, 1, value, size)") == []
    assert upward("store", "    log_propose(log, value)") == ["log_propose"]


def reaches_of_the_core(code: str) -> list[str]:
    """Return the fields and functions of the log that this code uses although they do not belong to its interface."""
    code = re.sub(r'#.*|"[^"\n]*"', "", code)
    functions = r"\b(?:paxos|disk|acceptor|election|coordinator|reign|boost)_\w+\("
    return re.findall(rf"\b(?:replica|state|m|member|self)\.log\.\w+|{functions}", code)


def reaches_of_the_reference(code: str) -> list[str]:
    """Do the same for Python: return each attribute that is no method of `PaxosLog`."""
    return [
        node.attr
        for node in ast.walk(ast.parse(code))
        if isinstance(node, ast.Attribute) and not callable(getattr(PaxosLog, node.attr, None))
        and getattr(node.value, "attr", getattr(node.value, "id", "")) in ("log", "_log")
    ]  # fmt: skip


def test_the_log_is_used_through_its_interface() -> None:
    for root, reaches in ((CORE, reaches_of_the_core), (REFERENCE, reaches_of_the_reference)):
        for path in [*root.glob("replica/*.py*"), *root.glob("api/*.py*")]:
            assert path.stem == "probe" or reaches(path.read_text()) == [], path
    assert reaches_of_the_core((PACKAGE / "_core.pyx").read_text()) == []


def test_who_goes_round_the_door_is_seen() -> None:
    assert reaches_of_the_core("    replica.log.applied += 1") == ["replica.log.applied"]
    assert reaches_of_the_core("    paxos_apply_chosen(&replica.log)") == ["paxos_apply_chosen("]
    assert reaches_of_the_core("    if log_applied(&replica.log) > replica.settings.log.beat_us:") == []
    assert reaches_of_the_reference("self.log.entries.applied") == ["entries"]
    assert reaches_of_the_reference("log.now") == ["now"]
    assert reaches_of_the_reference("self.log.applied()") == []


def public(kind: type) -> set[str]:
    return {name for name in dir(kind) if not name.startswith("_")}


@pytest.mark.parametrize("module", [_core, reference_core], ids=["cython", "python"])
def test_both_cores_have_the_interface(module: object) -> None:
    for name in ("Replica", "LogMember"):
        asked = public(getattr(interfaces, name))
        assert asked <= public(getattr(module, name))
        if module is _core:
            assert public(getattr(_core, name)) - {"drain_packed_notices"} == asked  # for the compiled pushes


def test_the_text_speaks_of_the_project_only() -> None:
    usual = "bin|dev|etc|lib|mnt|opt|proc|run|srv|sys|usr|var|fastpaxos_live|snapshot|undo|v3"  # the last are in URLs
    of_tests = "1|api\\w*|archive|bootstrap|cells|data|execute|goog|home|no|runAsNonRoot|se|state|x"
    files = [*sources(".py", ".pyi", ".pyx", ".pxd", ".pxi"), *(ROOT / "docs").rglob("*.md")]
    files += [*ROOT.glob("*.md"), ROOT / "Makefile", ROOT / "pyproject.toml"]
    wrong = []
    for path in files:
        allowed = f"{usual}|{of_tests}" if path.is_relative_to(ROOT / "tests") else usual
        leaks = rf"(?<![\w.}}>)\]*/:])/(?!(?:{allowed})/)\w+/\w|TOD[O]|FIXM[E]|NotImplemented[E]rror"
        wrong += [f"{path.relative_to(ROOT)}: {found}" for found in re.findall(leaks, path.read_text())]
    assert wrong == []
