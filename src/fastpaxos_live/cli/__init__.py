"""The command line; `application` has the commands."""

import gc
import sys
from importlib import import_module

from ..ops import feedback
from .output.listener import Printer

BUILT = ("generated", "_core", "_edge")  # modules that a checkout lacks until it is built
NO_MEMORY = "fastpaxos-live: the system refuses more memory: raise the limit (`ulimit -v`), or free some"

feedback.listen(Printer())  # here, since programs also call the functions of commands


def main() -> None:
    """Run the command of sys.argv, and exit with its code."""
    try:
        if sys.argv[1:2] == ["serve"]:
            # structlog imports rich if it can, for colours that a replica doesn't use: a seventh of all import time.
            sys.modules.setdefault("rich", None)  # type: ignore[arg-type]
            gc.disable()  # until `serve` has its imports: they make little garbage, and searching it takes a fifteenth
            import_module(f"{__name__}.serve_early").begin(sys.argv[2:])
        application = import_module(f"{__name__}.application")  # late: Ctrl-C may come first
    except KeyboardInterrupt:
        sys.exit("fastpaxos-live: interrupted")
    except MemoryError:
        sys.exit(NO_MEMORY)
    try:
        code = application.main()
    except MemoryError:
        sys.exit(NO_MEMORY)
    except ModuleNotFoundError as error:
        package, *parts = (error.name or "").split(".")
        if package != __name__.partition(".")[0] or set(parts).isdisjoint(BUILT):
            raise
        sys.exit(f"fastpaxos-live: {error.name} is not built: run `make build` in the checkout")
    gc.freeze()  # or Python would search all modules for garbage several times on its way out
    sys.exit(code)
