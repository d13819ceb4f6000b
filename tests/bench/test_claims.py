"""A reader derives each figure and each claim of a sweep's advice from the tables of its report.

`Reader` sees only texts. It fails at a sentence that it does not know, so a new one needs a derivation here.
"""

import re
from copy import deepcopy
from dataclasses import replace
from functools import cache
from math import exp, log
from statistics import fmean

import pytest
from bench.load.real import Counts, compared
from bench.load.redis_benchmark import Shape
from bench.load.workload import plain
from bench.report import kinds, screen, sweep_text, withholding
from bench.report.tables import Table
from bench.runs import sweep
from tests.bench.test_grounds import at_rate, swept

NUMBER = r"\d[\d,]*(?:\.\d+)?"
COLUMNS = {"rate": "rate", "median latency": "p50", "median write latency": "p50 of writes", "p99": "p99"}
TIMES = {"p50": "p50 ms", "p50 of writes": "p50 ms of writes", "p99": "p99 ms"}
CLAIMS = {}
PEAK = replace(sweep.QUICK, shapes=[Shape(1, 1), Shape(64, 32)])
GRIDS = {
    "peak": PEAK,
    "peak with reads": replace(PEAK, workload=replace(plain(0.5), name="site"), ladders=0),
    "five reads": at_rate(1),
    "quiet": at_rate(30),
    "kept": at_rate(3000),
    "few clients": at_rate(3000, 3),
    "overlap": at_rate(9000, 3, overlap=True),
    "another limit": replace(PEAK, shapes=[Shape(64, 32)], fsync=["always"], batch_requests=[1000], ladders=0),
    **dict.fromkeys(("pauses", "crowded", "unclear"), at_rate(5000, 200)),
}
SLOW = {"slow_requests": 900, "p99_ms": 2, "watched_ms": 1000}  # no write under "always" keeps that aim
PAUSES = SLOW | {"paused_requests": 800, "pauses": 7, "paused_ms": 200, "longest_pause_ms": 31, "stolen_ms": 60}
CELLS = {
    "another limit": {"best_requests": 1000},
    "pauses": PAUSES,
    "crowded": PAUSES | {"crowded_ms": 200},
    "unclear": SLOW | {"crowded_ms": 380},
}
REAL = Counts(10, 1000, 1000, 10**6, 10**7, 800, 200, 500, 10**6)
REPLAYS = {"quiet": REAL, "kept": replace(REAL, bytes_out=10**5, hits=1000, misses=0)}
RUNS = [(name, rounds, noise) for name in GRIDS for rounds, noise in ((2, 0.5), (1, 0.1), (4, 0.02), (9, 0.3))]


def number(text):
    return float(re.search(NUMBER, text)[0].replace(",", ""))


def is_near(text, value):
    """Return whether a text is that value, as far as its digits and those of a table allow."""
    digits = re.search(NUMBER, text)[0].partition(".")[2]
    return abs(number(text) - value) <= 0.03 * value + 0.51 * 10 ** -len(digits)


def claim(pattern):
    return lambda check: CLAIMS.setdefault(pattern.replace("#", f"({NUMBER})"), check)


