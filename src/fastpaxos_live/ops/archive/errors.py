"""The error of all kinds of stores."""

import re

from ..errors import CommandFailed

_FULL = re.compile(r"(?i)no space left|quota|insufficient storage")


class StoreFailed(CommandFailed):
    """The store has refused a request, or does not answer. The text has no credential."""

    @property
    def is_full(self) -> bool:
        """Whether it says that it has no room. Servers like S3 have no common code for that."""
        return _FULL.search(str(self)) is not None
