"""A program that was written against a release keeps working. tests/bench checks the keys of the benchmarks."""

import re
import subprocess
import sys
import tomllib
from fnmatch import fnmatchcase
from functools import cache, reduce
from importlib import import_module
from inspect import isclass
from pathlib import Path

import pytest
from tests.compat import interface
from tests.compat.recorded import FOLDER, RELEASES, recorded

import fastpaxos_live
from fastpaxos_live._compat.aliases import RENAMED, _Attribute
from fastpaxos_live.config.cell import CellConfig, Lease, Limits, parse_fsync
from fastpaxos_live.smc.__main__ import main as smc

NOT_KEPT = tomllib.loads((FOLDER / "not_kept.toml").read_text())["group"]


def look_up(name):
    module, _, path = name.partition(":")
    return reduce(getattr, path.split(".") if path else [], import_module(module))


def exists(name):
    try:
        look_up(name)
    except (ImportError, AttributeError):
        return False
    return True


@cache
def loss(module, item):
    """Return what today's package lacks of a recorded item: `name`, `name()`, `name(positions)`, or None."""
    name, is_called, words = item.removesuffix(")").partition("(")
    first, _, attribute = name.partition(".")
    if not hasattr(module, first):
        return name
    thing = getattr(module, first)
    if attribute:
        if not hasattr(thing, attribute) and not (isclass(thing) and attribute in interface.attributes(thing)):
            return name
        if is_called and isinstance(getattr(thing, attribute, None), _Attribute):
            return None  # it forwards to a part of an instance
        thing = interface.member(thing, attribute) if is_called else None
    if not is_called:
        return None
    if (new := interface.parameters(thing)) is None:
        return None if callable(thing) else f"{name}()"
    function = (thing.__new__ if issubclass(thing, tuple) else thing.__init__) if isclass(thing) else thing
    if isclass(thing) and getattr(function, "__module__", "").startswith("redis."):
        return None  # the arguments of an inherited constructor depend on the version of redis-py
    keywords = getattr(getattr(function, "func", function), "former_keywords", {})
    old = re.sub(r"\w+", lambda word: keywords.get(word[0], word[0]), words).replace(",", " ").split()
    if accepts(old, new):
        return None
    return f"{name}(positions)" if accepts([f"*{word.lstrip('*')}" for word in old], new) else f"{name}()"


def losses(release):
    for line in recorded(release, "module"):
        _, name, *items = line.split()
        module = import_module(name)
        yield from (f"{name.removeprefix('fastpaxos_live.')}:{lost}" for item in items if (lost := loss(module, item)))


def excuses(entry, lost):
    """Return whether an entry of not_kept.toml covers a loss."""
    module, _, name = lost.partition(":")
    if ":" not in entry:
        return fnmatchcase(module, entry) and (name.isupper() or not name.isidentifier())
    return lost == entry or lost.startswith((f"{entry}.", f"{entry}("))


def test_all_names_and_arguments_remain_but_those_that_are_listed():
    unexcused, used = [], set()
    for release in RELEASES:
        assert len(recorded(release, "module")) > 100
        groups = [group for group in NOT_KEPT if group.get("release", release.name) == release.name]
        entries = [entry for group in groups for entry in group["names"].split()]
        for lost in losses(release):
            found = [entry for entry in entries if excuses(entry, lost)]
            used.update(found)
            unexcused += [] if found else [f"{release.name} {lost}"]
    assert unexcused == []
    assert [entry for group in NOT_KEPT for entry in group["names"].split() if entry not in used] == []


@pytest.mark.parametrize(
    ("item", "lost"),
    [("DataDir.cut(begins)", None), ("DataDir.install(begins,*counts)", None), ("DataDir.alone", None),
     ("NOTHING", "NOTHING"), ("DataDir.nothing", "DataDir.nothing"), ("DataDir.cut()", "DataDir.cut()"),
     ("DataDir.alone()", "DataDir.alone()"), ("check_boot(boot_id,data_dir)", "check_boot(positions)")],
)  # fmt: skip
def test_a_loss_is_seen(item, lost):
    assert loss(import_module("fastpaxos_live.disk.datadir"), item) == lost