class Reader:
    """The tables of a report, each a list of rows by their headings."""

    def __init__(self, result):
        parts = [
            *sweep_text.tables(
                result,
            )
        ]
        self.notes = [part for part in parts if isinstance(part, str)]
        lines = {part.title: part.lines() for part in parts if isinstance(part, Table) and not part.prose}
        self.tables = {
            title: [dict(zip(head, row, strict=True)) for row in rows] for title, (head, *rows) in lines.items()
        }
        self.lines, self.advised = lines, "always, 1 MiB"
        self.ratios = self.table("The ratios in the advice") or []

    def table(self, pattern):
        return next((rows for title, rows in self.tables.items() if re.search(pattern, title)), None)

    def row(self, load, setting, before=""):
        rows = self.table(rf"^{before}{re.escape(load)}( \(|, compiled)")
        return next(row for row in rows if row["fsync, batch limit"] == setting)

    def derived(self, ratio, column):
        """Return a ratio from the table of its load, or from that of its rounds."""
        if column != "rate":
            this, that = (self.row(ratio["load"], ratio[side])[TIMES[column]] for side in ("setting", "against"))
            assert "-" not in (this, that), "a ratio of a figure that is withheld"
            return number(this) / number(that)
        rows = (self.row(ratio["load"], ratio[side], "Requests/s in each round: ") for side in ("setting", "against"))
        pairs = zip(*([*row.values()][1:] for row in rows), strict=True)
        logs = sorted(log(number(this) / number(that)) for this, that in pairs if this and that)
        cut = len(logs) // 6 * (len(logs) >= 8)
        assert any("geometric mean of those within each round" in note for note in self.notes)
        return exp(fmean(logs[cut : len(logs) - cut]))

    def check_span(self, text, ratios):
        """Check that a text has the lowest and the highest of each column's ratios that are no noise."""
        pattern = rf"({NUMBER})(?: to ({NUMBER}))? times the ({'|'.join(COLUMNS)})"
        said = {COLUMNS[name]: (number(low), number(high or low)) for low, high, name in re.findall(pattern, text)}
        clear = {
            key: [number(row[key]) for row in ratios if row.get(key, "").endswith("x")] for key in COLUMNS.values()
        }
        assert ratios and said == {key: (min(of), max(of)) for key, of in clear.items() if of}
        assert bool(said) != ("may be noise" in text)
        return any(0 < len(of) < len(ratios) for of in clear.values())

    def of_policy(self, policy):
        return [row for row in self.ratios if row["setting"].startswith(f"{policy},") and policy not in row["against"]]

    def check(self, sentence):
        print(sentence)
        [(check, found)] = [(check, found) for one, check in CLAIMS.items() if (found := re.fullmatch(one, sentence))]
        check(self, *found.groups())


@claim(r"Keep the default batch limit of 1 MiB, since no other setting is clearly better(?:: at (.*?), its nearest "
       r"rival, (.*?), ((?:has|differs) .*))?\.")  # fmt: skip
def keep(reader, load, rival, verdict):
    if not load:
        return
    rows = reader.table(rf"^{re.escape(load)} \(")
    versus = {
        row["fsync, batch limit"]: [*row.values()][-1] for row in rows[1:] if "always" in row["fsync, batch limit"]
    }
    assert not any("faster" in text and "higher" not in text and number(text) >= 1.25 for text in versus.values())
    setting = f"always, {rival.replace(' and', ',')}"
    if "rate against its baseline" in rows[0]:
        assert number(versus[setting]) == max(map(number, versus.values()))
    reader.check_span(verdict, [row for row in reader.ratios if row["setting"] == setting])


@claim(r"Keep the default batch limit of 1 MiB, the only one measured\.")
def only_one(reader):
    settings = {row.get("fsync, batch limit") for rows in reader.tables.values() for row in rows} - {None}
    assert {setting.partition(", ")[2] for setting in settings} == {"1 MiB"}


@claim(
    r"(?:Here|Depending on the load), (.*?)\.( These spans leave out each ratio that may be noise, or lacks samples\.)?"
)
def gains(reader, spans, remark):
    partial = [reader.check_span(part, reader.of_policy(part.split('"')[1])) for part in spans.split("; ")]
    assert any(partial) == bool(remark)


@claim(
    r'Use "always"( unless you can afford a loss|, since no gain is clear): if a majority of the machines crash '
    r'together, "always" loses nothing, "interval:100" loses the writes of the last 100 ms, "never" loses .*'
)
def risks(reader, why):
    def is_gain(column, cell):
        return cell.endswith("x") and (number(cell) >= 1.25 if column == "rate" else number(cell) <= 0.8)

    rows = reader.of_policy("interval:100") + reader.of_policy("never")
    deciding = ["rate"] if any("rate" in row for row in rows) else TIMES
    assert any(is_gain(column, row.get(column, "")) for row in rows for column in deciding) == ("afford" in why)


