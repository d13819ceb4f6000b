"""Settings from the environment."""

from dataclasses import replace
from pathlib import Path

import pytest

from fastpaxos_live.config.cell import Address, CellConfig, ConfigError, load_config
from fastpaxos_live.config.environment import (
    KNOWN,
    LINKS,
    SETTINGS,
    ignored_by_up,
    load_settings,
    local_environment,
    misspelled_variables,
)
from fastpaxos_live.config.secret import cell_secret

DIGITS = "0123456789abcdef" * 4
ALONE = {"REPLICAS": "a=127.0.0.1, b=127.0.0.1", "CELL_ID": "1f", "DATA": "/data"}
FILE = """
[cell]
name = "test"
id = 31
core = "python"
secret = "secret"
[[replica]]
name = "a"
client = "127.0.0.1:7001"
peer = "127.0.0.1:8001"
admin = "127.0.0.1:9001"
data = "/a"
[[replica]]
name = "b"
client = "127.0.0.1:7002"
peer = "127.0.0.1:8002"
admin = "127.0.0.1:9002"
data = "/b"
[limits]
past_s = 5
window = 4
"""


def prefixed(**values: str) -> dict[str, str]:
    return {f"FASTPAXOS_{key}": value for key, value in values.items()}


def alone(**values: str) -> CellConfig:
    return load_settings(None, "b", prefixed(**ALONE | values))


@pytest.fixture
def path(tmp_path: Path) -> Path:
    (tmp_path / "cell.toml").write_text(FILE)
    return tmp_path / "cell.toml"


def test_no_variable_is_ambiguous_or_looks_like_a_service_link() -> None:
    assert len(KNOWN) == len(set(KNOWN))
    assert [name for name in KNOWN if LINKS.search(name)] == []
    assert [each.key for each in SETTINGS if not each.variables] == ["core", "name"]


@pytest.mark.parametrize("table", ["limits", "lease"])
def test_each_number_has_its_variables(table: str) -> None:
    for setting in (each for each in SETTINGS if each.table == table):
        default = setting.field.default
        value = 0 if default is True else default + (4096 if "bytes" in setting.key else 1)
        for variable in setting.variables:
            cell = load_settings(None, "b", prefixed(**ALONE) | {variable: str(value)})
            assert getattr(getattr(cell, table), setting.field.name) == value


def test_variables_replace_the_files_values_and_no_others(path: Path) -> None:
    cell = load_settings(path, "b", prefixed(
        FSYNC="Interval:2s", LIMITS_RETENTION_S="1h", MEMORY_BYTES_MAX="64MiB", DATA="/d$$", READS="QUORUM",
        ALIGN="4096", CORE="cython", CELL_NAME="Other", WINDOW=""))
    assert (str(cell.fsync), cell.reads, cell.align, cell.name) == ("interval:2000", "quorum", 4096, "Other")
    assert (cell.limits.retention_s, cell.limits.memory_bytes_max, cell.limits.window) == (3600, 64 << 20, 4)
    assert [str(replica.data) for replica in cell.replicas] == ["/a", "/d$"]
    assert (cell.core, cell.bootstrap) == ("python", "all")


