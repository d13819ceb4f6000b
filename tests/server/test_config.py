"""The configuration file: its valid contents, and one precise line for each error."""

from pathlib import Path

import pytest

from fastpaxos_live.config.cell import (
    Address,
    CellConfig,
    ConfigError,
    Lease,
    Limits,
    cell_terms,
    load_config,
    parse_address,
    parse_limits,
    replica_config,
)
from fastpaxos_live.config.fsync import FsyncPolicy, parse_fsync
from fastpaxos_live.interfaces import Config

GOOD = """
[cell]
name = "test"
id = "0x1F"

[[replica]]
name = "r1"
client = "127.0.0.1:7001"
peer = "127.0.0.1:8001"
admin = "127.0.0.1:9001"
data = "one"

[[replica]]
name = "r2"
client = "localhost:7002"
peer = "[::1]:8002"
admin = "127.0.0.1:9002"
data = "/data/two"

[limits]
window = 4

[lease]
replica_ms = 1000
boost_ms = 60000
"""


def load(tmp_path: Path, text: str) -> CellConfig:
    path = tmp_path / "cell.toml"
    path.write_text(text)
    return load_config(path)


def test_what_the_file_says(tmp_path: Path) -> None:
    cell = load(tmp_path, GOOD)
    assert (cell.name, cell.id, cell.core, cell.redirect) == ("test", 31, None, "auto")
    assert cell.fsync == FsyncPolicy("always")
    assert [(replica.id, replica.name) for replica in cell.replicas] == [(1, "r1"), (2, "r2")]
    assert cell.replicas[0].data == tmp_path / "one"
    assert cell.replicas[1].data == Path("/data/two")
    assert cell.replicas[1].peer == Address("::1", 8002)
    assert str(cell.replicas[1].peer) == "[::1]:8002"
    assert (cell.limits.window, cell.lease.replica_ms, cell.lease.master_ms) == (4, 1000, 225)
    assert cell.quorum == 2


def test_defaults(tmp_path: Path) -> None:
    cell = load(tmp_path, GOOD.partition("[limits]")[0])
    assert cell.limits.window == 0
    assert cell.limits.value_bytes_max == 16 << 20
    assert (cell.lease.replica_ms, cell.lease.master_ms) == (250, 225)
    assert cell.lease.boost_ms == 300_000


DECIDED_BY_OTHERS = {  # the data directory, and tests
    "disk_id", "segment_bytes", "silence_us", "work_max", "apply_work_max", "fetch_bytes", "replay_work_max",
    "level_max", "level_stored", "interpreter", "founding", "eviction", "relief_bytes", "meanwhile_bytes",
    "long_frame_bytes", "logs_futile", "witness", "places_max", "outcomes_max", "outcomes_bytes_max",
}  # fmt: skip


def test_settings_of_a_replica(tmp_path: Path) -> None:
    cell = load(tmp_path, GOOD)
    config = replica_config(cell, "r2", seed=7, incarnation=3)
    assert config.keys() == Config.__annotations__.keys() - DECIDED_BY_OTHERS
    assert config["replica"] == 2
    assert config["replicas"] == 2
    assert config["cell_id"] == 31
    assert config["clients"] == ["127.0.0.1:7001", "localhost:7002"]
    assert (config["lease_us"], config["lease_master_us"]) == (1_000_000, 225_000)
    assert config["boost_us"] == 60_000_000
    assert (config["seed"], config["incarnation"], config["window"]) == (7, 3, 4)