@claim(r"With these settings, the load (.*) reaches # requests/s and (?:a (p99|median latency) of # ms|too few .*)\.")
def reaches(reader, load, rate, figure, ms):
    row = reader.row(load, reader.advised)
    assert is_near(rate, number(row["requests/s"])) and (row["p99 ms"] == "-") == (figure != "p99")
    assert not figure or is_near(ms, number(row[TIMES[COLUMNS[figure]]]))


@claim(r"The highest offered rate that kept a p99 of 10 ms: (.*)\.")
def highest(reader, text):
    said = re.findall(rf'(none|{NUMBER}/s) under "(.*?)"(?: \((.*?)\))?', text)
    assert len(said) == len({row["fsync"] for row in reader.table("at offered rates")})
    for rate, policy, remark in said:
        rows = [row for row in reader.table("at offered rates") if row["fsync"] == policy]
        kept = [f"{row['offered/s']}/s" for row in rows if row["kept"] == "yes"]
        assert rate == max(kept, key=number, default="none")
        if "missed it" in remark:
            assert any(number(row["offered/s"]) == number(remark) and number(row["p99 ms"]) > 10 for row in rows)
        elif remark:
            assert any(row["kept"] in ("not tried", "? (few samples)") for row in rows)


@claim(
    r'(?:(Yes|No|Unknown): )?"(\S+)" (keeps|misses|may keep) '
    r"(?:that aim|# requests/s with a p99 of (?:2|10) ms, at .*?): (.*)\."
)
def aim(reader, word, policy, verb, rate, evidence):
    rows = [row for row in reader.table(rf"^The aim: {rate or ''}") if row["fsync"] == policy]
    assert verb == {"yes": "keeps", "no": "misses"}.get(rows[0]["kept"], "may keep")
    assert word in (None, {"keeps": "Yes", "misses": "No", "may keep": "Unknown"}[verb])
    last = next((row for row in rows if "long" in row["measured in"]), rows[0])
    for pattern, cell in {
        "(?:answered|reach only) # a second": last["answered/s"], "(?:with a p99 of|its p99 was) # ms": last["p99 ms"],
        "requests had a p99 of # ms": last["from the sending on"], "overlapped it was # ms": rows[-1]["p99 ms"],
        "window of # s": last["measured in"], "from only # requests": last["requests"],
    }.items():  # fmt: skip
        if found := re.search(pattern.replace("#", f"({NUMBER})"), evidence):
            assert is_near(found[1], number(cell))
            evidence = evidence.replace(found[0], "")
    assert not re.search(r"(?<!p)\d\d", re.sub(r"^\d+ clients", "", evidence)), "a figure without a derivation"
    assert ("too few samples" in evidence) <= (rows[0]["kept"] in ("? (few samples)", "not tried"))
    assert verb != "keeps" or number(last["p99 ms"]) <= 10 and sum(number(row["requests"]) for row in rows) >= 500


@claim(r"If your clients (are more|share connections).*")
def more_clients(reader, what):
    row = reader.table("^The aim")[0]
    assert row["kept"] == "? (connections)" or row["kept"] == "no"


@claim(r"That holds if requests overlap on a connection\. (?:If clients .*|Clients .* need about # connections, .*)")
def overlap(reader, needed):
    row = reader.table("^The aim")[0]
    assert row["kept"] == "yes" and row["connections if they wait"] == (needed or "")


@claim(r"At the median, the cell adds this to a client's round trip: (.*)\.")
def round_trips(reader, text):
    rows = {row["fsync"]: row for row in reader.table("^What the cell adds")}
    for part in text.split("; "):
        for ms, kind in re.findall(rf"({NUMBER}) ms if it (only reads|may write)", part):
            assert is_near(ms, number(rows[part.split('"')[1]][f"{kind}: p50"]))


