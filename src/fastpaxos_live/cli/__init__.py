"""The command line; `application` has the commands."""

import sys
from importlib import import_module


def main() -> None:
    """Run the command of sys.argv, and exit with its code."""
    try:
        application = import_module(f"{__name__}.application")  # slow: Ctrl-C may come first
    except KeyboardInterrupt:
        sys.exit("fastpaxos-live: interrupted")
    sys.exit(application.main())
