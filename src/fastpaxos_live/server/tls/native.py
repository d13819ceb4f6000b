"""Gives the compiled edge the OpenSSL behind Python's `ssl`, so that it handles records without the GIL.

Nothing is linked at build time: the functions are those that `_ssl` itself calls. CPython has no interface for a
session's `SSL *`, so it is read from the object, in the versions whose layout is known. Elsewhere, and if OpenSSL is
linked in without its symbols, the edge calls the `Session` with the GIL.
"""

import _ssl
import ctypes
import sys
import sysconfig
from functools import cache

from .session import Session

FUNCTIONS = (  # in the order of `OpenSsl` in edge/tls.pxi
    "SSL_read", "SSL_write", "SSL_want", "SSL_has_pending", "SSL_get_shutdown", "SSL_get_rbio", "SSL_get_wbio",
    "BIO_read", "BIO_write", "BIO_ctrl_pending", "ERR_clear_error",
)  # fmt: skip
NEWEST_KNOWN = 3, 14
# `PySSLSocket` in Modules/_ssl.c begins with these pointers.
_SOCKET, _SSL, _CONTEXT = range(3)


@cache
def functions() -> tuple[int, ...]:
    """Return the addresses of FUNCTIONS; none if they can't be used."""
    is_known = sys.implementation.name == "cpython" and sys.version_info[:2] <= NEWEST_KNOWN
    if not is_known or sysconfig.get_config_var("Py_GIL_DISABLED"):
        return ()
    try:
        library = ctypes.CDLL(getattr(_ssl, "__file__", None))  # dlsym(3) also searches what that has loaded
        version = library.OpenSSL_version_num
        version.restype = ctypes.c_ulong
        if version() != _ssl.OPENSSL_VERSION_NUMBER:
            return ()
        return tuple(ctypes.cast(library[name], ctypes.c_void_p).value or 0 for name in FUNCTIONS)
    except (OSError, AttributeError):
        return ()


def pointer_of(session: Session) -> int:
    """Return the session's `SSL *`, which is valid as long as the session lives; 0 if it is unknown."""
    inner = getattr(session.state, "_sslobj", None)
    if not functions() or inner is None:
        return 0
    fields = (ctypes.c_size_t * 3).from_address(id(inner) + object.__basicsize__)
    return int(fields[_SSL]) if not fields[_SOCKET] and fields[_CONTEXT] == id(session.state.context) else 0
