"""A small certificate authority in a directory: its own certificate and key, and those that it issues."""

import os
from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address
from pathlib import Path
from secrets import token_hex
from typing import NamedTuple

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from ...config.durable import write_file
from ...config.secret import read_private
from ...text.tls import CA, REPLICA_URI
from ..errors import CommandFailed

CA_KEY = "ca.key"
CA_DAYS = 7300
DAYS = 1825
BACKDATED = timedelta(days=1)  # the clocks of other machines may be behind
LOCAL_HOSTS = ("localhost", "127.0.0.1", "::1")  # for tools beside a replica, and tunnels
KEY_BYTES_MAX = 1 << 16
PEM = serialization.Encoding.PEM


class Issued(NamedTuple):
    """A certificate with its key."""

    certificate: x509.Certificate
    key: ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey

    def save(self, directory: Path, stem: str) -> list[Path]:
        """Write STEM.key and STEM.crt, each whole or not at all, and return them. Raises CommandFailed."""
        key = self.key.private_bytes(PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
        files = {f"{stem}.key": (key, 0o600), f"{stem}.crt": (self.certificate.public_bytes(PEM), 0o644)}
        try:
            directory.mkdir(parents=True, exist_ok=True)
            for name, (data, mode) in files.items():
                write_file(directory / name, [data], mode)
        except OSError as error:
            raise CommandFailed(f"{directory}: {error.strerror}") from None
        return [directory / name for name in files]


def new_authority() -> Issued:
    """Return a new CA. Its name is unique, so that a file can have it beside the one that it replaces."""
    constraints = x509.BasicConstraints(ca=True, path_length=0)
    return _issue(None, f"fastpaxos-live CA {token_hex(4)}", CA_DAYS, [constraints])


def read_authority(directory: Path) -> Issued:
    """Return the CA of a directory. Raises CommandFailed, ConfigError."""
    if not os.path.lexists(directory / CA_KEY):
        raise CommandFailed(f"{directory / CA_KEY} is missing: run this where the CA's key is, or add --new-ca")
    text = read_private(directory / CA_KEY, "the CA", "CA key", KEY_BYTES_MAX)
    try:
        key = serialization.load_pem_private_key(text, None)
        certificates = x509.load_pem_x509_certificates((directory / CA).read_bytes())
    except OSError as error:
        raise CommandFailed(f"{directory / CA}: {error.strerror}") from None
    except (ValueError, TypeError, UnsupportedAlgorithm):
        raise CommandFailed(f"{directory}: {CA} and {CA_KEY} must be in PEM form, without a passphrase") from None
    if not isinstance(key, ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey):
        raise CommandFailed(f"{directory / CA_KEY}: expected an ECDSA or RSA key")
    own = next((each for each in certificates if each.public_key() == key.public_key()), None)
    if own is None:
        raise CommandFailed(f"{directory / CA_KEY} does not belong to {CA}")
    if own.not_valid_after_utc < datetime.now(UTC):
        raise CommandFailed(f"{directory / CA} has expired: make a new CA in another directory")
    return Issued(own, key)


def for_replica(authority: Issued, name: str, hosts: Sequence[str], days: float = DAYS) -> Issued:
    """Return a certificate with which a replica serves at these hosts, and calls its peers."""
    names = [x509.UniformResourceIdentifier(REPLICA_URI + name), *map(_host, dict.fromkeys((*hosts, *LOCAL_HOSTS)))]
    uses = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH])
    return _issue(authority, name, days, [x509.SubjectAlternativeName(names), uses])


def for_client(authority: Issued, name: str, days: float = DAYS) -> Issued:
    """Return a certificate that is good only for the client and admin ports."""
    return _issue(authority, name, days, [x509.ExtendedKeyUsage([ExtendedKeyUsageOID.CLIENT_AUTH])])


def _host(host: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ip_address(host.partition("%")[0]))
    except ValueError:
        return x509.DNSName(host.removesuffix(".").encode("idna").decode())


def _issue(authority: Issued | None, name: str, days: float, extensions: list[x509.ExtensionType]) -> Issued:
    # Without an authority it signs itself. Strict verifiers, such as Python 3.13, demand the identifiers and usages.
    key, now, is_ca = ec.generate_private_key(ec.SECP256R1()), datetime.now(UTC), authority is None
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])
    issuer, signer = (subject, key) if authority is None else (authority.certificate.subject, authority.key)
    builder = x509.CertificateBuilder(
        issuer, subject, key.public_key(), x509.random_serial_number(), now - BACKDATED, now + timedelta(days))
    usage = x509.KeyUsage(
        digital_signature=True, key_cert_sign=is_ca, crl_sign=is_ca, content_commitment=False, key_encipherment=False,
        data_encipherment=False, key_agreement=False, encipher_only=False, decipher_only=False)
    identifiers = (
        x509.SubjectKeyIdentifier.from_public_key(key.public_key()),
        x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key()))
    for extension in (usage, *identifiers, *extensions):
        builder = builder.add_extension(extension, isinstance(extension, x509.KeyUsage | x509.BasicConstraints))
    return Issued(builder.sign(signer, hashes.SHA256()), key)
