"""CONFIG GET and SET, and FPL.CONFIG: the settings of a replica and of its cell (docs/internals/settings.md)."""

from collections.abc import Callable, Collection
from functools import partial

from ...config.logged import (
    HAS_MAXMEMORY,
    MAXMEMORY,
    OBEYS,
    OBEYS_GENERATION,
    OF_CELL,
    evicts,
    has_limit,
    setting_named,
    tried_named,
)
from ...config.redis_only import OLD_NAMES
from ...config.settings import BY_NAME
from ...host.host import Host
from ...host.settings import FSYNC_GENERATION, FSYNC_POLICY
from ...spec.commands import COMMANDS
from ...spec.errors import ERR_PATTERNS
from ...spec.levels import LEVEL_MIN
from ...spec.rights import USERS_SETTINGS
from ..arguments import SYNTAX, Args, c_text, matcher, text
from ..cell import Cell
from ..clients import Client
from ..rate_limit import LogLimit
from ..reply import OK, CommandError
from ..request import Request
from ..settings import Settings, cluster_values
from ..trials import SECONDS_MAX, Trials, remove_from_trial
from ..users.access import Access
from ..users.book import BadRule, Book
from ..users.table import UserTable

PATTERNS_MAX = 16  # in one CONFIG GET
GLOB_BYTES = frozenset(b"*?[")  # a name of CONFIG GET with one of these is a pattern
UNCONFIRMED = "UNKNOWN the settings have changed, but earlier writes may not be synced yet: repeat the request"

_FROM_LOG = frozenset((*OF_CELL, "appendfsync", *(old for old, name in OLD_NAMES.items() if name in OF_CELL)))
[_CONFIG_GET] = (one for one in COMMANDS["config"].subcommands if one.name == "config|get")


