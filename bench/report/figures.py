"""Figures of the report, described apart from the library that draws them.

plotly draws them for the page, matplotlib for the PNGs.
"""

import html
import math
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from functools import wraps
from pathlib import Path
from textwrap import wrap
from typing import Any, NamedTuple

Number = float | None  # None: a gap

# Okabe and Ito's colours, which colour-blind readers can distinguish; each has its own marker.
COLOURS = ("#0072B2", "#D55E00", "#009E73", "#CC79A7", "#E69F00", "#56B4E9", "#000000", "#8C6D1F")
PLOTLY_MARKERS = ("circle", "square", "diamond", "triangle-up", "cross", "x", "star", "triangle-down")
PNG_MARKERS = ("o", "s", "D", "^", "P", "X", "*", "v")
MUTED = "#C9CDD2"
INK, GRID = "#22262A", "#E4E7EA"
FONT = "system-ui, -apple-system, Segoe UI, Roboto, Helvetica, Arial, sans-serif"
SERIES_MAX = len(COLOURS)  # readers can't distinguish more: the others are muted
TICKS_MAX = 7  # of a logarithmic axis, for a narrow screen
LOG_SPAN_MIN = 5.0  # of a logarithmic axis; a shorter one would put near values at opposite ends
LOG_MARGIN = 1.15
LABEL_COLUMNS = 26
DASHES = (("solid", "-"), ("dash", "--"), ("dot", ":"), ("dashdot", "-."))  # for plotly and for matplotlib
# These series look the same in each figure; others take the remaining looks.
LOOKS = {
    "compiled": 0, "reference": 1, "redis alone": 2, "paper, 2006": 6, "compiled, 5 replicas": 0,
    "reference, 5 replicas": 1, "compiled, 3 replicas": 8, "reference, 3 replicas": 9, "Paxos (2006, 5 servers)": 6,
    "3DB (2006, 5 servers)": 7, "Paxos, derived from its rate": 14,
}  # fmt: skip
PNG_DPI = 150


@dataclass(frozen=True)
class Axis:
    """The quantity on an axis, with its unit."""

    title: str
    log: bool = False
    from_zero: bool = False


@dataclass(frozen=True)
class Series:
    """Points that belong together; `texts` describe each of them. A muted series is only there for comparison."""

    name: str
    x: Sequence[Number]
    y: Sequence[Number]
    texts: Sequence[str] = ()
    muted: bool = False
    look: tuple[int, int] | None = None  # the indexes of its colour, and of its dashes and marker; None: its own
    x_ranges: Sequence[tuple[float, float]] = ()  # the interval of each point
    y_ranges: Sequence[tuple[float, float]] = ()
    is_joined: bool = True  # by a line


@dataclass(frozen=True)
class Dots:
    """One line for each label, with the value of each series on it."""

    name: str  # of the PNG
    title: str
    labels: Sequence[str]
    values: dict[str, Sequence[Number]]
    axis: Axis


@dataclass(frozen=True)
class Lines:
    """Curves. If they are stepped, each value holds from its point on."""

    name: str
    title: str
    series: Sequence[Series]
    x: Axis
    y: Axis
    stepped: bool = False
    x_labels: Sequence[str] = ()  # names of the points 0, 1, ... instead of numbers
    aim: Number = None  # a value of y that gets a line


@dataclass(frozen=True)
class Bars:
    """Ratios, as bars from 1, each with its range. Only for PNGs."""

    name: str
    title: str
    labels: Sequence[str]
    values: Sequence[float]
    lows: Sequence[float]
    highs: Sequence[float]
    axis: Axis


Figure = Dots | Lines


def short(value: Number) -> str:
    """Return a number in few characters: 1.2M, 34k, 5.6."""
    if value is None:
        return ""
    for limit, letter in ((1e9, "G"), (1e6, "M"), (1e3, "k")):
        if abs(value) >= limit:
            return f"{value / limit:.3g}{letter}"
    return f"{value:.3g}"


def _on(axis: Axis, value: Number) -> bool:
    """Return whether the axis can show the value."""
    return value is not None and (value > 0 or not axis.log)


def _shown(axis: Axis, values: Sequence[Number]) -> list[Number]:
    return [value if _on(axis, value) else None for value in values]


