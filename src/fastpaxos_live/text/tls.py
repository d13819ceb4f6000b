"""The files and variables of TLS, and its errors in words."""

import os
import re
from hashlib import sha256
from pathlib import Path
from typing import TYPE_CHECKING

from .messages import escape

if TYPE_CHECKING:
    from ssl import SSLContext

# Of tools and clients.
CA_FILE = "FASTPAXOS_CA_FILE"
CERT_FILE = "FASTPAXOS_CERT_FILE"
KEY_FILE = "FASTPAXOS_KEY_FILE"
TLS_DIR = "FASTPAXOS_TLS_DIR"  # a replica's setting, which serves tools beside it, too

CA = "ca.crt"
REPLICA_URI = "urn:fastpaxos:replica:"  # and its name: among the alternative names in a replica's certificate

HANDSHAKE = b"\x16\x03"  # how a client begins, in any version
ALERT = b"\x15\x03"
AUTHORITIES_MAX = 8  # that a handshake names. A file with more is a bundle of public ones

NO_TLS = "it does not speak TLS"
_REASONS = {  # by OpenSSL's names
    "WRONG_VERSION_NUMBER": NO_TLS,
    "RECORD_LAYER_FAILURE": NO_TLS,
    "UNSUPPORTED_PROTOCOL": "it has no TLS 1.2 or later",
    "PEER_DID_NOT_RETURN_A_CERTIFICATE": "it has sent no certificate",
    "TLSV13_ALERT_CERTIFICATE_REQUIRED": f"it demands a certificate (set {CERT_FILE} and {KEY_FILE})",
    "TLSV1_ALERT_UNKNOWN_CA": "it does not trust the CA of the certificate that it got",
    "SSLV3_ALERT_CERTIFICATE_EXPIRED": "it says that the certificate that it got has expired",
    "SSLV3_ALERT_BAD_CERTIFICATE": "it refuses the certificate that it got, perhaps for its host names",
    "KEY_VALUES_MISMATCH": "the key does not belong to the certificate",
    "NO_CERTIFICATE_OR_CRL_FOUND": "expected a certificate in PEM form",
}
_UNTRUSTED = {2, 7, 18, 19, 20, 21}  # X509_V_ERR_...: no chain leads to a trusted certificate


def replica_files(directory: Path, name: str) -> tuple[Path, Path]:
    """Return a replica's certificate and key: under its own name, or else as Kubernetes calls them."""
    own, mounted = directory / f"replica-{name}.crt", directory / "tls.crt"
    certificate = mounted if not os.path.exists(own) and os.path.exists(mounted) else own
    return certificate, certificate.with_suffix(".key")


def authority_names(context: SSLContext) -> list[str]:
    """Return a name for each CA that a context trusts."""
    return [f"fastpaxos-ca-{sha256(each).hexdigest()[:16]}" for each in context.get_ca_certs(binary_form=True)]


def name_authorities(context: SSLContext) -> None:
    """Let a client's handshakes name the CAs that it trusts, so that a replica with two certificates can choose.

    TLS has an extension for that, which Python lacks, so the names go as protocols of ALPN. A replica selects none.
    """
    if len(names := authority_names(context)) <= AUTHORITIES_MAX:
        context.set_alpn_protocols([*names, "http/1.1"])  # some proxies refuse a list in which they know nothing


def no_passphrase() -> bytes:
    """Take the place of OpenSSL's prompt for the passphrase of a key. Raises OSError."""
    raise OSError("the key has a passphrase; remove that with `openssl pkey`")


def tls_reason(error: OSError) -> str:
    """Return the cause of an error of `ssl` in a few words; "it" is the other side."""
    if message := getattr(error, "verify_message", None):
        if getattr(error, "verify_code", 0) in _UNTRUSTED:
            return f"the certificate is not signed by a trusted CA ({message})"
        return escape(f"invalid certificate: {message.rstrip('.')}")
    if reason := getattr(error, "reason", None):
        return _REASONS.get(reason, reason.lower().replace("_", " "))
    text = re.sub(r" \(_ssl\.c:\d+\)", "", error.strerror or str(error))
    return "expected a certificate and a key in PEM form" if "PEM lib" in text else text
