"""FUNCTION: there are no functions, but clients may ask for them, or delete all."""

from ...codec.rdb import seal
from .arguments import c_text, option
from .context import Args, Client, Context
from .reply import OK, CommandError


def function_dump(context: Context, client: Client, args: Args) -> object:
    return seal(b"")


def function_flush(context: Context, client: Client, args: Args) -> object:
    if len(args) > 3:
        raise CommandError(
            f"ERR unknown subcommand or wrong number of arguments for '{c_text(args[1][:128])}'. Try FUNCTION HELP."
        )
    if len(args) == 3 and option(args[2]) not in (b"ASYNC", b"SYNC"):
        raise CommandError("ERR FUNCTION FLUSH only supports SYNC|ASYNC option")
    return OK


def function_list(context: Context, client: Client, args: Args) -> object:
    given: set[bytes] = set()
    at = 2
    while at < len(args):
        word = option(args[at])
        if word not in (b"LIBRARYNAME", b"WITHCODE") or word in given:
            raise CommandError(f"ERR Unknown argument {c_text(args[at])}")
        given.add(word)
        at += 1 + (word == b"LIBRARYNAME")
    if at > len(args):
        raise CommandError("ERR library name argument was not given")
    return []
