"""`tables` and `docs` spoil no page unless they are asked to."""

import io
import re
import shlex

import pytest
import typer
from bench.__main__ import app
from bench.cli.options import parse_sizes
from bench.cli.settings import _words
from bench.load.redis_benchmark import Shape
from bench.report import front, kinds, machine, markdown, paper, results
from bench.report.report import machine_line
from bench.report.tables import Table, print_parts
from bench.runs import commits, docs, peers
from bench.systems import builds
from bench.systems.contestants import Workload
from rich.console import Console
from tests.kit import ROOT

from fastpaxos_live import busy_machine
from fastpaxos_live.server.admin.work import KINDS
from fastpaxos_live.server.edge.stages import DOES, stage_label

pytest.importorskip("matplotlib")

OLD = """\
<!-- bench: failover -->
| fault at the master | min | median | max |
|---|---|---|---|
| `kill`: kill -9 | 1 | 2 | 3 |
| `stop`: SIGSTOP | 1 | 2 | 3 |
<!-- end -->
"""


@pytest.fixture
def page(tmp_path):
    (tmp_path / "README.md").write_text(OLD)
    return tmp_path / "README.md"


def run(*arguments):
    return app(list(map(str, arguments)), standalone_mode=False)


@pytest.mark.parametrize(
    ("faults", "share", "why", "flag"),
    [(("kill", "stop"), 1.0, "was busy", "--allow-busy"), (("kill",), 0.0, "`stop`: SIGSTOP", "--allow-partial")],
)
def test_busy_or_partial_results_need_their_flag(faults, share, why, flag, page, tmp_path, capsys):
    for day, fault in enumerate(faults, 1):
        facts = results.Facts({"busy_share": share if day == 1 else 0}, "", f"2026-01-0{day}")
        summary = dict.fromkeys(("min_ms", "median_ms", "max_ms"), 77)
        results.save(results.result("failover", facts, {"fault": fault}, [], summary=summary), tmp_path)
    command = ("tables", tmp_path, "--out", tmp_path / "pictures", "--into", page)
    (other,) = {"--allow-busy", "--allow-partial"} - {flag}
    assert run(*command, other) == 1
    said = capsys.readouterr().err
    assert why in said and flag in said
    assert page.read_text() == OLD and not (tmp_path / "pictures").exists()
    assert not run(*command, flag)
    assert "| 77 |" in page.read_text() and ("was busy" in page.read_text()) == bool(share)


def test_docs_does_not_measure_on_a_busy_machine(page, tmp_path, capsys, monkeypatch):
    monkeypatch.setattr(machine, "lasting_busy_share", lambda: 1.0)
    monkeypatch.delattr(docs, "run")
    (passed := tmp_path / "passed.txt").write_text("recovery")
    assert run("docs", "--only", "stages,tls", "--pages", tmp_path, "--out", tmp_path) == 1
    assert "was busy" in capsys.readouterr().err and page.read_text() == OLD
    assert not passed.exists(), "--resume would take the results of the run before"


def test_a_page_next_to_the_pictures_is_protected(tmp_path):
    (tmp_path / "page.md").write_text(OLD.replace("failover", "sentinels"))
    assert list(markdown.objections_to([], tmp_path, {"sentinels": ""}, False, False))


def test_what_a_table_loses():
    old = "| load | cell | etcd 3.5 |\n|---|---|---|\n| SET | 1 | 2 |\n| GET | 3 | |\n"
    assert markdown._lost(old, old.replace("3.5", "3.6").replace("| 3 | |", "| 4 | 5 |")) == ""
    assert markdown._lost(old, old.replace("GET", "PUT")) == "the rows 'GET'"
    assert markdown._lost(old, old.replace("| 2 |", "| |")) == "figures under 'etcd'"


def test_other_figures_are_no_loss_for_the_real_pages():
    for place in markdown.PLACE.finditer((ROOT / "docs/measure/results.md").read_text()):
        assert markdown._lost(place[0], place[0].replace(".1", ".2")) == ""


def test_a_moment_of_work_is_not_a_busy_machine(monkeypatch):
    monkeypatch.setattr(busy_machine, "share", iter([0.9, 0.0]).__next__)
    monkeypatch.setattr(machine, "_SETTLE_S", 0)
    assert machine.lasting_busy_share() == 0


def test_sizes_as_the_tables_print_them():
    assert parse_sizes("100,4K, 4 KiB,1mb,5 B") == [100, 4096, 4096, 1 << 20, 5]


