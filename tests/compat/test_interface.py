"""A program that was written against a release keeps working. tests/bench checks the keys of the benchmarks."""

import subprocess
import sys
from functools import reduce
from importlib import import_module
from pathlib import Path

import pytest
from tests.compat import interface
from tests.compat.recorded import RELEASES, recorded

import fastpaxos_live
from fastpaxos_live.server.config import CellConfig, Lease, Limits, parse_fsync
from fastpaxos_live.smc.__main__ import main as smc

each_release = pytest.mark.parametrize("release", RELEASES, ids=lambda path: path.name)

# Inner steps of the program whose job does not exist today, so that no alias could do it.
GONE = {
    # a handshake without proofs, and the parts of a core that read its frames and values
    "log.handshake:decode_hello", "log.handshake:encode_hello", "log.handshake:hello_length", "sim.handshake:is_whole",
    "reference.log_paxos:AtHand", "reference.replica_client:operations",
    # patterns as regular expressions
    "server.commands:glob", "server.commands:glob_class",
    # steps of `up` and of `import`
    "cli.local:write_draft", "cli.import_:is_string", "cli.import_:refusal", "cli.import_:short_strings",
    "cli.import_:strings",
    # separate rules for the speed of a snapshot
    "server.pace:haste_for_log", "server.pace:haste_for_memory",
}  # fmt: skip


def look_up(name):
    module, _, path = name.partition(":")
    return reduce(getattr, path.split(".") if path else [], import_module(module))


def exists(name):
    try:
        look_up(name)
    except (ImportError, AttributeError):
        return False
    return True


@each_release
def test_modules_functions_and_classes_import(release):
    names = [line.split()[1] for line in recorded(release, "module", "name")]
    assert len(names) > 500
    assert [name for name in names if exists(name) == (name.removeprefix("fastpaxos_live.") in GONE)] == []


def accepts(old, new):
    """Return whether each call that fits the old parameters fits the new ones."""
    bare = {word.strip("*=") for word in old}
    positions = [[word.strip("=") for word in words if word[0] != "*"] for words in (old, new)]
    required = {word.strip("*") for word in new if word[-1] != "="}
    return (
        positions[1][: len(positions[0])] == positions[0]
        and bare <= {word.strip("*=") for word in new}
        and required <= {word.strip("*") for word in old if word[-1] != "="}
    )


@pytest.mark.parametrize(
    ("new", "fits"),
    [("a b= *c=", True), ("a= b= c= d=", True), ("b= a *c=", False), ("a b *c=", False), ("a b=", False),
     ("a b= *c= *d", False), ("a *b= *c=", False)],
)  # fmt: skip
def test_a_changed_signature_is_seen(new, fits):
    assert accepts(["a", "b=", "*c="], new.split()) == fits


@each_release
def test_the_library_takes_the_same_arguments(release):
    calls = [line.split()[1:] for line in recorded(release, "call")]
    assert len(calls) > 50
    refused = [name for name, *old in calls if not accepts(old, interface.parameters(look_up(name)).split())]
    assert refused == ["fastpaxos_live.server.config:CellConfig.__init__"] * (release.name == "d43b661")  # see below


def test_a_configuration_takes_the_positions_of_either_release():
    first = Path("cell.toml"), "name", 1, (), parse_fsync("always"), None, "auto"
    limits, lease = Limits(window=2), Lease(beat_ms=7)
    assert CellConfig(*first, limits, lease) == CellConfig(*first, "lease", 64, None, limits, lease)
    assert CellConfig(*first, limits, lease) == CellConfig(*first, limits=limits, lease=lease)


def test_a_function_that_the_program_does_not_use_works(tmp_path):
    (tmp_path / "keys").write_text('{"key": "k", "value": "v"}\n')
    (entry,) = look_up("fastpaxos_live.cli.import_:from_lines")(str(tmp_path / "keys"))
    assert (entry.key, entry.value) == (b"k", b"v")


@each_release
def test_commands_flags_and_settings_remain(release):
    assert sorted(set(recorded(release, "flag", "setting")) - {*interface.flags(), *interface.settings()}) == []


def test_replies_have_the_same_keys(tmp_path):
    kinds = ("command", "config", "info", "json", "route")
    promised = {line for release in RELEASES for line in recorded(release, *kinds)}
    assert sorted(promised - set(interface.answers(tmp_path))) == []


def test_an_old_path_is_the_module_of_today():
    import fastpaxos_live.log.datadir

    from fastpaxos_live.sim import check

    assert check is import_module("fastpaxos_live.sim.checks.invariants")
    assert fastpaxos_live.log.datadir.DataDir is import_module("fastpaxos_live.disk.datadir").DataDir


def test_a_name_that_never_existed_is_an_error():
    assert not exists("fastpaxos_live.sim.world:Nothing")
    assert not exists("fastpaxos_live.cli:nothing")
    assert not exists("fastpaxos_live.log.nothing")


def test_the_aliases_import_nothing_by_themselves():
    program = "import sys, fastpaxos_live.cli; print(*sorted(m for m in sys.modules if m.startswith('fastpaxos_live')))"
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)
    assert done.stdout.split() == ["fastpaxos_live", "fastpaxos_live._aliases", "fastpaxos_live.cli"]


def test_the_five_machines_of_the_first_release_compile(capsys):
    spec = Path(fastpaxos_live.__file__).parent / "spec"
    assert smc([str(spec / f"{name}.py") for name in ("acceptor", "election", "coordinator", "boost", "reign")]) == 0
    assert capsys.readouterr().out.endswith("no findings\n")


def test_a_planted_bug_runs_under_its_former_name():
    words = ["sim", "--mutant", "expire keys by the own clock", "--plan", "relay", "--seeds", "0:1", "--seconds", "1"]
    done = subprocess.run([sys.executable, "-m", "fastpaxos_live", *words], capture_output=True, text=True)
    assert "violations: " in done.stdout, done.stderr
