"""Cells on each file system that the manual names: no false finding, and no loss."""

import os
import shutil
import subprocess
import sys

import pytest
from tests.cell import file_systems

PRIVATE = ["unshare", "--mount", "--propagation", "private"]
KILLS = 20


@pytest.mark.long
@pytest.mark.parametrize("replicas", [1, 3])
@pytest.mark.parametrize("kind", ["ext4", "xfs", "btrfs", "overlay"])
def test_a_cell_takes_writes_through_removals_and_kills(tmp_path, fresh_seed, kind, replicas):
    if os.geteuid() or not shutil.which("unshare") or subprocess.run([*PRIVATE, "true"], check=False).returncode:
        pytest.skip("only root can make a mount namespace")
    if kind != "overlay" and not shutil.which(f"mkfs.{kind}"):
        pytest.skip(f"mkfs.{kind} is missing")
    words = map(str, (file_systems.__file__, kind, tmp_path, replicas, KILLS, fresh_seed))
    done = subprocess.run([*PRIVATE, sys.executable, "-P", *words], capture_output=True, text=True, check=False)
    if done.returncode == file_systems.CANNOT_MOUNT:
        pytest.skip(f"this kernel can't mount {kind}: {done.stderr.strip()}")
    assert done.returncode == 0, done.stdout[-6000:] + done.stderr[-6000:]
