"""The policies that a sweep compares: those of `fsync`, and `always+mark`, which is "always" with `sync_mark`."""

from fastpaxos_live.config.fsync import FsyncPolicy, parse_fsync

MARKED = "always+mark"


def fsync_of(policy: str) -> FsyncPolicy:
    """Return the value of `fsync` in a policy. Raises ConfigError."""
    return parse_fsync("always" if policy == MARKED else policy)


def policy_of(fsync: str, sync_mark: str) -> str:
    """Return the policy of a cell with these values in CONFIG."""
    return MARKED if (fsync, sync_mark) == ("always", "yes") else fsync