def log_span(values: Sequence[Number]) -> tuple[float, float] | None:
    """Return the ends of a logarithmic axis for these values. It has room for at least two ticks."""
    if not (known := [value for value in values if value is not None and value > 0]):
        return None
    room = max(LOG_MARGIN, math.sqrt(LOG_SPAN_MIN * min(known) / max(known)), (max(known) / min(known)) ** 0.04)
    return min(known) / room, max(known) * room


def log_ticks(values: Sequence[Number]) -> list[float]:
    """Return round numbers for a logarithmic axis: 1, 2 and 5 of each power of ten, fewer for a wide range."""
    if (span := log_span(values)) is None:
        return []
    low, high = span
    powers = range(math.floor(math.log10(low)), math.ceil(math.log10(high)) + 1)
    for steps, stride in (((1, 2, 5), 1), ((1, 3), 1), ((1,), 1), ((1,), 2), ((1,), 3)):
        ticks = [step * 10.0**power for power in powers if power % stride == 0 for step in steps]
        ticks = [tick for tick in ticks if low <= tick <= high]
        if len(ticks) <= TICKS_MAX:
            break
    return ticks


def _all(series: Iterable[Sequence[Number]]) -> list[Number]:
    return [value for values in series for value in values]


def _reach(figure: Lines, side: str) -> list[Number]:
    """Return all that the axis "x" or "y" must show."""
    ends = (ends for series in figure.series for ends in getattr(series, f"{side}_ranges"))
    return _all([*(getattr(series, side) for series in figure.series), *ends, [figure.aim] * (side == "y")])


def _tip(axis: Axis, value: Number) -> str:
    """Return a value with its quantity, for a tooltip."""
    if value is None:
        return ""
    text = f"{value:,.0f}" if abs(value) >= 100 else f"{value:.3g}" if abs(value) >= 0.001 else f"{value:.4f}"
    return f"{_plain(axis.title)}: {text}"


class TooManySeriesError(ValueError):
    """A figure has more series than there are marks."""


class _Mark(NamedTuple):
    """How the points of a series are drawn."""

    colour: int
    marker: int  # the shapes filled, and then the same ones hollow

    def for_plotly(self) -> dict[str, Any]:
        is_hollow, shape = divmod(self.marker, len(PLOTLY_MARKERS))
        outline = {"symbol": f"{PLOTLY_MARKERS[shape]}-open", "line": {"width": 1.5}}
        return {"color": COLOURS[self.colour], "symbol": PLOTLY_MARKERS[shape]} | (outline if is_hollow else {})

    def for_png(self) -> dict[str, Any]:
        is_hollow, shape = divmod(self.marker, len(PNG_MARKERS))
        fill = "none" if is_hollow else "full"
        return {"color": COLOURS[self.colour], "marker": PNG_MARKERS[shape], "fillstyle": fill}


_MARKERS = 2 * len(PLOTLY_MARKERS)
# Each pair of a colour and a marker once. A marker returns, in another colour, only after all others.
_MARKS = [_Mark((marker + lap) % SERIES_MAX, marker) for lap in range(SERIES_MAX) for marker in range(_MARKERS)]


def _marks(figure: Dots | Lines) -> list[_Mark]:
    """Return another mark for each series: the one that it asks for, if that is free. Raises TooManySeriesError."""
    if isinstance(figure, Dots):
        wishes = [_MARKS[LOOKS[name]] if name in LOOKS else None for name in figure.values]
    else:
        wishes = [_Mark(*series.look) if series.look else None for series in figure.series if not series.muted]
    if len(wishes) > len(_MARKS):
        raise TooManySeriesError(f"{figure.name}: {len(wishes)} series, and a figure can tell {len(_MARKS)} apart")
    free = (mark for mark in _MARKS if mark not in wishes)
    marks: list[_Mark] = []
    for wish in wishes:
        marks.append(wish if wish and wish in _MARKS and wish not in marks else next(free))
    return marks


def _curves(figure: Lines) -> list[tuple[Series, _Mark, int]]:
    """Return each series with its mark and the index of its dashes: muted ones first, to lie below the others."""
    bright = zip((series for series in figure.series if not series.muted), _marks(figure), strict=True)
    return [
        *((series, _MARKS[0], 0) for series in figure.series if series.muted),
        *((series, mark, series.look[1] % len(DASHES) if series.look else 0) for series, mark in bright),
    ]


