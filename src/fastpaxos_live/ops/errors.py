"""How an operation fails."""



class CommandFailed(Exception):
    """The command failed: exit code 1. The text is one line for the user, and `more` is printed below it."""

    def __init__(self, text: str, more: str = "") -> None:
        super().__init__(text)
        self.more = more
