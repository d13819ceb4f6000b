"""The host's errors advise commands and flags. A program that embeds the log has arguments in their place."""

from typing import TypeVar

_E = TypeVar("_E", bound=Exception)

_ARGUMENTS = {
    ", or use `member replace`": "",
    "append a [[replica]] table for each new voter to its file, or ": "",
    "--force": "force=True",
    "--new": "new=True",
    "`member add`": "`add`",
    "`member move`": "`move`",
    "(`serve --join`)": "and join=True",
}


def for_library(error: _E) -> _E:
    """Return the same error, with its advice in the terms of `Log`."""
    text = str(error)
    for command, argument in _ARGUMENTS.items():
        text = text.replace(command, argument)
    error.args = (text,)
    return error
