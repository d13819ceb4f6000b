from .hub import Hub

class CompiledHub:
    """The compiled ways through one hub."""

    def __init__(self, hub: Hub) -> None: ...
    def count(self, channel: bytes, flags: int) -> tuple[int, int]:
        """See `Audience.count`."""

    def step(self, work: int, share: int) -> bool:
        """Take notices for that much work. Return whether that was all that `Hub.poll` has to do.

        `share` is for `Channels.proceed`.
        """

    def change(self, conn: int, resp: int, name: bytes, is_new: bool) -> bytes | None:
        """Subscribe a connection of the master to one channel, or end that. `Audience.report` must follow.

        Return the confirmation; None if nothing was done, and `Channels` has to decide.
        """