@claim(r'At #/s under "(\S+)", the cell is to blame: this machine.s own pauses explain (\d+%) of the slow requests\.')
def blame(reader, rate, policy, share):
    cells = dict(reader.lines[f'The miss at {rate}/s under "{policy}"'])
    assert cells["of these, next to a pause"] == share and number(share) < 50
    rows = reader.table("at offered rates|^The aim")
    assert any(row["fsync"] == policy and row["kept"] == "no" and row.get("offered/s", rate) == rate for row in rows)


@claim(r'At #/s under "(\S+)", the requests waited in the generator, so the cell may keep more\. .*')
def generator(reader, rate, policy):
    [row] = [row for row in reader.table("at offered rates") if (row["fsync"], row["offered/s"]) == (policy, rate)]
    assert row["kept"] in ("? (connections)", "? (generator)")


@claim(r'(?:`reads = "lease"` (?:has # times the .*? of "quorum"|shows no clear gain), .*|There are (too few) .*)')
def leases(reader, ratio, few):
    quorum, lease = reader.table("^Leases")
    heading, cell = [*lease.items()][-1]
    column = {"rate ratio": "requests/s", "p50 ratio": "p50 ms", "p50 of reads ratio": "p50 ms of reads"}[heading]
    assert ("-" in (quorum[column], lease[column])) == (cell == "-") == bool(few)
    if not few:
        this, that = number(lease[column]), number(quorum[column])
        assert (this - 0.005) / (that + 0.005) - 0.005 <= number(cell) * 1.01
        assert (this + 0.005) / (that - 0.005) + 0.005 >= number(cell) / 1.01
        is_gain = cell.endswith("x") and (number(cell) >= 1.05 if column == "requests/s" else number(cell) <= 0.95)
        assert (cell == f"{ratio}x") if ratio else not is_gain


@claim(r"This run could miss even (?:twice the rate|half the latency): .*")
def blind(reader):
    cells = [[*row.values()][-1] for rows in reader.tables.values() for row in rows]
    assert any(re.search(r"nois|in its rounds|\?", cell) for cell in cells)


@claim(r"Some settings have too few samples for the latency that decides: .*")
def few_samples(reader):
    assert any(cell == "-" for row in reader.table("compiled core, ") for cell in row.values())


@claim(r"Use a batch limit of (.*?): at (.*?) it has (.*)\.")
def change(reader, limit, load, spans):
    [ratio] = [row for row in reader.ratios if row["setting"] == f"always, {limit.replace(' and', ',')}"]
    reader.check_span(spans, [ratio])
    assert (ratio["load"], ratio["against"]) == (load, "always, 1 MiB") and number(ratio["rate"]) >= 1.25
    reader.advised = ratio["setting"]


@claim(r'Use "always": if a majority of the machines crash together, "always" loses nothing\.')
def one_policy(reader):
    assert all(row["fsync, batch limit"].startswith("always") for row in reader.table("compiled core, "))


@claim(r'At #/s under "(\S+)", (this machine is to blame for|the cause is unclear, since|(?=\d))(.*)')
def machine(reader, rate, policy, verdict, text):
    cells = dict(reader.lines[f'The miss at {rate}/s under "{policy}"'])
    assert (number(cells["of these, next to a pause"]) >= 50) != ("unclear" in verdict)
    for pattern, name in {
        "#% of the slow": "of these, next to a pause",
        "# times and": "pauses of the machine",
        "up to # ms": "the longest one, ms",
        "hypervisor took # ms": "taken by the hypervisor, ms",
        "no free processor for #%": "time without a free processor",
    }.items():
        if found := re.search(pattern.replace("#", f"({NUMBER})"), text):
            assert number(found[1]) == number(cells[name])
            text = text.replace(found[0], "")
    assert not re.search(r"\d", text) and ("time without a free processor" in cells) != ("to blame" in verdict)


