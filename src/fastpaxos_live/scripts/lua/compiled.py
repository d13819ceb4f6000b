"""The scripts and libraries that one interpreter has compiled. It is only a cache: the view says which exist."""

from collections.abc import Callable, Mapping
from hashlib import sha1
from typing import NamedTuple

from ._lua import Exceeded, Interpreter, Limit, LuaError
from .limits import COMPILED_BYTES_MAX, COMPILED_MAX, SECONDS_MAX
from .shebang import BAD_NAME, FLAGS, Refused, flag_bits, is_name, parse_library, parse_script


class Routine(NamedTuple):
    """A script, or a function of a library."""

    name: bytes  # of a script: its SHA-1
    function: int  # in the interpreter
    flags: int | None  # None: a script without a shebang
    description: bytes | None = None


class Library(NamedTuple):
    """A library that has run."""

    name: bytes
    code: bytes
    functions: dict[bytes, Routine]  # by their names in lower case


Outlines = dict[bytes, Library]
"""Libraries that have run in any interpreter, by name. Their functions can be named and described, but not called."""


class Paused(Exception):
    """The time of a request is up between two libraries. Those that have run stay."""


class Outlasted(Exception):
    """A stored library has outlasted the step. The interpreter is of no use any more."""


class Compiled:
    """Each method may raise Exceeded, after which the object is of no use."""

    def __init__(
        self, interpreter: Interpreter, _clock: Callable[[], float] | None = None, _outlines: Outlines | None = None
    ) -> None:
        self.interpreter = interpreter
        self._clock = _clock or (lambda: 0.0)
        self.scripts: dict[bytes, Routine] = {}  # by their sources, the oldest first
        self.by_name: dict[bytes, Routine] = {}  # the scripts by their names
        self._script_bytes = 0
        self._libraries: dict[bytes, Library] = {}
        self.functions: dict[bytes, Routine] = {}
        self._outlines = {} if _outlines is None else _outlines
        self.stored: Mapping[bytes, bytes] | None = None  # what those three agree with
        self.is_long = False  # see `interface.Engine`
        self.called: set[bytes] = set()  # see `interface.Engine`
        self.must_pause: Callable[[], bool] = lambda: False  # see `interface.Engine`

    def add_script(self, source: bytes) -> Routine:
        """Compile a script that is not in `scripts`. Raises Refused."""
        flags, body = parse_script(source)
        while self.scripts and (len(self.scripts) >= COMPILED_MAX or self._script_bytes > COMPILED_BYTES_MAX):
            oldest = next(iter(self.scripts))
            self.interpreter.release(self.by_name.pop(self.scripts.pop(oldest).name).function)
            self._script_bytes -= len(oldest)
        try:
            function = self.interpreter.compile(body, b"@user_script")
        except LuaError as error:
            raise Refused(b"ERR Error compiling script (new function): " + error.args[0]) from None
        name = sha1(source, usedforsecurity=False).hexdigest().encode()
        script = self.scripts[source] = self.by_name[name] = Routine(name, function, flags)
        self._script_bytes += len(source)
        return script

    def libraries(self, stored: Mapping[bytes, bytes]) -> Outlines:
        """Return the stored libraries; those that have never run in this process run first.

        Raises Paused and Outlasted.
        """
        self._follow(stored)
        for name in sorted(stored.keys() - self._outlines.keys()):
            self._reload(name, stored[name])
        return self._outlines

    def _follow(self, stored: Mapping[bytes, bytes]) -> None:
        if stored is not self.stored:
            for name in [name for name, library in self._outlines.items() if stored.get(name) != library.code]:
                del self._outlines[name]
                if name in self._libraries:
                    self.release(self._libraries.pop(name))
            self.functions = {key: one for each in self._libraries.values() for key, one in each.functions.items()}
            self.stored = stored

    def unload(self, functions: set[bytes]) -> None:
        """Release the libraries with these functions, by their names in lower case. Their outlines stay."""
        for name in [name for name, library in self._libraries.items() if not functions.isdisjoint(library.functions)]:
            self.release(self._libraries.pop(name))
        self.stored = None

    def _reload(self, name: bytes, code: bytes) -> None:
        # To stop a library ends the interpreter, and with it those before this one. So it has its own budget. It may be
        # slower than when it was accepted, so it also has the rest of the step.
        interpreter, is_overdue, steps = self.interpreter, self.interpreter.is_overdue, self.interpreter.steps
        if self.must_pause():
            raise Paused
        end = self._clock() + SECONDS_MAX
        interpreter.is_overdue = lambda: self._clock() > end and self.must_pause()
        try:
            self._libraries[name] = self._outlines[name] = self.load(code)
        except Exceeded as error:
            if error.args[0] in (Limit.STEPS, Limit.TIME):
                raise Outlasted from None
            raise
        self.functions |= self._libraries[name].functions
        interpreter.deadline, interpreter.is_overdue, interpreter.steps = 0, is_overdue, steps
        if self.must_pause():
            raise Paused

    def function(self, stored: Mapping[bytes, bytes], name: bytes) -> Routine | None:
        """Return a function of the stored libraries by its name, in any case. Only its own library has to run."""
        self._follow(stored)
        name = name.lower()
        for library in () if name in self.functions else self._candidates(stored, name):
            self._reload(library, stored[library])
            if name in self.functions:
                break
        return self.functions.get(name)

    def _candidates(self, stored: Mapping[bytes, bytes], function: bytes) -> list[bytes]:
        # Returns the libraries that may have a function, the likeliest first. Only a run shows what a library
        # registers, but few compute the names.
        quoted = b"'%b'" % function

        def rank(name: bytes) -> tuple[bool, bool, bytes]:
            code = stored[name].lower().replace(b'"', b"'")
            return quoted not in code, function not in code, name

        known = [name for name, library in self._outlines.items() if function in library.functions]
        return known or sorted(stored.keys() - self._outlines.keys(), key=rank)

    def load(self, code: bytes) -> Library:
        """Run a library, which the caller must then keep or release. Raises Refused."""
        name, body = parse_library(code)
        library = Library(name, code, {})
        try:
            chunk = self.interpreter.compile(body, b"@user_function")
        except LuaError as error:
            raise Refused(b"ERR Error compiling function: " + error.args[0]) from None

        def register(name: bytes, function: int, description: bytes | None, flags: bytes) -> bytes:
            names = flags.lower().split(b",")[:-1]
            if not set(names) <= set(FLAGS):
                mistake = b"unknown flag given"
            elif not is_name(name):
                mistake = BAD_NAME
            elif name.lower() in library.functions:
                mistake = b"Function already exists in the library"
            else:
                library.functions[name.lower()] = Routine(name, function, flag_bits(names), description)
                return b""
            unused.append(function)
            return mistake

        unused = [chunk]
        try:
            self.interpreter.load(chunk, register)
        except LuaError as error:
            self.release(library)
            raise Refused(b"ERR Error registering functions: " + error.args[0]) from None
        finally:
            for function in unused:
                self.interpreter.release(function)
        if not library.functions:
            raise Refused(b"ERR No functions registered")
        return library

    def keep(self, library: Library) -> None:
        """Use a library for its name, for as long as the stored one has its code."""
        if library.name in self._libraries:
            self.release(self._libraries[library.name])
        self._libraries[library.name] = self._outlines[library.name] = library
        self.stored = None

    def release(self, library: Library) -> None:
        """Let the interpreter collect a library."""
        for routine in library.functions.values():
            self.interpreter.release(routine.function)
