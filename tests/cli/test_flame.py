"""The flame graph shows the loop's work from the edge down. The stacks have the form of py-spy 0.4."""

from xml.etree import ElementTree

import pytest
from tests.kit.browser import chromium

from fastpaxos_live.ops.profile import flame, perf, viewer
from fastpaxos_live.testing import wait_until

EDGE, CORE = "(fastpaxos_live/server/edge/_edge.cpython-311.so)", "(fastpaxos_live/_core.cpython-311.so)"
LOOP = (
    "thread (7): MainThread;0x7f95 (libc.so.6);main (fastpaxos_live/cli/application.py:81);"
    "Runner.run (asyncio/runners.py:118);uv_run (core.c:464)"
)
ROUNDS = f"{LOOP};Handle__run (loop.c:70791);_on_ready {EDGE};Edge__take_rounds {EDGE}"
RAW = f"""\
{ROUNDS};send (libc.so.6) 30
{ROUNDS};send (libc.so.6) 20
{ROUNDS};_core_log_fed {CORE};_core_paxos_apply_chosen.part.0 {CORE} 40
{ROUNDS};epoll_wait (libc.so.6) 70
{LOOP};epoll_pwait (libc.so.6);0x7f12 (libc.so.6) 30
{LOOP};Py_DECREF (object.h:537);tick.<locals>.<lambda> (fastpaxos_live/server/main.py:377) 9
{LOOP} 1
thread (8): snapshot_0;_worker (concurrent/futures/thread.py:81);PyThread_acquire_lock_timed (libpython3.11.so) 200
"""
SVG = "{http://www.w3.org/2000/svg}"


def paths(node, above=""):
    for (name, kind), child in node.children.items():
        yield f"{above}{name}", kind, child.samples
        yield from paths(child, f"{above}{name};")


def test_sleeping_threads_and_the_start_are_left_out():
    root, waits = flame.fold(RAW)
    assert (root.samples, waits) == (100, 100)
    assert set(paths(root)) == {
        ("compiled loop", "server", 90), ("compiled loop;send", "system", 50), ("compiled loop;log_fed", "core", 40),
        ("compiled loop;log_fed;paxos_apply_chosen", "core", 40), ("event loop", "Python", 10),
        ("event loop;tick.<locals>.<lambda>", "Python", 9),
    }  # fmt: skip


def test_bars_lie_below_their_callers_and_names_stay_text():
    picture = ElementTree.fromstring(flame.draw(*flame.fold(RAW), {"writes and syncs": 0.6}))
    bars = {bar.findtext(f"{SVG}text"): bar.attrib for bar in picture.findall(f"{SVG}svg")}
    assert (bars["log_fed"]["x"], bars["log_fed"]["width"]) == ("50.000%", "40.000%")
    assert int(bars["paxos_apply_chosen"]["y"]) == int(bars["log_fed"]["y"]) + flame.ROW
    assert bars["tick.<locals>.<lambda>"]["x"] == "90.000%" and bars["writes and syncs: 60%"]["width"] == "60.000%"
    assert all(int(bar["y"]) < int(picture.attrib["height"]) for bar in bars.values())


def test_a_loop_that_only_waits_has_a_picture_that_says_so():
    assert "worked in 0 of 5 samples" in flame.draw(*flame.fold(f"{LOOP};epoll_pwait (libc.so.6) 5"), {})


def test_the_stacks_of_perf_have_plain_names_and_the_log_writer():
    edge = "__pyx_f_14fastpaxos_live_6server_4edge_5_edge_"
    script = f"""\
        7
        10a41e __pyx_f_14fastpaxos_live_5_core_replica_run.lto_priv.0 {CORE}
        2bf15 {edge}4Edge__take_rounds {EDGE}
        ffffffffffffffff [unknown] ([unknown])

        7
        1 __pyx_pw_14fastpaxos_live_5_core_7Replica_127memory {CORE}
        2 _PyEval_Vector (/lib/libpython3.11.so.1.0)

        8
        ffffffff823dd83a do_syscall_64 ([kernel.kallsyms])
        f64c7 __libc_pwrite (/lib/libc.so.6)
        13958 {edge}writer_main {EDGE}
    """
    perf.fold(script, 7, root := flame.Node())
    assert root.samples == 3 and {path for path in paths(root) if ";" in path[0]} == {
        ("compiled loop;replica_run", "core", 1), ("event loop;Replica.memory", "core", 1),
        ("log writer;pwrite", "system", 1),
    }  # fmt: skip


