"""A replica's certificate, key and CA: read and tried out at the start, and again when they change."""

import os
import ssl
import time
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

from ...config.cell import CellConfig
from ...config.secret import read_private
from ...text import InputError
from ...text.tls import CA, REPLICA_URI, authority_names, name_authorities, no_passphrase, replica_files, tls_reason
from ..loggers import log
from .session import Session

SETTING = "[cell] tls_dir"
PUBLIC_SETTING = "[cell] tls_cert_file"
PUBLIC_ADVICE = f"; a certificate that is only for clients, as from a public CA, belongs in {PUBLIC_SETTING}"
DAY_S = 86_400
WARNING_DAYS = 30  # with fewer left, the log and the tools ask for a renewal
WARNING_SHARE = 4  # a short lifetime has its warning only in the last quarter: cert-manager renews with a third left
FLIGHTS_MAX = 4  # of each side in a handshake
_RETRY_POLLS = 60  # between two tries of refused files, which may only be not valid yet


class Contexts(NamedTuple):
    """What one reading of the files gives."""

    clients: ssl.SSLContext  # also of the admin port
    called: ssl.SSLContext  # by a peer
    calling: ssl.SSLContext
    expires_at: float  # the certificate, or its CA if that is earlier; in seconds since 1970
    due_at: float = 0  # from then on, one of the two should be renewed
    public: ssl.SSLContext | None = None  # with `tls_cert_file`
    authorities: tuple[bytes, ...] = ()  # the names of the cell's CAs

    def for_client(self, hello: bytes) -> ssl.SSLContext:
        """Return the context for a handshake that begins so. Tools and other cells trust only the cell's CA."""
        return self.clients if self.public is None or any(name in hello for name in self.authorities) else self.public