@pytest.mark.parametrize(
    ("old", "new", "words"),
    [
        ("name = ", "nmae = ", ["[cell]", "unknown key 'nmae'", "did you mean 'name'"]),
        ("[limits]", "[limit]", ["unknown key 'limit'", "did you mean 'limits'"]),
        ("window = 4", "widow = 4", ["[limits]", "'widow'", "did you mean 'window'"]),
        ("window = 4", "window = -1", ["[limits] window", "from 0 to 64", "not -1"]),
        ("window = 4", "window = 65", ["[limits] window", "from 0 to 64"]),
        ("window = 4", 'window = "4"', ["[limits] window", "without quotes"]),
        ('name = "r2"', 'name = "r1"', ["name of replica 2", "name of replica 1", "r1"]),
        ("localhost:7002", "127.0.0.1:9001", ["client of 'r2'", "admin of 'r1'", "127.0.0.1:9001"]),
        ('"/data/two"', '"one"', ["data of 'r2'", "data of 'r1'"]),
        ('"/data/two"', '""', ["[[replica]] 2 data"]),
        ('name = "r2"', 'name = "r 2"', ["[[replica]] 2 name", "1 to 64 letters, digits", "'r 2'"]),
        ("localhost:7002", "127.0.0.1", ["[[replica]] 2 client", "127.0.0.1", "host:port"]),
        ("localhost:7002", "127.0.0.1:0", ["[[replica]] 2 client", "1 to 65535"]),
        ("localhost:7002", "127.0.0.1:70000", ["[[replica]] 2 client", "1 to 65535"]),
        ("localhost:7002", "10.0.0.1:7002", ["client of 'r2'", "10.0.0.1:7002", "insecure"]),
        ("[::1]:8002", "10.0.0.1:8002", ["peer of 'r2'", "insecure"]),
        ("localhost:7002", "0.0.0.0:7002", ["client of 'r2'", "0.0.0.0:7002"]),
        ('"0x1F"', '"xyz"', ["[cell] id", "xyz"]),
        ('"0x1F"', "0", ["[cell] id", "0"]),
        ('"0x1F"', "-4", ["[cell] id", "-4"]),
        ('id = "0x1F"', 'id = 1\nfsync = "sometimes"', ["sometimes", "interval:MS"]),
        ('id = "0x1F"', 'id = 1\nfsync = "interval:0"', ["interval:0", "milliseconds"]),
        ('id = "0x1F"', 'id = 1\ncore = "rust"', ["[cell] core", "rust"]),
        ('id = "0x1F"', "", ["[cell]", "id"]),
        ('id = "0x1F"', 'id = 1\nsecret = ""', ["[cell] secret", "name of a file"]),
        ('id = "0x1F"', "id = 1\nsecret = 5", ["[cell] secret", "text in quotes"]),
        ('id = "0x1F"', 'id = 1\nsecret = "~no-body/s"', ["[cell] secret", "~no-body/s", "no home directory"]),
        ('"/data/two"', '"~no-body/s"', ["[[replica]] 2 data", "~no-body/s", "no home directory"]),
        ('"/data/two"', '"a\\u0000b"', ["[[replica]] 2 data", "a\\x00b"]),
        ("boost_ms = 60000", "master_ms = 952", ["[lease] master_ms", "952", "at most 951"]),
        ("replica_ms = 1000", "replica_ms = 250\nmaster_ms = 600", ["[lease] master_ms"]),
        ("boost_ms = 60000", "heartbeat_ms = 476", ["[lease] heartbeat_ms", "half"]),
        ("boost_ms = 60000", "boost_ms = 999", ["[lease] boost_ms", "milliseconds from 1000"]),
        ("boost_ms = 60000", "boost_ms = 86400001", ["[lease] boost_ms", "to 86400000"]),
        ("[cell]", "[cell", ["line 2"]),
        ("window = 4", "batch_bytes = 64KB", ["'batch_bytes = 64KB'", 'expected batch_bytes = "64KB"']),
        ("window = 4", "window: 4", ["expected window = 4"]),
        ("window = 4", 'batch_bytes = "1KB"', ["[limits] batch_bytes", "bytes from 4096", "'1KB'"]),
        ("window = 4", 'batch_bytes = "1s"', ["[limits] batch_bytes", "not a size"]),
        ("window = 4", 'past_s = "500ms"', ["[limits] past_s", "whole number of seconds"]),
        ("window = 4", "beat_ms = 4", ["`beat_ms` belongs in `[lease]`"]),
        ("window = 4", "heartbeat_ms = 4", ["`heartbeat_ms` belongs in `[lease]`"]),
        ("window = 4", "past_s = 4\nretention_s = 4", ["[limits]", "`past_s` is the old name of `retention_s`"]),
        ("window = 4", "retension_s = 4", ["did you mean 'retention_s'"]),
        ("[cell]", "snapshot_s = 4\n[cell]", ["`snapshot_s` belongs in `[limits]`"]),
        ("name = ", "NAME = ", ["did you mean 'name'"]),
        ('"test"', "\u201ctest\u201d", ["straight quotes"]),
        ("[cell]", '[cell]\nreads = "Quorum"', ['"lease" or "quorum"', "'Quorum'"]),
        ("[cell]", '[cell]\ninsecure = "yes"', ["true or false"]),
        ("127.0.0.1:9001", "http://127.0.0.1:9001", ["[[replica]] 1 admin", "host:port, without `http://`"]),
        ('"one"', '"$FPL_NOT_SET/r1"', ["[[replica]] 1 data", "$FPL_NOT_SET is not set"]),
    ],
)
def test_one_line_says_what_is_wrong(
    tmp_path: Path, old: str, new: str, words: list[str]
) -> None:
    with pytest.raises(ConfigError) as caught:
        load(tmp_path, GOOD.replace(old, new, 1))
    line = str(caught.value)
    assert "\n" not in line
    assert line.startswith(f"{tmp_path}/cell.toml: ")
    for word in words:
        assert word in line


