"""FPL.CLUSTER: the requests of other cells and of `fastpaxos-live cluster` (host/cluster/calls.py)."""

from ...host.cluster.calls import Refusal
from ...spec.rights import LOGIN_CELL
from .context import Args, Client, Context
from .reply import LATER, CommandError, NotQueued


def fpl_cluster_call(context: Context, client: Client, args: Args) -> object:
    if context.is_in_transaction(client):
        raise NotQueued("ERR Command not allowed inside a transaction")
    if context._agent is None or context.cell.is_standalone:
        raise CommandError('ERR a cell with redirect = "standalone" can\'t be in a cluster')
    agent, is_cell = context._agent, client.login == LOGIN_CELL
    if is_cell and client._key != context._cluster_key():
        raise CommandError("TRYAGAIN this cell has left that cluster")

    async def carry_out() -> None:
        try:
            reply: object = await agent.answer(args[2], is_cell)
        except Refusal as refusal:
            reply = CommandError(str(refusal))
        except Exception:  # only this request fails
            reply = context.failed(client)
        context.answer(client, reply)

    context.tools.end(client)  # a poll waits for a second, which is no latency
    context.host.spawn(carry_out)  # it goes on without its client: a step may be under way
    return LATER