def test_the_page_quotes_the_commands_that_make_its_tables():
    page = "".join((ROOT / "docs" / name).read_text() for name in ("measure/results.md", "internals/performance.md"))
    quoted = {" ".join(line.split()) for line in re.findall(r"`fastpaxos-live\s+bench\s([^`]*)`", page)}
    typed = {"failover --fault FAULT --times N"}
    assert quoted - typed <= {*docs.COMMANDS}


def test_a_sweep_repeats_its_options_as_people_type_them():
    assert _words(None, rate=8000.0, zipf=0.99, keys=None) == ["--rate", "8000", "--zipf", "0.99"]


def test_a_length_may_have_a_unit():
    context = typer.main.get_command(app).commands["sweep"].make_context("sweep", ["--seconds", "250ms"])
    assert context.params["seconds"] == 0.25


def kinds_of(*only):
    return [docs.kind_of(line) for line in docs.chosen(only)]


def test_docs_finds_the_result_of_a_command_whose_option_chooses_the_kind():
    assert {*kinds_of("all")} >= {"commits", "saturation", "past", "peers"}


def test_docs_can_run_only_what_the_manual_shows():
    assert docs.chosen([]) == [*map(shlex.split, docs.COMMANDS)]
    further = {"latency", "commands", "past", "move", "stages"}
    assert further <= {*kinds_of()} and not further & {*kinds_of("manual")} and "peers" in kinds_of("manual")
    assert kinds_of("stages,saturation") == ["saturation", "stages"]
    assert {*kinds_of("latency")} == {"commits", "latency"}


def peers_result(rates, sync_ms=0, delay_ms=0, factor=2):
    """Return a result in which the cell has these rates in its two loads, and each other system 1,000."""
    others = {"redis alone": "Redis 8.8.0", "valkey WAITAOF": "Valkey 9.1.0", "etcd": "etcd 3.5.30"}
    rows = []
    for depth, rate in zip((1, 16), rates, strict=True):
        found = {"compiled": (rate / factor, rate, factor * rate)} | dict.fromkeys(others, (1000, 1000, 1000))
        rounds = {name: [{"rps": one, "p50_ms": 1, "p99_ms": 2} for one in each] for name, each in found.items()}
        rows.append(peers.row(Workload("SET", Shape(50, depth), 100), rounds))
    settings = {
        "replicas": 3, "rounds": 3, "seconds": 1, "delay_ms": delay_ms, "skipped": {}, "skipped_loads": {},
        "versions": {name.removesuffix(" WAITAOF"): text for name, text in others.items()},
        "guarantees": dict.fromkeys(found), "load": dict.fromkeys(found),
    }  # fmt: skip
    known = {"processors": 2, "processor": "", "file_system": "", "fdatasync_us_p50": 1, "emulated_sync_ms": sync_ms}
    return results.result("peers", results.Facts(known, "", f"2026-01-01T0{sync_ms}"), settings, rows)


def test_the_ratios_are_means_and_worst_loads():
    five = {"replicas": 5, "workers": 20, "value_bytes": 5, "paper_rps": 500}
    cores = [five | {"rps": rate, "rps_of_rounds": [rate, 2000]} for rate in (5000, 1000)]
    times = [{"name": name, "ratio": ratio, "ratio_of_rounds": [ratio]} for name, ratio in (("GET", 2), ("SET", 0.5))]
    common = {"machine": {}, "settings": {"redis": "Redis 8.8.0"}}
    runs = [common | {"kind": kind, "rows": rows} for kind, rows in {"table1": cores, "saturation": times}.items()]
    table = markdown._ratios([*runs, peers_result((8000, 500))], peers_result((1000, 9000), 1, 1))["ratios"]
    assert "| 2 | **2.00** (1.00 to 4.00) | **0.50** (0.25 to 1.00) | SET 50 x 16, 100 B |" in table
    assert "| emulated cloud: etcd 3.5.30, three members | 2 | **3.00** (1.50 to 6.00) | **1.00** (" in table
    assert "I/O threads | 2 | **1.00** (1.00 to 1.00) | **0.50** (0.50 to 0.50) | GET |" in table
    assert re.findall(r"five replicas \| 1 \| \*\*(.*?)\*", table) == ["5.00", "10.0"]
    assert markdown._lost(table, table.replace("| GET |", "| HGET |")) == ""


