"""What `serve` does before the slow imports, and before its arguments are checked."""

import os
import sys
from pathlib import Path

from ..server.json_lines import stderr_as_json
from ..server.restart import take_over

LOG_FORMAT = "FASTPAXOS_LOG_FORMAT"


def begin(args: list[str]) -> None:
    """Handle signals from now on, and write even an error in these arguments as JSON if they ask for it."""
    take_over()
    log_format = os.environ.get(LOG_FORMAT, "")
    for arg, following in zip(args, [*args[1:], ""], strict=False):
        option, equals, value = arg.partition("=")
        if option == "--log-format":
            log_format = value if equals else following
    if log_format.lower() == "json" and sys.stderr is not None:
        stderr_as_json()


def cell_file(path: Path | None) -> Path | None:
    # The directory that `init` wrote stands for its file.
    path = at_home(path)
    return path / "cell.toml" if path is not None and os.path.isfile(path / "cell.toml") else path


def at_home(path: Path | None) -> Path | None:
    # A shell leaves the tilde in `--option=~/file`.
    return path if path is None or os.path.lexists(path) else Path(os.path.expanduser(path))
