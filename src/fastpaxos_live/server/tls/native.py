"""Gives the compiled edge the OpenSSL behind Python's `ssl`, so that it handles records without the GIL.

Nothing is linked at build time: the functions are those that `_ssl` itself calls. CPython has no interface for a
session's `SSL *`, so it is read from the object, in the versions whose layout is known, and only after a trial has
confirmed that layout. Otherwise, and if OpenSSL is linked in without its symbols, the edge calls the `Session` with
the GIL.
"""

import _ssl
import ctypes
import os
import ssl
import sys
import sysconfig
from functools import cache

import structlog

from .session import Session

log = structlog.get_logger()

FUNCTIONS = (  # in the order of `OpenSsl` in edge/tls.pxi
    "SSL_read", "SSL_write", "SSL_want", "SSL_has_pending", "SSL_get_shutdown", "SSL_get_rbio", "SSL_get_wbio",
    "BIO_read", "BIO_write", "BIO_ctrl_pending", "ERR_clear_error",
)  # fmt: skip
NEWEST_KNOWN = 3, 15
# `PySSLSocket` in Modules/_ssl.c begins with these pointers.
_SOCKET, _SSL, _CONTEXT = range(3)
_SSL_CTX = 0  # and `PySSLContext` with this one
_WORD = ctypes.sizeof(ctypes.c_size_t)


class _Unusable(Exception):
    """The text says why."""


@cache
def functions() -> tuple[int, ...]:
    """Return the addresses of FUNCTIONS; none if they can't be used, which is logged once."""
    try:
        library = _library()
        _try_layout(library)
        return tuple(ctypes.cast(library[name], ctypes.c_void_p).value or 0 for name in FUNCTIONS)
    except (_Unusable, OSError, AttributeError) as error:
        reason = str(error) if isinstance(error, _Unusable) else f"it hides its OpenSSL: {error}"
        log.warning("TLS is slower with this Python: each record takes the GIL", reason=reason)
        return ()


def _library() -> ctypes.CDLL:
    is_known = sys.implementation.name == "cpython" and sys.version_info[:2] <= NEWEST_KNOWN
    if not is_known or sysconfig.get_config_var("Py_GIL_DISABLED"):
        raise _Unusable("only CPython up to {}.{} with a GIL is known".format(*NEWEST_KNOWN))
    library = ctypes.CDLL(getattr(_ssl, "__file__", None))  # dlsym(3) also searches what that has loaded
    version = library.OpenSSL_version_num
    version.restype = ctypes.c_ulong
    if version() != _ssl.OPENSSL_VERSION_NUMBER:
        raise _Unusable("the process has a second OpenSSL")
    return library


def _try_layout(library: ctypes.CDLL) -> None:
    # OpenSSL itself must name the context of a new session. It gets the pointer only if the fields beside that are
    # right, and the kernel can read there.
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    session = Session(context)
    context_of = library.SSL_get_SSL_CTX
    context_of.argtypes, context_of.restype = [ctypes.c_size_t], ctypes.c_size_t
    pointer = _pointer_in(session)
    if not pointer or not _is_readable(pointer) or context_of(pointer) != _field(context, _SSL_CTX):
        raise _Unusable("its TLS objects have an unknown layout")


def _is_readable(address: int) -> bool:
    ends = os.pipe()
    try:
        return os.write(ends[1], (ctypes.c_char * _WORD).from_address(address)) == _WORD
    except OSError:  # EFAULT
        return False
    finally:
        for end in ends:
            os.close(end)


def _field(of: object, number: int) -> int | None:
    offset = object.__basicsize__ + number * _WORD
    return ctypes.c_size_t.from_address(id(of) + offset).value if offset + _WORD <= type(of).__basicsize__ else None


def _pointer_in(session: Session) -> int:
    inner = getattr(session.state, "_sslobj", None)
    fits = _field(inner, _SOCKET) == 0 and _field(inner, _CONTEXT) == id(session.state.context)
    return _field(inner, _SSL) or 0 if fits else 0


def pointer_of_socket(sock: ssl.SSLSocket) -> int:
    """Return the `SSL *` of a connected socket, as `pointer_of` does. The load generator needs it."""
    inner = getattr(sock, "_sslobj", None)
    return _field(inner, _SSL) or 0 if functions() and _field(inner, _CONTEXT) == id(sock.context) else 0


def pointer_of(session: Session) -> int:
    """Return the session's `SSL *`, which is valid as long as the session lives; 0 if it is unknown."""
    return _pointer_in(session) if functions() else 0
