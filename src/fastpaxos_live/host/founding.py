"""A *sole founder*: a replica that runs with `--new`, and whose configuration lists only itself.

On an empty disk it founds a cell without asking anybody. So its cell must not get other voters, beside whose data it
would serve an empty one. What counts is the configuration that its next start would read, so an edit needs no restart.
"""

from .context import Context

REREAD_S = 2.0


async def reread_founding(context: Context) -> bool:
    """Bring `context.is_sole_founder` up to date, and return it."""
    if context.reads_as_sole_founder is not None:
        context.is_sole_founder = await context.run(context.reads_as_sole_founder)
    return context.is_sole_founder


async def watch_founding(context: Context) -> None:
    """Keep `context.is_sole_founder` up to date for INFO, while the cell has other members."""
    while not await context.stopping.wait(REREAD_S):
        if context.peers:
            await reread_founding(context)