def test_pages_leave_out_noisy_figures():
    run = peers_result((8000, 500))  # the cell's rounds differ by a factor of four
    made = markdown._all_tables([run])
    assert "| 50 clients | noisy | 1,000 (2.00 ms) |" in made["rates"] and "| noisy | 1,000 ±0% |" in made["others"]
    assert front.steady("| 1,246 ±55% | 0.5 ±50% |") == "| noisy | 0.5 ±50% |"


@pytest.mark.parametrize(
    ("flaw", "shown"),
    [
        ({}, "8,000 (2.00 ms)"),
        ({"p99_ms_of_rounds": [1.5, 2, 2.5]}, "8,000 (2.00 ms)"),
        ({"p99_ms_of_rounds": [1.49, 2, 2.5]}, "8,000 (1.49 to 2.50 ms)"),  # a spread that rounds to 25 %
        ({"samples": 499}, "8,000"),
        ({"bounds": ["p99_ms"]}, "8,000"),
    ],
)
def test_the_readme_has_a_known_p99_and_the_range_of_an_unsteady_one(flaw, shown):
    run = peers_result((8000, 500), factor=1.1)
    run["rows"][0]["results"]["compiled"] |= flaw
    assert front.rates(run).lines()[1][:2] == ["50 clients", shown]


def kept_result(kind):
    return next(one for one in results.load_kept(ROOT / markdown.PICTURES / markdown.KEPT) if one["kind"] == kind)


def test_the_embedded_log_is_set_beside_the_other_library():
    run = next(filter(markdown._is_of_log, results.load_kept(ROOT / markdown.PICTURES / markdown.KEPT)))
    (header, *_, last), of = next(iter(peers.tables(run))).lines(), run["rows"][-1]["results"]
    ratio = last[header.index("embedded log / PySyncObj")]
    assert ratio.startswith(f"{of['embedded log']['rps'] / of['pysyncobj']['rps']:.2f} (")


def test_the_readme_names_what_was_measured():
    run = peers_result((8000, 500))
    run["settings"]["replicas"] = 5
    assert {"cell of 5", "Valkey, WAITAOF for 1 of 2 replicas"} <= {*front.rates(run).lines()[0]}


def test_the_papers_table_has_five_replicas_first_and_plain_latencies():
    run = kept_result("table1")
    for row in run["rows"]:
        row.pop("withheld", None)
        row |= {"p50_ms": 5, "p99_ms": 1234, "samples": 500 if row["core"] == "compiled" else 499}
    five, three = front.paper_tables(run)
    assert (five.title, three.title) == ("5 replicas", "3 replicas")
    assert five.lines()[5][:5] == ["KB/s", "4", "8 KB", "777-949", "217"]
    assert five.lines()[5][-2:] == ["5.00/1234.00", "5.00/-"]


def test_requests_that_wait_for_no_commit_get_a_bound():
    waits = {"GET": [0.005, 0.03], "SET": [0.01, 0.21]}
    run = {
        "settings": {"delay_ms": 10, "sync_ms": 30, "samples": 2, "neighbours": 1},
        "rows": [{"name": name} | dict.fromkeys(commits.BESIDE, sum(each) / 2) for name, each in waits.items()],
        "waits": {name: dict.fromkeys(commits.BESIDE, each) for name, each in waits.items()},
    }
    assert [line[1] for line in next(commits.tables(run)).lines()[1:]] == ["<0.1", "0.11 ±0.14"]


def test_the_pages_show_the_kept_run():
    made = markdown._all_tables(markdown._complete([ROOT / markdown.PICTURES / markdown.KEPT]))
    for page in ROOT / "README.md", *ROOT.glob("docs/**/*.md"):
        for place in markdown.PLACE.finditer(page.read_text()):
            assert place[0] == f"{place[1]}{made[place[2]]}\n{place[3]}", page


def test_kept_results_make_the_same_tables(tmp_path):
    run = peers_result((8000, 500))
    run["machine"]["directory"] = str(tmp_path)
    results.keep([run], kept := tmp_path / markdown.KEPT)
    [found] = markdown._complete([kept])
    assert markdown._all_tables([found]) == markdown._all_tables([run]) and "directory" not in found["machine"]
    kept.write_bytes(kept.read_bytes()[:-9])
    with pytest.raises(markdown.ReportError, match="not a result"):
        markdown._complete([kept])