def test_samples_in_python_and_in_a_stripped_library_get_the_names_of_functions():
    def sample(thread, *frames):
        return f"{thread}\n" + "".join(f"1 {frame}\n" for frame in frames)

    rounds = f"__pyx_f_14fastpaxos_live_6server_4edge_5_edge_4Edge__take_rounds {EDGE}"
    run, python = f"__pyx_f_14fastpaxos_live_5_core_run {CORE}", "(/bin/python3.15)"
    code = f"dict_get {python}", f"_PyEval_EvalFrameDefault {python}", f"PyObject_Call {python}"
    samples = [
        *[sample(7, *code, run, rounds)] * 6, *[sample(7, *code, "uv_run (/loop.so)")] * 2, sample(8, *code),
        sample(7, f"[unknown] {python}", f"PyBytes_FromString {python}", run, rounds),
        sample(7, "[unknown] (/lua51.so)", "lua_pcall (/lua51.so)", run, rounds),
        sample(7, "[unknown] (/libz.so.1)", run, rounds),
    ]  # fmt: skip
    perf.fold("\n".join(samples), 7, root := flame.Node())
    assert viewer.nameless_share(root) == 10 / 12
    flame.name_python(root, f"""\
{LOOP} 500
{LOOP};answer (fastpaxos_live/a.py:1) 10
{LOOP};answer (fastpaxos_live/a.py:1);dumps (json/__init__.py:2) 30
thread (8): snapshot_0;_worker (concurrent/futures/thread.py:81);save (fastpaxos_live/b.py:3) 2
""")
    assert {";".join(name for name, _ in stack): count for stack, count in viewer.stacks(root)} == {
        "Python code;answer": 2, "Python code;answer;dumps": 6, "other threads;save": 1,
        "compiled loop;run;PyBytes_FromString": 1, "compiled loop;run;lua_pcall": 1, "compiled loop;run;libz.so.1": 1,
    }  # fmt: skip
    assert viewer.nameless_share(root) == 1 / 12 and viewer.functions(root)[0]["function"] == "dumps"


def test_speedscope_gets_each_sample_of_all_parts_once():
    found = viewer.speedscope(flame.fold(RAW, flame.fold(RAW)[0])[0], "title")
    (profile,), frames = found["profiles"], found["shared"]["frames"]
    names = [";".join(frames[at]["name"] for at in stack) for stack in profile["samples"]]
    assert profile["endValue"] == 200 and dict(zip(names, profile["weights"], strict=True)) == {
        "compiled loop;send": 100, "compiled loop;log_fed;paxos_apply_chosen": 80, "event loop": 2,
        "event loop;tick.<locals>.<lambda>": 18,
    }  # fmt: skip


@pytest.mark.long
def test_the_page_searches_and_zooms_in_a_browser(tmp_path):
    def labels():
        return browser.run("return [...document.querySelectorAll('.slice text')].map((one) => one.textContent)")

    def found(text, part=""):
        browser.run("[$('input').value, $('select').value] = arguments; $('input').oninput()", text, part)
        return browser.texts("td a")

    viewer.write(tmp_path / "page.html", flame.fold(RAW)[0], "</script><b>")
    with chromium(tmp_path / "browser") as browser:
        browser.emulate(1200, "light")
        browser.open((tmp_path / "page.html").as_uri())
        wait_until(lambda: "tick.<locals>.<lambda> 9.0%" in labels(), "whole labels")
        assert found("apply|") == ["paxos_apply_chosen"] and found("apply | send") == ["send", "paxos_apply_chosen"]
        assert found("", "core") == ["paxos_apply_chosen", "log_fed"] and found("send", "core") == []
        found(" Apply")
        assert browser.texts("h1, output, td a") == ["</script><b>", "40.0% of the work", "paxos_apply_chosen"]
        browser.run("document.querySelector('td a').click()")
        wait_until(lambda: labels() == ["paxos_apply_chosen 40.0%"], "the zoom")
        assert browser.texts("td")[:2] == ["paxos_apply_chosen", "core"]
        assert browser.run("return document.querySelector('button').getBoundingClientRect().top") >= 0
        browser.run("history.back()")
        wait_until(lambda: "send 50.0%" in labels(), "the graph before the zoom")
        browser.run("history.forward()")
        wait_until(lambda: labels() == ["paxos_apply_chosen 40.0%"], "the zoom again")
        assert browser.texts("#kinds")[0].startswith("Own time:")
        saved = browser.run("return DATA.profile")
        assert saved == viewer.speedscope(flame.fold(RAW)[0], "</script><b>")
        browser.emulate(390, "light")
        browser.run("document.querySelector('button').click()")
        wait_until(lambda: "send 50.0%" in labels(), "functions on a phone")
        lines = browser.run("return document.querySelector('#graph').data[0].text")
        assert not any(".<br>0%" in one for one in lines), "a share is broken at its point"
        assert browser.errors() == []
