"""The program's answers to arguments that name no command: its help, its version, and suggestions.

They need neither typer nor any command's imports, which would take several times as long as all else.
"""

from difflib import get_close_matches

from ..text import InputError
from .catalog import COMMANDS, FIRST_STEPS, GROUPS
from .version import version

PROGRAM = "fastpaxos-live"
HELP_OPTIONS = "-h", "--help"
_HEAD = f"""Usage: {PROGRAM} [OPTIONS] COMMAND [ARGS]...

  Run a replicated key-value store that speaks the Redis protocol.

Options:
  --version   Print the version and its level.
  -h, --help  Show this message and exit."""


def answer(args: list[str]) -> bool:
    """Answer arguments that need no command's module, and return whether these are such. Raises InputError."""
    first = args[0] if args else HELP_OPTIONS[0]
    if first in HELP_OPTIONS or args == ["help"]:
        print(_help())
    elif first == "--version" or args == ["version"]:
        version()
    elif first in COMMANDS:
        return False
    elif first.startswith("-"):
        option = first.partition("=")[0]
        raise InputError(f"No such option: {option}{_suggestion(option, ('--help', '--version'), '.')}")
    else:
        raise InputError(f"No such command {first!r}.{_suggestion(first, COMMANDS)}")
    return True


def _help() -> str:
    width = max(map(len, COMMANDS))
    sections = {
        title: [f"{name:{width}}  {summary}" for name, summary in commands.items()]
        for title, commands in GROUPS.items()
    }
    sections["Examples"] = [f"{PROGRAM} {line}" for line in FIRST_STEPS]
    return "\n\n".join([_HEAD, *("\n  ".join([f"{title}:", *lines]) for title, lines in sections.items())])


def _suggestion(word: str, known: tuple[str, ...], before: str = "") -> str:
    close = get_close_matches(word[:100].lower(), known)
    return f"{before} Did you mean {' or '.join(map(repr, close))}?" if close else ""
