"""tools/units.py: what each unit of a module gets, and what it refuses. test_build.py compiles such units."""

from pathlib import Path

import pytest
from tests.kit import ROOT
from tools.units import MODULE, UnitError, divide

from fastpaxos_live.smc.tables import emit_enums

SOURCE = """\
cdef struct Pair:
    int left   # a comment with a quote: "
    int right

cdef int calls = 0, table[2]

# Unit: low
cdef inline int twice(int n) noexcept nogil:
    return 2 * n

cdef int total(
    Pair pair
) noexcept nogil:
    return pair.left + pair.right + calls

# Unit: high
cdef int doubled(Pair pair) noexcept nogil:
    return twice(total(pair))

cdef list listed(int n):
    return [n]

# Unit: apart
cdef const char *word() noexcept nogil:
    return "twice # Pair"
"""
COUNTER = '''\
cdef extern from *:
    """
    static const char *const NAMES[] = {"a"};
    static int count;
    #define next_count() (++count)
    """
    int next_count() noexcept nogil

# Unit: one
cdef inline int take() noexcept nogil:
    return next_count()
'''


@pytest.fixture(autouse=True)
def _in_a_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def texts(source: str) -> dict[str, str]:
    Path("toy.pyx").write_text(source)
    return {unit.name: unit.text for unit in divide(Path("toy.pyx"))}


@pytest.mark.parametrize(
    ("old", "new", "changed"),
    [
        ("pair.left + ", "pair.left - ", {"low"}),
        ("2 * n", "n + n", {"low", "high"}),
        ("    int right\n", "    long right\n", {MODULE, "low", "high"}),
        ("calls = 0", "calls = 1", {MODULE}),
        ("[n]", "[n, n]", {MODULE}),
        ("# Unit: low\n", "# Unit: low\n\n# More lines.\n", set()),
        ('return "twice', 'with gil: pass\n    return "twice', {MODULE, "apart"}),
    ],
)
def test_an_edit_changes_the_units_that_use_it(old: str, new: str, changed: set[str]) -> None:
    before, after = texts(SOURCE), texts(SOURCE.replace(old, new))
    assert {name for name in before if before[name] != after.get(name)} == changed


def test_a_new_value_of_a_constant_concerns_only_the_units_that_use_it() -> None:
    table = "\n".join(["# Unit: limits", *emit_enums({"FEW": 2, "HUGE": 1 << 32, "MANY": 3, "BELOW": -1}), ""])
    source = table + "".join(
        f"# Unit: {name.lower()}\ncdef long get_{name}() noexcept nogil:\n    return {name}\n"
        for name in ("FEW", "MANY", "HUGE")
    )
    before, after = texts(source), texts(source.replace("FEW = 2", "FEW = 1"))
    assert {name for name in before if before[name] != after[name]} == {"limits", "few"}
    assert "HUGE = 4294967296\n    BELOW = -1" in before["huge"]


def test_a_constant_keeps_the_neighbours_that_decide_its_type() -> None:
    table = "cdef enum:\n    FEW = 2\n    HUGE = 4294967296\n"
    assert table in texts(table + "# Unit: few\ncdef int few() noexcept nogil:\n    return FEW\n")["few"]


def test_an_inline_function_has_one_address() -> None:
    units = texts(SOURCE + "cdef int (*chosen)(int) noexcept nogil\nchosen = twice\n")
    assert [name for name, text in units.items() if "2 * n" in text] == ["low"]


@pytest.mark.parametrize(
    ("source", "message"),
    [
        (
            COUNTER + "# Unit: two\ncdef int again() noexcept nogil:\n    return take()\n",
            "toy.pyx:1: the units module, one, two would each have their own `static int count`",
        ),
        (SOURCE + "cdef int total() noexcept nogil:\n    pass\n", "toy.pyx:26: total is also defined at toy.pyx:11"),
        (SOURCE.replace("nogil:\n    return 2", "nogil\n    return 2"), "toy.pyx:8: this function lacks"),
        (SOURCE + 'include "absent.pyx"\n', "toy.pyx:26: there is no file absent.pyx"),
        (SOURCE + "DEF A = 1\n", "toy.pyx:26: tools/units.py does not know this kind of statement"),
    ],
    ids=["static", "twice", "colon", "include", "unknown"],
)
def test_what_cannot_be_divided_is_named_with_its_place(source: str, message: str) -> None:
    with pytest.raises(UnitError) as error:
        texts(source)
    assert str(error.value).startswith(message)


@pytest.mark.parametrize("kind", ["_Alignas(64) int", "_Atomic(int)", "struct { int n; }"])
def test_a_static_variable_of_any_type_is_not_copied(kind: str) -> None:
    with pytest.raises(UnitError, match="would each have their own `static .*count`"):
        texts(COUNTER.replace("static int", f"static {kind}"))


def test_a_macro_for_static_functions_is_no_variable() -> None:
    source = COUNTER.replace("static int count;", "#define QUICK static inline\n    enum { count };")
    assert "QUICK" in texts(source + "# Unit: two\ncdef int other() noexcept nogil:\n    return take()\n")["two"]


def test_each_unit_has_all_directives() -> None:
    units = texts("# A title.\n# cython: boundscheck=False\n\n#cython: cdivision=True\n" + SOURCE + "# cython: a=b\n")
    assert {text.partition("\n")[0] for text in units.values()} == {"# cython: boundscheck=False, cdivision=True"}


def test_one_unit_may_have_a_static_variable() -> None:
    assert [name for name, text in texts("# Unit: one\n" + COUNTER).items() if "static int" in text] == ["one"]


def test_each_line_of_the_core_keeps_its_place(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(ROOT)
    files: dict[str, list[str]] = {}
    for unit in divide(Path("src/fastpaxos_live/_core.pyx")):
        for line, place in zip(unit.text.splitlines(), unit.places, strict=True):
            file, _, number = place.partition(":")
            if file not in files:
                files[file] = Path(file).read_text().splitlines()
            if line.startswith(" ") and "_in_unit" not in line:  # the heads of definitions are rewritten
                assert files[file][int(number) - 1].startswith(line), place