def test_each_row_of_the_aliases_leads_somewhere():
    for package, table in (("fastpaxos_live", RENAMED), ("bench", import_module("bench").RENAMED)):
        for name, rows in table.items():
            for row, today in rows.items():
                kind, _, attribute = row.partition(".")
                if "(" not in row:
                    thing = look_up(f"{package}.{name}:{kind}")
                    if attribute and today[0] != "_":
                        assert today.partition(".")[0] in interface.attributes(thing), (name, row)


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


def test_a_configuration_takes_the_positions_of_either_release():
    first = Path("cell.toml"), "name", 1, (), parse_fsync("always"), None, "auto"
    limits, lease = Limits(window=2), Lease(beat_ms=7)
    assert CellConfig(*first, limits, lease) == CellConfig(*first, "lease", 64, None, limits, lease)
    assert CellConfig(*first, limits, lease) == CellConfig(*first, limits=limits, lease=lease)


def promised(*kinds):
    lines = {line for release in RELEASES for line in recorded(release, *kinds)}
    assert {line.split()[0] for line in lines} == set(kinds)
    return lines


def test_commands_flags_settings_and_their_defaults_remain():
    raised = {"default limits.value_bytes_max 8388608"}  # what was accepted stays so
    assert Limits().value_bytes_max >= 8388608
    assert sorted(promised("flag", "setting", "default") - raised - {*interface.flags(), *interface.settings()}) == []


def test_replies_have_the_same_keys(tmp_path):
    kinds = ("command", "config", "info", "json", "metric", "route")
    assert sorted(promised(*kinds) - set(interface.answers(tmp_path))) == []


@pytest.mark.long
def test_the_replies_of_a_cluster_have_the_same_keys(tmp_path):
    assert sorted(promised("cluster") - set(interface.cluster_answers(tmp_path))) == []


def test_an_old_path_is_the_module_of_today():
    import fastpaxos_live.log.datadir

    from fastpaxos_live.sim import check

    assert check is import_module("fastpaxos_live.sim.checks.invariants")
    assert fastpaxos_live.log.datadir.DataDir is import_module("fastpaxos_live.disk.datadir").DataDir


@pytest.mark.parametrize(
    ("old", "today"),
    [("fastpaxos_live.peers._tokens", "fastpaxos_live.peers.tokens"), ("bench.load._traffic", "bench.load.traffic"),
     ("fastpaxos_live.host._cluster.slots", "fastpaxos_live.host.cluster.slots"),
     ("fastpaxos_live.cli._cluster.moves", "fastpaxos_live.ops.cluster.moves")],
)  # fmt: skip
def test_a_path_with_an_underscore_is_the_module_of_today(old, today):
    assert import_module(old) is import_module(today)
    assert import_module(old).__name__ == today


def test_nothing_below_an_underscore_is_recorded():
    modules = [name for name, _ in interface.modules()]
    assert "fastpaxos_live.client" in modules and [name for name in modules if "._" in name] == []
    assert (interface._call(lambda a, _b=0, c=0: a), interface._call(lambda a, _b: a)) == ("(a,*c=)", "")


def test_a_name_that_never_existed_is_an_error():
    assert not exists("fastpaxos_live.sim.world:Nothing")
    assert not exists("fastpaxos_live.cli:nothing")
    assert not exists("fastpaxos_live.log.nothing")
    assert not exists("fastpaxos_live.host._nothing")
    assert not exists("fastpaxos_live.host._cluster.nothing")


def test_the_aliases_import_nothing_by_themselves():
    program = "import sys, fastpaxos_live.cli; print(*sorted(m for m in sys.modules if m.startswith('fastpaxos_live')))"
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)
    own = {"", "._compat", "._compat.aliases", ".cli", ".cli.output", ".cli.output.listener", ".ops", ".ops.feedback"}
    assert {name.removeprefix("fastpaxos_live") for name in done.stdout.split()} == own


def test_the_five_machines_of_the_first_release_compile(capsys):
    spec = Path(fastpaxos_live.__file__).parent / "spec"
    assert smc([str(spec / f"{name}.py") for name in ("acceptor", "election", "coordinator", "boost", "reign")]) == 0
    assert capsys.readouterr().out.endswith("no findings\n")


@pytest.mark.long
def test_a_planted_bug_runs_under_its_former_name():
    words = ["sim", "--mutant", "expire keys by the own clock", "--plan", "relay", "--seeds", "0:1", "--seconds", "1"]
    done = subprocess.run([sys.executable, "-m", "fastpaxos_live", *words], capture_output=True, text=True)
    assert "violations: " in done.stdout, done.stderr