def test_the_file_alone_is_read_as_ever(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("FASTPAXOS_WINDOW", "9")
    assert load_settings(path, "a").limits.window == 9
    assert load_config(path) == load_settings(path, "a", {})


def test_a_cell_without_a_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    cell = alone(
        REPLICAS="a=A.example,b=[fd00::2]:7100", INSECURE="Yes", DATA="here", SECRET=DIGITS, LISTEN_CLIENT="*:6379",
        CLIENT="nat:1, nat:2")
    assert (cell.name, cell.id, cell.bootstrap) == ("fastpaxos", 31, "all")
    assert [each.text() for each in cell.replicas] == [
        "a nat:1 a.example:8001 a.example:9001", "b nat:2 [fd00::2]:8100 [fd00::2]:9100"]
    assert cell.replica("b").data == tmp_path / "here"
    assert [each.listen for each in cell.replicas] == [{}, {"client": (Address("*", 6379),)}]
    assert cell_secret(cell, new=True) == bytes.fromhex(DIGITS)
    assert repr(cell) == repr(replace(cell, secret_value=None))


def test_the_list_of_replicas_keeps_the_files_directories(path: Path) -> None:
    cell = load_settings(path, "b", prefixed(REPLICAS="a=localhost:5000,b=localhost:5001"))
    assert [(each.client.port, str(each.data)) for each in cell.replicas] == [(5000, "/a"), (5001, "/b")]


@pytest.mark.parametrize("form", [" {} ", "{}\n", "{}\r", '"{}"', "'{}'"])
def test_values_as_templates_and_env_files_leave_them(form: str) -> None:
    values = ALONE | {"SECRET": DIGITS, "WINDOW": "2", "INSECURE": "false"}
    assert alone(**{key: form.format(value) for key, value in values.items()}) == alone(**values)


@pytest.mark.parametrize(("values", "message"), [
    ({"WINDOW": "65"}, "FASTPAXOS_WINDOW: expected a whole number from 0 to 64, not '65'"),
    ({"INSECURE": "maybe"}, "FASTPAXOS_INSECURE: expected true or false, not 'maybe'"),
    ({"MEMORY_BYTES_MAX": "lots"}, "FASTPAXOS_MEMORY_BYTES_MAX: 'lots'"),
    ({"FSYNC": "often"}, "FASTPAXOS_FSYNC: fsync 'often': expected always"),
    ({"CELL_ID": "xyz"}, "FASTPAXOS_CELL_ID: 'xyz' is not"),
    ({"CELL_ID": "", "DATA": " "}, "give the cell's file with --config, or set FASTPAXOS_CELL_ID, FASTPAXOS_DATA"),
    ({"PAST_S": "1", "RETENTION_S": "2"}, "FASTPAXOS_RETENTION_S and FASTPAXOS_PAST_S are the same setting"),
    ({"MASTER_MS": "500", "REPLICA_MS": "500"}, "FASTPAXOS_MASTER_MS: 500 is too close to replica_ms"),
    ({"REPLICAS": "a=h,bb=h"}, "FASTPAXOS_REPLICAS: no replica is called 'b'; did you mean 'bb'?"),
    ({"REPLICAS": "a=h,b=0.0.0.0"}, "FASTPAXOS_REPLICAS: b: '0.0.0.0' is not an address"),
    ({"REPLICAS": "a=h,b=i"}, "FASTPAXOS_REPLICAS: client of 'a': h:7001 is open to other machines and there is no "
     "authentication; FASTPAXOS_INSECURE=true allows it"),
    ({"LISTEN": "*"}, "FASTPAXOS_LISTEN: client of 'a': *:7001 is open"),
    ({"LISTEN": "0.0.0.0:7001"}, "FASTPAXOS_LISTEN: expected no port"),
    ({"LISTEN_PEER": "8001"}, "FASTPAXOS_LISTEN_PEER: '8001' is not an address: expected a host before the port"),
    ({"PEER": "h:1"}, "FASTPAXOS_PEER: expected 2 addresses"),
    ({"SECRET": "\n"}, "FASTPAXOS_SECRET is empty"),
    ({"SECRET_FILE": ""}, "FASTPAXOS_SECRET_FILE is empty"),
    ({"SECRET": DIGITS[1:]}, "FASTPAXOS_SECRET must hold 64 hexadecimal digits"),
    ({"CELL_ID": DIGITS}, "FASTPAXOS_CELL_ID: the value is not an integer or hexadecimal"),  # swapped with the secret
    ({"SECRET_FILE": DIGITS}, "FASTPAXOS_SECRET_FILE names a file"),
    ({"SECRET_FILE": "/s", "SECRET": DIGITS}, "FASTPAXOS_SECRET and FASTPAXOS_SECRET_FILE are the same setting"),
])  # fmt: skip
def test_an_error_names_the_variable(values: dict[str, str], message: str) -> None:
    with pytest.raises(ConfigError) as error:
        alone(**values)
    assert str(error.value).startswith(message)
    assert DIGITS[8:24] not in str(error.value)


def test_a_missing_secret_names_its_variable(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match=f"^FASTPAXOS_SECRET_FILE: {tmp_path}/s is missing"):
        cell_secret(alone(SECRET_FILE=f"{tmp_path}/s"), new=True)


def test_an_error_of_the_file_is_not_blamed_on_a_variable(path: Path) -> None:
    path.write_text(FILE.replace("window = 4", "window = 65"))
    with pytest.raises(ConfigError, match=rf"^{path}: \[limits\] window: expected"):
        load_settings(path, "a", prefixed(FSYNC="never", DATA="/c"))


def test_only_a_misspelled_variable_is_warned_about() -> None:
    links = ["PORT", "SERVICE_HOST", "SERVICE_PORT", "SERVICE_PORT_CLIENT", "PORT_7001_TCP", "PORT_7001_TCP_ADDR"]
    environ = prefixed(**{f"{service}{link}": "tcp://10.0.0.1:7001" for service in ("", "CLIENT_") for link in links})
    assert load_settings(None, "b", environ | prefixed(**ALONE)) == alone()
    environ |= prefixed(SECERT=DIGITS, XYZZY="1", CORE="python") | {"fastpaxos_fsync": "never", "PATH": "/bin"}
    assert [text.replace(" is not a setting, and is ignored", "") for text in misspelled_variables(environ)] == [
        "the variable 'FASTPAXOS_SECERT'; did you mean 'FASTPAXOS_SECRET'?",
        "the variable 'FASTPAXOS_XYZZY'",
        "the variable 'fastpaxos_fsync'; did you mean 'FASTPAXOS_FSYNC'?",
    ]


def test_a_local_cell_gets_only_what_fits_all_its_replicas() -> None:
    kept = prefixed(CORE="python", WINDOW="2", LEASE_REPLICA_MS="500", READS="quorum") | {"PATH": "/bin"}
    dropped = prefixed(**ALONE, NAME="a", NEW="1", LISTEN="*", LISTEN_PEER="*:1", SECRET=DIGITS, FSYNC="never")
    assert local_environment(kept | dropped) == kept
    assert {line.split()[0] for line in ignored_by_up(kept | dropped)} == dropped.keys()