def test_the_secret_lies_in_a_file_of_its_own(tmp_path: Path) -> None:
    assert load(tmp_path, GOOD).secret is None
    cell = load(tmp_path, GOOD.replace("[cell]", '[cell]\nsecret = "keys/secret"'))
    assert cell.secret == tmp_path / "keys/secret", "which need not be there yet"
    assert load(tmp_path, GOOD.replace("[cell]", '[cell]\nsecret = "/etc/secret"')).secret == Path("/etc/secret")


def test_what_only_the_secret_decides(tmp_path: Path) -> None:
    cell = load(tmp_path, GOOD)
    secret = bytes(range(32))
    terms = cell_terms(cell, secret)
    assert terms.key != cell_terms(cell, None).key
    assert terms.key == cell_terms(cell, secret).key
    assert replica_config(cell, "r1", seed=7)["hash_seed"] == cell.id
    seeds = {replica_config(cell, name, seed=7, secret=secret)["hash_seed"] for name in ("r1", "r2")}
    assert len(seeds) == 1 and cell.id not in seeds


@pytest.mark.parametrize(
    ("change", "key", "value"),
    [
        (('id = "0x1F"', 'id = 31\nfsync = "never"'), "fsync", "never"),
        (('id = "0x1F"', 'id = 31\nfsync = "interval:7"'), "fsync", "interval:7"),
        (('name = "r2"', 'name = "r3"'), "members", "r1,r3"),
        (("replica_ms = 1000", "replica_ms = 2000"), None, ""),
        (("window = 4", "window = 5"), None, ""),
    ],
)
def test_what_the_replicas_must_agree_on(
    tmp_path: Path, change: tuple[str, str], key: str | None, value: str
) -> None:
    terms = cell_terms(load(tmp_path, GOOD), None).said()
    assert terms.keys() == {"members", "fsync", "slots", "drift_permille", "member_text"}
    other = cell_terms(load(tmp_path, GOOD.replace(*change)), None).said()
    assert {name: other[name] for name in terms if other[name] != terms[name]} == ({key: value} if key else {})


def test_the_longest_lease_of_the_master_is_allowed(tmp_path: Path) -> None:
    cell = load(tmp_path, GOOD.replace("boost_ms = 60000", "master_ms = 951"))
    assert cell.lease.master_ms == 951


def test_other_machines_when_asked_for(tmp_path: Path) -> None:
    text = GOOD.replace("localhost:7002", "10.0.0.1:7002")
    cell = load(tmp_path, text.replace("[cell]", "[cell]\ninsecure = true"))
    assert cell.replicas[1].client == Address("10.0.0.1", 7002)


