"""Where replicas and tools get a password from, as people save and set it."""

from pathlib import Path

import pytest

from fastpaxos_live.client.login import Login
from fastpaxos_live.config.cell import CellConfig, ConfigError
from fastpaxos_live.config.environment import load_settings, misspelled_variables
from fastpaxos_live.config.password import with_password

SECRET = {"FASTPAXOS_SECRET": "5a" * 32}
REPLICA = '[[replica]]\nname = "a"\nclient = "{0}:1"\npeer = "{0}:2"\nadmin = "{0}:3"\ndata = "a"\n'


def loaded(folder: Path, lines: str = "", host: str = "localhost", **variables: str) -> CellConfig:
    (folder / "cell.toml").write_text(f'[cell]\nname = "c"\nid = 1\n{lines}\n{REPLICA.format(host)}')
    return with_password(load_settings(folder / "cell.toml", "a", variables))


def saved(folder: Path, data: bytes, mode: int = 0o600) -> str:
    (folder / "password").write_bytes(data)
    (folder / "password").chmod(mode)
    return str(folder / "password")


@pytest.mark.parametrize("data", ["pä ß".encode(), "pä ß \r\n\r\n".encode("utf-8-sig"), "pä ß\r\n".encode("utf-16")])
def test_a_replica_and_a_tool_read_the_same_password(tmp_path: Path, data: bytes) -> None:
    name = saved(tmp_path, data)
    cells = (
        loaded(tmp_path, 'requirepass_file = "password"'), loaded(tmp_path, FASTPAXOS_REQUIREPASS_FILE=name),
        loaded(tmp_path, 'requirepass_file = "other"', FASTPAXOS_REQUIREPASS="pä ß\n"))
    variables = (
        {"FASTPAXOS_PASSWORD_FILE": name}, {"FASTPAXOS_REQUIREPASS_FILE": name}, {"FASTPAXOS_PASSWORD": "pä ß"})
    logins = [Login.of_environment(each) for each in variables]
    assert {each.password for each in (*cells, *logins)} == {"pä ß".encode()}
    assert "xc3" not in repr((cells, logins))
    assert not any(map(misspelled_variables, variables))


@pytest.mark.parametrize(("data", "mode", "lines", "variables", "cause"), [
    (b"\n", 0o600, 'requirepass_file = "password"', {}, "is empty"),
    (b"hunter2\nmore", 0o600, 'requirepass_file = "password"', {}, "in one line"),
    (b"hunter2", 0o644, 'requirepass_file = "password"', {}, "chmod 600"),
    (b"", 0o600, 'requirepass_file = "other/password"', {}, "other/password is missing"),
    (b"", 0o600, 'requirepass_file = "hunter2"', {}, "is missing"),
    (b"", 0o600, "", {"FASTPAXOS_REQUIREPASS_FILE": "hunter2/in+base64="}, "is missing"),
    (b"", 0o600, 'requirepass_file = "pa$hunter2"', {}, "a variable in it is not set"),
    (b"", 0o600, 'requirepass_file = "$CREDENTIALS/hunter2"', {}, "CREDENTIALS is not set"),
    (b"", 0o600, "", {"FASTPAXOS_REQUIREPASS_FILE": "hunter2${"}, "dollar sign"),
    (b"", 0o600, "", {"FASTPAXOS_REQUIREPASS_FILE": "~hunter2"}, "no home directory"),
    (b"", 0o600, 'requirepass = "hunter2"', {}, "requirepass_file"),
    (b"", 0o600, "requirepass hunter2", {}, "line"),
    (b"", 0o600, "", {"FASTPAXOS_REQUIREPASS": ""}, "is empty"),
    (b"", 0o600, "", {"FASTPAXOS_REQUIREPASS_FILE": " "}, "is empty"),
    (b"", 0o600, "", {"FASTPAXOS_REQUIREPASS": "hunter2", "FASTPAXOS_REQUIREPASS_FILE": "/x"}, "only one"),
])  # fmt: skip
def test_no_mistake_starts_a_replica_without_its_password_or_shows_it(
    tmp_path: Path, data: bytes, mode: int, lines: str, variables: dict[str, str], cause: str
) -> None:
    saved(tmp_path, data, mode)
    with pytest.raises(ConfigError, match=cause) as caught:
        loaded(tmp_path, lines, **variables)
    assert "hunter2" not in str(caught.value).replace(str(tmp_path), "")


def test_other_machines_need_both_a_password_and_a_secret(tmp_path: Path) -> None:
    password = {"FASTPAXOS_REQUIREPASS": "pw"}
    assert loaded(tmp_path, host="db1", **SECRET, **password).may_be_public
    for one in (SECRET, password):
        assert not loaded(tmp_path, **one).may_be_public
        with pytest.raises(ConfigError, match="both a password .* and a secret"):
            loaded(tmp_path, host="db1", **one)


@pytest.mark.parametrize(("variables", "cause"), [
    ({"FASTPAXOS_USER": "u", "FASTPAXOS_REQUIREPASS": "hunter2"}, "FASTPAXOS_USER is set"),
    ({"FASTPAXOS_PASSWORD_FILE": "hunter2"}, "names no file"),
    ({"FASTPAXOS_PASSWORD_FILE": "/x", "FASTPAXOS_PASSWORD": "hunter2"}, "only one"),
])  # fmt: skip
def test_a_tool_names_what_is_wrong_with_its_variables(variables: dict[str, str], cause: str) -> None:
    with pytest.raises(ConfigError, match=cause) as caught:
        Login.of_environment(variables)
    assert "hunter2" not in str(caught.value)
