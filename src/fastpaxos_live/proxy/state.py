"""What a client has said about its connection, and so must be said again on the next one."""

from .kinds import SUBSCRIBING, UNSUBSCRIBING, Words

_OF_CLIENT = b"setname", b"setinfo", b"no-evict", b"no-touch"
_NOT_SHARED = b"setname", b"no-evict", b"no-touch"
_INVALIDATIONS = b"__redis__:invalidate"
_NAMES_MAX = 1000  # in one request that subscribes again


class State:
    """The state of one connection."""

    def __init__(self) -> None:
        self.resp = 2
        self.names: tuple[dict[bytes, None], ...] = ({}, {}, {})  # its subscriptions, by kind
        self.login: Words = []
        self._caching: Words = []
        self._settings: dict[tuple[bytes, ...], Words] = {}
        self._tracking: dict[tuple[bytes, ...], None] = {}  # each request may add prefixes

    def note(self, words: Words) -> None:
        """Take a request that has succeeded."""
        match [word.lower() for word in words]:
            case [b"auth", *_]:
                self.login = words
            case [b"hello", b"2" | b"3" as version, *_]:  # HELLO FPL only asks
                self.resp, self._settings[b"hello",] = int(version), words[:2]
                while options := words[2:]:
                    is_login = options[0].lower() == b"auth"
                    self.note(options[:3] if is_login else [b"client", *options[:2]])
                    words = words[3 if is_login else 2 :]
            case [b"select", _]:
                self._settings[b"select",] = words
            case [b"client", b"tracking", b"on", *_]:
                self._tracking[tuple(words)] = None
            case [b"client", b"tracking", *_]:
                self._tracking, self._caching = {}, []
            case [b"client", b"caching", b"yes"]:  # it may be meant for the next request, and to track more is safe
                self._caching = words
            case [b"client", setting, *values] if setting in _OF_CLIENT:
                self._settings[(setting, *values[:-1])] = words

    def confirm(self, word: bytes, name: bytes) -> None:
        """Take the confirmation of a subscription, or of its end."""
        if word in SUBSCRIBING:
            self.names[SUBSCRIBING.index(word)][name] = None
        elif word in UNSUBSCRIBING:
            self.names[UNSUBSCRIBING.index(word)].pop(name, None)

    def is_subscriber(self) -> bool:
        return any(self.names)

    def is_tracked(self) -> bool:
        return bool(self._tracking)

    def is_redirected(self) -> bool:
        """Return whether it depends on the id of a connection, which a move changes."""
        redirects = any(b"redirect" in map(bytes.lower, words) for words in self._tracking)
        return redirects or _INVALIDATIONS in self.names[0]

    def shared_as(self) -> tuple[bytes, ...] | None:
        """Return the arguments of FPL.PROXY SHARE, or None if the client needs a connection of its own."""
        if self.is_tracked() or self.is_subscriber() or any((own,) in self._settings for own in _NOT_SHARED):
            return None
        login = [b"default", *self.login[1:]][-2:] if self.login else []
        return b"%d" % self.resp, self._settings.get((b"select",), [b"0"])[-1], *login

    def settings(self) -> list[Words]:
        """Return the requests that give a new connection this state, but for its login and its subscriptions."""
        return [*filter(None, [*self._settings.values(), *map(list, self._tracking), self._caching])]

    def subscriptions(self) -> list[Words]:
        """Return the requests that make them."""
        return [
            [word, *names[at : at + _NAMES_MAX]]
            for word, names in zip(SUBSCRIBING, map(list, self.names), strict=True)
            for at in range(0, len(names), _NAMES_MAX)
        ]