def _errors(values: Sequence[Number], ranges: Sequence[tuple[float, float]]) -> list[list[float]] | None:
    """Return how far the ranges reach below the values, and above them."""
    if not ranges:
        return None
    pairs = list(zip(values, ranges, strict=True))
    return [[0.0 if value is None else abs(ends[side] - value) for value, ends in pairs] for side in (0, 1)]


# --- plotly
def to_html(figure: Figure) -> str:
    """Return a <div> that needs plotly's script on the page."""
    import plotly.graph_objects as go

    drawing, figure = go.Figure(), _as_text(figure)
    height = {Dots: _plotly_dots, Lines: _plotly_lines}[type(figure)](go, drawing, figure)
    drawing.update_layout(
        template="none", height=height, margin={"l": 12, "r": 16, "t": 8, "b": 8}, paper_bgcolor="white",
        font={"family": FONT, "size": 13, "color": INK}, hoverlabel={"bgcolor": "white", "font": {"color": INK}},
        legend={"orientation": "h", "x": 0, "y": 1.0, "yref": "container", "yanchor": "top"},
    )  # fmt: skip
    for axis in (drawing.layout.xaxis, drawing.layout.yaxis):
        axis.update(automargin=True, gridcolor=GRID, zeroline=False, title={"standoff": 10})
    config = {"responsive": True, "displaylogo": False, "modeBarButtonsToRemove": ["select2d", "lasso2d"]}
    config["showSendToCloud"] = False  # that button would upload the results to plotly's service
    return str(drawing.to_html(full_html=False, include_plotlyjs=False, config=config, div_id=f"figure-{figure.name}"))


def _plain(text: str) -> str:
    # plotly reads tags and entities in each text, and its own fields in the template of a tooltip.
    return html.escape(text, quote=False).replace("%{", "&#37;{")


def _as_text(figure: Figure) -> Figure:
    # The labels and names of dots are escaped where they are drawn, since the former are wrapped first.
    if isinstance(figure, Lines):
        series = [replace(one, name=_plain(one.name), texts=[*map(_plain, one.texts)]) for one in figure.series]
        return replace(figure, series=series, x_labels=[*map(_plain, figure.x_labels)])
    return figure


def _plotly_axis(axis: Axis, values: Sequence[Number]) -> dict[str, Any]:
    if not axis.log:
        return {"title": {"text": axis.title}} | ({"rangemode": "tozero"} if axis.from_zero else {})
    ticks = log_ticks(values)
    texts = [short(tick) for tick in ticks]
    span = {"range": [*map(math.log10, ends)]} if (ends := log_span(values)) else {}
    return {"title": {"text": axis.title}, "type": "log", "tickvals": ticks, "ticktext": texts} | span


def _legend_room(names: Sequence[str]) -> int:
    # Pixels above the plot, for a narrow screen.
    return 30 + 22 * math.ceil(sum(len(name) + 6 for name in names) / 44)


def _plotly_dots(go: Any, drawing: Any, figure: Dots) -> int:
    labels = ["<br>".join(map(_plain, wrap(label, LABEL_COLUMNS))) for label in figure.labels]
    for (name, values), mark in zip(figure.values.items(), _marks(figure), strict=True):
        marker = {"size": 11, **mark.for_plotly()}
        drawing.add_trace(
            go.Scatter(
                x=_shown(figure.axis, values), y=labels, name=_plain(name), mode="markers", marker=marker,
                customdata=[_tip(figure.axis, value) for value in values],
                hovertemplate="%{y}<br>%{customdata}<extra>" + _plain(name) + "</extra>",
            )
        )  # fmt: skip
    drawing.update_xaxes(**_plotly_axis(figure.axis, _all(figure.values.values())))
    drawing.update_yaxes(autorange="reversed", categoryorder="array", categoryarray=labels)
    room = _legend_room(list(figure.values))
    drawing.update_layout(margin_t=room)
    lines = sum(label.count("<br>") + 1 for label in labels)
    return room + 60 + 14 * len(labels) + 18 * lines