class ConfigCommands:
    """The commands that show and change settings."""

    def __init__(
        self,
        host: Host,
        cell: Cell,
        settings: Settings,
        access: Access,
        table: UserTable,
        trials: Trials,
        follow: Callable[[], None],
        messages: LogLimit,
    ) -> None:
        """`follow` puts the settings into force that the replica has applied."""
        self._host = host
        self._cell = cell
        self._settings = settings
        self._access = access
        self._table = table
        self._trials = trials
        self._follow = follow
        self._messages = messages

    async def config_get(self, request: Request) -> object:
        values = self._settings.values
        spelled = _asked_for(request.args[2:], values)
        if not _FROM_LOG.isdisjoint(spelled):
            await self._cell.catch_up(request)
            self._follow()
        if request.client.is_proxied:
            values = {**values, **cluster_values(is_standalone=True)}
        return {word: values[name] for name, word in spelled.items()}

    def value_now(self, word: bytes) -> str | None:
        """Return the value that a CONFIG GET of one setting shows; None if `word` names none, or that has to wait."""
        if (name := text(word.lower())) in _FROM_LOG:
            if not self._cell.is_current():
                return None
            self._follow()
        return self._settings.values.get(name)

    async def config_set(self, request: Request) -> object:
        args = request.args
        if len(args) % 2:
            raise CommandError(SYNTAX)
        pairs = [(text(name), text(value)) for name, value in zip(args[2::2], args[3::2], strict=True)]
        changed = self._settings.parse_all(pairs)
        for name, value in pairs:
            self._warn_if_empty(request, name.lower(), value, changed)
        return await self.set_parsed(request, changed)

    async def set_parsed(self, request: Request, changed: dict[str, str]) -> object:
        """Carry out a CONFIG SET whose values `Settings.parse_all` has returned."""
        if policy := changed.pop("appendfsync", None):
            changed |= self._policy_for(request, policy)
        logged = {name: value for name, value in changed.items() if name in OF_CELL}
        own = {name: value for name, value in changed.items() if name not in logged}
        if logged:
            await self._cell.require_level(request, _level_of(logged))
            await request.shield(self._change(request.client, logged, (), own))
        else:
            self._settings.change(own)
        return OK

    def _policy_for(self, request: Request, word: str) -> dict[str, str]:
        # Returns the change that CONFIG SET appendfsync stands for.
        settings = self._settings
        if settings[OBEYS] == "yes":
            return {FSYNC_POLICY: settings.parse(FSYNC_POLICY, word)}
        if word != settings.values["appendfsync"] and self._messages.allows():
            self._host.runtime.log.warning(
                "CONFIG SET appendfsync is ignored: `fastpaxos-live config set` changes the fsync policy",
                client=request.client.address,
                asked=word,
                fsync=settings[FSYNC_POLICY],
            )
        return {}

    def config_rewrite(self, request: Request) -> object:
        raise CommandError("ERR The server is running without a config file")

    # --- FPL.CONFIG
    async def fpl_config_get(self, request: Request) -> object:
        if denied := self._access.refusal(request.client, _CONFIG_GET, [b"CONFIG", b"GET", b"*"]):
            raise CommandError(denied)
        await self._cell.catch_up(request)
        self._follow()
        return [list(row) for row in (*self._settings.rows(), *self._settings.trial_rows)]

    async def fpl_config_set(self, request: Request) -> object:
        return await self._change_for_operator(request, self._parsed(request, request.args[2:], setting_named), ())

    async def fpl_config_try(self, request: Request) -> object:
        seconds = request.args[2]
        if not seconds.isdigit() or len(seconds) > len(str(SECONDS_MAX)) or int(seconds) > SECONDS_MAX:
            raise CommandError(f"ERR a trial lasts 0 to {SECONDS_MAX} whole seconds")
        tried = self._parsed(request, request.args[3:], tried_named)
        await self._cell.require_level(request, _level_of(tried))
        await request.shield(self._try(request.client, tried, int(seconds)))
        return OK

    def _parsed(self, request: Request, pairs: Args, name_of: Callable[[str], str]) -> dict[str, str]:
        if len(pairs) % 2:
            raise CommandError(SYNTAX)
        changed = {}
        for name, value in zip(_names(pairs[::2], name_of), map(text, pairs[1::2]), strict=True):
            try:
                changed[name] = self._settings.parse(name, value)
            except ValueError as error:
                raise CommandError(f"ERR {name}: {error}") from None
            self._warn_if_empty(request, name, value, changed)
        return changed

    async def fpl_config_reset(self, request: Request) -> object:
        return await self._change_for_operator(request, {}, _names(request.args[2:], setting_named))

    async def _change_for_operator(self, request: Request, changed: dict[str, str], reset: Collection[str]) -> object:
        await self._cell.require_level(request, _level_of(changed))
        await request.shield(self._change(request.client, changed, reset, {}))
        return OK

    def _warn_if_empty(self, request: Request, name: str, value: str, changed: dict[str, str]) -> None:
        # A variable that a shell script has not set would otherwise lift a limit in silence.
        if not value and changed.get(name) == "0" and self._messages.allows():
            self._host.runtime.log.warning("an empty size counts as 0", name=name, client=request.client.address)

    # --- changes in the log
    async def _change(
        self, client: Client, changed: dict[str, str], reset: Collection[str], own: dict[str, str]
    ) -> None:
        # Logs a change. If that succeeds, the values in `own` come into force at this replica.
        await self._table.store(client.login, USERS_SETTINGS, partial(self._edit, changed, reset), client)
        if FSYNC_POLICY in (*changed, *reset):
            await self._confirm_policy(client.login)
        self._follow()
        if own:
            self._settings.change(own)

    async def _try(self, client: Client, tried: dict[str, str], seconds: int) -> None:
        await self._table.store(client.login, USERS_SETTINGS, partial(self._trials.begin, tried, seconds), client)
        await self._confirm_policy(client.login)  # also the end of the trial before may have changed the policy
        self._follow()

    async def _confirm_policy(self, login: int) -> None:
        # Only replicas that have become strict acknowledge this second write, and they have synced all before it.
        try:
            await self._table.store(login, USERS_SETTINGS, lambda book: None)
        except CommandError:
            raise CommandError(UNCONFIRMED) from None

    def _edit(self, changed: dict[str, str], reset: Collection[str], book: Book) -> None:
        logged = book.settings
        had_limit = has_limit(logged)
        if evicts(changed) and not had_limit:  # this replica's limit becomes that of the cell
            logged[MAXMEMORY] = self._settings[MAXMEMORY]
        logged.update(changed)
        remove_from_trial(logged, [*changed, *reset])
        for name in reset:
            logged.pop(name, None)
        for name, mark in (FSYNC_POLICY, FSYNC_GENERATION), (OBEYS, OBEYS_GENERATION):
            if name in changed:
                logged[mark] = str(self._host.data_dir.meta.generation)
        if MAXMEMORY in reset:
            if evicts(logged):
                raise BadRule("eviction needs one maxmemory for all replicas: reset maxmemory-policy, too")
            logged.pop(HAS_MAXMEMORY, None)
        elif had_limit or MAXMEMORY in changed:
            logged[HAS_MAXMEMORY] = "yes"


def _asked_for(words: Args, known: Collection[str]) -> dict[str, str]:
    # Returns the settings that a CONFIG GET names, in the order of `known`. A plain name keeps the client's spelling.
    plain, globs = {}, []
    for word in words:
        if GLOB_BYTES.isdisjoint(word):
            plain[text(word.lower())] = text(word)
        else:
            globs.append(word)
    if len(globs) > PATTERNS_MAX:
        raise CommandError.of(ERR_PATTERNS % PATTERNS_MAX)
    if len(plain) == 1 and not globs:
        return plain if next(iter(plain)) in known else {}
    wanted = {*plain}
    for matches in map(matcher, globs):
        wanted.update(name for name in known if matches(name.encode()))
    return {name: plain.get(name, name) for name in filter(wanted.__contains__, known)}


def _level_of(names: Collection[str]) -> int:
    # Returns the level from which on all releases know these settings.
    return max((BY_NAME[name].use.level for name in names), default=LEVEL_MIN)


def _names(words: Args, name_of: Callable[[str], str]) -> list[str]:
    try:
        names = [name_of(c_text(word[:128])) for word in words]
    except ValueError as error:
        raise CommandError(f"ERR {error}") from None
    if len({*names}) < len(names):
        raise CommandError("ERR a setting is named twice")
    return names