def test_an_unknown_replica(tmp_path: Path) -> None:
    cell = load(tmp_path, GOOD)
    with pytest.raises(ConfigError, match="no replica is called 'r22'; did you mean 'r2'"):
        cell.replica("r22")
    with pytest.raises(ConfigError, match=r"no replica is called 'zebra' \(there are: r1, r2\)"):
        cell.replica("zebra")


@pytest.mark.parametrize("replicas", [0, 10])
def test_a_cell_has_one_to_nine_replicas(tmp_path: Path, replicas: int) -> None:
    text = GOOD.partition("[[replica]]")[0]
    for i in range(replicas):
        text += f'[[replica]]\nname="r{i}"\nclient="127.0.0.1:{7000 + i}"\n'
        text += f'peer="127.0.0.1:{8000 + i}"\nadmin="127.0.0.1:{9000 + i}"\ndata="r{i}"\n'
    with pytest.raises(ConfigError, match=r"1 to 9 \[\[replica\]\]"):
        load(tmp_path, text)


@pytest.mark.parametrize(
    ("text", "words"),
    [("x = " + "1" * 5000, "thousands of digits"), ("x = " + "[" * 5000 + "]" * 5000, "nested too deeply")],
    ids=["digits", "nested"],
)
def test_input_that_breaks_the_parser(tmp_path: Path, text: str, words: str) -> None:
    with pytest.raises(ConfigError, match=words) as caught:
        load(tmp_path, text)
    assert len(str(caught.value).splitlines()) == 1


def test_files_that_are_no_configuration(tmp_path: Path) -> None:
    for name, word in (("nothing.toml", "No such file"), (".", "Is a directory")):
        with pytest.raises(ConfigError, match=word):
            load_config(tmp_path / name)
    (tmp_path / "binary").write_bytes(b"\xfd\xfe")
    with pytest.raises(ConfigError, match="UTF-8"):
        load_config(tmp_path / "binary")
    # More bytes than letters: nothing may be cut off.
    (tmp_path / "long").write_text("#" + "ä" * (1 << 19) + "\n[cell]\n")
    with pytest.raises(ConfigError, match="longer than 1048576 bytes"):
        load_config(tmp_path / "long")
    with pytest.raises(ConfigError, match="/dev/zero: longer than 1048576 bytes"):
        load_config("/dev/zero")


@pytest.mark.parametrize("text", ["always", "never", "interval:1", "interval:60000"])
def test_policies_read_as_they_are_written(text: str) -> None:
    assert str(parse_fsync(text)) == text


@pytest.mark.parametrize(
    "text", ["", "interval", "interval:", "interval:-1", "interval:60001", "interval:" + "1" * 5000, "Always"]
)
def test_bad_policies(text: str) -> None:
    with pytest.raises(ConfigError):
        parse_fsync(text)


@pytest.mark.parametrize(
    "text",
    [
        "", ":1", "host", "host:", "host:x", "host:65536", "host:" + "1" * 5000, "host:٣", "a b:1", "a\r:1", "[::1",
        "[::1:1", "::1]:1", ".:1", "a..b:1", ".a:1", "a" * 64 + ":1", "a." + "ü" * 64 + ":1",
    ],
)
def test_bad_addresses(text: str) -> None:
    with pytest.raises(ConfigError):
        parse_address(text)


@pytest.mark.parametrize("host", ["localhost", "a.b.", "a" * 63, "ü.example", "::1", "::ffff:1.2.3.4", "fe80::1%lo"])
def test_hosts(host: str) -> None:
    assert parse_address(str(Address(host, 1))) == (host, 1)


def test_an_error_is_one_line_whatever_it_quotes() -> None:
    assert str(ConfigError("data\r\nof \x1b[2Jr1 is not ünique")) == r"data\r\nof \x1b[2Jr1 is not ünique"


ONE = GOOD.partition('[[replica]]\nname = "r2"')[0]


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_files_as_windows_saves_them(tmp_path: Path, encoding: str) -> None:
    cell = load(tmp_path, GOOD)
    (tmp_path / "cell.toml").write_text(GOOD, encoding, newline="\r\n")
    assert load_config(tmp_path / "cell.toml") == cell


