"""`fastpaxos-live import`: writes keys from a file or a redis-server to a running cell, or to its cluster."""

import json
import os
import sys
from typing import Annotated

import typer

from ..ops.errors import CommandFailed
from ..ops.migrate.follow import command
from ..ops.migrate.read.source import PasswordFile, is_address, url_of
from ..ops.migrate.report import Report
from ..ops.migrate.selection import Selection
from ..ops.migrate.write import importer
from ..ops.migrate.write.target import Target
from ..ops.remote.query import ADDRESS_HELP, answering
from ..spec.limits import DATABASES_MAX
from ..text import STANDARD, InputError, escape, is_url
from .choices import seconds_option
from .places import Part, Until, as_backup, is_archive
from .selecting import Databases, Exclude, Match

_SOURCE = typer.Argument(
    metavar="FILE|redis://HOST:PORT",
    help="JSON, CSV, RESP, a dump.rdb, an appendonlydir or a backup (- for standard input), compressed or not; an "
    "archive; or a running redis-server.")
_FOLLOW = typer.Option(
    "--follow", help="Keep the cell an exact copy of a running Redis, as its replica, until --cutover. It resumes a "
    "copy that was interrupted.")
_REPLACE = typer.Option(
    "--replace", help="Overwrite libraries and users that the cell has in another form. With --follow: begin anew if "
    "the copy can't be resumed.")
_DRY_RUN = typer.Option("--dry-run", help="Say what the import would meet, but write nothing; the address is optional.")
_STRICT = typer.Option(
    "--strict", help="Also fail for keys in other databases than that of the URL, and for libraries and users that "
    "differ, or that it lacks the rights to copy.")
_CUTOVER = typer.Option(
    "--cutover", help="Follow, compare both sides, make the source refuse writes, and end the copy.")
_ABANDON = typer.Option("--abandon", help="End an unfinished copy, so that keys expire again. Name only the cell.")
_COMPATIBLE = typer.Option(
    "--require-compatible", help="Fail, and change nothing, if the running source has run commands that the cell "
    "lacks, hides its statistics, or has a higher version. Without this, these are warnings.")
_PASSWORD_FILE = typer.Option(metavar="FILE", help="The redis-server's password. Default: the URL's, or REDISCLI_AUTH.")
_FAR_EXPIRY = typer.Option(
    "--far-expiry", help="In JSON and CSV, take expiry times for milliseconds although they look like a finer unit.")
_ONLY_WHOLE = "--follow and --cutover don't go with --json, --strict, --one-node, --allow-partial or --abandon"


