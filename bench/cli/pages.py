"""The commands that make pages from results."""

import sys
from pathlib import Path
from typing import Annotated

import typer
from rich.console import Console

from fastpaxos_live import busy_machine

from ..places import CHECKOUT
from ..report import machine, markdown, results
from ..report import report as report_run
from ..report.results import OUT
from ..runs import docs as docs_run
from .running import INTERRUPTED, check_writable, fail, need_checkout

_AllowBusy = Annotated[bool, typer.Option("--allow-busy", help="Write figures of a busy machine, with a remark.")]
_AllowPartial = Annotated[bool, typer.Option("--allow-partial", help="Write tables that lose rows or columns.")]


def report(
    files: Annotated[list[Path] | None, typer.Argument(help="Results, or directories of them.")] = None,
    out: Annotated[Path, typer.Option(help="Directory for report.html and the PNGs.")] = OUT,
) -> None:
    """Make one page (it opens without a network) and PNGs from result files; compare runs of the same kind.

    Without files, it takes the results in --out, or if that has none, those in its default.
    """
    try:
        written = report_run.make(files or [out if any(out.glob("runs/*.json")) else OUT], out)
    except report_run.ReportError as error:
        fail(str(error), 1)
    print(f"{written[0]}, with its figures in {out / report_run.FIGURES}")


def tables(
    files: Annotated[list[Path] | None, typer.Argument(help="Results, or directories of them.")] = None,
    out: Annotated[Path, typer.Option(help="Directory for throughput.png and sweep.png.")] = OUT,
    into: Annotated[list[Path] | None, typer.Option(help="Replace the marked tables of this page; repeatable.")] = None,
    allow_busy: _AllowBusy = False,
    allow_partial: _AllowPartial = False,
) -> None:
    """Make the Markdown tables and the pictures of the documentation from the newest results."""

    def check(made: dict[str, str]) -> None:
        if objections := list(markdown.objections_to(into or (), out, made, allow_busy, allow_partial)):
            fail("\n  ".join(["no page or picture was changed:", *objections]), 1)

    try:
        made = markdown.make(files or [OUT], out, check=check)
        for page in into or ():
            stale = markdown.put(page, made)
            if len(stale) == len(markdown.PLACE.findall(markdown.text_of(page))):
                print(f"{page}: unchanged, for lack of a result: {', '.join(stale)}")
            else:
                print(f"{page}: updated" + (f", except for lack of a result: {', '.join(stale)}" if stale else ""))
    except report_run.ReportError as error:
        fail(str(error), 1)
    if not into:
        print(*(f"<!-- bench: {name} -->\n{made[name]}\n<!-- end -->" for name in made), sep="\n\n")


def docs(
    context: typer.Context,
    only: Annotated[list[str] | None, typer.Option(help="Run these commands, such as peers,stages, or all.")] = None,
    out: Annotated[Path, typer.Option(help="Directory for the results.")] = OUT / "docs",
    pages: Annotated[Path | None, typer.Option(help="Another checkout, whose pages get the tables.")] = None,
    resume: Annotated[bool, typer.Option("--resume", help="Skip the commands that passed in the last run.")] = False,
    allow_busy: _AllowBusy = False,
    allow_partial: _AllowPartial = False,
) -> None:
    """Measure all that the documentation shows, and write its tables and pictures."""
    need_checkout("`docs`")
    root = pages or CHECKOUT or Path()
    try:
        lines = docs_run.chosen(only or ())
    except ValueError as error:
        fail(str(error), 2)
    marked = [page for page in (root / "README.md", *sorted(root.glob("docs/**/*.md"))) if markdown.has_places(page)]
    pictures = root / markdown.PICTURES if (root / markdown.PICTURES).is_dir() else root / "docs"
    if not marked:
        fail(f"{root} has no page with a place for a table", 2)
    check_writable(out)
    passed = out / "passed.txt"  # a command that fails may leave a result, too
    if not resume:
        passed.unlink(missing_ok=True)
    done = passed.read_text().splitlines() if passed.exists() else []
    if not allow_busy and (busy := busy_machine.remark(machine.lasting_busy_share())):  # not after all measurements
        fail(f"{busy}, so nothing was measured or changed (--allow-busy goes on, and marks the tables)", 1)
    places = [out / "-".join(word.lstrip("-") for word in line if "," not in word) for line in lines]

    def execute(line: list[str]) -> bool:
        arguments = [*line, "--out", str(places[lines.index(line)])]
        if (code := context.find_root().command.main(arguments, standalone_mode=False)) == INTERRUPTED:
            raise typer.Exit(code)
        if not code:
            done.append(" ".join(line))
            passed.write_text("\n".join(done))
        return not code

    failed = docs_run.run([line for line in lines if " ".join(line) not in done], execute, Console(stderr=True))
    lacking = {line.split()[0] for line in failed}  # several commands may share a table
    files = (at / f"{docs_run.kind_of(line)}.json" for at, line in zip(places, lines, strict=True))
    if found := [file for file, line in zip(files, lines, strict=True) if line[0] not in lacking]:
        try:
            tables(found, pictures, marked, allow_busy, allow_partial)
            of_manual = docs_run.chosen([docs_run.MANUAL])
            if not failed and all(line in lines for line in of_manual):
                shown = [file for file, line in zip(found, lines, strict=True) if line in of_manual]
                results.keep(report_run.read(shown), pictures / markdown.KEPT)
        except typer.Exit:
            print(f"bench: `tables {out}/* --out {pictures} --into PAGE` uses these results", file=sys.stderr)
            if not failed:
                raise
    if failed:
        fail(f"these failed, and their tables are as before (add --resume to repeat only them): {'; '.join(failed)}", 1)
