"""INFO, ROLE, TIME and their relatives: the state of the server."""

from ...interfaces import ReplicaDriver
from ..arguments import text
from ..cell import Cell
from ..counters import Counters
from ..info.sections import info_text
from ..info.view import Viewer
from ..reply import OK, Verbatim
from ..request import Request
from ..settings import Settings
from ..system import System
from ..tools.tools import Tools
from ..topology import Cluster
from ..users.access import Access


class ServerCommands:
    """The commands that describe a replica."""

    def __init__(
        self,
        replica: ReplicaDriver,
        system: System,
        cell: Cell,
        access: Access,
        tools: Tools,
        counters: Counters,
        viewer: Viewer,
        settings: Settings,
    ) -> None:
        self._replica = replica
        self._system = system
        self._cell = cell
        self._access = access
        self._tools = tools
        self._counters = counters
        self._viewer = viewer
        self._settings = settings

    async def info(self, request: Request) -> object:
        self._access.collect_denials()
        await self._cell.catch_up(request)
        view = self._viewer.view()
        view.is_alone = self._cell.is_standalone_for(request.client)
        return Verbatim(info_text(view, [text(section.lower()) for section in request.args[1:]]))

    def config_resetstat(self, request: Request) -> object:
        self._counters.reset(self._viewer.read_counts())
        self._tools.reset()
        self._access.collect_denials()
        self._access.log.counts.clear()
        return OK

    def lolwut(self, request: Request) -> object:
        return Verbatim(f"Redis ver. {self._settings['redis-version']}\n")

    def time(self, request: Request) -> object:
        seconds, microseconds = divmod(self._system.wall_ns() // 1000, 1_000_000)
        return [str(seconds), str(microseconds)]

    def role(self, request: Request) -> object:
        config = self._cell.config
        me = self._cell.me
        status = self._replica.status()
        offset = status["instance_applied"]
        if self._cell.is_standalone_for(request.client) and not me.witness:
            return ["master", offset, []]
        if status["role"] == "master":
            followers = [
                [other.client.host, str(other.client.port), str(min(status["followers"][other.id].durable, offset))]
                for other in config.full_replicas
                if other.id != me.id and other.id in status["heard"]
            ]
            return ["master", offset, followers]
        master = Cluster(config, me).master(status)
        return ["slave", master.client.host, master.client.port, "connected" if status["master"] else "connect", offset]