def import_(
    source: Annotated[str, _SOURCE],
    address: Annotated[str | None, typer.Argument(metavar="HOST:PORT", help=ADDRESS_HELP)] = None,
    as_json: Annotated[bool, typer.Option("--json", help="Print JSON.")] = False,
    dry_run: Annotated[bool, _DRY_RUN] = False,
    strict: Annotated[bool, _STRICT] = False,
    password_file: Annotated[str | None, _PASSWORD_FILE] = None,
    one_node: Annotated[
        bool, typer.Option("--one-node", help="Read only this node or cell of a cluster, not all of them.")
    ] = False,
    allow_partial: Annotated[
        bool, typer.Option("--allow-partial", help="Exit with 0 although keys, libraries or users are left out.")
    ] = False,
    no_functions: Annotated[bool, typer.Option("--no-functions", help="Copy no function libraries.")] = False,
    no_users: Annotated[bool, typer.Option("--no-users", help="Copy no users.")] = False,
    follow: Annotated[bool, _FOLLOW] = False,
    replace: Annotated[bool, _REPLACE] = False,
    cutover: Annotated[bool, _CUTOVER] = False,
    no_compare: Annotated[bool, typer.Option("--no-compare", help="Cut over without comparing both sides.")] = False,
    pause: Annotated[float, seconds_option("The longest pause of the source's writes at a cutover.", 0.001, 3600)] = 30,
    abandon: Annotated[bool, _ABANDON] = False,
    match: Match = None,
    exclude: Exclude = None,
    db: Databases = None,
    require_compatible: Annotated[bool, _COMPATIBLE] = False,
    until: Until = None,
    far_expiry: Annotated[bool, _FAR_EXPIRY] = False,
) -> None:
    """Write keys from a file or a redis-server to a running cell; in a cluster, each to the cell of its slot.

    Keys of the same name are overwritten; function libraries and users only with --replace. What can't be copied is
    named, and makes the command fail after it has written the rest. A file with an error writes nothing.

    From Redis it copies strings, hashes, lists, sets, sorted sets and streams with their expiry times, from all
    databases or the one in the URL (redis://HOST:PORT/3). Keys that change during the import may have either value,
    unless it follows the source.
    """
    selection, password_file = Selection.of(match, exclude, db), password_file and PasswordFile(password_file)
    _check_databases(selection, source)
    if require_compatible and (abandon or not _is_server(source)):
        raise typer.BadParameter("--require-compatible needs a running server as the source")
    how = importer.Options(
        selection, not no_functions, not no_users, replace, password_file, one_node, allow_partial, require_compatible,
        far_expiry)
    if follow or cutover or abandon:
        if as_json or strict or one_node or allow_partial or abandon and (follow or cutover):
            raise typer.BadParameter(_ONLY_WHOLE)
        if until is not None:
            raise typer.BadParameter("--until is for an archive, which can't be followed")
        options = command.Options(
            replace, cutover, not no_compare, pause, not no_functions, not no_users, selection, dry_run,
            require_compatible)
        return _abandon(address or source, options) if abandon else _follow(source, address, options, how)
    if no_compare:
        raise typer.BadParameter("--no-compare belongs to --follow and --cutover")
    if address is None and not dry_run:
        raise typer.BadParameter("name the cell's address after the source, or use --dry-run")
    if strict and allow_partial:
        raise typer.BadParameter("choose one of --strict and --allow-partial")
    if address is not None and (address == STANDARD or os.path.exists(address)) and not _has_port(address):
        raise InputError(f"{address} is no address: the source comes first, as in `import FILE HOST:PORT`")
    target = None if address is None else importer.target_of(address, dry_run)
    with as_backup(source, until, Part("--allow-partial", allow_partial or one_node)) as name:
        report = importer.run(name, target, how) if target and not dry_run else importer.rehearse(name, target, how)
    if dry_run and _is_server(source) and (obstacle := command.obstacle_at(url_of(source, password_file))):
        print(escape(f"--follow would fail: {obstacle}"), file=sys.stderr)
    _conclude(report, as_json, strict, allow_partial)
    if report.tally.is_lone_redis:
        importer.advise_standalone(importer.cells_of(target))


def _abandon(address: str, options: command.Options) -> None:
    if options.replaces or options.is_dry or not options.selection.is_all:
        raise typer.BadParameter("--abandon does not go with --replace, --dry-run, --match, --exclude or --db")
    command.abandon(Target(answering(address)))


def _follow(source: str, address: str | None, options: command.Options, how: importer.Options) -> None:
    if address is None or not _is_server(source):
        raise typer.BadParameter("name a running server and the cell: `import --follow redis://HOST:PORT CELL`")
    cell = Target(answering(address))
    command.follow(url_of(source, how.password_file), cell, options)
    if options.is_dry:
        # Beside an unfinished copy, only the source is judged: the cell's keys are its own.
        target = None if cell.info.get("import_following") else importer.target_of(address, True)
        report = importer.rehearse(source, target, how._replace(replace=True), for_cell=cell)
        _conclude(report, as_json=False, strict=True, allow_partial=False)


def _is_server(source: str) -> bool:
    return is_url(source) and not is_archive(source) or is_address(source)


def _check_databases(selection: Selection, source: str) -> None:
    if (highest := max(selection.databases.values(), default=0)) >= DATABASES_MAX:
        raise InputError(f"a cell has no db{highest}: --db N:M puts db N into db M, from 0 to {DATABASES_MAX - 1}")
    has_url = is_url(source) and _is_server(source)
    named = url_of(source, None).database if selection.databases and has_url else None
    if named is not None and selection.databases.keys() != {named}:
        raise InputError(f"the URL names only db{named}, but --db names others")


def _conclude(report: Report, as_json: bool, strict: bool, allow_partial: bool) -> None:
    print(json.dumps(report.fields(), indent=2) if as_json else "\n".join(report.lines()))
    if report.forecast and report.forecast.obstacles:
        raise CommandFailed(f"the import would fail: {'; '.join(report.forecast.obstacles)}")
    failure = report.failure(strict)
    if warning := "" if strict else report.warning():
        print(warning, file=sys.stderr)
    if report.evicted:
        print(f"the cell has evicted {report.evicted} keys meanwhile, to stay within its memory limit", file=sys.stderr)
        failure = failure or "the cell may lack keys that were written; see --allow-partial"
    if failure and not allow_partial:
        raise CommandFailed(failure)


def _has_port(text: str) -> bool:
    return is_url(text) or text.rpartition(":")[2].isdecimal()
