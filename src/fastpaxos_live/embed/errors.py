"""Why a future of the embedded log has no result, or a program's files can't be used."""

from ..host.exits import Fatal


class WrongState(Fatal):
    """The program's own files don't fit the log. Neither has been changed."""


class Busy(Exception):
    """Too much waits here already, so no more is taken."""


class Ended(Exception):
    """The log ended before the value came out of it. The value may be in the log, may still enter it, or never will."""

    @classmethod
    def after(cls, cause: BaseException | None) -> Ended:
        """Return one for a member whose `run` raises `cause`, which a program that awaits a future could miss."""
        error = cls("the member has stopped" if cause is None else "the member has failed")
        error.__cause__ = cause
        return error


class Fenced(Exception):
    """The log had another epoch than the value asked for. No member applies the value."""


class Skipped(Exception):
    """A snapshot has replaced the value at this member, so `on_value` has not run here, and there is no result.

    The value has taken effect, unless it had an `epoch`: then the state must tell.
    """