@claim(r"(?:The replay is like the real traffic|Uncertain: the replay is (\w+) than .*?, with (.*?)\. So .*)\.")
def replay(reader, direction, differences):
    _, *lines = reader.lines["The captured traffic and its replay"]
    assert "requests/s" not in [line[0] for line in lines], "that window's rate is not the sweep's"
    unlike = [line for line in lines if line[-1] and direction in (None, line[-1])]
    assert len(unlike) == len(differences.split(" and ") if direction else ())
    assert {*map(number, re.findall(NUMBER, differences or ""))} <= {number(one) for of in unlike for one in of[1:4]}


@claim(r"The control differed from an equal setting, .*")
def control(reader):
    [note] = [note for note in reader.notes if note.startswith("control: ")]
    assert any(abs(log(float(ratio))) >= log(1.05) for ratio in re.findall(r"\d\.\d\d", note))


@cache
def result_of(name, rounds, noise):
    withholding.mark(result := swept(GRIDS[name], rounds, rounds=rounds, noise=noise, **CELLS.get(name, {})))
    result |= {"likeness": compared(REAL, REPLAYS[name])} if name in REPLAYS else {}
    return result


@pytest.mark.long(but=4)
@pytest.mark.parametrize(("name", "rounds", "noise"), RUNS)
def test_each_figure_and_each_claim_follows_from_the_tables(name, rounds, noise):
    reader = Reader(result := result_of(name, rounds, noise))
    for sentence in kinds.advice_sentences(result):
        reader.check(sentence)
    for ratio in reader.ratios:
        for column in COLUMNS.values():
            assert ratio.get(column, "-") == "-" or is_near(ratio[column], reader.derived(ratio, column))
    for rows in reader.tables.values():
        for row in rows:
            if row.get("kept", "yes") not in ("yes", "no", ""):
                assert any(note.startswith(f"{row['kept']}: ") for note in reader.notes)
            for column in "p50", "p50 of writes":
                assert row.get(TIMES[column]) != "-" or "x" not in row.get(f"{column} against its baseline", "")[:6]


def test_the_reader_finds_a_wrong_figure_and_a_wrong_claim():
    reader = Reader(result := result_of("kept", 4, 0.02))
    said = "\n".join(kinds.advice_sentences(result))
    for right, wrong in (
        ('Yes: "always" keeps', 'No: "always" misses'),
        ("has 0.", "has 1."),
        ("answered 3", "answered 4"),
    ):
        with pytest.raises(AssertionError):
            [*map(reader.check, said.replace(right, wrong).splitlines())]


def test_the_last_screen_shows_the_p99_on_which_its_answer_rests():
    result = deepcopy(result_of("kept", 4, 0.02))
    row = result["advice"]["aim"][0]
    row["long_window"] |= {"p99_ms": 24.18, "samples": 475, "withheld": ["p99_ms"]}
    row["is_kept"] = False
    shown = "\n".join(screen.lines(result, 80))
    assert re.search(r"always +[\d,]+ +24\.18 of only 475 requests +no", shown) and "-: too few" not in shown


def test_leases_are_not_priced_by_a_few_reads():
    result = result_of("five reads", 1, 0.1)
    assert max(row["reading"]["samples"] for row in result["leases"]["rows"]) < 10
    assert "too few samples to price" in " ".join(kinds.advice_sentences(result))


@pytest.mark.long(but=4)
@pytest.mark.parametrize(("name", "rounds", "noise"), RUNS)
def test_no_panel_is_empty_and_the_last_screen_fits(name, rounds, noise):
    result = result_of(name, rounds, noise)
    assert all(any(any(one.y) for one in figure.series) for row in kinds.sweep_panels(result) for figure in row)
    lines = screen.lines(result, 80)
    print(*lines, sep="\n")
    # The path of the picture follows, and on a busy machine a remark.
    assert sum(1 + (len(line) - 1) // 80 for line in filter(None, lines)) + lines.count("") <= 30 - 4
    assert sum("\N{BOX DRAWINGS LIGHT HORIZONTAL}" in line for line in lines) == 1 and " times " not in " ".join(lines)
