"""What the environment says of a bucket. obstore reads most variables itself; this checks them, and adds others."""

import os
import ssl
from datetime import timedelta
from functools import cache
from pathlib import Path
from typing import Any

import obstore

from ...text import InputError
from ...text.tls import tls_reason
from .. import feedback

ANSWER_S = 3600  # for a whole answer that keeps arriving
CA_BUNDLE = "AWS_CA_BUNDLE"

_ENDPOINTS = "AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"
_KEYS = "keys come from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or from the machine's role"
# The variables of the clouds' own tools that obstore does not read, by scheme.
_IGNORED = {
    "s3": {
        "AWS_PROFILE AWS_DEFAULT_PROFILE AWS_SHARED_CREDENTIALS_FILE AWS_CONFIG_FILE": (
            f"{_KEYS}. `aws configure export-credentials --format env` prints those of a profile"
        ),
        "AWS_ACCESS_KEY AWS_SECRET_KEY": _KEYS,
        "AWS_SECURITY_TOKEN": "use AWS_SESSION_TOKEN",
        "AWS_S3_ENDPOINT AWS_USE_FIPS_ENDPOINT AWS_USE_DUALSTACK_ENDPOINT": "name the endpoint in AWS_ENDPOINT_URL",
        "AWS_MAX_ATTEMPTS AWS_RETRY_MODE": "requests are repeated without it",
    },
    "gs": {"CLOUDSDK_AUTH_CREDENTIAL_FILE_OVERRIDE CLOUDSDK_CONFIG": "use GOOGLE_APPLICATION_CREDENTIALS"},
    "az": {"AZURE_STORAGE_CONNECTION_STRING": "use AZURE_STORAGE_ACCOUNT_NAME and AZURE_STORAGE_ACCOUNT_KEY"},
}
# An upgrade without the extra `archive` leaves an earlier obstore in place.
_IS_RECENT = [int(number) for number in obstore.__version__.split(".")[:2]] >= [0, 11]


def check_variables(scheme: str) -> None:
    """Warn of the variables that have no effect. Raises InputError for those that can't work."""
    for names, advice in _IGNORED.get(scheme, {}).items():
        for name in filter(os.environ.get, names.split()):
            _warn(f"{name} is ignored: {advice}")
    if scheme != "s3":
        return
    if os.environ.get("AWS_ROLE_ARN") and not os.environ.get("AWS_WEB_IDENTITY_TOKEN_FILE"):
        _warn("AWS_ROLE_ARN is ignored: it needs AWS_WEB_IDENTITY_TOKEN_FILE")
    for name in _ENDPOINTS:
        endpoint = os.environ.get(name, "").lower()
        if endpoint and not endpoint.startswith(("https://", "http://")):
            raise InputError(f"{name} must begin with https://")
        if endpoint.startswith("http://") and not _allows_http():
            raise InputError(
                f"{name} has no TLS, and an archive has all keys: use https://, or set AWS_ALLOW_HTTP=true"
            )
    for name, value in os.environ.items():
        if name.startswith("AWS_") and not value.isprintable():  # obstore would panic
            raise InputError(f"{name} has a line break or another control character")


def client_options(scheme: str, silence_s: float, connect_s: float, request_s: float) -> Any:
    """Return obstore's options for a client that gives up after so long without a byte of the answer.

    An earlier obstore can only bound a whole request, which then gets at least `request_s`.
    """
    options: dict[str, Any] = {"allow_http": _allows_http(), "connect_timeout": timedelta(seconds=connect_s)}
    if scheme == "s3" and (authorities := _authorities()):
        options["root_certificate"] = authorities
    if not _IS_RECENT:
        return options | {"timeout": timedelta(seconds=max(silence_s, request_s))}
    return options | {"read_timeout": timedelta(seconds=silence_s), "timeout": timedelta(seconds=silence_s + ANSWER_S)}


def _allows_http() -> bool:
    return os.environ.get("AWS_ALLOW_HTTP", "").strip().lower() in ("1", "true", "yes", "on")


def _authorities() -> bytes | None:
    if not (name := os.environ.get(CA_BUNDLE, "").strip().strip("\"'")):
        return None
    if not _IS_RECENT:
        _warn(f"{CA_BUNDLE} is ignored: it needs obstore 0.11 or later")
        return None
    try:
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(path := os.path.expanduser(name))
        return Path(path).read_bytes()
    except OSError as error:  # the system's CAs may do
        _warn(f"{CA_BUNDLE} is ignored: {name}: {tls_reason(error)}")
        return None


@cache  # a command may open its store several times
def _warn(line: str) -> None:
    feedback.warn(line)