def _plotly_lines(go: Any, drawing: Any, figure: Lines) -> int:
    for series, mark, dashes in _curves(figure):
        line = {"color": MUTED, "width": 1} if series.muted else {"color": COLOURS[mark.colour], "width": 2}
        errors = {
            f"error_{side}": {"arrayminus": found[0], "array": found[1], "thickness": 0.7, "width": 0}
            for side, found in (("x", _errors(series.x, series.x_ranges)), ("y", _errors(series.y, series.y_ranges)))
            if found
        }
        hover = "%{text}<br>" if series.texts else ""
        places = (figure.x_labels[int(x or 0)] if figure.x_labels else _tip(figure.x, x) for x in series.x)
        tips = [f"{place}<br>{_tip(figure.y, y)}" for place, y in zip(places, series.y, strict=False)]
        drawing.add_trace(
            go.Scatter(
                x=_shown(figure.x, series.x), y=_shown(figure.y, series.y), name=series.name,
                text=list(series.texts) or None, mode="lines+markers" if series.is_joined else "markers",
                showlegend=not series.muted, customdata=tips,
                line={**line, "shape": "hv" if figure.stepped else "linear", "dash": DASHES[dashes][0]}, **errors,
                marker={"size": 5} if series.muted else {"size": 8 if series.is_joined else 12, **mark.for_plotly()},
                hovertemplate=hover + "%{customdata}<extra>%{fullData.name}</extra>",
            )
        )  # fmt: skip
    drawing.update_xaxes(**_plotly_axis(figure.x, _reach(figure, "x")))
    drawing.update_yaxes(**_plotly_axis(figure.y, _reach(figure, "y")))
    if figure.aim:
        label = {"text": f"aim: {short(figure.aim)}", "textposition": "start", "yanchor": "bottom"}
        drawing.add_hline(figure.aim, line={"color": INK, "width": 1, "dash": "dot"}, opacity=1, label=label)
    if figure.x_labels:
        names = [label.replace(" ", "<br>") for label in figure.x_labels]
        ticks = {"tickvals": list(range(len(names))), "ticktext": names}
        drawing.update_xaxes(**ticks, range=[-0.3, len(figure.x_labels) - 0.7])
    room = _legend_room([series.name for series in figure.series if not series.muted])
    drawing.update_layout(margin_t=room)
    return room + 380


# --- matplotlib
def _without_mathematics[**P](draw: Callable[P, Path]) -> Callable[P, Path]:
    # matplotlib takes what is between two dollar signs for a formula, and fails on a wrong one.
    @wraps(draw)
    def plainly(*arguments: P.args, **options: P.kwargs) -> Path:
        import matplotlib

        with matplotlib.rc_context({"text.parse_math": False, "axes.formatter.use_mathtext": False}):
            return draw(*arguments, **options)

    return plainly


@_without_mathematics
def to_png(figure: Figure | Bars, directory: Path) -> Path:
    """Write NAME.png and return its path."""
    import matplotlib.figure

    drawing = matplotlib.figure.Figure(figsize=(8, _png_height(figure)), layout="constrained")
    axes = drawing.subplots()
    {Dots: _png_dots, Lines: _png_lines, Bars: _png_bars}[type(figure)](drawing, axes, figure)
    drawing.suptitle("\n".join(wrap(figure.title, 95)), x=0.01, ha="left", fontsize=11, color=INK)
    for side in ("top", "right"):
        axes.spines[side].set_visible(False)
    path = directory / f"{figure.name}.png"
    drawing.savefig(path, dpi=PNG_DPI)
    return path


@_without_mathematics
def panels_to_png(title: str, rows: Sequence[Sequence[Dots | Lines]], path: Path) -> Path:
    """Write rows of figures as one picture, and return its path. They share one legend."""
    import matplotlib.figure

    height = 0.9 + sum(_png_height(row[0]) - 0.6 if isinstance(row[0], Dots) else 3.0 for row in rows)
    drawing = matplotlib.figure.Figure(figsize=(10, height), layout="constrained")
    grid = drawing.add_gridspec(len(rows), max(map(len, rows)))
    cells = (grid[y, x if len(row) > 1 else slice(None)] for y, row in enumerate(rows) for x in range(len(row)))
    places = [*map(drawing.add_subplot, cells)]
    for axes, figure in zip(places, (figure for row in rows for figure in row), strict=True):
        if isinstance(figure, Dots):
            _png_dots(drawing, axes, figure)
        else:
            _png_lines(drawing, axes, figure)
        axes.set_title(figure.title, loc="left", fontsize=10, color=INK)
        axes.spines[["top", "right"]].set_visible(False)
    named = {name: mark for axes in places for mark, name in zip(*axes.get_legend_handles_labels(), strict=True)}
    drawing.legends.clear()
    drawing.legend(named.values(), named, loc="outside lower center", ncols=min(4, len(named) or 1), frameon=False)
    drawing.suptitle("\n".join(wrap(title, 115)), x=0.01, ha="left", fontsize=11, color=INK)
    drawing.savefig(path, dpi=PNG_DPI)
    return path


