"""CLUSTER. A client that sends it knows clusters, and gets MOVED from then on."""

from ...codec.slots import key_slot
from .client import Client
from .context import Args, Context
from .reply import Verbatim
from .topology import shard_id


def cluster_info(context: Context, client: Client, args: Args) -> object:
    context.ask_redirects(client)
    return Verbatim(context.cluster.info(context.replica.status()))


def cluster_keyslot(context: Context, client: Client, args: Args) -> object:
    context.ask_redirects(client)
    return key_slot(args[2])


def cluster_myid(context: Context, client: Client, args: Args) -> object:
    context.ask_redirects(client)
    return context.cluster.node_id(context.me)


def cluster_myshardid(context: Context, client: Client, args: Args) -> object:
    context.ask_redirects(client)
    return shard_id(context.cell)


def cluster_nodes(context: Context, client: Client, args: Args) -> object:
    context.ask_redirects(client)
    return Verbatim(context.cluster.nodes(context.replica.status()))


def cluster_shards(context: Context, client: Client, args: Args) -> object:
    context.ask_redirects(client)
    return context.cluster.shards(context.replica.status())


def cluster_slots(context: Context, client: Client, args: Args) -> object:
    context.ask_redirects(client)
    return context.cluster.slots(context.replica.status())
