"""The command line. Exit codes: 0 success, 1 the command failed, 2 wrong usage.

Each command has a module of its name, and only that of the requested one is imported. An error is one line on stderr,
never a traceback; `sim` adds the events that led to a violation.
"""

import os
import sys
from contextlib import suppress
from importlib import import_module
from io import TextIOWrapper
from keyword import iskeyword
from pathlib import PurePath
from typing import TYPE_CHECKING

from ..ops.errors import CommandFailed
from ..text import InputError, escape, hide_passwords
from . import overview
from .catalog import COMMANDS, EXAMPLES

if TYPE_CHECKING:
    import typer

# Those that connect to a cell, and share the options of `access.py`.
_TOOLS = (
    "status", "doctor", "snapshot", "backup", "export", "import", "compare", "member", "cluster", "upgrade", "profile",
    "deletions", "undo", "config", "archive", "proxy",
)

INTERRUPTED = 130  # what typer returns for a KeyboardInterrupt in a command


def application(args: list[str]) -> typer.Typer:
    """Return the application with the command that the arguments name, or else with all commands."""
    import typer  # late: `overview` answers without it

    from .output.help import WithExamples

    app = typer.Typer(
        name=overview.PROGRAM,
        add_completion=False,
        pretty_exceptions_enable=False,
        rich_markup_mode=None,
        context_settings={"help_option_names": [*overview.HELP_OPTIONS]},
    )
    app.callback()(lambda: None)  # or typer would take a single command for the whole program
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
        words = args[args[:1] == ["--"] :]
        code = 0 if overview.answer(words) else _run_command(words)
        sys.stdout.flush()
        if code == INTERRUPTED:
            return fail("interrupted", 1)
        return code if words else 2
    except _Misused as error:
        return refuse(*error.args)
    except InputError as error:
        return refuse(str(error), 2)
    except CommandFailed as error:
        return refuse(str(error), 1, error.more)
    except KeyboardInterrupt:
        return fail("interrupted", 1)
    except BrokenPipeError:
        return fail("standard output was closed", 1)
    except OSError as error:  # a file of `up`, or stdout: flushing it at exit would fail again
        with suppress(OSError):
            sys.stdout.close()
        return refuse(f"{error.filename or 'standard output'}: {error.strerror or error}", 1)


class _Misused(Exception):
    """An error of typer, with its text and its exit code."""


def _run_command(args: list[str]) -> int:
    import typer
    from typer.exceptions import TyperException

    try:
        return typer.main.get_command(application(args)).main(args, overview.PROGRAM, standalone_mode=False) or 0
    except TyperException as error:
        text = error.format_message().replace("Value error, ", "")  # pydantic's prefix
        raise _Misused(text, error.exit_code) from None
    except typer.Abort:
        return INTERRUPTED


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
