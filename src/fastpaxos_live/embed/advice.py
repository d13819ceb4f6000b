"""The host's errors advise commands and flags. A program that embeds the log has arguments in their place."""



_ARGUMENTS = {
    ", or use `member replace`": "",
    "append a [[replica]] table for each new voter to its file": "restart it with a list that has the new voters",
    "--force": "force=True",
    "were started with --new": "run with `new`",
    "runs with --new": "runs with `new`",
    "without --new": "without `new`",
    "--new": "new=True",
    "so it can't be formatted": 'so it can\'t be formatted: new="auto" works at every start',
    "`member add`": "`add`",
    "`member move`": "`move`",
    "(`serve --join`)": "and join=True",
}


def in_arguments(text: str) -> str:
    """Return a text with its advice in the terms of `Log`."""
    for command, argument in _ARGUMENTS.items():
        text = text.replace(command, argument)
    return text


def for_library[E: Exception](error: E) -> E:
    """Return the same error, with such a text."""
    error.args = (in_arguments(str(error)),)
    return error
