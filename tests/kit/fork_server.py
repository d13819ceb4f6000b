"""The program behind forking.py: it imports what `serve` needs, and forks a replica for each request on its input."""

import gc
import json
import os
import resource
import signal
import socket
import sys
from importlib import import_module

REQUEST_BYTES_MAX = 1 << 20


def import_the_server():
    sys.modules["rich"] = None  # as the command does
    gc.disable()
    for name in ("_core", "server.main", "server.edge._edge", "scripts.lua.engine"):
        import_module(f"fastpaxos_live.{name}")
    import_module("fastpaxos_live.service.commands.introspection").fill_caches()
    import_module("fastpaxos_live.cli.application").run(["serve", "--help"])  # typer imports more when it is used


def fork_for_each_request():
    """Return only in a new replica: its request, and the descriptor of its log."""
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)
    with socket.socket(fileno=os.dup(0)) as requests:
        while True:
            request, descriptors, _, _ = socket.recv_fds(requests, REQUEST_BYTES_MAX, 2)
            if not request:
                os._exit(0)
            if not os.fork():
                break
            for descriptor in descriptors:
                os.close(descriptor)
    log, reports = descriptors
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    if pid := os.fork():  # this process stays as its parent
        try:
            os.write(reports, b"%d" % pid)
            os.write(reports, b"%d" % os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))
        finally:
            os._exit(0)
    os.close(reports)
    return json.loads(request), log


def inherit(request, log):
    """Take what a child of the test would have."""
    with open(os.devnull) as nothing:
        for target, source in enumerate((nothing.fileno(), log, log)):
            os.dup2(source, target)
    os.close(log)
    os.chdir(request["directory"])
    os.environ.clear()
    os.environ.update(request["env"])
    for kind, limit in request["limits"]:
        resource.setrlimit(kind, limit)
    sys.orig_argv, sys.argv = request["command"], request["command"][2:]


if __name__ == "__main__":
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # after Ctrl-C the tests still wait for their replicas
    import_the_server()
    inherit(*fork_for_each_request())
    import_module("fastpaxos_live.cli").main()
