"""FPL.UPGRADE: the operator's word to raise the cell's level (spec/levels.py)."""

import structlog

from .arguments import BAD_INTEGER, parse_integer
from .context import Args, Client, Context
from .reply import OK, CommandError

log = structlog.get_logger()


def fpl_upgrade(context: Context, client: Client, args: Args) -> object:
    # The request names the level, so that a repetition can't raise the cell further than its sender meant.
    level, levels, cell = parse_integer(args[1]), context.replica.levels(), context.cell
    if level is None:
        raise CommandError(BAD_INTEGER)
    if 1 <= level <= levels.current:
        return OK
    if level != levels.supported:
        raise CommandError(f"ERR this version raises a cell to level {levels.supported}")
    status = context.replica.status()
    if not status["serving"]:
        master = f"it is at {known.client}" if (known := cell.by_id(status["master"])) else "there is none now"
        raise CommandError(f"TRYAGAIN only the master raises the level; {master}")
    if against := context.replica.raise_level():
        reasons = (f"{cell.name_of(id)} {_trouble(levels.peers[id])}" for id in against)
        raise CommandError(f"ERR level {level} needs all replicas: {', '.join(reasons)}")
    if levels.needed < level:
        log.info("raising the level, which ends rollback", to=level, client=client.address)
    context.touch()
    return OK


def _trouble(supported: int) -> str:
    return f"supports only level {supported}" if supported else "is not connected"
