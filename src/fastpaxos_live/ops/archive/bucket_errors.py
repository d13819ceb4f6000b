"""What an error of obstore means. It has the status and the store's answer only as text."""

import html
import os
import re

MESSAGE_CHARS = 400

_SECRET_NAME = re.compile(r"(AWS|AZURE|GOOGLE)_.*(KEY|SECRET|TOKEN|PASSWORD|ACCOUNT_KEY).*")
# A role's credentials are in no variable, so they are known only by their form.
_LIKE_A_SECRET = re.compile(
    r"\b(?:AKIA|ASIA)\w{12,}|(?i:(?<=credential=)|(?<=signature=)|(?<=sig=)|(?<=token[=:])|(?<=bearer ))\S+"
    r"|(?=[\w+/=.-]*[a-z])(?=[\w+/=.-]*[A-Z])[\w+/=.-]{40,}"
)
_KEYS = "check AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN, and restart after a change"
_PASSING = r"<Code>(RequestTimeout|OperationAborted)</Code>"
_EXPIRED = r"ExpiredToken|TokenRefreshRequired"
_WRONG_KEYS = r"InvalidAccessKeyId|SignatureDoesNotMatch|InvalidToken"
_OF_OTHERS = r"AuthenticationFailed|invalid_grant|invalid_client"  # Azure and Google Cloud
# The first pattern that the text of an error has gives its cure.
_CURES = {
    _WRONG_KEYS: _KEYS,
    _EXPIRED: "restart with a new AWS_SESSION_TOKEN, or use a role, which renews itself",
    r"RequestTimeTooSkewed": "set this machine's clock",
    r"NoSuchBucket|ContainerNotFound": "create the bucket, or correct its name",
    r"PermanentRedirect|AuthorizationHeaderMalformed|BareRedirect|IllegalLocation": "set AWS_REGION to its region",
    r"InvalidObjectState": "a rule has moved it to cold storage: restore it there, and keep the archive out of that",
    r"KMS\.|kms:": "allow kms:GenerateDataKey and kms:Decrypt with the bucket's key",
    r"Object Lock|Content-MD5": "Object Lock needs AWS_CHECKSUM_ALGORITHM=sha256",
    r"(?s)S3.*InvalidCertificate": "if its CA is your own, name that in AWS_CA_BUNDLE",
    r"status code: 501": "an archive needs a store with conditional writes",
    r"status code: 40[13]": "readers need the rights to list and get objects, and an archiver also to put and delete",
    r"//169\.254\.169\.254/": "no variable has a key, and this machine has no role",
}


def status_of(error: BaseException) -> int:
    """Return the HTTP status of the store's answer, or 0 if there was none."""
    found = re.search(r"status code: (\d{3})", str(error))
    return int(found[1]) if found else 0


def is_timeout(error: BaseException) -> bool:
    return not status_of(error) and "kind: Timeout" in str(error)


def is_unconnected(error: BaseException) -> bool:
    """Return whether the request has got no connection."""
    return re.search(r"\bConnect(Error)?\b", str(error)) is not None


def is_transient(error: BaseException) -> bool:
    """Return whether the same request may succeed later."""
    status, text = status_of(error), str(error)
    if not status:
        return "HTTP error" in text and "InvalidCertificate" not in text
    return status in (408, 429) or status >= 500 and status != 501 or re.search(_PASSING, text) is not None


def is_conflict(error: BaseException) -> bool:
    """Return whether the answer was 409. At S3 that means "try again", and at Azure also that an object exists."""
    return status_of(error) == 409


def is_expired(error: BaseException) -> bool:
    """Return whether the request's token has expired. A role gives a new client another one."""
    return re.search(_EXPIRED, str(error)) is not None


def refuses_credentials(error: BaseException) -> bool:
    """Return whether the store does not take the keys or the token at all. A lack of rights is another matter."""
    return status_of(error) == 401 or re.search(f"{_WRONG_KEYS}|{_EXPIRED}|{_OF_OTHERS}", str(error)) is not None


def lacks_checksum(error: BaseException) -> bool:
    """Return whether S3 wants a checksum with an upload, as it does under Object Lock."""
    return status_of(error) == 400 and re.search("(?i)content-md5|x-amz-checksum", str(error)) is not None


def reason_of(error: Exception) -> str:
    """Return the cause of one of obstore's errors and its cure in a line, without what might be a credential.

    A server's answer may repeat the request with its key and token, so only its code and its message are kept.
    """
    text = str(error)
    for name, value in os.environ.items():
        if _SECRET_NAME.fullmatch(name) and len(value) > 3:
            text = text.replace(value, "***")
    shown = text.partition("\n\nDebug source")[0]
    line = " ".join(re.split("[<{]", shown)[0].split()).rstrip(":")
    line = re.sub(r"\w+://(?:[^/\s@]*@)?([^/\s?]*)\S*", r"\1", line)
    line = re.sub(
        r"^.*Error performing (?=[A-Z])| in [\d.]+\w+(?=,| -)|Server returned non-2xx status code: ", "", line
    )
    causes = re.findall(r'<Code>([\w.]+)</Code>|message: "([^"\\]+)"|InvalidCertificate\(\s*(\w+)', text)
    cause = "timed out" if is_timeout(error) else "".join(causes[0 if "<Code>" in text else -1]) if causes else ""
    if cause not in line:
        line += f" ({cause})"
    if found := re.search(r'<Message>([^<\n]+)|"(?:message|error_description)":\s*"([^"\\]+)', shown):
        message = _LIKE_A_SECRET.sub("***", html.unescape(found[1] or found[2])[: 4 * MESSAGE_CHARS])
        line += f": {' '.join(message.split())[:MESSAGE_CHARS].rstrip('.')}"
    cure = next((cure for pattern, cure in _CURES.items() if re.search(pattern, text)), "")
    return f"{line}; {cure}" if cure else line