class Certificates:
    """The contexts for new connections. Those that are open keep theirs."""

    def __init__(self, cell: CellConfig, name: str) -> None:
        """Read the files. Raises InputError."""
        assert cell.tls_dir is not None
        self.is_optional = cell.tls_optional
        self._directory, self._name, self._auth_clients = cell.tls_dir, name, cell.tls_auth_clients
        self._host = cell.replica(name).client.host
        self._public = (cell.tls_cert_file, cell.tls_key_file or cell.tls_cert_file) if cell.tls_cert_file else None
        self._tried = self._seen = self._stamps()
        self._retry_in = 0  # polls until refused files are tried again; 0: none were refused
        self.contexts = self._read()

    @property
    def days_left(self) -> int:
        """Whole days until the certificate or its CA expires; negative afterwards."""
        return int((self.contexts.expires_at - time.time()) // DAY_S)

    @property
    def is_due(self) -> bool:
        """Whether the certificate or its CA should be renewed."""
        return time.time() >= self.contexts.due_at

    def reload(self) -> None:
        """Read the files again, and log the outcome. This blocks."""
        self._tried, self._retry_in = self._stamps(), 0  # first, so that a change during the reading is noticed
        try:
            self.contexts = self._read()
        except InputError as error:
            self._retry_in = _RETRY_POLLS
            log.error("certificates not reloaded, the old ones stay", reason=str(error))
        else:
            log.info("certificates reloaded", days_left=self.days_left)

    def poll(self) -> None:
        """Reload files that have changed, once two polls in a row find them the same. This blocks.

        Files are written one after the other, and a half of a pair is not worth an error.
        """
        before, self._seen = self._seen, self._stamps()
        if self._seen == before and (self._seen != self._tried or self._retry_in == 1):
            self.reload()
        elif self._retry_in > 1:
            self._retry_in -= 1

    def _stamps(self) -> list[object]:
        # These follow symbolic links, which Kubernetes swaps. Unlike mtime, ctime also shows `cp -p` and `chmod`.
        stamps: list[object] = []
        for path in (self._directory / CA, *replica_files(self._directory, self._name), *(self._public or ())):
            try:
                found = os.stat(path)
                stamps.append((found.st_dev, found.st_ino, found.st_size, found.st_ctime_ns))
            except OSError as error:
                stamps.append(error.errno)
        return stamps

    def warn(self) -> None:
        """Log what an operator should not leave as it is."""
        if self.is_optional:
            log.warning("[cell] tls_optional is set: clients and peers may still connect without TLS")
        if self.is_due:
            log.warning("the certificate or its CA expires: renew it", days_left=self.days_left)

    def _read(self) -> Contexts:
        # A handshake with itself finds all that a peer would object to.
        certificate, key = replica_files(self._directory, self._name)
        if not os.path.exists(certificate) and os.access(self._directory, os.X_OK):
            raise InputError(
                f"{SETTING}: {certificate} is missing: `fastpaxos-live cert` issues it, and --tls-dir names another "
                "directory")
        read_private(key, SETTING, "key", 0)
        clients = self._context(ssl.PROTOCOL_TLS_SERVER, certificate, key, verifies=self._auth_clients)
        called = self._context(ssl.PROTOCOL_TLS_SERVER, certificate, key)
        calling = self._context(ssl.PROTOCOL_TLS_CLIENT, certificate, key)
        try:
            session = _meet(calling, called)
        except ssl.SSLError as error:
            advice = PUBLIC_ADVICE if "purpose" in str(error) else ""
            raise InputError(f"{SETTING}: {certificate} with {CA}: {tls_reason(error)}{advice}") from None
        if self._name not in replica_names(session):
            raise InputError(
                f"{SETTING}: {certificate} is not for {self._name}: it has no name {REPLICA_URI}{self._name}"
                + ("" if replica_names(session) else PUBLIC_ADVICE))
        if not is_valid_for(calling, called, self._host):
            log.warning("the certificate lacks the host to which clients connect", host=self._host)
        own: Any = session.state.getpeercert()
        authorities: Any = calling.get_ca_certs()
        issuers = [each for each in authorities if each["subject"] == own["issuer"]]
        chain = own, max(issuers, key=_end_of, default=own)
        name_authorities(calling)
        contexts = Contexts(clients, called, calling, min(map(_end_of, chain)), min(map(_due_of, chain)))
        return self._with_public(contexts, *self._public) if self._public else contexts

    def _with_public(self, contexts: Contexts, certificate: Path, key: Path) -> Contexts:
        public = self._context(ssl.PROTOCOL_TLS_SERVER, certificate, key, self._auth_clients, PUBLIC_SETTING)
        read_private(key, "[cell] tls_key_file", "key", 0)
        begins_at, expires_at = _validity_of(certificate)
        hosts = {host.lower() for host in hosts_in(certificate)}
        inner = {host.lower() for host in hosts_in(replica_files(self._directory, self._name)[0])} - hosts

        def choose(state: Any, name: str | None, _: object) -> None:
            # Whoever asks for a host that only the replica's certificate has could not accept the other one.
            if name and name.lower() in inner and f"*.{name.lower().partition('.')[2]}" not in hosts:
                state.context = contexts.clients

        public.sni_callback = choose
        # An expired one is only reported, since the replica still counts for its peers.
        return contexts._replace(
            public=public, authorities=tuple(name.encode() for name in authority_names(public)),
            expires_at=min(contexts.expires_at, expires_at), due_at=min(contexts.due_at, _due(begins_at, expires_at)))

    def _context(
        self, side: Any, certificate: Path, key: Path, verifies: bool = True, setting: str = SETTING
    ) -> ssl.SSLContext:
        context = new_context(side, ssl.CERT_REQUIRED if verifies else ssl.CERT_NONE)
        files: object = self._directory / CA
        try:
            context.load_verify_locations(self._directory / CA)
            files = f"{certificate} with {key.name}"
            context.load_cert_chain(certificate, key, no_passphrase)
        except OSError as error:
            raise InputError(f"{setting}: {files}: {tls_reason(error)}") from None
        return context


def new_context(side: Any, verify_mode: ssl.VerifyMode) -> ssl.SSLContext:
    """Return a context without files, for a replica or a proxy."""
    context = ssl.SSLContext(side)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.options |= ssl.OP_NO_RENEGOTIATION | ssl.OP_NO_TICKET
    context.check_hostname = False
    context.verify_mode = verify_mode
    if side == ssl.PROTOCOL_TLS_SERVER:
        context.num_tickets = 0
    return context


def certificates_of(cell: CellConfig, name: str) -> Certificates | None:
    """Return a replica's certificates, or None if the cell has no TLS. Raises InputError."""
    return None if cell.tls_dir is None else Certificates(cell, name)


def replica_names(session: Session) -> list[str]:
    """Return the replicas that the other side's verified certificate names; none for that of a client."""
    names: Any = ()
    with suppress(ValueError):  # Python can't decode the certificate
        names = (session.state.getpeercert() or {}).get("subjectAltName", ())
    return [uri.removeprefix(REPLICA_URI) for kind, uri in names if kind == "URI" and uri.startswith(REPLICA_URI)]


def is_valid_for(calling: ssl.SSLContext, called: ssl.SSLContext, host: str) -> bool:
    """Return whether clients that connect to this host accept the certificate."""
    calling.check_hostname = True
    try:
        _meet(calling, called, host)
    except (ssl.SSLError, ValueError):
        return False
    finally:
        calling.check_hostname = False  # a peer is known by its name, wherever it is
    return True


def hosts_in(certificate: Path) -> list[str]:
    """Return the hosts that a certificate names; none if it can't be read, which `Certificates` explains."""
    from cryptography import x509  # late: it takes long to load

    try:
        extensions = x509.load_pem_x509_certificate(certificate.read_bytes()).extensions
        names = extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except (OSError, ValueError, x509.ExtensionNotFound):
        return []
    return [str(name.value) for name in names if isinstance(name, x509.DNSName | x509.IPAddress)]


def _due_of(certificate: dict[str, Any]) -> float:
    return _due(ssl.cert_time_to_seconds(certificate["notBefore"]), _end_of(certificate))


def _due(begins_at: float, expires_at: float) -> float:
    return expires_at - min(WARNING_DAYS * DAY_S, (expires_at - begins_at) / WARNING_SHARE)


def _validity_of(certificate: Path) -> tuple[float, float]:
    from cryptography import x509  # late: it takes long to load

    try:
        first = x509.load_pem_x509_certificate(certificate.read_bytes())
    except (OSError, ValueError):
        raise InputError(f"{PUBLIC_SETTING}: {certificate}: expected a certificate in PEM form") from None
    return first.not_valid_before_utc.timestamp(), first.not_valid_after_utc.timestamp()


def _end_of(certificate: dict[str, Any]) -> float:
    return ssl.cert_time_to_seconds(certificate["notAfter"])


def _meet(calling: ssl.SSLContext, called: ssl.SSLContext, host: str | None = None) -> Session:
    # Returns the caller's side of a handshake in memory.
    caller, answerer = Session(calling, host), Session(called)
    for _ in range(FLIGHTS_MAX):
        for one, other in ((caller, answerer), (answerer, caller)):
            one.shake()
            other.feed(one.drain())
    return caller
