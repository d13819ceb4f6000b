"""Run `ruff format --check` on the files that are newer than this check. Further arguments replace `--check`."""

import subprocess
import sys

from tests.kit import ROOT

BEFORE_THE_CHECK = "d4e03a87"  # the files of this commit keep their own layout
MOVED_SINCE = {f"src/fastpaxos_live/_compat/{name}.py" for name in ("aliases", "former")}  # and so do these


def git(*words: str) -> list[str]:
    return subprocess.run(["git", *words], cwd=ROOT, check=True, capture_output=True, text=True).stdout.splitlines()


def main() -> int:
    try:
        older = git("ls-tree", "-r", "--name-only", BEFORE_THE_CHECK)
    except (OSError, subprocess.CalledProcessError):
        print("the format is not checked: that needs the git history")
        return 0
    present = git("ls-files", "--cached", "--others", "--exclude-standard", "*.py")
    new = sorted(name for name in {*present} - {*older} - MOVED_SINCE if (ROOT / name).exists())
    return subprocess.call([sys.executable, "-m", "ruff", "format", *(sys.argv[1:] or ["--check"]), *new], cwd=ROOT)


if __name__ == "__main__":
    sys.exit(main())