def test_only_the_emulation_that_the_manual_describes_is_its_cloud(tmp_path):
    for rate, sync_ms in (3000, 0), (4000, 1), (5000, 2):
        results.save(peers_result((rate, rate), sync_ms, sync_ms, 1.5), tmp_path)
    made = markdown.make([tmp_path], tmp_path)
    assert made["cloud"].count("| 4,000 ") == 4 and "| 3,000 " in made["others"]
    assert "5,000" not in "".join(made.values())


def test_the_page_on_profiles_has_the_words_of_a_profile():
    page = (ROOT / "docs/measure/profile.md").read_text()
    stages = {stage_label(name): text for name, text in DOES.items() if not text.startswith("of that")}
    assert dict(re.findall(r"^\| `([a-z_ ]+)` \| (.*) \|$", page, re.M)) == KINDS | stages


def test_a_result_names_the_kind_of_build_with_its_machine(tmp_path):
    facts = results.Facts(machine.describe(tmp_path), "", "2026-01-01")
    run = results.result("peers", facts, {"rounds": 1, "seconds": 1}, [])

    def naming():
        texts = "".join(machine.lines(run)), machine_line(run), markdown._machine(run)
        return {f"compiled {builds.kind()}" in text for text in texts}

    assert naming() == {True}
    run["settings"]["builds"] = {"this": builds.ONE_UNIT}  # it has measured another build than the checkout's
    assert naming() == {False}
    del run["settings"]["builds"], run["machine"]["build"]  # as in a result of a release
    assert naming() == {False}


def test_the_manual_and_the_report_get_the_table_that_a_command_prints(tmp_path):
    facts = results.Facts(machine.describe(tmp_path) | {"emulated_sync_ms": 30}, "", "2026-01-01")
    settings = {"delay_ms": 10, "sync_ms": 30, "samples": 1, "neighbours": 1}
    row = {"name": "SET"} | dict.fromkeys(commits.BESIDE, 1.5)
    results.save(results.result("commits", facts, settings, [row]), tmp_path)
    results.save(results.result("tls", facts, {}, [{"of another release": 77}]), tmp_path)
    assert "| SET | 1.50 |" in markdown.make([tmp_path], tmp_path)["commits"]
    assert not run("report", tmp_path, "--out", tmp_path)
    page = (tmp_path / "report.html").read_text()
    assert "mean wait, in commits" in page and "of another release" in page


def test_a_terminal_gets_a_wide_table_in_pieces_and_no_markup():
    table = Table("title", ["load", *"abcdef"], [["[bold]SET", *(f"{n},000,000" for n in range(6))], ["short"]])
    console = Console(file=io.StringIO(), width=50)
    print_parts([table], console)
    said = console.file.getvalue()
    assert said.count("[bold]SET") == 2 and all(f"{n},000,000" in said for n in range(6))


def test_the_help_has_few_commands_and_the_rest_on_request(capsys):
    def listed(option):
        assert not run(option)
        return {*re.findall(r"^  (\w+)  ", capsys.readouterr().out, re.M)}

    presets = {"quick", "scripts", "collections", "tls"}
    assert len(listed("--help")) <= 10 and listed("--all") == typer.main.get_command(app).commands.keys() - presets


@pytest.mark.parametrize("name", ["sweep", "profile", "load", "beside", "snapshot"])
def test_each_spelling_of_a_load_works_and_each_option_is_in_the_help(name, capsys):
    options = {option for one in typer.main.get_command(app).commands[name].params for option in one.opts}
    assert options >= {"--load", "--clients", "--pipeline", "--depth"} and not run(name, "--help")
    said = capsys.readouterr().out
    assert all(option in said for option in options if option.startswith("-"))
    assert ("The load:" in said) == (name in ("sweep", "profile", "load"))


def test_the_picture_of_table_1_has_the_papers_rows_units_and_systems():
    rows = [
        {"workers": line.workers, "value_bytes": line.value_bytes, "unit": line.unit, "core": "compiled", "figure": 1}
        | {"replicas": replicas, "paper_figure": line.paxos, "paper_figure_3db": line.three_db}
        for replicas in (3, 5)
        for line in paper.TABLE_1
    ]
    operations, kilobytes = kinds.table1_dots(rows)
    assert (operations.labels[2], kilobytes.labels[2], kilobytes.axis.title) == ("20 x 5 B", "1 x 32 KB", "KB/s")
    assert [*kilobytes.values.values()] == [[172, 217, 338], [345, 949, 822], [1, 1, 1], [1, 1, 1]]