def _png_height(figure: Figure | Bars) -> float:
    if isinstance(figure, Dots | Bars):
        return 1.8 + 0.28 * len(figure.labels)
    return 5.0


def _png_axis(axes: Any, side: str, what: Axis, values: Sequence[Number]) -> None:
    axes.set(**{f"{side}label": what.title})
    if what.log:
        ticks = log_ticks(values)
        axes.set(**{f"{side}scale": "log"})
        if ends := log_span(values):
            axes.set(**{f"{side}lim": ends})
        getattr(axes, f"set_{side}ticks")(ticks, [short(tick) for tick in ticks])
        getattr(axes, f"set_{side}ticks")([], minor=True)
    elif what.from_zero:
        axes.set(**{f"{side}lim": (0, None)})
        getattr(axes, f"{side}axis").set_major_formatter(lambda value, _: short(value))


def _png_dots(drawing: Any, axes: Any, figure: Dots) -> None:
    places = range(len(figure.labels))
    for (name, values), mark in zip(figure.values.items(), _marks(figure), strict=True):
        shown = [(value, place) for value, place in zip(values, places, strict=False) if _on(figure.axis, value)]
        axes.plot(
            [value for value, _ in shown], [place for _, place in shown], label=name, markersize=7,
            linestyle="none", zorder=3, **mark.for_png(),
        )  # fmt: skip
    axes.set_yticks(list(places), list(figure.labels))
    axes.invert_yaxis()
    _png_axis(axes, "x", figure.axis, _all(figure.values.values()))
    axes.grid(color=GRID, zorder=0)
    drawing.legend(loc="outside lower center", ncols=4, frameon=False)


def _png_lines(drawing: Any, axes: Any, figure: Lines) -> None:
    for series, mark, dashes in _curves(figure):
        style = mark.for_png() | {"zorder": 3, "linestyle": DASHES[dashes][1] if series.is_joined else "none"}
        style |= {"color": MUTED, "linewidth": 1, "zorder": 2} if series.muted else {}
        pairs = zip(series.x, series.y, strict=True)
        points = [(x, y) if _on(figure.x, x) and _on(figure.y, y) else (math.nan, math.nan) for x, y in pairs]  # a gap
        xs, ys = [x for x, _ in points], [y for _, y in points]
        if series.x_ranges or series.y_ranges:
            errors = _errors(series.y, series.y_ranges), _errors(series.x, series.x_ranges)
            axes.errorbar(xs, ys, *errors, fmt="none", ecolor=style["color"], elinewidth=0.8, alpha=0.45)
        axes.plot(
            xs, ys, label=None if series.muted else series.name, markersize=5 if series.is_joined else 9,
            drawstyle="steps-post" if figure.stepped else "default", **style,
        )  # fmt: skip
    if figure.aim:
        axes.axhline(figure.aim, color=INK, linewidth=1, linestyle=":", label="the aim")
    _png_axis(axes, "x", figure.x, _reach(figure, "x"))
    _png_axis(axes, "y", figure.y, _reach(figure, "y"))
    if figure.x_labels:
        axes.set_xticks(range(len(figure.x_labels)), [label.replace(" ", "\n") for label in figure.x_labels])
    axes.grid(color=GRID, zorder=0)
    drawing.legend(loc="outside lower center", ncols=3, frameon=False, fontsize=9)


def _png_bars(drawing: Any, axes: Any, figure: Bars) -> None:
    places = range(len(figure.labels))
    colours = [COLOURS[0] if value >= 1 else COLOURS[1] for value in figure.values]
    axes.barh(places, [value - 1 for value in figure.values], left=1, height=0.62, color=colours, zorder=2)
    axes.hlines(places, figure.lows, figure.highs, color=INK, linewidth=1, zorder=3)
    for place, value, high in zip(places, figure.values, figure.highs, strict=True):
        axes.annotate(f"{value:.2f}", (max(high, value, 1), place), (6, 0), textcoords="offset points", va="center")
    axes.axvline(1, color=INK, linewidth=1, zorder=4)
    axes.set(xlabel=figure.axis.title, xlim=(0, 1.12 * max(1, *figure.highs)))
    axes.set_yticks(places, figure.labels)
    axes.invert_yaxis()
    axes.grid(axis="x", color=GRID, zorder=0)