def test_sizes_and_durations_with_units(tmp_path: Path) -> None:
    text = ONE.replace("[cell]", '[cell]\nfsync = "interval:1s"')
    cell = load(tmp_path, text + '[limits]\nmemory_bytes_max = "64MB"\npast_s = "3d"\n[lease]\npatience_ms = "1s"')
    assert (cell.limits.memory_bytes_max, cell.limits.retention_s) == (64 << 20, 259_200)
    assert (cell.lease.election_timeout_ms, str(cell.fsync)) == (1000, "interval:1000")


def test_renamed_settings_have_both_names(tmp_path: Path) -> None:
    text = ONE + "[limits]\n{} = 1\n{} = 2\n[lease]\n{} = 3\n{} = 4\n{} = 5\n"
    old = "past_s", "past_log_bytes", "beat_ms", "patience_ms", "election_ms"
    new = "retention_s", "retention_log_bytes", "heartbeat_ms", "election_timeout_ms", "election_jitter_ms"
    for keys in (old, new):
        cell = load(tmp_path, text.format(*keys))
        assert cell.limits == Limits(retention_s=1, retention_log_bytes=2, undo_s=0)
        assert cell.lease == Lease(heartbeat_ms=3, election_timeout_ms=4, election_jitter_ms=5)


def test_a_replica_with_one_pair_of_brackets(tmp_path: Path) -> None:
    for text in (ONE, GOOD):
        with pytest.raises(ConfigError, match="needs two pairs of brackets"):
            load(tmp_path, text.replace("[[replica]]", "[replica]"))


@pytest.mark.parametrize("form", ['"%s"', "%s", '["%s"]'])
def test_a_secret_in_the_place_of_its_file_is_refused_and_not_shown(tmp_path: Path, form: str) -> None:
    with pytest.raises(ConfigError) as caught:
        load(tmp_path, ONE.replace("[cell]", f"[cell]\nsecret = {form % ('c4' * 32)}"))
    assert "c4c4" not in str(caught.value)


def test_variables_in_paths(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("STATE", "/state")
    for written, meant in {"$STATE/r1": "/state/r1", "${STATE}s": "/states", "a$$b$": "a$b$"}.items():
        assert load(tmp_path, ONE.replace("one", written)).replicas[0].data == tmp_path / meant
    (tmp_path / "$STATE/r1").mkdir(parents=True)
    assert load(tmp_path, ONE.replace("one", "$STATE/r1")).replicas[0].data == tmp_path / "$STATE/r1"


def test_hosts_may_have_the_same_directory(tmp_path: Path) -> None:
    cell = load(tmp_path, GOOD.replace("/data/two", "one").replace("[::1]", "127.0.0.2"))
    assert [replica.data for replica in cell.replicas] == [tmp_path / "one"] * 2


@pytest.mark.parametrize(
    ("given", "times"),
    [
        ("master_ms = 500", (555, 500, 25)), ("master_ms = 20", (250, 20, 2)), ("replica_ms = 100", (100, 90, 25)),
        ("replica_ms = 20", (20, 18, 2)), ("heartbeat_ms = 250", (555, 500, 250)), ("master_ms = 237", (250, 237, 25)),
        ("replica_ms = 600\nbeat_ms = 200", (600, 400, 200)), ("replica_ms = 237", (237, 225, 25)),
    ],
)
def test_times_of_the_lease_follow_from_the_given_ones(tmp_path: Path, given: str, times: tuple[int, ...]) -> None:
    lease = load(tmp_path, f"{ONE}[lease]\n{given}").lease
    assert (lease.replica_ms, lease.master_ms, lease.heartbeat_ms) == times


def test_a_small_container_has_a_lower_default_for_values(monkeypatch):
    monkeypatch.setattr("fastpaxos_live.config.cell.memory_bytes", lambda: 256 << 20)
    assert [parse_limits(table).value_bytes_max >> 20 for table in ({}, {"value_bytes_max": 16 << 20})] == [8, 16]
