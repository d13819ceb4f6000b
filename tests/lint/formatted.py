"""Run `ruff format --check` on the files that are newer than this check. Further arguments replace `--check`."""

import subprocess
import sys

from tests.kit import ROOT

BEFORE_THE_CHECK = "d4e03a87"  # the files of this commit keep their own layout, also if they have moved


def git(*words: str) -> list[str]:
    return subprocess.run(["git", *words], cwd=ROOT, check=True, capture_output=True, text=True).stdout.splitlines()


def main() -> int:
    try:
        added = git("diff", "--name-only", "--find-renames", "-l0", "--diff-filter=A", BEFORE_THE_CHECK, "--", "*.py")
    except OSError, subprocess.CalledProcessError:
        print("the format is not checked: that needs the git history")
        return 0
    new = added + git("ls-files", "--others", "--exclude-standard", "*.py")
    return subprocess.call([sys.executable, "-m", "ruff", "format", *(sys.argv[1:] or ["--check"]), *new], cwd=ROOT)


if __name__ == "__main__":
    sys.exit(main())
