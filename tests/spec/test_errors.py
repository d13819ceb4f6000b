"""No decision depends on the wording of spec/errors.py: a copy of the package with other words makes the same ones."""

import ast
import json
import os
import re
import shutil
import subprocess
import sys
from itertools import count
from pathlib import Path
from typing import Any

from tests.kit import ROOT

BYTECODE = shutil.ignore_patterns("__pycache__")
# Prints the text of each error, and what the core, the proxy, the client, the tools and the benchmarks make of it.
DECISIONS = """
import json, re
from redis._parsers import BaseParser
from bench.load.errors import is_of_failover
from fastpaxos_live.client import cell, login, pipelines, requests, subscribers
from fastpaxos_live.codec import refusals
from fastpaxos_live.proxy.kinds import is_transient
from fastpaxos_live.service.tools.requests import is_refusal
from fastpaxos_live.spec import errors
from fastpaxos_live.spec.limits import TAPPED_ERROR_BYTES
from fastpaxos_live.spec.outcomes import Outcome

declared = {name: error for name, error in vars(errors).items() if name.startswith("ERR_") and error[:1] == b"-"}
declared |= {"NOT_DONE": errors.ERR_NOT_DONE[0], "UNKNOWN": errors.ERR_UNKNOWN[0]}
declared |= {name: errors.ERR_COMMAND_DENIED % (b"User a", name.encode()) for name in ("fpl.session", "fpl.multiop")}
found = {}
for name, template in declared.items():
    reply = re.sub(b"%[dbs]", b"12", template)
    error = BaseParser.parse_error(reply[1:].removesuffix(b"\\r\\n").decode())
    found[name] = reply.decode(), {
        "outcomes": [one.name for one in Outcome if refusals.reply_means(reply, one)],
        "outcomes in redis-py": [one.name for one in Outcome if requests.means(error, one)],
        "limit": refusals.limit_of(reply),
        "undoes a script": reply.startswith(refusals.REFUSALS_BY_LIMITS),
        "runs again": reply.startswith(refusals.NO_MEMORY),
        "hidden from tools": is_refusal(reply[:TAPPED_ERROR_BYTES]),
        "proxy": is_transient(reply),
        "witness": requests.code_of(error) == requests.WITNESS,
        "refused": requests.is_refused(error),
        "unlogged": cell._is_unlogged(error),
        "of a script": cell._may_be_own(error),
        "ends a pipeline": [pipelines._is_final(error, is_whole) for is_whole in (False, True)],
        "stops a pipeline": pipelines._is_limited(error),
        "ends a subscription": subscribers._is_final(error),
        "needs TLS": login.refusal_of(error) == login.NEEDS_TLS,
        "failover": is_of_failover(error),
    }
print(json.dumps(found))
"""


def reworded(source: str) -> str:
    """Return the module with other words in each text, and no two texts alike. Codes and placeholders stay."""
    tree, numbers = ast.parse(source), count()
    for node in ast.walk(tree):
        if isinstance(node, ast.Constant) and isinstance(node.value, bytes) and b" " in node.value:
            word = bytes(ord("a") + int(digit) for digit in f"{next(numbers):03}")
            node.value = re.sub(rb"(?<![-%\w])[A-Za-z]+", word, node.value)
    return ast.unparse(tree)


def decisions(source: Path) -> dict[str, Any]:
    environment = os.environ | {"PYTHONPATH": os.pathsep.join([str(source), str(ROOT)])}
    done = subprocess.run([sys.executable, "-c", DECISIONS], capture_output=True, text=True, env=environment)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


def test_rewording_all_errors_changes_no_decision(tmp_path: Path) -> None:
    package = tmp_path / "fastpaxos_live"
    shutil.copytree(ROOT / "src/fastpaxos_live", package, copy_function=os.symlink, symlinks=True, ignore=BYTECODE)
    errors = package / "spec/errors.py"
    text = reworded(errors.read_text())
    errors.unlink()
    errors.write_text(text)
    usual, other = decisions(ROOT / "src"), decisions(tmp_path)
    assert len(usual) > 150 and usual.keys() == other.keys()
    for name, (reply, decided) in usual.items():
        assert other[name][0] != reply or name == "ERR_SETTLED", name  # which is only a code
        assert other[name][1] == decided, name
    for kind in usual["ERR_SYNTAX"][1]:  # each is a decision
        assert len({repr(decided[kind]) for _, decided in usual.values()}) > 1, kind
