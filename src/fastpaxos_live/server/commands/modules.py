"""MODULE: a cell has none."""

from .context import Args, Client, Context
from .reply import CommandError


def module_list(context: Context, client: Client, args: Args) -> object:
    return []


def module_load(context: Context, client: Client, args: Args) -> object:
    raise CommandError("ERR a cell has no modules")


module_loadex = module_unload = module_load
