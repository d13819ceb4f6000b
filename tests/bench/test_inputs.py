"""Workload files as they come: YCSB's and its ports', with slips, and of absurd sizes. Their names stay text."""

import numpy as np
import pytest
from bench.__main__ import app
from bench.load import driver, workload_file, ycsb
from bench.load.errors import LoadError
from bench.load.workload import Request, Workload
from bench.report import figures, withholding
from bench.report.kinds import table1_dots

from fastpaxos_live.text import InputError

GET = '[[request]]\ncommand = "GET k:__key__"\n'


@pytest.fixture
def read(tmp_path):
    """Return a function that reads a text with options, and returns the workload and the warnings."""

    def run(text, **options):
        (tmp_path / "file").write_text(text)
        return workload_file.read(str(tmp_path / "file"), (said := []).append, options), " ".join(said)

    return run


def test_the_zipfian_of_a_ycsb_file_is_ycsbs_and_presets_keep_theirs(read):
    assert read("recordcount=1000\nrequestdistribution=zipfian")[0].scrambled
    assert not any(workload_file.read(f"ycsb-{letter}").scrambled for letter in "abcdef")
    shares = np.bincount(np.frombuffer(ycsb.scrambled(1000), np.uint32))
    assert len(shares) == 1000 and shares.min() > 0 and shares.max() / shares.sum() == pytest.approx(0.039, abs=0.002)


def test_the_files_of_ycsbs_ports_are_read_and_options_come_first(read):
    workload, _ = read('workload=core\nrecordcount=1_000  # few\nthreadcount = "8"\nreadproportion=0.5;')
    assert (workload.keys, workload.shape.clients, workload.requests[0].weight) == (1000, 8, 0.5)
    workload, _ = read("readproportion=1\nthreadcount=50000\nrequestdistribution=hotspot", keys=7, clients=2, zipf=0.5)
    assert (workload.keys, workload.shape.clients, workload.zipf, workload.scrambled) == (7, 2, 0.5, False)
    assert read(f"keys = 1_000_000_000\nzipf = 1\n{GET}", keys=9)[0].keys == 9


@pytest.mark.parametrize("text", ["recordcount=9\nrequestdistribution=zipfian", f"zipf = 1\nkeys = 9\n{GET}"])
def test_a_line_is_not_blamed_for_an_option(read, text):
    with pytest.raises(InputError, match="file: --keys is too high"):
        read(text, keys=3 * 10**9)


@pytest.mark.parametrize("word", ["__key", "__key_", "_key__", "_key_", "__key2__", "${key}", "<KEY>", "__data-9__"])
def test_a_word_that_looks_like_a_placeholder_is_named(read, word):
    assert "sent as constants" in read(f'[[request]]\ncommand = "GET k:{word}"')[1]


def test_usual_words_are_no_placeholders_but_one_within_a_script_is_named(read):
    assert (
        read('[[request]]\ncommand = "MSET my_key_1:{key}:__key__ __data__ user_data:__int:1-9__ __data:8__"')[1] == ""
    )
    assert "constant within a script" in read("[[request]]\nscript = \"return redis.call('GET', '__key__')\"")[1]


@pytest.mark.long
@pytest.mark.timeout(60)
@pytest.mark.parametrize("filler", ["\n", " \n", " ", "\t[", "\r\n"])
def test_long_empty_stretches_take_no_time(read, filler):
    with pytest.raises(InputError):
        read(f"{filler * 300_000}\nkeys = 0\n{GET}")


@pytest.mark.long
@pytest.mark.timeout(60)
def test_many_keyspaces_and_many_keys_take_no_time(read):
    assert len(read("".join(f"[keyspace.k{n}]\nkeys = 1\n" for n in range(30_000)) + GET)[0].keyspaces) == 30_000
    for words in ("ZUNION", "50000", *["k"] * 50_000), ("EVALSHA", "0" * 40, "50000", *["k"] * 50_000):
        assert Workload((Request((words,)),)).below("p:").requests[0].commands[0].count("p:k") == 50_000


def test_all_that_a_file_sends_has_a_bound(read):
    with pytest.raises(LoadError, match="the commands of the workload have"):
        driver.check(read(f'setup = "RPUSH k __times:1000__ __data:32M__"\n{GET}')[0])
    with pytest.raises(InputError, match="line 1: the repetitions"):
        read(f'fill = ["RPUSH k __times:600000__ v", "RPUSH k __times:600000__ v"]\n{GET}')
    assert read(f'fill = "SADD k __times:2__ m__nth__"\n{GET}')[0].fill == (("SADD", "k", "m1", "m2"),)


@pytest.mark.parametrize("words", ["load {}@h:1", "load --port 1 --host {}@h", "sweep {}@h:1", "profile {}@h"])
def test_no_command_repeats_a_password_before_a_host(words, capsys):
    assert app(words.format("zqsecret").split(), standalone_mode=False) == 2
    assert "zqsecret" not in "".join(capsys.readouterr())


def test_a_picture_withholds_what_its_result_withholds():
    rows = [{"workers": n, "core": "compiled", "mean_ms": 1, "p99_ms": 2, "samples": 100 * n} for n in (1, 10)]
    withholding.mark({"rows": rows})
    assert [row.get("withheld") for row in rows] == [["p99_ms"], None]
    assert [*table1_dots(rows)[-1].values.values()] == [[None, 2]]


@pytest.mark.long
def test_names_are_plain_text_in_pictures(tmp_path):
    name = r"$\nothing$ <a href='x'>%{y}"
    for figure in (
        figures.Dots("dots", name, [name], {name: [1]}, figures.Axis("x")),
        figures.Lines("lines", name, [figures.Series(name, [1], [1], [name])], figures.Axis("x"), figures.Axis("y")),
    ):
        assert figures.to_png(figure, tmp_path).exists() and "u003ca href" not in figures.to_html(figure)


@pytest.mark.long
def test_a_withheld_figure_is_a_gap_in_a_curve_with_ranges(tmp_path):
    series = figures.Series("p99", [1, 2, 3], [2, None, 4], y_ranges=[(1, 3), (2, 90), (3, 5)])
    figure = figures.Lines("lines", "title", [series], figures.Axis("x"), figures.Axis("y", from_zero=True))
    assert figures.to_png(figure, tmp_path).exists() and "90" not in figures.to_html(figure).split("error_y")[1][:60]
