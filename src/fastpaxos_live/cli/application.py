"""The command line. Exit codes: 0 success, 1 the command failed, 2 wrong usage.

Each command has a module of its name. An error is one line on stderr, never a traceback; `sim` adds the events that led
to a violation.
"""

import os
import sys
from contextlib import suppress
from importlib import import_module
from io import TextIOWrapper
from keyword import iskeyword
from pathlib import PurePath
from typing import Annotated

import typer
from typer.exceptions import TyperException

from ..ops.errors import CommandFailed
from ..text import InputError, escape, hide_passwords
from .catalog import EXAMPLES, FIRST_STEPS, GROUPS
from .output.help import WithExamples, grouped
from .version import version as print_version

# Only the module of the requested one is imported: a replica starts in half the time without the dependencies of the
# simulator and of the other commands' clients.
COMMANDS = tuple(name for commands in GROUPS.values() for name in commands)

# Those that connect to a cell, and share the options of `access.py`.
_TOOLS = (
    "status", "doctor", "snapshot", "backup", "export", "import", "compare", "member", "cluster", "upgrade", "profile",
    "deletions", "undo", "config", "archive", "proxy",
)

INTERRUPTED = 130  # what typer returns for a KeyboardInterrupt in a command


def _version(asked: bool) -> None:
    if asked:
        print_version()
        raise typer.Exit


def options(
    version: Annotated[
        bool,
        typer.Option("--version", help="Print the version and its level.", callback=_version, is_eager=True),
    ] = False,
) -> None:
    """Run a replicated key-value store that speaks the Redis protocol."""


def application(args: list[str]) -> typer.Typer:
    """Return the application with the command that the arguments name, or with all commands for help and errors."""
    app = typer.Typer(
        name="fastpaxos-live",
        cls=grouped(GROUPS),
        epilog="\n".join(FIRST_STEPS),
        no_args_is_help=True,
        add_completion=False,
        pretty_exceptions_enable=False,
        rich_markup_mode=None,
        context_settings={"help_option_names": ["-h", "--help"]},
    )
    app.callback()(options)
    for name in args[:1] if args and args[0] in COMMANDS else COMMANDS:
        module = f"{name}_" if iskeyword(name) else name
        names = vars(import_module(f".{module}", __package__))
        function = names[module]
        if name in _TOOLS:
            from .access import with_access  # late: `serve` must start without redis-py

            function = with_access(name, function)
        examples = "\n".join(f"{name} {arguments}".strip() for arguments in EXAMPLES.get(name, ()))
        app.command(name, cls=WithExamples, epilog=examples, context_settings=names.get("CONTEXT"))(function)
    return app


def main() -> int:
    """Run the command of sys.argv, and return its exit code."""
    open_standard()
    return run(sys.argv[1:])


def open_standard() -> None:
    """Open each closed standard stream on /dev/null, so that no other file gets its descriptor.

    Let stdout escape what it can't encode, as stderr does: a file name may be invalid in its encoding.
    """
    for name, mode in (("stdin", "r"), ("stdout", "w"), ("stderr", "w")):
        if getattr(sys, name) is None:
            setattr(sys, name, os.fdopen(os.open(os.devnull, os.O_RDWR), mode))
    if isinstance(sys.stdout, TextIOWrapper):
        sys.stdout.reconfigure(errors="backslashreplace")


def run(args: list[str]) -> int:
    """Run one command line, and return its exit code."""
    def refuse(text: str, code: int, more: str = "") -> int:
        return fail(without_passwords(text, args), code, without_passwords(more, args))

    try:
        command = typer.main.get_command(application(args))
        code = command.main(args or ["--help"], "fastpaxos-live", standalone_mode=False) or 0
        sys.stdout.flush()
        if code == INTERRUPTED:
            return fail("interrupted", 1)
        return code if args else 2
    except TyperException as error:
        return refuse(error.format_message().replace("Value error, ", ""), error.exit_code)  # pydantic's prefix
    except InputError as error:
        return refuse(str(error), 2)
    except CommandFailed as error:
        return refuse(str(error), 1, error.more)
    except (typer.Abort, KeyboardInterrupt):
        return fail("interrupted", 1)
    except BrokenPipeError:
        return fail("standard output was closed", 1)
    except OSError as error:  # a file of `up`, or stdout: flushing it at exit would fail again
        with suppress(OSError):
            sys.stdout.close()
        return refuse(f"{error.filename or 'standard output'}: {error.strerror or error}", 1)


def without_passwords(text: str, args: list[str]) -> str:
    """Return an error without the passwords of the arguments that it quotes, such as a URL in the place of a file."""
    for arg in args:
        for word in (arg, arg.partition("=")[2] if arg.startswith("--") else ""):
            if (hidden := hide_passwords(word)) != word:
                for form in (word, repr(word)[1:-1], escape(word), str(PurePath(word))):
                    text = text.replace(form, hidden)
    return text


def fail(text: str, code: int, more: str = "") -> int:
    """Print one error line, and `more` below it; return the exit code."""
    if text:
        print(f"fastpaxos-live: {escape(' '.join(text.split()))}", file=sys.stderr)
    if more:
        print(escape(more, keep="\n"), file=sys.stderr)
    return code
