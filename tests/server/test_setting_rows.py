"""All that follows from a row of the table of settings."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import structlog
from structlog.testing import capture_logs
from tests.access.guarded import OK
from tests.kit import ROOT
from tests.releases.recorded import shown
from tests.server.test_cell_settings import opened, values
from tests.server.test_config import GOOD

from fastpaxos_live.config.cell import ConfigError, parse_config
from fastpaxos_live.config.environment import misspelled_variables
from fastpaxos_live.config.inherited import inherited
from fastpaxos_live.config.settings import SETTINGS
from fastpaxos_live.service.settings import Settings
from fastpaxos_live.spec.levels import LEVEL_MAX, LEVEL_MIN

TOY = (
    (
        "config/settings.py",
        "    wait_master_ms: ",
        'toy_ms: Annotated[int, _within(1, 99, "A toy."), _of_cell("toy")] = 5',
    ),
    (
        "service/service.py",
        '        settings.restrict("maxclients"',
        'settings.subscribe(lambda: self._host.runtime.log.info("a toy", ms=settings.number("toy")), "toy")',
    ),
)
USE_OF_TOY = """
from pathlib import Path
from tests.cell.test_join import Joiner, ask, founded
from tests.lint.tables import changeable, settings
from fastpaxos_live.testing import Cell

with Cell("file", 1, limits={"toy_ms": 7}) as cell:
    port = founded(cell).ports[1]
    assert cell.client(1).config_get("toy") == {"toy": "7"}
    joiner = Joiner(Path.cwd(), "new", port)
    try:
        joiner.wait_for("ms=7")
        assert ask(port, "CONFIG", "SET", "toy", "8") == b"OK"
        joiner.wait_for("ms=8")
        assert cell.info(1)["settings_of_cell"] == {"toy": 8}
    finally:
        joiner.kill()
with Cell("variable", 1, limits={"toy_ms": 7}, env={1: {"FASTPAXOS_TOY_MS": "9"}}) as cell:
    assert cell.client(1).config_get("toy") == {"toy": "9"}
assert "#### `toy_ms`\\n\\nA toy. The default is 5 (range: 1 to 99). CONFIG calls it `toy`." in settings()
assert "configuration.md#toy_ms" in changeable("cell")
"""


def config(more=""):
    return parse_config(GOOD + more, Path("/cell.toml"))


@pytest.mark.long
def test_a_row_and_its_reader_are_all_that_a_setting_needs(tmp_path):
    package = tmp_path / "src/fastpaxos_live"
    shutil.copytree(ROOT / "src/fastpaxos_live", package)
    for file, before, line in TOY:
        text = (package / file).read_text()
        assert text.count(before) == 1
        indent = before.removesuffix(before.lstrip())
        (package / file).write_text(text.replace(before, f"{indent}{line}\n{before}"))
    environ = {**os.environ, "PYTHONPATH": os.pathsep.join([str(package.parent), str(ROOT)])}
    done = subprocess.run([sys.executable, "-c", USE_OF_TOY], cwd=tmp_path, env=environ, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr


def test_a_key_that_the_last_release_lacks_has_the_next_level():
    known = shown("setting")
    for setting in SETTINGS:
        is_known = f"setting {setting.table}.{setting.key}" in known
        assert setting.use.level == (LEVEL_MIN if is_known else LEVEL_MAX), setting.key


def test_a_joiner_inherits_all_but_the_settings_of_a_machine():
    tables, withheld = inherited(config('[redis]\nversion = "8.4"\n'), LEVEL_MIN)
    assert tables["redis"]["version"] == "8.4.0" and not withheld
    assert {"cluster", "cells_per_machine"} <= tables["cell"].keys() and "listen" not in tables["cell"]


@pytest.mark.parametrize(
    ("line", "cause"),
    [
        ('version = "eight"', "expected a version such as 8.4.0"),
        ('maxmemory-policy = "allkeys-lru"', "needs .limits. memory_bytes_max"),
        ('maxmemory-policy = "lru"', "maxmemory-policy"),
        ("maxmemory = 5", "memory_bytes_max"),
        ('client-output-buffer-limit = "pubsub 1"', "Wrong number of arguments"),
    ],
)
def test_a_wrong_setting_of_redis_gets_its_cause(line, cause):
    with pytest.raises(ConfigError, match=cause):
        config(f"[redis]\n{line}\n")


def test_the_reported_version_is_a_setting_of_the_cell():
    cell = opened()
    assert b"redis_version:7.4.0\r\n" in cell.ask("other", "INFO server")
    assert cell.ask("follower", "CONFIG SET redis-version 8.4") == OK
    assert b"redis_version:8.4.0\r\n" in cell.ask("other", "INFO server")
    assert b"version\r\n$5\r\n8.4.0\r\n" in cell.ask("master", "HELLO 2")


@pytest.mark.parametrize("command", ["CONFIG", "FPL.CONFIG"])
def test_sizes_have_the_units_of_the_file_and_of_redis(command):
    cell = opened()
    for size, number in ("2GiB", 2 << 30), ("1.5gb", 3 << 29), ("1g", 10**9):
        assert cell.ask("master", f"{command} SET maxmemory {size}") == OK
        assert values(cell, "maxmemory") == [str(number)] * 3
    for size in "-1", "x":
        assert b"must be a memory value" in cell.ask("master", f"{command} SET maxmemory {size}")
    with capture_logs() as lines:
        assert cell.ask("master", f"{command} SET maxmemory ''") == OK
    assert [line["event"] for line in lines[:2]] == ["dangerous request", "an empty size counts as 0"]


def test_sizes_and_durations_of_redis_have_units():
    redis = config('[redis]\ntimeout = "5m"\nslowlog-log-slower-than = "2ms"\nhash-max-listpack-value = "1kb"\n').redis
    assert (redis.timeout, redis.slowlog_log_slower_than, redis.hash_max_listpack_value) == (300, 2000, 1024)


def test_a_variable_with_a_name_of_redis_gets_the_right_one():
    [warning] = misspelled_variables({"FASTPAXOS_REDIS_MAXMEMORY": "1gb"})
    assert warning.endswith("'FASTPAXOS_MEMORY_BYTES_MAX'?")


def test_a_restore_does_not_let_the_file_obey_again():
    cell = config("[redis]\nobey-appendfsync = true\n")
    settings = Settings(cell, cell.replica("r1"), 0, structlog.get_logger())
    settings.take_logged({"obey_appendfsync": "no", "obey_generation": "0"}, generation=7)
    assert settings["obey_appendfsync"] == "no"


def test_a_trial_holds_only_in_its_own_generation_and_above_the_lasting_values():
    cell = config("")
    logged = {"window": "2", "trial:window": "3", "trial:fsync": "never", "trial_until": "1", "trial_generation": "7"}
    for generation, in_force in (7, ("3", "never")), (8, ("2", "always")):
        settings = Settings(cell, cell.replica("r1"), 0, structlog.get_logger())
        settings.take_logged(logged, generation)
        assert (settings["window"], settings["fsync"]) == in_force
        assert [(row.name, row.value) for row in settings.logged_rows] == [("window", "2")]
        settings.take_logged({"window": "2"}, generation)
        assert (settings["window"], settings["fsync"], settings.trial_rows) == ("2", "always", ())
